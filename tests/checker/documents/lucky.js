// Refuses one document in eleven. Any part of a document can change the verdict. A guest may do all but delete.
export const validates = "stored";

export function validate(next, { action, caller }) {
  if (action === "delete" && caller === "guest") throw new Error("guests do not delete");
  if (action === "put" && JSON.stringify(next).length % 11 === 0) throw new Error("unlucky");
}
