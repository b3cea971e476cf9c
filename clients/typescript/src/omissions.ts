// Tells an object or array that the application has removed from one that the codec leaves out because it is empty.
// Removing the latter would also remove the members that other writers add to it.
//
// Invariant: only outlines are tried, and a doubt counts as an omission, which the save then reads back.

import { outlineWith, shortened } from "./outline.ts";
import type { Splitter } from "./parts.ts";
import { type Path, tryShow, valueAt } from "./read-back.ts";

/** Beyond this many parts, reading the whole document back is cheaper than a trial of each. */
const TRIALS_MAX = 64;

/** Takes a part that `edited` lacks or has as null, with how it was seen, and how it would look if it were empty. */
export type MayOmit = (path: Path, seen: string, empty: string) => boolean;

/** `show` decodes a document and encodes it again. */
export function omissionsIn(edited: string, splitter: Splitter, show: (json: string) => string): MayOmit {
  const answers = new Map<string, boolean>();
  const tryOut: MayOmit = (path, seen, empty) => {
    const shownWith = (part: string) => tryShow(show, outlineWith(edited, path, part, splitter));
    const shown = shownWith(empty);
    // The codec refuses either the empty part, or any outline.
    if (shown === undefined) return shownWith(shortened(seen, splitter)) === undefined;
    const inOutline = path.map((step) => (typeof step === "number" ? 0 : step));
    return (valueAt(shown, inOutline) ?? null) === null;
  };
  return (path, seen, empty) => {
    const name = JSON.stringify(path);
    if (!answers.has(name) && answers.size < TRIALS_MAX) answers.set(name, tryOut(path, seen, empty));
    return answers.get(name) ?? true;
  };
}
