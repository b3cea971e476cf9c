// Makes an application's value equal to a newer one by changing its objects, so that references to them stay current.
//
// Invariant: an object that is frozen, or that other parts or documents may share, is replaced and never changed. So is
// an item of a list, unless its id or its content shows which item it has become.

import { isPlain, kindOf } from "./json-encoder.ts";
import { idFieldOf, type Layout, layoutOfField, layoutOfItems } from "./layout.ts";
import { isSameItem, marksOf, Pairs } from "./pairs.ts";

type Fields = Record<string, unknown>;

/** Comparing an array or an object of this size again costs more than remembering the result. */
const MANY_PARTS = 32;

export class InPlaceMerge {
  /** An instance of a class was kept. Its private fields, which a merge cannot see, may be out of date. */
  hasKeptInstance = false;
  /** The result is not the root as it was. */
  isChanged = false;
  /** The items that were taken for removed, but may be among those that were taken for new. */
  readonly detached: object[] = [];
  /** The fields of the root that were equal already. */
  readonly keptFields = new Set<string>();
  readonly #root: unknown;
  readonly #isOwn: boolean;
  readonly #others: () => unknown[];
  #shared: Set<unknown> | undefined;
  /** Large objects, each with the one that it equals. A merge compares a part once for each level above it. */
  readonly #equals = new Map<unknown, unknown>();

  /**
   * `others` returns values that may share parts with `root`, such as the defaults of its type. `isOwn` says that the
   * source has no other writer's edits, so that its items differ only by what the codec has tidied.
   */
  constructor(root: unknown, others: () => unknown[], isOwn: boolean) {
    this.#isOwn = isOwn;
    this.#root = root;
    this.#others = others;
  }

  /** Returns the root, or `source` if that cannot be changed. */
  merge(source: unknown, layout: Layout): unknown {
    this.isChanged = !this.#isEqual(this.#root, source);
    return this.isChanged ? this.#change(this.#root, source, layout) : this.#root;
  }

  #merge(target: unknown, source: unknown, layout: Layout): unknown {
    return this.#isEqual(target, source) ? target : this.#change(target, source, layout);
  }

  #change(target: unknown, source: unknown, layout: Layout): unknown {
    if (!isAlike(target, source)) return source;
    if (!Object.isExtensible(target) || Object.isFrozen(source) || this.#isShared(target)) return source;
    if (Array.isArray(target)) this.#mergeItems(target, source as unknown[], layout);
    else if (target instanceof Map) this.#mergeEntries(target, source as typeof target, layout);
    else if (target instanceof Set) {
      target.clear();
      for (const member of source as typeof target) target.add(member);
    } else if (isPlain(target) || target === this.#root ? kindOf(target) === "Object" : isRecord(target)) {
      this.hasKeptInstance ||= !isPlain(target);
      return this.#mergeFields(target as Fields, source as Fields, layout) ? target : source;
    } else return source;
    return target;
  }

  /** Returns false if the object has refused a change. */
  #mergeFields(target: Fields, source: Fields, layout: Layout): boolean {
    const isCleared = Object.keys(target).every(
      (name) => Object.hasOwn(source, name) || Reflect.deleteProperty(target, name),
    );
    const mergeField = (name: string) => {
      // Assigning a new field named `__proto__` would replace the prototype.
      if (!Object.hasOwn(target, name) && name in target) {
        return Reflect.defineProperty(target, name, Object.getOwnPropertyDescriptor(source, name) ?? {});
      }
      const isKept = this.#isEqual(target[name], source[name]);
      if (isKept && target === this.#root) this.keptFields.add(name);
      const merged = isKept ? target[name] : this.#change(target[name], source[name], layoutOfField(layout, name));
      return (merged === target[name] && name in target) || Reflect.set(target, name, merged);
    };
    return isCleared && Object.keys(source).every(mergeField);
  }

  #mergeEntries(target: Map<unknown, unknown>, source: Map<unknown, unknown>, layout: Layout): void {
    for (const key of target.keys()) if (!source.has(key)) target.delete(key);
    for (const [key, value] of source) {
      target.set(key, this.#merge(target.get(key), value, layoutOfField(layout, String(key))));
    }
  }

  #mergeItems(target: unknown[], source: unknown[], layout: Layout): void {
    const old = [...target];
    const pairs = new Pairs(old.length, source.length, (one, other) => this.#isEqual(old[one], source[other]));
    const differing = new Set(pairs.newLeft);
    const pairBy = (keyOf: (item: unknown) => unknown) =>
      pairs.byKey(
        (index) => keyOf(old[index]),
        (index) => keyOf(source[index]),
      );
    const idOf = (item: unknown) => (isObject(item) ? keyOf((item as Fields)[idFieldOf(layout) ?? "id"]) : undefined);
    pairBy(idOf);
    pairBy((item) => (isObject(item) ? keyOf(item) : undefined));
    // Items with different ids, or different members of a set, are not versions of each other.
    const lacksId = (item: unknown): item is object => isObject(item) && idOf(item) === undefined;
    const fieldsIn = (item: unknown): [string, string][] =>
      lacksId(item) ? Object.entries(item).map(([name, field]) => [name, String(keyOf(field))]) : [];
    const marksIn = (item: unknown) => marksOf(fieldsIn(item));
    if (layout !== "set" && pairs.oldLeft.length > 0 && pairs.newLeft.length > 0) {
      const accepts = (one: number, other: number) =>
        this.#isOwn || isSameItem(fieldsIn(old[one]), fieldsIn(source[other]));
      pairs.byMarks(old.map(marksIn), source.map(marksIn), accepts);
      for (const index of pairs.newLeft.length > 0 ? pairs.oldLeft : []) {
        const item = old[index];
        if (lacksId(item)) this.detached.push(item);
      }
    }
    for (let index = 0; index < source.length; index++) {
      const kept = old[pairs.partners[index] as number];
      target[index] = differing.has(index) ? this.#merge(kept, source[index], layoutOfItems(layout)) : kept;
    }
    target.length = source.length;
  }

  #isEqual(one: unknown, other: unknown): boolean {
    if (one === other) return true;
    if (!isAlike(one, other)) return false;
    if (Array.isArray(one)) return this.#hasEqualItems(one, other as unknown[]);
    if (!isPlain(one)) {
      if (one instanceof Date) return one.getTime() === (other as Date).getTime();
      if (!isRecord(one)) return false;
      this.hasKeptInstance = true;
    }
    return this.#hasEqualFields(one as Fields, other as Fields);
  }

  #hasEqualItems(one: unknown[], other: unknown[]): boolean {
    if (one.length !== other.length) return false;
    const isLarge = one.length >= MANY_PARTS;
    if (isLarge && this.#equals.get(one) === other) return true;
    for (let index = 0; index < one.length; index++) if (!this.#isEqual(one[index], other[index])) return false;
    if (isLarge) this.#equals.set(one, other);
    return true;
  }

  #hasEqualFields(one: Fields, other: Fields): boolean {
    if (this.#equals.size > 0 && this.#equals.get(one) === other) return true;
    let count = 0;
    for (const name in one) {
      const field = other[name];
      if (field === undefined ? !(name in other) || one[name] !== undefined : !this.#isEqual(one[name], field))
        return false;
      count++;
    }
    if (count !== Object.keys(other).length) return false;
    if (count >= MANY_PARTS) this.#equals.set(one, other);
    return true;
  }

  #isShared(target: object): boolean {
    if (target === this.#root) return false;
    this.#shared ??= repeatedIn([this.#root, ...this.#others()]);
    return this.#shared.has(target);
  }
}

/** The objects that can be reached in more than one way. */
export function repeatedIn(values: unknown[]): Set<unknown> {
  const [visited, repeated] = [new Set<unknown>(), new Set<unknown>()];
  const visit = (value: unknown): void => {
    if (!isObject(value) || ArrayBuffer.isView(value)) return;
    if (visited.has(value)) {
      repeated.add(value);
      return;
    }
    visited.add(value);
    if (Array.isArray(value) || value instanceof Map) value.forEach(visit);
    else for (const name in value) visit((value as Fields)[name]);
  };
  visit(values);
  return repeated;
}

/** The same text for equal values, whatever the order of their fields. */
export function keyOf(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  if (value instanceof Date) return `time ${value.getTime()}`;
  if (!isObject(value)) return typeof value === "string" ? JSON.stringify(value) : String(value);
  const fields = Object.entries(value).map(([name, field]) => `${name}:${keyOf(field)}`);
  return `{${fields.sort().join()}}`;
}

/** An instance with a `toJSON`, such as a decimal or a time, is taken for an immutable value. */
function isRecord(instance: object): boolean {
  return kindOf(instance) === "Object" && !("toJSON" in instance) && Object.keys(instance).length > 0;
}

function isAlike(one: unknown, other: unknown): one is object {
  if (!isObject(one) || !isObject(other)) return false;
  return Object.getPrototypeOf(one) === Object.getPrototypeOf(other) || (isPlain(one) && isPlain(other));
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}
