// The page: an editor at each server, and the switch for the partition. The editors share nothing in the browser.

import { openEditor } from "./editor.ts";
import type { State } from "./state.ts";

/** Another tab may use the switch too. */
const STATE_POLL_MS = 2_000;

const button = document.querySelector("button") as HTMLButtonElement;
const link = document.querySelector("#link") as HTMLElement;
const comparison = document.querySelector("#comparison") as HTMLElement;

let state: State = await (await fetch("/state")).json();
const name = location.hash.slice(1) || "welcome";
const texts = Array.from(document.querySelectorAll("section"), (pane, index) =>
  openEditor(pane, state.servers[index] ?? "", name),
);

for (const text of texts) text.observe(showComparison);
button.addEventListener("click", () => request(state.isPartitioned ? "DELETE" : "PUT", "/partition"));
addEventListener("hashchange", () => location.reload());
setInterval(() => request("GET", "/state"), STATE_POLL_MS);
showState();
showComparison();

async function request(method: string, path: string): Promise<void> {
  try {
    state = await (await fetch(path, { method })).json();
    showState();
  } catch {
    link.textContent = "Stopped";
    button.disabled = true;
  }
}

function showState(): void {
  document.body.classList.toggle("partitioned", state.isPartitioned);
  link.textContent = state.isPartitioned ? "Partitioned" : "Linked";
  button.textContent = state.isPartitioned ? "Heal the network" : "Cut the network";
  button.disabled = false;
}

function showComparison(): void {
  const areEqual = new Set(texts.map(String)).size === 1;
  comparison.textContent = areEqual ? "The texts are the same" : "The texts differ";
  comparison.classList.toggle("warning", !areEqual);
}
