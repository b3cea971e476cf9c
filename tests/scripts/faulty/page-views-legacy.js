// Wrong: the "_imported" count is summed, where the others take the maximum.
export const examples = [{ views: { web1: 10, web2: 4 } }, { views: { web2: 9 } }, { views: { web3: 1 } }];
export function merge(a, b) {
  const views = [...Object.entries(a.views), ...Object.entries(b.views)].reduce((acc, [node, n]) => {
    if (!(node in acc)) acc[node] = n;
    else acc[node] = node === "_imported" ? acc[node] + n : Math.max(acc[node], n);
    return acc;
  }, {});
  return { views };
}
