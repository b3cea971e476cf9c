// The device library in Chromium, against three nodes that check their users' tokens.
//
// REJOIN_DEVICE_STEPS and REJOIN_DEVICE_HISTORIES lengthen the random histories, and REJOIN_SEED replays one.

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { after, afterEach, before, describe, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { gzipSync } from "node:zlib";
import type { DeviceError } from "../src/device/index.ts";
import { bundle, type PageGlobals, type Tab, World } from "./device-browser.ts";
import { type Bucket, type List, until } from "./device-cluster.ts";
import { idsOf, runHistory } from "./device-history.ts";
import { isWrite, type Link } from "./device-link.ts";
import { firstSeed } from "./random.ts";

declare const page: PageGlobals;

const STEPS = Number(process.env.REJOIN_DEVICE_STEPS ?? 100);
const HISTORIES = Number(process.env.REJOIN_DEVICE_HISTORIES ?? 1);
const SLOW = { timeout: 300_000 };

test("the bundle is under 8 KiB gzipped", async (t) => {
  const { length } = gzipSync(await bundle(), { level: 9 });
  t.diagnostic(`${length} bytes`);
  assert(length < 8 * 1024, `it has ${length} bytes`);
});

describe("devices", () => {
  const world = new World();
  const { cluster } = world;
  let teams = 0;
  before(() => world.start(), SLOW);
  after(() => world.stop());
  afterEach(async () => {
    await world.closeDevices();
    assert.deepEqual(world.pageErrors.splice(0), []);
  });

  const list = (...items: string[]): List => ({ items: items.map((id) => ({ id })) });
  const counted = (count: number, ...items: string[]): List => ({ ...list(...items), count });
  const refusals = async (tab: Tab) =>
    (await tab.refused()).map(({ id, reason, from, to }) => [id, reason, from && idsOf(from), to && idsOf(to)]);
  const wasReset = (link: Link) =>
    link.requests.some(({ body, reply }) => body.includes("cursor") && reply?.body.includes('"resets"'));

  /** Anna and Bert share a new collection, and both have its list `weekly`, with milk. */
  async function share(bucket: Bucket, profile?: string) {
    const team = `team-${++teams}`;
    // A name of their own gives the users of each test a rate of their own.
    const user = `anna-${teams}`;
    const phone = await world.device(user, team, profile);
    const laptop = await world.device(`bert-${teams}`, team);
    const [anna, bert] = await Promise.all([phone.open(bucket), laptop.open(bucket)]);
    await bert.create("weekly", bucket === "totals" ? counted(1, "milk") : list("milk"));
    await bert.sync();
    await anna.sync();
    /** Checks the cluster and these tabs, and Bert's. The order of concurrent additions is left open. */
    async function agree(expected: Record<string, List>, ...tabs: Tab[]) {
      for (const tab of [...tabs, bert, ...tabs]) await tab.sync();
      const stored = await cluster.stored(bucket, team);
      const sorted = (documents: Record<string, List>) =>
        Object.entries(documents)
          .map(([id, value]) => [id, { ...value, items: idsOf(value).sort() }] as const)
          .sort(([one], [other]) => one.localeCompare(other));
      assert.deepEqual(sorted(stored), sorted(expected));
      for (const tab of [...tabs, bert]) {
        assert.deepEqual(await tab.documents(), stored);
        assert.equal((await tab.status()).pending, 0);
      }
    }
    return { team, user, phone, laptop, link: phone.link, anna, bert, agree };
  }

  const shows = (tab: Tab, id: string, ...items: string[]) =>
    until(`${id} has ${items}`, async () => isDeepStrictEqual(idsOf((await tab.documents())[id]), items));

  test("an edit reaches another device by itself, also after an outage", SLOW, async () => {
    const { link, anna, bert } = await share("lists");
    await anna.add("weekly", "tea");
    await shows(bert, "weekly", "milk", "tea");
    link.cut();
    await anna.add("weekly", "jam");
    await until("the error shows", async () => (await anna.status()).error);
    assert.deepEqual(await anna.status(), { pending: 1, refused: 0, error: "UNREACHABLE" });
    link.restore();
    await shows(bert, "weekly", "milk", "tea", "jam");
    await bert.remove("weekly", "milk");
    await shows(anna, "weekly", "tea", "jam");
    await until("the error is gone", async () => !(await anna.status()).error);
  });

  test("a device that is a week old adds its edits, and revives nothing", SLOW, async () => {
    const { phone, link, anna, bert, agree } = await share("totals");
    await bert.create("party", counted(1, "cake"));
    await agree({ weekly: counted(1, "milk"), party: counted(1, "cake") }, anna);
    link.cut();
    await anna.add("weekly", "tea");
    await anna.add("party", "wine");
    await anna.add("party", "nuts");
    await anna.page.close();
    await bert.remove("weekly", "milk");
    await bert.add("weekly", "eggs");
    await bert.delete("party");
    await bert.sync();
    await cluster.resetFeed("totals");

    phone.daysAhead = 7;
    const later = await phone.open("totals");
    assert.deepEqual((await later.documents()).weekly, counted(2, "milk", "tea"));
    await later.add("weekly", "jam");
    link.restore();
    await agree({ weekly: counted(4, "eggs", "jam", "tea") }, later);
    assert(wasReset(link));
    assert.deepEqual(await refusals(later), [["party", "DOCUMENT_GONE", ["cake"], ["cake", "wine", "nuts"]]]);
  });

  for (const bucket of ["lists", "totals"] as const) {
    test(`a save whose reply is lost does not undo a later removal, in ${bucket}`, SLOW, async () => {
      const { phone, link, anna, bert, agree } = await share(bucket);
      await link.loseNextReply(() => anna.add("weekly", "tea"));
      await anna.page.close();
      await bert.sync();
      assert(await bert.remove("weekly", "tea"));
      await bert.sync();
      phone.daysAhead = 28;
      link.restore();
      await agree({ weekly: bucket === "totals" ? counted(2, "milk") : list("milk") }, await phone.open(bucket));
      assert(link.writes.at(-1)?.reply?.isReplayed);
    });
  }

  test("a creation whose reply is lost does not undo a later delete", SLOW, async () => {
    const { link, anna, bert, agree } = await share("lists");
    await link.loseNextReply(() => anna.create("party", list("cake")));
    await bert.sync();
    await bert.delete("party");
    await bert.sync();
    link.restore();
    await agree({ weekly: list("milk") }, anna);
    assert.deepEqual(await anna.refused(), []);
  });

  test("a delete whose reply is lost spares a later creation", SLOW, async () => {
    const { link, anna, bert, agree } = await share("lists");
    await link.loseNextReply(() => anna.delete("weekly"));
    await bert.sync();
    await bert.create("weekly", list("rice"));
    await bert.sync();
    link.restore();
    await agree({ weekly: list("rice") }, anna);
  });

  test("queued deletes and creations of one id apply in order", SLOW, async () => {
    const { link, anna, bert, agree } = await share("totals");
    link.cut();
    await bert.add("weekly", "eggs");
    await bert.sync();
    await anna.add("weekly", "tea");
    for (const item of ["rice", "oats"]) {
      await anna.delete("weekly");
      await anna.create("weekly", counted(1, item));
      await anna.add("weekly", `more ${item}`);
    }
    link.restore();
    await agree({ weekly: counted(2, "more oats", "oats") }, anna);
    assert.deepEqual(await anna.refused(), []);
  });

  test("seven tabs share one queue, and go on when those that lead are closed", SLOW, async () => {
    const { phone, link, anna, bert, agree } = await share("totals");
    const tabs = [anna];
    while (tabs.length < 7) tabs.push(await phone.open("totals"));
    const items = tabs.map((_, index) => [0, 1, 2].map((number) => `${index}.${number}`));
    await Promise.all(tabs.flatMap((tab, index) => items[index]?.map((item) => tab.add("weekly", item))));
    await agree({ weekly: counted(22, "milk", ...items.flat()) }, ...tabs);
    assert.equal(new Set(link.writes.map(({ body }) => body)).size, 21);

    link.cut();
    await anna.create("party", counted(1, "cake"));
    const last = tabs.pop() as Tab;
    await shows(last, "party", "cake");
    for (const tab of tabs) await tab.page.close();
    link.restore();
    await shows(bert, "party", "cake");
    await bert.add("party", "wine");
    await shows(last, "party", "cake", "wine");
  });

  test("a browser that is killed while it saves loses nothing, and repeats nothing", SLOW, async () => {
    const { phone, link, anna, bert, agree } = await share("totals", "killed");
    link.decide = (request) => (isWrite(request) ? "hold" : "pass");
    await anna.add("weekly", "tea");
    await shows(bert, "weekly", "milk", "tea");
    await anna.add("weekly", "jam");
    await phone.kill();
    await bert.remove("weekly", "tea");
    await bert.sync();
    link.restore();
    await agree({ weekly: counted(3, "jam", "milk") }, await phone.open("totals"));
  });

  test("the edits in a copied profile count once, and later ones of both copies count", SLOW, async () => {
    const { team, user, phone, link, anna, bert, agree } = await share("totals", "original");
    link.cut();
    await anna.add("weekly", "tea");
    await anna.add("weekly", "jam");
    await anna.create("party", counted(1, "cake"));
    await phone.close();
    const twin = await world.device(user, team, "copy");
    cpSync(phone.profile as string, twin.profile as string, { recursive: true });

    link.restore();
    const original = await phone.open("totals");
    await original.add("weekly", "eggs");
    await original.sync();
    await bert.sync();
    assert(await bert.remove("weekly", "tea"));
    await bert.sync();
    twin.link.cut();
    const copy = await twin.open("totals");
    assert.equal((await copy.status()).pending, 3);
    await copy.add("weekly", "rice");
    twin.link.restore();
    await agree({ weekly: counted(5, "eggs", "jam", "milk", "rice"), party: counted(1, "cake") }, original, copy);
    assert.deepEqual(await copy.refused(), []);
  });

  async function queueThree(bucket: Bucket) {
    const shared = await share(bucket);
    shared.link.cut();
    for (const item of ["tea", "forbidden", "jam"]) await shared.anna.add("weekly", item);
    shared.link.restore();
    return shared;
  }

  test("of three queued edits, only the refused one is missing, and it is kept until dismissed", SLOW, async () => {
    const { phone, anna, agree } = await queueThree("lists");
    await agree({ weekly: list("jam", "milk", "tea") }, anna);
    await anna.page.close();
    const later = await phone.open("lists");
    assert.deepEqual(await refusals(later), [
      ["weekly", "REFUSED_BY_VALIDATOR", ["milk", "tea"], ["milk", "tea", "forbidden"]],
    ]);
    assert.equal((await later.refused())[0]?.message, "that item is forbidden");
    assert.equal((await later.status()).refused, 1);
    await later.page.evaluate(async () => {
      for (const { number } of await page.lists.refused()) await page.lists.dismiss(number);
    });
    assert.deepEqual([await later.refused(), (await later.status()).refused], [[], 0]);
  });

  test("under sum, the edit behind a refused one is refused too, and later ones count", SLOW, async () => {
    const { anna, agree } = await queueThree("totals");
    await agree({ weekly: counted(2, "milk", "tea") }, anna);
    assert.deepEqual(await refusals(anna), [
      ["weekly", "REFUSED_BY_VALIDATOR", ["milk", "tea"], ["milk", "tea", "forbidden"]],
      ["weekly", "BAD_CONTEXT", ["milk", "tea", "forbidden"], ["milk", "tea", "forbidden", "jam"]],
    ]);
    await anna.add("weekly", "eggs");
    await agree({ weekly: counted(3, "eggs", "milk", "tea") }, anna);
  });

  test("after a refused creation, the next edit creates", SLOW, async () => {
    const { link, anna, agree } = await share("lists");
    link.cut();
    await anna.create("party", list("cake", "forbidden"));
    await anna.remove("party", "forbidden");
    link.restore();
    await agree({ weekly: list("milk"), party: list("cake") }, anna);
    assert.deepEqual(await refusals(anna), [["party", "REFUSED_BY_VALIDATOR", null, ["cake", "forbidden"]]]);
  });

  test("the correction of a refused item is kept beside it", SLOW, async () => {
    const { link, anna, agree } = await share("lists");
    link.cut();
    await anna.add("weekly", "forbidden");
    await anna.page.evaluate(() =>
      page.lists.update("weekly", ({ items }) => Object.assign(items[1] ?? {}, { note: "ok" })),
    );
    link.restore();
    await agree({ weekly: list("milk") }, anna);
    const kept = (await anna.refused()).map(({ reason, to }) => [reason, to?.items[1]?.note]);
    assert.deepEqual(kept, [
      ["REFUSED_BY_VALIDATOR", undefined],
      ["VOIDED", "ok"],
    ]);
  });

  test("an id with a control character reaches other devices", SLOW, async () => {
    const { anna, bert } = await share("lists");
    await anna.create("n\0é\u001b", list("cake"));
    for (const tab of [anna, bert]) await tab.sync();
    assert.deepEqual(Object.keys(await bert.documents()), ["n\0é\u001b", "weekly"]);
  });

  test("a creation that comes second is one refusal, and its delete spares the first", SLOW, async () => {
    const { link, anna, bert, agree } = await share("lists");
    link.cut();
    await anna.create("party", list("cake"));
    await anna.add("party", "wine");
    await anna.delete("party");
    await bert.create("party", list("nuts"));
    await bert.sync();
    link.restore();
    await agree({ weekly: list("milk"), party: list("nuts") }, anna);
    assert.deepEqual(await refusals(anna), [["party", "EXISTS", null, ["cake", "wine"]]]);
  });

  test("a long queue is coalesced, but not the save that is in doubt", SLOW, async () => {
    const { link, anna, agree } = await share("totals");
    await link.loseNextReply(() => anna.add("weekly", "tea"));
    await anna.page.evaluate(async () => {
      for (let left = 80; left > 0; left--)
        await page.lists.update("weekly", (list) => (list.count = (list.count ?? 0) + 1));
    });
    assert.equal((await anna.status()).pending, 64);
    link.restore();
    await agree({ weekly: counted(82, "milk", "tea") }, anna);
  });

  for (const days of [29.1, -1]) {
    test(`a save that was first attempted ${days} days ago is not repeated`, SLOW, async () => {
      const { phone, link, anna, agree } = await share("totals");
      await link.loseNextReply(() => anna.add("weekly", "tea"));
      await anna.add("weekly", "jam");
      await anna.create("party", counted(1, "cake"));
      await anna.page.close();
      phone.daysAhead = days;
      link.requests.length = 0;
      link.restore();
      const later = await phone.open("totals");
      await agree({ weekly: counted(2, "milk", "tea"), party: counted(1, "cake") }, later);
      assert.deepEqual(await refusals(later), [["weekly", "SAVE_FORGOTTEN", ["milk"], ["milk", "tea", "jam"]]]);
      assert(!link.writes.some(({ path }) => path.endsWith("weekly")));
    });
  }

  test("edits wait for a token that is valid, is the user's, and grants the collection", SLOW, async () => {
    const { team, user, link, anna, agree } = await share("totals");
    const use = (token: string) => anna.page.evaluate((token) => Object.assign(page, { token }).token, token);
    await use(cluster.token(user, team, -60));
    await anna.add("weekly", "tea");
    assert.equal(await anna.trySync(), "EXPIRED_TOKEN");
    assert.deepEqual(await anna.status(), { pending: 1, refused: 0, error: "EXPIRED_TOKEN" });
    await use(cluster.token(user, "another-team"));
    assert.equal(await anna.trySync(), "NOT_PERMITTED");
    await use("no JWT");
    assert.equal(await anna.trySync(), "NO_TOKEN");

    await use(cluster.token("mallory", team));
    const sent = link.requests.length;
    assert.equal(await anna.trySync(), "WRONG_USER");
    assert.equal(link.requests.length, sent);
    assert.deepEqual([await anna.status(), link.writes], [{ pending: 1, refused: 0, error: "WRONG_USER" }, []]);
    await use(cluster.token(user, team));
    await agree({ weekly: counted(2, "milk", "tea") }, anna);
  });

  test("a reset that is interrupted shows everything meanwhile, and then drops what is gone", SLOW, async () => {
    const { team, phone, link, anna, bert, agree } = await share("lists");
    const ids = Array.from({ length: 300 }, (_, index) => `list-${index}`);
    const lines = ids.map((id) => JSON.stringify({ key: `${team}/${id}`, operation: { to: list("salt") } }));
    await cluster.request("lists/batch/apply", { method: "POST", body: lines.join("\n") });
    const expected = Object.fromEntries(ids.map((id) => [id, list("salt")]));
    await agree({ ...expected, weekly: list("milk") }, anna);
    await anna.page.close();
    await bert.delete("weekly");
    await bert.sync();
    await cluster.resetFeed("lists");

    link.requests.length = 0;
    link.decide = () => (wasReset(link) ? { status: 502 } : "pass");
    const interrupted = await phone.open("lists");
    assert.equal(await interrupted.trySync(), "FOREIGN_ANSWER");
    assert.equal(Object.keys(await interrupted.documents()).length, 301);
    await interrupted.create("party", list("cake"));
    await interrupted.page.close();
    link.restore();
    await agree({ ...expected, party: list("cake") }, await phone.open("lists"));
    assert(!link.requests.some(({ reply }) => reply?.body.includes("weekly")), "only the marks can have removed it");
  });

  test("a cursor that the node refuses is replaced, and a key with an error is fetched", SLOW, async () => {
    const { team, link, anna, bert, agree } = await share("lists");
    await bert.create("party", list("cake"));
    await agree({ weekly: list("milk"), party: list("cake") }, anna);
    link.cut();
    await bert.delete("party");
    await bert.add("weekly", "tea");
    await bert.sync();
    const changes = [{ key: `${team}/weekly`, error: { reason: "RESOLVER_BUSY" } }];
    const first = { resets: [1], changes, resets_done: [1], cursor: "AAAA", caught_up: true };
    link.restore();
    link.decide = ({ method, body }) => {
      if (method !== "POST") return "pass";
      return body.includes("cursor") ? problem(400, "BAD_CURSOR") : { status: 200, body: JSON.stringify(first) };
    };
    await anna.sync();
    assert.deepEqual(await anna.documents(), { weekly: list("milk", "tea") });
    link.restore();
    await bert.add("weekly", "jam");
    await bert.sync();
    await agree({ weekly: list("jam", "milk", "tea") }, anna);
  });

  test("edits count once while a node is killed, and wait while two are", SLOW, async () => {
    const { link, anna, bert, agree } = await share("totals");
    await link.loseNextReply(() => anna.add("weekly", "tea"));
    await cluster.killNode(1);
    try {
      link.restore();
      await anna.add("weekly", "jam");
      await bert.remove("weekly", "milk");
      await agree({ weekly: counted(3, "jam", "tea") }, anna);
      await cluster.killNode(2);
      await anna.add("weekly", "eggs");
      assert(await anna.trySync());
      await cluster.startNodes(1, 2);
    } catch (error) {
      await cluster.stop().then(() => cluster.startNodes(0, 1, 2));
      throw error;
    }
    await agree({ weekly: counted(4, "eggs", "jam", "tea") }, anna);
  });

  test("an answer that is not Rejoin's ends no edit, and holds up no other document", SLOW, async () => {
    const { link, anna, bert, agree } = await share("lists");
    const answers = [
      { status: 200, body: "<p>Log in</p>" },
      { status: 403, body: '{"reason":"NOT_PERMITTED"}' },
    ];
    for (const [index, answer] of answers.entries()) {
      link.decide = ({ path }) => (path.endsWith("weekly") ? answer : "pass");
      await anna.add("weekly", `tea ${index}`);
      await anna.create(`party ${index}`, list("cake"));
      assert.equal(await anna.trySync(), "FOREIGN_ANSWER");
      await shows(bert, `party ${index}`, "cake");
    }
    link.restore();
    await shows(bert, "weekly", "milk", "tea 0", "tea 1");
    await agree({ weekly: list("milk", "tea 0", "tea 1"), "party 0": list("cake"), "party 1": list("cake") }, anna);
  });

  test("a short Retry-After only delays a sync, and nothing is sent during a long one", SLOW, async () => {
    const { link, anna } = await share("lists");
    const limited = (seconds: string) => ({ ...problem(429, "RATE_LIMITED"), headers: { "Retry-After": seconds } });
    link.decide = (request) => (isWrite(request) && link.writes.length === 1 ? limited("1") : "pass");
    await anna.add("weekly", "tea");
    await until("the save is stored", async () => {
      const { pending, error } = await anna.status();
      assert.notEqual(error, "RATE_LIMITED");
      return pending === 0;
    });
    link.decide = () => limited("200");
    assert.equal(await anna.trySync(), "RATE_LIMITED");
    link.restore();
    await anna.add("weekly", "jam");
    assert.equal(await anna.trySync(), "RATE_LIMITED");
    assert(!link.writes.some(({ body }) => body.includes("jam")));
  });

  test("revert moves unsent edits to the refused ones, but not one that may be stored", SLOW, async () => {
    const { link, anna, agree } = await share("totals");
    await link.loseNextReply(() => anna.add("weekly", "tea"));
    await anna.add("weekly", "jam");
    await anna.delete("weekly");
    await anna.create("party", counted(1, "cake"));
    await anna.revert("weekly");
    await anna.revert("party");
    assert.deepEqual(await anna.documents(), { weekly: counted(2, "milk", "tea") });
    assert.deepEqual(await refusals(anna), [
      ["weekly", "REVERTED", ["milk", "tea"], ["milk", "tea", "jam"]],
      ["weekly", "REVERTED", ["milk", "tea", "jam"], null],
      ["party", "REVERTED", null, ["cake"]],
    ]);
    link.restore();
    await agree({ weekly: counted(2, "milk", "tea") }, anna);
  });

  test("revert removes an edit that fails every time", SLOW, async () => {
    const phone = await world.device("anna", "stuck");
    const anna = await phone.open("unguarded");
    await anna.create("weekly", list("milk"));
    assert.equal(await anna.trySync(), "BUCKET_NOT_GUARDED");
    // It does nothing while another attempt is in flight.
    await until("it is reverted", () => anna.revert("weekly").then(async () => (await anna.status()).pending === 0));
    await anna.sync();
    assert.deepEqual([await anna.documents(), await anna.status()], [{}, { pending: 0, refused: 1 }]);
  });

  test("erase empties all tabs, with their unsent edits", SLOW, async () => {
    const { user, phone, link, anna, agree } = await share("lists");
    const other = await phone.open("lists");
    const isOnDisk = async () =>
      (await anna.page.evaluate(() => indexedDB.databases())).some(({ name }) => name?.includes(user));
    assert(await isOnDisk());
    link.cut();
    await anna.add("weekly", "tea");
    await other.page.evaluate(() => page.lists.erase());
    for (const tab of [anna, other]) {
      assert.deepEqual([await tab.documents(), await tab.status()], [{}, { pending: 0, refused: 0, error: "ERASED" }]);
      assert.equal(await tab.trySync(), "ERASED");
    }
    assert(!(await isOnDisk()));
    link.restore();
    await agree({ weekly: list("milk") }, await phone.open("lists"));
  });

  test("a 64-bit number survives edits of other fields", SLOW, async () => {
    const { team, anna } = await share("totals");
    const body = '{"to":{"items":[],"count":0,"account":9007199254740993,"price":1.0}}';
    await cluster.request(`totals/keys/${team}/exact`, { method: "PATCH", body });
    await anna.sync();
    await Promise.all([anna.add("exact", "tea"), anna.add("exact", "jam")]);
    await anna.sync();
    const stored = await cluster.request(`totals/keys/${team}/exact`);
    for (const part of ['"account":9007199254740993', '"price":1.0', '"count":2'])
      assert(stored.includes(part), stored);
  });

  test("unusual ids are stored as they are, and a voided change is a warning in every tab", SLOW, async () => {
    const { phone, link, anna, bert, agree } = await share("lists");
    const other = await phone.open("lists");
    const ids = ["..", "a/../b", "100% ?#+", "küche 🍵"];
    link.cut();
    for (const id of ids) await anna.create(id, list("salt"));
    await anna.page.evaluate(() =>
      page.lists.update("weekly", ({ items }) => Object.assign(items[0] ?? {}, { note: "2 l" })),
    );
    await bert.remove("weekly", "milk");
    await bert.sync();
    link.restore();
    await agree({ weekly: list(), ...Object.fromEntries(ids.map((id) => [id, list("salt")])) }, anna, other);
    for (const tab of [anna, other]) {
      const [id, text] = await until("a warning arrives", () => tab.page.evaluate(() => page.warnings[0]));
      assert.equal(id, "weekly");
      assert.match(text, /milk/);
    }
  });

  test("another tab reads only what has changed, and other items keep their identity", SLOW, async () => {
    const { phone, anna } = await share("lists");
    for (const id of ["z", "a"]) await anna.create(id, list());
    await anna.sync();
    const other = await phone.open("lists");
    const watch = await other.page.evaluateHandle(() => {
      const watch = { items: page.shown.items, fullReads: 0 };
      const { getAll } = IDBObjectStore.prototype;
      IDBObjectStore.prototype.getAll = function (...args) {
        if (this.name === "entries") watch.fullReads++;
        return getAll.apply(this, args);
      };
      return watch;
    });
    await anna.add("weekly", "tea");
    await anna.sync();
    await shows(other, "weekly", "milk", "tea");
    const seen = await watch.evaluate(({ items, fullReads }) => ({
      same: page.shown.items.map((item, index) => [item.id, item === items[index]]),
      fullReads,
    }));
    assert.deepEqual(seen, {
      same: [
        ["a", true],
        ["weekly", false],
        ["z", true],
      ],
      fullReads: 0,
    });
  });

  test("a tab that has heard nothing of many writes catches up before it edits", SLOW, async () => {
    const { phone, link, anna, agree } = await share("totals");
    await anna.create("party", counted(0));
    await anna.sync();
    const other = await phone.open("totals");
    link.cut();
    await anna.page.evaluate(() => {
      // From now on, only the test makes this tab begin a transaction.
      const { transaction } = IDBDatabase.prototype;
      IDBDatabase.prototype.transaction = () => {
        throw new Error("frozen");
      };
      addEventListener("thaw", () => Object.assign(IDBDatabase.prototype, { transaction }));
    });
    await other.page.evaluate(async () => {
      await page.lists.create("early", { items: [] });
      const raise = (list: List) => Object.assign(list, { count: (list.count ?? 0) + 1 });
      await Promise.all(Array.from({ length: 299 }, () => page.lists.update("weekly", raise)));
    });
    await anna.page.evaluate(() => dispatchEvent(new Event("thaw")));
    await anna.add("weekly", "tea");
    assert.deepEqual(Object.keys(await anna.documents()), ["early", "party", "weekly"]);
    link.restore();
    await agree({ early: list(), party: counted(0), weekly: counted(301, "milk", "tea") }, anna, other);
  });

  test("of siblings, the first is shown, and all are sent as `from`", SLOW, async () => {
    const { team, link, anna } = await share("lists");
    const siblings = [list("tea"), list("jam")];
    const values = siblings.map((sibling) => ({ value: JSON.stringify(sibling) }));
    const body = JSON.stringify({
      changes: [{ key: `${team}/split`, values, context: "AAAA" }],
      cursor: "AAAA",
      caught_up: true,
    });
    link.decide = (request) =>
      isWrite(request) || request.body.includes("wait") ? { status: 502 } : { status: 200, body };
    await anna.sync();
    assert.deepEqual((await anna.documents()).split, list("tea"));
    await anna.add("split", "rice");
    const save = await until("it is sent", () => link.writes[0]);
    assert.deepEqual(JSON.parse(save.body), { from: siblings, to: list("tea", "rice") });
  });

  test(
    "without a token, a device names its user as `rejoin dev` expects, which this cluster refuses",
    SLOW,
    async () => {
      const { link, anna } = await share("lists");
      for (const user of [undefined, "cleo"]) {
        const options = { url: link.url, bucket: "lists", collection: "open", user };
        const status = await anna.page.evaluate(async (options) => {
          const lists = await page.rejoin.openCollection(options);
          return lists
            .sync()
            .catch((error: DeviceError) => error.status)
            .finally(lists.close);
        }, options);
        assert.equal(status, 401);
        assert(link.requests.some(({ authorization }) => authorization === `Bearer as:app|${user ?? "dev"}`));
      }
    },
  );

  test("a mistake fails with a reason, and queues nothing", SLOW, async () => {
    const { link, anna } = await share("lists");
    const reasons = await anna.page.evaluate(async (url) => {
      const { lists, rejoin } = page;
      const open = (options: object) => rejoin.openCollection({ url, bucket: "lists", collection: "c", ...options });
      const mistakes: Record<string, (() => Promise<unknown>)[]> = {
        BAD_ARGUMENT: [
          () => open({ url: "localhost:7001" }),
          () => open({ bucket: "Lists/" }),
          () => open({ collection: "a/b" }),
          () => open({ user: "anna", token: "text" }),
          () => open({ token: () => "token without a user" }),
          () => open({ usr: "anna" }),
          () => lists.create("", { items: [] }),
          () => lists.create("\ud800", { items: [] }),
          () => lists.get("x".repeat(5000)),
          () => lists.update("weekly", async (list) => list.items.pop()),
          () => lists.update("weekly", (list) => ({ ...list, note: "lost" })),
          () => lists.dismiss(Number.NaN),
        ],
        BAD_VALUE: [
          () => lists.create("new", [] as never),
          () => lists.create("new", { items: [], tags: new Set() }),
          () => lists.create("new", { items: [], text: "x".repeat(3e6) }),
          () => lists.update("weekly", (list) => (list.count = Number.NaN)),
          () => lists.update("weekly", (list) => (list.count = 2 ** 60)),
        ],
        EXISTS: [() => lists.create("weekly", { items: [] })],
        NO_SUCH_KEY: [() => lists.update("absent", () => {})],
        OWN: [
          () =>
            lists.update("weekly", () => {
              throw { reason: "OWN" };
            }),
        ],
        none: [() => lists.update("weekly", () => {}), () => lists.delete("absent"), () => lists.sync()],
        CLOSED: [async () => lists.close() ?? lists.list()],
      };
      const reasons: [expected: string, found: string, call: string][] = [];
      for (const [expected, calls] of Object.entries(mistakes)) {
        for (const call of calls) {
          reasons.push([
            expected,
            await call().then(
              () => "none",
              (error: DeviceError) => error.reason,
            ),
            String(call),
          ]);
        }
      }
      return reasons;
    }, link.url);
    for (const [expected, found, call] of reasons) assert.equal(found, expected, call);
    assert.deepEqual(link.writes, []);
  });

  const first = firstSeed();
  for (let seed = first; seed < first + HISTORIES; seed++) {
    test(`a random history ends as the users meant it, REJOIN_SEED=${seed}`, { timeout: 5_000 * STEPS }, async (t) => {
      t.diagnostic(JSON.stringify(await runHistory(world, seed, STEPS)));
    });
  }
});

function problem(status: number, reason: string) {
  return { status, body: JSON.stringify({ type: `urn:rejoin:error:${reason}`, reason, detail: "from the test" }) };
}
