// The open note: turns typing into changes of an Automerge document, and shows the changes of others under the cursor.

import * as Automerge from "@automerge/automerge/slim";

/** Automerge keeps every change for ever, so a burst of typing becomes one. */
const SAVE_AFTER_MS = 400;
const FIELDS = ["title", "body"] as const;

export type Note = { title: string; body: string; createdAt: number };
type Inputs = Record<(typeof FIELDS)[number], HTMLInputElement | HTMLTextAreaElement>;

export function newDocument(): Uint8Array {
  return Automerge.save(Automerge.from<Note>({ title: "", body: "", createdAt: Date.now() }));
}

export function readDocument(document: Uint8Array): Note {
  const loaded = Automerge.load<Note>(document);
  const { title, body, createdAt } = loaded;
  Automerge.free(loaded);
  return { title, body, createdAt };
}

export class Editor {
  readonly #inputs: Inputs;
  readonly #onEdit: (id: string, document: Uint8Array) => void;
  #open: { id: string; note: Automerge.Doc<Note> } | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(inputs: Inputs, onEdit: (id: string, document: Uint8Array) => void) {
    this.#inputs = inputs;
    this.#onEdit = onEdit;
    for (const input of Object.values(inputs)) {
      input.addEventListener("input", () => {
        clearTimeout(this.#timer);
        this.#timer = setTimeout(() => this.save(), SAVE_AFTER_MS);
      });
    }
  }

  /** Hands what was typed to `onEdit` now. */
  save(): void {
    const open = this.#open;
    if (!open || FIELDS.every((field) => open.note[field] === this.#inputs[field].value)) return;
    open.note = Automerge.change(open.note, (draft) => {
      for (const field of FIELDS) Automerge.updateText(draft, [field], this.#inputs[field].value);
    });
    this.#onEdit(open.id, Automerge.save(open.note));
  }

  /** Opens a note, or adds what is new in `document` to the open one. */
  show(id: string, document: Uint8Array): void {
    this.save();
    const old = this.#open?.id === id ? this.#open.note : undefined;
    const cursors = FIELDS.map(
      (field) => old && Automerge.getCursor(old, [field], this.#inputs[field].selectionEnd ?? 0),
    );
    const note = old ? Automerge.loadIncremental(old, document) : Automerge.load<Note>(document);
    this.#open = { id, note };
    for (const [index, field] of FIELDS.entries()) {
      const [input, cursor] = [this.#inputs[field], cursors[index]];
      if (input.value === note[field]) continue;
      input.value = note[field];
      if (cursor) input.selectionStart = input.selectionEnd = Automerge.getCursorPosition(note, [field], cursor);
    }
  }
}
