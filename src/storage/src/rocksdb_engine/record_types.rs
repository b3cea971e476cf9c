//! Keeps a damaged log or manifest from hanging a start.
//!
//! RocksDB 11.8 reads a record's type before its checksum. If damage has turned it into a type of recycled logs, which we never
//! write, `log::Reader` reads that record again forever. With an unknown type instead, it reports the damage like any other.
//!
//! Invariant: only bytes that RocksDB would discard are changed.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// No record crosses the end of a block, and RocksDB discards the rest of a block after a damaged one.
const BLOCK_BYTES: usize = 32 * 1024;
/// A checksum of four bytes, a length of two, and the type.
const HEADER_BYTES: usize = 7;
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
    let file = File::open(path)?;
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    for start in (0..file.metadata()?.len()).step_by(BLOCK_BYTES) {
        block.clear();
        (&file).take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
        if let Some(index) = first_recycled(&block) {
            let offset = start + index as u64;
            tracing::warn!(file = %path.display(), offset, byte = block[index], "marking a record of RocksDB as damaged");
            // No sync: if this is lost, the next start repeats it.
            let writer = File::options().write(true).open(path)?;
            writer.write_all_at(&[UNKNOWN_TYPE], offset)?;
        }
    }
    Ok(())
}

fn first_recycled(block: &[u8]) -> Option<usize> {
    let mut start = 0;
    loop {
        let [.., low, high, kind] = *block.get(start..)?.first_chunk::<HEADER_BYTES>()?;
        if RECYCLED_TYPES.contains(&kind) {
            return Some(start + HEADER_BYTES - 1);
        }
        start += HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
    }
}
