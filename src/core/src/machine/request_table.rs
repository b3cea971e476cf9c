//! The conversations of a shard, each with its timer, and the snapshots of the cluster that it works by.
//!
//! Invariant: a conversation has one timer for as long as it lives, and none after (law 12).

use super::budget::{Budget, Waiting};
use super::forward_dedup::ForwardDedup;
use super::message::Message;
use crate::bucket::{BucketTable, Properties};
use crate::coordinator::forward::Forward;
use crate::coordinator::get::GetCoordinator;
use crate::coordinator::listing::Listing;
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::restore::Restore;
use crate::limits::{CONVERSATIONS_MAX, DEADLINE_MAX_MS};
use crate::names::{BucketName, Key, Millis, NodeId, Now, Ticket};
use crate::repair::hints::Delivery;
use crate::ring::partition::PartitionId;
use crate::ring::placement::{Placement, PreferenceList};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// One client request on its way, or one hint.
#[derive(Debug)]
pub(super) enum Conversation {
    Get(Box<GetCoordinator>),
    Put(Box<PutCoordinator>),
    Forward(Box<Forward>),
    List(Box<Listing>),
    Delivery(Box<Delivery>),
    Restore(Box<Restore>),
    /// It is begun when there is room for it.
    Waiting(Box<Waiting>),
}

/// What the shard is told about the cluster: immutable snapshots.
#[derive(Debug)]
pub(super) struct View {
    pub(super) placement: Arc<Placement>,
    pub(super) buckets: Arc<BucketTable>,
}

/// The conversations under way, their timers, and what the shard says to itself.
#[derive(Debug)]
pub(super) struct RequestTable {
    pub(super) now: Now,
    pub(super) life: u64,
    pub(super) tickets_used: u64,
    pub(super) conversations: BTreeMap<Ticket, (Millis, Conversation)>,
    pub(super) timers: BTreeSet<(Millis, Ticket)>,
    pub(super) to_self: VecDeque<Message>,
    pub(super) passed: ForwardDedup,
    pub(super) budget: Budget,
    /// Inputs that wait for the shard, as far as it was told.
    pub(super) waiting: usize,
}

impl View {
    /// Of the buckets of a name the one that there is.
    pub(super) fn living(&self, bucket: &BucketName) -> Option<BucketName> {
        if let Some((known, _)) = self.buckets.get_key_value(bucket) {
            return Some(known.clone()); // All its keys share one name.
        }
        let later = self.buckets.range(bucket.of(1)..);
        let mut later = later.map(|(name, _)| name);
        let found = later.next().filter(|name| name.plain() == bucket.plain());
        found.cloned()
    }

    pub(super) fn properties(&self, key: &Key) -> Option<Properties> {
        self.buckets.get(key.bucket()).cloned()
    }

    /// How many copies are kept of a key, if its bucket is known.
    pub(super) fn copies_of(&self, key: &Key) -> Option<u8> {
        self.buckets
            .get(key.bucket())
            .map(|properties| properties.n)
    }

    pub(super) fn preference_list(&self, key: &Key, n: u8) -> PreferenceList {
        self.placement
            .preference_list(self.placement.partition_of(key), n)
    }

    /// Whether a node has to keep a bucket's keys in a partition. Of a bucket that is not known yet it may.
    pub(super) fn keeps(&self, partition: PartitionId, bucket: &BucketName, node: &NodeId) -> bool {
        let properties = self.buckets.get(bucket);
        properties.is_none_or(|known| self.placement.keeps(partition, known.n, node))
    }

    /// Whether a node will own a bucket's keys in a partition, and does not yet.
    pub(super) fn is_pending(
        &self,
        partition: PartitionId,
        bucket: &BucketName,
        node: &NodeId,
    ) -> bool {
        let known = self.buckets.get(bucket);
        known.is_some_and(|known| {
            self.placement
                .preference_list(partition, known.n)
                .pending
                .contains(node)
        })
    }

    /// Whether a node would keep a bucket's keys in a partition if the bucket had more replicas, and has dropped none of
    /// them, also not by the change of the members that is under way. Who asks it has heard of more replicas; that it holds
    /// nothing is the truth.
    pub(super) fn has_never_kept(
        &self,
        partition: PartitionId,
        bucket: &BucketName,
        node: &NodeId,
    ) -> bool {
        let Some(known) = self.buckets.get(bucket) else {
            return false;
        };
        let before = self.placement.before().of_partition(partition);
        let mut owners = before.take(usize::from(known.n));
        !known.has_given_up_replicas()
            && self.placement.is_switched(partition)
            && self.placement.holders(partition).contains(node)
            && !owners.any(|owner| owner == node)
    }
}

impl RequestTable {
    pub(super) fn is_full(&self) -> bool {
        self.conversations.len() >= CONVERSATIONS_MAX
    }

    pub(super) fn deadline(&self, timeout_ms: u64) -> Millis {
        self.now.monotonic.after(timeout_ms.min(DEADLINE_MAX_MS))
    }

    pub(super) fn open(&mut self, deadline: Millis, conversation: Conversation) -> Ticket {
        let ticket = self.ticket();
        self.conversations.insert(ticket, (deadline, conversation));
        self.timers.insert((deadline, ticket));
        ticket
    }

    /// Who a timer or a guest's answer is for.
    pub(super) fn conversation(&mut self, ticket: Ticket) -> Option<&mut Conversation> {
        self.conversations
            .get_mut(&ticket)
            .map(|(_, conversation)| conversation)
    }

    pub(super) fn get(&mut self, ticket: Ticket) -> Option<&mut GetCoordinator> {
        match self.conversation(ticket) {
            Some(Conversation::Get(get)) => Some(get),
            _ => None,
        }
    }

    pub(super) fn put(&mut self, ticket: Ticket) -> Option<&mut PutCoordinator> {
        match self.conversation(ticket) {
            Some(Conversation::Put(put)) => Some(put),
            _ => None,
        }
    }

    pub(super) fn forward(&mut self, ticket: Ticket) -> Option<&mut Forward> {
        match self.conversation(ticket) {
            Some(Conversation::Forward(forward)) => Some(forward),
            _ => None,
        }
    }

    pub(super) fn listing(&mut self, ticket: Ticket) -> Option<&mut Listing> {
        match self.conversation(ticket) {
            Some(Conversation::List(listing)) => Some(listing),
            _ => None,
        }
    }

    pub(super) fn delivery(&mut self, ticket: Ticket) -> Option<&mut Delivery> {
        match self.conversation(ticket) {
            Some(Conversation::Delivery(delivery)) => Some(delivery),
            _ => None,
        }
    }

    /// A name for a message that belongs to no conversation.
    pub(super) fn ticket(&mut self) -> Ticket {
        self.tickets_used += 1;
        Ticket {
            life: self.life,
            count: self.tickets_used,
        }
    }

    pub(super) fn close(&mut self, ticket: Ticket) -> Option<Conversation> {
        let (at, conversation) = self.conversations.remove(&ticket)?;
        self.timers.remove(&(at, ticket));
        self.budget.on_closed(ticket);
        Some(conversation)
    }

    /// A conversation, if it is open, holds so many bytes of memory from now on.
    pub(super) fn hold(&mut self, ticket: Ticket, bytes: usize) {
        if self.conversations.contains_key(&ticket) {
            self.budget.set(ticket, bytes);
        }
    }

    /// When the timer of a conversation goes off.
    pub(super) fn due_at(&self, ticket: Ticket) -> Millis {
        let open = self.conversations.get(&ticket);
        open.map_or(self.now.monotonic, |(at, _)| *at)
    }

    pub(super) fn set_timer(&mut self, ticket: Ticket, at: Millis) {
        if let Some((timed, _)) = self.conversations.get_mut(&ticket)
            && *timed != at
        {
            self.timers.remove(&(*timed, ticket));
            *timed = at;
            self.timers.insert((at, ticket));
        }
    }

    /// The next conversation whose time has come. Its turn must end it or set a later timer.
    pub(super) fn due(&self) -> Option<Ticket> {
        let (at, ticket) = *self.timers.first()?;
        (at <= self.now.monotonic).then_some(ticket)
    }
}
