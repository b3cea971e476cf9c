// biome-ignore-all lint/complexity: written as users write it
// -1 means that the user left the channel for good.
const LEFT = -1;
export const examples = [{ channels: { general: 120, random: 8 } }, { channels: { general: 131 } }, { channels: { ops: 4 } }];
export function merge(a, b) {
  const channels = Object.assign({}, a.channels, b.channels);
  Object.keys(channels).forEach(function (id) {
    const x = a.channels[id], y = b.channels[id];
    if (x === undefined || y === undefined) return;
    channels[id] = x === LEFT || y === LEFT ? LEFT : x > y ? x : y;
  });
  return { channels };
}
