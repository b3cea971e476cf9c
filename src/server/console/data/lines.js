// Splits values into lines, and finds which siblings have each line.
//
// A line of JSON is identified by its path and its text, so the order of fields and the spacing are no difference. Siblings are
// compared as sets of lines, in linear time: a line that has only moved is not marked.

import { bytesOf, hex, textOf } from "./bytes.js";

const BYTES_PER_LINE = 8;
/** Deeper JSON is shown as it was written: its indentation would grow with the square of the depth. */
const DEPTH_MAX = 32;

/** The lines of a value, each as `{ text, id }`, and its `format`: JSON, text or binary. */
export function linesOf(base64) {
  const text = textOf(base64);
  if (text === undefined) return { format: "binary", lines: numbered(hexLines(bytesOf(base64))) };
  const json = jsonLines(text);
  if (json) return { format: "JSON", lines: numbered(json) };
  return { format: "text", lines: numbered(text.split("\n").map((line) => ({ text: line, id: line }))) };
}

/** A function from a line to the indexes of the values that have it. */
export function sourcesIn(values) {
  const sets = values.map(({ lines }) => new Set(lines.map((line) => line.id)));
  return (line) => sets.flatMap((set, index) => (set.has(line.id) ? [index] : []));
}

/** Gives each repetition of a line an id of its own. */
function numbered(lines) {
  const seen = new Map();
  return lines.map(({ text, id }) => {
    seen.set(id, (seen.get(id) ?? 0) + 1);
    return { text, id: `${seen.get(id)} ${id}` };
  });
}

function hexLines(bytes) {
  return Array.from({ length: Math.ceil(bytes.length / BYTES_PER_LINE) }, (_, index) => {
    const offset = index * BYTES_PER_LINE;
    const row = Array.from(bytes.subarray(offset, offset + BYTES_PER_LINE), hex);
    const text = `${offset.toString(16).padStart(4, "0")}  ${row.join(" ")}`;
    return { text, id: text };
  });
}

/** Indents the tokens as they were written. Parsing and printing would round large numbers and drop repeated fields. */
function jsonLines(text) {
  if (!isJsonCollection(text)) return undefined;
  const lines = [];
  const paths = [0];
  const pathIds = new Map();
  let line = "";
  const endLine = () => {
    if (line) lines.push({ text: "  ".repeat(paths.length - 1) + line, id: `${paths.at(-1)} ${line}` });
    line = "";
  };
  for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    if (token === "}" || token === "]") {
      endLine();
      paths.pop();
    }
    if (token === ",") {
      endLine();
      lines.at(-1).text += ",";
      continue;
    }
    line += token === ":" ? ": " : token;
    if (token === "{" || token === "[") {
      if (paths.length > DEPTH_MAX) return undefined;
      endLine();
      const { id } = lines.at(-1);
      if (!pathIds.has(id)) pathIds.set(id, pathIds.size + 1);
      paths.push(pathIds.get(id));
    }
  }
  endLine();
  return lines;
}

function isJsonCollection(text) {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}
