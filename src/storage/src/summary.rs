//! The summary: a file beside the engine with what the shards had derived from their records at a clean stop.
//!
//! Its checksum covers the database's generation, session and number of syncs. Every release starts a new session, durably,
//! before it writes a record. So the file needs no sync, and neither does its removal.
//!
//! Invariant: a summary is returned only for the very state of the database that it was saved with.

use crate::envelope;
use crate::marker::Marker;
use bytes::Bytes;
use rejoin_core::codec::{Reader, Writer};
use rejoin_system::files;
use std::path::Path;
use std::{fs, io};

const FILE: &str = "summary";

pub fn save(folder: &Path, marker: &Marker, syncs: u64, parts: &[Bytes]) -> io::Result<()> {
    let mut writer = Writer::with_capacity(0);
    writer.list(parts.iter(), |writer, part| writer.bytes(part));
    let path = folder.join(FILE);
    let sealed = envelope::seal(&binding(marker, syncs), &[writer.as_slice()]);
    files::write(&path, sealed).inspect_err(|_| drop(fs::remove_file(&path)))
}

/// Reads and removes the file. `marker` and `syncs` come from inside the database.
pub fn take(folder: &Path, marker: &Marker, syncs: u64) -> Option<Vec<Bytes>> {
    let path = folder.join(FILE);
    let stored = Bytes::from(fs::read(&path).ok()?);
    drop(fs::remove_file(&path));
    let Ok(content) = envelope::open(&binding(marker, syncs), &stored) else {
        tracing::info!("the summary does not match the database, so all records will be read");
        return None;
    };
    Reader::new(stored.slice_ref(content))
        .list(|reader| reader.bytes("a shard's summary", stored.len()))
        .ok()
}

fn binding(marker: &Marker, syncs: u64) -> Vec<u8> {
    [marker.generation, marker.session, syncs]
        .map(u64::to_be_bytes)
        .concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::open::{Durability, EngineOptions};
    use crate::redb_engine::RedbStorage;
    use crate::sled_engine::SledStorage;
    use rejoin_core::replica::storage::{Batch, Storage};

    fn options() -> EngineOptions {
        EngineOptions {
            durability: Durability::Forgone,
            ..EngineOptions::default()
        }
    }

    fn write(storage: &mut impl Storage) {
        let mut batch = Batch::default();
        batch.put("key".into(), "value".into());
        storage.apply(batch).unwrap();
        storage.sync().unwrap();
    }

    fn check<S: Storage>(open: fn(&Path) -> S, guard: fn(&S) -> &crate::engine_guard::EngineGuard) {
        let own = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let path = own.path().join(FILE);
        let parts = [Bytes::from("first"), Bytes::new(), Bytes::from("third")];
        let saved_in = |folder| {
            let mut storage = open(folder);
            write(&mut storage);
            guard(&storage).save_summary(&parts).unwrap();
            storage
        };
        let taken = || guard(&open(own.path())).take_summary();

        drop((saved_in(own.path()), saved_in(other.path())));
        fs::copy(other.path().join(FILE), &path).unwrap();
        assert!(taken().is_empty(), "of another disk");

        drop(saved_in(own.path()));
        let file = fs::read(&path).unwrap();
        assert_eq!(taken(), parts);
        assert!(!path.exists(), "a start erases the keys in it");
        fs::write(&path, file).unwrap();
        assert!(taken().is_empty(), "of an earlier session");

        write(&mut saved_in(own.path()));
        assert!(taken().is_empty(), "of an earlier sync");

        drop(saved_in(own.path()));
        let mut file = fs::read(&path).unwrap();
        *file.last_mut().unwrap() ^= 1;
        fs::write(&path, file).unwrap();
        assert!(taken().is_empty(), "damaged");
    }

    #[test]
    fn summary_comes_back_only_with_the_same_database() {
        check(
            |folder| SledStorage::open(folder, options()).unwrap().storage,
            SledStorage::guard,
        );
        check(
            |folder| RedbStorage::open(folder, options()).unwrap().storage,
            RedbStorage::guard,
        );
    }
}
