// Wrong: a position past 95% is rewound to 0, and any older position then beats it.
export const examples = [{ position: 120, duration: 3600 }, { position: 1800, duration: 3600 }];
export function merge(a, b) {
  const duration = Math.max(a.duration, b.duration);
  let position = Math.max(a.position, b.position);
  if (duration > 0 && position / duration > 0.95) position = 0;
  return { position, duration };
}
