//! Reads the key indexes of a chain as one, without its records.
//!
//! Checks the blocks that it reads, and no others. As in `chain`, the newest file that mentions a key decides.
//!
//! Invariant: it yields a summary of each record that the chain would yield, and holds one block of each file.

use super::block::Block;
use super::chain::BackupChain;
use super::file::{directory_in_tail, has_index, split_last_block};
use super::key_index::{BlockDirectory, BucketCursor, IndexedKey};
use super::location::BackupFolder;
use anyhow::Context as _;
use rejoin_core::limits::operations::BACKUP_BLOCK_BYTES_MAX;
use rejoin_core::replica::layout::order;
use std::collections::VecDeque;
use std::ops::Range;

/// The first guess at how much of a file's end holds its directory. It fits about a million keys.
const DIRECTORY_TAIL_BYTES: u64 = 1024;

/// The index of a chain.
pub struct KeyIndexReader {
    /// The newest first, as far as the first with a complete index; never empty.
    files: Vec<IndexedFile>,
}

impl KeyIndexReader {
    /// None if the chain's last file has no index.
    pub fn open(folder: &BackupFolder, chain: &BackupChain) -> anyhow::Result<Option<Self>> {
        let listed = folder.index()?;
        let mut files = Vec::new();
        for (header, format) in chain.headers() {
            let entry = listed.get(&header.cluster, header.created_at_ms);
            let Some(entry) = entry.filter(|_| has_index(format)) else {
                break;
            };
            let file = IndexedFile::open(folder, entry.name.to_string(), entry.bytes)?;
            let is_complete = !file.directory.is_incremental;
            files.push(file);
            if is_complete {
                return Ok(Some(Self { files }));
            }
        }
        Ok(None)
    }

    /// The cursors of the last file.
    pub fn cursors(&self) -> anyhow::Result<Vec<BucketCursor>> {
        let file = &self.files[0];
        let mut cursors = Vec::new();
        for range in &file.directory.cursors {
            let Block::Cursor(cursor) = file.block(range)? else {
                return Err(file.damaged_at(range));
            };
            cursors.push(cursor);
        }
        Ok(cursors)
    }

    /// The next key that the chain holds.
    pub fn entry(&mut self) -> anyhow::Result<Option<IndexedKey>> {
        loop {
            self.files.iter_mut().try_for_each(IndexedFile::fill)?;
            let heads = self.files.iter().filter_map(|file| file.entries.front());
            // Of equal ones this is the first, which is the newest.
            let Some(first) = heads
                .min_by_key(|&it| (it.partition, order(&it.key)))
                .cloned()
            else {
                return Ok(None);
            };
            for file in &mut self.files {
                file.entries.pop_front_if(|it| it.key == first.key);
            }
            if first.summary.is_some() {
                return Ok(Some(first));
            }
        }
    }
}

struct IndexedFile {
    folder: BackupFolder,
    name: String,
    directory: BlockDirectory,
    blocks_read: usize,
    /// The rest of the current block.
    entries: VecDeque<IndexedKey>,
}

impl IndexedFile {
    fn open(folder: &BackupFolder, name: String, bytes: u64) -> anyhow::Result<Self> {
        let tail_bytes_max = bytes.min(BACKUP_BLOCK_BYTES_MAX as u64);
        let mut tail_bytes = DIRECTORY_TAIL_BYTES;
        let directory = loop {
            let tail = folder.read_range(&name, bytes - tail_bytes.min(tail_bytes_max)..bytes)?;
            let directory = directory_in_tail(&tail);
            if directory.is_some() || tail_bytes >= tail_bytes_max {
                break directory;
            }
            tail_bytes *= 8;
        };
        let directory = directory.with_context(|| {
            format!(
                "{} is not whole: its last blocks are missing or fail their checksum",
                folder.path_of(&name)
            )
        })?;
        Ok(Self {
            folder: folder.clone(),
            name,
            directory,
            blocks_read: 0,
            entries: VecDeque::new(),
        })
    }

    fn fill(&mut self) -> anyhow::Result<()> {
        while self.entries.is_empty()
            && let Some(range) = self.directory.index.get(self.blocks_read)
        {
            let Block::Index(entries) = self.block(range)? else {
                return Err(self.damaged_at(range));
            };
            self.entries = entries.into();
            self.blocks_read += 1;
        }
        Ok(())
    }

    fn block(&self, range: &Range<u64>) -> anyhow::Result<Block> {
        let bytes = self.folder.read_range(&self.name, range.clone())?;
        match split_last_block(&bytes) {
            Some(([], block)) => Ok(block),
            _ => Err(self.damaged_at(range)),
        }
    }

    fn damaged_at(&self, range: &Range<u64>) -> anyhow::Error {
        anyhow::anyhow!(
            "{} is not whole: the block at byte {} fails its checksum or is out of place",
            self.folder.path_of(&self.name),
            range.start
        )
    }
}
