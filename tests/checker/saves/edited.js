// A list that tells a removed item from an added one, if it has the common ancestor.
import { byId, edited, record, union } from "rejoin";

export const merge = record({ items: byId("id", edited), saves: union });
