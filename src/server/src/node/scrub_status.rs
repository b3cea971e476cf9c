//! Where the scrub stands and when the next is due, kept in a file so that an idle node writes nothing to its database.
//!
//! The file is not synced. `docs/formats.md` describes it.
//!
//! Invariant: a file that is old or unreadable makes the scrub read more, never less.

use bytes::Bytes;
use rejoin_core::limits::SCRUB_INTERVAL_MS;
use rejoin_core::replica::layout::{object_partition_from, object_range};
use rejoin_system::files;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use tokio::sync::watch;

const FILE: &str = "scrub";
const NEW_FILE: &str = "scrub.new";

/// What `ops::scrub` publishes of all scrubs, daily or requested.
#[derive(Debug)]
pub struct ScrubStatus {
    pub cursor: watch::Sender<ScrubCursor>,
    pub bytes_read: AtomicU64,
    pub trees_corrected: AtomicU64,
}

impl ScrubStatus {
    pub fn load(data: &Path, now_ms: u64) -> Self {
        Self {
            cursor: watch::Sender::new(ScrubCursor::load(data, now_ms)),
            bytes_read: AtomicU64::new(0),
            trees_corrected: AtomicU64::new(0),
        }
    }
}

/// What a restart needs to continue. Times are those of the wall clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubCursor {
    /// The storage key at which the scrub continues; none between scrubs.
    next: Option<Vec<u8>>,
    began_at_ms: u64,
    finished_at_ms: u64,
}

impl ScrubCursor {
    /// Without a file, the first scrub is due after one interval.
    fn load(data: &Path, now_ms: u64) -> Self {
        let fresh = |next: Option<Vec<u8>>| Self {
            next,
            began_at_ms: now_ms,
            finished_at_ms: now_ms,
        };
        match std::fs::read(data.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => fresh(None),
            read => serde_json::from_slice(&read.unwrap_or_default())
                .unwrap_or_else(|_| fresh(Some(Vec::new()))),
        }
    }

    pub fn save(&self, data: &Path) -> io::Result<()> {
        files::write(&data.join(NEW_FILE), serde_json::to_vec(self)?)?;
        std::fs::rename(data.join(NEW_FILE), data.join(FILE))
    }

    /// Where an unfinished scrub continues.
    pub fn position(&self) -> Option<Bytes> {
        self.next.clone().map(Bytes::from)
    }

    /// A clock that was set back does not put the scrub off for long.
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.next.is_some() || now_ms.abs_diff(self.began_at_ms) >= SCRUB_INTERVAL_MS
    }

    pub fn begin(&mut self, now_ms: u64) {
        self.next = Some(Vec::new());
        self.began_at_ms = now_ms;
    }

    /// Everything before `next` has been read. Trees are verified as a whole, so a partition's records are too.
    pub fn advance(&mut self, next: &Bytes) {
        let records = object_range(object_partition_from(next));
        let position = if records.contains(next) {
            &records.start
        } else {
            next
        };
        self.next = Some(position.to_vec());
    }

    pub fn finish(&mut self, now_ms: u64) {
        self.next = None;
        self.finished_at_ms = now_ms;
    }

    /// The time since a scrub last finished.
    pub fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.finished_at_ms)
    }

    /// The partitions whose records an unfinished scrub has yet to read.
    pub fn partitions_left(&self, partitions: u16) -> u16 {
        let next = self.next.as_deref();
        next.map_or(0, |next| {
            partitions.saturating_sub(object_partition_from(next).0)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_continues_with_the_same_partition_and_does_not_put_off_the_next_scrub() {
        let data = tempfile::tempdir().unwrap();
        let restart = |cursor: &ScrubCursor| {
            cursor.save(data.path()).unwrap();
            ScrubCursor::load(data.path(), 9_000)
        };
        let mut cursor = ScrubCursor::load(data.path(), 0);
        assert!(!cursor.is_due(1_000));
        cursor.begin(1_000);
        for (next, position, left) in [
            ("hint", "hint", 8),
            ("o\x00\x03\x05noteskey", "o\x00\x03", 5),
            ("retained", "retained", 0),
        ] {
            cursor.advance(&Bytes::from(next));
            cursor = restart(&cursor);
            assert_eq!(cursor.position(), Some(Bytes::from(position)));
            assert_eq!(cursor.partitions_left(8), left);
            assert!(cursor.is_due(2_000));
        }
        cursor.finish(5_000);
        cursor = restart(&cursor);
        assert_eq!(cursor.age_ms(9_000), 4_000);
        assert!(!cursor.is_due(SCRUB_INTERVAL_MS + 999));
        assert!(cursor.is_due(SCRUB_INTERVAL_MS + 1_000));
    }

    #[test]
    fn unreadable_file_starts_a_scrub() {
        let data = tempfile::tempdir().unwrap();
        std::fs::write(data.path().join(FILE), "{").unwrap();
        assert_eq!(
            ScrubCursor::load(data.path(), 0).position(),
            Some(Bytes::new())
        );
    }
}
