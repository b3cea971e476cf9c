//! Opening sled itself: what is saved and removed before it, and redone after it.
//!
//! Does not judge whether what opened is what belongs here: `storage::open` does.
//!
//! Invariant: the journal is empty once a database is confirmed.

use super::database;
use super::extent::SEGMENT_BYTES;
use super::journal::{Identities, RecoveryError, Trees, recover};
use super::log_check;
use super::segment_gc::SegmentGc;
use super::undo::{self, Trial};
use crate::discarded;
use crate::durability::{self, NotDurable};
use crate::fault::{Fault, guarded};
use crate::folder::DataFolder;
use crate::marker::EngineName;
use crate::open::{Database, EngineOptions, OnLoss};
use std::io;
use std::path::{Path, PathBuf};

/// A database that sled opened.
#[derive(Debug)]
pub struct Started {
    pub db: sled::Db,
    pub trees: Trees,
    pub identities: Identities,
    pub tidy: SegmentGc,
    /// Damage that sled has skipped.
    hole: Option<String>,
}

impl Database for Started {
    const NAME: EngineName = EngineName::Sled;
    type Error = Fault;

    fn prove_durable(folder: &Path) -> Result<(), NotDurable> {
        durability::verify(folder)
    }

    fn start(folder: &DataFolder, options: &EngineOptions) -> Result<Self, Fault> {
        let engine = folder.engine();
        let hole = if engine.exists() {
            prepare(folder, options.on_loss)?
        } else {
            None
        };
        // sled panics if the hole had the only state of a page.
        let opened = guarded(|| Self::open(&engine, options, hole.clone()));
        opened.map_err(|fault| match (fault, hole) {
            (Fault::Broken(_), Some(hole)) => {
                Fault::Broken(format!("{hole}, and sled cannot open it without that part"))
            }
            (fault, _) => fault,
        })
    }

    fn confirm(mut self, folder: &DataFolder, _options: &EngineOptions) -> Result<Self, Fault> {
        undo::forget(folder).map_err(failed("remove its file `undo`"))?;
        recover(&self.trees).map_err(|error| match error {
            RecoveryError::Engine(error) => error.into(),
            error => Fault::Broken(error.to_string()),
        })?;
        self.identities = Identities::after(&self.trees)?;
        Ok(self)
    }

    fn undo(folder: &DataFolder) -> Result<(), Fault> {
        restore(folder, Trial::Refused)
    }

    fn discarded_files(&self, folder: &DataFolder) -> Result<Vec<PathBuf>, Fault> {
        Ok(undo::path(folder).into_iter().collect())
    }

    fn known_loss(&self) -> Option<String> {
        self.hole.clone()
    }

    fn read_note(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        Ok(self.db.get(key)?.map(|stored| stored.to_vec()))
    }

    fn write_note(&self, key: &[u8], content: &[u8]) -> Result<(), Fault> {
        self.db.insert(key, content)?;
        self.db.flush()?;
        Ok(())
    }
}

impl Started {
    fn open(engine: &Path, options: &EngineOptions, hole: Option<String>) -> Result<Self, Fault> {
        let db = database::open_patiently(&database::config(engine, options.cache_bytes))?;
        let trees = Trees {
            items: db.open_tree("items")?,
            chunks: db.open_tree("chunks")?,
            entries: db.open_tree("journal")?,
        };
        let identities = Identities::after(&trees)?;
        let tidy = SegmentGc::new(db.open_tree("tidy")?, engine.join("db"), SEGMENT_BYTES)?;
        Ok(Self {
            db,
            trees,
            identities,
            tidy,
            hole,
        })
    }
}

/// Checks the files of a closed database, and saves what sled will overwrite. Returns the hole in its log, if that is accepted.
fn prepare(folder: &DataFolder, on_loss: OnLoss) -> Result<Option<String>, Fault> {
    let engine = folder.engine();
    if matches!(engine.join("db").try_exists(), Ok(false)) {
        return Err(Fault::Broken("its log is gone".to_owned()));
    }
    restore(folder, Trial::Crashed)?;
    database::remove_half_snapshots(&engine)?;
    database::check_settings(&engine)?;
    let report = log_check::examine(&engine).map_err(failed("read its log"))?;
    if let Some(hole) = &report.hole {
        if on_loss != OnLoss::Accept {
            return Err(if report.discards_all {
                Fault::Broken(hole.clone())
            } else {
                Fault::Incomplete(hole.clone())
            });
        }
        // With a hole, sled may take an intact segment for a free one, which no undo brings back.
        if discarded::has_space_for_all(folder, true)? {
            discarded::keep_all(folder)?;
        } else if report.discards_all {
            return Err(Fault::Broken(hole.clone()));
        }
    }
    undo::save(folder, &report).map_err(failed("save the end of its log"))?;
    Ok(report.hole)
}

fn restore(folder: &DataFolder, trial: Trial) -> Result<(), Fault> {
    undo::restore(folder, trial).map_err(failed("put back the end of its log"))
}

fn failed(what: &'static str) -> impl FnOnce(io::Error) -> Fault {
    move |error| Fault::of_system(&error, format!("cannot {what}: {error}"))
}
