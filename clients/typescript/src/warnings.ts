// Warnings about a program's own mistakes, which it would repeat with every request.
//
// Invariant: a message is logged once, and a topic that has many cannot silence another.

/** More than a program has distinct mistakes of one kind. Only names that come from its data reach this. */
const MESSAGES_MAX = 32;

const logged = new Map<string, Set<string>>();

/** `topic` must come from a fixed set. */
export function warnOnce(topic: string, message: string): void {
  const messages = logged.get(topic) ?? new Set();
  if (messages.size >= MESSAGES_MAX || messages.has(message)) return;
  logged.set(topic, messages.add(message));
  console.warn(`rejoin: ${message}${messages.size === MESSAGES_MAX ? " (further such warnings are left out)" : ""}`);
}
