//! Undoes a change of the manifest that a power failure has interrupted.
//!
//! RocksDB replaces its file CURRENT before the new manifest's name is synced, and a file system may keep only the former. It
//! deletes the old manifest and log after that sync, so they are still whole. It also takes a record of which only some sectors
//! reached the disk for damage, although nothing depends on a record before its sync.
//!
//! Invariant: this proves nothing; the database is then checked like any other.

use super::log_blocks::{LogBlock, LogRecord};
use rejoin_system::files;
use std::path::Path;
use std::{fs, io};

/// The least that a disk writes as a whole.
const SECTOR_BYTES: usize = 512;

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

/// Ends the current manifest before its first damaged record, if a sector of that was never written. Other damage stays.
pub fn cut_torn_end(folder: &Path) -> io::Result<()> {
    let name = fs::read_to_string(folder.join("CURRENT")).unwrap_or_default();
    let path = folder.join(name.trim_end());
    if number(name.trim_end()).is_none() || !path.try_exists()? {
        return Ok(());
    }
    for block in LogBlock::all(&fs::File::open(&path)?)? {
        let block = block?;
        let Some(record) = block.records().find(|record| !block.is_sound(record)) else {
            continue;
        };
        if lacks_sector(&block, &record) {
            let offset = block.offset + record.start as u64;
            tracing::warn!(file = %path.display(), offset, "cutting a torn write off RocksDB's manifest");
            // No sync: if this is lost, the next start repeats it.
            fs::File::options()
                .write(true)
                .open(&path)?
                .set_len(offset)?;
        }
        break;
    }
    Ok(())
}

/// Such a sector has only zeros behind the earlier records.
fn lacks_sector(block: &LogBlock, record: &LogRecord) -> bool {
    (record.start / SECTOR_BYTES..record.end.div_ceil(SECTOR_BYTES)).any(|sector| {
        let start = record.start.max(sector * SECTOR_BYTES);
        let end = block.bytes.len().min((sector + 1) * SECTOR_BYTES);
        block.bytes[start..end].iter().all(|byte| *byte == 0)
    })
}

fn number(name: &str) -> Option<u64> {
    name.strip_prefix("MANIFEST-")?.parse().ok()
}
