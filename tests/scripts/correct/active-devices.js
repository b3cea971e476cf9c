// Devices that have been silent for 30 days before the newest one are forgotten.
const RETENTION = 30 * 24 * 3600;
export const examples = [{ seen: { phone: 1700000000 } }, { seen: { phone: 1700000500, laptop: 1700003600 } }, { seen: { tv: 1700007200 } }];
export function merge(a, b) {
  const seen = new Map();
  for (const [device, at] of [...Object.entries(a.seen), ...Object.entries(b.seen)]) {
    seen.set(device, Math.max(at, seen.get(device) ?? at));
  }
  const cutoff = Math.max(...seen.values()) - RETENTION;
  return { seen: Object.fromEntries([...seen].filter(([, at]) => at >= cutoff)) };
}
