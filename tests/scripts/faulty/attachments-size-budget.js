// Wrong: a mail draft skips attachments that would pass 25 MB, so one skipped early might have fitted in another grouping.
const BUDGET = 25 * 1024 * 1024;
export const examples = [{ files: { "agenda.pdf": 48000 } }, { files: { "logo.png": 9100, "notes.txt": 730 } }];
export function merge(a, b) {
  const files = {};
  let used = 0;
  for (const name of Object.keys({ ...a.files, ...b.files }).sort()) {
    const size = Math.max(a.files[name] ?? 0, b.files[name] ?? 0);
    if (used + size > BUDGET) continue;
    files[name] = size;
    used += size;
  }
  return { files };
}
