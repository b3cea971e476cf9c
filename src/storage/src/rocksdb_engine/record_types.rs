//! Keeps a damaged log or manifest from hanging a start.
//!
//! RocksDB 11.8 reads a record's type before its checksum. If damage has turned it into a type of recycled logs, which we never
//! write, `log::Reader` reads that record again forever. With an unknown type instead, it reports the damage like any other.
//!
//! Invariant: only bytes that RocksDB would discard are changed.

use super::log_blocks::LogBlock;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

const RECYCLED_TYPES: [u8; 6] = [5, 6, 7, 8, 11, 131];
const UNKNOWN_TYPE: u8 = 127;

/// Replaces those types in all logs and manifests of a closed database.
pub fn replace_recycled(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let number = name.strip_prefix("MANIFEST-").or(name.strip_suffix(".log"));
        if number.is_some_and(|number| number.parse::<u64>().is_ok()) {
            replace_in(&entry.path())?;
        }
    }
    Ok(())
}

fn replace_in(path: &Path) -> io::Result<()> {
    for block in LogBlock::all(&File::open(path)?)? {
        let block = block?;
        let mut types = block.records().map(|record| record.type_at);
        if let Some(index) = types.find(|at| RECYCLED_TYPES.contains(&block.bytes[*at])) {
            let offset = block.offset + index as u64;
            tracing::warn!(file = %path.display(), offset, byte = block.bytes[index], "marking a record of RocksDB as damaged");
            // No sync: if this is lost, the next start repeats it.
            let writer = File::options().write(true).open(path)?;
            writer.write_all_at(&[UNKNOWN_TYPE], offset)?;
        }
    }
    Ok(())
}
