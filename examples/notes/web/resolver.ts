// Runs the bucket's resolver in the browser: the same module as on the nodes, so the same bytes come out.
//
// This resolver looks only at the set of values. For one that needs order, metadata or an ancestor, follow the steps in
// examples/local-resolver. A browser has no fuel: run only a resolver that you trust.

import type { Config } from "./config.ts";

const GLUE = "/resolver/plugin.js";
const IMPORTS = { "rejoin:plugin/log": { emit() {} } };
const NO_BYTES = new Uint8Array();

/** Makes one document of one or more. Throws if one of them is not an Automerge document. */
export type Merge = (key: string, documents: Uint8Array[]) => Uint8Array;

export async function loadResolver({ files }: Config): Promise<Merge> {
  const { instantiate } = await import(GLUE);
  const modules = new Map<string, WebAssembly.Module>();
  for (const path of files.filter((path) => /^\/resolver\/.*\.wasm$/.test(path))) {
    modules.set(path, await WebAssembly.compileStreaming(fetch(path)));
  }

  return (key, documents) => {
    if (documents.length === 1) return documents[0]!;
    // A fresh instance for each merge, as on a node.
    const instance = instantiate((name: string) => modules.get(`/resolver/${name}`), IMPORTS);
    const siblings = documents.map((value) => ({ value, contentType: "", metadata: [], writtenAtMs: 0n, extras: [] }));
    const { tag, val } = instance["rejoin:plugin/resolver@1.0.0"].resolve(
      new TextEncoder().encode(key),
      siblings,
      [],
      NO_BYTES,
    );
    if (tag !== "merged") throw new Error(`the resolver did not merge the note ${key}: ${val}`);
    return val;
  };
}
