// The process of server.ts, and browsers that show its page. CHROMIUM is the path of the browser.
//
// Invariant: each browser has a new profile on disk. A private window would keep IndexedDB in memory.

import { mkdirSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { chromium, type Page } from "playwright-core";
import type * as rejoin from "../../clients/typescript/src/device/index.ts";
import { Child } from "./child.ts";
import type { Task } from "./documents.ts";

const LAUNCH = { executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", timeout: 120_000 };
/** A browser is still busy starting when its first page has loaded. */
const SETTLE_MS = 1_500;

interface Pouch {
  replicate: { from(url: string, options: { batch_size: number }): Promise<unknown> };
  info(): Promise<{ doc_count: number }>;
}

/** The global `page` of a tab. */
export interface PageGlobals {
  rejoin: typeof rejoin;
  PouchDB: new (name: string, options: { adapter: string }) => Pouch;
  tasks: rejoin.Collection<Task>;
  /** Resolves to the time by `Date.now` at which a subscriber was shown the expected edit. */
  arrival: Promise<number>;
}

export type Browser = AsyncDisposable & { tab: Page };

export class Site implements AsyncDisposable {
  readonly origin: string;
  readonly #folder: string;
  readonly #server: Child;

  static async start(folder: string): Promise<Site> {
    mkdirSync(folder);
    const script = join(import.meta.dirname, "server.ts");
    const server = new Child(process.execPath, [script, folder], join(folder, "server.log"));
    return new Site(await server.ready, folder, server);
  }

  private constructor(origin: string, folder: string, server: Child) {
    this.origin = origin;
    this.#folder = folder;
    this.#server = server;
  }

  async newBrowser(): Promise<Browser> {
    const context = await chromium.launchPersistentContext(mkdtempSync(join(this.#folder, "profile-")), LAUNCH);
    const tab = context.pages()[0] ?? (await context.newPage());
    await tab.goto(`${this.origin}/index.html`, { timeout: LAUNCH.timeout });
    await delay(SETTLE_MS);
    return { tab, [Symbol.asyncDispose]: () => context.close() };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server[Symbol.asyncDispose]();
  }
}
