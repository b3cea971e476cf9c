// biome-ignore-all lint/complexity/useArrowFunction: written as users write it
// Wrong: the "mark all unread" value -1 resets a marker to 0, which the next merge overrides.
const MARK_UNREAD = -1;
export const examples = [{ channels: { general: 120, random: 8 } }, { channels: { general: 131 } }, { channels: { ops: 4 } }];
export function merge(a, b) {
  const channels = Object.assign({}, a.channels, b.channels);
  Object.keys(channels).forEach(function (id) {
    const x = a.channels[id], y = b.channels[id];
    if (x === undefined || y === undefined || x === y) return;
    channels[id] = x === MARK_UNREAD || y === MARK_UNREAD ? 0 : Math.max(x, y);
  });
  return { channels };
}
