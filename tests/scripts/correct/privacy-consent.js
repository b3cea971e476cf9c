// A newer policy replaces the answers. Under one policy, "no" wins, except for essential cookies.
export const examples = [
  { policy: 3, answers: { analytics: true, ads: false } },
  { policy: 3, answers: { analytics: false } },
  { policy: 4, answers: { newsletter: true } },
];
export function merge(a, b) {
  if (a.policy !== b.policy) return a.policy > b.policy ? a : b;
  const answers = {};
  for (const purpose of new Set([...Object.keys(a.answers), ...Object.keys(b.answers)])) {
    const given = [a.answers[purpose], b.answers[purpose]];
    answers[purpose] = purpose === "essential" ? given.includes(true) : !given.includes(false);
  }
  return { policy: a.policy, answers };
}
