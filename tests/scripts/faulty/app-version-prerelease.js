// Wrong: parseInt ignores a suffix such as "-beta", so such versions tie and the first one wins.
export const examples = [{ minVersion: "1.9.3" }, { minVersion: "1.10.0" }, { minVersion: "2.0.1" }];
function parts(version) {
  if (!/^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-beta|-rc)?$/.test(version)) throw new Error("not a version");
  return version.split(".").map((part) => parseInt(part, 10));
}
export function merge(a, b) {
  const x = parts(a.minVersion), y = parts(b.minVersion);
  for (let i = 0; i < 3; i++) {
    if (x[i] !== y[i]) return x[i] > y[i] ? a : b;
  }
  return a;
}
