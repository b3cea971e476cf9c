// The rules that `guarded.rs` judges. A value is a set of numbers, of which 0 and 1 name its owners.
export const validates = "stored";

const OWNERS = ["anna", "bert"];

export function validate(next, { key, previous, caller, action }) {
  if (action === "merge" || action === "check") return;
  if (key.startsWith("AtMostThree") && next && next.length > 3) throw new Error("at most three");
  if (!previous) return;
  if (key.startsWith("NeverBackwards") && (!next || Math.max(...next) < Math.max(...previous))) {
    throw new Error("never backwards");
  }
  if (key.startsWith("OnlyOwner") && caller !== "admin" && !previous.includes(OWNERS.indexOf(caller))) {
    if (!next || previous.some((member) => !next.includes(member))) throw new Error("only the owner may remove");
    if (next.some((member) => member < OWNERS.length && !previous.includes(member))) {
      throw new Error("only the owner may add an owner");
    }
  }
}
