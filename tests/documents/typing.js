// `run typing KEYSTROKES PER_PUT [TYPE...]`: the session of four writers, at any size.

import { CLIENTS } from "./clients.js";
import { typeTogether } from "./session.js";
import { createBucket } from "./store.js";

const [keystrokes, perPut, ...types] = process.argv.slice(2);
if (!(keystrokes > 0 && perPut > 0) || types.some((type) => !(type in CLIENTS))) {
  throw new Error("usage: run typing KEYSTROKES PER_PUT [yjs|automerge|loro ...]");
}
for (const type of types.length > 0 ? types : Object.keys(CLIENTS)) {
  await createBucket(type);
  console.log(await typeTogether(type, Number(keystrokes), Number(perPut)));
}
