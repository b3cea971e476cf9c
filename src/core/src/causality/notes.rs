//! Dots that a version notes about itself: the context of its put, or the versions that it stands in for.
//!
//! A note is a mark with the reserved incarnation, so that no merge takes it over. Its epoch is a hash of
//! the dot's actor, with the kind of note in the two highest bits. So a note can be compared with a dot, but not turned back into one.
//!
//! Invariant: the hashes are stored, and must not change (`docs/formats.md#the-trail-of-a-version`).

use super::context::Context;
use super::dot::{Actor, Dot};
use super::marks::RESERVED;
use super::version::Version;
use crate::codec::Writer;
use crate::limits::writes::MARKS_MAX;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

const KIND_SHIFT: u32 = 62;
const SEEN: u64 = 1;
const ORIGINAL: u64 = 2;
/// Says that the whole context is noted, which may be empty.
const HAS_CONTEXT: Dot = Dot {
    actor: Actor {
        incarnation: RESERVED,
        epoch: 2,
    },
    counter: 1,
};

impl Version {
    /// Notes the context of the client's put that this is, unless that has too many actors.
    pub fn note_context(&mut self, context: &Context) {
        if self.marks().len() + context.clock().count() < MARKS_MAX {
            let seen = context.clock().map(|(actor, counter)| Dot {
                actor: name(SEEN, &[actor]),
                counter,
            });
            self.marks_mut()
                .extend([HAS_CONTEXT].into_iter().chain(seen));
        }
    }

    pub fn has_noted_context(&self) -> bool {
        self.marks().contains(&HAS_CONTEXT)
    }

    pub(super) fn forget_noted_context(&mut self) {
        let is_note = |mark: &Dot| {
            mark.actor.incarnation == RESERVED && mark.actor.epoch >> KIND_SHIFT == SEEN
        };
        self.marks_mut()
            .retain(|mark| *mark != HAS_CONTEXT && !is_note(mark));
    }

    /// Whether its noted context covers a dot.
    pub fn has_seen(&self, dot: Dot) -> bool {
        self.noted(name(SEEN, &[dot.actor]))
            .any(|counter| counter >= dot.counter)
    }

    /// Notes the versions that this one stands in for, as far as there is room. It will be stored under `own`; on a version of another
    /// actor, these notes mean nothing.
    pub fn note_originals(&mut self, own: Actor, originals: &[Dot]) {
        let room = MARKS_MAX.saturating_sub(self.marks().len());
        for original in originals.iter().take(room) {
            self.marks_mut().push(Dot {
                actor: name(ORIGINAL, &[own, original.actor]),
                counter: original.counter,
            });
        }
    }

    pub fn is_stand_in(&self) -> bool {
        let mut names = self.marks().iter().map(|mark| mark.actor);
        names.any(|name| name.incarnation == RESERVED && name.epoch >> KIND_SHIFT == ORIGINAL)
    }

    /// The versions that it stands in for, as far as they are within a clock.
    pub fn originals(&self, own: Actor, within: &Context) -> Vec<Dot> {
        let of_actor = |(actor, count)| {
            let counters = self.noted(name(ORIGINAL, &[own, actor]));
            counters
                .filter(move |counter| *counter <= count)
                .map(move |counter| Dot { actor, counter })
        };
        within.clock().flat_map(of_actor).collect()
    }

    fn noted(&self, name: Actor) -> impl Iterator<Item = u64> {
        let marks = self.marks().iter().filter(move |mark| mark.actor == name);
        marks.map(|mark| mark.counter)
    }

    fn marks_mut(&mut self) -> &mut Vec<Dot> {
        &mut Arc::make_mut(self.trail.get_or_insert_default()).marks
    }
}

fn name(kind: u64, actors: &[Actor]) -> Actor {
    let mut writer = Writer::default();
    actors.iter().for_each(|actor| actor.encode(&mut writer));
    Actor {
        incarnation: RESERVED,
        epoch: kind << KIND_SHIFT | xxh3_64(writer.as_slice()) >> (u64::BITS - KIND_SHIFT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::Incarnation;
    use crate::codec::Reader;

    fn dot(incarnation: u64, counter: u64) -> Dot {
        let actor = Actor {
            incarnation: Incarnation(incarnation),
            epoch: 9,
        };
        Dot { actor, counter }
    }

    fn clock(dots: &[Dot]) -> Context {
        Context::from_clock(dots.iter().map(|dot| (dot.actor, dot.counter)))
    }

    #[test]
    fn stored_notes_stay_as_they_are() {
        const STORED: &[u8] = b"\x10\x07\0\0\x01\x34\x03\0\0\0\0\0\0\0\0\x02\x01\0\0\0\0\0\0\0\0\xe0\x9a\x97\xd6\xec\xfd\xee\xd6\x5a\x03\0\0\0\0\0\0\0\0\xc8\xad\xd5\x8e\xb6\x87\x9b\xaf\x83\x01\x05\0\0";
        let own = dot(7, 1).actor;
        let mut version = Version::value("4", 7);
        version.note_context(&clock(&[dot(1, 3)]));
        version.note_originals(own, &[dot(2, 5)]);
        let mut writer = Writer::default();
        version.encode(&mut writer);
        assert_eq!(writer.finish(), STORED);

        let read = Version::decode(&mut Reader::new(STORED.into())).expect("a version");
        assert!(read.has_noted_context() && read.has_seen(dot(1, 3)));
        assert!(!read.has_seen(dot(1, 4)) && !read.has_seen(dot(2, 5)));
        assert_eq!(
            read.originals(own, &clock(&[dot(1, 9), dot(2, 6)])),
            [dot(2, 5)]
        );
        assert_eq!(read.originals(own, &clock(&[dot(2, 4)])), []);
    }

    #[test]
    fn context_is_noted_in_full_or_not_at_all() {
        for actors in [0, MARKS_MAX - 1, MARKS_MAX] {
            let dots = Vec::from_iter((1..=actors as u64).map(|actor| dot(actor, 1)));
            let mut version = Version::value("v", 0);
            version.note_context(&clock(&dots));
            assert_eq!(version.has_noted_context(), actors < MARKS_MAX);
            assert!(version.marks().len() <= MARKS_MAX);
        }
    }
}
