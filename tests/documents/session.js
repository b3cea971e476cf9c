// Four writers edit one text through three nodes. They put only updates, without a context, and see each other through gets.

import { CLIENTS } from "./clients.js";
import { SEED } from "./random.js";
import { assertText, get, put, putStart, request } from "./store.js";
import { Typist } from "./typist.js";

const WRITERS = 4;
const PUTS_PER_GET = 10;

/** Returns a line with the figures. */
export async function typeTogether(type, keystrokes, perPut) {
  const key = `typing-${keystrokes}`;
  const sent = [];
  const started = performance.now();
  const retriesBefore = request.retries;
  console.log(`${type}: REJOIN_SEED=${SEED}`);
  await putStart(type, key);

  let left = keystrokes;
  async function write(number) {
    const typist = new Typist(new CLIENTS[type](), number);
    for (let puts = 1; left > 0; puts++) {
      const count = Math.min(perPut, left);
      left -= count;
      const update = typist.type(count);
      sent.push(update);
      // A writer changes nodes with each put, so an update can arrive at a replica before its predecessor.
      await put(number + puts, type, key, update);
      if (puts % PUTS_PER_GET === 0) typist.receive(await get(number, type, key));
    }
  }
  await Promise.all(Array.from({ length: WRITERS }, (_, number) => write(number)));
  const seconds = (performance.now() - started) / 1000;

  // The right text is what the library makes of the updates, without the store.
  const reference = new CLIENTS[type]();
  reference.loadAll(sent);
  const text = reference.text();
  if (text.length < keystrokes / 2) throw new Error(`${keystrokes} keystrokes left only ${text.length} characters`);
  const size = await assertText(type, key, text);
  return (
    `${type}: ${keystrokes} keystrokes in ${sent.length} puts and ${seconds.toFixed(1)} s, ` +
    `${request.retries - retriesBefore} retries; every node returns one value of ${size} bytes with the right text`
  );
}
