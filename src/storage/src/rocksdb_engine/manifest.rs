//! Undoes a switch of manifests that a power failure has interrupted.
//!
//! RocksDB replaces its file CURRENT before the new manifest's name is synced, and a file system may keep only the former. It
//! deletes the old manifest and log after that sync, so they are still whole.
//!
//! Invariant: this proves nothing; the database is then checked like any other.

use rejoin_system::files;
use std::path::Path;
use std::{fs, io};

/// Points CURRENT at the preceding manifest, if the one that it names is missing.
pub fn fall_back(folder: &Path) -> io::Result<()> {
    let current = folder.join("CURRENT");
    let name = fs::read_to_string(&current).unwrap_or_default();
    let name = name.trim_end();
    let Some(missing) = number(name) else {
        return Ok(());
    };
    if folder.join(name).try_exists()? {
        return Ok(());
    }
    let numbers = fs::read_dir(folder)?
        .flatten()
        .filter_map(|entry| number(entry.file_name().to_str()?));
    let Some(older) = numbers.filter(|number| *number < missing).max() else {
        return Ok(());
    };
    let new = folder.join("CURRENT.new");
    files::write(&new, format!("MANIFEST-{older:06}\n"))?;
    fs::File::open(&new)?.sync_all()?;
    fs::rename(new, current)?;
    fs::File::open(folder)?.sync_all()
}

fn number(name: &str) -> Option<u64> {
    name.strip_prefix("MANIFEST-")?.parse().ok()
}
