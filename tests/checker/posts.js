// The rule that `strangers.rs` judges: anyone may like a post, and only its owner may change anything else.
import { max, record, same, union } from "rejoin";

export const validates = "stored";
export const merge = record({ owner: same, total: max, roles: union, likes: union });

export function upgrade({ role, ...post }) {
  return role === undefined ? post : { ...post, roles: [role] };
}

export function validate(next, { previous, caller }) {
  if (!previous || previous.owner === caller) return;
  const owned = (post) => JSON.stringify([post?.owner, post?.total, post?.roles]);
  if (owned(next) !== owned(previous)) throw new Error("strangers may only like");
}
