// Turns a program's values into JSON, and refuses those that would lose something on the way.
//
// Invariant: the text is that of `JSON.stringify`. Nodes recognise a retry by its bytes.

/** Built-in objects whose content is not in their enumerable fields. */
const OPAQUE = /^(Map|Set|WeakMap|WeakSet|WeakRef|RegExp|Error|Promise|Symbol|(Shared)?ArrayBuffer|Blob|File)$/;
const IDENTIFIER = /^[A-Za-z_$][\w$]*$/;
/** An object with more fields is taken for a map, whose members are too small to be written one by one. */
const SEPARATE_FIELDS_MAX = 32;

type Holder = Record<string, unknown>;

/** What JSON cannot hold, and where it is. */
interface Loss {
  what: string;
  path: string;
}

/** `root` names the value in errors. A field that is `undefined` is left out, unless `needsAllFields`. */
export function encodeJson(value: unknown, root: string, needsAllFields = false): string {
  // A replacer would cost several times as much as a separate walk. This call also refuses cycles, so the walk ends.
  const encoded = stringify(value);
  if (encoded === undefined) throw new TypeError(`JSON has no form for a value of type ${typeof value}`);
  const loss = findLoss(value, needsAllFields);
  if (!loss) return encoded;
  const remedy = "convert it to an array, a plain object, a string, a finite number or null";
  throw new TypeError(`${root}${loss.path} is ${loss.what}, which JSON cannot hold; ${remedy}`);
}

/**
 * As `JSON.stringify`. When V8 meets a `toJSON`, such as that of a `Date`, it starts again on a path that is several times
 * slower. Writing a record field by field confines that to the field.
 *
 * `written` has the text of the record's fields that are known to be unchanged, and gains that of the others.
 */
export function stringify(value: unknown, written?: Map<string, string>): string | undefined {
  const isRecord = isContainer(value) && Object.getPrototypeOf(value) === Object.prototype;
  const names = isRecord && !("toJSON" in value) ? Object.keys(value) : undefined;
  if (!names || names.length > SEPARATE_FIELDS_MAX) return JSON.stringify(value);
  const write = (name: string) => JSON.stringify({ [name]: (value as Holder)[name] }).slice(1, -1);
  const fields = names.map((name) => {
    const field = written?.get(name) ?? write(name);
    written?.set(name, field);
    return field;
  });
  return `{${fields.filter((field) => field !== "").join()}}`;
}

export function isContainer(value: unknown): value is Holder {
  return typeof value === "object" && value !== null;
}

/** The prototype of a plain object has none itself, in any realm. */
export function isPlain(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Unlike `instanceof`, this also works for values of another realm, such as a test runner's. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

function findLoss(value: unknown, needsAllFields: boolean, isConverted = false): Loss | undefined {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return undefined;
  if (typeof value === "number") return Number.isFinite(value) ? undefined : lossOf(String(value));
  // `JSON.stringify` has accepted it, so the program has given it a `toJSON`.
  if (typeof value === "bigint") return undefined;
  if (typeof value !== "object") return lossOf(value === undefined ? "undefined" : `a ${typeof value}`);
  const { toJSON } = value as Holder;
  if (typeof toJSON === "function" && !isConverted) {
    if (ArrayBuffer.isView(value)) return lossOf("a Buffer");
    const isDate = toJSON === Date.prototype.toJSON || kindOf(value) === "Date";
    if (isDate) return Number.isNaN((value as Date).getTime()) ? lossOf("an invalid Date") : undefined;
    return findLoss(toJSON.call(value), needsAllFields, true);
  }
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) {
      const loss = findLoss(value[index], needsAllFields);
      if (loss) return { ...loss, path: `[${index}]${loss.path}` };
    }
    return undefined;
  }
  return (isPlain(value) ? undefined : lossOfInstance(value)) ?? findLossInFields(value as Holder, needsAllFields);
}

function findLossInFields(holder: Holder, needsAllFields: boolean): Loss | undefined {
  for (const name of Object.keys(holder)) {
    const field = holder[name];
    // A field that is left out reads as `undefined` again.
    if (field === undefined && !needsAllFields) continue;
    const loss = findLoss(field, needsAllFields);
    if (loss) return { ...loss, path: (IDENTIFIER.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`) + loss.path };
  }
  return undefined;
}

function lossOfInstance(instance: object): Loss | undefined {
  if (ArrayBuffer.isView(instance)) return lossOf("a typed array");
  const kind = kindOf(instance);
  if (kind === "Number") return findLoss(Number(instance), false);
  if (kind === "String" || kind === "Boolean") return undefined;
  if (OPAQUE.test(kind)) return lossOf(`${/^[AE]/.test(kind) ? "an" : "a"} ${kind}`);
  return Object.keys(instance).length === 0 ? lossOf("an object without public fields") : undefined;
}

function lossOf(what: string): Loss {
  return { what, path: "" };
}
