//! Which attempts of a history must have seen which, and which cannot have. Attempts are named by their index.

use super::combination::{Feature, Quorums};
use super::history::{Attempt, History};
use super::request::Action;
use std::ops::{Index, Range};

pub struct Order<'a> {
    pub history: &'a History,
    /// The operations and puts that may have been stored.
    pub updates: Vec<usize>,
    pub deletes: Vec<usize>,
    must: Vec<Vec<bool>>,
    may: Vec<Vec<bool>>,
}

impl<'a> Order<'a> {
    pub fn new(history: &'a History) -> Self {
        let attempts = &history.attempts;
        let table = |test: fn(&History, &Attempt, &Attempt) -> bool| {
            let row = |later| {
                attempts
                    .iter()
                    .map(|earlier| test(history, later, earlier))
                    .collect()
            };
            attempts.iter().map(row).collect()
        };
        let stored = (0..attempts.len()).filter(|index| attempts[*index].may_have_effect());
        Self {
            history,
            updates: stored
                .clone()
                .filter(|index| attempts[*index].request.is_update())
                .collect(),
            deletes: stored
                .filter(|index| attempts[*index].request.is_delete())
                .collect(),
            must: table(must_see),
            may: table(may_see),
        }
    }

    pub fn all(&self) -> Range<usize> {
        0..self.history.attempts.len()
    }

    /// Whether `later` has seen whatever `earlier` stored.
    pub fn must_see(&self, later: usize, earlier: usize) -> bool {
        self.must[later][earlier]
    }

    pub fn may_see(&self, later: usize, earlier: usize) -> bool {
        self.may[later][earlier]
    }

    /// The attempts of the same call that may have been stored.
    pub fn copies(&self, attempt: usize) -> impl Iterator<Item = usize> {
        let call = self[attempt].request.call;
        self.updates
            .iter()
            .copied()
            .filter(move |other| self[*other].request.call == call)
    }

    /// Whether all attempts of its call are one operation, wherever they arrive.
    pub fn is_exact(&self, attempt: usize) -> bool {
        let request = &self[attempt].request;
        request.action == Action::Put
            || (request.has_id && self.history.combination.has(Feature::Exact))
    }

    /// Whether `reader` may see an update that is concurrent with `write`, and so has the state from before it.
    pub fn may_bypass(&self, reader: usize, write: usize) -> bool {
        self.updates.iter().any(|&other| {
            other != write
                && self.may_see(reader, other)
                && !self.must_see(other, write)
                && !self.must_see(write, other)
        })
    }

    /// The deletes that `reader` may see, and that may have seen an update. That of a typed key also beats a concurrent one.
    pub fn deletes_of(&self, update: usize, reader: usize) -> impl Iterator<Item = usize> {
        let is_between = move |delete: &usize| {
            let may_reach = if self.history.combination.is_typed() {
                !self.must_see(update, *delete)
            } else {
                self.may_see(*delete, update)
            };
            *delete != reader && may_reach && self.may_see(reader, *delete)
        };
        self.deletes.iter().copied().filter(is_between)
    }

    /// Whether one write has created the key, and all other updates have seen it.
    pub fn has_one_origin(&self) -> bool {
        self.updates
            .split_first()
            .is_some_and(|(first, others)| others.iter().all(|other| self.must_see(*other, *first)))
    }

    /// Whether all owners are up during a read, and have settled since the last write.
    pub fn is_at_rest(&self, read: usize) -> bool {
        let writes = self.updates.iter().chain(&self.deletes);
        let written_ms = writes.map(|write| self[*write].time.end).max().unwrap_or(0);
        let quiet = written_ms..self[read].time.start;
        is_in_calm(self.history, &self[read])
            && self
                .history
                .settlings
                .iter()
                .any(|settling| is_within(settling, &quiet))
    }

    /// Whether an attempt has ended before any fault began.
    pub fn is_in_calm(&self, attempt: usize) -> bool {
        let time = &self[attempt].time;
        let mut calms = self.history.calms.iter();
        calms.any(|calm| is_within(time, calm) && time.end < calm.end)
    }

    /// Whether all owners are up during a read, and have settled since this write.
    pub fn is_settled_for(&self, read: usize, write: usize) -> bool {
        let between = self[write].time.end..self[read].time.start;
        let mut settlings = self.history.settlings.iter();
        self.is_in_calm(read) && settlings.any(|settling| is_within(settling, &between))
    }

    /// Whether one node has coordinated both, one after the other.
    pub fn is_serial(&self, one: usize, other: usize) -> bool {
        self.history.combination.is_typed() && is_calm(self.history, &self[one], &self[other])
    }
}

impl Index<usize> for Order<'_> {
    type Output = Attempt;

    fn index(&self, index: usize) -> &Attempt {
        &self.history.attempts[index]
    }
}

fn must_see(history: &History, later: &Attempt, earlier: &Attempt) -> bool {
    // Where two read quorums need not overlap, a lagging owner can set a copy back, and only that owner's journal corrects it.
    if later.request.action == Action::Follow
        && matches!(history.combination.quorums, Quorums::One | Quorums::OwnZone)
        && !(history.is_timely && is_in_calm(history, later))
    {
        return false;
    }
    let between = earlier.time.end..later.time.start;
    let asks_primary = history.combination.quorums == Quorums::Strict
        || is_in_calm(history, later)
        || (history.keeps_replicas && later.reply().is_some_and(|reply| reply.is_from_primary));
    if asks_primary
        && history
            .settlings
            .iter()
            .any(|settling| is_within(settling, &between))
    {
        return true;
    }
    let is_write = later.request.is_update() || later.request.is_delete();
    let overlaps = match history.combination.quorums {
        Quorums::Strict if history.keeps_replicas => true,
        Quorums::One if !(is_write && history.combination.is_typed()) => false,
        _ => is_calm(history, later, earlier),
    };
    overlaps && earlier.reply().is_some() && !between.is_empty()
}

fn may_see(history: &History, later: &Attempt, earlier: &Attempt) -> bool {
    let separates = |(cut, sides): &(Range<u64>, Vec<bool>)| {
        let nodes = later.node.zip(earlier.node);
        nodes.is_some_and(|(one, other)| sides[one] != sides[other])
            && is_within(&later.time, cut)
            && is_within(&earlier.time, cut)
    };
    // A client can carry a context or a copy across a partition.
    earlier.time.start <= later.time.end
        && (later.context.is_some()
            || later.request.action == Action::Follow
            || !history.cuts.iter().any(separates))
}

/// With local quorums, each zone has a coordinator of its own.
fn is_calm(history: &History, one: &Attempt, other: &Attempt) -> bool {
    history.is_timely
        && history.combination.quorums != Quorums::OwnZone
        && history
            .calms
            .iter()
            .any(|calm| is_within(&one.time, calm) && is_within(&other.time, calm))
}

fn is_in_calm(history: &History, attempt: &Attempt) -> bool {
    history
        .calms
        .iter()
        .any(|calm| is_within(&attempt.time, calm))
}

fn is_within(inner: &Range<u64>, outer: &Range<u64>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}
