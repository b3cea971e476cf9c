//! The file that redb keeps: how it is opened, read and written.
//!
//! Each write is one transaction that redb has synced when it returns (`Durability::Immediate`). An open
//! verifies the checksum of every page, which takes a read of the whole file: redb trusts pages later on.
//!
//! Does not gather writes: `buffer` does.
//!
//! Invariant: what `write` was given is there as a whole or not at all, whenever the power fails.

use crate::changes::Changes;
use crate::compression::compress;
use crate::durability::NotDurable;
use crate::envelope::{self, Packing};
use crate::marker::EngineName;
use crate::open::{Database, EngineOptions};
use crate::reusable::{self, ReusableSpace, item_bytes};
use crate::witness::{SYNCS_NOTE, seal_syncs};
use bytes::Bytes;
use redb::{ReadableDatabase, TableDefinition};
use rejoin_core::replica::storage::KeyOrder;
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// Items, each in its envelope.
const ITEMS: TableDefinition<'static, &'static [u8], &'static [u8]> = TableDefinition::new("items");
/// What the engine itself notes.
const NOTES: TableDefinition<'static, &'static [u8], &'static [u8]> = TableDefinition::new("notes");

/// Items as redb gives them out, one after another.
pub type Range = redb::Range<'static, &'static [u8], &'static [u8]>;

/// An open file.
#[derive(Debug)]
pub struct RedbFile {
    database: redb::Database,
}

/// The items of one moment.
pub struct View {
    table: redb::ReadOnlyTable<&'static [u8], &'static [u8]>,
}

impl Database for RedbFile {
    const NAME: EngineName = EngineName::Redb;
    type Error = redb::Error;

    /// redb calls fdatasync by itself and believes nothing less.
    fn prove_durable(_folder: &Path) -> Result<(), NotDurable> {
        Ok(())
    }

    fn start(folder: &Path, options: &EngineOptions) -> Result<Self, redb::Error> {
        fs::create_dir_all(folder)?;
        let mut builder = redb::Database::builder();
        builder.set_cache_size(usize::try_from(options.cache_bytes).unwrap_or(usize::MAX));
        builder.set_check_integrity_on_open(true);
        let database = builder.create(folder.join("db"))?;
        let transaction = database.begin_write()?;
        transaction.open_table(ITEMS)?;
        transaction.open_table(NOTES)?;
        transaction.commit()?;
        Ok(Self { database })
    }

    fn read_note(&self, key: &[u8]) -> Result<Option<Vec<u8>>, redb::Error> {
        let table = self.database.begin_read()?.open_table(NOTES)?;
        Ok(table.get(key)?.map(|stored| stored.value().to_vec()))
    }

    fn write_note(&self, key: &[u8], content: &[u8]) -> Result<(), redb::Error> {
        let transaction = self.database.begin_write()?;
        transaction.open_table(NOTES)?.insert(key, content)?;
        Ok(transaction.commit()?)
    }
}

impl RedbFile {
    /// The items as they are now, whatever is written meanwhile.
    pub fn view(&self) -> Result<View, redb::Error> {
        Ok(View {
            table: self.database.begin_read()?.open_table(ITEMS)?,
        })
    }

    /// Makes the changes, all or none, and syncs. `number` counts the syncs, for the witness.
    pub fn write(
        &self,
        lanes: &[Arc<Changes>],
        number: u64,
        space: &ReusableSpace,
        is_compressing: bool,
    ) -> Result<(), redb::Error> {
        let transaction = self.database.begin_write()?;
        {
            let mut table = transaction.open_table(ITEMS)?;
            let mut growth = 0;
            for (key, value) in lanes.iter().flat_map(|changes| changes.iter()) {
                let new = value.as_ref().map(|value| seal(key, value, is_compressing));
                let old = match &new {
                    Some(new) => table.insert(&key[..], &new[..])?,
                    None => table.remove(&key[..])?,
                };
                growth += item_bytes(key, new.as_deref())
                    - item_bytes(key, old.as_ref().map(redb::AccessGuard::value));
            }
            space.on_growth(growth);
            let mut notes = transaction.open_table(NOTES)?;
            notes.insert(SYNCS_NOTE, &seal_syncs(number)[..])?;
            if let Some(note) = space.take_note() {
                notes.insert(reusable::NOTE, &note[..])?;
            }
        }
        Ok(transaction.commit()?)
    }

    /// Moves all pages to the front, in ordinary transactions, and cuts the file.
    pub fn compact(&mut self) -> Result<(), redb::Error> {
        self.write_note(reusable::NOTE, &envelope::seal_number(reusable::NOTE, 0))?;
        self.database.compact()?;
        Ok(())
    }
}

impl View {
    /// What stands under a key, in its envelope.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, redb::Error> {
        let stored = self.table.get(key)?;
        Ok(stored.map(|stored| Bytes::copy_from_slice(stored.value())))
    }

    /// The items of a range, in order.
    pub fn range(&self, range: std::ops::Range<&[u8]>) -> Result<Range, redb::Error> {
        Ok(self.table.range::<&[u8]>(range)?)
    }
}

fn seal(key: &[u8], value: &[u8], is_compressing: bool) -> Vec<u8> {
    match is_compressing.then(|| compress(value)).flatten() {
        Some(frame) => envelope::seal_packed(key, Packing::Zstd, &[&frame]),
        None => envelope::seal(key, &[value]),
    }
}

/// The next item of a range, as it is stored.
pub fn next(range: &mut Range, order: KeyOrder) -> Result<Option<(Bytes, Bytes)>, redb::Error> {
    let item = order.next(range).transpose()?;
    Ok(item.map(|(key, stored)| {
        let copy = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
        (copy(key.value()), copy(stored.value()))
    }))
}
