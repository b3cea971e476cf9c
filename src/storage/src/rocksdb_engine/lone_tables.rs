//! Lists the keys of a range one file at a time, where a damaged block of one file makes every scan of that range fail.
//!
//! A block of a young file can span much of the database. The C interface reads no single file, so each is linked into a
//! database of its own, in the subfolder `salvage`.
//!
//! Invariant: these keys may have been deleted since; only a get tells.

use super::{ITEM, bounds, record_types, stored_key};
use crate::fault::Fault;
use bytes::Bytes;
use rocksdb::{DB, IteratorMode, Options, ReadTier};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

const PAGE_KEYS: usize = 256;

/// The first keys that the memtables and the sound files have in the range.
pub fn first_keys(database: &DB, range: &Range<Bytes>) -> Result<BTreeSet<Bytes>, Fault> {
    // Before the files, because a flush moves keys there.
    let mut keys = keys_in(database, range, ReadTier::Memtable);
    let mut end = range.end.clone();
    for file in database.live_files()? {
        if file.end_key < Some(stored_key(ITEM, &range.start))
            || file.start_key >= Some(stored_key(ITEM, &end))
        {
            continue;
        }
        let table = open(database.path(), file.name.trim_start_matches('/'))?;
        keys.append(&mut keys_in(&table, range, ReadTier::All));
        while keys.len() > PAGE_KEYS
            && let Some(last) = keys.pop_last()
        {
            end = last;
        }
    }
    Ok(keys)
}

fn keys_in(database: &DB, range: &Range<Bytes>, tier: ReadTier) -> BTreeSet<Bytes> {
    let mut options = bounds(range);
    options.set_read_tier(tier);
    let items = database
        .iterator_opt(IteratorMode::Start, options)
        .map_while(Result::ok);
    items
        .take(PAGE_KEYS)
        .map(|(key, _)| Bytes::copy_from_slice(&key[1..]))
        .collect()
}

/// The first time, this reads the whole file.
fn open(folder: &Path, table: &str) -> Result<DB, Fault> {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let fault = |error: io::Error| Fault::of_system(&error, format!("linking {table}: {error}"));
    let ready = folder.join("salvage").join(table);
    let mut options = Options::default();
    options.set_max_file_opening_threads(1);
    if !ready.exists() {
        let new = ready.with_extension("new");
        drop(fs::remove_dir_all(&new));
        fs::create_dir_all(&new).map_err(fault)?;
        fs::hard_link(folder.join(table), new.join(table)).map_err(fault)?;
        DB::repair(&options, &new)?;
        fs::rename(&new, &ready).map_err(fault)?;
    }
    for repair in record_types::repairs(&ready).map_err(fault)? {
        repair.apply(&ready).map_err(fault)?;
    }
    Ok(DB::open_for_read_only(&options, ready, false)?)
}
