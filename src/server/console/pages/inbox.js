// The conflict inbox: the keys of a bucket for which a get returns several values, oldest first, as they arise and end.

import { call } from "../data/api.js";
import { textOfKey } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { coalesce } from "../data/schedule.js";
import { watch } from "../data/watch.js";
import { conflictView } from "../views/conflict.js";
import { h } from "../views/dom.js";
import { duration, plural } from "../views/format.js";
import { KeyList, chosenBucket, placeholder } from "../views/key-list.js";
import {
  badge,
  button,
  empty,
  heading,
  hint,
  link,
  message,
  missingPage,
  problemNotice,
  row,
  tourLink,
} from "../views/widgets.js";

const CONFLICTS_MAX = 200;
/** A page may be empty while there are more, so the pages are bounded too. */
const PAGES_MAX = 100;
const LISTING_PAUSE_MS = 5_000;
const RENDER_PAUSE_MS = 200;

export function inboxPage(params, signal) {
  const bucket = chosenBucket(params);
  const title = heading(
    "Conflict inbox",
    "Concurrent writes that no resolver has merged. All of them stay stored until you decide.",
  );
  if (!bucket)
    return {
      title: "Inbox",
      content: [title, empty("No buckets", "The tour creates a bucket with a conflict to resolve.", tourLink())],
    };
  if (!cluster.bucket(bucket)) return missingPage("bucket", bucket);

  const list = new KeyList({
    path: "inbox",
    params: { ...params, bucket },
    signal,
    open: conflictView,
    placeholder: placeholder("Select a conflict to compare its siblings."),
  });
  const inbox = new Inbox(bucket, signal);
  const total = h("p", { role: "status" });
  const render = coalesce(signal, RENDER_PAUSE_MS, () => {
    const text = inbox.isListed
      ? `${plural(inbox.conflicts.size, "unresolved conflict")}${inbox.isCut ? " or more" : ""}`
      : "";
    if (total.textContent !== text) total.textContent = text;
    list.show(inbox.oldestFirst().map(entry), footer(inbox, relist));
  });
  const relist = coalesce(signal, LISTING_PAUSE_MS, () => inbox.list().then(render));
  watch("Inbox/Watch", bucket, signal, {
    onNodes: (watched) => list.showWatched(watched),
    onResync() {
      relist();
      list.recheck();
    },
    onEvent({ conflict, clear }) {
      const key = textOfKey(conflict?.key ?? clear);
      inbox.update(key, conflict);
      if (key === list.selected) list.recheck();
      render();
    },
  });
  cluster.subscribe(signal, render);
  return { title: "Inbox", content: [title, list.element(total)] };
}

/** The conflicts of a bucket, by the text of their keys. */
class Inbox {
  conflicts = new Map();
  isListed = false;
  /** There may be conflicts that are not in `conflicts`. */
  isCut = false;
  problem;
  #signal;
  /** The keys of the events during a listing. An event is newer than what the listing says of its key. */
  #updated;

  constructor(bucket, signal) {
    this.bucket = bucket;
    this.#signal = signal;
  }

  /** No conflict means that the key has left the inbox. */
  update(key, conflict) {
    this.#updated?.add(key);
    this.#set(key, conflict);
  }

  async list() {
    const updated = (this.#updated = new Set());
    try {
      const { found, isCut } = await this.#read();
      Object.assign(this, { isCut, isListed: true, problem: undefined });
      for (const key of new Set([...this.conflicts.keys(), ...found.keys()])) {
        if (!updated.has(key)) this.#set(key, found.get(key));
      }
    } catch (problem) {
      this.problem = problem;
    }
    this.#updated = undefined;
  }

  oldestFirst() {
    return [...this.conflicts].sort(([, a], [, b]) => a.since - b.since);
  }

  #set(key, conflict) {
    const known = this.conflicts.get(key);
    if (!conflict) this.conflicts.delete(key);
    else if (!known && this.conflicts.size >= CONFLICTS_MAX) this.isCut = true;
    else this.conflicts.set(key, { ...conflict, since: performance.now() - Number(conflict.age_ms) });
  }

  async #read() {
    const found = new Map();
    let page_token = "";
    for (let pages = 0; pages < PAGES_MAX && found.size < CONFLICTS_MAX; pages++) {
      const page = await call("Inbox/List", { bucket: this.bucket, page_token }, { signal: this.#signal });
      for (const conflict of page.conflicts) found.set(textOfKey(conflict.key), conflict);
      page_token = page.next_page_token;
      if (!page_token) break;
    }
    return { found, isCut: page_token !== "" };
  }
}

function entry([key, { siblings, since, reason, claimed_by }]) {
  const content = [
    h(
      "span",
      { class: "row" },
      badge("warn", plural(siblings, "sibling")),
      h("small", {}, `${duration(performance.now() - since)} old`),
    ),
    h("small", { class: "reason" }, message(reason)),
    claimed_by && badge("info", ["claimed by ", message(claimed_by)]),
  ];
  return { key, content };
}

function footer({ bucket, conflicts, isListed, isCut, problem }, relist) {
  const again = row(button("Refresh", relist, "quiet"));
  if (problem) return [problemNotice(problem), !problem.isDenial && again];
  if (!isListed) return hint("Loading…");
  if (isCut) return [hint("There may be more conflicts. Resolve some, then refresh."), again];
  if (conflicts.size > 0) return again;
  return [
    hint("New conflicts appear here immediately. Siblings that the resolver merges on read are not listed."),
    hint(
      "To create a conflict, ",
      link("take the tour", "tour"),
      ", or ",
      link("put a key", "keys", { bucket }),
      " twice and choose to keep both values.",
    ),
  ];
}
