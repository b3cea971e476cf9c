// How a bucket that merges edits splits its documents: the `fields` of docs/plugin-contract.md.

export type Layout = string | Container;

interface Container {
  by?: string;
  items?: Layout;
  each?: Layout;
  fields?: Record<string, Layout>;
  others?: Layout;
  /** The name that this list shares with all those to which its items can move. */
  movable?: string;
  /** Whether there is a movable list with ids here or further in. */
  hasMovable?: boolean;
}

export const AUTO: Layout = "auto";

/** Each place of a movable list gets the list's own layout, so that of a tree contains itself. */
export function parseLayout(json: string): Layout {
  const lists = new Map<string, Layout>();
  type Declared = string | (Container & { list?: Layout });
  const define = (layout: Declared | undefined): void => {
    if (typeof layout !== "object") return;
    const { movable, list } = layout;
    if (movable !== undefined && list !== undefined) lists.set(movable, list);
    for (const inner of [list, ...childrenOf(layout)]) define(inner);
  };
  const resolve = (layout: Layout): Layout => {
    if (typeof layout === "string") return layout;
    if (layout.movable !== undefined) return lists.get(layout.movable) ?? AUTO;
    for (const name of ["items", "each", "others"] as const) if (layout[name]) layout[name] = resolve(layout[name]);
    const { fields = {} } = layout;
    for (const [name, field] of Object.entries(fields)) fields[name] = resolve(field);
    layout.hasMovable = childrenOf(layout).some(hasMovable);
    return layout;
  };
  const root: Declared = JSON.parse(json);
  define(root);
  for (const [movable, list] of lists) {
    if (typeof list !== "string") Object.assign(list, { movable, hasMovable: true });
  }
  for (const list of lists.values()) if (typeof list !== "string") list.items = resolve(list.items ?? AUTO);
  return resolve(root);
}

function childrenOf({ items, each, others, fields = {} }: Container): (Layout | undefined)[] {
  return [items, each, others, ...Object.values(fields)];
}

export function hasMovable(layout: Layout | undefined): boolean {
  return typeof layout === "object" && layout.hasMovable === true;
}

export function layoutOfField(layout: Layout, name: string): Layout {
  if (typeof layout === "string") return AUTO;
  const { fields = {}, each, others } = layout;
  return (Object.hasOwn(fields, name) ? fields[name] : (each ?? others)) ?? AUTO;
}

export function layoutOfItems(layout: Layout): Layout {
  return typeof layout === "string" ? AUTO : (layout.items ?? AUTO);
}

/** Whether the bucket merges this value as a list or a map, member by member. */
export function isCollection(layout: Layout, json: string): boolean {
  if (json[0] === "[") return layout === "set" || idFieldOf(layout) !== undefined;
  return json[0] === "{" && typeof layout !== "string" && layout.each !== undefined;
}

/** The field that tells the items of an array apart, if the layout names one. */
export function idFieldOf(layout: Layout): string | undefined {
  return typeof layout === "string" ? undefined : layout.by;
}
