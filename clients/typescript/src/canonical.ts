// The canonical JSON text by which the merge rules compare and sort values.
//
// Invariant: it is the text of `json_write` in plugins/script/engine/json.c, so a rule gives the same result here as on a node.

const DEPTH_MAX = 128;

/** JSON with sorted fields and no white space. Throws a `TypeError` for what JSON cannot hold. */
export function canonical(value: unknown): string {
  return write(value, 0);
}

function write(value: unknown, depth: number): string {
  if (depth > DEPTH_MAX) refuse("a value that is nested so deeply, or contains itself");
  if (value === undefined) refuse("undefined");
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "number") return writeNumber(value);
  if (value === null || typeof value === "boolean" || typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${Array.from(value, (item) => write(item, depth + 1)).join()}]`;
  // Unlike `instanceof`, this also works for values of another realm, such as a test runner's.
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind === "Date") return JSON.stringify((value as Date).toISOString());
  if (kind !== "Object") refuse(`a value of the type ${kind}`);
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  fields.sort(([a], [b]) => compareCodePoints(a, b));
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${write(field, depth + 1)}`).join()}}`;
}

/** A large double gets an exponent, which tells it from a `BigInt`. */
function writeNumber(number: number): string {
  if (!Number.isFinite(number)) refuse(String(number));
  return Math.abs(number) > Number.MAX_SAFE_INTEGER ? number.toExponential() : String(number);
}

/** The order of UTF-8 bytes. `<` compares UTF-16 units, and so puts an emoji before U+FFFD. */
function compareCodePoints(a: string, b: string): number {
  for (let at = 0; at < a.length && at < b.length; at++) {
    const order = (a.codePointAt(at) ?? 0) - (b.codePointAt(at) ?? 0);
    if (order !== 0) return order;
  }
  return a.length - b.length;
}

function refuse(what: string): never {
  throw new TypeError(`JSON cannot hold ${what}`);
}
