// Refuses options that a call does not have, which only a type checker would notice otherwise.

/** The names of a type's options. A list that lacks one, or has another, does not compile. */
export type Known<Options> = Record<keyof Options, true>;

/** What other calls, clients and databases name an option, in lower case without `_`. The first that the call has is meant. */
const MEANINGS: [RegExp, ...string[]][] = [
  [/^(ifabsent|ifnotexists|existok|nx)$/, 'onlyIf: "absent"', 'applyIf: "absent"', "ifAbsent"],
  [/^(ifpresent|ifexists|xx)$/, 'onlyIf: "present"', 'applyIf: "present"'],
  [/^(ifunchanged|ifcontext|ifmatch)$/, 'onlyIf: "unchanged"', 'applyIf: "unchanged"'],
  [/^(condition|if|onlyif|applyif)$/, "onlyIf", "applyIf", "ifAbsent"],
  [/^(ttl|expir)/, "ttlMs"],
  [/^(timeout|deadline)/, "timeoutMs"],
  [/^(urls?|hosts?|servers?|address(es)?)$/, "nodes"],
  [/^abort/, "signal"],
  [/^descending$/, "reverse"],
];

/** `call` names the call in the `TypeError`. */
export function checkOptions(call: string, options: unknown, known: Readonly<Record<string, true>>): void {
  if (options === undefined || options === null) return;
  if (typeof options !== "object")
    throw new TypeError(`the options of ${call} must be an object, not a ${typeof options}`);
  // Only its own fields count, so that an `AbortController` can stand for `{ signal }`.
  for (const name of Object.keys(options)) {
    if (known[name] === true || (options as Record<string, unknown>)[name] === undefined) continue;
    const meant = meaningOf(name, Object.keys(known));
    const advice = meant ? `did you mean \`${meant}\`?` : `it has ${Object.keys(known).sort().join(", ")}`;
    throw new TypeError(`${call} has no option \`${name}\`; ${advice}`);
  }
}

function meaningOf(name: string, known: string[]): string | undefined {
  const plain = name.toLowerCase().replace(/[_-]/g, "");
  const [, ...meanings] = MEANINGS.find(([pattern]) => pattern.test(plain)) ?? [];
  const meant = meanings.find((meaning) => known.includes(meaning.replace(/:.*/, "")));
  if (meant) return meant;
  // A name of one or two letters is close to all others of that length.
  const editsMax = Math.min(2, Math.floor(plain.length / 3));
  for (let edits = 0; edits <= editsMax; edits++) {
    const close = known.find((option) => isWithin(edits, plain, option.toLowerCase()));
    if (close) return close;
  }
  return plain.length > 3 ? known.find((option) => option.toLowerCase().startsWith(plain)) : undefined;
}

/** Whether so many insertions, removals and replacements make one text of the other. */
function isWithin(edits: number, one: string, other: string): boolean {
  if (one === other) return true;
  if (edits === 0 || Math.abs(one.length - other.length) > edits) return false;
  const [oneRest, otherRest] = [one.slice(1), other.slice(1)];
  if (one[0] === other[0]) return isWithin(edits, oneRest, otherRest);
  return (
    isWithin(edits - 1, oneRest, otherRest) ||
    isWithin(edits - 1, oneRest, other) ||
    isWithin(edits - 1, one, otherRest)
  );
}
