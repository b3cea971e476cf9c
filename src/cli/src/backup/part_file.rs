//! A backup on its way to a local file, and what an interrupted run has left of one.
//!
//! Invariant: one run at a time writes a `.part` file, which gets its final name when it is synced and replaces no file.

use super::block::{Block, Header};
use super::file::{FORMAT_WITHOUT_INDEX, FileOffset, FileReader};
use super::generations::removed_since;
use super::sink::BackupSink;
use anyhow::Context as _;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_system::files;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::fs::{File, TryLockError};
use std::io::{self, BufReader, BufWriter, Seek as _, SeekFrom, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A locked file that is not a backup yet.
pub struct PartFile {
    out: BufWriter<File>,
    part: PathBuf,
    file: PathBuf,
}

impl PartFile {
    /// Opens `STEM.part`, which will become `file`.
    pub fn claim(stem: &Path, file: PathBuf) -> anyhow::Result<Self> {
        anyhow::ensure!(
            !file.exists(),
            "{} already exists; name another file, or move it away",
            file.display()
        );
        let part = stem.with_added_extension("part");
        let out = BufWriter::new(lock(&part)?);
        Ok(Self { out, part, file })
    }

    /// Keeps what an interrupted run of the same backup has left, and stands behind it.
    pub fn resume(
        &mut self,
        wanted: &Header,
        catalog: &Catalog,
    ) -> anyhow::Result<Option<Checkpoint>> {
        // What was read of a bucket that has been removed since must not pass for a whole bucket.
        let left = Checkpoint::read(self.out.get_ref(), &self.part, wanted)?
            .filter(|left| removed_since(&left.catalog, catalog).next().is_none());
        self.truncate(left.as_ref().map_or(0, |left| left.place.bytes))?;
        Ok(left)
    }

    pub fn truncate(&mut self, bytes: u64) -> io::Result<()> {
        self.out.get_ref().set_len(bytes)?;
        self.out.seek(SeekFrom::End(0)).map(drop)
    }
}

impl Write for PartFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

impl BackupSink for PartFile {
    fn commit(mut self: Box<Self>) -> anyhow::Result<()> {
        self.out.flush()?;
        self.out.get_ref().sync_all()?;
        name(&self.part, &self.file)
    }
}

/// What an interrupted run has left: as far as the last partition that is complete.
pub struct Checkpoint {
    pub catalog: Catalog,
    pub done: u32,
    pub place: FileOffset,
}

impl Checkpoint {
    /// None: it left nothing of use.
    fn read(out: &File, part: &Path, wanted: &Header) -> anyhow::Result<Option<Self>> {
        let Ok((mut reader, header)) = FileReader::open(BufReader::new(out)) else {
            return Ok(None);
        };
        let is_same = header.cluster == wanted.cluster
            && header.partitions == wanted.partitions
            && header.buckets == wanted.buckets
            && header.without == wanted.without;
        anyhow::ensure!(
            is_same,
            "{} was left by another backup; remove it, or name another file",
            part.display()
        );
        // Without a hash this run takes what may be missing.
        anyhow::ensure!(
            wanted.ring_hash.is_none() || header.ring_hash == wanted.ring_hash,
            "the members have changed since {} was begun, and a key that moved may be missing; remove it, or pass --while-members-change",
            part.display()
        );
        if reader.format() != FORMAT_WITHOUT_INDEX {
            return Ok(None);
        }
        let mut catalog = None;
        let mut left = None;
        // Whatever cannot be read is where the run was interrupted.
        while let Ok(Some(block)) = reader.block() {
            match block {
                Block::Catalog(rows) => catalog = Catalog::decode(rows).ok(),
                Block::Mark(done) => {
                    let done = u32::try_from(done).unwrap_or_default();
                    left = catalog.clone().map(|catalog| Self {
                        catalog,
                        done,
                        place: reader.place().clone(),
                    });
                }
                _ => {}
            }
        }
        Ok(left)
    }
}

/// Opens the file for this run alone. What an interrupted run has left is in it.
fn lock(part: &Path) -> anyhow::Result<File> {
    loop {
        let mut options = files::options();
        let options = options.read(true).write(true).create(true).truncate(false);
        let out = options.open(part);
        let out = out.with_context(|| format!("writing {}", part.display()))?;
        match out.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => anyhow::bail!(
                "another backup writes {}; wait until it has ended, or name another file",
                part.display()
            ),
            Err(TryLockError::Error(error)) => {
                let error: Result<File, _> = Err(error);
                return error.with_context(|| format!("locking {}", part.display()));
            }
        }
        // A run that ended between the two has given this file its name.
        let own = out.metadata()?;
        let is_same =
            |there: std::fs::Metadata| (there.dev(), there.ino()) == (own.dev(), own.ino());
        if std::fs::metadata(part).is_ok_and(is_same) {
            return Ok(out);
        }
    }
}

/// Gives the file its name, unless there is one of that name by now.
fn name(part: &Path, file: &Path) -> anyhow::Result<()> {
    let named = match renameat_with(CWD, part, CWD, file, RenameFlags::NOREPLACE) {
        // This file system knows no such rename.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) if !file.exists() => {
            std::fs::rename(part, file)
        }
        named => named.map_err(Into::into),
    };
    named.with_context(|| {
        format!(
            "naming {}; what was written stays in {}",
            file.display(),
            part.display()
        )
    })?;
    File::open(folder_of(file))?.sync_all()?;
    Ok(())
}

fn folder_of(file: &Path) -> &Path {
    let folder = file.parent().filter(|folder| folder.as_os_str() != "");
    folder.unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::file::FileWriter;

    fn header(ring_hash: Option<u64>) -> Header {
        Header {
            cluster: "c".to_owned(),
            version: "0".to_owned(),
            created_at_ms: 1,
            partitions: 8,
            nodes: vec!["n1".to_owned()],
            without: Vec::new(),
            buckets: Vec::new(),
            ring_hash,
        }
    }

    #[test]
    fn one_run_at_a_time_writes_a_file_and_the_next_one_finds_what_it_left() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let part = folder.path().join("b.part");
        let mut first = lock(&part).expect("nobody writes it");
        let second = lock(&part).expect_err("the first one does");
        assert!(
            format!("{second:#}").contains("another backup writes"),
            "{second:#}"
        );
        first.write_all(b"left").expect("written");
        drop(first);
        lock(&part).expect("nobody writes it any more");
        assert_eq!(std::fs::read(&part).expect("it is there"), b"left");
    }

    #[test]
    fn a_backup_replaces_no_file_that_was_made_meanwhile() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let [file, part] = ["b", "b.part"].map(|name| folder.path().join(name));
        for path in [&file, &part] {
            std::fs::write(path, path.display().to_string()).expect("written");
        }
        let refused = name(&part, &file).expect_err("there is one");
        assert!(format!("{refused:#}").contains("stays in"), "{refused:#}");
        let kept = std::fs::read_to_string(&file).expect("it is there");
        assert_eq!(kept, file.display().to_string());
        std::fs::remove_file(&file).expect("removed");
        name(&part, &file).expect("there is none");
        assert!(!part.exists());
        assert_eq!(folder_of(Path::new("b")), Path::new("."));
    }

    #[test]
    fn what_was_written_under_another_ring_is_not_taken_up() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let part = folder.path().join("b.part");
        let begun = |ring_hash| {
            let mut output = FileWriter::begin(Vec::new(), header(ring_hash)).expect("memory");
            let catalog = Block::Catalog(Catalog::default().encode());
            output.block(&catalog).expect("memory");
            output.block(&Block::Mark(3)).expect("memory");
            let (bytes, _) = output.end().expect("memory");
            std::fs::write(&part, bytes).expect("written");
            lock(&part).expect("nobody writes it")
        };
        let done =
            |left: anyhow::Result<Option<Checkpoint>>| left.map(|left| left.map(|left| left.done));
        let file = begun(Some(7));
        assert_eq!(
            done(Checkpoint::read(&file, &part, &header(Some(7)))).ok(),
            Some(Some(3))
        );
        drop(file);
        for ring_hash in [Some(7), None] {
            let file = begun(ring_hash);
            let refused =
                done(Checkpoint::read(&file, &part, &header(Some(8)))).expect_err("another ring");
            assert!(format!("{refused:#}").contains("the members have changed"));
        }
        // Who goes on although members change has said so.
        let file = begun(Some(7));
        assert_eq!(
            done(Checkpoint::read(&file, &part, &header(None))).ok(),
            Some(Some(3))
        );
    }
}
