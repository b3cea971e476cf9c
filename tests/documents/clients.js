// One text in each library's npm client, behind the same methods. Positions count UTF-16 units.
//
// `record(edits)` runs `edits` and returns the update that holds just those. `open(bytes)` loads a whole document into a new client.

import * as A from "@automerge/automerge";
import { LoroDoc } from "loro-crdt";
import * as Y from "yjs";

class YjsClient {
  doc = new Y.Doc();

  setId(number) {
    this.doc.clientID = number;
    return this;
  }

  open(bytes) {
    this.load(bytes);
  }

  splice(at, remove, insert) {
    this.doc.transact(() => {
      this.doc.getText("text").delete(at, remove);
      this.doc.getText("text").insert(at, insert);
    });
  }

  record(edits) {
    const updates = [];
    const collect = (update) => updates.push(update);
    this.doc.on("update", collect);
    edits();
    this.doc.off("update", collect);
    return Y.mergeUpdates(updates);
  }

  load(bytes) {
    Y.applyUpdate(this.doc, bytes);
  }

  loadAll(updates) {
    this.doc.transact(() => {
      for (const update of updates) this.load(update);
    });
  }

  save() {
    return Y.encodeStateAsUpdate(this.doc);
  }

  text() {
    return this.doc.getText("text").toString();
  }
}

// Clients that each made a text of their own would not share one.
const AUTOMERGE_START = A.save(
  A.change(A.init("00"), { time: 0 }, (doc) => {
    doc.text = "";
  }),
);

class AutomergeClient {
  static start = AUTOMERGE_START;
  doc = A.load(AUTOMERGE_START);

  setId(number) {
    this.doc = A.clone(this.doc, number.toString(16).padStart(8, "0"));
    return this;
  }

  /** `load` checks more than `loadIncremental`, which skips what it cannot read. */
  open(bytes) {
    this.doc = A.load(bytes);
  }

  splice(at, remove, insert) {
    this.doc = A.change(this.doc, (doc) => A.splice(doc, ["text"], at, remove, insert));
  }

  record(edits) {
    const heads = A.getHeads(this.doc);
    edits();
    return A.saveSince(this.doc, heads);
  }

  load(bytes) {
    this.doc = A.loadIncremental(this.doc, bytes);
  }

  loadAll(updates) {
    this.load(Buffer.concat(updates));
  }

  save() {
    return A.save(this.doc);
  }

  text() {
    return this.doc.text;
  }
}

class LoroClient {
  doc = new LoroDoc();
  shared = this.doc.getText("text");

  setId(number) {
    this.doc.setPeerId(number);
    return this;
  }

  open(bytes) {
    this.load(bytes);
  }

  splice(at, remove, insert) {
    this.shared.delete(at, remove);
    this.shared.insert(at, insert);
    this.doc.commit();
  }

  record(edits) {
    const from = this.doc.oplogVersion();
    edits();
    return this.doc.export({ mode: "update", from });
  }

  load(bytes) {
    this.doc.import(bytes);
  }

  loadAll(updates) {
    this.doc.importBatch(updates);
  }

  save() {
    return this.doc.export({ mode: "snapshot" });
  }

  text() {
    return this.shared.toString();
  }
}

export const CLIENTS = { yjs: YjsClient, automerge: AutomergeClient, loro: LoroClient };
