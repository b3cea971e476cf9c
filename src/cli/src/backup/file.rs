//! The format of a backup: a magic number, then blocks, each with its length and its checksum, the last of which counts
//! all and carries the digest of everything before it.
//!
//! Knows nothing of clusters. The format is described in docs/formats.md.
//!
//! Invariant: no byte is believed before its block's checksum, and a file without its last block is not whole.

use super::block::{Block, Census, Header, Totals};
use super::key_index::{BlockDirectory, BucketCursor, INDEX_BLOCK_KEYS_MAX, IndexedKey};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::codec::DecodeError;
use rejoin_core::limits::operations::{BACKUP_BLOCK_BYTES, BACKUP_BLOCK_BYTES_MAX};
use rejoin_core::names::Key;
use rejoin_core::replica::backup_record::BackupRecord;
use sha2::{Digest as _, Sha256};
use std::io::{self, Read, Write};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The latest format. Any new kind of block, and any change to a payload, needs a new number and a golden file.
/// Format 1 has two forms: the earlier one has no ring hash in its header, and no blocks `B`, `I` and `D`. Formats 2 and 3 are
/// read as 4 and 5.
pub const FORMAT: u8 = 5;
pub const FORMAT_WITHOUT_INDEX: u8 = 4;
pub const FORMAT_WITH_INDEX: u8 = FORMAT;
/// Enough of the end of a file to hold its last two blocks.
pub const TAIL_BYTES: u64 = 64 * 1024;

/// The format's number follows it.
const MAGIC: &[u8; 8] = b"REJOINBK";
const HEADER_OFFSET: usize = MAGIC.len() + 1;
const FRAME_BYTES: usize = 1 + 4;
const CHECKSUM_BYTES: usize = 8;

/// Why a file is not believed.
#[derive(Debug, thiserror::Error)]
pub enum BackupFileError {
    #[error("the file cannot be read: {0}")]
    Io(#[from] io::Error),
    #[error("this is not a Rejoin backup")]
    NotABackup,
    #[error(
        "it has backup format {found}, and this release reads formats up to {FORMAT}; use the release that wrote it, or a later one"
    )]
    LaterFormat { found: u8 },
    #[error(
        "the file ends after {at} bytes, in the middle of the backup; it was truncated, or never finished"
    )]
    Truncated { at: u64 },
    #[error(
        "the block at byte {at} fails its checksum; the file is damaged, take another copy of it"
    )]
    Checksum { at: u64 },
    #[error("the block at byte {at} has {found} bytes, the limit is {BACKUP_BLOCK_BYTES_MAX}")]
    TooLong { at: u64, found: usize },
    #[error("the block at byte {at} is of a kind that this release does not know: {kind}")]
    Kind { at: u64, kind: u8 },
    #[error("the block at byte {at} is out of place")]
    Order { at: u64 },
    #[error("the block at byte {at} has something that {error}")]
    Malformed { at: u64, error: DecodeError },
    #[error(
        "the digest or the counts of the whole file do not match its last block; it is damaged"
    )]
    Totals,
    #[error("{found} bytes follow the end of the backup")]
    Trailing { found: u64 },
}

impl BackupFileError {
    /// False if the file may be whole, and only cannot be read here and now.
    pub fn is_damage(&self) -> bool {
        !matches!(self, Self::Io(_) | Self::LaterFormat { .. })
    }
}

/// How far a backup has been written or read.
#[derive(Debug, Clone, Default)]
pub struct FileOffset {
    pub bytes: u64,
    pub totals: Totals,
    digest: Sha256,
}

impl FileOffset {
    fn pass(&mut self, bytes: &[u8]) {
        self.digest.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    fn digest(&self) -> Bytes {
        Bytes::copy_from_slice(&self.digest.clone().finalize())
    }
}

/// Writes a backup.
#[derive(Debug)]
pub struct FileWriter<W> {
    out: W,
    place: FileOffset,
    /// The hints, records or removed keys that the next block will have.
    waiting: Option<Block>,
    waiting_bytes: usize,
    index: Option<OpenIndex>,
}

/// The key index of a file that is being written.
#[derive(Debug, Default)]
struct OpenIndex {
    directory: BlockDirectory,
    waiting: Vec<IndexedKey>,
    waiting_bytes: usize,
}

pub fn has_index(format: u8) -> bool {
    matches!(format, 3 | FORMAT_WITH_INDEX)
}

impl<W: Write> FileWriter<W> {
    /// Begins a new backup.
    pub fn begin(out: W, header: Header) -> io::Result<Self> {
        Self::begin_in_format(FORMAT_WITHOUT_INDEX, out, header)
    }

    /// Begins a new backup with a key index, which `end_index` completes.
    pub fn begin_with_index(out: W, header: Header) -> io::Result<Self> {
        let mut writer = Self::begin_in_format(FORMAT_WITH_INDEX, out, header)?;
        writer.index = Some(OpenIndex::default());
        Ok(writer)
    }

    /// Begins a copy of a backup that has this format.
    pub fn begin_in_format(format: u8, out: W, header: Header) -> io::Result<Self> {
        let mut writer = Self::resume(out, FileOffset::default());
        writer.raw(MAGIC)?;
        writer.raw(&[format])?;
        writer.block(&Block::Header(header))?;
        Ok(writer)
    }

    /// Resumes an interrupted backup after the part that was read; `out` is at that offset.
    pub fn resume(out: W, place: FileOffset) -> Self {
        Self {
            out,
            place,
            waiting: None,
            waiting_bytes: 0,
            index: None,
        }
    }

    pub fn hint(&mut self, saved: BackupRecord) -> io::Result<()> {
        let bytes = size_bytes(&saved);
        match &mut self.waiting {
            Some(Block::Hints(hints)) => hints.push(saved),
            _ => self.start(Block::Hints(vec![saved]))?,
        }
        self.grow(bytes)
    }

    pub fn record(&mut self, saved: BackupRecord) -> io::Result<()> {
        let bytes = size_bytes(&saved);
        match &mut self.waiting {
            Some(Block::Records(records)) => records.push(saved),
            _ => self.start(Block::Records(vec![saved]))?,
        }
        self.grow(bytes)
    }

    pub fn removed(&mut self, key: Key) -> io::Result<()> {
        let bytes = key_bytes(&key);
        match &mut self.waiting {
            Some(Block::Removed(keys)) => keys.push(key),
            _ => self.start(Block::Removed(vec![key]))?,
        }
        self.grow(bytes)
    }

    pub fn has_index(&self) -> bool {
        self.index.is_some()
    }

    /// Adds an entry to the key index, if the file has one.
    pub fn index(&mut self, entry: IndexedKey) -> io::Result<()> {
        let Some(mut index) = self.index.take() else {
            return Ok(());
        };
        index.waiting_bytes += key_bytes(&entry.key);
        index.waiting.push(entry);
        if index.waiting_bytes >= BACKUP_BLOCK_BYTES || index.waiting.len() == INDEX_BLOCK_KEYS_MAX
        {
            self.flush_index(&mut index)?;
        }
        self.index = Some(index);
        Ok(())
    }

    /// Completes the key index, if the file has one. The census must follow.
    pub fn end_index(
        &mut self,
        cursors: Vec<BucketCursor>,
        is_incremental: bool,
    ) -> io::Result<()> {
        let Some(mut index) = self.index.take() else {
            return Ok(());
        };
        self.flush_index(&mut index)?;
        let mut directory = index.directory;
        directory.is_incremental = is_incremental;
        for cursor in cursors {
            directory
                .cursors
                .push(self.located(&Block::Cursor(cursor))?);
        }
        self.block(&Block::Directory(directory))
    }

    fn flush_index(&mut self, index: &mut OpenIndex) -> io::Result<()> {
        let block = Block::Index(std::mem::take(&mut index.waiting));
        index.waiting_bytes = 0;
        index.directory.index.push(self.located(&block)?);
        Ok(())
    }

    /// Writes a block, and returns where it is.
    fn located(&mut self, block: &Block) -> io::Result<Range<u64>> {
        self.flush()?;
        let start = self.place.bytes;
        self.block(block)?;
        Ok(start..self.place.bytes)
    }

    fn start(&mut self, block: Block) -> io::Result<()> {
        self.flush()?;
        self.waiting = Some(block);
        Ok(())
    }

    fn grow(&mut self, bytes: usize) -> io::Result<()> {
        self.waiting_bytes += bytes;
        match self.waiting_bytes >= BACKUP_BLOCK_BYTES {
            true => self.flush(),
            false => Ok(()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.waiting_bytes = 0;
        match self.waiting.take() {
            Some(block) => self.block(&block),
            None => Ok(()),
        }
    }

    /// A block behind all records so far.
    pub fn block(&mut self, block: &Block) -> io::Result<()> {
        self.flush()?;
        self.place.totals.count(block);
        let payload = block.encode();
        let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        let mut frame = vec![block.kind()];
        frame.extend_from_slice(&length.to_be_bytes());
        frame.extend_from_slice(&payload);
        let checksum = xxh3_64(&frame);
        frame.extend_from_slice(&checksum.to_be_bytes());
        self.raw(&frame)
    }

    fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.place.pass(bytes);
        self.out.write_all(bytes)
    }

    pub fn place(&self) -> &FileOffset {
        &self.place
    }

    /// The last block. Hands back what has to be flushed and synced.
    pub fn end(mut self) -> io::Result<(W, FileOffset)> {
        self.flush()?;
        let digest = self.place.digest();
        self.block(&Block::End(self.place.totals, digest))?;
        Ok((self.out, self.place))
    }
}

/// About what a record takes in a block. Its merge log may be far larger than its object.
fn size_bytes(saved: &BackupRecord) -> usize {
    let inputs = saved.replaced.iter().flat_map(|merge| &merge.inputs);
    let log_bytes: usize = inputs.map(Version::size_bytes).sum();
    key_bytes(&saved.key) + saved.object.size_bytes() + log_bytes
}

fn key_bytes(key: &Key) -> usize {
    key.bucket().as_str().len() + key.bytes().len()
}

/// Reads a backup, block by block.
#[derive(Debug)]
pub struct FileReader<R> {
    input: R,
    format: u8,
    place: FileOffset,
    is_over: bool,
}

impl<R: Read> FileReader<R> {
    /// Reads as far as the header.
    pub fn open(input: R) -> Result<(Self, Header), BackupFileError> {
        let mut reader = Self {
            input,
            format: FORMAT,
            place: FileOffset::default(),
            is_over: false,
        };
        let start = reader.exactly(HEADER_OFFSET)?;
        reader.format = match start.strip_prefix(MAGIC) {
            Some(&[format @ 1..=FORMAT]) => format,
            Some(&[found]) if found > FORMAT => return Err(BackupFileError::LaterFormat { found }),
            _ => return Err(BackupFileError::NotABackup),
        };
        reader.place.pass(&start);
        match reader.block()? {
            Some(Block::Header(header)) => Ok((reader, header)),
            _ => Err(BackupFileError::Order { at: 0 }),
        }
    }

    /// The next block; none behind the last one, which was the right one then.
    pub fn block(&mut self) -> Result<Option<Block>, BackupFileError> {
        let at = self.place.bytes;
        if self.is_over {
            return Ok(None);
        }
        let mut frame = self.exactly(FRAME_BYTES)?;
        let length = u32::from_be_bytes([frame[1], frame[2], frame[3], frame[4]]) as usize;
        if length > BACKUP_BLOCK_BYTES_MAX {
            let found = length;
            return Err(BackupFileError::TooLong { at, found });
        }
        frame.extend(self.exactly(length)?);
        let checksum = self.exactly(CHECKSUM_BYTES)?;
        if checksum != xxh3_64(&frame).to_be_bytes() {
            return Err(BackupFileError::Checksum { at });
        }
        let kind = frame[0];
        let payload = Bytes::from(frame).slice(FRAME_BYTES..);
        let block = Block::decode(kind, payload.clone());
        let block = block.map_err(|error| BackupFileError::Malformed { at, error })?;
        let Some(block) = block else {
            return Err(BackupFileError::Kind { at, kind });
        };
        if matches!(block, Block::Header(_)) && at != HEADER_OFFSET as u64 {
            return Err(BackupFileError::Order { at });
        }
        if let Block::End(totals, digest) = &block {
            self.check_end(totals, digest)?;
        }
        self.place.totals.count(&block);
        let length = (length as u32).to_be_bytes();
        for part in [&[kind][..], &length, &payload, &checksum] {
            self.place.pass(part);
        }
        Ok(Some(block))
    }

    fn check_end(&mut self, totals: &Totals, digest: &Bytes) -> Result<(), BackupFileError> {
        if *totals != self.place.totals || *digest != self.place.digest() {
            return Err(BackupFileError::Totals);
        }
        self.is_over = true;
        let found = io::copy(&mut self.input, &mut io::sink())?;
        match found {
            0 => Ok(()),
            found => Err(BackupFileError::Trailing { found }),
        }
    }

    pub fn format(&self) -> u8 {
        self.format
    }

    /// How far it was read: behind the last block.
    pub fn place(&self) -> &FileOffset {
        &self.place
    }

    /// Reads in steps, so that a length that lies costs no memory.
    fn exactly(&mut self, length: usize) -> Result<Vec<u8>, BackupFileError> {
        let mut bytes = Vec::new();
        self.input
            .by_ref()
            .take(length as u64)
            .read_to_end(&mut bytes)?;
        match bytes.len() == length {
            true => Ok(bytes),
            false => Err(BackupFileError::Truncated {
                at: self.place.bytes + bytes.len() as u64,
            }),
        }
    }
}

/// The census in the last `TAIL_BYTES` of a file; `None` if the file does not end as a backup does.
///
/// A file of format 1 has no census, so its own count of values stands in. For an increment that is a lower bound.
pub fn census_in_tail(tail: &[u8]) -> Option<Census> {
    let (before, Block::End(totals, _)) = split_last_block(tail)? else {
        return None;
    };
    Some(match split_last_block(before) {
        Some((_, Block::Census(census))) => census,
        _ => Census {
            values: totals.values,
            disks: Vec::new(),
        },
    })
}

/// The directory in the end of a file; `None` if it does not begin there, or the end is damaged.
pub(super) fn directory_in_tail(tail: &[u8]) -> Option<BlockDirectory> {
    let (before, end) = split_last_block(tail)?;
    let (before, census) = split_last_block(before)?;
    match (split_last_block(before)?.1, census, end) {
        (Block::Directory(directory), Block::Census(_), Block::End(..)) => Some(directory),
        _ => None,
    }
}

/// Searches backwards for the frame whose length and checksum fit the end of `bytes`.
pub(super) fn split_last_block(bytes: &[u8]) -> Option<(&[u8], Block)> {
    let (framed, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
    (0..framed.len()).rev().find_map(|start| {
        let (before, frame) = framed.split_at(start);
        let ([kind, length @ ..], payload) = frame.split_first_chunk::<FRAME_BYTES>()?;
        if u32::from_be_bytes(*length) as usize != payload.len()
            || xxh3_64(frame).to_be_bytes() != *checksum
        {
            return None;
        }
        let block = Block::decode(*kind, Bytes::copy_from_slice(payload));
        Some((before, block.ok()??))
    })
}
