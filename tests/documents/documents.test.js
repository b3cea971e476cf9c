// The document types, as the libraries' own clients use them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { before, describe, test } from "node:test";
import * as A from "@automerge/automerge";
import * as Y from "yjs";
import { CLIENTS } from "./clients.js";
import { typeTogether } from "./session.js";
import { assertText, createBucket, get, NODES, put, putStart, request, tryPut } from "./store.js";

const GUIDE = readFileSync("../../docs/documents.md", "utf8");

async function assertRefused(type, key, value, message) {
  const reply = await tryPut(1, type, key, value);
  assert.equal(reply.status, 400, `${reply.body}`);
  assert.match(`${reply.body}`, /INVALID_STATE/);
  assert.match(`${reply.body}`, message);
}

function append(client, text) {
  return client.record(() => client.splice(client.text().length, 0, text));
}

const SPECIAL = {
  yjs() {
    test("deleted text leaves the stored value", async () => {
      const client = new CLIENTS.yjs();
      await put(0, "yjs", "deleted", append(client, `keep ${"secret ".repeat(1000)}`));
      const deletion = client.record(() => client.splice(4, 7001, ""));
      await put(1, "yjs", "deleted", deletion);
      assert.ok((await assertText("yjs", "deleted", "keep")) < 100);
    });

    test("values, formatting, XML and subdocuments come back as written", async () => {
      const doc = new Y.Doc();
      const value = { z: 1, y: 2n, x: [0.1, undefined, 2 ** 40], w: Uint8Array.of(0, 255), v: "🙂", u: null };
      doc.getMap("map").set("value", value);
      doc.getMap("map").set("sub", new Y.Doc({ guid: "sub", autoLoad: true, meta: { über: 1 } }));
      doc.getText("text").insert(0, "bold", { link: { z: 1, b: 2, m: 3, a: 1e21 } });
      doc.getText("text").insertEmbed(2, { width: 1, image: "a.png", alt: "" });
      doc.getXmlFragment("xml").insert(0, [new Y.XmlElement("p"), new Y.XmlText("x")]);
      const whole = Y.encodeStateAsUpdate(doc);
      await put(0, "yjs", "values", whole);
      await put(0, "yjs", "values", Uint8Array.of(0, 0));
      assert.deepEqual(await get(0, "yjs", "values"), Buffer.from(whole));
    });

    test("a put that would outgrow the limit is kept as a sibling, and its reply says what to do", async () => {
      const halves = ["a", "b"].map((letter) => append(new CLIENTS.yjs(), letter.repeat(600_000)));
      await put(0, "yjs", "large", halves[0]);
      const reply = await tryPut(0, "yjs", "large", halves[1]);
      assert.equal(reply.status, 200, `${reply.body}`);
      const { siblings, reason } = JSON.parse(reply.body);
      assert.equal(siblings, 2);
      assert.match(reason, /split its data/);
      const raw = await request(1, "yjs/keys/large?raw=true&r=3", { headers: { Accept: "application/vnd.rejoin+json" } });
      assert.equal(JSON.parse(raw.body).values.length, 2);
    });

    test("format v2 is refused with advice", async () => {
      const update = Y.convertUpdateFormatV1ToV2(append(new CLIENTS.yjs(), "v2"));
      await assertRefused("yjs", "v2", update, /convertUpdateFormatV2ToV1/);
    });
  },

  automerge() {
    test("a change without its predecessors is a document that `load` accepts", async () => {
      await put(0, "automerge", "orphan", append(new CLIENTS.automerge(), "x"));
      assert.deepEqual(A.getHeads(A.load(await get(1, "automerge", "orphan"))), []);
    });

    test("empty changes survive", async () => {
      const client = new CLIENTS.automerge();
      await putStart("automerge", "empty");
      for (const text of ["a", "b"]) {
        const update = client.record(() => {
          client.doc = A.emptyChange(client.doc);
        });
        await put(0, "automerge", "empty", update);
        await put(1, "automerge", "empty", append(client, text));
      }
      assert.deepEqual(A.getHeads(A.load(await get(2, "automerge", "empty"))), A.getHeads(client.doc));
    });

    test("two clients with one id keep their values, disturb no other key, and a delete recovers theirs", async () => {
      await putStart("automerge", "clash");
      for (const text of "abcdefgh") {
        const client = new CLIENTS.automerge();
        client.doc = A.clone(client.doc, "aa");
        await put(0, "automerge", "clash", append(client, text));
      }
      const raw = await request(0, "automerge/keys/clash?raw=true");
      assert.equal(raw.status, 300);

      const client = new CLIENTS.automerge();
      await putStart("automerge", "beside");
      await put(0, "automerge", "beside", append(client, "fine"));
      await assertText("automerge", "beside", "fine");

      const headers = { "Rejoin-Context": raw.headers.get("Rejoin-Context") };
      const deleted = await request(0, "automerge/keys/clash", { method: "DELETE", headers });
      assert.equal(deleted.status, 200, `${deleted.body}`);
      await put(0, "automerge", "clash", client.save());
      await assertText("automerge", "clash", "fine");
    });
  },

  loro() {
    test("a shallow snapshot is refused", async () => {
      const client = new CLIENTS.loro();
      append(client, "old");
      append(client, "new");
      const shallow = client.doc.export({ mode: "shallow-snapshot", frontiers: client.doc.frontiers() });
      await assertRefused("loro", "shallow", shallow, /shallow snapshot/);
    });

    test("trees, movable lists, counters and marks merge", async () => {
      const reference = new CLIENTS.loro();
      for (const node of NODES.keys()) {
        const { doc, shared } = new CLIENTS.loro();
        doc.getTree("tree").createNode().createNode().data.set("node", node);
        for (const item of [1, 2.5, "🙂"]) doc.getMovableList("list").push(item);
        doc.getMovableList("list").move(0, 2);
        doc.getCounter("counter").increment(node + 1);
        shared.insert(0, "bold");
        shared.mark({ start: 0, end: 2 }, "bold", true);
        const snapshot = doc.export({ mode: "snapshot" });
        reference.load(snapshot);
        await put(node, "loro", "containers", snapshot);
      }
      const reader = new CLIENTS.loro();
      reader.load(await get(0, "loro", "containers"));
      assert.deepEqual(reader.doc.toJSON(), reference.doc.toJSON());
      assert.deepEqual(reader.shared.toDelta(), reference.shared.toDelta());
    });
  },
};

for (const [type, Client] of Object.entries(CLIENTS)) {
  describe(type, () => {
    before(() => createBucket(type));

    test("four writers converge", async () => console.log(await typeTogether(type, 400, 4)));

    test("updates wait for their predecessors, in any order and also twice", async () => {
      const ann = new Client();
      const bob = new Client();
      const updates = [append(ann, "a🙂"), append(ann, "b𝄞")];
      bob.loadAll(updates);
      updates.push(append(bob, "日本"));
      updates.push(bob.record(() => bob.splice(1, 2, "")));
      updates.push(ann.record(() => ann.splice(0, 0, "ü")));
      const orders = ["43210", "24130", "0432231", "3140422"];
      for (const order of orders) {
        for (const [node, index] of [...order].entries()) await put(node, type, order, updates[index]);
        await putStart(type, order);
        await assertText(type, order, "üab𝄞日本");
      }
    });

    test("a get returns the updates that wait", async () => {
      const writer = new Client();
      const [first, ...later] = ["1", "2", "3"].map((text) => append(writer, text));
      for (const update of later) await put(0, type, "waiting", update);
      const reader = new Client();
      reader.load(await get(1, type, "waiting"));
      assert.equal(reader.text(), "");
      reader.load(first);
      assert.equal(reader.text(), "123");
    });

    test("whole documents, updates and operations mix, and an old document undoes nothing", async () => {
      const client = new Client();
      append(client, "one two");
      const old = client.save();
      const deletion = client.record(() => client.splice(3, 4, ""));
      const newer = client.save();
      const patched = await request(0, `${type}/keys/mixed`, { method: "PATCH", body: append(client, "!") });
      assert.equal(patched.status, 200, `${patched.body}`);
      for (const [node, value] of [deletion, old, newer, old].entries()) await put(node, type, "mixed", value);
      await assertText(type, "mixed", "one!");
    });

    test("garbage is refused, also as a key's first value, and changes nothing", async () => {
      const client = new Client();
      append(client, "kept");
      const whole = client.save();
      await put(0, type, "garbage", whole);
      const others = Object.values(CLIENTS).filter((Other) => Other !== Client);
      const garbage = [
        "",
        '{"text": "hello"}',
        whole.subarray(0, -3),
        Buffer.concat([whole, Buffer.from("\r\n")]),
        ...others.map((Other) => append(new Other(), "foreign")),
      ];
      for (const value of garbage) {
        for (const key of ["garbage", "new"]) await assertRefused(type, key, value, /the value is not an? \w+/);
      }
      const patched = await request(0, `${type}/keys/garbage`, { method: "PATCH", body: "{}" });
      assert.match(`${patched.body}`, /malformed-operation/);
      assert.equal((await request(0, `${type}/keys/new`)).status, 404);
      await assertText(type, "garbage", "kept");
    });

    test("the guide's code runs as printed", () => {
      const [shared, ...programs] = [...GUIDE.matchAll(/```js\n(.*?)```/gs)].map((match) => match[1]);
      const program = programs.find((code) => code.includes(`"${type}/`));
      const input = (shared + program).replace("http://localhost:7001", NODES[0]);
      const printed = execFileSync(process.execPath, ["--input-type=module"], { input, encoding: "utf8" });
      assert.equal(printed, `${program.match(/console\.log.*\/\/ (.*)/)[1]}\n`);
    });

    SPECIAL[type]();
  });
}
