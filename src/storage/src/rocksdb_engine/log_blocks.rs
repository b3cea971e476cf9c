//! The format that RocksDB's logs and manifests share: blocks of records, each with a checksum, a length and a type.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// No record crosses the end of a block, and RocksDB discards the rest of a block after a damaged one.
const BLOCK_BYTES: usize = 32 * 1024;
/// A checksum of four bytes, a length of two, and the type.
const HEADER_BYTES: usize = 7;
/// RocksDB rotates a checksum and adds this.
const CHECKSUM_MASK: u32 = 0xa282_ead8;

pub struct LogBlock {
    /// In the file.
    pub offset: u64,
    pub bytes: Vec<u8>,
}

/// Its places are those in its block.
pub struct LogRecord {
    pub start: usize,
    pub type_at: usize,
    /// At most the end of the block, whatever its header says.
    pub end: usize,
    checksum: u32,
}

impl LogBlock {
    /// Those of a file. An error names it.
    pub fn all(path: &Path) -> io::Result<impl Iterator<Item = io::Result<Self>>> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        Ok((0..length).step_by(BLOCK_BYTES).map(move |offset| {
            let mut bytes = vec![0; (length - offset).min(BLOCK_BYTES as u64) as usize];
            file.read_exact_at(&mut bytes, offset).map_err(|error| {
                let text = format!("cannot read {} at byte {offset}: {error}", path.display());
                io::Error::new(error.kind(), text)
            })?;
            Ok(Self { offset, bytes })
        }))
    }

    /// After a damaged record, the others may be made up.
    pub fn records(&self) -> impl Iterator<Item = LogRecord> {
        let record_at = |start: usize| {
            let [checksum @ .., low, high, _] =
                *self.bytes[start..].first_chunk::<HEADER_BYTES>()?;
            let end = start + HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
            Some(LogRecord {
                start,
                type_at: start + HEADER_BYTES - 1,
                end: end.min(self.bytes.len()),
                checksum: u32::from_le_bytes(checksum),
            })
        };
        std::iter::successors(record_at(0), move |record| record_at(record.end))
    }

    pub fn is_sound(&self, record: &LogRecord) -> bool {
        let checksum = crc_fast::crc32_iscsi(&self.bytes[record.type_at..record.end]);
        checksum.rotate_right(15).wrapping_add(CHECKSUM_MASK) == record.checksum
    }
}
