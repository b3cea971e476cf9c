//! Finds a change of the manifest that a power failure has interrupted.
//!
//! RocksDB replaces its file CURRENT before the new manifest's name is synced, and a file system may keep only the former. It
//! deletes the old manifest and log after that sync, so they are still whole. It also takes a record of which only some sectors
//! reached the disk for damage, although nothing depends on a record before its sync.
//!
//! Invariant: this proves nothing; the database is then checked like any other.

use super::log_blocks::{LogBlock, LogRecord};
use super::repair::{FileEdit, Repair};
use std::path::Path;
use std::{fs, io};

/// The least that a disk writes as a whole.
const SECTOR_BYTES: usize = 512;

/// Points CURRENT at the preceding manifest if the one that it names is missing, and cuts a torn write off the manifest.
pub fn repairs(folder: &Path) -> io::Result<Vec<Repair>> {
    let current = fs::read_to_string(folder.join("CURRENT")).unwrap_or_default();
    let mut name = current.trim_end().to_owned();
    let mut repairs = Vec::new();
    let Some(named) = number(&name) else {
        return Ok(repairs);
    };
    if !folder.join(&name).try_exists()? {
        let numbers = fs::read_dir(folder)?
            .flatten()
            .filter_map(|entry| number(entry.file_name().to_str()?));
        let Some(older) = numbers.filter(|number| *number < named).max() else {
            return Ok(repairs);
        };
        name = format!("MANIFEST-{older:06}");
        repairs.push(Repair {
            file: "CURRENT".to_owned(),
            change: FileEdit::Replace(format!("{name}\n")),
        });
    }
    if let Some(offset) = torn_end(&folder.join(&name))? {
        tracing::warn!(
            file = name,
            offset,
            "RocksDB's manifest ends in a torn write"
        );
        repairs.push(Repair {
            file: name,
            change: FileEdit::CutAt(offset),
        });
    }
    Ok(repairs)
}

/// The offset of the first damaged record, if a sector of that was never written. Other damage stays.
fn torn_end(path: &Path) -> io::Result<Option<u64>> {
    for block in LogBlock::all(path)? {
        let block = block?;
        if let Some(record) = block.records().find(|record| !block.is_sound(record)) {
            let offset = block.offset + record.start as u64;
            return Ok(lacks_sector(&block, &record).then_some(offset));
        }
    }
    Ok(None)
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
