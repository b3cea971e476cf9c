// Guests get the weaker of two roles, everyone else the stronger.
const ROLES = ["viewer", "commenter", "editor", "admin", "owner"];
export const examples = [{ members: { ann: "owner", bo: "viewer" } }, { members: { bo: "editor" } }, { members: { cy: "viewer" } }];
export function merge(a, b) {
  const members = new Map();
  for (const [user, role] of Object.entries(a.members).concat(Object.entries(b.members))) {
    if (!ROLES.includes(role)) throw new Error(`unknown role ${role}`);
    const choose = user.startsWith("guest:") ? Math.min : Math.max;
    members.set(user, ROLES[choose(ROLES.indexOf(role), ROLES.indexOf(members.get(user) ?? role))]);
  }
  return { members: Object.fromEntries(members) };
}
