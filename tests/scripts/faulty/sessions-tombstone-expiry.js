// Wrong: revoked sessions are forgotten after 30 days, so an old replica brings them back to life.
const RETENTION = 30 * 24 * 3600;
export const examples = [
  { s1: { seenAt: 1700000000, revoked: false } },
  { s1: { seenAt: 1700000500, revoked: true }, s2: { seenAt: 1700003600, revoked: false } },
  { s3: { seenAt: 1700007200, revoked: false } },
];
export function merge(a, b) {
  const all = { ...a };
  for (const [id, s] of Object.entries(b)) {
    const old = all[id] ?? s;
    all[id] = { seenAt: Math.max(old.seenAt, s.seenAt), revoked: old.revoked || s.revoked };
  }
  const latest = Math.max(...Object.values(all).map((s) => s.seenAt));
  return Object.fromEntries(Object.entries(all).filter(([, s]) => !s.revoked || latest - s.seenAt < RETENTION));
}
