// Wrong: a channel's topic has no tie-break, so replicas disagree about two topics set in the same millisecond.
export const operations = [{ topic: "Release on Friday" }, { topic: "Welcome" }];
export function apply(state, { topic }, { now }) {
  return { topic, at: Math.max(now, (state?.at ?? 0) + 1) };
}
export function merge(a, b) {
  return b.at > a.at ? b : a;
}
export function view(state) {
  return state.topic;
}
