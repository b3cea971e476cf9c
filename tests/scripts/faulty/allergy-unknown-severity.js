// Wrong: a patient's allergies keep the worse severity, but one that is not in the table never wins or loses.
const RANK = { mild: 1, moderate: 2, severe: 3 };
export const examples = [{ allergies: { peanut: "mild" } }, { allergies: { peanut: "severe", latex: "moderate" } }];
export function merge(a, b) {
  const allergies = { ...a.allergies };
  for (const [name, severity] of Object.entries(b.allergies)) {
    if (allergies[name] === undefined || RANK[severity] > RANK[allergies[name]]) allergies[name] = severity;
  }
  return { allergies };
}
