// Fault: a charge and its refund keep their order of arrival.
export const examples = [{ cents: [-250, 900] }, { cents: [1200] }];

export function merge(a, b) {
  return { cents: [...new Set([...a.cents, ...b.cents])].sort((x, y) => x * x - y * y) };
}
