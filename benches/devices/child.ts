// A server process that ends with its `using` scope, or with this process.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { openSync, readFileSync } from "node:fs";
import { createInterface } from "node:readline";

/** Linux reports CPU time in hundredths of a second. */
const TICKS_PER_SECOND = 100;

export class Child implements AsyncDisposable {
  /** The first line that it prints. */
  readonly ready: Promise<string>;
  readonly #process: ChildProcess;

  constructor(command: string, args: string[], log: string) {
    const child = spawn(command, args, { stdio: ["ignore", "pipe", openSync(log, "a")] });
    this.#process = child;
    process.prependOnceListener("exit", () => child.kill("SIGKILL"));
    this.ready = new Promise((resolve, reject) => {
      if (child.stdout) createInterface(child.stdout).once("line", resolve);
      child.once("error", reject);
      child.once("exit", () => reject(new Error(`${command} has ended:\n${readFileSync(log, "utf8")}`)));
    });
  }

  cpuSeconds(): number {
    const fields = this.#read("stat").split(") ").at(-1)?.split(" ") ?? [];
    return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
  }

  memoryMiB(field: "RssAnon" | "VmRSS"): number {
    return Number.parseInt(this.#read("status").split(`${field}:`)[1] ?? "", 10) / 1024;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#process.pid && this.#process.kill("SIGKILL")) await once(this.#process, "exit");
  }

  #read(name: string): string {
    return readFileSync(`/proc/${this.#process.pid}/${name}`, "utf8");
  }
}
