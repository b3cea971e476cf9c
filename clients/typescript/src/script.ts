// The module "rejoin" that scripts import, and the types of what they export. For editors and unit tests.
//
// Invariant: the rules are a generated copy of those that a node packs into a script (plugins/script/rules).

export * from "./gen/rules/index.js";
export type { Rule } from "./gen/rules/rules.js";

type AnyParams = Record<string, unknown>;

/** What a script's functions are told about each call. */
export interface ScriptCall<Params = AnyParams> {
  key: string;
  /** The bucket's params, as JSON; `{}` if it has none. */
  params: Params;
}

/** A node always passes `key` and `params`. A unit test need not. */
export interface MergeCall<Value, Params = AnyParams> extends Partial<ScriptCall<Params>> {
  /** The value that both sides have edited, if the bucket has retained it. */
  ancestor?: Value;
}

/** The action of a write, its caller and the previous value. `OutcomeCall` has the other parts too. */
export interface ValidateCall<Value, Operation = unknown, Params = AnyParams> extends ScriptCall<Params> {
  /** `merge` is the result of a merge, and `check` the law check or a dry run. */
  action: "put" | "delete" | "apply" | "merge" | "check";
  /** Only for a client's write to a key that has a value. One from before the validator may be anything. */
  previous?: Value;
  /** Only for a client's write. Empty in a cluster without authentication. */
  caller?: string;
  operation?: Operation;
}

/** What a validator sees if its script has `export const validates = "stored"`. Times are milliseconds since 1970. */
export interface OutcomeCall<Value, Operation = unknown, Params = AnyParams> extends ValidateCall<
  Value,
  Operation,
  Params
> {
  /** When `next` was written, by the coordinator's clock. */
  now: number;
  /** Undefined if the value never expires. */
  expiresAt?: number;
  contentType?: string;
  metadata: Record<string, string>;
  previousExpiresAt?: number;
  previousContentType?: string;
  previousMetadata: Record<string, string>;
}

export interface ApplyCall<Params = AnyParams> extends ScriptCall<Params> {
  /** With `counter`, it names this operation. */
  actor: string;
  counter: number;
  /** The coordinator's clock, in milliseconds since 1970. */
  now: number;
}

/** The export `merge`, or your own function inside a rule. It throws to keep the siblings. */
export type Merge<Value, Params = AnyParams> = (a: Value, b: Value, call: MergeCall<Value, Params>) => Value;

/** The export `validate`. It throws to refuse a value. */
export type Validate<Value, Params = AnyParams> = (next: Value, call: ScriptCall<Params>) => undefined;

/**
 * The export `validate` beside `export const validates = "stored"`. `next` is what a get will show, and is undefined
 * for a delete. For a Yjs, Automerge or Loro document, `Value` is `Uint8Array`.
 */
export type ValidateOutcome<Value, Operation = unknown, Params = AnyParams> = (
  next: Value | undefined,
  call: OutcomeCall<Value, Operation, Params>,
) => undefined;

/** Like `ValidateOutcome`, for a validator that needs no expiry, content type or metadata. */
export type ValidateWrite<Value, Operation = unknown, Params = AnyParams> = (
  next: Value | undefined,
  call: ValidateCall<Value, Operation, Params>,
) => undefined;

/** The export `apply`. `state` is undefined for a new key. The result is merged with the key's state. */
export type Apply<State, Operation, Params = AnyParams> = (
  state: State | undefined,
  operation: Operation,
  call: ApplyCall<Params>,
) => State;

/** The export `view`: what readers see of a state. */
export type View<State, Shown = unknown, Params = AnyParams> = (state: State, call: ScriptCall<Params>) => Shown;

/** The export `upgrade`. It gets values of every format, the current one included. */
export type Upgrade<Value, Earlier = Partial<Value>, Params = AnyParams> = (
  value: Earlier | Value,
  call: ScriptCall<Params>,
) => Value;

/** The three documents of a save. `stored` is `{}` for a new key, and so is the `from` of a writer without defaults. */
export interface FinishCall<Value, Params = AnyParams> extends ScriptCall<Params> {
  stored: Partial<Value>;
  from: Partial<Value>;
  to: Value;
}

/** The export `finish`. It returns the document to store, or throws to refuse the save. */
export type Finish<Value, Params = AnyParams> = (merged: Value, call: FinishCall<Value, Params>) => Value;

/** One of the exported `cases`: saves, or inputs of `merge`, `validate` or `apply`, and the result that each push checks. */
export type Case<Value = unknown, Operation = unknown> = { name?: string } & Partial<ScriptCall<unknown>> &
  (
    | ({ siblings: Value[]; ancestor?: Value } & ({ merged: Value } | { keepSiblings: true }))
    | ({ from: Value; saves: Value[] } & ({ merged: Value } | { keepSiblings: true } | { refused: true | string }))
    | ({ next?: Value } & Partial<OutcomeCall<Value, Operation, unknown>> & ({ ok: true } | { refused: true | string }))
    | ({ operations: Operation[]; siblings?: Value[] } & ({ view: unknown } | { refused: true | string }))
  );

/** The exports `shape` and `operationShape`, such as `{ id: "integer", "note?": "string|null", tags: ["string"] }`. */
export type Shape = string | ReadonlySet<string> | readonly [Shape] | { readonly [field: string]: Shape };
