// Forms and dialogs that send a request, and the announcement of what it did.
//
// Invariant: a form has one request in flight at most, and shows its failure beside the button that sent it.

import { cluster } from "../data/cluster.js";
import { h } from "./dom.js";
import { button, message, notice, problemNotice, row } from "./widgets.js";

const ANNOUNCEMENT_MS = 6_000;
let announcementTimer;

/** Shows a sentence for some seconds; a screen reader speaks it. */
export function announce(text) {
  const region = document.getElementById("announcement");
  region.replaceChildren(h("p", {}, text));
  clearTimeout(announcementTimer);
  announcementTimer = setTimeout(() => region.replaceChildren(), ANNOUNCEMENT_MS);
}

/**
 * Shows the warnings of a change until they are dismissed, or until the next change. They outlast its dialog and its page.
 *
 * @param {string[]} warnings
 */
export function showWarnings(warnings) {
  const region = document.getElementById("warnings");
  region.replaceChildren(...warnings.map((warning) => notice("warn", "Warning:", message(warning))));
  if (warnings.length > 0) region.append(row(button("Dismiss", () => region.replaceChildren())));
}

/** `run` gets the values of the named controls in `fields`. `busy` is the text of the button meanwhile. */
export function form({ fields, submit, busy = submit, kind = "primary", buttons, run }) {
  const failure = h("div", { role: "alert" });
  const submitter = h("button", { type: "submit", class: `button ${kind}` }, submit);
  async function onsubmit(event) {
    event.preventDefault();
    if (submitter.hasAttribute("aria-disabled")) return;
    // A button that is really disabled would lose the focus.
    submitter.setAttribute("aria-disabled", "true");
    submitter.textContent = busy;
    failure.replaceChildren();
    try {
      await run(Object.fromEntries(new FormData(event.target)));
    } catch (problem) {
      failure.replaceChildren(problemNotice(problem));
    }
    submitter.removeAttribute("aria-disabled");
    submitter.textContent = submit;
  }
  return h("form", { class: "stack", onsubmit }, fields, failure, row(submitter, buttons));
}

/** Asks before a change. `run` makes the change, and returns the sentence to announce. */
export function confirm({ title, run, ...rest }) {
  const change = async (values) => {
    const done = await run(values).catch((problem) => {
      if (!dialog.open) announce(`The request failed: ${problem.message}`);
      throw problem;
    });
    await cluster.refresh();
    dialog.close();
    announce(done);
  };
  const dialog = open(title, form({ ...rest, run: change, buttons: button("Cancel", () => dialog.close()) }));
}

/** Shows a result that is too long to announce. */
export function inform(title, ...content) {
  const dialog = open(title, content, row(button("Close", () => dialog.close())));
}

function open(title, ...content) {
  const dialog = h("dialog", { "aria-label": title }, h("div", { class: "stack" }, h("h2", {}, title), content));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
