// Turns a program's values into JSON, and warns of what is lost on the way.
//
// Invariant: the text is that of `JSON.stringify`. Nodes recognise a retry by its bytes.

import { warnOnce } from "./warnings.js";

/** Built-in objects whose content is not in their enumerable fields. */
const OPAQUE = /^(Map|Set|WeakMap|WeakSet|WeakRef|RegExp|Error|Promise|Symbol|(Shared)?ArrayBuffer|Blob|File)$/;
const IDENTIFIER = /^[A-Za-z_$][\w$]*$/;

type Holder = Record<string, unknown>;

/** `root` names the value in warnings. `check` sees every part of it, and may throw. */
export function encodeJson(value: unknown, root: string, check?: (name: string, part: unknown) => void): string {
  // The objects that are being written, outermost first, and the name of each in the one before it.
  const holders: unknown[] = [];
  const names: string[] = [];
  const encoded: string | undefined = JSON.stringify(value, function (this: Holder, name, part: unknown) {
    check?.(name, part);
    while (holders.length > 0 && holders.at(-1) !== this) {
      holders.pop();
      names.pop();
    }
    const lost = lossOf(this, name, part);
    const isObject = typeof part === "object" && part !== null;
    // A root that has no form at all is an error.
    if (lost && (holders.length > 0 || !["function", "symbol"].includes(typeof part))) {
      const steps = holders.map((holder, depth) => stepOf(holder, names[depth + 1] ?? name));
      warnOnce(lost, `${root}${steps.join("")} is ${lost}, which JSON cannot hold; ${outcomeOf(this, part)}`);
    }
    if (isObject) {
      holders.push(part);
      names.push(name);
    }
    return part;
  });
  if (encoded === undefined) throw new TypeError(`JSON has no form for a value of type ${typeof value}`);
  return encoded;
}

/** `part` is the field `name` of `holder`, after its `toJSON`. */
function lossOf(holder: Holder, name: string, part: unknown): string | undefined {
  switch (typeof part) {
    case "number":
      return Number.isFinite(part) ? undefined : String(part);
    case "undefined":
      // A field that is left out reads as `undefined` again.
      return Array.isArray(holder) ? "undefined" : undefined;
    case "function":
    case "symbol":
      return `a ${typeof part}`;
    case "object":
      if (part === null) return kindOf(holder[name]) === "Date" ? "an invalid Date" : undefined;
      return Array.isArray(part) ? undefined : lossOfObject(part, holder, name);
    default:
      return undefined;
  }
}

function lossOfObject(part: object, holder: Holder, name: string): string | undefined {
  const prototype: unknown = Object.getPrototypeOf(part);
  // The prototype of a plain object has none itself, in any realm.
  if (prototype === null || Object.getPrototypeOf(prototype) === null) {
    return (part as Holder).type === "Buffer" && ArrayBuffer.isView(holder[name]) ? "a Buffer" : undefined;
  }
  if (ArrayBuffer.isView(part)) return "a typed array";
  const kind = kindOf(part);
  if (kind === "Number") return lossOf(holder, name, Number(part));
  if (kind === "String" || kind === "Boolean") return undefined;
  if (OPAQUE.test(kind)) return `${/^[AE]/.test(kind) ? "an" : "a"} ${kind}`;
  return Object.keys(part).length === 0 ? "an object without public fields" : undefined;
}

function outcomeOf(holder: Holder, part: unknown): string {
  if (typeof part === "object" && part !== null && kindOf(part) !== "Number") return "it becomes a plain object";
  const isLeftOut = !Array.isArray(holder) && (typeof part === "function" || typeof part === "symbol");
  return isLeftOut ? "it is left out" : "it becomes null";
}

/** Unlike `instanceof`, this also works for values of another realm, such as a test runner's. */
function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

function stepOf(holder: unknown, name: string): string {
  if (Array.isArray(holder)) return `[${name}]`;
  return IDENTIFIER.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`;
}
