// Runs the script engine under Node's WebAssembly, with the modules that a node would give it. There is no fuel here.

import { readFileSync } from "node:fs";
import { posix } from "node:path";

const FOLDER = new URL("../../plugins/script/", import.meta.url);
const CODE = new WebAssembly.Module(readFileSync(new URL("engine.wasm", FOLDER)));

export class Engine {
  logged = [];
  #loaded = new Set();

  constructor() {
    const emit = (_level, start, length) => this.logged.push(this.#text(start, length));
    this.exports = new WebAssembly.Instance(CODE, { "cm32p2|rejoin:plugin/log@1": { emit } }).exports;
    this.exports.start();
  }

  /** Evaluates a module after those that it imports. The path is relative to plugins/script. */
  load(path, source = readFileSync(new URL(path, FOLDER), "utf8")) {
    if (this.#loaded.has(path)) return this;
    this.#loaded.add(path);
    for (const [, imported] of source.matchAll(/^(?:import|export|\}) (?:.*from )?"(\.[^"]+)";$/gm)) {
      this.load(posix.join(posix.dirname(path), imported));
    }
    this.#run("evaluate", path, source);
    return this;
  }

  /** Calls an export of the last module. */
  call(name, argument = "") {
    const answer = this.#run("call", name, argument);
    return this.#text(...new Uint32Array(this.exports.cm32p2_memory.buffer, answer, 2));
  }

  #run(name, ...texts) {
    try {
      return this.exports[name](...texts.flatMap((text) => this.#place(text)));
    } catch (cause) {
      throw new Error(`the engine trapped in ${texts[0]}: ${this.logged.at(-1)}`, { cause });
    }
  }

  #place(text) {
    const bytes = Buffer.from(text);
    const start = this.exports.cm32p2_realloc(0, 0, 1, bytes.length);
    new Uint8Array(this.exports.cm32p2_memory.buffer).set(bytes, start);
    return [start, bytes.length];
  }

  #text(start, length) {
    return Buffer.from(this.exports.cm32p2_memory.buffer, start, length).toString();
  }
}
