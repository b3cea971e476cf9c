// The model of `clients/conformance`, as a zod schema, with the steps that edit it.

import { z } from "zod";

const time = z.coerce.date();
const address = z.object({ city: z.string().default(""), zip: z.string().default("") });

export const model = z.object({
  title: z.string().default(""),
  size: z.int().default(0),
  balance: z.int().default(100),
  address: address.prefault({}),
  billing: address.optional(),
  slots: z.array(time).default([]),
  items: z.array(z.object({ id: z.number(), name: z.string().default(""), at: time.optional() })).default([]),
  log: z.array(z.object({ text: z.string(), at: time })).default([]),
});

export type Model = z.infer<typeof model>;

export const STEPS: Record<string, (value: Model, ...given: never[]) => unknown> = {
  set_title: (value, title: string) => Object.assign(value, { title }),
  set_size: (value, size: number) => Object.assign(value, { size }),
  add_balance: (value, amount: number) => Object.assign(value, { balance: value.balance + amount }),
  set_city: ({ address }, city: string) => Object.assign(address, { city }),
  set_zip: ({ address }, zip: string) => Object.assign(address, { zip }),
  bill_city: (value, city: string) => Object.assign(value, { billing: address.parse({ city }) }),
  bill_zip: (value, zip: string) => Object.assign(value, { billing: address.parse({ zip }) }),
  remove_slot: ({ slots }, index: number) => slots.splice(index, 1),
  remove_item: ({ items }, index: number) => items.splice(index, 1),
  remove_log: ({ log }, index: number) => log.splice(index, 1),
  rename_item: ({ items }, index: number, name: string) => Object.assign(items[index] ?? {}, { name }),
  rename_log: ({ log }, index: number, text: string) => Object.assign(log[index] ?? {}, { text }),
  add_item: ({ items }, id: number, name: string) => items.push({ id, name }),
  append_log: ({ log }, text: string) => log.push({ text, at: new Date() }),
};
