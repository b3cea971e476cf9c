//! Stand-ins: the versions that an unmerge stores in place of a wrong merge (`docs/design.md#undoing-merges`).
//!
//! Not in the paper. A client may have read the wrong merge, and then delete it or remove something from it. Under an ordinary new dot,
//! the corrected value would survive that write, and bring back what the client removed (invariant 9). So a write that replaces the
//! wrong merge replaces its stand-ins too, wherever and whenever it is made. The key is then as if the unmerge had come too late.
//!
//! The stand-ins for one version are the first versions of an actor of their own, so a clock can cover them and nothing else.
//!
//! Invariant: a stand-in is dropped only in favour of a client's write that has replaced its original without merging it.

use super::context::Context;
use super::dot::Dot;
use super::object::Object;
use super::version::Version;

impl Object {
    /// What a client's write with this context replaces: all that the context covers, and the stand-ins for that.
    pub fn replaced_by(&self, context: &Context) -> Context {
        let mut replaced = context.clone();
        self.stand_ins_for(context)
            .for_each(|dot| replaced.cover(dot));
        replaced
    }

    /// What the replacement of a version will stand in for: that version, and whatever it stands in for itself.
    pub fn originals_of(&self, dot: Dot) -> Vec<Dot> {
        let version = self.version(dot).into_iter();
        let earlier = version.flat_map(|version| version.originals(dot.actor, &self.context()));
        [dot].into_iter().chain(earlier).collect()
    }

    /// The stand-ins of this object whose originals a client has replaced in another, which does not know of them.
    pub(super) fn stand_ins_replaced_in(&self, other: &Object) -> Option<Context> {
        if !self.versions().any(|(_, version)| version.is_stand_in()) {
            return None;
        }
        // Such a version may be what has covered the original.
        let is_derived = |version: &Version| version.merged_by.is_some() || version.is_stand_in();
        if other.versions().any(|(_, version)| is_derived(version)) {
            return None;
        }
        let mut replaced = Context::default();
        for dot in self.stand_ins_for(&other.covered()) {
            if !other.names(dot.actor) {
                replaced.cover(dot);
            }
        }
        Some(replaced)
    }

    fn stand_ins_for(&self, replaced: &Context) -> impl Iterator<Item = Dot> {
        self.versions().filter_map(move |(dot, version)| {
            let is_obsolete =
                version.is_stand_in() && !version.originals(dot.actor, replaced).is_empty();
            is_obsolete.then_some(dot)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{Actor, Incarnation};
    use crate::names::Digest;

    fn actor(incarnation: u64) -> Actor {
        Actor {
            incarnation: Incarnation(incarnation),
            epoch: 0,
        }
    }

    fn value(text: &'static str) -> Version {
        Version::value(text, 0)
    }

    fn wrong() -> Object {
        let mut object = Object::default();
        object.event(actor(1), value("wrong"));
        object
    }

    fn written(mut object: Object, context: &Context, by: u64, version: Version) -> Object {
        object.discard(&object.replaced_by(context));
        object.event(actor(by), version);
        object
    }

    /// Replaces the versions of one actor by `left` and `right`.
    fn undone(mut object: Object, of: u64, by: u64) -> Object {
        let counter = object.count_of(actor(of));
        let actor_of = actor(of);
        let originals = object.originals_of(Dot {
            actor: actor_of,
            counter,
        });
        object.discard(&Context::from_clock([(actor_of, counter)].into_iter()));
        for mut version in [value("left"), value("right")] {
            version.note_originals(actor(by), &originals);
            object.event(actor(by), version);
        }
        object
    }

    fn unmerged(by: u64) -> Object {
        undone(wrong(), 1, by)
    }

    /// The values after a sync, which must not depend on its direction.
    fn synced(one: &Object, other: &Object) -> String {
        let [forth, back] = [(one, other), (other, one)].map(|(into, from)| {
            let mut object = into.clone();
            object.sync(from.clone());
            object
        });
        assert_eq!(forth, back);
        let values = forth.values().filter_map(Version::bytes);
        let mut texts = Vec::from_iter(values.map(|bytes| String::from_utf8_lossy(bytes)));
        texts.sort();
        texts.join(" ")
    }

    #[test]
    fn write_that_replaces_the_wrong_merge_replaces_its_stand_ins_wherever_it_is_made() {
        let seen = wrong().context();
        for local in [wrong(), unmerged(2)] {
            let deleted = written(local.clone(), &seen, 3, Version::tombstone(0));
            assert_eq!(synced(&deleted, &unmerged(2)), "");
            let edited = written(local, &seen, 3, value("edited"));
            assert_eq!(synced(&edited, &unmerged(2)), "edited");
        }
    }

    #[test]
    fn stand_ins_stay_beside_everything_else() {
        assert_eq!(synced(&wrong(), &unmerged(2)), "left right");
        assert_eq!(synced(&unmerged(2), &unmerged(2)), "left right");
        assert_eq!(synced(&unmerged(3), &unmerged(2)), "left left right right");
        let blind = written(wrong(), &Context::default(), 3, value("blind"));
        assert_eq!(synced(&blind, &unmerged(2)), "blind left right");
        let merged = Version {
            merged_by: Some(Digest([1; 32])),
            ..value("merged")
        };
        let merged = written(wrong(), &wrong().context(), 3, merged);
        assert_eq!(synced(&merged, &unmerged(2)), "left merged right");
    }

    #[test]
    fn two_unmerges_of_one_version_do_not_drop_each_other() {
        let mut both = unmerged(2);
        both.sync(unmerged(3));
        assert_eq!(synced(&both, &unmerged(2)), "left left right right");
    }

    #[test]
    fn stand_in_for_a_stand_in_goes_with_the_first_original() {
        let twice = undone(unmerged(2), 2, 3);
        assert_eq!(synced(&twice, &unmerged(2)), "left right");
        for local in [wrong(), unmerged(2), twice.clone()] {
            let deleted = written(local, &wrong().context(), 4, Version::tombstone(0));
            assert_eq!(synced(&deleted, &twice), "");
        }
    }

    #[test]
    fn only_the_stand_ins_of_what_the_client_has_seen_are_replaced() {
        let two_wrong = written(wrong(), &Context::default(), 5, value("wrong too"));
        let unmerged = undone(undone(two_wrong, 1, 2), 5, 6);
        let deleted = written(
            unmerged.clone(),
            &wrong().context(),
            3,
            Version::tombstone(0),
        );
        assert_eq!(synced(&deleted, &unmerged), "left right");
    }

    #[test]
    fn notes_mean_nothing_on_a_version_of_another_actor() {
        let copy = unmerged(2).values().next().expect("a value").clone();
        let copied = written(wrong(), &wrong().context(), 3, copy);
        assert_eq!(copied.replaced_by(&wrong().context()), wrong().context());
    }
}
