//! Estimates the space inside a database's files that deletes have freed. Neither engine tells that without reading everything.
//!
//! The estimate is how far the stored bytes are below their peak, less what the files have shrunk. It survives restarts as a note.

use crate::envelope;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub const NOTE: &[u8] = b"reusable";
/// The note is rewritten when it is off by this much.
const NOTE_STEP_BYTES: u64 = 1024 * 1024;

#[derive(Debug)]
pub struct ReusableSpace {
    bytes: AtomicU64,
    noted: AtomicU64,
    file_bytes: AtomicU64,
}

impl ReusableSpace {
    /// A missing or damaged note means that nothing is known to be free.
    pub fn from_note(stored: Option<&[u8]>) -> Self {
        let bytes = envelope::open_number(NOTE, stored);
        Self {
            bytes: bytes.into(),
            noted: bytes.into(),
            file_bytes: AtomicU64::default(),
        }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// The stored bytes have grown by this much, or shrunk if it is negative.
    pub fn on_growth(&self, growth: i64) {
        self.bytes.update(Relaxed, Relaxed, |bytes| {
            bytes.saturating_sub_signed(growth)
        });
    }

    /// What the files have returned to the file system must not count twice.
    pub fn on_file_size(&self, size: u64) {
        let returned = self.file_bytes.swap(size, Relaxed).saturating_sub(size);
        self.bytes.update(Relaxed, Relaxed, |bytes| {
            bytes.saturating_sub(returned).min(size)
        });
    }

    /// The note to store with this sync, if it is out of date.
    pub fn take_note(&self) -> Option<Vec<u8>> {
        let bytes = self.bytes();
        (bytes.abs_diff(self.noted.load(Relaxed)) >= NOTE_STEP_BYTES).then(|| {
            self.noted.store(bytes, Relaxed);
            envelope::seal_number(NOTE, bytes)
        })
    }
}

/// What an item adds to the stored bytes.
pub fn item_bytes(key: &[u8], stored: Option<&[u8]>) -> i64 {
    stored.map_or(0, |stored| (key.len() + stored.len()) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returned_space_is_not_reusable() {
        let space = ReusableSpace::from_note(Some(&envelope::seal_number(NOTE, 500)));
        let left = [100, 300, 260].map(|size| {
            space.on_file_size(size);
            space.bytes()
        });
        assert_eq!(left, [100, 100, 60]);
    }
}
