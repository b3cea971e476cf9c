//! The stamps that a version carries in a bucket that merges edits (`docs/design-edits.md`).
//!
//! `rejoin_edits` says what they mean.

use super::context::Context;
use super::dot::{Actor, Dot, Incarnation};
use bytes::Bytes;
use rejoin_edits::{Damaged, SeenSaves, Summary};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamps {
    bytes: Bytes,
    summary: Summary,
}

impl Stamps {
    /// Reads only the summary.
    pub fn new(bytes: Bytes) -> Result<Self, Damaged> {
        Ok(Self {
            summary: Summary::read(&bytes)?,
            bytes,
        })
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Whether a field had concurrent values, and no rule had decided them, when it was stored.
    pub fn is_open(&self) -> bool {
        self.summary.has_conflict && self.summary.decided_by.is_none()
    }

    pub fn actors(&self) -> impl Iterator<Item = Actor> {
        self.summary.actors.iter().map(|actor| (*actor).into())
    }
}

impl From<rejoin_edits::SaveActor> for Actor {
    fn from(actor: rejoin_edits::SaveActor) -> Self {
        Self {
            incarnation: Incarnation(actor.0),
            epoch: actor.1,
        }
    }
}

impl From<Actor> for rejoin_edits::SaveActor {
    fn from(actor: Actor) -> Self {
        Self(actor.incarnation.0, actor.epoch)
    }
}

impl From<Dot> for rejoin_edits::SaveDot {
    fn from(dot: Dot) -> Self {
        Self {
            actor: dot.actor.into(),
            counter: dot.counter,
        }
    }
}

impl From<&Context> for SeenSaves {
    fn from(context: &Context) -> Self {
        Self {
            clock: context
                .clock()
                .map(|(actor, count)| (actor.into(), count))
                .collect(),
            dots: context.own_saves.iter().map(|dot| (*dot).into()).collect(),
        }
    }
}

impl From<SeenSaves> for Context {
    fn from(seen: SeenSaves) -> Self {
        let mut context = Self::from_clock(
            seen.clock
                .into_iter()
                .map(|(actor, count)| (actor.into(), count)),
        );
        context.own_saves = seen
            .dots
            .into_iter()
            .map(|dot| Dot {
                actor: dot.actor.into(),
                counter: dot.counter,
            })
            .collect();
        context
    }
}
