// The module "rejoin" that scripts import.

export { byId, each, edited, latest, max, maxTime, min, minTime, newest, record, same, steps, union, whole } from "./rules.js";
