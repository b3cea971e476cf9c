// Refuses one document in eleven. Any part of a document can change the verdict.
export const validates = "stored";

export function validate(next, { action }) {
  if (action === "put" && JSON.stringify(next).length % 11 === 0) throw new Error("unlucky");
}
