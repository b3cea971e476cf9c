// The module "rejoin" that scripts import.

export { byId, each, edited, max, min, newest, record, same, steps, union } from "./rules.js";
