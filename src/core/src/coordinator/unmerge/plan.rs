//! Finds the versions of a key that come from bad merges, and follows each back to its inputs.
//!
//! Asks no guest. A version that owes nothing to a bad merge is not touched, and keeps its dot.
//!
//! Invariant: the inputs of a version hold all that it holds, so nothing is lost that the bad resolver had not lost (invariant 1).
//! Where the inputs of a merge are not retained, its result counts as an input.

use super::doubt::{Doubt, Writes};
use crate::bucket::Properties;
use crate::bucket::activation::Blame;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::trail::StateCheckpoint;
use crate::causality::version::Version;
use crate::replica::record::MergeLogEntry;
use std::collections::BTreeSet;

/// What there is to undo in a key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UnmergePlan {
    pub suspects: Vec<Suspect>,
    /// No bad merge is known or feared whose inputs are missing.
    pub is_whole: bool,
    /// A version is a recent merge that this log does not have.
    pub has_unlogged: bool,
    /// It holds whatever the policy makes of the inputs.
    pub doubt: Option<Doubt>,
}

/// A version that a bad merge has gone into.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suspect {
    pub dot: Dot,
    pub version: Version,
    /// Each was live when it was merged.
    pub inputs: Vec<(Version, Option<Dot>)>,
    /// It holds if the inputs give another value.
    pub doubt: Option<Doubt>,
    /// It holds if they are to become siblings.
    pub doubt_of_siblings: Option<Doubt>,
}

/// Walks from one version back to its inputs, through nested merges. A good merge may have taken in a bad one.
struct Walk<'a> {
    retained: &'a [MergeLogEntry],
    blame: &'a Blame,
    /// Set if every entry is later than the bad merges. A merged input that was written since then and has no entry was
    /// displaced by later ones, and may hide a bad merge.
    displaced_since_ms: Option<u64>,
    seen: BTreeSet<Dot>,
    inputs: Vec<(Version, Option<Dot>)>,
    /// The merges whose inputs take their place.
    undone: usize,
    missing: usize,
    /// A bad merge was not live when a later one took it in, although one of its inputs would have been.
    has_ended_early: bool,
}

impl UnmergePlan {
    /// For an object and what is retained beside it, at this wall-clock time. The versions of a typed key must have their shared
    /// expiry.
    pub fn new(
        object: &Object,
        retained: &[MergeLogEntry],
        blame: &Blame,
        wall_ms: u64,
        bucket: &Properties,
    ) -> Self {
        let is_later = |merge: &MergeLogEntry| {
            let epoch = merge.provenance.as_ref().map(|noted| noted.epoch);
            !blame.covers(merge.merged_by, epoch) && epoch > blame.epochs.last().copied()
        };
        let retained_since_ms = wall_ms.saturating_sub(bucket.retention.age_ms);
        // The states of a type say themselves what was removed.
        let writes = (!bucket.is_typed()).then(|| Writes::new(object, retained));
        let mut plan = Self {
            is_whole: true,
            ..Self::default()
        };
        for (dot, version) in object.versions() {
            let mut walk = Walk {
                retained,
                blame,
                displaced_since_ms: retained.iter().all(is_later).then_some(retained_since_ms),
                seen: BTreeSet::new(),
                inputs: Vec::new(),
                undone: 0,
                missing: 0,
                has_ended_early: false,
            };
            walk.visit(Some(dot), version);
            plan.is_whole &= walk.missing == 0;
            plan.has_unlogged |= version.merged_by.is_some()
                && version.checkpoint().is_none()
                && version.written_at_ms >= retained_since_ms
                && walk.entry(Some(dot)).is_none();
            if writes.is_none() {
                // A typed key has one expiry, which later writes may have changed.
                for (input, _) in &mut walk.inputs {
                    input.expires_at_ms = version.expires_at_ms;
                }
            } else if walk.has_ended_early {
                plan.doubt = Some(Doubt::Ended);
            }
            // Once all inputs have expired, the version is absent whichever resolver merged them.
            if walk.undone == 0 || !walk.inputs.iter().any(|(it, _)| it.is_live(wall_ms)) {
                continue;
            }
            // Each of the merges had a common ancestor of its own.
            if walk.undone > 1 && walk.inputs.iter().any(|(it, _)| it.lineage.is_some()) {
                plan.doubt = Some(Doubt::Ancestors);
            }
            plan.suspects.push(Suspect {
                dot,
                version: version.clone(),
                inputs: walk.inputs,
                doubt: writes.as_ref().and_then(|it| it.doubt(&walk.seen)),
                doubt_of_siblings: writes.as_ref().and_then(Writes::doubt_of_siblings),
            });
        }
        plan
    }
}

impl<'a> Walk<'a> {
    fn entry(&self, dot: Option<Dot>) -> Option<&'a MergeLogEntry> {
        self.retained.iter().find(|merge| Some(merge.dot) == dot)
    }

    fn is_bad(&self, dot: Option<Dot>, version: &Version) -> bool {
        let noted = self.entry(dot).and_then(|merge| merge.provenance.as_ref());
        self.blame
            .covers(version.merged_by, noted.map(|noted| noted.epoch))
    }

    /// A version that two merges took in goes in once; one without a dot is in one merge only.
    fn visit(&mut self, dot: Option<Dot>, version: &Version) {
        if dot.is_some_and(|dot| !self.seen.insert(dot)) {
            return;
        }
        if let Some((dot, checkpoint)) = dot.zip(version.checkpoint()) {
            return self.visit_operations(dot, version, checkpoint);
        }
        let is_bad = self.is_bad(dot, version);
        match self.entry(dot) {
            Some(merge) if is_bad => {
                self.undone += 1;
                for (dot, input) in self.live_inputs(merge) {
                    self.visit(dot, input);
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
    fn visit_good(&mut self, version: &Version, merge: &'a MergeLogEntry) {
        let kept = self.inputs.len();
        let undone_before = self.undone;
        for (dot, input) in self.live_inputs(merge) {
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
        } else {
            self.undone += 1;
        }
    }

    fn is_displaced(&self, dot: Option<Dot>, input: &Version) -> bool {
        input.merged_by.is_some()
            && self
                .displaced_since_ms
                .is_some_and(|since| input.written_at_ms >= since)
            && self.entry(dot).is_none()
    }

    /// A state that operations computed is the only record of them, so it stays. If a bad plugin made it or one of its earlier
    /// states, the checkpoints go in beside it: they bring back what that plugin dropped, and the undo is never whole.
    fn visit_operations(&mut self, dot: Dot, version: &Version, checkpoint: StateCheckpoint) {
        let is_bad = self.blame.covers(version.merged_by, Some(checkpoint.epoch));
        self.inputs.push((version.clone(), Some(dot)));
        let kept = self.inputs.len();
        let found_before = self.undone + self.missing;
        let Some(entry) = self.entry(checkpoint.entry) else {
            self.missing += usize::from(is_bad);
            return;
        };
        for (dot, input) in self.live_inputs(entry) {
            self.visit(dot, input);
        }
        if !is_bad && self.undone + self.missing == found_before {
            return self.inputs.truncate(kept);
        }
        self.undone += 1;
        self.missing += 1;
    }

    /// The inputs that took part in a merge. The others had been deleted or had expired, and stay so.
    fn live_inputs(&mut self, merge: &'a MergeLogEntry) -> Vec<(Option<Dot>, &'a Version)> {
        let shown = merge.provenance.as_ref().map_or(0, |noted| noted.shown);
        let was_live = |input: &Version| input.is_live(merge.merged_at_ms);
        let mut live = Vec::new();
        for (index, (dot, input)) in merge.named_inputs().enumerate() {
            if index < shown || was_live(input) {
                live.push((dot, input));
            } else if let Some(ended) = self.entry(dot).filter(|_| self.is_bad(dot, input)) {
                self.has_ended_early |= ended.inputs.iter().any(was_live);
            }
        }
        live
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
        let inputs = plan.suspects.iter().flat_map(|suspect| &suspect.inputs);
        let text = |v: &Version| String::from_utf8_lossy(v.bytes().expect("a value")).into_owned();
        let mut texts = Vec::from_iter(inputs.map(|(input, _)| text(input)));
        texts.sort();
        (texts, plan.is_whole)
    }

    const UNCHANGED: (Vec<String>, bool) = (Vec::new(), true);
    const NOT_RETAINED: (Vec<String>, bool) = (Vec::new(), false);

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
        let whole = inputs(UnmergePlan::new(&object, &retained, &blame(), 1, &bucket()));
        assert_eq!(
            whole,
            (vec!["eggs".into(), "jam".into(), "milk".into()], true)
        );
        let part = inputs(UnmergePlan::new(
            &object,
            &retained[..1],
            &blame(),
            1,
            &bucket(),
        ));
        assert_eq!(part, (vec!["bad".into(), "eggs".into()], false));
        assert_eq!(
            inputs(UnmergePlan::new(&object, &[], &blame(), 1, &bucket())),
            NOT_RETAINED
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
            UnmergePlan::new(&object, &retained[..entries], &blame(), wall_ms, &bucket())
        };
        let (back, is_whole) = inputs(plan(3, 1));
        assert_eq!((back.concat().as_str(), is_whole), ("abcd", true));
        assert_eq!(inputs(plan(2, 1)), NOT_RETAINED);
        assert_eq!(inputs(plan(1, 1)), NOT_RETAINED);
        // The missing entry has only grown old.
        assert_eq!(inputs(plan(1, 2 * AGE_MS)), UNCHANGED);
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
        object.discard(&object.context());
        let both = object.event(actor(1), bad("both"));
        let one = || Version::value("one", 1);
        let retained = [
            merge(
                both,
                5,
                vec![(Some(left), bad("left")), (Some(right), bad("right"))],
            ),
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
        let back = inputs(UnmergePlan::new(&object, &retained, &blame(), 1, &bucket()));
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
        let mut retained = [
            merge(
                second,
                5,
                vec![(Some(first), until(20, bad("b"))), put("c", 900)],
            ),
            merge(first, 5, vec![put("a", 10), put("b", 20), put("gone", 1)]),
        ];
        retained[1].provenance.as_mut().expect("it is noted").shown = 2;
        let back = inputs(UnmergePlan::new(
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
        let plan = |wall_ms| UnmergePlan::new(&object, &retained, &blame(), wall_ms, &bucket());
        assert_eq!(inputs(plan(19)).0, ["a", "b"]);
        assert_eq!(inputs(plan(20)), UNCHANGED);
    }

    #[test]
    fn merges_of_another_epoch_and_what_clients_wrote_stay() {
        let mut object = Object::default();
        let dot = object.event(actor(1), bad("by other params"));
        let retained = [merge(dot, 4, vec![(None, Version::value("milk", 1))])];
        assert_eq!(
            inputs(UnmergePlan::new(&object, &retained, &blame(), 1, &bucket())),
            UNCHANGED
        );
        let mut written = Object::default();
        written.event(actor(1), Version::value("milk", 1));
        assert_eq!(
            inputs(UnmergePlan::new(&written, &[], &blame(), 1, &bucket())),
            UNCHANGED
        );
        assert_eq!(
            inputs(UnmergePlan::new(
                &Object::default(),
                &[],
                &blame(),
                1,
                &bucket()
            )),
            UNCHANGED
        );
    }
}
