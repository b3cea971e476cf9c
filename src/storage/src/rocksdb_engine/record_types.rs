//! Keeps a damaged log or manifest from hanging a start.
//!
//! RocksDB 11.8 reads a record's type before its checksum. If damage has turned it into a type of recycled logs, which we never
//! write, `log::Reader` reads that record again forever. With an unknown type instead, it reports the damage like any other.
//!
//! Invariant: only bytes that RocksDB would discard are changed.

use super::log_blocks::LogBlock;
use super::repair::{FileEdit, Repair};
use std::fs;
use std::io;
use std::path::Path;

const RECYCLED_TYPES: [u8; 6] = [5, 6, 7, 8, 11, 131];
const UNKNOWN_TYPE: u8 = 127;

/// Replaces those types in all logs and manifests of a closed database.
pub fn repairs(folder: &Path) -> io::Result<Vec<Repair>> {
    let mut repairs = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let file = entry.file_name().to_string_lossy().into_owned();
        let number = file.strip_prefix("MANIFEST-").or(file.strip_suffix(".log"));
        if number.is_none_or(|number| number.parse::<u64>().is_err()) {
            continue;
        }
        let offsets = recycled_offsets(&entry.path())?;
        if let Some(offset) = offsets.first() {
            tracing::warn!(file, offset, "a record of RocksDB has a damaged type");
            let byte = UNKNOWN_TYPE;
            let change = FileEdit::SetBytes { offsets, byte };
            repairs.push(Repair { file, change });
        }
    }
    Ok(repairs)
}

/// The first in each block.
fn recycled_offsets(path: &Path) -> io::Result<Vec<u64>> {
    let mut offsets = Vec::new();
    for block in LogBlock::all(path)? {
        let block = block?;
        let mut types = block.records().map(|record| record.type_at);
        let index = types.find(|at| RECYCLED_TYPES.contains(&block.bytes[*at]));
        offsets.extend(index.map(|index| block.offset + index as u64));
    }
    Ok(offsets)
}
