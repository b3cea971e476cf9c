//! Counts what a trial finds, and puts it into words.
//!
//! Invariant: its memory does not grow with the number of keys.

use crate::buckets::findings::{ChangeFinding, FindingKind};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::escape::{one_line, printable_bytes};
use rejoin_sandbox::fixtures::json_excerpt;
use std::collections::BTreeMap;

const EXAMPLES_MAX: usize = 5;
/// What two long values keep of their common beginning.
const CONTEXT_BYTES: usize = 60;

/// What a trial has found about one key.
#[derive(Default)]
pub struct TriedKey {
    pub found: Vec<(FindingKind, String)>,
    /// The entries of its merge log that were compared.
    pub merges: u64,
    pub verdict: WriteVerdict,
}

/// What the new rules say to a write of an unchanged value.
#[derive(Default, PartialEq, Eq)]
pub enum WriteVerdict {
    /// There is no such write, it has a finding, or it is accepted from some callers only.
    #[default]
    None,
    Accepted,
    /// The old rules refuse it too.
    RefusedAlready,
    /// It is refused to all callers who were tried, perhaps because none is the right one.
    Doubtful(String),
}

#[derive(Default)]
pub struct TrialTally {
    pub keys: u64,
    merges: u64,
    accepted: u64,
    refused_already: u64,
    doubtful: Cases,
    found: BTreeMap<FindingKind, Cases>,
}

#[derive(Default)]
struct Cases {
    count: u64,
    examples: Vec<(Bytes, String)>,
}

impl Cases {
    fn add(&mut self, key: &Bytes, detail: &str) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples
                .push((key.clone(), format!("{:.700}", one_line(detail))));
        }
    }
}

impl TrialTally {
    pub fn add(&mut self, key: &Bytes, outcome: TriedKey) {
        self.keys += 1;
        self.merges += outcome.merges;
        for (kind, detail) in outcome.found {
            self.found.entry(kind).or_default().add(key, &detail);
        }
        match outcome.verdict {
            WriteVerdict::None => {}
            WriteVerdict::Accepted => self.accepted += 1,
            WriteVerdict::RefusedAlready => self.refused_already += 1,
            WriteVerdict::Doubtful(message) => self.doubtful.add(key, &message),
        }
    }

    /// The findings, and warnings about what the trial cannot tell.
    pub fn finish(mut self) -> (Vec<ChangeFinding>, Vec<String>) {
        let keys = self.keys;
        let mut warnings = Vec::new();
        if self.refused_already > 0 {
            warnings.push(format!(
                "both the old and the new rules refuse to write {} of {keys} sampled keys again unchanged, so a further refusal may not show",
                self.refused_already
            ));
        }
        if let Some((_, why)) = self
            .doubtful
            .examples
            .first()
            .filter(|_| self.accepted == 0)
        {
            warnings.push(format!(
                "for {} of {keys} sampled keys, the trial could not guess a caller whom the validator accepts, so check that yours may write them: {why}",
                self.doubtful.count
            ));
        } else if self.doubtful.count > 0 {
            // Anybody may write other keys, so the cause lies in these.
            let refused = self.found.entry(FindingKind::Refused).or_default();
            refused.count += self.doubtful.count;
            refused.examples.append(&mut self.doubtful.examples);
            refused.examples.truncate(EXAMPLES_MAX);
        }
        let findings = self
            .found
            .into_iter()
            .map(|(kind, Cases { count, examples })| {
                let what = match kind {
                    FindingKind::Retained => {
                        format!("{} retained merges would differ", self.merges)
                    }
                    FindingKind::Refused => format!("{keys} sampled keys would be refused"),
                    FindingKind::Unwritable => {
                        format!("{keys} sampled keys would not fit the rule")
                    }
                    FindingKind::Unreadable => format!("{keys} sampled keys could not be read"),
                    FindingKind::Merged => {
                        format!("{keys} sampled keys have siblings that would be merged")
                    }
                    _ => format!("{keys} sampled keys would show another value"),
                };
                ChangeFinding {
                    kind,
                    message: format!("{count} of {what}"),
                    examples,
                }
            });
        (findings.collect(), warnings)
    }
}

/// `old -> new`, unless a reader gets the same values. Long ones are shortened so that their first difference stays visible.
pub fn difference(old: &[Version], new: &[Version]) -> Option<String> {
    let [old, new] =
        [old, new].map(|values| Vec::from_iter(values.iter().filter_map(Version::bytes)));
    let is_kept = |value: &&Bytes| new.iter().any(|it| rejoin_json::read_alike(it, value));
    if old.len() == new.len() && (old == new || old.iter().all(is_kept)) {
        return None;
    }
    let [old, new] = [old, new].map(|values| {
        if values.is_empty() {
            return "deleted".to_owned();
        }
        Vec::from_iter(values.iter().map(|it| printable_bytes(it))).join(" beside ")
    });
    let common = old
        .bytes()
        .zip(new.bytes())
        .take_while(|(old, new)| old == new);
    let start = old.floor_char_boundary(common.count().saturating_sub(CONTEXT_BYTES));
    let gap = if start > 0 { "…" } else { "" };
    let excerpts =
        [old, new].map(|text| format!("{gap}{}", json_excerpt(&text.as_bytes()[start..])));
    Some(excerpts.join(" -> "))
}
