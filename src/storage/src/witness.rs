//! The witness: a small file beside the engine that says how many syncs the database has completed.
//!
//! An engine that finds its log damaged opens with a prefix of it, and reports nothing. So every sync stores its number in the
//! database, and afterwards in this file. The file is not synced with each commit: it may lag after a power failure, and then
//! proves less. It also says who else has the data, because a database that does not open cannot.
//!
//! Invariant: the witness is never ahead of what the database has synced, so a crash is never taken for a rollback.

use crate::envelope;
use crate::folder::{self, FolderError};
use rejoin_system::files;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The name of the file in the data folder.
pub const FILE: &str = "witness";
/// The note inside the database that the witness is compared with.
pub(crate) const SYNCS_NOTE: &[u8] = b"syncs";
const FORMAT: u8 = 1;

/// Who else has the data of a folder. It decides what happens when the database is lost or went backwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Redundancy {
    /// Other nodes may have it, but they cannot tell whether an older state of this database is safe to use.
    #[default]
    Unchecked,
    /// Some of it is on no other node.
    OnlyCopy,
    /// Other nodes have it, and they refuse this disk if it is older than a tombstone proof.
    CheckedByPeers,
}

/// The content of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WitnessRecord {
    /// The database that it belongs to; see `Marker::generation`.
    pub generation: u64,
    pub syncs: u64,
    pub redundancy: Redundancy,
}

/// The open file.
#[derive(Debug)]
pub(crate) struct Witness {
    file: File,
    /// Held while the file is written, so that its number never goes down.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    record: WitnessRecord,
    has_warned: bool,
}

impl WitnessRecord {
    /// Reads the witness of a folder; `None` if there is none, or it is damaged.
    pub fn read(folder: &Path) -> Result<Option<Self>, FolderError> {
        let path = folder.join(FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(folder::at("read", &path))?,
        };
        let record = Self::decode(&bytes);
        if record.is_none() {
            tracing::warn!(path = %path.display(), "the witness is damaged, so this start cannot check whether the database went backwards");
        }
        Ok(record)
    }

    fn encode(&self) -> Vec<u8> {
        let redundancy = match self.redundancy {
            Redundancy::Unchecked => 0,
            Redundancy::OnlyCopy => 1,
            Redundancy::CheckedByPeers => 2,
        };
        let parts: [&[u8]; 3] = [
            &[FORMAT, redundancy],
            &self.generation.to_be_bytes(),
            &self.syncs.to_be_bytes(),
        ];
        envelope::seal(FILE.as_bytes(), &parts)
    }

    fn decode(stored: &[u8]) -> Option<Self> {
        let [FORMAT, redundancy, numbers @ ..] = envelope::open(FILE.as_bytes(), stored).ok()?
        else {
            return None;
        };
        let (generation, syncs) = numbers.split_first_chunk()?;
        Some(Self {
            generation: u64::from_be_bytes(*generation),
            syncs: u64::from_be_bytes(syncs.try_into().ok()?),
            redundancy: match redundancy {
                0 => Redundancy::Unchecked,
                1 => Redundancy::OnlyCopy,
                2 => Redundancy::CheckedByPeers,
                _ => return None,
            },
        })
    }
}

impl Witness {
    /// Replaces the content of the file and syncs it. The caller syncs the folder.
    pub fn create(folder: &Path, record: WitnessRecord) -> Result<Self, FolderError> {
        let path = folder.join(FILE);
        let mut options = files::options();
        let options = options.write(true).create(true).truncate(false);
        let file = options.open(&path).map_err(folder::at("open", &path))?;
        let bytes = record.encode();
        file.write_all_at(&bytes, 0)
            .and_then(|()| file.set_len(bytes.len() as u64))
            .map_err(folder::at("write", &path))?;
        file.sync_all().map_err(folder::at("sync", &path))?;
        let state = State {
            record,
            has_warned: false,
        };
        Ok(Self {
            file,
            state: Mutex::new(state),
        })
    }

    /// The number of the last sync.
    pub fn syncs(&self) -> u64 {
        self.lock().record.syncs
    }

    pub fn redundancy(&self) -> Redundancy {
        self.lock().record.redundancy
    }

    /// Records that the sync with this number has completed.
    pub fn advance(&self, syncs: u64) {
        let mut state = self.lock();
        if syncs > state.record.syncs {
            state.record.syncs = syncs;
            state.write(&self.file);
        }
    }

    /// Records who else has the data. Blocks for a sync if that has changed.
    pub fn set_redundancy(&self, redundancy: Redundancy) {
        let mut state = self.lock();
        if state.record.redundancy == redundancy {
            return;
        }
        state.record.redundancy = redundancy;
        state.write(&self.file);
        drop(state);
        if let Err(error) = self.file.sync_data() {
            tracing::warn!(%error, "the witness could not be synced");
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// A witness that lags is still true, and the commit itself is on the disk, so a failure only gets a warning.
    fn write(&mut self, file: &File) {
        if let Err(error) = file.write_all_at(&self.record.encode(), 0)
            && !std::mem::replace(&mut self.has_warned, true)
        {
            tracing::warn!(%error, "the witness could not be written; a loss of the latest writes may go unnoticed");
        }
    }
}

/// The content of [`SYNCS_NOTE`].
pub(crate) fn seal_syncs(syncs: u64) -> Vec<u8> {
    envelope::seal_number(SYNCS_NOTE, syncs)
}

/// The number in [`SYNCS_NOTE`]; 0 for a database that has none.
pub(crate) fn open_syncs(stored: Option<&[u8]>) -> u64 {
    envelope::open_number(SYNCS_NOTE, stored)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_read_and_any_flipped_bit_is_noticed() {
        let content = b"\x01\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\x01\x2c";
        let stored = envelope::seal(b"witness", &[content]);
        let record = WitnessRecord {
            generation: 7,
            syncs: 300,
            redundancy: Redundancy::CheckedByPeers,
        };
        assert_eq!(WitnessRecord::decode(&stored), Some(record));
        assert_eq!(record.encode(), stored);
        for bit in 0..stored.len() * 8 {
            let mut flipped = stored.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(WitnessRecord::decode(&flipped), None, "bit {bit}");
        }
    }
}
