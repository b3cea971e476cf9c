//! The requests that wait for the disk. Nothing of them has happened yet, so to the protocol they have only arrived later.
//!
//! Invariant: the requests for one key stand in one line, and leave it in the order of their arrival or when their time is up.

use crate::causality::object::Object;
use crate::coordinator::put::step::ClientWrite;
use crate::limits::IN_FLIGHT_MAX;
use crate::limits::reads::DISK_QUEUE_BYTES_MAX;
use crate::machine::message::Message;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::repair::inquiry::retained_bytes;
use crate::replica::layout::ReplicaRole;
use crate::replica::record::MergeLogEntry;
use std::collections::{BTreeMap, BTreeSet};

/// What is done once the disk has answered.
#[derive(Debug)]
pub enum DeferredWork {
    Message { from: NodeId, message: Message },
    Put(Box<DeferredPut>),
    MissedWrite(MissedWrite),
    ReadRepair(ReadRepair),
}

#[derive(Debug)]
pub struct DeferredPut {
    pub write: ClientWrite,
    pub role: ReplicaRole,
    /// The other primaries have been asked already.
    pub is_last_resort: bool,
}

/// A write that a primary has not acknowledged.
#[derive(Debug)]
pub struct MissedWrite {
    pub home: NodeId,
    pub key: Key,
    pub object: Object,
    pub replaced: Vec<MergeLogEntry>,
}

/// What a get has found, and the replicas that lack it.
#[derive(Debug)]
pub struct ReadRepair {
    pub request_id: RequestId,
    pub key: Key,
    pub object: Object,
    pub stale: Vec<NodeId>,
}

impl DeferredWork {
    fn key(&self) -> Option<&Key> {
        match self {
            Self::Message { message, .. } => message.key(),
            Self::Put(put) => Some(&put.write.request.key),
            Self::MissedWrite(MissedWrite { key, .. })
            | Self::ReadRepair(ReadRepair { key, .. }) => Some(key),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Message { message, .. } => message.size_bytes(),
            Self::Put(put) => put.write.request.version.size_bytes(),
            Self::MissedWrite(write) => write.object.size_bytes() + retained_bytes(&write.replaced),
            Self::ReadRepair(repair) => repair.object.size_bytes(),
        }
    }
}

/// A line, and a place in it.
type Place = (u64, u64);

/// The waiting requests of one shard.
#[derive(Debug, Default)]
pub struct DiskQueue {
    waiting: BTreeMap<Place, Box<WaitingWork>>,
    lines: BTreeMap<Key, u64>,
    timers: BTreeSet<(Millis, Place)>,
    /// Lines whose first request is to be probed again.
    woken: BTreeSet<u64>,
    bytes: usize,
    last_number: u64,
}

#[derive(Debug)]
pub struct WaitingWork {
    pub work: DeferredWork,
    pub line: u64,
    pub since: Millis,
    /// It found the queue full.
    pub is_shed: bool,
    until: Millis,
    bytes: usize,
}

impl DiskQueue {
    pub fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub fn line_of(&self, key: &Key) -> Option<u64> {
        self.lines.get(key).copied()
    }

    pub fn count(&self) -> usize {
        self.waiting.len()
    }

    /// If the queue is full, the time of the work is up at once.
    pub fn push(&mut self, line: u64, work: DeferredWork, since: Millis, until: Millis) {
        let is_shed = self.count() >= IN_FLIGHT_MAX || self.bytes >= DISK_QUEUE_BYTES_MAX;
        let until = if is_shed { since } else { until };
        let (place, bytes) = ((line, self.next_number()), work.bytes());
        debug_assert!(
            work.key()
                .and_then(|key| self.line_of(key))
                .is_none_or(|own| own == line),
            "the requests for one key stand in one line"
        );
        self.lines.extend(work.key().map(|key| (key.clone(), line)));
        self.bytes += bytes;
        self.timers.insert((until, place));
        self.waiting.insert(
            place,
            Box::new(WaitingWork {
                work,
                line,
                since,
                is_shed,
                until,
                bytes,
            }),
        );
    }

    pub fn wake(&mut self, line: u64) {
        self.woken.insert(line);
    }

    pub fn next_woken(&mut self) -> Option<u64> {
        self.woken.pop_first()
    }

    pub fn first(&self, line: u64) -> Option<&DeferredWork> {
        Some(&self.waiting[&self.first_place(line)?].work)
    }

    pub fn take_first(&mut self, line: u64) -> Option<Box<WaitingWork>> {
        self.take(self.first_place(line)?)
    }

    pub fn take_expired(&mut self, now: Millis) -> Option<Box<WaitingWork>> {
        let (_, place) = *self.timers.first().filter(|(until, _)| *until <= now)?;
        self.take(place)
    }

    pub fn next_deadline(&self, now: Millis) -> Option<Millis> {
        self.woken
            .first()
            .map(|_| now)
            .or(self.timers.first().map(|(until, _)| *until))
    }

    /// The waiting requests of coordinators.
    pub fn askers(&self) -> impl Iterator<Item = (&NodeId, RequestId)> {
        self.waiting
            .values()
            .filter_map(|waiting| match &waiting.work {
                DeferredWork::Message { from, message } if message.place().is_some() => {
                    Some((from, message.request_id()))
                }
                _ => None,
            })
    }

    /// The keys of which waiting work may yet store or send a version.
    pub fn written_keys(&self) -> impl Iterator<Item = &Key> {
        self.waiting
            .values()
            .filter_map(|waiting| match &waiting.work {
                DeferredWork::Message {
                    message: Message::Read { .. },
                    ..
                } => None,
                work => work.key(),
            })
    }

    fn first_place(&self, line: u64) -> Option<Place> {
        self.waiting
            .range((line, 0)..(line + 1, 0))
            .next()
            .map(|(place, _)| *place)
    }

    fn take(&mut self, place: Place) -> Option<Box<WaitingWork>> {
        let taken = self.waiting.remove(&place)?;
        self.timers.remove(&(taken.until, place));
        self.bytes -= taken.bytes;
        if self.first_place(taken.line).is_some() {
            self.wake(taken.line);
        } else if let Some(key) = taken.work.key() {
            self.lines.remove(key);
        }
        debug_assert!(
            !self.waiting.is_empty()
                || (self.bytes == 0 && self.lines.is_empty() && self.timers.is_empty()),
            "an empty queue holds nothing"
        );
        Some(taken)
    }
}
