// Starts the console: the navigation, the state of the connection, and the page that the address names.
//
// A page is a function of its address parameters and a signal. It returns its title and content, and stops all its work when
// the signal aborts.

import { session } from "./data/api.js";
import { cluster } from "./data/cluster.js";
import { bucketPage } from "./pages/bucket.js";
import { bucketsPage } from "./pages/buckets.js";
import { inboxPage } from "./pages/inbox.js";
import { keysPage } from "./pages/keys.js";
import { nodesPage } from "./pages/nodes.js";
import { overviewPage } from "./pages/overview.js";
import { pluginPage } from "./pages/plugin.js";
import { pluginsPage } from "./pages/plugins.js";
import { scriptPage } from "./pages/script.js";
import { signInPage } from "./pages/sign-in.js";
import { tourPage } from "./pages/tour.js";
import { showWarnings } from "./views/actions.js";
import { h, patch } from "./views/dom.js";
import { address, button, missingPage, notice } from "./views/widgets.js";

const SECTIONS = [
  { path: "", label: "Overview", page: overviewPage },
  { path: "nodes", label: "Nodes", page: nodesPage },
  {
    path: "buckets",
    label: "Buckets",
    page: (params, signal) => (params.bucket ? bucketPage : bucketsPage)(params, signal),
  },
  { path: "inbox", label: "Inbox", page: inboxPage },
  { path: "keys", label: "Keys", page: keysPage },
  {
    path: "plugins",
    label: "Plugins",
    page: (params, signal) => (params.digest ? pluginPage : params.bucket ? scriptPage : pluginsPage)(params, signal),
  },
  { path: "tour", label: "Tour", page: tourPage },
];

const main = document.getElementById("page");
const signedIn = new AbortController();
let shown = new AbortController();

function show(page, params) {
  shown.abort();
  shown = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  const { title, content } = page(params, shown.signal);
  document.title = `${title} · Rejoin`;
  main.replaceChildren(h("div", { class: "stack" }, content));
}

function route() {
  const [, path, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash);
  const current = SECTIONS.find((section) => section.path === path);
  const links = SECTIONS.map((section) =>
    h("a", { href: address(section.path), "aria-current": section === current && "page" }, section.label),
  );
  patch(document.getElementById("navigation"), links);
  show(current?.page ?? (() => missingPage("page", path)), Object.fromEntries(new URLSearchParams(query)));
}

function navigate() {
  route();
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
}

function showConnection() {
  const { status, problem } = cluster;
  patch(document.getElementById("session"), [
    status &&
      h(
        "span",
        { class: `state ${problem ? "bad" : "good"}` },
        `${problem ? "Cannot reach" : "Live from"} ${status.node}`,
      ),
    session.hasToken() && button("Sign out", session.signOut, "quiet"),
  ]);
  patch(
    document.getElementById("connection"),
    problem && notice("bad", "The page is not up to date.", `${problem.message}. Retrying.`),
  );
}

session.onUnauthenticated = (problem) => {
  if (signedIn.signal.aborted) return;
  signedIn.abort();
  for (const id of ["navigation", "session", "connection", "warnings"]) document.getElementById(id).replaceChildren();
  show(signInPage, { problem });
};
session.onWarnings = showWarnings;
document.getElementById("skip").onclick = () => main.focus();

cluster.start(signedIn.signal);
cluster.subscribe(signedIn.signal, showConnection);
await cluster.loaded;
addEventListener("hashchange", navigate, { signal: signedIn.signal });
route();
