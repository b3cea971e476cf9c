// A CodeMirror editor at a Hocuspocus server. It is the usual setup, with a notice for an edit that is too large.

import { defaultKeymap } from "@codemirror/commands";
import { EditorView, keymap, placeholder } from "@codemirror/view";
import { HocuspocusProvider } from "@hocuspocus/provider";
import { yCollab, yUndoManagerKeymap } from "y-codemirror.next";
import type { Text as SharedText } from "yjs";

/** Fills a pane of the page, and returns its text. */
export function openEditor(pane: HTMLElement, url: string, name: string): SharedText {
  const status = pane.querySelector(".status") as HTMLElement;
  const provider = new HocuspocusProvider({
    url,
    name,
    onSynced: () => status.replaceChildren("Connected"),
    onClose: () => status.replaceChildren("Reconnecting"),
    // The server sends only this one.
    onStateless: () => status.replaceChildren("Too large, not saved; undo your edit"),
  });
  const text = provider.document.getText("text");
  new EditorView({
    parent: pane,
    extensions: [
      keymap.of([...yUndoManagerKeymap, ...defaultKeymap]),
      placeholder("Type here"),
      EditorView.lineWrapping,
      EditorView.contentAttributes.of({ "aria-label": `Editor at ${pane.querySelector("h2")?.textContent}` }),
      // Hocuspocus shares cursors only within one server, so they are left out.
      yCollab(text, null),
    ],
  });
  return text;
}
