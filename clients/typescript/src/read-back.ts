// Checks the parts of a save that the codec may not read as the application wrote them.
//
// Invariant: a save without such parts is not decoded.

import { RefusedError } from "./errors.ts";
import { isContainedIn, isEquivalent } from "./json-text.ts";

/** The names and indexes that lead to a part of a document. */
export type Path = readonly (string | number)[];

export function nameOf(path: Path): string {
  return `value${path.map((step) => (typeof step === "number" ? `[${step}]` : `.${step}`)).join("")}`;
}

/** What a patch was not sure of. */
export class Doubts {
  /** The save is refused if one of these does not read back. */
  changes: Path[] = [];
  /** These are written as the codec writes them if they do not read back. */
  guesses: Path[] = [];
  readonly #wrong = new Set<string>();

  /** Notes a guess, and returns false if it has proved wrong before. */
  mayGuess(path: Path): boolean {
    const isOpen = !this.#wrong.has(JSON.stringify(path));
    (isOpen ? this.guesses : this.changes).push(path);
    return isOpen;
  }

  /** Starts again without the innermost of these guesses, which may be all that is wrong with the others. */
  retract(guesses: Path[]): void {
    const depth = guesses.reduce((most, { length }) => Math.max(most, length), 0);
    for (const path of guesses) if (path.length === depth) this.#wrong.add(JSON.stringify(path));
    this.changes = [];
    this.guesses = [];
  }
}

/**
 * The result of `write`, once its doubtful parts read back as in `edited`. `show` decodes a document and encodes it again.
 * Each round retracts a guess for good, so the rounds end.
 */
export function readBack(write: (doubts: Doubts) => string, edited: string, show: (json: string) => string): string {
  const doubts = new Doubts();
  const wanted = lazily(() => edited);
  // A codec may tidy what it reads, such as by trimming it. Unlike a conversion, that changes nothing the second time.
  const tidied = lazily(() => show(edited));
  const tidiedTwice = lazily(() => show(show(edited)));
  for (;;) {
    const to = write(doubts);
    const shown = lazily(() => show(to));
    const readsBack = (path: Path, matches: (wanted: string, shown: string) => boolean) => {
      const isIn = (one: Parsed, other: Parsed) => {
        if (!one || !other) return false;
        const [part, otherPart] = [partAt(one.value, path), partAt(other.value, path)];
        return part === undefined || otherPart === undefined ? part === otherPart : matches(part, otherPart);
      };
      return isIn(wanted(), shown()) || (isIn(tidied(), shown()) && isIn(tidied(), tidiedTwice()));
    };
    const wrong = doubts.guesses.filter((path) => !readsBack(path, isEquivalent));
    if (wrong.length > 0) {
      doubts.retract(wrong);
      continue;
    }
    const lost = doubts.changes.find((path) => !readsBack(path, isContainedIn));
    if (!lost) return to;
    // If the codec refuses the document, its own error says why.
    show(to);
    const path = nameOf(lost);
    const problem = `${path} would not be read back as it was changed, because the codec converts or renames what is stored`;
    const message = `${problem}; change it with a codec that writes what it reads, such as \`json()\``;
    throw new RefusedError({ reason: "UNCLEAR_EDIT", message, metadata: { path } });
  }
}

/** The tree of a document as the codec shows it, or undefined if the codec refuses it. */
export function tryShow(show: (json: string) => string, document: string): unknown {
  return lazily(() => show(document))()?.value;
}

/** Undefined if the codec has refused the document. */
type Parsed = { value: unknown } | undefined;

function lazily(make: () => string): () => Parsed {
  let made: [Parsed] | undefined;
  return () => {
    try {
      made ??= [{ value: JSON.parse(make()) }];
    } catch {
      made = [undefined];
    }
    return made[0];
  };
}

function partAt(document: unknown, path: Path): string | undefined {
  return JSON.stringify(valueAt(document, path));
}

export function valueAt(document: unknown, path: Path): unknown {
  let part = document;
  for (const step of path) {
    if (typeof part !== "object" || part === null || !Object.hasOwn(part, step)) return undefined;
    part = Reflect.get(part, step);
  }
  return part;
}
