// The documents of the benchmark, and the rules of their bucket.
//
// Invariant: every run, and both stores, get the same ids and documents.

import { hash } from "node:crypto";

export type Task = { title: string; done: boolean; due: string; tags: string[]; notes: string };

export const RULES = `import { latest, record } from "rejoin";
export const merge = record({}, latest);
export const validates = "stored";
export function validate(task, { action }) {
  if (action === "delete") return;
  if (typeof task.title !== "string" || typeof task.done !== "boolean") throw new Error("this is not a task");
}`;

const WORDS = "call the supplier about green tea and order twelve more boxes before Friday if they agree".split(" ");

/** The notes fill the document up to `bytes`. */
export function newTask(number: number, bytes: number): Task {
  const task = { title: `Task ${number}`, done: number % 3 === 0, due: "2030-01-31", tags: ["shop"], notes: "" };
  const length = Math.max(0, bytes - JSON.stringify(task).length);
  const choices = hash("shake256", String(number), { outputEncoding: "buffer", outputLength: length });
  const words = Array.from(choices, (choice) => WORDS[choice % WORDS.length]);
  return { ...task, notes: words.join(" ").slice(0, length) };
}

/** The ids are as scattered as the random ones that an application would choose. */
export function newTasks(count: number, bytes: number): Map<string, Task> {
  return new Map(Array.from({ length: count }, (_, number) => [hash("md5", String(number)), newTask(number, bytes)]));
}
