// Types for what cart.js imports. The cluster provides that module.

declare module "rejoin" {
  type Rule = (first: unknown, second: unknown) => unknown;
  export const max: Rule;
  export function each(rule: Rule): Rule;
}
