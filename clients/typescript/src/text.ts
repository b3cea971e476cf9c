// The package's export `text`, which is both a codec and a merge rule.
//
// Invariant: it is the rule's own function, because `record` and the like recognise a rule by its identity.

import { type Codec, text as codec } from "./codec.ts";
import { type Rule, text as rule } from "./gen/rules/rules.js";

/** As a bucket's codec: strings, as UTF-8. As a rule in a script: a string that merges by words. */
export const text: Codec<string> & Rule = Object.assign(rule, codec);
