import * as Y from "yjs";
import { wrap } from "./rejoin.js";

/** @param {Uint8Array} [update] */
function load(update) {
  const doc = new Y.Doc();
  if (update) Y.applyUpdate(doc, update);
  return doc;
}

export const { about, resolver, equality, editor } = wrap({
  name: "notes",
  version: "0.1.0",
  parse: Y.decodeUpdate,
  merge: Y.mergeUpdates,
  fingerprint(update) {
    const { structs, ds } = Y.decodeUpdate(update);
    const ids = structs
      .filter((struct) => !(struct instanceof Y.Skip))
      .flatMap(({ id, length }) => Array.from({ length }, (_, i) => `${id.client}:${id.clock + i}`));
    const deleted = [...Y.mergeDeleteSets([ds]).clients].sort(([a], [b]) => a - b);
    return JSON.stringify([ids, deleted, load(update).getText("text")]);
  },
  edit(state, actor, kind, seed) {
    const doc = load(state);
    doc.clientID = actor;
    const text = doc.getText("text");
    if (kind !== "add" && text.length === 0) return undefined;
    let update;
    doc.on("update", (made) => (update = made));
    doc.transact(() => {
      if (kind !== "add") text.delete(seed % text.length, 1);
      if (kind !== "remove") text.insert(seed % (text.length + 1), `${seed % 1000} `);
    });
    return update;
  },
});
