// Fault: a picture ties with its rotation.
export const examples = [{ width: 640, height: 480 }, { width: 1920, height: 1080 }];

export function merge(a, b) {
  if (Math.min(a.width, a.height, b.width, b.height) <= 0) throw new Error("no picture");
  return a.width * a.height >= b.width * b.height ? a : b;
}
