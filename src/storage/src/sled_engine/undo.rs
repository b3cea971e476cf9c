//! Takes back what opening sled has done to a database that is then refused.
//!
//! sled cannot be opened for reading only. It zeroes its log behind the first damage, and replaces its snapshot by one that ends
//! there. So the snapshot and the last segments are first saved in the file `undo`. sled also zeroes the segments that it had
//! freed; those are not saved, because later ones have replaced all of their pages.
//!
//! The file is a series of envelopes, each behind its length: a header, then one for each snapshot or segment. The header has the
//! marker, because a release that ignores this file may have used the database since.
//!
//! Invariant: while the file exists and the marker is unchanged, nothing that sled has written was acknowledged. A log that an
//! operator has repaired meanwhile stays repaired.

use super::extent::SEGMENT_BYTES;
use super::log_check::{self, LogReport};
use crate::envelope;
use crate::folder::{DataFolder, MarkerState};
use crate::space::{CRITICAL_BYTES, Space};
use rejoin_system::files;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FILE: &str = "undo";
const SCRATCH: &str = "undo.new";
const LOG: &str = "db";
const SNAPSHOT_PREFIX: &str = "snap.";
/// sled's threads may hold the log for a moment after its last handle is gone. After a panic they may never let go.
const LOCK_PAUSE: Duration = Duration::from_millis(5);
const LOCK_ATTEMPTS: usize = 2_000;

/// One envelope of the file. In the header, the text is the marker, the number is the log's length, and the bytes are the number of
/// the tail's first segment.
struct Part {
    text: String,
    number: u64,
    bytes: Vec<u8>,
}

/// How the trial ended that is taken back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trial {
    /// In this process, so only sled has touched the files.
    Refused,
    /// Since then an operator may have repaired them.
    Crashed,
}

/// The file, if there is one.
pub fn path(folder: &DataFolder) -> Option<PathBuf> {
    Some(folder.engine().join(FILE)).filter(|path| path.exists())
}

/// Saves what sled is about to overwrite. A nearly full disk does without, unless sled would discard an intact message.
pub fn save(folder: &DataFolder, report: &LogReport) -> io::Result<()> {
    let engine = folder.engine();
    let snapshots = snapshots(&engine)?;
    let mut needed = CRITICAL_BYTES + (report.endangered.len() * SEGMENT_BYTES) as u64;
    for name in &snapshots {
        needed += engine.join(name).metadata()?.len();
    }
    if !report.has_unread_messages && Space::of(&engine)?.free < needed {
        return Ok(());
    }
    let scratch = engine.join(SCRATCH);
    write(folder, report, snapshots, &scratch).inspect_err(|_| drop(fs::remove_file(&scratch)))?;
    fs::rename(scratch, engine.join(FILE))?;
    sync(&engine)
}

/// Puts back what was saved, if anything. Can be interrupted and repeated.
pub fn restore(folder: &DataFolder, trial: Trial) -> io::Result<()> {
    let Some(path) = path(folder) else {
        return Ok(());
    };
    // Nothing is changed unless all of it can be read.
    parts(&path)?.try_for_each(|part| part.map(drop))?;
    let header = parts(&path)?.next().ok_or_else(damaged)??;
    if header.text != marker_text(folder)? {
        return forget(folder);
    }
    let tail_start = u64::from_be_bytes(header.bytes.try_into().map_err(|_| damaged())?);
    let engine = folder.engine();
    let log = open_log(&engine)?;
    let is_repaired =
        trial == Trial::Crashed && log_check::has_outgrown(&engine, tail_start, segments(&path)?)?;
    if !is_repaired {
        log.set_len(header.number)?;
        let mut added = log_check::offsets_from(&engine, tail_start)?;
        for segment in segments(&path)? {
            let (offset, bytes) = segment?;
            added.retain(|other| *other != offset);
            put_segment(&log, offset, bytes)?;
        }
        for offset in added {
            put_segment(&log, offset, Vec::new())?;
        }
        log.sync_all()?;
    }
    restore_snapshots(&engine, &path, trial)?;
    forget(folder)
}

/// Lets sled's changes stand, durably.
pub fn forget(folder: &DataFolder) -> io::Result<()> {
    let Some(path) = path(folder) else {
        return Ok(());
    };
    fs::remove_file(path)?;
    sync(&folder.engine())
}

fn restore_snapshots(engine: &Path, path: &Path, trial: Trial) -> io::Result<()> {
    let mut others = snapshots(engine)?;
    for part in parts(path)?.skip(1) {
        let part = part?;
        // sled gives a new snapshot a new name, so only an operator can have changed one that is still there.
        let stays = trial == Trial::Crashed && others.contains(&part.text);
        others.retain(|name| *name != part.text);
        if part.text != LOG && !stays {
            let scratch = engine.join(SCRATCH);
            files::write(&scratch, part.bytes)?;
            sync(&scratch)?;
            fs::rename(scratch, engine.join(part.text))?;
        }
    }
    for name in others {
        fs::remove_file(engine.join(name))?;
    }
    sync(engine)
}

fn write(
    folder: &DataFolder,
    report: &LogReport,
    snapshots: Vec<String>,
    to: &Path,
) -> io::Result<()> {
    let engine = folder.engine();
    let log = File::open(engine.join(LOG))?;
    let mut options = files::options();
    let mut file = options.write(true).create(true).truncate(true).open(to)?;
    let mut append = |text: &str, number: u64, bytes: &[u8]| {
        let fields = [&number.to_be_bytes()[..], text.as_bytes(), &[0], bytes];
        let sealed = envelope::seal(FILE.as_bytes(), &fields);
        file.write_all(&(sealed.len() as u64).to_be_bytes())?;
        file.write_all(&sealed)
    };
    let tail_start = report.tail_start.to_be_bytes();
    append(&marker_text(folder)?, log.metadata()?.len(), &tail_start)?;
    for name in snapshots {
        append(&name, 0, &fs::read(engine.join(&name))?)?;
    }
    for &offset in &report.endangered {
        append(LOG, offset, without_padding(&read_segment(&log, offset)?))?;
    }
    file.sync_all()
}

fn parts(path: &Path) -> io::Result<impl Iterator<Item = io::Result<Part>> + use<>> {
    let file = File::open(path)?;
    let read = move |length: u64| {
        let mut bytes = Vec::new();
        (&file).take(length).read_to_end(&mut bytes).map(|_| bytes)
    };
    let next = move || {
        let length = read(size_of::<u64>() as u64)?;
        if length.is_empty() {
            return Ok(None);
        }
        let length = u64::from_be_bytes(length.try_into().map_err(|_| damaged())?);
        decode(&read(length)?).map(Some).ok_or_else(damaged)
    };
    Ok(std::iter::from_fn(move || next().transpose()))
}

/// The saved segments, each with its offset in the log.
fn segments(path: &Path) -> io::Result<impl Iterator<Item = io::Result<(u64, Vec<u8>)>> + use<>> {
    Ok(parts(path)?.skip(1).filter_map(|part| {
        part.map(|part| (part.text == LOG).then_some((part.number, part.bytes)))
            .transpose()
    }))
}

fn decode(sealed: &[u8]) -> Option<Part> {
    let content = envelope::open(FILE.as_bytes(), sealed).ok()?;
    let (number, rest) = content.split_first_chunk()?;
    let (text, bytes) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
    Some(Part {
        text: String::from_utf8(text.to_vec()).ok()?,
        number: u64::from_be_bytes(*number),
        bytes: bytes[1..].to_vec(),
    })
}

fn damaged() -> io::Error {
    io::Error::other("the file `undo` is damaged; move it out of the folder")
}

fn marker_text(folder: &DataFolder) -> io::Result<String> {
    Ok(match folder.marker().map_err(io::Error::other)? {
        MarkerState::Valid(marker) => format!("{} {}", marker.generation, marker.session),
        MarkerState::Absent | MarkerState::Damaged => String::new(),
    })
}

fn snapshots(engine: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(engine)? {
        let name = entry?.file_name().into_string().ok();
        names.extend(name.filter(|name| name.starts_with(SNAPSHOT_PREFIX)));
    }
    Ok(names)
}

/// Waits until sled no longer writes to it.
fn open_log(engine: &Path) -> io::Result<File> {
    let mut options = File::options();
    let log = options.read(true).write(true).open(engine.join(LOG))?;
    for _ in 0..LOCK_ATTEMPTS {
        match log.try_lock() {
            Ok(()) => return log.unlock().map(|()| log),
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Ok(log)
}

fn read_segment(log: &File, offset: u64) -> io::Result<Vec<u8>> {
    let rest = log.metadata()?.len().saturating_sub(offset);
    let mut bytes = vec![0; rest.min(SEGMENT_BYTES as u64) as usize];
    log.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

/// Writes no zeros over zeros, so that it fills no hole of the file.
fn put_segment(log: &File, offset: u64, mut bytes: Vec<u8>) -> io::Result<()> {
    let used = without_padding(&read_segment(log, offset)?).len();
    bytes.resize(bytes.len().max(used), 0);
    log.write_all_at(&bytes, offset)
}

/// Drops the blocks at the end that have only zeros.
fn without_padding(bytes: &[u8]) -> &[u8] {
    const ZEROS: [u8; 4096] = [0; 4096];
    let mut blocks = bytes.chunks(ZEROS.len());
    let last = blocks.rposition(|block| !ZEROS.starts_with(block));
    &bytes[..last.map_or(0, |last| bytes.len().min((last + 1) * ZEROS.len()))]
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::marker::EngineName;
    use crate::open::{Database as _, Durability, EngineOptions, OnLoss};
    use crate::sled_engine::SledStorage;
    use crate::sled_engine::startup::Started;
    use rejoin_core::replica::storage::{Batch, Storage as _};

    fn options() -> EngineOptions {
        EngineOptions {
            durability: Durability::Forgone,
            on_loss: OnLoss::Refuse,
            ..EngineOptions::default()
        }
    }

    fn put(data: &Path, key: &'static str) {
        let mut storage = SledStorage::open(data, options()).unwrap().storage;
        let mut batch = Batch::default();
        batch.put(key.into(), format!("value of {key}").into());
        storage.apply(batch).unwrap();
        storage.sync().unwrap();
    }

    fn die_on_trial(data: &Path) {
        let folder = DataFolder::claim(data, EngineName::Sled).unwrap();
        drop(Started::start(&folder, &options()).unwrap());
    }

    #[test]
    fn next_start_undoes_a_trial_that_a_crash_has_ended() {
        let data = tempfile::tempdir().unwrap();
        let log = data.path().join("sled/db");
        put(data.path(), "cart");
        let mut bytes = fs::read(&log).unwrap();
        let offset = bytes.windows(8).position(|part| part == b"value of");
        bytes[offset.unwrap()] ^= 1;
        fs::write(&log, &bytes).unwrap();
        die_on_trial(data.path());
        assert!(fs::read(&log).unwrap() != bytes);
        SledStorage::open(data.path(), options()).unwrap_err();
        assert!(fs::read(&log).unwrap() == bytes);
    }

    #[test]
    fn log_that_was_copied_again_after_such_a_crash_is_not_damaged_again() {
        let damages: [fn(&mut Vec<u8>, usize); 2] = [
            |bytes, offset| bytes[offset] ^= 1,
            |bytes, offset| bytes.truncate(offset),
        ];
        for damage in damages {
            let data = tempfile::tempdir().unwrap();
            let log = data.path().join("sled/db");
            put(data.path(), "cart");
            let sound = fs::read(&log).unwrap();
            let offset = sound.windows(8).position(|part| part == b"value of");
            let mut bytes = sound.clone();
            damage(&mut bytes, offset.unwrap());
            fs::write(&log, &bytes).unwrap();
            die_on_trial(data.path());
            fs::write(&log, &sound).unwrap();
            let storage = SledStorage::open(data.path(), options()).unwrap().storage;
            assert!(storage.get(b"cart").unwrap().is_some());
        }
    }

    #[test]
    fn file_that_an_earlier_release_has_ignored_undoes_none_of_its_writes() {
        let data = tempfile::tempdir().unwrap();
        let file = data.path().join("sled").join(FILE);
        put(data.path(), "first");
        die_on_trial(data.path());
        let saved = fs::read(&file).unwrap();
        put(data.path(), "second");
        fs::write(&file, saved).unwrap();
        let storage = SledStorage::open(data.path(), options()).unwrap().storage;
        assert!(storage.get(b"second").unwrap().is_some() && !file.exists());
    }
}
