// What a device keeps of one document, and how edits and answers change it. Knows nothing of storage or the network.
//
// Invariants: an edit leaves its queue only as stored or as a refusal. Only the first edit of a queue is ever in flight, and
// once its first attempt has begun, its request id and its bytes stay the same.

import { DeviceError } from "./errors.ts";

/** Beyond this many edits, an update replaces the last one. */
const SEPARATE_EDITS_MAX = 64;
/** Only deleting and creating a document again and again makes its queue this long. */
const EDITS_MAX = 256;

/** The answers that end one edit. */
const REFUSALS = [
  "REFUSED_BY_VALIDATOR",
  "OPERATION_REFUSED",
  "WRITE_CONFLICT",
  "KEY_FULL",
  "NOT_PERMITTED",
  "BAD_CONTEXT",
  "BAD_VALUE",
  "BAD_NAME",
  "MESSAGE_TOO_LARGE",
  "REQUEST_ID_REUSED",
];
/** The answers that also end the updates behind it. */
const CHAIN_REFUSALS = ["BASE_REQUIRED", "DOCUMENT_GONE", "SAVE_FORGOTTEN"];
/** Finds what a validator has said, between the node's preamble and a script's line. An application can show that to its user. */
const VALIDATORS_WORDS = /^the bucket's validator refused the value: .*?: (.*?)( \(\S+:\d+\))?$/s;
const FOLLOWS_REFUSAL = "it builds on an edit that was refused";

export interface Base {
  /** More than one if the document has siblings. */
  texts: string[];
  context: string;
}

export interface Edit {
  kind: "create" | "update" | "delete";
  to: string | null;
  /** Chosen with the edit, so that a copy of the profile sends the same one. */
  requestId: string;
  /** Stands in for the base's texts, after the edit before this one was refused. */
  from?: string;
  firstAttemptAt?: number;
  /** Whether the latest attempt may be stored. */
  isInDoubt?: boolean;
}

export interface Entry {
  id: string;
  base?: Base;
  edits: Edit[];
  /** The base may lag behind the cursor, so the document must be fetched when its queue is empty. */
  isOutdated?: boolean;
  /** Its edits were made on top of one that was refused. */
  followsRefusal?: boolean;
}

export interface Refusal {
  id: string;
  from: string | null;
  to: string | null;
  reason: string;
  message: string;
}

export function shownText({ base, edits }: Entry): string | null {
  const last = edits.at(-1);
  return last ? last.to : (base?.texts[0] ?? null);
}

export function enqueue(entry: Entry, kind: Edit["kind"], to: string | null): Entry {
  const { edits } = entry;
  const last = edits.at(-1);
  // The request id stays: if a copy of the profile has sent the shorter edit, its changes must not count again.
  if (kind === "update" && last?.kind === "update" && edits.length >= SEPARATE_EDITS_MAX) {
    return { ...entry, edits: edits.with(-1, { ...last, to }) };
  }
  if (kind === "create" && edits.length >= EDITS_MAX) {
    throw new DeviceError("QUEUE_FULL", `"${entry.id}" has ${edits.length} unsent edits`);
  }
  return { ...entry, edits: [...edits, { kind, to, requestId: crypto.randomUUID() }], isOutdated: true };
}

export function isRefusal(reason: string): boolean {
  return REFUSALS.includes(reason) || CHAIN_REFUSALS.includes(reason);
}

/** Ends the first edit, and gives the next one its starting point. */
export function refuse(entry: Entry, reason: string, message: string): [Entry, Refusal[]] {
  const { id, edits } = entry;
  let count = 1;
  if (CHAIN_REFUSALS.includes(reason)) while (edits[count]?.kind === "update") count++;
  const to = edits[count - 1]?.to ?? null;
  const refusal = { id, from: textBefore(entry, 0), to, reason, message: message.replace(VALIDATORS_WORDS, "$1") };
  if (reason === "BASE_REQUIRED") {
    Object.assign(refusal, { reason: "EXISTS", message: `"${id}" exists already` });
  }
  if (reason === "BAD_CONTEXT" && entry.followsRefusal) refusal.message = FOLLOWS_REFUSAL;
  const refusals = [refusal];
  const base = reason === "DOCUMENT_GONE" ? undefined : entry.base;
  const rest = edits.slice(count);
  const [next] = rest;
  if (next?.kind === "update") {
    rest[0] = edits[0]?.kind === "create" ? { ...next, kind: "create" } : { ...next, from: to ?? undefined };
  } else if (next?.kind === "delete" && (!base || edits[0]?.kind === "create")) {
    // The document that it was meant for does not exist, unless a forgotten creation was stored.
    rest.shift();
    if (reason === "SAVE_FORGOTTEN") refusals.push({ ...refusal, from: to, to: null });
  }
  return [{ ...entry, base, edits: rest, followsRefusal: true }, refusals];
}

/** Ends the first edit as stored. If it has changed something that only a refused edit had added, the user gets it back too. */
export function accept(entry: Entry, base: Base | undefined, warning: string | null): [Entry, Refusal[]] {
  const { id, edits, followsRefusal } = entry;
  const refusal = {
    id,
    from: textBefore(entry, 0),
    to: base?.texts[0] ?? null,
    reason: "VOIDED",
    message: FOLLOWS_REFUSAL,
  };
  const isVoided = followsRefusal && warning?.includes(" have no effect");
  return [{ ...entry, base, edits: edits.slice(1) }, isVoided ? [refusal] : []];
}

/** An edit that may be stored stays, because only its repetition can tell. */
export function revert(entry: Entry): [Entry, Refusal[]] {
  const { id, edits } = entry;
  const kept = edits[0]?.isInDoubt ? 1 : 0;
  const refusals = edits.map(({ to }, index) => ({
    id,
    from: textBefore(entry, index),
    to,
    reason: "REVERTED",
    message: "the edit was reverted",
  }));
  return [{ ...entry, edits: edits.slice(0, kept) }, refusals.slice(kept)];
}

function textBefore({ base, edits }: Entry, index: number): string | null {
  const edit = edits[index];
  if (edit?.kind === "create") return null;
  return edit?.from ?? edits[index - 1]?.to ?? base?.texts[0] ?? null;
}
