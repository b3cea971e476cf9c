// The document types against the npm libraries: what they write is stored, and what a get returns they load.
//
// REJOIN_SEED repeats a run, and REJOIN_ROUNDS makes it so many times longer.

import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { Random, SEED } from "./random.js";
import { createBucket, get, put, putStart, request, tryPut } from "./store.js";
import { WRITERS } from "./writers.js";

const ROUNDS = Number(process.env.REJOIN_ROUNDS ?? 1);
const HISTORIES = 3 * ROUNDS;
const EDITS_PER_HISTORY = 40;
const DAMAGED_VALUES = 60 * ROUNDS;

console.log(`REJOIN_SEED=${SEED}`);

/** The libraries choose random ids, which a seed would not repeat. */
function newWriter(type, random) {
  return new WRITERS[type]().setId(1 + random.below(2 ** 32 - 1));
}

async function readContent(node, type, key) {
  const reader = new WRITERS[type]();
  reader.open(await get(node, type, key));
  return reader.content();
}

/** Updates and whole documents of three writers who now and then see each other's edits, nearly in order. */
function writeHistory(type, random) {
  const writers = [0, 1, 2].map(() => newWriter(type, random));
  const values = [];
  for (let edits = 0; edits < EDITS_PER_HISTORY; edits++) {
    const writer = random.pick(writers);
    if (random.below(3) === 0) writer.load(random.pick(writers).save());
    const update = writer.record(() => writer.edit(random));
    const value = update.length === 0 || random.below(6) === 0 ? writer.save() : update;
    values.splice(Math.max(0, values.length - random.below(5)), 0, value);
  }
  const reference = new WRITERS[type]();
  reference.loadAll(values);
  return { values, content: reference.content() };
}

/** A document, and an update of it or the next whole document, with one byte changed. */
function writeDamaged(type, random, isAlwaysWhole) {
  const writer = newWriter(type, random);
  for (let edits = 0; edits < 6; edits++) writer.edit(random);
  const start = writer.save();
  let update = [];
  while (update.length <= 2) update = writer.record(() => writer.edit(random));
  const damaged = Buffer.from(random.below(3) === 0 || isAlwaysWhole ? writer.save() : update);
  const at = random.below(damaged.length);
  const byte = random.pick([0, 0x7f, 0xff, damaged[at] + 1, damaged[at] - 1, damaged[at] ^ (1 << random.below(8))]);
  damaged[at] = (byte & 0xff) === damaged[at] ? ~byte : byte;
  return { start, damaged };
}

/** A put is refused and changes nothing, or the library loads what a get then returns. Returns whether it was stored. */
async function assertRefusedOrLoadable(node, type, key, value) {
  const earlier = await request(node, `${type}/keys/${key}`);
  const reply = await tryPut(node, type, key, value);
  if (reply.status === 200) {
    await readContent(node, type, key);
    return true;
  }
  assert.match(`${reply.body}`, /INVALID_STATE/);
  const later = await request(node, `${type}/keys/${key}`);
  assert.equal(later.status, earlier.status);
  if (later.status === 200) assert.deepEqual(later.body, earlier.body);
  return false;
}

for (const [type, Writer] of Object.entries(WRITERS)) {
  describe(`${type} and its npm library`, () => {
    before(() => createBucket(type));

    test("all that the library writes is stored, and comes back with the content that the library merges", async () => {
      for (let number = 0; number < HISTORIES; number++) {
        const key = `history-${SEED}-${number}`;
        const { values, content } = writeHistory(type, new Random(number));
        await putStart(type, key);
        for (const [node, value] of values.entries()) await put(node, type, key, value);
        assert.deepEqual(await readContent(number, type, key), content, key);
      }
    });

    for (const isSealed of Writer.seal ? [false, true] : [false]) {
      // The type `loro` does not apply an update to the content, so it relies on the checksum there. The guide says so.
      const isOnlyWhole = isSealed && type === "loro";
      const title = `a changed byte${isOnlyWhole ? " of a snapshot" : ""}${isSealed ? " under a correct checksum" : ""}`;
      test(`${title} is refused, or the library loads the result`, async (t) => {
        if (isSealed) {
          const whole = Buffer.from(new Writer().save());
          const sealed = Buffer.from(whole);
          Writer.seal(sealed);
          assert.deepEqual(sealed, whole, "`seal` computes the library's checksum");
        }
        const failures = [];
        let stored = 0;
        for (let number = 0; number < DAMAGED_VALUES; number++) {
          const key = `damaged-${isSealed}-${SEED}-${number}`;
          const { start, damaged } = writeDamaged(type, new Random(number), isOnlyWhole);
          if (isSealed) Writer.seal(damaged);
          // A key's first value is stored as it is, without a merge.
          if (number % 3 > 0) await put(number, type, key, start);
          try {
            if (await assertRefusedOrLoadable(number, type, key, damaged)) stored++;
          } catch (error) {
            failures.push(`${key}: ${`${error}`.slice(0, 400)}`);
          }
        }
        t.diagnostic(`${type}: of ${DAMAGED_VALUES} values, ${stored} were stored and ${failures.length} failed`);
        assert.deepEqual(failures, []);
      });
    }
  });
}
