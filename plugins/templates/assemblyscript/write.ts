// A write as a validator sees it, read from the extras of the call.

// biome-ignore-all lint/style/useImportType: AssemblyScript has no `import type`.
import { Json } from "./json";
import { Bytes, Metadata } from "./rejoin";

export enum Action {
  Put,
  Delete,
  Apply,
  Merge,
  Check,
}

export class Write {
  key: Bytes;
  action: Action;
  /** The client's name. Empty without authentication, and for a merge or a check. */
  caller: string;
  /** What a get will return after the write. Absent for a delete. */
  next: Value | null;
  /** What a get returns now. Absent for a new key, a merge or a check. */
  previous: Value | null;
  /** The operation on a data type. Empty for the other actions. */
  operation: Bytes;
  /** The time of the write, in milliseconds since 1970. */
  nowMs: u64;
  /** Whether the values and the operation are binary documents, such as those of Yjs. */
  isDocument: boolean;
  params: Bytes;

  constructor(key: Bytes, data: Bytes, extras: Metadata, params: Bytes) {
    const name = extras.get("action");
    const action = name ? ["put", "delete", "apply", "merge", "check"].indexOf(name.toString()) : Action.Put;
    if (action < 0) throw new Error("unknown action");
    const previous = extras.get("previous");
    this.key = key;
    this.action = action;
    this.caller = extra(extras, "caller").toString();
    this.next = action === Action.Delete ? null : new Value(extras, "", data);
    this.previous = previous ? new Value(extras, "previous-", previous) : null;
    this.operation = extra(extras, "operation");
    this.nowMs = u64.parse(extra(extras, "now-ms").toString());
    this.isDocument = extras.get("document") !== null;
    this.params = params;
  }
}

export class Value {
  data: Bytes;
  contentType: string;
  /** An object of strings. */
  metadata: Json;
  /** Zero if the value never expires. */
  expiresAtMs: u64;

  constructor(extras: Metadata, prefix: string, data: Bytes) {
    this.data = data;
    this.contentType = extra(extras, `${prefix}content-type`).toString();
    this.metadata = Json.parse(extra(extras, `${prefix}metadata`));
    this.expiresAtMs = u64.parse(extra(extras, `${prefix}expires-at-ms`).toString());
  }
}

/** The code is for programs, and the message for people. */
export class Refusal {
  constructor(
    public code: string,
    public message: string,
  ) {}
}

function extra(extras: Metadata, name: string): Bytes {
  const found = extras.get(name);
  return found ? found : Bytes.of("");
}
