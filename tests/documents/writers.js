// Clients that edit every kind of container of their library, with values on which two implementations tend to disagree.
//
// `edit(random)` makes one edit, and `content()` returns all that an application can see.

import { createHash } from "node:crypto";
import * as A from "@automerge/automerge";
import { LoroText } from "loro-crdt";
import * as Y from "yjs";
import { CLIENTS } from "./clients.js";

const WORDS = ["a", "hello ", "ü\r\n", "日本", "🙂", "x𝄞y", "\ufeff", "\0"];
const HALF_A_PAIR = "hi 😀".slice(0, 4);
const NUMBERS = [0, -1, 0.1, 2 ** 31, 2 ** 53, 1e19, -1e19, 1e21, 5e-324, Number.MAX_VALUE];
const SCALARS = [...WORDS, ...NUMBERS, "", HALF_A_PAIR, true, null];
const JSON_VALUES = [...SCALARS, { z: 1e19, [HALF_A_PAIR]: [[], {}] }, nested(200)];
const OTHER_VALUES = [Number.NaN, Number.POSITIVE_INFINITY, -0, Uint8Array.of(0, 255)];
const KEYS = ["title", "größe", "", "🙂"];

function nested(depth) {
  return depth === 0 ? 1 : [nested(depth - 1)];
}

class YjsWriter extends CLIENTS.yjs {
  edit(random) {
    const [text, list, map] = [this.doc.getText("text"), this.doc.getArray("list"), this.doc.getMap("map")];
    const xml = this.doc.getXmlFragment("xml");
    const value = () => random.pick([...JSON_VALUES, ...OTHER_VALUES, [2n ** 62n]]);
    // It may lie inside a surrogate pair.
    const at = random.below(text.length + 1);
    random.pick([
      () => text.insert(at, random.pick([...WORDS, HALF_A_PAIR])),
      () => at < text.length && text.delete(at, random.below(4)),
      () => text.insertEmbed(at, { embed: random.pick(JSON_VALUES) }),
      // Each client removes redundant formatting in its own way, so this text has no concurrent edits.
      () => map.set(random.pick(KEYS), new Y.Text()).insert(0, "link", { href: random.pick(JSON_VALUES) }),
      () => list.insert(random.below(list.length + 1), [value(), value()]),
      () => list.length > 0 && list.delete(random.below(list.length)),
      () => map.set(random.pick(KEYS), value()),
      () => map.set(random.pick(KEYS), new Y.Map([["inner", value()]])),
      () => map.set(random.pick(KEYS), new Y.Doc({ guid: random.pick(WORDS), meta: value() })),
      () => map.delete(random.pick(KEYS)),
      () => xml.push([new Y.XmlElement(random.pick(KEYS)), new Y.XmlHook(random.pick(KEYS)), new Y.XmlText("x")]),
    ])();
  }

  content() {
    const show = (value) => {
      if (value instanceof Y.Doc) return [value.guid, value.meta];
      // Yjs itself replaces half of a surrogate pair in an embed that has had to wait.
      if (value instanceof Y.Text) return JSON.stringify(value.toDelta()).replaceAll("\\ud83d", "\ufffd");
      return value instanceof Y.AbstractType ? [value.nodeName, value.hookName, value.toJSON()] : value;
    };
    return {
      text: show(this.doc.getText("text")),
      list: this.doc.getArray("list").toArray().map(show),
      map: new Map(Array.from(this.doc.getMap("map"), ([key, value]) => [key, show(value)])),
      xml: this.doc.getXmlFragment("xml").toArray().map(show),
    };
  }
}

class AutomergeWriter extends CLIENTS.automerge {
  edit(random) {
    const value = () =>
      random.pick([...SCALARS, ...OTHER_VALUES, nested(20), new Date(-1), new A.ImmutableString(HALF_A_PAIR)]);
    this.doc = A.change(this.doc, { message: random.pick(WORDS), time: random.below(2 ** 31) }, (doc) => {
      doc.list ??= [];
      doc.count ??= new A.Counter(2 ** 40);
      const at = [...doc.text].slice(0, random.below(doc.text.length + 1)).join("").length;
      const range = { start: 0, end: at, expand: random.pick(["none", "both"]) };
      random.pick([
        () => A.splice(doc, ["text"], at, 0, random.pick([...WORDS, HALF_A_PAIR])),
        () => A.splice(doc, ["text"], at, [...doc.text.slice(at)][0]?.length ?? 0),
        () => A.mark(doc, ["text"], range, random.pick(KEYS), random.pick(SCALARS)),
        () => A.splitBlock(doc, ["text"], at, { type: random.pick(WORDS) }),
        () => doc.list.splice(random.below(doc.list.length), random.below(2), value()),
        () => doc.count.increment(-3),
        () => (doc[random.pick(KEYS)] = value()),
        () => delete doc[random.pick(KEYS)],
      ])();
    });
  }

  content() {
    const marks = typeof this.doc.text === "string" ? A.marks(this.doc, ["text"]) : [];
    return { value: A.toJS(this.doc), marks, heads: A.getHeads(this.doc).sort() };
  }

  /** Corrects the checksum of a value that has one chunk. */
  static seal(bytes) {
    createHash("sha256").update(bytes.subarray(8)).digest().copy(bytes, 4, 0, 4);
  }
}

class LoroWriter extends CLIENTS.loro {
  edit(random) {
    const [text, map, tree] = [this.shared, this.doc.getMap("map"), this.doc.getTree("tree")];
    const [list, movable] = [this.doc.getList("list"), this.doc.getMovableList("movable")];
    const value = () => random.pick([...JSON_VALUES, ...OTHER_VALUES]);
    const at = [...this.text()].slice(0, random.below(text.length + 1)).join("").length;
    random.pick([
      () => text.insert(at, random.pick([...WORDS, HALF_A_PAIR])),
      () => text.delete(at, [...this.text().slice(at)][0]?.length ?? 0),
      () => at > 0 && text.mark({ start: 0, end: at }, "link", random.pick(SCALARS)),
      () => list.insert(random.below(list.length + 1), value()),
      () => list.length > 0 && list.delete(random.below(list.length), 1),
      () => movable.push(value()),
      () => movable.length > 0 && movable.move(random.below(movable.length), 0),
      () => map.set(random.pick(KEYS), value()),
      () => map.setContainer(random.pick(KEYS), new LoroText()).insert(0, random.pick(WORDS)),
      () => map.delete(random.pick(KEYS)),
      () => tree.createNode(random.pick([undefined, ...tree.roots()])?.id).data.set("value", value()),
      () => this.doc.getCounter("counter").increment(random.below(9) - 4),
    ])();
    this.doc.commit({ message: random.pick(WORDS), timestamp: random.below(2 ** 31) });
  }

  content() {
    const containers = [
      this.doc.getMap("map"),
      this.doc.getList("list"),
      this.doc.getMovableList("movable"),
      this.doc.getTree("tree"),
    ];
    return [this.shared.toDelta(), this.doc.getCounter("counter").value, ...containers.map((it) => it.toJSON())];
  }

  static seal(bytes) {
    bytes.writeUInt32LE(xxh32(bytes.subarray(20), Buffer.from("LORO").readUInt32LE()), 16);
  }
}

/** The 32-bit xxHash, which Loro's header holds. */
function xxh32(bytes, seed) {
  const [p1, p2, p3, p4, p5] = [0x9e3779b1, 0x85ebca77, 0xc2b2ae3d, 0x27d4eb2f, 0x165667b1];
  const rotate = (word, bits) => (word << bits) | (word >>> (32 - bits));
  const mix = (hash, input, before, bits, after) => Math.imul(rotate(hash + Math.imul(input, before), bits), after);
  let at = 0;
  let lanes = [seed + p1 + p2, seed + p2, seed, seed - p1];
  for (; at + 16 <= bytes.length; at += 16) {
    lanes = lanes.map((lane, index) => mix(lane, bytes.readUInt32LE(at + 4 * index), p2, 13, p1));
  }
  let hash = at === 0 ? seed + p5 : [1, 7, 12, 18].reduce((sum, bits, index) => sum + rotate(lanes[index], bits), 0);
  hash += bytes.length;
  for (; at + 4 <= bytes.length; at += 4) hash = mix(hash, bytes.readUInt32LE(at), p3, 17, p4);
  for (; at < bytes.length; at++) hash = mix(hash, bytes[at], p5, 11, p1);
  hash = Math.imul(hash ^ (hash >>> 15), p2);
  hash = Math.imul(hash ^ (hash >>> 13), p3);
  return (hash ^ (hash >>> 16)) >>> 0;
}

export const WRITERS = { yjs: YjsWriter, automerge: AutomergeWriter, loro: LoroWriter };
