// The document types, as the libraries' own clients use them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { before, describe, test } from "node:test";
import { deflateRawSync } from "node:zlib";
import * as A from "@automerge/automerge";
import * as Y from "yjs";
import { CLIENTS } from "./clients.js";
import { typeTogether } from "./session.js";
import { assertText, createBucket, get, NODES, put, putStart, request, tryPut } from "./store.js";

const GUIDE = readFileSync("../../docs/documents.md", "utf8");
const JSON_REPLY = { Accept: "application/vnd.rejoin+json" };

async function assertRefused(type, key, value, message) {
  const reply = await tryPut(1, type, key, value);
  assert.equal(reply.status, 400, `${reply.body}`);
  assert.match(`${reply.body}`, /INVALID_STATE/);
  assert.match(`${reply.body}`, message);
}

/** Requires that the put itself merges, which a busy node may fail to do in time. */
async function putMerged(type, key, body) {
  const init = { method: "PUT", body, headers: { Prefer: "return=minimal" } };
  const reply = await request(0, `${type}/keys/${key}`, init, ({ body }) => /R003|took too long/.test(body));
  assert.equal(reply.status, 200, `${reply.body}`);
  assert.equal(JSON.parse(reply.body).siblings, 1, `${reply.body}`);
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
      const raw = await request(1, "yjs/keys/large?raw=true&r=3", { headers: JSON_REPLY });
      assert.equal(JSON.parse(raw.body).values.length, 2);
    });

    test("attributes and embeds may be any JSON", async () => {
      const doc = new Y.Doc();
      for (const value of ["hi 😀".slice(0, 4), 1e19, -1e19, Number.MAX_VALUE]) {
        doc.getText("text").insert(0, "x", { value });
        doc.getText("text").insertEmbed(0, { value });
      }
      await put(0, "yjs", "json", Y.encodeStateAsUpdate(doc));
      await putMerged("yjs", "json", Uint8Array.of(0, 0));
      const reader = new CLIENTS.yjs();
      reader.load(await get(0, "yjs", "json"));
      assert.deepEqual(reader.doc.getText("text").toDelta(), doc.getText("text").toDelta());
    });

    test("updates that yrs reads but Yjs cannot load are refused", async () => {
      const hello = append(new CLIENTS.yjs().setId(1), "hello");
      await put(0, "yjs", "unloadable", hello);
      const updates = [
        ["01 01 02 00 84 02 05 01 78 00", /later one of its client/],
        ["01 01 02 00 44 02 00 01 78 00", /refers to itself/],
        ["01 01 02 00 04 00 02 00 01 78 00", /refers to itself/],
        ["01 01 02 00 94 01 04 01 78 00", /unknown kind/],
        ["01 01 02 00 87 01 04 0f 00", /shared type/],
        ["01 01 02 00 89 01 04 01 67 7e 00", /subdocument/],
        ["00 01 02 01 00 00", /is empty/],
      ];
      for (const [hex, message] of updates) {
        const body = Buffer.from(hex.replaceAll(" ", ""), "hex");
        assert.throws(() => new CLIENTS.yjs().loadAll([hello, body]), Error, hex);
        await assertRefused("yjs", "unloadable", body, message);
        const patched = await request(0, "yjs/keys/unloadable", { method: "PATCH", body });
        assert.match(`${patched.body}`, /malformed-operation/);
      }
      await assertText("yjs", "unloadable", "hello");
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

    test("compressed changes that wait merge on put", async () => {
      const client = new CLIENTS.automerge();
      const first = append(client, "a");
      client.doc = A.change(client.doc, (doc) => {
        doc.image = new Uint8Array(500_000);
      });
      const change = A.getLastLocalChange(client.doc);
      const header = Buffer.from(change.subarray(0, 9)).fill(2, 8);
      // A change of half a megabyte has a length of three bytes, and its deflated form one of two.
      const body = deflateRawSync(change.subarray(12));
      await putStart("automerge", "waits");
      await putMerged("automerge", "waits", Buffer.concat([header, Uint8Array.of(body.length | 128, body.length >> 7), body]));
      await putMerged("automerge", "waits", first);
      assert.equal(A.load(await get(0, "automerge", "waits")).image.length, 500_000);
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

    test("of two clients with one id, the second is refused, and succeeds with a new id", async () => {
      // The libraries notice a longer edit, a shorter one and one of the same length in different places.
      for (const [number, text] of ["tw", "two", "two more"].entries()) {
        const key = `shared-id-${number}`;
        const [first, second] = [new Client().setId(7), new Client().setId(7)];
        await putStart(type, key);
        await put(0, type, key, append(first, "one"));
        const update = append(second, text);
        for (const value of [update, second.save()]) await assertRefused(type, key, value, /share an id/);
        await assertText(type, key, "one");

        const reloaded = new Client();
        reloaded.load(await get(0, type, key));
        await put(2, type, key, append(reloaded, text));
        await assertText(type, key, `one${text}`);
      }
    });

    const skip = type === "loro" && "Loro cannot compare operations that wait";
    test("an edit that waits is not replaced by another with its id", { skip }, async () => {
      const [first, second] = [new Client().setId(7), new Client()];
      const start = append(first, "a");
      second.load(start);
      second.setId(7);
      await putStart(type, "shared-id-waits");
      await put(0, type, "shared-id-waits", append(first, "b"));
      await assertRefused(type, "shared-id-waits", append(second, "c"), /share an id/);
      await put(0, type, "shared-id-waits", start);
      await assertText(type, "shared-id-waits", "ab");
    });

    test("two edits with one id that are both stored stay siblings, and a delete recovers their key", async () => {
      const bucket = `${type}-paused`;
      await createBucket(type, {}, bucket);
      const pause = (verb) => execFileSync(process.env.REJOIN, ["--server", NODES[0], "plugin", verb, bucket]);
      const clients = [new Client().setId(7), new Client().setId(7)];
      for (const [index, text] of ["one", "two"].entries()) append(clients[index], text);
      // As during a partition, neither put is merged.
      pause("pause");
      for (const client of clients) await put(0, bucket, "clash", client.save());
      pause("resume");
      assert.match(`${(await request(0, `${bucket}/keys/clash`)).body}`, /VIEW_FAILED.*share an id/);
      await put(0, bucket, "clash", append(new Client(), "still writable"));
      const raw = await request(0, `${bucket}/keys/clash?raw=true&r=3`, { headers: JSON_REPLY });
      assert.equal(JSON.parse(raw.body).values.length, 3);

      const headers = { "Rejoin-Context": raw.headers.get("Rejoin-Context") };
      const deleted = await request(0, `${bucket}/keys/clash`, { method: "DELETE", headers });
      assert.equal(deleted.status, 200, `${deleted.body}`);
      await put(0, bucket, "clash", clients[0].save());
      assert.deepEqual(await get(0, bucket, "clash"), Buffer.from(clients[0].save()));
    });

    test("a document that its library compresses well merges on put", async () => {
      const client = new Client();
      const line = "All work and no play. ".repeat(26_000);
      if (type === "automerge") {
        client.doc = A.change(client.doc, (doc) => {
          doc.log = new A.ImmutableString(line);
        });
      } else {
        client.doc.getText("log").insert(0, line);
      }
      await put(0, type, "compressed", client.save());
      for (const text of "abc") await putMerged(type, "compressed", append(client, text));
      await assertText(type, "compressed", "abc");
    });

    test("the guide's code runs as printed", () => {
      const [shared, ...programs] = [...GUIDE.matchAll(/```js\n(.*?)```/gs)].map((match) => match[1]);
      const program = programs.find((code) => code.includes(`"${type}/`));
      const input = (shared + program).replace("http://localhost:7001", NODES[0]);
      const printed = execFileSync(process.execPath, ["--input-type=module"], { input, encoding: "utf8" });
      assert.equal(printed, `${program.match(/console\.log.*\/\/ (.*)/)[1]}\n`);
    });

    test("a script guards documents by their key, and a dry run judges the stored ones", async () => {
      const post = async (path, body) => {
        const response = await fetch(`${NODES[0]}/v1/${path}`, { method: "POST", body });
        const text = await response.text();
        assert.ok(response.ok, text);
        return JSON.parse(text);
      };
      const source = `export const validates = "stored";
        export function validate(next, { key }) {
          if (!(next instanceof Uint8Array) || key !== "open") throw new Error("not yours");
        }`;
      await post("plugins?script=guard.js", source);
      const guarded = `${type}-guarded`;
      const unguarded = `${type}-unguarded`;
      await createBucket(type, { validator: "guard" }, guarded);
      await createBucket(type, {}, unguarded);

      const client = new Client();
      await put(0, guarded, "open", client.save());
      await put(1, guarded, "open", append(client, "mine"));
      const reader = new Client();
      reader.load(await get(2, guarded, "open"));
      assert.equal(reader.text(), "mine");
      assert.match(`${(await tryPut(0, guarded, "closed", client.save())).body}`, /not yours/);

      for (const key of ["open", "closed"]) await put(0, unguarded, key, client.save());
      const report = await post("rpc/Buckets/DryRun", JSON.stringify({ bucket: unguarded, validator: { plugin: "guard" } }));
      assert.deepEqual([report.keys_judged, report.keys_refused], ["2", "1"]);
      assert.equal(atob(report.findings[0].key), "closed");
    });

    SPECIAL[type]();
  });
}
