// Splits a script into tokens. It guesses where a slash begins a regular expression; the engine alone decides what the code means.

/** @typedef {{ kind: "name" | "number" | "string" | "regex" | "mark", text: string, line: number }} Token */

const SPACE = /\s+|\/\/.*|\/\*[\s\S]*?\*\//y;
const REGEX = /\/(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/\\\n[])+\/\w*/y;
/** From a backtick or the end of a substitution, to the next of either. */
const TEMPLATE = /[`}]((?:\\[\s\S]|\$(?!\{)|[^`\\$])*)(`|\$\{)/y;
/** @type {[Token["kind"], RegExp][]} */
const PATTERNS = [
  ["name", /[A-Za-z_$\u0080-\uffff][\w$\u0080-\uffff]*/y],
  ["number", /0[xob][\da-f_]+n?|(?:\d[\d_]*\.?[\d_]*|\.\d[\d_]*)(?:e[+-]?\d+)?n?/iy],
  ["string", /"(?:\\[\s\S]|[^"\\\n])*"|'(?:\\[\s\S]|[^'\\\n])*'/y],
  ["mark", /\.\.\.|\*\*|<<|[\s\S]/y],
];

/**
 * The text of a string is its content.
 * @param {string} source
 * @returns {Token[]}
 */
export function tokenize(source) {
  /** @type {Token[]} */
  const tokens = [];
  /** For each open brace, whether it begins a substitution. @type {boolean[]} */
  const braces = [];
  let at = 0;
  let line = 1;
  /** @param {RegExp} pattern */
  const take = (pattern) => {
    pattern.lastIndex = at;
    const match = pattern.exec(source);
    if (match) {
      at = pattern.lastIndex;
      line += match[0].split("\n").length - 1;
    }
    return match;
  };
  while (at < source.length) {
    const first = source[at] ?? "";
    // Most tokens are these, and a pattern costs far more.
    if (" ()[],;:=>!?&|+-".includes(first)) {
      if (first !== " ") tokens.push({ kind: "mark", text: first, line });
      at++;
      continue;
    }
    if (take(SPACE)) continue;
    const template = (first === "`" || (first === "}" && braces.pop())) && take(TEMPLATE);
    const regex = !template && first === "/" && expectsOperand(tokens.at(-1)) && take(REGEX);
    if (template) {
      tokens.push({ kind: "string", text: unescaped(template[1] ?? ""), line });
      if (template[2] !== "`") braces.push(true);
    } else if (regex) {
      tokens.push({ kind: "regex", text: regex[0], line });
    } else {
      if (first === "{") braces.push(false);
      PATTERNS.some(([kind, pattern]) => {
        const text = take(pattern)?.[0];
        return text && tokens.push({ kind, text: kind === "string" ? unescaped(text.slice(1, -1)) : text, line });
      });
    }
  }
  return tokens;
}

/**
 * Whether the code at an index reads like this.
 * @param {Token[]} tokens
 * @param {number} index
 * @param {string[]} texts
 * @returns {boolean}
 */
export function reads(tokens, index, ...texts) {
  for (let offset = 0; offset < texts.length; offset++) {
    const token = tokens[index + offset];
    if (token?.text !== texts[offset] || token?.kind === "string") return false;
  }
  return true;
}

/**
 * The bracket that closes the one at an index. Any other token closes itself.
 * @param {Token[]} tokens
 * @param {number} opening
 * @returns {number}
 */
export function closing(tokens, opening) {
  let depth = 0;
  for (let index = opening; index < tokens.length; index++) {
    const { kind, text } = /** @type {Token} */ (tokens[index]);
    if (kind === "mark") depth += Number("([{".includes(text)) - Number(")]}".includes(text));
    if (depth === 0) return index;
  }
  return tokens.length;
}

/**
 * @param {Token | undefined} previous
 * @returns {boolean}
 */
function expectsOperand(previous) {
  if (previous?.kind === "name") return ["return", "case", "typeof", "else", "in", "of"].includes(previous.text);
  return !previous || (previous.kind === "mark" && !")]}".includes(previous.text));
}

/**
 * @param {string} text
 * @returns {string}
 */
function unescaped(text) {
  /** @type {Record<string, string>} */
  const controls = { n: "\n", r: "\r", t: "\t", 0: "\0" };
  return text.replace(/\\(?:u([\da-f]{4})|x([\da-f]{2})|([\s\S]))/gi, (_, wide, narrow, letter) =>
    letter ? (controls[letter] ?? letter) : String.fromCharCode(Number.parseInt(wide ?? narrow, 16)),
  );
}
