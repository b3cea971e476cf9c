// A random history of three devices, with cuts, lost replies, and killed tabs, browsers and nodes.
//
// The oracle knows only what the users did. A seed replays their choices, though not the timing of the network.

import assert from "node:assert/strict";
import type { Device, Tab, World } from "./device-browser.ts";
import { type List, until } from "./device-cluster.ts";
import { isWrite } from "./device-link.ts";
import { generatorOf } from "./random.ts";

/** The bucket of each of a device's tabs. */
const TABS = ["lists", "totals", "totals"] as const;
/** Nobody deletes these. */
const LASTING = ["a", "b"];
/** One browser is killed in so many steps, and one node is down for a part of them. */
const STEPS_PER_KILL = 50;

/** What the users have done to one document. */
interface Intent {
  added: string[];
  removed: Set<string>;
  isDeleted: boolean;
}

interface User {
  device: Device;
  tabs: Tab[];
  /** The items and documents that this user has removed. */
  removed: Set<string>;
  forbidden: string[];
}

export async function runHistory(world: World, seed: number, steps: number): Promise<Record<string, number>> {
  const random = generatorOf(seed);
  const pick = <T>(choices: readonly T[]): T => choices[random(choices.length)] as T;
  const collection = `history-${seed}`;
  const intents = { lists: new Map<string, Intent>(), totals: new Map<string, Intent>() };
  const counts: Record<string, number> = {};
  const count = (what: string, more = 1) => {
    counts[what] = (counts[what] ?? 0) + more;
  };
  const openTabs = async (device: Device) => {
    const tabs: Tab[] = [];
    for (const bucket of TABS) tabs.push(await device.open(bucket));
    return tabs;
  };
  const create = async (tab: Tab, bucket: keyof typeof intents, id: string) => {
    await tab.create(id, bucket === "totals" ? { items: [], count: 0 } : { items: [] });
    intents[bucket].set(id, { added: [], removed: new Set(), isDeleted: false });
    count("creations");
  };

  const users: User[] = [];
  for (const name of ["anna", "bert", "cleo"]) {
    const device = await world.device(name, collection, `${collection}-${name}`);
    users.push({ device, tabs: await openTabs(device), removed: new Set(), forbidden: [] });
  }
  for (const user of users) {
    for (const index of [0, 1] as const) {
      const tab = user.tabs[index] as Tab;
      if (user === users[0]) for (const id of LASTING) await create(tab, TABS[index], id);
      await tab.sync();
    }
  }

  let deadNode: number | undefined;
  for (let step = 1; step <= steps; step++) {
    const user = pick(users);
    const { device, tabs } = user;
    const index = random(TABS.length);
    const [tab, bucket] = [tabs[index] as Tab, TABS[index] ?? "lists"];
    const [action, choice, item] = [random(100), random(1e6), `item-${step}`];
    const choose = <T>(choices: T[]) => choices[choice % choices.length];
    const documents = await tab.page.evaluate("page.lists.list()").then(() => tab.documents());
    for (const [id, { items }] of Object.entries(documents)) {
      for (const name of [id, ...items.map(({ id }) => id)]) {
        assert(!user.removed.has(name), `${name} has returned to the device that removed it, in step ${step}`);
      }
    }
    const passing = Object.keys(documents).filter((id) => !LASTING.includes(id));
    const id = pick(LASTING);
    const intent = (id: string) => intents[bucket].get(id) ?? assert.fail(`nobody has created ${id}`);

    if (action < 42) {
      const target = (action < 8 && choose(passing)) || id;
      if (await tab.add(target, item)) intent(target).added.push(item);
      count("additions");
    } else if (action < 62) {
      const doomed = choose(documents[id]?.items.filter(({ id }) => id.startsWith("item")) ?? [])?.id;
      if (doomed && (await tab.remove(id, doomed))) {
        intent(id).removed.add(doomed);
        user.removed.add(doomed);
        count("removals");
      }
    } else if (action < 68) {
      await create(tab, bucket, `document-${step}`);
    } else if (action < 73) {
      const doomed = choose(passing);
      if (doomed) {
        await tab.delete(doomed);
        intent(doomed).isDeleted = true;
        user.removed.add(doomed);
        count("deletes");
      }
    } else if (action < 77) {
      // Under `sum`, a refusal would also end the edits behind it.
      await tabs[0]?.add(id, `forbidden-${step}`);
      user.forbidden.push(`forbidden-${step}`);
      count("forbidden additions");
    } else if (action < 82) {
      device.link.cut();
      count("cuts");
    } else if (action < 87) {
      device.link.restore();
      device.link.decide = (request) => (isWrite(request) ? "lose" : "pass");
      await tab.trySync();
    } else if (action < 97) {
      device.link.restore();
      await tab.trySync();
    } else {
      await tab.page.close();
      tabs[index] = await device.open(bucket);
      count("closed tabs");
    }

    if (step % STEPS_PER_KILL === 0) {
      await device.kill();
      user.tabs = await openTabs(device);
      count("killed browsers");
    } else if (step % STEPS_PER_KILL === 30 && deadNode === undefined && (step < STEPS_PER_KILL || random(3) === 0)) {
      deadNode = random(3);
      await world.cluster.killNode(deadNode);
      count("killed nodes");
    }
    if (deadNode !== undefined && (step % STEPS_PER_KILL === 45 || step === steps)) {
      await world.cluster.startNodes(deadNode);
      deadNode = undefined;
    }
  }

  for (const { device } of users) device.link.restore();
  for (let round = 0; round < 2; round++) for (const tab of users.flatMap(({ tabs }) => tabs)) await tab.sync();

  for (const bucket of ["lists", "totals"] as const) {
    const stored = await world.cluster.stored(bucket, collection);
    const expected = [...intents[bucket]]
      .filter(([, { isDeleted }]) => !isDeleted)
      .map(([id, { added, removed }]) => {
        const items = added.filter((item) => !removed.has(item)).sort();
        return [id, { items, count: bucket === "totals" ? added.length : undefined }];
      });
    const found = Object.entries(stored).map(([id, list]) => [id, { items: idsOf(list).sort(), count: list.count }]);
    assert.deepEqual(Object.fromEntries(found), Object.fromEntries(expected));

    for (const { tabs, forbidden } of users) {
      for (const tab of tabs.filter((_, index) => TABS[index] === bucket)) {
        assert.deepEqual(await tab.documents(), stored);
        const refused = await tab.refused();
        await until("the error is gone", async () => !(await tab.status()).error);
        assert.deepEqual(await tab.status(), { pending: 0, refused: refused.length });
        const others = refused.filter(
          ({ id, reason }) => !(reason === "DOCUMENT_GONE" && intents[bucket].get(id)?.isDeleted),
        );
        assert.deepEqual(
          others.map(({ reason, to }) => `${reason} ${to && idsOf(to).at(-1)}`).sort(),
          bucket === "lists" ? forbidden.map((item) => `REFUSED_BY_VALIDATOR ${item}`).sort() : [],
        );
      }
    }
  }
  for (const { device } of users)
    count("repeated saves", device.link.writes.filter(({ reply }) => reply?.isReplayed).length);
  return counts;
}

export function idsOf(list: List | null | undefined): string[] {
  return list?.items.map(({ id }) => id) ?? [];
}
