//! A shard that lets go of what everybody is done with: as steward, as witness and as owner (law 9).
//!
//! Not in the paper. Carries out the steps of `repair::tombstone_gc`, and answers those of others.
//!
//! Invariant: nobody vouches for a key of which it has a hint, a put on its way, or a copy that differs, nor while it
//! sees the owners change, nor while somebody is given up without a majority.

use super::background::Swept;
use super::effect::Effect;
use super::message::Message;
use super::request_table::Conversation;
use super::router::Machine;
use crate::names::{Key, NodeId, Ticket};
use crate::repair::admission::WorkKind;
use crate::repair::hints::Arming;
use crate::repair::inquiry::{TreeAnswer, TreeQuery};
use crate::repair::tombstone_gc::{ReapBatch, Reaping};
use crate::replica::storage::Storage;
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use std::collections::BTreeSet;

/// Questions about removal are about a partition as a whole.
const ANY_NUMBER_OF_COPIES: u8 = 1;

impl<S: Storage> Machine<S> {
    /// How removal has fared.
    pub fn reaping(&self) -> Reaping {
        self.background.reaper.status()
    }

    /// Walks over the partitions of which this node is the steward, from now on.
    pub(super) fn begin_walk(&mut self) {
        let (me, placement) = (&self.me, &self.view.placement);
        let background = &mut self.background;
        let share = background.share();
        let all = placement.partitions().all();
        let mine = all.filter(|partition| {
            let holders = placement.holders(*partition);
            let is_time = placement.may_reap() && placement.is_complete();
            share.holds(*partition) && is_time && holders.first() == Some(me)
        });
        background.reaper.begin(self.requests.now.monotonic, mine);
    }

    /// A bounded piece of the walk, and what has waited for its time.
    pub(super) fn reap(&mut self, effects: &mut Vec<Effect>) -> Swept {
        let now = self.requests.now.monotonic;
        let change = self.view.placement.change();
        self.replicas.vouches().set_change(change);
        self.background.reaper.set_change(change);
        self.background.reaper.on_time(now);
        while let Some(batch) = self.background.reaper.rested(now) {
            self.ask_everybody(batch, self.background.reaper.horizon_ms(), effects);
        }
        if self.background.reaper.is_due(now) {
            self.begin_walk();
        }
        self.look_for_tombstones(effects)
    }

    fn look_for_tombstones(&mut self, effects: &mut Vec<Effect>) -> Swept {
        let background = &mut self.background;
        let Some((partition, from)) = background.reaper.place() else {
            return Swept::Nothing;
        };
        if !background
            .admission
            .permit(self.requests.now.monotonic, WorkKind::Removal)
        {
            return Swept::Held;
        }
        // What cannot be read now is passed over; the next walk comes by again.
        let wall_ms = self.requests.now.wall_ms;
        let survey = self.replicas.survey(partition, from, wall_ms);
        let survey = survey.unwrap_or_default();
        background.reaper.on_looked(survey.next);
        // Apart, so that a clock that differs holds up what has expired, and no delete.
        let batches = [(survey.found, 0), (survey.expired, survey.expired_at_ms)];
        for (keys, expired_at_ms) in batches {
            let batch = ReapBatch {
                partition,
                expired_at_ms,
                keys,
            };
            self.begin_removal(batch, effects);
        }
        Swept::Some
    }

    fn begin_removal(&mut self, mut batch: ReapBatch, effects: &mut Vec<Effect>) {
        let reaper = &mut self.background.reaper;
        let is_new = |key: &Key| !reaper.is_pending(key) && self.view.copies_of(key).is_some();
        batch.keys.retain(|(key, _)| is_new(key));
        let nodes = self.view.placement.nodes();
        let is_one_down = nodes.iter().any(|node| self.detector.is_down(node));
        let placement = &self.view.placement;
        if is_one_down || !placement.may_reap() || !placement.is_complete() {
            reaper.refuse(batch.keys.len());
        } else if !batch.keys.is_empty() {
            self.ask_everybody(batch, 0, effects);
        }
    }

    /// Asks all nodes whether they vouch for these keys, and have for so long; 0 in the first round.
    fn ask_everybody(&mut self, batch: ReapBatch, standing_ms: u64, effects: &mut Vec<Effect>) {
        let (now, ticket) = (self.requests.now.monotonic, self.requests.ticket());
        let placement = &self.view.placement;
        let nodes = placement.nodes().to_vec();
        let partition = batch.partition;
        let ask = TreeQuery::Vouch {
            change: placement.change(),
            standing_ms,
            expired_at_ms: batch.expired_at_ms,
            keys: batch.keys.clone(),
        };
        let reaper = &mut self.background.reaper;
        match standing_ms {
            0 => reaper.ask(now, ticket, batch, &nodes),
            _ => reaper.again(now, ticket, batch, &nodes),
        }
        self.tell_all(&nodes, ticket, partition, ask, effects);
    }

    fn tell_all(
        &mut self,
        nodes: &[NodeId],
        ticket: Ticket,
        partition: PartitionId,
        ask: TreeQuery,
        effects: &mut Vec<Effect>,
    ) {
        for node in nodes {
            let message = Message::Repair {
                ticket,
                partition,
                n: ANY_NUMBER_OF_COPIES,
                ask: Box::new(ask.clone()),
            };
            self.send(node.clone(), message, effects);
        }
    }

    /// An answer to a question of this steward.
    pub(super) fn on_granted(
        &mut self,
        from: &NodeId,
        ticket: Ticket,
        answer: &TreeAnswer,
        effects: &mut Vec<Effect>,
    ) {
        let granted = match answer {
            TreeAnswer::Granted(granted) => Some(granted.as_slice()),
            _ => None,
        };
        let now = self.requests.now.monotonic;
        let reaper = &mut self.background.reaper;
        if let Some(batch) = reaper.on_answer(now, ticket, from, granted) {
            let (ticket, partition) = (self.requests.ticket(), batch.partition);
            let owners = self.owners(&batch);
            let keys = batch.keys.clone();
            self.background.reaper.remove(now, ticket, batch, &owners);
            self.tell_all(
                &owners,
                ticket,
                partition,
                TreeQuery::Reap { keys },
                effects,
            );
        }
        self.background_turn(effects);
    }

    fn owners(&self, batch: &ReapBatch) -> Vec<NodeId> {
        let copies = batch.keys.iter();
        let copies = copies.filter_map(|(key, _)| self.view.copies_of(key));
        let most = copies.max().unwrap_or(0);
        self.view.placement.primaries(batch.partition, most)
    }

    /// Which of these keys this node vouches for.
    pub(super) fn vouch(
        &mut self,
        partition: PartitionId,
        change: ChangeId,
        standing_ms: u64,
        keys: &[(Key, u128)],
    ) -> TreeAnswer {
        let placement = &self.view.placement;
        let mine = placement.change();
        let is_complete = placement.may_reap() && placement.is_complete();
        self.replicas.vouches().set_change(mine);
        let is_agreed = change == mine && is_complete;
        if !is_agreed || !matches!(self.arming, Arming::Done) {
            return TreeAnswer::Granted(vec![false; keys.len()]);
        }
        let written: BTreeSet<Key> = self.keys_being_put();
        let granted = keys.iter().map(|(key, fingerprint)| {
            let copies = self.view.copies_of(key);
            let is_here = self.view.placement.partition_of(key) == partition;
            let Some(n) = copies.filter(|_| is_here && !written.contains(key)) else {
                self.replicas.vouches().strike(key);
                return false;
            };
            let is_primary = self
                .view
                .placement
                .primaries(partition, n)
                .contains(&self.me);
            let now = self.requests.now;
            let vouched = self
                .replicas
                .vouch(partition, (key, *fingerprint), is_primary, now);
            vouched.is_some_and(|standing| standing >= standing_ms)
        });
        TreeAnswer::Granted(granted.collect())
    }

    /// Until a put has ended it may write again, and keep what others lack.
    fn keys_being_put(&self) -> BTreeSet<Key> {
        let conversations = self.requests.conversations.values();
        let puts = conversations.filter_map(|(_, conversation)| match conversation {
            Conversation::Put(put) => Some(put.request.key.clone()),
            _ => None,
        });
        puts.collect()
    }

    /// Lets go of what can go from these keys. Says of which it did; buckets with fewer copies have less to let go of.
    pub(super) fn let_go(&mut self, partition: PartitionId, keys: &[(Key, u128)]) -> TreeAnswer {
        let now = self.requests.now;
        let granted = keys.iter().map(|(key, fingerprint)| {
            let n = self.view.copies_of(key).unwrap_or(0);
            if !self
                .view
                .placement
                .primaries(partition, n)
                .contains(&self.me)
            {
                return true;
            }
            let gone = self.replicas.reap(partition, key, *fingerprint, now);
            gone.unwrap_or(false)
        });
        TreeAnswer::Granted(granted.collect())
    }
}
