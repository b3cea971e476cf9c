// How a bucket that merges edits splits its documents: the `fields` of docs/plugin-contract.md.

export type Layout =
  string | { by?: string; items?: Layout; each?: Layout; fields?: Record<string, Layout>; others?: Layout };

export const AUTO: Layout = "auto";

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
