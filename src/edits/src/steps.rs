//! What a three-way save has done with the fields that it did not simply take from its writer, for `rejoin explain`.
//!
//! Invariant: a list of steps is bounded, whatever the size of the document.

use rejoin_json::Json;

/// More than a person reads. The merge log has the whole documents too.
const STEPS_MAX: usize = 32;
const VALUE_CHARS_MAX: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeStep {
    pub path: String,
    /// The rule or hook that has acted, such as `sum` or `finish`.
    pub by: String,
    /// Each has a label, such as `stored` or `result`. A value is JSON, or for a move a path. A long one ends in `...`.
    pub values: Vec<(String, String)>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergeSteps(pub Vec<MergeStep>);

impl MergeSteps {
    /// Leaves out the values that are missing.
    pub fn note(&mut self, path: String, by: &str, values: &[(&str, Option<&Json>)]) {
        let texts = values
            .iter()
            .filter_map(|(label, json)| Some((*label, (*json)?.compact())));
        self.note_texts(path, by, texts);
    }

    pub fn note_texts<'l>(
        &mut self,
        path: String,
        by: &str,
        values: impl IntoIterator<Item = (&'l str, String)>,
    ) {
        if self.0.len() == STEPS_MAX {
            return;
        }
        let cut = |(label, mut text): (&str, String)| {
            if let Some((end, _)) = text.char_indices().nth(VALUE_CHARS_MAX) {
                text.replace_range(end.., "...");
            }
            (label.to_owned(), text)
        };
        self.0.push(MergeStep {
            path,
            by: by.to_owned(),
            values: values.into_iter().map(cut).collect(),
        });
    }

    /// The form in which the merge log keeps them.
    pub fn encode(&self) -> String {
        let rows = (self.0.iter()).map(|it| serde_json::json!([it.path, it.by, it.values]));
        serde_json::Value::from_iter(rows).to_string()
    }

    /// Other bytes give none.
    pub fn decode(bytes: &[u8]) -> Self {
        let rows: Vec<_> = serde_json::from_slice(bytes).unwrap_or_default();
        let step = |(path, by, values)| MergeStep { path, by, values };
        Self(rows.into_iter().take(STEPS_MAX).map(step).collect())
    }
}
