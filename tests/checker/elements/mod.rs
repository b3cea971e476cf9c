//! Judges a key that many clients fill with elements, under any policy, and compares its copies.
//!
//! Elements are unique, so each stands for one put, which has to be found in the end unless a delete has covered it. Unlike
//! `rules`, it knows what each context has shown and how many primaries have answered, so it also judges plain values.
//!
//! What a read has to show is judged in calm only, and only if the primaries that answered the read and those that
//! acknowledged the put must overlap: a sloppy quorum promises no more (Dynamo 4.6).
//!
//! Invariant: every kind of finding can be found; `controls` makes one of each.

mod controls;
pub mod counters;
pub mod operation;

use operation::{Action, Operation, Outcome};
use std::collections::{BTreeMap, BTreeSet};

/// All that is known of one key.
pub struct KeyHistory<'a> {
    pub place: Place<'a>,
    pub promise: Promise,
    /// How many it should have.
    pub copies: u32,
    pub operations: Vec<&'a Operation>,
    pub ending: Ending<'a>,
}

/// What a bucket does with concurrent writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promise {
    /// It keeps them, and its writers read before each put, which bounds the siblings.
    Siblings,
    Set,
    /// A delete also takes the operations that are concurrent with it. Where the key was created several times at once, they can outlast it.
    Counter,
    /// It may lose them, and what it loses is counted.
    LastWrite,
}

/// A promise that was broken.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finding {
    /// Acknowledged, and not there.
    Lost { bucket: String, element: String },
    /// Shown, and nobody ever asked for it.
    Invented { bucket: String, element: String },
    /// Shown, though its client was told that it was not stored.
    Denied { bucket: String, element: String },
    /// Deleted, acknowledged, and there.
    Resurrected { key: String, element: String },
    /// Primaries of a key hold different records.
    Diverged { bucket: String, key: String },
    /// More values under a key than writers and unknown outcomes explain.
    Explosion {
        key: String,
        found: usize,
        bound: usize,
    },
    /// A read in calm does not show what was acknowledged before it began.
    Backwards { key: String, element: String },
    /// Acknowledged, and nobody looked in the end.
    Unread { bucket: String, key: String },
}

/// Writes of a bucket that may lose.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Share {
    pub acknowledged: usize,
    pub lost: usize,
}

impl Share {
    pub fn percent(self) -> f64 {
        100.0 * self.lost as f64 / (self.acknowledged.max(1)) as f64
    }
}

/// What a history comes to.
#[derive(Debug, Default)]
pub struct Verdict {
    pub findings: BTreeSet<Finding>,
    pub shares: BTreeMap<String, Share>,
    /// Under any key of `Promise::Siblings`, at any time.
    pub siblings_most: usize,
    /// Reads in calm that were held against what was acknowledged before.
    pub reads_judged: usize,
    /// Keys whose copies were compared.
    pub keys_compared: usize,
}

/// What a run knows of one key in the end.
#[derive(Default)]
pub struct Ending<'a> {
    /// None if nobody looked.
    pub seen: Option<BTreeSet<&'a str>>,
    pub hashes: BTreeSet<u64>,
    pub copies: u32,
}

/// A bucket and a key.
pub type Place<'a> = (&'a str, &'a str);

impl Verdict {
    pub fn add(&mut self, key: &KeyHistory) {
        judge_shown(key, self);
        judge_ending(key, self);
        if key.promise != Promise::LastWrite {
            judge_calm_reads(key, self);
        }
        if key.promise == Promise::Siblings {
            judge_siblings(key.place.1, &key.operations, self);
        }
    }
}

/// Whatever any read shows was asked for, and was not said to be refused.
fn judge_shown(history: &KeyHistory, verdict: &mut Verdict) {
    let (bucket, _) = history.place;
    let operations = &history.operations;
    let mut attempts: BTreeMap<&str, Outcome> = BTreeMap::new();
    for operation in operations {
        if let Some(element) = operation.added() {
            attempts.insert(element, operation.outcome());
        }
    }
    let reads = operations
        .iter()
        .filter_map(|operation| operation.success());
    let shown = reads.flat_map(|end| end.seen.iter().map(String::as_str));
    let last = history.ending.seen.as_ref();
    let shown: BTreeSet<&str> = shown.chain(last.into_iter().flatten().copied()).collect();
    for element in shown {
        let (bucket, element_name) = (bucket.to_owned(), element.to_owned());
        let finding = match attempts.get(element) {
            None => Finding::Invented {
                bucket,
                element: element_name,
            },
            Some(Outcome::Refused) => Finding::Denied {
                bucket,
                element: element_name,
            },
            Some(_) => continue,
        };
        verdict.findings.insert(finding);
    }
}

/// What was acknowledged is there in the end, what was deleted is not, and all copies are equal.
fn judge_ending(history: &KeyHistory, verdict: &mut Verdict) {
    let KeyHistory {
        operations, ending, ..
    } = history;
    let (bucket, key) = history.place;
    let n = history.copies;
    let acknowledged = operations.iter().filter(|one| one.success().is_some());
    let acknowledged: Vec<&str> = acknowledged.filter_map(|one| one.added()).collect();
    let Some(seen) = &ending.seen else {
        if !acknowledged.is_empty() {
            verdict.findings.insert(Finding::Unread {
                bucket: bucket.to_owned(),
                key: key.to_owned(),
            });
        }
        return;
    };
    verdict.keys_compared += usize::from(ending.copies == n);
    if ending.hashes.len() > 1 || (ending.copies != n && !acknowledged.is_empty()) {
        verdict.findings.insert(Finding::Diverged {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
        });
    }
    let deleted = if history.promise == Promise::Counter {
        BTreeSet::new()
    } else {
        covered(operations, &[Outcome::Ok])
    };
    let perhaps = perhaps_deleted(history);
    for element in deleted.iter().filter(|element| seen.contains(*element)) {
        verdict.findings.insert(Finding::Resurrected {
            key: key.to_owned(),
            element: (*element).to_owned(),
        });
    }
    let lost = |element: &&&str| !seen.contains(**element) && !perhaps.contains(**element);
    let lost: Vec<&&str> = acknowledged.iter().filter(lost).collect();
    if history.promise == Promise::LastWrite {
        let share = verdict.shares.entry(bucket.to_owned()).or_default();
        share.acknowledged += acknowledged.len();
        share.lost += lost.len();
        return;
    }
    let lost = lost.into_iter().map(|element| Finding::Lost {
        bucket: bucket.to_owned(),
        element: (*element).to_owned(),
    });
    verdict.findings.extend(lost);
}

fn perhaps_deleted<'a>(history: &KeyHistory<'a>) -> BTreeSet<&'a str> {
    let operations = &history.operations;
    let mut perhaps = covered(operations, &[Outcome::Ok, Outcome::Unknown]);
    if history.promise == Promise::Counter {
        let is_beaten = |add: &Operation| {
            operations.iter().any(|other| {
                matches!(other.action, Action::Delete(_))
                    && other.outcome() != Outcome::Refused
                    && !has_seen(add, other)
            })
        };
        let beaten = operations.iter().filter(|one| is_beaten(one));
        perhaps.extend(beaten.filter_map(|one| one.added()));
    }
    perhaps
}

/// Whether an operation was made in calm, when an earlier write had reached a majority or all copies.
fn has_seen(later: &Operation, earlier: &Operation) -> bool {
    let ends = later.calm.zip(earlier.end.as_ref());
    ends.is_some_and(|(calm, end)| {
        let is_same_calm = earlier.calm == Some(calm) && end.outcome == Outcome::Ok;
        end.at_us < calm || (is_same_calm && end.at_us < later.began_us)
    })
}

/// What deletes with one of these outcomes have covered.
fn covered<'a>(operations: &[&'a Operation], outcomes: &[Outcome]) -> BTreeSet<&'a str> {
    let deletes = operations
        .iter()
        .filter(|one| outcomes.contains(&one.outcome()));
    let covered = deletes.filter_map(|one| match &one.action {
        Action::Delete(covered) => Some(covered.iter().map(String::as_str)),
        _ => None,
    });
    covered.flatten().collect()
}

/// In calm, contexts do not go backwards: a read shows what was acknowledged before it began.
fn judge_calm_reads(history: &KeyHistory, verdict: &mut Verdict) {
    let KeyHistory {
        place: (_, key),
        copies: n,
        ref operations,
        ..
    } = *history;
    let perhaps = perhaps_deleted(history);
    for read in operations.iter().filter(|one| one.action == Action::Read) {
        let (Some(calm), Some(end)) = (read.calm, read.success()) else {
            continue;
        };
        verdict.reads_judged += 1;
        for put in operations {
            let (Some(element), Some(put_end)) = (put.added(), put.success()) else {
                continue;
            };
            // What was acknowledged before the calm is on all copies by now.
            let copies = match put_end.at_us < calm {
                true => n,
                false => put_end.primaries,
            };
            let must_overlap = copies + end.primaries > n;
            let is_earlier = put_end.at_us < read.began_us;
            if is_earlier
                && must_overlap
                && !perhaps.contains(element)
                && !end.seen.iter().any(|seen| seen == element)
            {
                verdict.findings.insert(Finding::Backwards {
                    key: key.to_owned(),
                    element: element.to_owned(),
                });
            }
        }
    }
}

/// In calm, once a client has read and put twice, at most one value per writer stands, and one per unknown outcome.
fn judge_siblings(key: &str, operations: &[&Operation], verdict: &mut Verdict) {
    let puts = operations.iter().filter(|one| one.added().is_some());
    let writers: BTreeSet<u32> = puts.clone().map(|put| put.client).collect();
    let unknown = puts.clone().filter(|one| one.outcome() == Outcome::Unknown);
    let bound = writers.len() + unknown.count();
    let mut made: BTreeMap<(u64, u32), Vec<u64>> = BTreeMap::new();
    for put in puts {
        if let (Some(calm), Some(end)) = (put.calm, put.success()) {
            made.entry((calm, put.client)).or_default().push(end.at_us);
        }
    }
    for read in operations.iter().filter(|one| one.action == Action::Read) {
        let Some(end) = read.success() else { continue };
        verdict.siblings_most = verdict.siblings_most.max(end.siblings);
        let has_been_tidied = made.iter().any(|((calm, _), ends)| {
            Some(*calm) == read.calm && ends.get(1).is_some_and(|second| *second < read.began_us)
        });
        if has_been_tidied && end.siblings > bound {
            verdict.findings.insert(Finding::Explosion {
                key: key.to_owned(),
                found: end.siblings,
                bound,
            });
        }
    }
}
