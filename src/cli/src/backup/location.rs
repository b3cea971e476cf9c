//! Where backups are kept: a pipe, or a folder on this machine or in an object store.
//!
//! Knows nothing of what a backup holds.
//!
//! Invariant: a local folder and a prefix in an object store behave alike.

use super::index::{BackupIndex, EXTENSION};
use super::part_file::PartFile;
use super::remote::RemoteFolder;
use super::sink::BackupSink;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_system::files;
use std::fmt::{self, Display, Formatter};
use std::fs::File;
use std::io::{BufReader, ErrorKind, Read, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use url::Url;

/// What the command line names.
pub enum BackupLocation {
    /// Standard input or output.
    Pipe,
    File(BackupFolder, String),
    Folder(BackupFolder),
}

impl BackupLocation {
    /// `-`, a path, or a URL. A path is a folder if it is one or ends with `/`; a URL unless it ends with `.backup`.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        if text == "-" {
            return Ok(Self::Pipe);
        }
        if !text.contains("://") {
            return Self::local(Path::new(text));
        }
        let url = Url::parse(text).with_context(|| format!("the URL {text}"))?;
        if url.scheme() == "file" {
            let path = url.to_file_path().ok();
            return Self::local(&path.with_context(|| format!("{text} is not file:///PATH"))?);
        }
        match text.rsplit_once('/') {
            Some((folder, name)) if url.path().ends_with(EXTENSION) => {
                Ok(Self::File(BackupFolder::remote(folder)?, name.to_owned()))
            }
            _ => Ok(Self::Folder(BackupFolder::remote(text)?)),
        }
    }

    pub fn is_remote(&self) -> bool {
        matches!(
            self,
            Self::File(BackupFolder::Remote { .. }, _) | Self::Folder(BackupFolder::Remote { .. })
        )
    }

    fn local(path: &Path) -> anyhow::Result<Self> {
        if path.is_dir() || path.to_string_lossy().ends_with('/') {
            return Ok(Self::Folder(BackupFolder::Local(path.to_owned())));
        }
        let name = path.file_name().and_then(|name| name.to_str());
        let (folder, name) = (path.parent().zip(name))
            .with_context(|| format!("{path:?} names no file and no folder"))?;
        let folder = BackupFolder::Local(folder.to_owned());
        Ok(Self::File(folder, name.to_owned()))
    }
}

/// A place for several backups.
#[derive(Clone)]
pub enum BackupFolder {
    /// An empty path is the working folder.
    Local(PathBuf),
    Remote {
        url: String,
        objects: RemoteFolder,
    },
}

impl BackupFolder {
    fn remote(url: &str) -> anyhow::Result<Self> {
        let objects = RemoteFolder::new(&Url::parse(url)?);
        Ok(Self::Remote {
            objects: objects.with_context(|| format!("opening {url}"))?,
            url: url.trim_end_matches('/').to_owned(),
        })
    }

    /// The path or URL of a file, as the commands take it.
    pub fn path_of(&self, name: &str) -> String {
        match self {
            Self::Local(folder) => folder.join(name).display().to_string(),
            Self::Remote { url, .. } => format!("{url}/{name}"),
        }
    }

    /// The backups with dated names.
    pub fn index(&self) -> anyhow::Result<BackupIndex> {
        let files = match self {
            Self::Local(folder) => local_files(&Path::new(".").join(folder)),
            Self::Remote { objects, .. } => objects.files(),
        };
        let files = files.with_context(|| format!("listing {self}"))?;
        Ok(BackupIndex::new(files))
    }

    pub fn open(&self, name: &str) -> anyhow::Result<Box<dyn Read>> {
        self.open_tail(name, u64::MAX)
    }

    /// Reads the last `bytes_max` bytes of a file, or all of a shorter one.
    pub fn open_tail(&self, name: &str, bytes_max: u64) -> anyhow::Result<Box<dyn Read>> {
        let why = || format!("opening {}", self.path_of(name));
        Ok(match self {
            Self::Local(folder) => {
                let mut file = File::open(folder.join(name)).with_context(why)?;
                let size = file.metadata().with_context(why)?.len();
                if size > bytes_max {
                    file.seek(SeekFrom::Start(size - bytes_max))
                        .with_context(why)?;
                }
                Box::new(BufReader::new(file))
            }
            Self::Remote { objects, .. } => {
                Box::new(objects.open_tail(name, bytes_max).with_context(why)?)
            }
        })
    }

    /// Reads a part of a file into memory.
    pub fn read_range(&self, name: &str, range: Range<u64>) -> anyhow::Result<Bytes> {
        let why = || format!("reading {}", self.path_of(name));
        match self {
            Self::Local(folder) => {
                let mut bytes = vec![0_u8; usize::try_from(range.end - range.start)?];
                File::open(folder.join(name))
                    .and_then(|file| file.read_exact_at(&mut bytes, range.start))
                    .with_context(why)?;
                Ok(bytes.into())
            }
            Self::Remote { objects, .. } => objects.read_range(name, range).with_context(why),
        }
    }

    /// Begins a file. A local one is written as `STEM.part`, which only one run at a time can do.
    pub fn create(
        &self,
        name: &str,
        stem: &str,
        part_bytes: u64,
    ) -> anyhow::Result<Box<dyn BackupSink>> {
        Ok(match self {
            Self::Local(folder) => {
                let mut part = PartFile::claim(&folder.join(stem), folder.join(name))?;
                part.truncate(0)?;
                Box::new(part)
            }
            Self::Remote { objects, .. } => {
                let upload = objects.create(name, part_bytes);
                Box::new(upload.with_context(|| format!("writing {}", self.path_of(name)))?)
            }
        })
    }

    /// Creates a local folder that is missing.
    pub fn prepare(&self) -> anyhow::Result<()> {
        if let Self::Local(folder) = self {
            files::make_folder(folder).with_context(|| format!("creating {self}"))?;
        }
        Ok(())
    }

    pub fn remove(&self, name: &str) -> anyhow::Result<()> {
        let removed = match self {
            Self::Local(folder) => std::fs::remove_file(folder.join(name)).map_err(Into::into),
            Self::Remote { objects, .. } => objects.remove(name),
        };
        removed.with_context(|| format!("removing {}", self.path_of(name)))
    }
}

impl Display for BackupFolder {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(folder) if folder.as_os_str().is_empty() => f.write_str("."),
            Self::Local(folder) => folder.display().fmt(f),
            Self::Remote { url, .. } => f.write_str(url),
        }
    }
}

fn local_files(folder: &Path) -> anyhow::Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        match (entry.file_name().into_string(), entry.path().metadata()) {
            (Ok(name), Ok(found)) if found.is_file() => files.push((name, found.len())),
            (Ok(name), Err(error))
                if name.ends_with(EXTENSION) && error.kind() != ErrorKind::NotFound =>
            {
                return Err(error).context(name);
            }
            _ => {}
        }
    }
    Ok(files)
}
