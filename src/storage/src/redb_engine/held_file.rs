//! redb's file, with its writes held back in memory until the database has been judged.
//!
//! An open repairs the header, and with that forgets a damaged last commit for good. redb's read-only mode refuses a file that a
//! crash has left, and would read all pages a second time. An open writes only a few pages.
//!
//! Invariant: the file is unchanged before [`HeldFile::release`], and then gets the writes and syncs in redb's order.

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};
use std::fs::File;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A handle; clones share the file.
#[derive(Debug, Clone)]
pub struct HeldFile(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    file: FileBackend,
    /// `None` once they are released.
    held: Mutex<Option<Vec<Change>>>,
    /// Keeps the reads of a running node from the lock.
    is_released: AtomicBool,
}

#[derive(Debug)]
enum Change {
    Write { offset: u64, bytes: Vec<u8> },
    SetLength(u64),
    Sync,
}

impl HeldFile {
    pub fn new(file: File) -> Self {
        Self(Arc::new(Shared {
            file: FileBackend::new(file),
            held: Mutex::new(Some(Vec::new())),
            is_released: AtomicBool::new(false),
        }))
    }

    /// Carries out what was held back, and lets all later calls through. After an error they are still held back.
    pub fn release(&self) -> Result<(), BackendError> {
        let mut held = self.lock();
        for change in held.iter().flatten() {
            match change {
                Change::Write { offset, bytes } => self.0.file.write(*offset, bytes)?,
                Change::SetLength(length) => self.0.file.set_len(*length)?,
                Change::Sync => self.0.file.sync_data()?,
            }
        }
        *held = None;
        self.0.is_released.store(true, Ordering::Release);
        Ok(())
    }

    /// Calls `call` with the held changes; `None` if they were released.
    fn while_held<T>(&self, call: impl FnOnce(&mut Vec<Change>) -> T) -> Option<T> {
        if self.0.is_released.load(Ordering::Acquire) {
            return None;
        }
        self.lock().as_mut().map(call)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<Change>>> {
        self.0.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read_changed(
        &self,
        changes: &[Change],
        start: u64,
        out: &mut [u8],
    ) -> Result<(), BackendError> {
        let stored = self.0.file.len()?;
        let end = start.saturating_add(out.len() as u64);
        if end > length_after(changes, stored) {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
        let index = |offset: u64| (offset.clamp(start, end) - start) as usize;
        let (inside, behind) = out.split_at_mut(index(stored));
        self.0.file.read(start, inside)?;
        behind.fill(0);
        for change in changes {
            match change {
                Change::Write { offset, bytes } => {
                    let overlap = &mut out[index(*offset)..index(offset + bytes.len() as u64)];
                    if !overlap.is_empty() {
                        let skipped = start.saturating_sub(*offset) as usize;
                        overlap.copy_from_slice(&bytes[skipped..][..overlap.len()]);
                    }
                }
                Change::SetLength(length) => out[index(*length)..].fill(0),
                Change::Sync => {}
            }
        }
        Ok(())
    }
}

impl StorageBackend for HeldFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.while_held(|changes| Ok(length_after(changes, self.0.file.len()?)))
            .unwrap_or_else(|| self.0.file.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.while_held(|changes| self.read_changed(changes, offset, out))
            .unwrap_or_else(|| self.0.file.read(offset, out))
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.while_held(|changes| changes.push(Change::SetLength(length)))
            .map_or_else(|| self.0.file.set_len(length), Ok)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.while_held(|changes| changes.push(Change::Sync))
            .map_or_else(|| self.0.file.sync_data(), Ok)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.while_held(|changes| {
            let bytes = data.to_vec();
            changes.push(Change::Write { offset, bytes });
        })
        .map_or_else(|| self.0.file.write(offset, data), Ok)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.0.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.0.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.file.query_lock_range(start, end)
    }
}

fn length_after(changes: &[Change], stored: u64) -> u64 {
    changes.iter().fold(stored, |length, change| match change {
        Change::Write { offset, bytes } => length.max(offset + bytes.len() as u64),
        Change::SetLength(length) => *length,
        Change::Sync => length,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::fs;

    proptest! {
        /// A change without bytes sets the length.
        #[test]
        fn held_file_reads_like_a_written_one(
            stored in vec(1u8.., 0..40),
            changes in vec((0..60usize, vec(1u8.., 0..4)), 0..8),
            start in 0..70usize,
        ) {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, &stored).unwrap();
            let held = HeldFile::new(file.reopen().unwrap());
            let mut model = stored.clone();
            for (offset, bytes) in changes {
                if bytes.is_empty() {
                    held.set_len(offset as u64).unwrap();
                    model.resize(offset, 0);
                } else {
                    held.write(offset as u64, &bytes).unwrap();
                    model.resize(model.len().max(offset + bytes.len()), 0);
                    model[offset..][..bytes.len()].copy_from_slice(&bytes);
                }
            }
            let mut out = [9; 5];
            let read = held.read(start as u64, &mut out).ok().map(|()| &out[..]);
            prop_assert_eq!(read, model.get(start..start + 5));
            prop_assert_eq!(held.len().unwrap(), model.len() as u64);
            prop_assert_eq!(fs::read(&file).unwrap(), stored);
            held.release().unwrap();
            prop_assert_eq!(fs::read(&file).unwrap(), model);
        }
    }
}
