// The decisions about a node's errors, against the table that all clients share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Code } from "@connectrpc/connect";
import { decodeProblem } from "../src/http-api.ts";
import { Peer } from "../src/peer.ts";
import { judge } from "../src/retry.ts";
import { simulate } from "./stand-ins.ts";

const TABLE = readFileSync(new URL("../../conformance/retries.jsonl", import.meta.url), "utf8");
/** By the error's class and whether another attempt follows. */
const DECISIONS: Record<string, string> = {
  "UnavailableError true": "next",
  "UnavailableError false": "unavailable",
  "RefusedError true": "next-then-refused",
  "RefusedError false": "refused",
  "UnknownOutcomeError false": "unknown-outcome",
};

for (const line of TABLE.trim().split("\n")) {
  const row = JSON.parse(line);
  test(`${row.code} ${row.reason}, ${row.outcome}, retry: ${row.retry}`, async (t) => {
    const code = Object.keys(Code).find((name) => name.toUpperCase() === row.code.replaceAll("_", ""));
    const status = decodeProblem({ ...row, code: code ?? assert.fail(row.code), detail: "" });
    for (const effect of ["read", "write"] as const) {
      const { error, mayRetry } = judge(status, effect, "a");
      assert.equal(DECISIONS[`${error.name} ${mayRetry}`], row[effect], effect);
    }

    const world = await simulate(t, { usesWriteTokens: false });
    await world.run(world.bucket.put("earlier", "v"));
    const onAnswer = t.mock.method(Peer.prototype, "onAnswer");
    world.steps.k = [status];
    await world.run(world.bucket.put("k", "v").catch(() => {}));
    assert.equal(world.trace(), row.write.startsWith("next") ? "a b" : "a");
    const isDoubted = onAnswer.mock.calls.some(({ arguments: [isSick] }) => isSick);
    assert.equal(isDoubted, row.doubts_node);
  });
}
