//! Keeps retried operations from removing each other.
//!
//! In an `exact` bucket, one replica may apply X and then Y, and another their retries in the order Y, X. If both set one field,
//! each has removed the other's entry, and the field would be empty after the merge. Only *replacements*, which both remove and
//! add, can form such a circle. So:
//!
//! - Each attempt of a replacement has a stamp above all that its state holds.
//! - A replacement leaves a stub for each entry of another one that it removes. A plain removal drops entries and stubs alike.
//! - In a merge, the attempt with the higher stamp decides between a value and its stub. The highest of all has no stub.
//! - A value that returns in this way counts only if its replacer was also applied at another place in the history. Otherwise it
//!   is merely a late retry, and stays hidden.
//!
//! Invariant: replacements alone never leave a field empty.

use super::{Entries, Entry, Status, Value};
use crate::codec::Format;
use crate::{Dot, Writer};

/// The `place` of a replacement whose attempts have removed different entries.
const SEVERAL_PLACES: u64 = 0;

/// What is known of the attempts of one replacement.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub actor: &'a [u8],
    /// The highest; at least 1.
    pub stamp: u64,
    /// A hash of the stubs that it left.
    pub place: u64,
}

/// The latest replacement of an entry.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replaced<'a> {
    /// Counts the replacements, so that a later one wins a merge.
    pub times: u64,
    pub by: &'a [u8],
}

impl Attempt<'_> {
    pub fn join(self, other: Self) -> Self {
        Self {
            actor: self.actor,
            stamp: self.stamp.max(other.stamp),
            place: if self.place == other.place {
                self.place
            } else {
                SEVERAL_PLACES
            },
        }
    }
}

impl<'a> Entries<'a> {
    /// None unless the dot is that of a replacement that may be retried.
    pub fn stamp(&self, dot: Dot) -> Option<u64> {
        if !dot.is_repeatable() {
            return None;
        }
        Some(self.attempts[self.attempt_index(dot.actor).ok()?].stamp)
    }

    /// Whether adding a member again may drop its earlier entry. That only saves space, so retries do it in one fixed direction.
    pub fn supersedes(&self, later: Dot, earlier: Dot) -> bool {
        self.stamp(earlier).is_none()
            && match (later.is_repeatable(), earlier.is_repeatable()) {
                (false, false) => true,
                (true, true) => later > earlier,
                _ => later.actor == earlier.actor,
            }
    }

    /// Ends an operation that both removes and adds.
    pub fn record_replacement(&mut self, by: Writer<'a>) {
        let mut place: u32 = 0x811C_9DC5; // FNV-1a
        for index in 0..self.entries.len() {
            let entry = &self.entries[index];
            if entry.status != Status::Removed || self.stamp(entry.dot).is_none() {
                continue;
            }
            let entry = &mut self.entries[index];
            for byte in entry.dot.actor {
                place = (place ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
            }
            let times = entry
                .replaced
                .as_ref()
                .map_or(0, |replaced| replaced.times.saturating_add(1));
            entry.replaced = Some(Box::new(Replaced {
                times,
                by: by.dot.actor,
            }));
            (entry.value, entry.status) = (Value::Stub, Status::Hidden);
        }
        if let (true, Err(index)) = (by.dot.is_repeatable(), self.attempt_index(by.dot.actor)) {
            // With the clock in it, the attempt whose answer the client got tends to win.
            let highest = self.attempts.iter().map(|attempt| attempt.stamp).max();
            let stamp = by.now_ms.max(highest.unwrap_or(0).saturating_add(1));
            self.attempts.insert(
                index,
                Attempt {
                    actor: by.dot.actor,
                    stamp,
                    place: u64::from(place | 1),
                },
            );
            self.format = Format::Second;
        }
    }

    /// Whether a replacement hides this entry.
    pub(super) fn hides(&self, entry: &Entry) -> bool {
        entry.replaced.as_ref().is_some_and(|replaced| {
            entry.value == Value::Stub
                || !self
                    .attempt_index(replaced.by)
                    .is_ok_and(|index| self.attempts[index].place == SEVERAL_PLACES)
        })
    }

    fn attempt_index(&self, actor: &[u8]) -> Result<usize, usize> {
        self.attempts
            .binary_search_by(|attempt| attempt.actor.cmp(actor))
    }
}

impl Entry<'_> {
    /// Whether some attempt of its operation was replaced.
    pub fn was_replaced(&self) -> bool {
        self.replaced.is_some()
    }
}
