// A list that keeps the items of both sides.
import { record, union } from "rejoin";

export const merge = record({ items: union, saves: union });
