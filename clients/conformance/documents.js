// @ts-expect-error Only a node has this module.
import { record, byId, union, latest, same } from "rejoin";

export const merge = record({ slots: union, items: byId("id", record({}, latest)), log: same }, latest);
