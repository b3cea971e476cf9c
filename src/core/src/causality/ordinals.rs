//! The place of a guarded write in the order of its key (`docs/design-votes.md`).
//!
//! The number is a mark of the write's version, and every later version takes it over. So it reaches each node that the key reaches.
//!
//! Invariant: the names of the marks are stored, and must not change (`docs/formats.md#the-trail-of-a-version`).

use super::dot::{Actor, Dot};
use super::marks::RESERVED;
use super::object::Object;
use super::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::votes::ORDERS_MAX;
use crate::limits::writes::MARKS_MAX;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The two highest bits of a zone's mark. `notes` has the other kinds.
const OF_ZONE: u64 = 3 << 62;

/// The writes of a key that one set of voters decides: all of them, or under a local quorum those of one zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VoteOrder(u64);

impl VoteOrder {
    pub const GLOBAL: Self = Self(3);

    pub fn of_zone(zone: &str) -> Self {
        Self(xxh3_64(zone.as_bytes()) | OF_ZONE)
    }

    pub fn encode(self, writer: &mut Writer) {
        writer.number(self.0);
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Self::named(reader.number()?).ok_or(DecodeError::Malformed("the order of a vote"))
    }

    fn named(epoch: u64) -> Option<Self> {
        (epoch == Self::GLOBAL.0 || epoch & OF_ZONE == OF_ZONE).then_some(Self(epoch))
    }

    fn of_mark(mark: &Dot) -> Option<Self> {
        Self::named(mark.actor.epoch).filter(|_| mark.actor.incarnation == RESERVED)
    }

    fn mark(self, counter: u64) -> Dot {
        let actor = Actor {
            incarnation: RESERVED,
            epoch: self.0,
        };
        Dot { actor, counter }
    }
}

impl Object {
    /// The number of the latest guarded write that is known here; 0 if there is none.
    pub fn ordinal(&self, order: VoteOrder) -> u64 {
        let ordinals = self.versions().map(|(_, version)| version.ordinal(order));
        ordinals.max().unwrap_or(0)
    }

    /// The marks for the next version, which is a guarded write if it has an order.
    pub fn next_ordinals(&self, own: Option<VoteOrder>) -> Vec<Dot> {
        let marks = self.versions().flat_map(|(_, version)| version.marks());
        let mut next = Vec::new();
        for order in own.into_iter().chain(marks.filter_map(VoteOrder::of_mark)) {
            let step = u64::from(Some(order) == own);
            let mark = order.mark(self.ordinal(order).saturating_add(step));
            if next.len() < ORDERS_MAX && !next.contains(&mark) {
                next.push(mark);
            }
        }
        next
    }
}

impl Version {
    /// The number of the latest guarded write that its coordinator knew of, which may be this one.
    pub fn ordinal(&self, order: VoteOrder) -> u64 {
        let mut marks = self.marks().iter();
        let mark = marks.find(|mark| VoteOrder::of_mark(mark) == Some(order));
        mark.map_or(0, |mark| mark.counter)
    }

    /// Takes the marks from [`Object::next_ordinals`]. If there is no room, a noted context or the last writers give way.
    pub fn note_ordinals(&mut self, ordinals: &[Dot]) {
        if ordinals.is_empty() {
            return;
        }
        if self.marks().len() + ordinals.len() > MARKS_MAX {
            self.forget_noted_context();
        }
        let marks = &mut Arc::make_mut(self.trail.get_or_insert_default()).marks;
        marks.retain(|mark| VoteOrder::of_mark(mark).is_none());
        marks.splice(..0, ordinals.iter().copied());
        marks.truncate(MARKS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::context::Context;
    use crate::causality::dot::{ActorSource, Incarnation};

    #[test]
    fn later_versions_keep_the_number_of_each_order() {
        let mut actors = ActorSource::new(Incarnation(1));
        let global = VoteOrder::GLOBAL;
        let zone = VoteOrder::of_zone("north");
        let mut object = Object::default();
        for order in [Some(global), Some(zone), None, Some(global), None] {
            let mut version = Version::tombstone(0);
            version.note_ordinals(&object.next_ordinals(order));
            object.discard(&object.context());
            object.event(actors.fresh(), version);
        }
        assert_eq!([global, zone].map(|it| object.ordinal(it)), [2, 1]);
    }

    #[test]
    fn noted_context_gives_way_whole() {
        let mut actors = ActorSource::new(Incarnation(1));
        let mut version = Version::value("v", 0);
        let clock = (1..MARKS_MAX).map(|_| (actors.fresh(), 1));
        version.note_context(&Context::from_clock(clock));
        assert_eq!(version.marks().len(), MARKS_MAX);
        version.note_ordinals(&[VoteOrder::GLOBAL.mark(7)]);
        assert_eq!(version.marks(), [VoteOrder::GLOBAL.mark(7)]);
    }
}
