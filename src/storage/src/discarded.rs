//! Keeps a database as it was found, before a start goes on without some of its acknowledged writes.
//!
//! The copy is the folder `discarded-<generation>-<session>-<syncs>`. Those numbers come from the marker and the witness, so a
//! start that fails later, and is repeated, finds its copy and makes no other.
//!
//! Invariant: a folder of that name is complete and on the disk, and is never deleted by us.

use crate::folder::{self, DataFolder, FolderError, MarkerState, move_durably, remove};
use crate::marker::EngineName;
use crate::space::Space;
use crate::witness::WitnessRecord;
use rejoin_system::files;
use std::fs;
use std::path::{Path, PathBuf};

/// The subfolder in which a copy is made.
const SCRATCH: &str = "discarding";

/// Whether [`keep_all`] leaves the node enough space. Unless a person has asked for it, a copy takes at most half of what is spare.
pub fn has_space_for_all(folder: &DataFolder, is_requested: bool) -> Result<bool, FolderError> {
    if whole_copy(folder)?.is_some() {
        return Ok(true);
    }
    let mut bytes = 0u64;
    for path in engine_files(folder)? {
        let metadata = path.metadata().map_err(folder::at("read", &path))?;
        bytes = bytes.saturating_add(metadata.len());
    }
    let space = Space::of(folder.path()).map_err(folder::at("measure", folder.path()))?;
    let share = if is_requested { 1 } else { 2 };
    Ok(bytes <= space.spare(0) / share)
}

/// What [`keep_all`] has kept of the present database, if anything.
pub fn whole_copy(folder: &DataFolder) -> Result<Option<PathBuf>, FolderError> {
    Ok(Some(destination(folder, "")?).filter(|path| path.exists()))
}

/// Keeps all files of a closed database, and says where.
pub fn keep_all(folder: &DataFolder) -> Result<PathBuf, FolderError> {
    // RocksDB changes no file of an earlier session.
    let may_link = folder.engine_name() == EngineName::Rocksdb;
    keep(folder, &engine_files(folder)?, may_link, "")
}

/// Keeps some files that the engine will delete but not change, and says where. That takes no further space.
pub fn keep_part(folder: &DataFolder, paths: &[PathBuf]) -> Result<PathBuf, FolderError> {
    keep(folder, paths, true, "-part")
}

/// What stands in the engine's folder, without subfolders.
pub fn engine_files(folder: &DataFolder) -> Result<Vec<PathBuf>, FolderError> {
    let mut paths = folder::entries(&folder.engine())?;
    paths.retain(|path| path.is_file());
    Ok(paths)
}

fn keep(
    folder: &DataFolder,
    paths: &[PathBuf],
    may_link: bool,
    suffix: &str,
) -> Result<PathBuf, FolderError> {
    let destination = destination(folder, suffix)?;
    if !destination.exists() {
        let scratch = folder.path().join(SCRATCH);
        remove(&scratch)?;
        fill(&scratch, paths, may_link).inspect_err(|_| drop(remove(&scratch)))?;
        move_durably(&scratch, &destination)?;
    }
    Ok(destination)
}

fn fill(scratch: &Path, paths: &[PathBuf], may_link: bool) -> Result<(), FolderError> {
    files::make_folder(scratch).map_err(folder::at("create", scratch))?;
    for path in paths {
        let kept = scratch.join(path.file_name().unwrap_or_default());
        // Not every file system has hard links.
        if !may_link || fs::hard_link(path, &kept).is_err() {
            fs::copy(path, &kept).map_err(folder::at("copy", path))?;
        }
        folder::sync(&kept)?;
    }
    folder::sync(scratch)
}

fn destination(folder: &DataFolder, suffix: &str) -> Result<PathBuf, FolderError> {
    let witness = WitnessRecord::read(folder.path())?;
    let (generation, session) = match folder.marker()? {
        MarkerState::Valid(marker) => (marker.generation, marker.session),
        MarkerState::Absent | MarkerState::Damaged => {
            (witness.map_or(0, |witness| witness.generation), 0)
        }
    };
    let syncs = witness.map_or(0, |witness| witness.syncs);
    let name = format!("discarded-{generation:016x}-{session}-{syncs}{suffix}");
    Ok(folder.path().join(name))
}
