//! Undoes a bad resolver's merge of one key: the current resolver merges the original inputs again (Dynamo 4.4).
//!
//! Decides what is put back. The put that stores it is a put like any other: one new dot that covers the bad one.
//!
//! Invariant: the new version covers exactly the local versions, and includes each of them or its merge inputs, so nothing is
//! lost that the bad resolver had not lost (law 1); where its inputs are not retained, a version stays.

use super::merge::Merge;
use super::request::PutError;
use crate::bucket::Properties;
use crate::bucket::activation::Blame;
use crate::causality::dot::Dot;
use crate::causality::lifetime::Lifetime;
use crate::causality::object::Object;
use crate::causality::trail::StateCheckpoint;
use crate::causality::version::Version;
use crate::names::Key;
use crate::replica::record::MergeLogEntry;
use std::collections::BTreeSet;

/// A key in which bad merges are to be undone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnmergeRequest {
    pub key: Key,
    pub blame: Blame,
    pub effort: Effort,
}

/// How far an unmerge goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    /// Says what would be done.
    Look,
    /// Puts back only what is retained here down to the last input: another replica may have more.
    Whole,
    /// Restores the retained inputs, and keeps bad versions whose inputs are missing.
    Best,
}

/// The result for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unmerged {
    /// No local version comes from a bad merge, or all that went into one has expired.
    Unchanged,
    /// This node has nothing of the key.
    Absent,
    /// Its inputs are stored under a new dot; some of them may be bad merges themselves, whose inputs are not retained.
    Rewritten { dot: Dot, is_whole: bool },
    /// `Look`: that is what would be done.
    WouldRewrite { is_whole: bool },
    /// A local version comes from a bad merge whose inputs are not all retained, or later merges may have displaced one.
    NotRetained,
    /// This node does not keep the key.
    Elsewhere,
    /// Clients come first; ask again after this many milliseconds.
    Later { ms: u64 },
}

/// Why bad merges of a key were not undone; the key is unchanged, except after `PutError::Unknown`.
pub type UnmergeError = PutError;

/// What there is to put back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnmergePlan {
    Unchanged,
    Absent,
    NotRetained,
    Rewrite { merge: Box<Merge>, is_whole: bool },
}

/// Walks from the current versions back to their inputs, through nested merges. A good merge may have taken in a bad one.
struct Walk<'a> {
    retained: &'a [MergeLogEntry],
    blame: &'a Blame,
    is_typed: bool,
    /// Set if every entry is later than the bad merges. A merged input that was written since then and has no entry was
    /// displaced by later ones, and may hide a bad merge.
    displaced_since_ms: Option<u64>,
    seen: BTreeSet<Dot>,
    inputs: Vec<(Version, Option<Dot>)>,
    undone: usize,
    missing: usize,
}

impl UnmergePlan {
    /// For an object and what is retained beside it, at this wall-clock time.
    pub fn of(
        object: &Object,
        retained: &[MergeLogEntry],
        blame: &Blame,
        wall_ms: u64,
        bucket: &Properties,
    ) -> Self {
        if object.is_empty() {
            return Self::Absent;
        }
        let is_later = |merge: &MergeLogEntry| {
            let epoch = merge.provenance.as_ref().map(|noted| noted.epoch);
            !blame.covers(merge.merged_by, epoch) && epoch > blame.epochs.last().copied()
        };
        let mut walk = Walk {
            retained,
            blame,
            is_typed: bucket.data_type.is_some(),
            displaced_since_ms: retained
                .iter()
                .all(is_later)
                .then(|| wall_ms.saturating_sub(bucket.retention.age_ms)),
            seen: BTreeSet::new(),
            inputs: Vec::new(),
            undone: 0,
            missing: 0,
        };
        for (dot, version) in bucket.with_expiry(object).versions() {
            walk.visit(Some(dot), version);
        }
        let merge = Merge::again(walk.inputs, object.context(), wall_ms);
        let is_whole = walk.missing == 0;
        // Once all inputs have expired, the key is absent whichever resolver merged them.
        if walk.undone > 0 && merge.has_live_input() {
            let merge = Box::new(merge);
            Self::Rewrite { merge, is_whole }
        } else if is_whole {
            Self::Unchanged
        } else {
            Self::NotRetained
        }
    }
}

impl Walk<'_> {
    /// A version that two merges took in goes in once; one without a dot is in one merge only.
    fn visit(&mut self, dot: Option<Dot>, version: &Version) {
        if dot.is_some_and(|dot| !self.seen.insert(dot)) {
            return;
        }
        if let Some((dot, checkpoint)) = dot.zip(version.checkpoint()) {
            return self.visit_operations(dot, version, checkpoint);
        }
        let merge = dot.and_then(|dot| self.retained.iter().find(|merge| merge.dot == dot));
        let noted = merge.and_then(|merge| merge.provenance.as_ref());
        let epoch = noted.map(|noted| noted.epoch);
        let is_bad = self.blame.covers(version.merged_by, epoch);
        match merge {
            Some(merge) if is_bad => {
                self.undone += 1;
                for (dot, input) in self.inputs_of(merge, version) {
                    self.visit(dot, &input);
                }
            }
            Some(merge) => self.visit_good(version, merge),
            None => {
                self.missing += usize::from(is_bad);
                self.inputs.push((version.clone(), dot));
            }
        }
    }

    /// A good merge stays, unless something in it can be undone.
    fn visit_good(&mut self, version: &Version, merge: &MergeLogEntry) {
        let kept = self.inputs.len();
        let undone_before = self.undone;
        for &(dot, ref input) in &self.inputs_of(merge, version) {
            // An unmerge keeps a state that operations computed, so a second one would find it again here.
            if input.checkpoint().is_some() {
                self.inputs.push((input.clone(), dot));
                continue;
            }
            self.missing += usize::from(self.is_displaced(dot, input));
            self.visit(dot, input);
        }
        if self.undone == undone_before {
            self.inputs.truncate(kept);
            self.inputs.push((version.clone(), Some(merge.dot)));
        }
    }

    fn is_displaced(&self, dot: Option<Dot>, input: &Version) -> bool {
        input.merged_by.is_some()
            && self
                .displaced_since_ms
                .is_some_and(|since| input.written_at_ms >= since)
            && self.retained.iter().all(|merge| Some(merge.dot) != dot)
    }

    /// A state that operations computed is the only record of them, so it stays. If a bad plugin made it or one of its earlier
    /// states, the checkpoints go in beside it: they bring back what that plugin dropped, and the undo is never whole.
    fn visit_operations(&mut self, dot: Dot, version: &Version, checkpoint: StateCheckpoint) {
        let is_bad = self.blame.covers(version.merged_by, Some(checkpoint.epoch));
        self.inputs.push((version.clone(), Some(dot)));
        let kept = self.inputs.len();
        let found_before = self.undone + self.missing;
        let is_entry = |merge: &&MergeLogEntry| Some(merge.dot) == checkpoint.entry;
        let Some(entry) = self.retained.iter().find(is_entry) else {
            self.missing += usize::from(is_bad);
            return;
        };
        for (dot, input) in self.inputs_of(entry, version) {
            self.visit(dot, &input);
        }
        if !is_bad && self.undone + self.missing == found_before {
            return self.inputs.truncate(kept);
        }
        self.undone += 1;
        self.missing += 1;
    }

    /// The inputs of a merge. Those that were live then last as long as its result, whose expiry later writes may have changed.
    /// Without a type, a bad resolver may have shortened that expiry by picking one input, so the latest of all counts.
    fn inputs_of(&self, merge: &MergeLogEntry, result: &Version) -> Vec<(Option<Dot>, Version)> {
        let was_live = |input: &Version| input.is_live(merge.merged_at_ms);
        let result = Some(result).filter(|result| !result.is_tombstone());
        let counted = merge
            .inputs
            .iter()
            .filter(|input| was_live(input) && (!self.is_typed || result.is_none()));
        let life = Lifetime::of(counted.chain(result));
        let inputs = merge.named_inputs().map(|(dot, input)| {
            let expires_at_ms = life
                .filter(|_| was_live(input))
                .map_or(input.expires_at_ms, |life| life.expires_at_ms);
            (
                dot,
                Version {
                    expires_at_ms,
                    ..input.clone()
                },
            )
        });
        inputs.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{Actor, Incarnation};
    use crate::names::{Digest, NodeId};
    use crate::replica::record::Provenance;

    const BAD: Digest = Digest([2; 32]);
    const GOOD: Digest = Digest([3; 32]);
    const AGE_MS: u64 = 1_000;

    fn actor(name: u64) -> Actor {
        Actor {
            incarnation: Incarnation(name),
            epoch: 0,
        }
    }

    fn bucket() -> Properties {
        let mut bucket = Properties::default();
        bucket.retention.age_ms = AGE_MS;
        bucket
    }

    fn blame() -> Blame {
        Blame {
            digests: BTreeSet::from([BAD]),
            epochs: BTreeSet::from([5]),
        }
    }

    fn bad(text: &str) -> Version {
        Version {
            merged_by: Some(BAD),
            ..Version::value(text.to_owned(), 1)
        }
    }

    fn merge(dot: Dot, epoch: u64, inputs: Vec<(Option<Dot>, Version)>) -> MergeLogEntry {
        let (dots, inputs): (Vec<_>, Vec<_>) = inputs.into_iter().unzip();
        MergeLogEntry {
            dot,
            merged_by: Some(BAD),
            merged_at_ms: 1,
            provenance: Some(Provenance {
                shown: inputs.len(),
                dots,
                epoch,
                fuel: 1,
                node: NodeId::new("a").expect("a good name"),
                result: 0,
            }),
            inputs,
        }
    }

    fn inputs(plan: UnmergePlan) -> (Vec<String>, bool) {
        let UnmergePlan::Rewrite { merge, is_whole } = plan else {
            panic!("{plan:?}");
        };
        let binding = crate::bucket::Binding::new(BAD);
        let key = Key::new(
            crate::names::BucketName::new("b").expect("a good name"),
            "k".into(),
        );
        let question = merge.question(key.expect("a good key"), binding);
        let crate::reconcile::question::Ask::Resolve(shown) =
            question.expect("several are live").ask
        else {
            panic!("it resolves");
        };
        let text = |v: &Version| String::from_utf8_lossy(v.bytes().expect("a value")).into_owned();
        (shown.iter().map(text).collect(), is_whole)
    }

    #[test]
    fn a_merge_of_a_merge_is_undone_down_to_what_clients_wrote() {
        let (mut object, writer) = (Object::default(), actor(1));
        let milk = object.event(writer, Version::value("milk", 1));
        let first = object.event(writer, bad("bad"));
        object.discard(&object.context());
        let second = object.event(writer, bad("worse"));
        let retained = [
            merge(
                second,
                5,
                vec![(Some(first), bad("bad")), (None, Version::value("eggs", 1))],
            ),
            merge(
                first,
                5,
                vec![
                    (Some(milk), Version::value("milk", 1)),
                    (None, Version::value("jam", 1)),
                ],
            ),
        ];
        let whole = inputs(UnmergePlan::of(&object, &retained, &blame(), 1, &bucket()));
        assert_eq!(
            whole,
            (vec!["eggs".into(), "jam".into(), "milk".into()], true)
        );
        let part = inputs(UnmergePlan::of(
            &object,
            &retained[..1],
            &blame(),
            1,
            &bucket(),
        ));
        assert_eq!(part, (vec!["bad".into(), "eggs".into()], false));
        assert_eq!(
            UnmergePlan::of(&object, &[], &blame(), 1, &bucket()),
            UnmergePlan::NotRetained
        );
    }

    #[test]
    fn a_bad_merge_below_good_ones_is_undone_or_reported() {
        let good = |text| Version {
            merged_by: Some(GOOD),
            ..bad(text)
        };
        let good_merge = |dot, inputs| MergeLogEntry {
            merged_by: Some(GOOD),
            ..merge(dot, 6, inputs)
        };
        let put = |text: &'static str| (None, Version::value(text, 1));
        let mut object = Object::default();
        let [first, second, third] = [bad("b"), good("bc"), good("bcd")].map(|version| {
            object.discard(&object.context());
            object.event(actor(1), version)
        });
        let retained = [
            good_merge(third, vec![(Some(second), good("bc")), put("d")]),
            good_merge(second, vec![(Some(first), bad("b")), put("c")]),
            merge(first, 5, vec![put("a"), put("b")]),
        ];
        let plan = |entries: usize, wall_ms| {
            UnmergePlan::of(&object, &retained[..entries], &blame(), wall_ms, &bucket())
        };
        let (back, is_whole) = inputs(plan(3, 1));
        assert_eq!((back.concat().as_str(), is_whole), ("abcd", true));
        assert_eq!(plan(2, 1), UnmergePlan::NotRetained);
        assert_eq!(plan(1, 1), UnmergePlan::NotRetained);
        // The missing entry has only grown old.
        assert_eq!(plan(1, 2 * AGE_MS), UnmergePlan::Unchanged);
    }

    #[test]
    fn what_two_merges_took_in_goes_in_once_and_equal_values_of_two_writes_twice() {
        let mut object = Object::default();
        let shared = Dot {
            actor: actor(9),
            counter: 1,
        };
        let left = object.event(actor(1), bad("left"));
        let right = object.event(actor(2), bad("right"));
        let one = || Version::value("one", 1);
        let retained = [
            merge(
                left,
                5,
                vec![(Some(shared), Version::value("shared", 1)), (None, one())],
            ),
            merge(
                right,
                5,
                vec![(Some(shared), Version::value("shared", 1)), (None, one())],
            ),
        ];
        let back = inputs(UnmergePlan::of(&object, &retained, &blame(), 1, &bucket()));
        assert_eq!(back.0, ["one", "one", "shared"]);
    }

    #[test]
    fn inputs_last_as_long_as_what_they_went_into_unless_they_had_expired() {
        let until = |at_ms, version| Version {
            expires_at_ms: Some(at_ms),
            ..version
        };
        let put = |text: &'static str, at_ms| (None, until(at_ms, Version::value(text, 0)));
        let mut object = Object::default();
        let first = object.event(actor(1), until(20, bad("b")));
        object.discard(&object.context());
        let second = object.event(actor(1), until(900, bad("c")));
        let retained = [
            merge(
                second,
                5,
                vec![(Some(first), until(20, bad("b"))), put("c", 900)],
            ),
            merge(first, 5, vec![put("a", 10), put("b", 20), put("gone", 1)]),
        ];
        let back = inputs(UnmergePlan::of(
            &object,
            &retained,
            &blame(),
            100,
            &bucket(),
        ));
        assert_eq!(back.0, ["a", "b", "c"]);
    }

    #[test]
    fn key_that_has_expired_since_its_merge_is_left_alone() {
        let until_20 = |version| Version {
            expires_at_ms: Some(20),
            ..version
        };
        let put = |text: &'static str| (None, until_20(Version::value(text, 0)));
        let mut object = Object::default();
        let dot = object.event(actor(1), until_20(bad("b")));
        let retained = [merge(dot, 5, vec![put("a"), put("b")])];
        let plan = |wall_ms| UnmergePlan::of(&object, &retained, &blame(), wall_ms, &bucket());
        assert_eq!(inputs(plan(19)).0, ["a", "b"]);
        assert_eq!(plan(20), UnmergePlan::Unchanged);
    }

    #[test]
    fn merges_of_another_epoch_and_what_clients_wrote_stay() {
        let mut object = Object::default();
        let dot = object.event(actor(1), bad("by other params"));
        let retained = [merge(dot, 4, vec![(None, Version::value("milk", 1))])];
        assert_eq!(
            UnmergePlan::of(&object, &retained, &blame(), 1, &bucket()),
            UnmergePlan::Unchanged
        );
        let mut written = Object::default();
        written.event(actor(1), Version::value("milk", 1));
        assert_eq!(
            UnmergePlan::of(&written, &[], &blame(), 1, &bucket()),
            UnmergePlan::Unchanged
        );
        assert_eq!(
            UnmergePlan::of(&Object::default(), &[], &blame(), 1, &bucket()),
            UnmergePlan::Absent
        );
    }
}
