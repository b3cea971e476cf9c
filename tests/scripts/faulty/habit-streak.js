// Wrong: streaks are joined only when their last days are adjacent, so the result depends on grouping.
export const examples = [{ lastDay: 19700, streak: 5 }, { lastDay: 19710, streak: 2 }, { lastDay: 19725, streak: 9 }];
export function merge(a, b) {
  if (a.lastDay === b.lastDay) return { lastDay: a.lastDay, streak: Math.max(a.streak, b.streak) };
  const [before, after] = a.lastDay < b.lastDay ? [a, b] : [b, a];
  const continued = after.lastDay - before.lastDay === 1;
  return { lastDay: after.lastDay, streak: continued ? Math.max(after.streak, before.streak + 1) : after.streak };
}
