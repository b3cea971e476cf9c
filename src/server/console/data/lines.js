// Splits values into lines, and finds which siblings have each line.
//
// A line of JSON is identified by its path and its meaning, so the order of fields, spacing, escapes and the notation of a number
// are no difference. Siblings are compared as sets of lines, in linear time: a line that has only moved is not marked.

import { bytesOf, hex, textOf } from "./bytes.js";
import { meaningOf, tokensOf } from "./json.js";

const BYTES_PER_LINE = 8;
/** Deeper JSON is shown as it was written: its indentation would grow with the square of the depth. */
const DEPTH_MAX = 32;

/**
 * The lines of a value, each as `{ text, id }`, and its `format`: JSON, text or binary.
 *
 * @param {string} base64
 * @param {Map<string, number>} pathIds Numbers the paths, which may be long. Values that are compared must share it.
 */
export function linesOf(base64, pathIds = new Map()) {
  const text = textOf(base64);
  if (text === undefined) return { format: "binary", lines: numbered(hexLines(bytesOf(base64))) };
  const tokens = tokensOf(text);
  // A lone string or number may be plain text too, and then equals a line of a longer text.
  if (tokens?.length === 1) return { format: "text", lines: numbered([{ text, id: meaningOf(tokens[0]) }]) };
  const json = tokens && jsonLines(tokens, pathIds);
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

/**
 * Indents the tokens as they were written.
 *
 * @param {string[]} tokens
 * @param {Map<string, number>} pathIds
 */
function jsonLines(tokens, pathIds) {
  const lines = [];
  const paths = [0];
  let line = "";
  let meaning = "";
  const endLine = () => {
    if (line) lines.push({ text: "  ".repeat(paths.length - 1) + line, id: `${paths.at(-1)} ${meaning}` });
    line = meaning = "";
  };
  for (const token of tokens) {
    if (token === "}" || token === "]") {
      endLine();
      // A closing bracket belongs to what it closes, wherever that field stands.
      meaning = `${paths.pop()}`;
    }
    if (token === ",") {
      endLine();
      lines.at(-1).text += ",";
      continue;
    }
    line += token === ":" ? ": " : token;
    meaning += meaningOf(token);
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
