// The order of members, in a ring of the largest size.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { RingResponseSchema } from "../src/gen/rejoin/v1/cluster_pb.js";
import { type Route, Routing } from "../src/routing.ts";

test("a request tries three nodes of its zone, and then the other owners", () => {
  const ring = create(RingResponseSchema, {
    members: ["a", "b"].flatMap((zone) => Array.from({ length: 1024 }, (_, number) => ({ node: zone + number, zone }))),
    partitions: Array(8192).fill({ nodes: ["a1", "b1"], zoneNodes: ["a2", "b2", "a3", "b3"] }),
  });
  const order = (zone: string, route: Partial<Route>) => new Routing(ring, zone).order(route).join(" ");
  assert.match(order("b", { bucket: "notes", isPerZone: true }), /^b2 b3 b\d+ a2 a3( \w+){1,32}$/);
  assert.match(order("b", { bucket: "notes" }), /^b1 /);
  assert.match(order("unknown", { bucket: "notes", isPerZone: true }), /^a2 b2 a3 b3 /);
  assert.match(order("b", {}), /^(b\d+ ){3}a/);
});
