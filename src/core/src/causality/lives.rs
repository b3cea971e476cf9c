//! Lets the delete of a typed key beat the operations that were concurrent with it (`docs/design.md#deletes-of-typed-keys`).
//!
//! Each operation stores the whole state again, so a tombstone's context cannot cover it. Instead, each version has a mark that names the
//! write which created its key, and numbers the key's lives since then. A delete raises that number, and later versions take it over.
//!
//! Invariant: which states have ended follows from the stored versions alone. The names of the marks are stored, and must not change.

use super::context::Context;
use super::dot::{Actor, Dot};
use super::marks::RESERVED;
use super::object::Object;
use super::version::Version;
use crate::codec::Writer;
use crate::limits::writes::{LIFE_MARKS_MAX, MARKS_MAX, WRITER_MARKS_MIN};
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The four highest bits of a mark's epoch are its kind, and the others a hash.
const KIND_SHIFT: u32 = 60;
/// The hash is that of the dot which created the key, and the counter is the number of the life.
const LIFE: u64 = 2;
/// The first write of the present life: the hash of its actor, and its counter.
const FIRST_WRITE: u64 = 3;
/// The lowest epoch of a mark for writes that a delete has seen. The lives that they began have ended. The lower
/// bits are those of the actor's mark as a first write.
const DELETED_UP_TO: u64 = 1 << (KIND_SHIFT - 1);
/// Stands in for the mark of a value that was stored without one.
const UNMARKED: Dot = Dot {
    actor: Actor {
        incarnation: RESERVED,
        epoch: LIFE << KIND_SHIFT,
    },
    counter: 1,
};

/// What a write does to the life of a typed key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LifeStep {
    /// The key has no live value.
    Begin,
    Continue,
    End,
}

impl Object {
    /// Returns the test of whether one of its values belongs to a life that a delete has ended.
    pub fn ended_lives(&self) -> impl Fn(&Version) -> bool + use<> {
        let mut highest = BTreeMap::<Actor, u64>::new();
        for mark in self.versions().flat_map(|(_, version)| version.marks()) {
            let counter = highest.entry(mark.actor).or_default();
            *counter = mark.counter.max(*counter);
        }
        move |value| {
            let is_outnumbered = |own: Dot| highest.get(&own.actor) > Some(&own.counter);
            let is_deleted = |own: Dot| highest.get(&own.actor) >= Some(&own.counter);
            lives(value).any(is_outnumbered)
                || of_kind(value, FIRST_WRITE)
                    .map(deleted_up_to)
                    .any(is_deleted)
        }
    }

    /// Its values, without those whose life a delete has ended.
    pub fn unended_values(&self) -> impl Iterator<Item = &Version> {
        let has_ended = self.ended_lives();
        self.values().filter(move |value| !has_ended(value))
    }

    pub fn has_life_marks(&self) -> bool {
        let mut versions = self.versions();
        versions.any(|(_, version)| of_kind(version, LIFE).next().is_some())
    }

    /// Widens the context of a delete to the later states of the lives that it has seen.
    pub fn cover_lives_seen(&self, context: &mut Context) {
        let seen = Vec::from_iter(
            context
                .clock()
                .map(|(actor, counter)| first_write(Dot { actor, counter })),
        );
        for (dot, version) in self.versions() {
            let is_seen = of_kind(version, FIRST_WRITE).any(|first| {
                seen.iter()
                    .any(|seen| seen.actor == first.actor && seen.counter >= first.counter)
            });
            if is_seen {
                context.cover(dot);
            }
        }
    }

    /// The marks for the version that will be stored under `dot` with this context, the most important first.
    pub fn next_lives(
        &self,
        step: LifeStep,
        dot: Dot,
        context: &Context,
        wall_ms: u64,
    ) -> Vec<Dot> {
        let has_ended = self.ended_lives();
        let is_current = |version: &Version| !version.is_tombstone() && !has_ended(version);
        let mut versions = Vec::from_iter(self.versions());
        // If not all marks fit, those of the oldest creation stay. Most callers have seen that one.
        let since_ms = |version: &Version| version.trail.as_ref().map(|it| it.since_ms());
        versions.sort_by_cached_key(|(_, version)| (!is_current(version), since_ms(version)));
        let mut marks = Vec::<Dot>::new();
        let mut deleted = Vec::new();
        for (own, version) in &versions {
            let ends = step == LifeStep::End
                && is_current(version)
                && version.is_live(wall_ms)
                && context.covers(*own);
            for mut life in lives(version).filter(|it| step != LifeStep::Begin || *it != UNMARKED) {
                life.counter = life.counter.saturating_add(ends.into());
                raise(&mut marks, life);
            }
            // A state that merges many creations may have room only for their first writes.
            deleted.extend(of_kind(version, FIRST_WRITE).filter(|_| ends));
        }
        if marks.is_empty() && step != LifeStep::End {
            let actor = name(LIFE, |writer| dot.encode(writer));
            marks.push(Dot { actor, counter: 1 });
        }
        let mut firsts = Vec::new();
        for (own, version) in versions.iter().filter(|(_, it)| is_current(it)) {
            let mut known = of_kind(version, FIRST_WRITE).peekable();
            let unmarked = known.peek().is_none().then(|| first_write(*own));
            firsts.extend(known.chain(unmarked));
        }
        match step {
            LifeStep::Continue if !firsts.is_empty() => {}
            LifeStep::Continue | LifeStep::Begin => firsts = vec![first_write(dot)],
            LifeStep::End => firsts.clear(),
        }
        for first in firsts {
            if !marks.contains(&first) {
                let known = marks.iter().filter(|it| is_of_kind(it, FIRST_WRITE));
                marks.insert(1 + known.count(), first);
            }
        }
        let unknown = context
            .clock()
            .filter(|(actor, count)| step == LifeStep::End && self.count_of(*actor) < *count);
        deleted.extend(unknown.map(|(actor, counter)| first_write(Dot { actor, counter })));
        let deleted = deleted.into_iter().map(deleted_up_to);
        let earlier = versions.iter().flat_map(|(_, it)| it.marks()).copied();
        for mark in deleted.chain(earlier.filter(is_deleted_up_to)) {
            raise(&mut marks, mark);
        }
        marks.truncate(LIFE_MARKS_MAX);
        marks
    }
}

impl Version {
    /// Takes as many of the marks from [`Object::next_lives`] as leave room for a few writers and so many ordinals, and at least one.
    pub fn note_lives(&mut self, lives: &[Dot], ordinals: usize) {
        if lives.is_empty() {
            return;
        }
        let marks = &mut Arc::make_mut(self.trail.get_or_insert_default()).marks;
        marks.retain(|it| {
            !is_of_kind(it, LIFE) && !is_of_kind(it, FIRST_WRITE) && !is_deleted_up_to(it)
        });
        let reserved = marks
            .iter()
            .filter(|mark| mark.actor.incarnation == RESERVED);
        let needed = marks.len().min(reserved.count() + WRITER_MARKS_MIN);
        let room = MARKS_MAX.saturating_sub(needed + ordinals).max(1);
        marks.splice(..0, lives.iter().copied().take(room));
        marks.truncate(MARKS_MAX);
    }
}

fn lives(version: &Version) -> impl Iterator<Item = Dot> {
    let is_unmarked = !version.is_tombstone() && of_kind(version, LIFE).next().is_none();
    of_kind(version, LIFE).chain(is_unmarked.then_some(UNMARKED))
}

fn of_kind(version: &Version, kind: u64) -> impl Iterator<Item = Dot> {
    let marks = version.marks().iter().copied();
    marks.filter(move |mark| is_of_kind(mark, kind))
}

fn is_of_kind(mark: &Dot, kind: u64) -> bool {
    mark.actor.incarnation == RESERVED && mark.actor.epoch >> KIND_SHIFT == kind
}

/// Adds a mark, or keeps the higher of two with its name.
fn raise(marks: &mut Vec<Dot>, mark: Dot) {
    match marks.iter_mut().find(|known| known.actor == mark.actor) {
        Some(known) => *known = mark.max(*known),
        None => marks.push(mark),
    }
}

fn deleted_up_to(mut first_write: Dot) -> Dot {
    first_write.actor.epoch = DELETED_UP_TO | (first_write.actor.epoch % DELETED_UP_TO);
    first_write
}

fn is_deleted_up_to(mark: &Dot) -> bool {
    mark.actor.incarnation == RESERVED && mark.actor.epoch / DELETED_UP_TO == 1
}

fn first_write(dot: Dot) -> Dot {
    Dot {
        actor: name(FIRST_WRITE, |writer| dot.actor.encode(writer)),
        ..dot
    }
}

fn name(kind: u64, write: impl FnOnce(&mut Writer)) -> Actor {
    let mut writer = Writer::default();
    write(&mut writer);
    Actor {
        incarnation: RESERVED,
        epoch: kind << KIND_SHIFT | xxh3_64(writer.as_slice()) >> (u64::BITS - KIND_SHIFT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{ActorSource, Incarnation};
    use LifeStep::{Begin, Continue, End};

    /// The object after these writes of one node, each of which replaces all that the node has.
    fn after(object: &Object, node: u64, steps: &[LifeStep]) -> Object {
        let actor = ActorSource::new(Incarnation(node)).fresh();
        let mut object = object.clone();
        for step in steps {
            let counter = object.count_of(actor) + 1;
            let context = object.context();
            let mut version = match step {
                End => Version::tombstone(0),
                _ => Version::value(node.to_string(), 0),
            };
            version.note_lives(
                &object.next_lives(*step, Dot { actor, counter }, &context, 0),
                0,
            );
            object.discard(&context);
            object.event(actor, version);
        }
        object
    }

    /// The nodes whose states are left when both objects meet.
    fn left(mut one: Object, other: Object) -> Vec<String> {
        one.sync(other);
        let values = one.unended_values().filter_map(Version::bytes);
        Vec::from_iter(values.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
    }

    #[test]
    fn delete_beats_a_concurrent_operation_however_many_lives_follow() {
        let marked = after(&Object::default(), 9, &[Begin]);
        let mut unmarked = Object::default();
        unmarked.event(
            ActorSource::new(Incarnation(9)).fresh(),
            Version::value("9", 0),
        );
        for start in [marked, unmarked] {
            let touched = after(&start, 2, &[Continue]);
            let meet = |steps: &[LifeStep]| left(after(&start, 1, steps), touched.clone());
            assert_eq!(meet(&[Continue]), ["1", "2"]);
            assert!(meet(&[End]).is_empty());
            assert_eq!(meet(&[End, Begin]), ["1"]);
            assert_eq!(meet(&[End, Begin, End, End, Begin, Continue]), ["1"]);
        }
    }

    #[test]
    fn key_that_a_node_has_created_from_nothing_holds_beside_a_tombstone() {
        let nothing = Object::default();
        let deleted = after(&nothing, 1, &[Begin, End]);
        assert_eq!(left(deleted, after(&nothing, 2, &[Begin])), ["2"]);
    }

    #[test]
    fn context_covers_later_states_of_its_own_life_only() {
        let read = after(&Object::default(), 1, &[Begin]);
        for (steps, is_covered) in [(&[Continue, Continue], true), (&[End, Begin], false)] {
            let object = after(&read, 2, steps);
            let mut context = read.context();
            object.cover_lives_seen(&mut context);
            assert_eq!(context == object.context(), is_covered);
        }
    }

    #[test]
    fn delete_of_any_of_four_creations_ends_the_state_that_merges_them() {
        let created = [1, 2, 3, 4].map(|node| after(&Object::default(), node, &[Begin]));
        let mut all = Object::default();
        created.iter().for_each(|one| all.sync(one.clone()));
        let merged = after(&all, 5, &[Continue, Continue]);
        for read in created {
            let mut context = read.context();
            merged.cover_lives_seen(&mut context);
            assert!(merged.versions().all(|(dot, _)| context.covers(dot)));
            assert_eq!(left(after(&read, 6, &[End, Begin]), merged.clone()), ["6"]);
        }
    }

    #[test]
    fn delete_ends_the_life_that_its_client_has_seen_although_its_node_has_not() {
        let read = after(&Object::default(), 1, &[Begin]);
        let touched = after(&read, 2, &[Continue]);
        let actor = ActorSource::new(Incarnation(3)).fresh();
        let mut deleted = Object::default();
        let lives = deleted.next_lives(End, Dot { actor, counter: 1 }, &read.context(), 0);
        assert_eq!(lives[0].actor.epoch, 749426879044004419);
        let mut tombstone = Version::tombstone(0);
        tombstone.note_lives(&lives, 0);
        deleted.discard(&read.context());
        deleted.event(actor, tombstone);
        assert!(left(deleted.clone(), touched.clone()).is_empty());
        assert_eq!(left(after(&deleted, 4, &[Begin, Continue]), touched), ["4"]);
    }

    #[test]
    fn stored_marks_keep_their_names() {
        let object = after(&Object::default(), 1, &[Begin]);
        let marks = object.values().flat_map(Version::marks);
        let marks = Vec::from_iter(marks.map(|mark| (mark.actor.epoch, mark.counter)));
        assert_eq!(marks, [(2355908356757086166, 1), (3631730640561121859, 1)]);
    }
}
