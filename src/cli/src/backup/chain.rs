//! Reads a full backup and the increments after it as one backup.
//!
//! All files list their keys in the same order, so they are read side by side, one block of each at a time. For each key
//! the newest file that mentions it decides. Older records are not merged in: `sync` would bring back a value whose
//! tombstone was reaped between two backups.
//!
//! Invariant: a chain yields what a full backup in the place of its last file would have held.

use super::block::{BaseLink, Block, Header};
use super::file::{BackupFileError, FileReader};
use super::index::time_in_name;
use super::location::{BackupFolder, BackupLocation};
use crate::arguments::backup::CHAIN_FILES_MAX;
use crate::failure::FailureKind;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::{Digest, Key};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::layout::order;
use rejoin_sandbox::library::digest_of;
use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};

const PIPE_NAME: &str = "standard input";

/// The last file of a chain.
pub enum ChainTip {
    Pipe,
    /// A copy of standard input, which can be read more than once.
    Spooled(File),
    File(BackupFolder, String),
}

impl ChainTip {
    /// A folder stands for its newest backup.
    pub fn find(location: &str) -> anyhow::Result<Self> {
        let folder = match BackupLocation::parse(location)? {
            BackupLocation::Pipe => return Ok(Self::Pipe),
            BackupLocation::File(folder, name) => return Ok(Self::File(folder, name)),
            BackupLocation::Folder(folder) => folder,
        };
        let index = folder.index()?;
        let Some(newest) = index.entries().next_back().map(|entry| &entry.name) else {
            return Err(FailureKind::NotFound.error(format!("there is no backup in {folder}")));
        };
        anyhow::ensure!(
            index.entries().all(|it| it.name.cluster == newest.cluster),
            "{folder} has backups of several clusters; name one that `rejoin backup list` shows"
        );
        Ok(Self::File(folder, newest.to_string()))
    }

    /// Copies standard input to a temporary file without a name.
    pub fn spooled(self) -> anyhow::Result<Self> {
        let Self::Pipe = self else { return Ok(self) };
        let why = "copying standard input to a temporary file; TMPDIR chooses its folder";
        let mut copy = tempfile::tempfile().context(why)?;
        io::copy(&mut io::stdin(), &mut copy).context(why)?;
        Ok(Self::Spooled(copy))
    }

    pub fn open(&self) -> anyhow::Result<BackupChain> {
        match self {
            Self::Pipe => BackupChain::of_stream(PIPE_NAME, Box::new(io::stdin())),
            Self::Spooled(copy) => {
                let mut copy = copy.try_clone()?;
                copy.rewind()?;
                BackupChain::of_stream(PIPE_NAME, Box::new(BufReader::new(copy)))
            }
            Self::File(folder, name) => BackupChain::open(folder, name),
        }
    }
}

/// What a chain holds. Plugins come first.
#[derive(Debug, PartialEq, Eq)]
pub enum ChainItem {
    Plugin(Digest, Bytes),
    Hint(BackupRecord),
    /// In the order of partitions and keys.
    Record(u64, BackupRecord),
}

/// The open files of a chain.
pub struct BackupChain {
    /// The newest first; never empty.
    files: Vec<ChainFile>,
    /// The plugins that were yielded.
    plugins: BTreeSet<Digest>,
}

impl BackupChain {
    /// Opens a file and, if it is an increment, the files in its folder that it is based on.
    pub fn open(folder: &BackupFolder, name: &str) -> anyhow::Result<Self> {
        let open = |name: &str| ChainFile::open(folder.path_of(name), folder.open(name)?);
        let mut files = vec![open(name)?];
        let index = files[0].base.map(|_| folder.index()).transpose()?;
        let index = index.unwrap_or_default();
        while let Some((file, Some(link))) = files.last().map(|file| (file, file.base)) {
            anyhow::ensure!(
                files.len() < usize::from(CHAIN_FILES_MAX),
                "{name} is based on more than {CHAIN_FILES_MAX} files"
            );
            let entry = index.get(&file.header.cluster, link.created_at_ms);
            let entry = entry.with_context(|| {
                format!(
                    "{} is based on the backup of {}, which is missing in {folder}; put it back, or use an earlier backup",
                    file.name,
                    time_in_name(link.created_at_ms)
                )
            })?;
            let base = open(&entry.name.to_string())?;
            anyhow::ensure!(
                base.header.link() == link,
                "{} is not the backup that {} is based on; put the original back",
                base.name,
                file.name
            );
            files.push(base);
        }
        let plugins = BTreeSet::new();
        Ok(Self { files, plugins })
    }

    /// A full backup that is in no folder.
    pub fn of_stream(name: &str, input: Box<dyn Read>) -> anyhow::Result<Self> {
        let file = ChainFile::open(name.to_owned(), input)?;
        anyhow::ensure!(
            file.base.is_none(),
            "{name} is an incremental backup; name it in the folder that has the backups before it"
        );
        let (files, plugins) = (vec![file], BTreeSet::new());
        Ok(Self { files, plugins })
    }

    pub fn header(&self) -> &Header {
        &self.files[0].header
    }

    /// The header and the format of each file, the newest first.
    pub fn headers(&self) -> impl Iterator<Item = (&Header, u8)> {
        self.files
            .iter()
            .map(|file| (&file.header, file.reader.format()))
    }

    /// The definitions of the buckets and plugins.
    pub fn catalog(&self) -> &Catalog {
        &self.files[0].catalog
    }

    /// The paths or URLs of the files, the oldest first.
    pub fn names(&self) -> Vec<String> {
        let files = self.files.iter().rev();
        files.map(|file| file.name.clone()).collect()
    }

    pub fn bytes_read(&self) -> u64 {
        let files = self.files.iter();
        files.map(|file| file.reader.place().bytes).sum()
    }

    /// None after the last item; only then are all files known to be whole.
    pub fn item(&mut self) -> anyhow::Result<Option<ChainItem>> {
        loop {
            let Some((age, entry)) = self.take_first()? else {
                return self.check_plugins().map(|()| None);
            };
            let is_newest = age == 0;
            match entry {
                FileEntry::Plugin(digest, bytes) => {
                    let is_wanted = is_newest || self.catalog().plugin(digest).is_some();
                    if is_wanted && self.plugins.insert(digest) {
                        return Ok(Some(ChainItem::Plugin(digest, bytes)));
                    }
                }
                // Every file has all hints of its time.
                FileEntry::Hint(record) if is_newest => return Ok(Some(ChainItem::Hint(record))),
                FileEntry::Record(partition, record) => {
                    return Ok(Some(ChainItem::Record(partition, record)));
                }
                FileEntry::Hint(_) | FileEntry::Removed(..) => {}
            }
        }
    }

    /// The first entry of all files, with the number of newer files. Drops what older files say of the same key.
    fn take_first(&mut self) -> anyhow::Result<Option<(usize, FileEntry)>> {
        self.files.iter_mut().try_for_each(ChainFile::fill)?;
        let heads = self.files.iter().enumerate();
        let heads = heads.filter_map(|(age, file)| Some((file.entries.front()?.position(), age)));
        let Some((_, age)) = heads.min() else {
            return Ok(None);
        };
        let first = self.files[age].entries.pop_front();
        let first = first.expect("it was the smallest head");
        if let position @ Position::Key(..) = first.position() {
            for older in &mut self.files[age + 1..] {
                older.entries.pop_front_if(|it| it.position() == position);
            }
        }
        Ok(Some((age, first)))
    }

    fn check_plugins(&self) -> anyhow::Result<()> {
        let buckets = self.catalog().buckets();
        let mut needed = buckets.flat_map(|(_, properties)| properties.plugins());
        match needed.find(|digest| !self.plugins.contains(digest)) {
            Some(digest) => anyhow::bail!(
                "{} is not whole: it lacks the plugin {digest}, which one of its buckets uses",
                self.files[0].name
            ),
            None => Ok(()),
        }
    }
}

enum FileEntry {
    Plugin(Digest, Bytes),
    Hint(BackupRecord),
    Record(u64, BackupRecord),
    Removed(u64, Key),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Position<'a> {
    Plugin,
    Hint,
    Key(u64, (usize, &'a str, &'a [u8])),
}

impl FileEntry {
    fn position(&self) -> Position<'_> {
        match self {
            Self::Plugin(..) => Position::Plugin,
            Self::Hint(_) => Position::Hint,
            Self::Record(partition, BackupRecord { key, .. }) | Self::Removed(partition, key) => {
                Position::Key(*partition, order(key))
            }
        }
    }
}

/// One file, read as far as its current block.
struct ChainFile {
    name: String,
    reader: FileReader<Box<dyn Read>>,
    header: Header,
    base: Option<BaseLink>,
    catalog: Catalog,
    partition: u64,
    /// The rest of the current block.
    entries: VecDeque<FileEntry>,
}

impl ChainFile {
    fn open(name: String, input: Box<dyn Read>) -> anyhow::Result<Self> {
        Self::read_start(name.clone(), input).map_err(|error| blame(&name, error))
    }

    fn read_start(name: String, input: Box<dyn Read>) -> anyhow::Result<Self> {
        let (mut reader, header) = FileReader::open(input)?;
        let (base, next) = match reader.block()? {
            Some(Block::Base(link)) => (Some(link), reader.block()?),
            other => (None, other),
        };
        let Some(Block::Catalog(rows)) = next else {
            anyhow::bail!("it has no list of its buckets");
        };
        Ok(Self {
            name,
            reader,
            header,
            base,
            catalog: Catalog::decode(rows).context("the list of its buckets")?,
            partition: 0,
            entries: VecDeque::new(),
        })
    }

    /// Reads until there is an entry, or the file has ended.
    fn fill(&mut self) -> anyhow::Result<()> {
        self.try_fill().map_err(|error| blame(&self.name, error))
    }

    fn try_fill(&mut self) -> anyhow::Result<()> {
        while self.entries.is_empty()
            && let Some(block) = self.reader.block()?
        {
            self.check(&block)?;
            let (entries, partition) = (&mut self.entries, self.partition);
            match block {
                Block::Plugin(digest, bytes) => entries.push_back(FileEntry::Plugin(digest, bytes)),
                Block::Hints(hints) => entries.extend(hints.into_iter().map(FileEntry::Hint)),
                Block::Records(records) => {
                    entries
                        .extend((records.into_iter()).map(|it| FileEntry::Record(partition, it)));
                }
                Block::Removed(keys) => {
                    entries.extend(keys.into_iter().map(|it| FileEntry::Removed(partition, it)));
                }
                Block::Mark(done) => self.partition = done,
                Block::Index(_)
                | Block::Cursor(_)
                | Block::Directory(_)
                | Block::Census(_)
                | Block::End(..) => {}
                Block::Header(_) | Block::Base(_) | Block::Catalog(_) => {
                    anyhow::bail!("it has a second header or list of its buckets")
                }
            }
        }
        Ok(())
    }

    fn check(&self, block: &Block) -> anyhow::Result<()> {
        match block {
            Block::Plugin(digest, bytes) => anyhow::ensure!(
                digest_of(bytes) == *digest,
                "the plugin {digest} does not match its digest"
            ),
            Block::Records(records) | Block::Hints(records) => {
                for BackupRecord { key, .. } in records {
                    anyhow::ensure!(
                        self.catalog.bucket(&key.bucket().of(0)).is_some(),
                        "{key} belongs to a bucket that it does not describe"
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Names the file of an error. Only damage makes it "not whole": an operator may discard a backup on that word.
fn blame(name: &str, error: anyhow::Error) -> anyhow::Error {
    if error.downcast_ref().is_none_or(BackupFileError::is_damage) {
        error.context(format!("{name} is not whole"))
    } else {
        error.context(name.to_owned())
    }
}
