//! The blocks of a backup: what stands between their frames.
//!
//! Knows nothing of files and checksums. The format is described in docs/formats.md.
//!
//! Invariant: a block that was written is read as it was meant; any bytes decode to a block or an error.

use super::key_index::{BlockDirectory, BucketCursor, IndexedKey};
use bytes::Bytes;
use rejoin_core::codec::{DecodeError, Reader, Writer};
use rejoin_core::limits::operations::SAVED_BYTES_MAX;
use rejoin_core::limits::{BUCKET_STORED_BYTES_MAX, BUCKETS_MAX, KEY_BYTES_MAX, NODES_KNOWN_MAX};
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::replica::backup_record::BackupRecord;
use xxhash_rust::xxh3::xxh3_64;

const NAME_BYTES_MAX: usize = 256;

/// What the backup is of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    pub cluster: String,
    /// Of the rejoin that wrote it.
    pub version: String,
    /// Milliseconds since 1970.
    pub created_at_ms: u64,
    pub partitions: u64,
    /// The nodes that were read.
    pub nodes: Vec<String>,
    /// Members that were skipped.
    pub without: Vec<String>,
    /// The buckets that were asked for; none: all.
    pub buckets: Vec<String>,
    /// Hash of the ring under which it was begun; none if the members might change, or the writer did not say it.
    pub ring_hash: Option<u64>,
}

/// Identifies the backup that an increment is based on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BaseLink {
    pub created_at_ms: u64,
    pub header_hash: u64,
}

/// What a backup holds. A key of which a node kept something for another is there more than once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize)]
pub struct Totals {
    pub plugins: u64,
    pub records: u64,
    pub values: u64,
    pub tombstones: u64,
    /// Merges whose inputs are kept.
    pub merges: u64,
}

/// What the cluster held when it was backed up, whether the file is a full backup or an increment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Census {
    pub values: u64,
    /// The ids of the data folders that were read, as far as their nodes reported them.
    pub disks: Vec<u64>,
}

/// One block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Block {
    Header(Header),
    /// Only in an increment.
    Base(BaseLink),
    /// The rows of buckets and plugins.
    Catalog(Bytes),
    Plugin(Digest, Bytes),
    /// What nodes kept for other nodes, in no order.
    Hints(Vec<BackupRecord>),
    Records(Vec<BackupRecord>),
    /// Keys that the base has and the cluster no longer had.
    Removed(Vec<Key>),
    /// All records of so many partitions stand before it, from the first on.
    Mark(u64),
    /// This and the next two are only in format 3.
    Index(Vec<IndexedKey>),
    Cursor(BucketCursor),
    /// Directly before the census.
    Directory(BlockDirectory),
    /// From format 2 on, the last block but one.
    Census(Census),
    End(Totals, Bytes),
}

impl Block {
    pub(super) fn kind(&self) -> u8 {
        match self {
            Self::Header(_) => b'H',
            Self::Base(_) => b'B',
            Self::Catalog(_) => b'C',
            Self::Plugin(..) => b'P',
            Self::Hints(_) => b'I',
            Self::Records(_) => b'R',
            Self::Removed(_) => b'D',
            Self::Mark(_) => b'M',
            Self::Index(_) => b'K',
            Self::Cursor(_) => b'J',
            Self::Directory(_) => b'T',
            Self::Census(_) => b'S',
            Self::End(..) => b'E',
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        match self {
            Self::Header(header) => header.encode(&mut writer),
            Self::Base(link) => {
                writer.number(link.created_at_ms);
                writer.fixed(link.header_hash);
            }
            Self::Catalog(rows) => writer.raw(rows),
            Self::Plugin(digest, bytes) => {
                writer.raw(&digest.0);
                writer.raw(bytes);
            }
            Self::Removed(keys) => {
                for key in keys {
                    writer.bytes(key.bucket().as_str().as_bytes());
                    writer.bytes(key.bytes());
                }
            }
            Self::Hints(records) | Self::Records(records) => {
                for saved in records {
                    writer.bytes(&saved.encode());
                }
            }
            Self::Mark(partitions) => writer.number(*partitions),
            Self::Index(entries) => IndexedKey::encode_all(entries, &mut writer),
            Self::Cursor(cursor) => cursor.encode(&mut writer),
            Self::Directory(directory) => directory.encode(&mut writer),
            Self::Census(census) => census.encode(&mut writer),
            Self::End(totals, digest) => {
                totals.encode(&mut writer);
                writer.raw(digest);
            }
        }
        writer.finish()
    }

    /// None: the kind is one of a later release.
    pub(super) fn decode(kind: u8, payload: Bytes) -> Result<Option<Self>, DecodeError> {
        let mut reader = Reader::new(payload);
        let block = match kind {
            b'H' => Self::Header(Header::decode(&mut reader)?),
            b'B' => Self::Base(BaseLink {
                created_at_ms: reader.number()?,
                header_hash: reader.fixed()?,
            }),
            b'C' => Self::Catalog(reader.raw(reader.remaining())?),
            b'P' => {
                let digest = reader.digest()?;
                Self::Plugin(digest, reader.raw(reader.remaining())?)
            }
            b'I' => Self::Hints(until_end(&mut reader, record)?),
            b'R' => Self::Records(until_end(&mut reader, record)?),
            b'D' => Self::Removed(until_end(&mut reader, key)?),
            b'M' => Self::Mark(reader.number()?),
            b'K' => Self::Index(IndexedKey::decode_all(&mut reader)?),
            b'J' => Self::Cursor(BucketCursor::decode(&mut reader)?),
            b'T' => Self::Directory(BlockDirectory::decode(&mut reader)?),
            b'S' => Self::Census(Census::decode(&mut reader)?),
            b'E' => Self::End(Totals::decode(&mut reader)?, reader.raw(32)?),
            _ => return Ok(None),
        };
        reader.finish()?;
        Ok(Some(block))
    }
}

fn until_end<T>(
    reader: &mut Reader,
    item: fn(&mut Reader) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut items = Vec::new();
    while reader.remaining() > 0 {
        items.push(item(reader)?);
    }
    Ok(items)
}

fn record(reader: &mut Reader) -> Result<BackupRecord, DecodeError> {
    BackupRecord::decode(reader.bytes("a record", SAVED_BYTES_MAX)?)
}

fn key(reader: &mut Reader) -> Result<Key, DecodeError> {
    let bucket = reader.text("a bucket name", BUCKET_STORED_BYTES_MAX)?;
    let bytes = reader.bytes("a key", KEY_BYTES_MAX)?;
    let key = BucketName::stored(&bucket).and_then(|bucket| Key::new(bucket, bytes));
    key.map_err(|_| DecodeError::Malformed("a key"))
}

impl Header {
    /// How an increment refers to this backup.
    pub fn link(&self) -> BaseLink {
        let mut writer = Writer::default();
        self.encode(&mut writer);
        BaseLink {
            created_at_ms: self.created_at_ms,
            header_hash: xxh3_64(&writer.finish()),
        }
    }

    fn encode(&self, writer: &mut Writer) {
        writer.bytes(self.cluster.as_bytes());
        writer.bytes(self.version.as_bytes());
        writer.number(self.created_at_ms);
        writer.number(self.partitions);
        for names in [&self.nodes, &self.without, &self.buckets] {
            writer.number(names.len() as u64);
            for name in names {
                writer.bytes(name.as_bytes());
            }
        }
        if let Some(hash) = self.ring_hash {
            writer.number(hash);
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            cluster: reader.text("a cluster's name", NAME_BYTES_MAX)?,
            version: reader.text("a version", NAME_BYTES_MAX)?,
            created_at_ms: reader.number()?,
            partitions: reader.number()?,
            nodes: names(reader, NODES_KNOWN_MAX)?,
            without: names(reader, NODES_KNOWN_MAX)?,
            buckets: names(reader, BUCKETS_MAX)?,
            ring_hash: match reader.remaining() {
                0 => None,
                _ => Some(reader.number()?),
            },
        })
    }
}

fn names(reader: &mut Reader, limit: usize) -> Result<Vec<String>, DecodeError> {
    let mut names = Vec::new();
    for _ in 0..reader.number_max("names", limit)? {
        names.push(reader.text("a name", NAME_BYTES_MAX)?);
    }
    Ok(names)
}

impl Census {
    fn encode(&self, writer: &mut Writer) {
        writer.number(self.values);
        writer.number(self.disks.len() as u64);
        for disk in &self.disks {
            writer.fixed(*disk);
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let values = reader.number()?;
        let mut disks = Vec::new();
        for _ in 0..reader.number_max("disks", NODES_KNOWN_MAX)? {
            disks.push(reader.fixed()?);
        }
        Ok(Self { values, disks })
    }
}

impl Totals {
    fn encode(&self, writer: &mut Writer) {
        let Self {
            plugins,
            records,
            values,
            tombstones,
            merges,
        } = self;
        for count in [plugins, records, values, tombstones, merges] {
            writer.number(*count);
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            plugins: reader.number()?,
            records: reader.number()?,
            values: reader.number()?,
            tombstones: reader.number()?,
            merges: reader.number()?,
        })
    }

    pub(super) fn count(&mut self, block: &Block) {
        match block {
            Block::Plugin(..) => self.plugins += 1,
            Block::Hints(records) | Block::Records(records) => {
                records.iter().for_each(|saved| self.count_record(saved));
            }
            _ => {}
        }
    }

    pub(super) fn count_record(&mut self, saved: &BackupRecord) {
        let versions = saved.object.versions();
        let tombstones = versions.filter(|(_, version)| version.is_tombstone());
        self.records += 1;
        self.tombstones += tombstones.count() as u64;
        self.values += saved.object.values().count() as u64;
        self.merges += saved.replaced.len() as u64;
    }
}
