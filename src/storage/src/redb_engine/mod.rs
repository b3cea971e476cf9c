//! redb, a copy-on-write tree in one file: how it is opened, read and written.
//!
//! Each write is one transaction that redb has synced when it returns (`Durability::Immediate`). An open
//! verifies the checksum of every page, which takes a read of the whole file: redb trusts pages later on.
//!
//! Does not gather writes: `buffered` does.
//!
//! Invariant: what `write` was given is there as a whole or not at all, whenever the power fails.

mod held_file;

use crate::buffered::BufferedStorage;
use crate::buffered::file::{EngineFile, SealedWrite};
use crate::durability::NotDurable;
use crate::envelope;
use crate::fault::Fault;
use crate::folder::DataFolder;
use crate::marker::EngineName;
use crate::open::{Database, EngineOptions};
use crate::reusable::{self, ReusableSpace, item_bytes};
use crate::witness::{SYNCS_NOTE, seal_syncs};
use bytes::Bytes;
use held_file::HeldFile;
use redb::{CompactionMode, ReadableDatabase, ReadableTable, TableDefinition};
use rejoin_core::replica::storage::{Item, KeyOrder};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

const FILE: &str = "db";
/// Items, each in its envelope.
const ITEMS: TableDefinition<'static, &'static [u8], &'static [u8]> = TableDefinition::new("items");
/// What the engine itself notes.
const NOTES: TableDefinition<'static, &'static [u8], &'static [u8]> = TableDefinition::new("notes");

/// The items of one moment.
type View = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

pub type RedbStorage = BufferedStorage<RedbFile>;

/// An open file.
#[derive(Debug)]
pub struct RedbFile {
    database: redb::Database,
    file: HeldFile,
}

impl Database for RedbFile {
    const NAME: EngineName = EngineName::Redb;
    type Error = redb::Error;

    /// redb calls fdatasync by itself and believes nothing less.
    fn prove_durable(_folder: &Path) -> Result<(), NotDurable> {
        Ok(())
    }

    fn start(folder: &DataFolder, options: &EngineOptions) -> Result<Self, Fault> {
        let engine = folder.engine();
        if engine.exists() && matches!(engine.join(FILE).try_exists(), Ok(false)) {
            return Err(Fault::Broken("its file is gone".to_owned()));
        }
        Ok(Self::open(&engine, options)?)
    }

    fn confirm(self, _folder: &DataFolder, _options: &EngineOptions) -> Result<Self, Fault> {
        self.file.release().map_err(redb::Error::from)?;
        Ok(self)
    }

    /// A trial has written nothing.
    fn undo(_folder: &DataFolder) -> Result<(), Fault> {
        Ok(())
    }

    /// The pages of a damaged commit lie anywhere in the file.
    fn discarded_files(&self, _folder: &DataFolder) -> Result<Vec<PathBuf>, Fault> {
        Ok(Vec::new())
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

impl EngineFile for RedbFile {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        Ok(get(&self.view()?, key)?)
    }

    fn range(
        &self,
        range: Range<Bytes>,
        order: KeyOrder,
    ) -> Result<impl Iterator<Item = Result<Item, Fault>>, Fault> {
        Ok(items(&self.view()?, &range, order)?)
    }

    /// redb checks no page that it reads. If a walk meets a key that a search does not find, the tree itself
    /// is broken, and so is the database.
    fn checked_range(
        &self,
        range: Range<Bytes>,
    ) -> Result<impl Iterator<Item = Result<Item, Fault>>, Fault> {
        let view = self.view()?;
        Ok(items(&view, &range, KeyOrder::Ascending)?.map(move |item| {
            let (key, stored) = item?;
            if get(&view, &key)?.as_ref() != Some(&stored) {
                let key = hex::encode(&key);
                return Err(Fault::Broken(format!(
                    "redb: key {key} appears in a scan, but a lookup does not find it"
                )));
            }
            Ok((key, stored))
        }))
    }

    fn write<'a>(
        &self,
        changes: impl Iterator<Item = SealedWrite<'a>>,
        number: u64,
        space: &ReusableSpace,
    ) -> Result<(), Fault> {
        Ok(self.commit(changes, number, space)?)
    }

    /// Moves all pages to the front, in ordinary transactions, and cuts the file.
    fn compact(&mut self) -> Result<(), Fault> {
        self.write_note(reusable::NOTE, &envelope::seal_number(reusable::NOTE, 0))?;
        self.database
            .compact(CompactionMode::Balanced)
            .map_err(redb::Error::from)?;
        Ok(())
    }
}

impl RedbFile {
    fn open(folder: &Path, options: &EngineOptions) -> Result<Self, redb::Error> {
        fs::create_dir_all(folder)?;
        let mut access = fs::File::options();
        let access = access.read(true).write(true).create(true).truncate(false);
        let file = HeldFile::new(access.open(folder.join(FILE))?);
        let mut builder = redb::Database::builder();
        builder.set_cache_size(usize::try_from(options.cache_bytes).unwrap_or(usize::MAX));
        builder.set_check_integrity_on_open(true);
        let database = builder.create_with_backend(file.clone())?;
        let transaction = database.begin_write()?;
        transaction.open_table(ITEMS)?;
        transaction.open_table(NOTES)?;
        transaction.commit()?;
        Ok(Self { database, file })
    }

    fn view(&self) -> Result<View, redb::Error> {
        Ok(self.database.begin_read()?.open_table(ITEMS)?)
    }

    fn commit<'a>(
        &self,
        changes: impl Iterator<Item = SealedWrite<'a>>,
        number: u64,
        space: &ReusableSpace,
    ) -> Result<(), redb::Error> {
        let transaction = self.database.begin_write()?;
        {
            let mut table = transaction.open_table(ITEMS)?;
            let mut growth = 0;
            for (key, new) in changes {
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
}

fn get(view: &View, key: &[u8]) -> Result<Option<Bytes>, redb::Error> {
    Ok(view
        .get(key)?
        .map(|stored| Bytes::copy_from_slice(stored.value())))
}

fn items(
    view: &View,
    range: &Range<Bytes>,
    order: KeyOrder,
) -> Result<impl Iterator<Item = Result<Item, Fault>> + use<>, redb::Error> {
    let ascending = view.range_owned(&range.start[..]..&range.end[..])?;
    Ok(order.arrange(ascending).map(|item| {
        let (key, stored) = item.map_err(redb::Error::from)?;
        Ok((
            Bytes::copy_from_slice(key.value()),
            Bytes::copy_from_slice(stored.value()),
        ))
    }))
}

/// An error that contradicts what redb itself wrote is `Broken`, never `System`.
impl From<redb::Error> for Fault {
    fn from(error: redb::Error) -> Self {
        let text = format!("redb: {error}");
        match error {
            redb::Error::Io(error) => Self::of_system(&error, text),
            redb::Error::PreviousIo
            | redb::Error::LockProtocolMismatch
            | redb::Error::DatabaseAlreadyOpen
            | redb::Error::DatabaseClosed => Self::System(text),
            redb::Error::UpgradeRequired(_) | redb::Error::ValueTooLarge(_) => {
                Self::Unsupported(text)
            }
            _ => Self::Broken(text),
        }
    }
}
