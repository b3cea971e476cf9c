// The rule for `Shape::DOCUMENT`.
import { byId, each, max, newest, record, union } from "rejoin";

const item = record({ size: record({ width: max, height: max }), qty: max, labels: union });

export const merge = record({
  title: max,
  items: byId("id", item),
  tags: union,
  groups: each(union),
  stock: each(max),
  favourite: item,
  position: newest("x"),
});
