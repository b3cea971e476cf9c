// Writes the rule of the module "rejoin" that fits a script's values, for the advice that follows a counterexample.

import { isDate } from "../runtime/shape.js";

/** @typedef {import("./generator.js").Place} Place */

const TIME = /^(at|t|ts|rev|revision|seq|version|clock)$|[a-z]At$|_at$|[Tt]ime(stamp)?$|^(last_?)?([Uu]pdated|[Mm]odified|[Cc]hanged|[Ee]dited)/;
const ID = /^(id|_id|uuid|key|sku|name|email|player|user)$|[a-z]Id$|_id$/;
const LESSER = /^(min|low|first|earliest|created|start)/;

/**
 * @param {Place} place
 * @param {string} name Of the field that has this place.
 * @param {string} [id] The field by which the objects here are paired.
 * @returns {string}
 */
export function suggestedRule(place, name = "", id = undefined) {
  const { shape, items, rest } = place;
  const fields = place.fields.filter(([field]) => field !== id);
  if (items) {
    const key = [...items.fields.map(([field]) => field), ...items.names].find((field) => ID.test(field));
    return key ? `byId(${JSON.stringify(key)}, ${suggestedRule(items, "", key)})` : "union";
  }
  if (shape.fields) {
    const time = fields.find(([field, inner]) => TIME.test(field) && !LESSER.test(field) && isOrdered(inner));
    if (time) return `newest(${JSON.stringify(time[0])})`;
    if (!fields.length) return `each(${rest ? suggestedRule(rest, name) : "latest"})`;
    const rules = fields.map(([field, inner]) => `${/^[a-z_$][\w$]*$/i.test(field) ? field : JSON.stringify(field)}: ${suggestedRule(inner, field)}`);
    return `record({ ${rules.join(", ")} }${rest ? `, ${suggestedRule(rest)}` : ""})`;
  }
  if (shape.words) return `steps(${shape.words.map((word) => JSON.stringify(word)).join(", ")})`;
  if (isOrdered(place) && place.strings.length) return LESSER.test(name) ? "minTime" : "maxTime";
  if (isOrdered(place) || shape.boolean) return LESSER.test(name) ? "min" : "max";
  return "latest";
}

/**
 * @param {Place} place
 * @returns {boolean}
 */
function isOrdered({ numbers, strings }) {
  return strings.length ? strings.every(isDate) : numbers.length > 0;
}
