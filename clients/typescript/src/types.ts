// Handles to buckets of the shipped data types: they write each type's operations, and read its view.
//
// Invariant: a handle never computes a state. An operation that was applied never fails because of its view.

import type { ApplyOptions, Bucket, GetOptions } from "./bucket.ts";
import { RefusedError } from "./errors.ts";
import type { Applied, Key, ReadView } from "./values.ts";

export type Json = null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json };

/** What all types share. A change resolves to the view right after it; to nothing if the caller may not read. */
export abstract class Handle<View> {
  /** For deletes and scans. */
  readonly bucket: Bucket<Json>;

  /** @internal */
  constructor(bucket: Bucket<Json>) {
    this.bucket = bucket;
  }

  /** The view of a key. A missing key reads as zero, empty or `undefined`. Fails with `NO_VIEW` if there is no such view. */
  async get(key: Key, options: GetOptions = {}): Promise<View> {
    return (await this.getDetailed(key, options)).view;
  }

  /** As `get`, with the rest of the answer: `isUnconfirmed`, and the context for `applyIf`. */
  async getDetailed(key: Key, options: GetOptions = {}): Promise<ReadView<View>> {
    const read = await this.bucket.view(key, options);
    const view = this.parse(read.view);
    if (view !== undefined || read.view === undefined) return { ...read, view: view as View };
    throw new RefusedError({ reason: "NO_VIEW", message: `the bucket ${this.bucket.name} has another type` });
  }

  /** Applies any operation of the type, such as several changes of a map at once. */
  async apply(key: Key, operation: object, options: ApplyOptions = {}): Promise<View | undefined> {
    const { view, warnings = [] } = await this.applyDetailed(key, operation, options);
    for (const warning of warnings) console.warn(`rejoin: bucket ${this.bucket.name}: ${warning}`);
    return view;
  }

  /** As `apply`, with the rest of the answer: `changed`, `isViewLater`, and the context for `applyIf`. */
  async applyDetailed(key: Key, operation: object, options: ApplyOptions = {}): Promise<Applied<View>> {
    const applied = await this.bucket.apply(key, operation, options);
    return { ...applied, view: applied.view === undefined ? undefined : this.parse(applied.view) };
  }

  /** Takes `undefined` for a missing key, and returns it for the view of another type. */
  protected abstract parse(view: Json | undefined): View | undefined;
}

/** A count beyond `Number.MAX_SAFE_INTEGER` is rounded when it is read; the `text` codec reads it exactly. */
export class CounterHandle extends Handle<number> {
  /** Adds an amount, which may be negative. */
  increment(key: Key, by = 1, options?: ApplyOptions): Promise<number | undefined> {
    return this.apply(key, { increment: by }, options);
  }

  /** Takes back the increments that the coordinator has seen. Concurrent ones still count. */
  reset(key: Key, options?: ApplyOptions): Promise<number | undefined> {
    return this.apply(key, { reset: true }, options);
  }

  protected parse(view: Json = 0): number | undefined {
    return typeof view === "number" ? view : undefined;
  }
}

/** Its view has the members in order. */
export class SetHandle<Member extends Json = Json> extends Handle<Member[]> {
  /** The set is not downloaded. */
  async contains(key: Key, member: Member, options?: GetOptions): Promise<boolean> {
    const found = fieldsOf(await this.bucket.query(key, { contains: [member] }, options))?.contains;
    return Array.isArray(found) && found[0] === true;
  }

  async size(key: Key, options?: GetOptions): Promise<number> {
    return Number(fieldsOf(await this.bucket.query(key, { size: true }, options))?.size ?? 0);
  }

  add(key: Key, members: readonly Member[], options?: ApplyOptions): Promise<Member[] | undefined> {
    return this.apply(key, { add: members }, options);
  }

  /** A concurrent add wins. */
  remove(key: Key, members: readonly Member[], options?: ApplyOptions): Promise<Member[] | undefined> {
    return this.apply(key, { remove: members }, options);
  }

  /** Removes the members that the coordinator has seen. Concurrent changes stay. */
  clear(key: Key, options?: ApplyOptions): Promise<Member[] | undefined> {
    return this.apply(key, { clear: true }, options);
  }

  protected parse(view: Json = []): Member[] | undefined {
    return Array.isArray(view) ? view : undefined;
  }
}

type Fields = Record<string, Json>;

/** For the types `map` and `lww-map`. */
export class MapHandle extends Handle<Fields> {
  /** Those of the named fields that the map has. */
  async fields(key: Key, names: readonly string[], options?: GetOptions): Promise<Fields> {
    return fieldsOf(await this.bucket.query(key, { fields: names }, options)) ?? {};
  }

  set(key: Key, field: string, value: Json, options?: ApplyOptions): Promise<Fields | undefined> {
    return this.apply(key, { set: { [field]: value } }, options);
  }

  remove(key: Key, field: string, options?: ApplyOptions): Promise<Fields | undefined> {
    return this.apply(key, { remove: [field] }, options);
  }

  /** Adds an amount to the counter in a field. */
  increment(key: Key, field: string, by = 1, options?: ApplyOptions): Promise<Fields | undefined> {
    return this.apply(key, { increment: { [field]: by } }, options);
  }

  /** Adds members to the set in a field. */
  add(key: Key, field: string, members: readonly Json[], options?: ApplyOptions): Promise<Fields | undefined> {
    return this.apply(key, { add: { [field]: members } }, options);
  }

  /** Removes members from the set in a field. */
  discard(key: Key, field: string, members: readonly Json[], options?: ApplyOptions): Promise<Fields | undefined> {
    return this.apply(key, { discard: { [field]: members } }, options);
  }

  /** Removes the fields that the coordinator has seen. Concurrent changes stay. */
  clear(key: Key, options?: ApplyOptions): Promise<Fields | undefined> {
    return this.apply(key, { clear: true }, options);
  }

  protected parse(view: Json = {}): Fields | undefined {
    return fieldsOf(view);
  }
}

type Quantities = Record<string, number>;

/** A cart reads as its quantities by item. */
export class CartHandle extends Handle<Quantities> {
  /** Adds to the quantity of an item. */
  add(key: Key, item: string, quantity = 1, options?: ApplyOptions): Promise<Quantities | undefined> {
    return this.apply(key, { add: { [item]: quantity } }, options);
  }

  set(key: Key, item: string, quantity: number, options?: ApplyOptions): Promise<Quantities | undefined> {
    return this.apply(key, { set: { [item]: quantity } }, options);
  }

  remove(key: Key, item: string, options?: ApplyOptions): Promise<Quantities | undefined> {
    return this.apply(key, { remove: [item] }, options);
  }

  /** Removes the items that the coordinator has seen. Concurrent changes stay. */
  clear(key: Key, options?: ApplyOptions): Promise<Quantities | undefined> {
    return this.apply(key, { clear: true }, options);
  }

  protected parse(view: Json = { items: {} }): Quantities | undefined {
    return fieldsOf(fieldsOf(view)?.items) as Quantities | undefined;
  }
}

/** For the types `max` and `min`. */
export class ExtremeHandle extends Handle<number | string | undefined> {
  /** The key keeps the greatest value, or in a `min` bucket the least. */
  offer(key: Key, value: number | string, options?: ApplyOptions): Promise<number | string | undefined> {
    return this.apply(key, { offer: value }, options);
  }

  protected parse(view: Json | undefined): number | string | undefined {
    return typeof view === "number" || typeof view === "string" ? view : undefined;
  }
}

function fieldsOf(view: Json | undefined): Fields | undefined {
  return typeof view === "object" && view !== null && !Array.isArray(view) ? (view as Fields) : undefined;
}
