// Edits and reads a text with the npm clients of Yjs, Automerge and Loro. Documents and updates are in hexadecimal.
//
// usage: documents.mjs TYPE DOCUMENT                   prints the text
//        documents.mjs TYPE DOCUMENT AT REMOVE INSERT  prints the update of a new writer, or the whole first document

import { CLIENTS } from "../documents/clients.js";

const [type, document, at, remove, insert] = process.argv.slice(2);
const client = new CLIENTS[type]();
if (document) {
  // Each process makes its own first change for Automerge, which would conflict with that of the document.
  if (type === "automerge") client.doc = (await import("@automerge/automerge")).init();
  client.load(Buffer.from(document, "hex"));
}
if (at === undefined) {
  process.stdout.write(client.text());
} else {
  const update = client.record(() => client.splice(Number(at), Number(remove), insert));
  process.stdout.write(Buffer.from(document ? update : client.save()).toString("hex"));
}
