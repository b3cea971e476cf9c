// For the tests of forced deletes: a validator that refuses every delete.

export const validates = "stored";

/**
 * @param {unknown} _next
 * @param {{ action: string }} write
 */
export function validate(_next, { action }) {
  if (action === "delete") throw new Error("keys are kept");
}
