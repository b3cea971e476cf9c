//! The names of saves, and sets of them.

use std::collections::{BTreeMap, BTreeSet};

/// Whoever counts saves. Each of its saves is made on a document that has all its earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SaveActor(pub u64, pub u64);

/// One save: the `counter`-th of its actor, counting from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SaveDot {
    pub actor: SaveActor,
    pub counter: u64,
}

/// The saves that a writer or a document knows of.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SeenSaves {
    /// All saves of an actor up to a count.
    pub clock: BTreeMap<SaveActor, u64>,
    /// A writer's own saves, whose neighbours it has not seen.
    pub dots: BTreeSet<SaveDot>,
}

impl SeenSaves {
    pub fn covers(&self, dot: SaveDot) -> bool {
        dot.counter <= self.count_of(dot.actor) || self.dots.contains(&dot)
    }

    pub fn includes(&self, other: &SeenSaves) -> bool {
        other
            .clock
            .iter()
            .all(|(actor, count)| *count <= self.count_of(*actor))
            && other.dots.iter().all(|dot| self.covers(*dot))
    }

    /// Covers this save too, and no other.
    pub fn insert(&mut self, dot: SaveDot) {
        if dot.counter.checked_sub(1) == Some(self.count_of(dot.actor)) {
            self.advance(dot);
        } else if !self.covers(dot) {
            self.dots.insert(dot);
        }
    }

    /// Covers this save too, and the earlier ones of its actor.
    pub(crate) fn advance(&mut self, dot: SaveDot) {
        self.clock
            .insert(dot.actor, dot.counter.max(self.count_of(dot.actor)));
    }

    /// Covers neither this save nor a later one of its actor.
    pub(crate) fn end_before(&mut self, dot: SaveDot) {
        if let Some(count) = self.clock.get_mut(&dot.actor) {
            *count = dot.counter.saturating_sub(1).min(*count);
        }
        (self.dots).retain(|own| own.actor != dot.actor || own.counter < dot.counter);
    }

    /// Covers only what `other` covers too.
    pub(crate) fn restrict_to(&mut self, other: &Self) {
        for (actor, count) in &mut self.clock {
            *count = other.count_of(*actor).min(*count);
        }
        self.dots.retain(|dot| other.covers(*dot));
    }

    /// Forgets the actors of which `known` has no save.
    pub fn keep_actors_of(&mut self, known: &Self) {
        self.clock.retain(|actor, _| known.count_of(*actor) > 0);
        self.dots.retain(|dot| known.count_of(dot.actor) > 0);
    }

    pub(crate) fn count_of(&self, actor: SaveActor) -> u64 {
        self.clock.get(&actor).copied().unwrap_or(0)
    }
}
