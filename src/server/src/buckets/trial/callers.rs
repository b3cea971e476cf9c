//! Tries a write in the names of several callers, to tell a refused value from a refused stranger.
//!
//! With an access file, the callers are those who may write the bucket. Without one, or with end users, they are guessed, from the names in the key, in its value
//! and in the validator.

use super::tried_bucket::{StoredKey, TriedBucket, TriedRefusal, TriedWrite};
use crate::node::Node;
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::names::{BucketName, Key};
use serde_json::Value;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tonic::Status;

/// Each costs a write of every key that the others may not write.
const CALLERS_MAX: usize = 48;
const NAME_BYTES_MAX: usize = 128;
/// How far above a `throw` its `if` may begin.
const CONDITION_LINES_MAX: usize = 8;
/// Somebody whom no validator knows.
const STRANGER: &str = "a-stranger-in-a-trial";

pub struct TrialCallers {
    /// Without the administrators, whom validators often exempt.
    writers: Option<BTreeSet<Arc<str>>>,
    /// The quoted words of the validator's source and params.
    quoted: Vec<Arc<str>>,
    /// Empty unless the validator is a script.
    source: String,
    looks_at_caller: bool,
}

/// What the callers are told about one write.
pub enum CallersVerdict {
    Accepted {
        is_for_anybody: bool,
    },
    /// If it is doubtful, a caller who was not tried might pass.
    Refused {
        refusal: TriedRefusal,
        is_doubtful: bool,
    },
}

impl TrialCallers {
    pub fn new(
        node: &Node,
        bucket: &BucketName,
        sees_callers: bool,
        source: String,
        params: &Bytes,
    ) -> Self {
        let text = format!("{} {source}", String::from_utf8_lossy(params));
        let is_letter = |it: char| it.is_alphanumeric() || "-_.:@|".contains(it);
        let words = text
            .split(['"', '\'', '`'])
            .filter(|it| !it.is_empty() && it.chars().all(is_letter));
        let writers = node.access.writers_of(bucket.as_str());
        Self {
            writers: writers.filter(|writers| !writers.is_empty()),
            quoted: words.map(Arc::from).take(CALLERS_MAX / 2).collect(),
            looks_at_caller: sees_callers && (source.is_empty() || source.contains("caller")),
            source,
        }
    }

    pub async fn write(
        &self,
        bucket: &TriedBucket<'_>,
        stored: &StoredKey,
        shown: &[Version],
        write: TriedWrite,
    ) -> Result<CallersVerdict, Status> {
        let mut refusals = Vec::new();
        for callers in self.of(&stored.key, shown) {
            for caller in callers {
                let Some(refusal) = bucket.refusal(stored, shown, write, &caller).await? else {
                    return Ok(CallersVerdict::Accepted {
                        is_for_anybody: refusals.is_empty(),
                    });
                };
                refusals.push((caller, refusal));
            }
            // An exempt caller is no help to all the others, whose value is refused.
            if refusals
                .iter()
                .any(|(_, it)| !self.concerns_caller(&it.message))
            {
                break;
            }
        }
        Ok(self.weigh(refusals))
    }

    /// The ordinary callers, the likeliest first, and then those whom the validator names.
    fn of(&self, key: &Key, shown: &[Version]) -> [Vec<Arc<str>>; 2] {
        if !self.looks_at_caller {
            return [vec![STRANGER.into()], Vec::new()];
        }
        let key = String::from_utf8_lossy(key.bytes());
        let in_key = std::iter::once(&*key).chain(key.split(['/', ':']).take(3));
        let is_writer = |name: &Arc<str>| self.writers.as_ref().is_none_or(|it| it.contains(name));
        let named = in_key
            .map(Arc::from)
            .chain(names_in(shown))
            .filter(is_writer);
        let others = match &self.writers {
            Some(all) => Vec::from_iter(
                all.iter()
                    .filter(|it| !self.quoted.contains(it))
                    .take(CALLERS_MAX)
                    .cloned(),
            ),
            None => vec!["".into(), STRANGER.into()],
        };
        let mut known = BTreeSet::new();
        let mut is_new = |caller: &Arc<str>| known.insert(Arc::clone(caller));
        let ordinary = named
            .take(CALLERS_MAX / 2)
            .chain(others)
            .filter(&mut is_new);
        let ordinary = Vec::from_iter(ordinary.take(CALLERS_MAX));
        let quoted = self.quoted.iter().filter(|it| is_writer(it)).cloned();
        [ordinary, quoted.filter(is_new).collect()]
    }

    /// Picks the most telling refusal. A caller who is told something else than the last one has got further.
    fn weigh(&self, mut refusals: Vec<(Arc<str>, TriedRefusal)>) -> CallersVerdict {
        let (last, told) = refusals.last().expect("there is always a caller");
        let is_usual = |caller: &str, message: &str| {
            caller.is_empty()
                || message == told.message
                || message == told.message.replace(&**last, caller)
        };
        let ranks = refusals.iter().map(|(caller, it)| {
            (
                self.concerns_caller(&it.message),
                is_usual(caller, &it.message),
            )
        });
        let (rank, index) = ranks.zip(0..).min().unwrap_or_default();
        let are_all = self
            .writers
            .as_ref()
            .is_some_and(|it| it.len() <= refusals.len());
        CallersVerdict::Refused {
            refusal: refusals.swap_remove(index).1,
            is_doubtful: rank == (true, true) && self.looks_at_caller && !are_all,
        }
    }

    /// Whether the condition of a script's `throw` reads the caller. Its refusal ends with the line, as in `(orders.js:3)`.
    fn concerns_caller(&self, message: &str) -> bool {
        let line = message
            .rsplit_once(".js:")
            .map(|it| it.1.trim_end_matches(')'));
        let Some(line) = line.and_then(|line| line.parse::<usize>().ok()) else {
            return self.source.is_empty();
        };
        let lines = Vec::from_iter(self.source.lines().take(line));
        let above = &lines[lines.len().saturating_sub(CONDITION_LINES_MAX)..];
        let start = above
            .iter()
            .rposition(|it| it.contains("if (") || it.contains("if("));
        let text = above[start.unwrap_or(above.len())..].concat();
        let mut conditions = text
            .split("if")
            .skip(1)
            .filter_map(|it| it.split("throw").next());
        conditions.any(|condition| condition.contains("caller"))
    }
}

/// The strings and the names of the fields in a JSON value, the outermost first.
fn names_in(shown: &[Version]) -> Vec<Arc<str>> {
    let json = shown
        .first()
        .and_then(Version::bytes)
        .map(|it| serde_json::from_slice::<Value>(it));
    let mut waiting = VecDeque::from_iter(json.into_iter().flatten());
    let mut names = Vec::new();
    let mut fields = Vec::new();
    while let Some(value) = waiting.pop_front() {
        match value {
            Value::String(name) if name.len() <= NAME_BYTES_MAX => names.push(name.into()),
            Value::Array(items) => waiting.extend(items),
            Value::Object(members) => {
                for (name, member) in members {
                    fields.push(name.into());
                    waiting.push_back(member);
                }
            }
            _ => {}
        }
    }
    names.append(&mut fields);
    names
}
