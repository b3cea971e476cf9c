// Devices in Chromium, and their tabs. CHROMIUM is the path of the browser.

import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { type BrowserContext, chromium, type Page } from "playwright-core";
import type { Collection, DeviceError, Item, Status } from "../src/device/index.ts";
import { type Bucket, Cluster, type List, until } from "./device-cluster.ts";
import { Link } from "./device-link.ts";

const LAUNCH = { executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", timeout: 120_000 };

/** The globals of a page. */
export interface PageGlobals {
  rejoin: typeof import("../src/device/index.ts");
  lists: Collection<List>;
  token: string;
  /** What the listener got last. */
  shown: { items: Item<List>[]; status: Status };
  warnings: [string, string][];
}
declare const page: PageGlobals;

export async function bundle(): Promise<string> {
  const entryPoints = [fileURLToPath(new URL("../src/device/index.ts", import.meta.url))];
  const { outputFiles } = await build({ entryPoints, bundle: true, minify: true, format: "esm", write: false });
  return outputFiles.map(({ text }) => text).join("");
}

/** The cluster, the application's site, and one browser for the devices that need not outlive it. Their users differ. */
export class World {
  readonly folder = mkdtempSync(join(tmpdir(), "rejoin-device-"));
  readonly cluster = new Cluster(this.folder);
  readonly devices = new Set<Device>();
  /** Exceptions and rejections that nothing in a page has handled. */
  readonly pageErrors: Error[] = [];
  origin = "";
  #shared: BrowserContext | undefined;
  /** Starting a page's process takes longer than most tests. */
  readonly #sparePages: Page[] = [];
  readonly #site = createServer();

  async start(): Promise<void> {
    const script = await bundle();
    this.#site.on("request", ({ url }, response) => {
      const isScript = url === "/device.js";
      response.writeHead(200, { "Content-Type": isScript ? "text/javascript" : "text/html" });
      response.end(
        isScript
          ? script
          : '<script type="module">import * as rejoin from "/device.js"; window.page = { rejoin }</script>',
      );
    });
    await once(this.#site.listen(0, "127.0.0.1"), "listening");
    this.origin = `http://127.0.0.1:${(this.#site.address() as AddressInfo).port}`;
    await this.cluster.start(this.origin);
    this.#shared = await (await chromium.launch(LAUNCH)).newContext();
  }

  async takePage(context?: BrowserContext): Promise<Page> {
    const spare = context ? undefined : this.#sparePages.pop();
    if (spare) return spare;
    const page = await (context ?? (this.#shared as BrowserContext)).newPage();
    page.on("pageerror", (error) => this.pageErrors.push(error));
    await page.goto(this.origin, { timeout: LAUNCH.timeout });
    return page;
  }

  async returnPage(page: Page): Promise<void> {
    await page.reload({ timeout: LAUNCH.timeout });
    this.#sparePages.push(page);
  }

  /** A device with a `profile` has a browser of its own, which can be killed. */
  async device(user: string, collection: string, profile?: string): Promise<Device> {
    const link = await new Link(this.cluster.urls).listen();
    const device = new Device(this, user, collection, link, profile && join(this.folder, profile));
    this.devices.add(device);
    return device;
  }

  async closeDevices(): Promise<void> {
    await Promise.all([...this.devices].map((device) => device.close()));
    for (const { link } of this.devices) link.close();
    this.devices.clear();
  }

  async stop(): Promise<void> {
    await this.closeDevices();
    await this.#shared?.browser()?.close();
    this.#site.close();
    await this.cluster.stop();
    await rm(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

export class Device {
  readonly link: Link;
  readonly profile: string | undefined;
  /** How far the clock is ahead, in the tabs that are opened from now on. */
  daysAhead = 0;
  readonly #world: World;
  readonly #user: string;
  readonly #collection: string;
  readonly #pages: Page[] = [];
  #context: BrowserContext | undefined;

  constructor(world: World, user: string, collection: string, link: Link, profile: string | undefined) {
    this.#world = world;
    this.#user = user;
    this.#collection = collection;
    this.link = link;
    this.profile = profile;
  }

  async open(bucket: Bucket, token = this.#world.cluster.token(this.#user, this.#collection)): Promise<Tab> {
    if (this.profile) this.#context ??= await chromium.launchPersistentContext(this.profile, LAUNCH);
    const tab = await this.#world.takePage(this.#context);
    this.#pages.push(tab);
    const options = { url: this.link.url, bucket, collection: this.#collection, user: this.#user };
    await tab.evaluate(
      async ({ options, token, aheadMs }) => {
        const { now } = Date;
        Date.now = () => now() + aheadMs;
        page.token = token;
        page.warnings = [];
        const onWarning = (id: string, text: string) => page.warnings.push([id, text]);
        page.lists = await page.rejoin.openCollection({ ...options, token: () => page.token, onWarning });
        page.lists.subscribe((items, status) => {
          page.shown = { items, status };
        });
      },
      { options, token, aheadMs: this.daysAhead * 86_400_000 },
    );
    return new Tab(tab);
  }

  /** Kills all of the browser's processes, which Playwright has started as a group. */
  async kill(): Promise<void> {
    const browser = this.profile && this.#context?.browser();
    if (!browser) throw new Error("this device has no browser of its own");
    const { processInfo } = await (await browser.newBrowserCDPSession()).send("SystemInfo.getProcessInfo");
    const main = processInfo.find(({ type }) => type === "browser");
    if (!main) throw new Error("the browser has no main process");
    const ended = new Promise((resolve) => browser.once("disconnected", resolve));
    process.kill(-main.id, "SIGKILL");
    await ended;
    await this.close();
  }

  async close(): Promise<void> {
    const pages = this.#pages.splice(0).filter((page) => !page.isClosed());
    await (this.#context?.close() ?? Promise.all(pages.map((page) => this.#world.returnPage(page))));
    this.#context = undefined;
  }
}

export class Tab {
  readonly page: Page;

  constructor(page: Page) {
    this.page = page;
  }

  create(id: string, value: List): Promise<void> {
    return this.page.evaluate(([id, json]) => page.lists.create(id, JSON.parse(json)), [
      id,
      JSON.stringify(value),
    ] as const);
  }

  /** Also raises `count`, if the document has one. Returns false if this device has no such document. */
  add(id: string, item: string): Promise<boolean> {
    return this.page.evaluate(
      ([id, item]) =>
        page.lists
          .update(id, (list) => {
            list.items.push({ id: item });
            if (list.count !== undefined) list.count++;
          })
          .then(
            () => true,
            (error: DeviceError) => (error.reason === "NO_SUCH_KEY" ? false : Promise.reject(error)),
          ),
      [id, item] as const,
    );
  }

  /** Returns whether the item was there. */
  remove(id: string, item: string): Promise<boolean> {
    return this.page.evaluate(
      async ([id, item]) => {
        let wasThere = false;
        await page.lists.update(id, (list) => {
          wasThere = list.items.some(({ id }) => id === item);
          list.items = list.items.filter(({ id }) => id !== item);
        });
        return wasThere;
      },
      [id, item] as const,
    );
  }

  delete(id: string): Promise<void> {
    return this.page.evaluate((id) => page.lists.delete(id), id);
  }

  revert(id: string): Promise<void> {
    return this.page.evaluate((id) => page.lists.revert(id), id);
  }

  /** The reason of the failure, if `sync` rejects. */
  trySync(): Promise<string | undefined> {
    return this.page.evaluate(() =>
      page.lists.sync().then(
        () => undefined,
        (error: DeviceError) => error.reason,
      ),
    );
  }

  /** Repeats `sync`, because a busy machine can make a request miss its deadline. */
  async sync(): Promise<void> {
    let reason: string | undefined;
    await until("sync succeeds", async () => {
      reason = await this.trySync();
      return reason === undefined;
    }).catch((error) => Promise.reject(new Error(`sync fails with ${reason}`, { cause: error })));
  }

  /** What the listener was last shown, by id. */
  async documents(): Promise<Record<string, List>> {
    const show = () => JSON.stringify(Object.fromEntries(page.shown.items.map(({ id, value }) => [id, value])));
    return JSON.parse(await this.page.evaluate(show));
  }

  status(): Promise<{ pending: number; refused: number; error?: string }> {
    return this.page.evaluate(() => {
      const { error, ...counts } = page.shown.status;
      return error ? { ...counts, error: error.reason } : counts;
    });
  }

  refused(): ReturnType<Collection<List>["refused"]> {
    return this.page.evaluate(() => page.lists.refused());
  }
}
