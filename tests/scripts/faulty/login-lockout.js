// Wrong: five failed logins lock an account in the merge, so the lock depends on whether a password change was merged first.
export const examples = [
  { passwordVersion: 1, failures: ["f1"], locked: false },
  { passwordVersion: 1, failures: ["f2", "f3"], locked: false },
  { passwordVersion: 2, failures: [], locked: true },
];
export function merge(a, b) {
  const passwordVersion = Math.max(a.passwordVersion, b.passwordVersion);
  const current = [a, b].filter((side) => side.passwordVersion === passwordVersion);
  const failures = [...new Set(current.flatMap((side) => side.failures))].sort();
  return { passwordVersion, failures, locked: a.locked || b.locked || failures.length >= 5 };
}
