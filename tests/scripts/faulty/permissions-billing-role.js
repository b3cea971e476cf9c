// Wrong: "billing" and "editor" have the same level, so the first argument wins between them.
export const examples = [{ members: { ann: "owner", bo: "viewer" } }, { members: { bo: "editor" } }, { members: { cy: "viewer" } }];
function level(role) {
  switch (role) {
    case "owner": return 4;
    case "admin": return 3;
    case "editor": case "billing": return 2;
    case "viewer": return 1;
    default: throw new Error(`unknown role ${role}`);
  }
}
export function merge(a, b) {
  const members = { ...a.members };
  for (const [user, role] of Object.entries(b.members)) {
    if (!(user in members) || level(role) > level(members[user])) members[user] = role;
  }
  return { members };
}
