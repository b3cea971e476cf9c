// Takes a script through the steps of a push, and calls the packed script as a node does.

import { Engine } from "./engine.mjs";

const DRIVER = `
import * as plugin from "./runtime/plugin.js";
export const install = plugin.install;
export function ask(request) {
  const [name, ...given] = JSON.parse(request, (_, value) => (value?.type === "Buffer" ? new Uint8Array(value.data).buffer : value));
  return JSON.stringify(plugin[name](...given));
}`;

export function push(source, searches = 0) {
  const request = { name: "rule", version: "1.0.0", file: "rule.js", source };
  const analysis = new Engine().load("analysis/analysis.js");
  const found = {};
  for (const step of ["analyze", "complete", "explore", ...Array(searches).fill("search")]) {
    if (step !== "search" || !found.isDone) Object.assign(found, JSON.parse(analysis.call(step, JSON.stringify(request))));
    if (found.problem) throw new Error(found.problem);
  }
  const extras = (name) => JSON.parse(found.plan).extras.flatMap(([other, value]) => (other === name ? [value] : []));
  const json = (value) => Buffer.from(JSON.stringify(value));
  let packed;
  function call(...question) {
    if (!packed) {
      packed = new Engine().load("driver.js", DRIVER);
      packed.call("install", JSON.stringify({ ...request, plan: found.plan }));
    }
    const [tag, first, second] = JSON.parse(packed.call("ask", JSON.stringify(question)));
    if (tag) throw new Error(second || first);
    return first.startsWith("warning: ") ? first : first && JSON.parse(first);
  }
  const ask = (name, ...given) => call(name, "key", ...given, Buffer.from(""), Buffer.from("key"));
  return {
    extras,
    isDone: found.isDone,
    warnings: extras("warning").join("\n"),
    merge: (siblings, ancestor) => ask("resolve", siblings.map(json), ancestor ? { ancestor: json(ancestor) } : {}),
    mergeTexts: (texts, isEdits) => ask("resolve", texts.map((text) => Buffer.from(text)), isEdits ? { edits: Buffer.from("") } : {}),
    put: (next, previous = {}) => ask("validate", json(next), { action: Buffer.from("put"), previous: json(previous) }),
    judge(value, given, params = {}, key = "key") {
      const parts = Object.fromEntries(Object.entries(given).map(([name, text]) => [name, Buffer.from(text)]));
      return call("validate", String(key), Buffer.from(value), parts, json(params), Buffer.from(key));
    },
    upgrade: (text) => ask("resolve", [Buffer.from(text)], { upgrade: Buffer.from("") }),
    finish: (merged, stored = {}, from = {}, to = merged) => ask("resolve", [merged, stored, from, to].map(json), { finish: Buffer.from("") }),
    logged: () => packed.logged.splice(0),
    bind(params) {
      call("checkParams", json(params));
      return packed.logged.splice(0);
    },
    apply: (state, operation) => ask("apply", json(state), json(operation), "actor", 1, 1),
    view: (state) => ask("view", json(state)),
  };
}
