//! What is to happen, in the order of its time.
//!
//! Invariant: happenings of the same millisecond keep the order in which they were added.

use bytes::Bytes;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::replica::disk::jobs::ReadJob;
use std::collections::BTreeMap;

pub struct Agenda<Cue> {
    entries: BTreeMap<(u64, u64), Happening<Cue>>,
    added: u64,
}

pub enum Happening<Cue> {
    Arrival {
        from: usize,
        to: usize,
        message: Message,
        /// Set if the message dies with this process of the receiver.
        life: Option<u64>,
    },
    /// A message between two membership nodes.
    Gossip {
        from: usize,
        to: usize,
        /// Of the sender.
        disk: DiskId,
        encoded: Bytes,
    },
    /// Work of one process, which the next process of that node never sees.
    Local { node: usize, life: u64, task: Task },
    /// Something that the scenario has planned.
    Cue(Cue),
}

#[expect(clippy::large_enum_variant, reason = "most tasks are inputs")]
pub enum Task {
    Input(Event),
    Read(ReadJob),
    /// A sync ends, which covers this many batches.
    Synced(u64),
    SyncFailed,
    /// The node measures a sync that lasts from the first time to the second.
    WatchSync(u64, u64),
}

impl<Cue> Default for Agenda<Cue> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            added: 0,
        }
    }
}

impl<Cue> Agenda<Cue> {
    pub fn push(&mut self, at_ms: u64, happening: Happening<Cue>) {
        self.added += 1;
        self.entries.insert((at_ms, self.added), happening);
    }

    pub fn iter(&self) -> impl Iterator<Item = &Happening<Cue>> {
        self.entries.values()
    }

    /// Takes these out, however far ahead they are.
    pub fn extract(&mut self, is_wanted: impl Fn(&Happening<Cue>) -> bool) -> Vec<Happening<Cue>> {
        let found = self.entries.extract_if(.., |_, it| is_wanted(it));
        found.map(|(_, happening)| happening).collect()
    }

    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.entries.first_key_value().map(|((at_ms, _), _)| *at_ms)
    }

    pub(crate) fn pop_due(&mut self, now_ms: u64) -> Option<Happening<Cue>> {
        let first = self.entries.first_entry()?;
        (first.key().0 <= now_ms).then(|| first.remove())
    }
}
