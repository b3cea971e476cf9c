// The module "rejoin" that scripts import.

export { byId, each, edited, first, latest, max, maxTime, min, minTime, movable, newest, record, same, steps, sum, text, union, whole } from "./rules.js";
