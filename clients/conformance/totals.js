// @ts-expect-error Only a node has this module.
import { record, sum, text, latest } from "rejoin";

/** @typedef {Record<string, any>} Fields */

export const merge = record({ n: sum, balance: sum, notes: text }, latest);

/** @type {(document: Fields) => Fields} */
export const upgrade = ({ memo, ...rest }) => (memo === undefined ? rest : { ...rest, notes: memo });

/** @type {(document: Fields) => Fields} */
export function finish(document) {
  if (document.forbidden) throw new Error("nobody may set this field");
  return document.n === undefined ? document : { ...document, twice: 2 * document.n };
}
