// The page: connects the editor, the device's store and the exchange with the cluster, and shows their state.

import { initializeWasm } from "@automerge/automerge/slim";
import { loadConfig } from "./config.ts";
import { Editor, newDocument, readDocument } from "./editor.ts";
import { loadResolver } from "./resolver.ts";
import { isUploaded, Store } from "./store.ts";
import { Sync } from "./sync.ts";

void navigator.serviceWorker.register("/service-worker.js", { type: "module" });
const [config] = await Promise.all([loadConfig(), initializeWasm("/automerge.wasm")]);
const store = await Store.open(await loadResolver(config));
const sync = new Sync(config, store);
const editor = new Editor(
  { title: find<HTMLInputElement>("#title"), body: find<HTMLTextAreaElement>("#body") },
  (id, document) => store.addEdit(id, document),
);

find("#resolver").textContent = config.resolverDigest.slice(0, 12);
find("#new").addEventListener("click", async () => {
  const id = crypto.randomUUID();
  await store.addEdit(id, newDocument());
  history.pushState(null, "", `#${id}`);
  await render();
  find("#title").focus();
});
find<HTMLButtonElement>("#new").disabled = false;
find("#offline").addEventListener("change", () => {
  sync.isPaused = find<HTMLInputElement>("#offline").checked;
  sync.restart();
  void render();
});
store.addEventListener("change", render);
sync.addEventListener("change", render);
addEventListener("hashchange", render);
for (const event of ["online", "offline"]) addEventListener(event, () => sync.restart());
addEventListener("visibilitychange", () => editor.save());
sync.restart();
void render();

async function render(): Promise<void> {
  const notes = (await store.all()).map((stored) => ({ ...stored, ...readDocument(stored.document) }));
  notes.sort((a, b) => b.createdAt - a.createdAt);
  const open = notes.find(({ id }) => `#${id}` === location.hash) ?? notes[0];
  // Pin it, so that a new note of another device does not take its place.
  if (open) history.replaceState(null, "", `#${open.id}`);

  find("#list").replaceChildren(
    ...notes.map((note) => {
      const link = Object.assign(document.createElement("a"), {
        href: `#${note.id}`,
        textContent: note.title || "Untitled",
      });
      link.ariaCurrent = String(note === open);
      link.classList.toggle("waiting", !isUploaded(note));
      link.title = sync.failures.get(note.id) ?? "";
      return link;
    }),
  );

  const isOffline = sync.isPaused || !sync.isOnline;
  const waiting = notes.filter((note) => !isUploaded(note) && (isOffline || !sync.failures.has(note.id))).length;
  const settled = sync.failures.size > 0 ? `Synced, but ${sync.failures.size} failed` : "Synced";
  const [synced, unsynced] = isOffline ? ["Offline", `Offline, ${waiting} to upload`] : [settled, "Syncing"];
  find("#status").textContent = waiting > 0 ? unsynced : synced;
  find("#status").classList.toggle("offline", isOffline);

  find("#empty").hidden = Boolean(open);
  find("#editor").hidden = !open;
  if (!open) return;
  editor.show(open.id, open.document);
  find("#fingerprint").textContent = await fingerprintOf(open.document);
}

async function fingerprintOf(document: Uint8Array): Promise<string> {
  const hash = new Uint8Array(await crypto.subtle.digest("SHA-256", document.slice()));
  return hash.subarray(0, 6).toHex();
}

function find<E extends HTMLElement>(selector: string): E {
  return document.querySelector<E>(selector)!;
}
