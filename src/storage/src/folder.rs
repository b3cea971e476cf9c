//! The data folder: one process at a time, a marker, and room to put a broken database aside.
//!
//! ```text
//! lock                    held while a process uses the folder; its pid is inside, for people
//! marker                  see marker.rs
//! witness                 see witness.rs
//! discarded-*             see discarded.rs
//! sled/, redb/, rocksdb/  the engine's own files
//! quarantine-<unix>-<n>/  a database that was given up; never deleted by us
//! ```
//! Knows nothing of what the engine keeps.
//!
//! Invariant: every name that matters is synced, with its folder, before the call that made it returns.

use crate::marker::{EngineName, FORMAT, Marker, ParsedMarker};
use rejoin_system::{descriptors, files};
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// Why a data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// Another process holds the lock.
    #[error(
        "the folder {} is in use by another rejoin process ({pid}); stop it, or give this node a data \
         folder of its own", folder.display()
    )]
    InUse { folder: PathBuf, pid: String },
    /// A newer release wrote here; nothing was changed.
    #[error(
        "the folder {} has storage format {found}, this release reads up to {known}; run the newer \
         release again", folder.display()
    )]
    NewerFormat {
        folder: PathBuf,
        found: u32,
        known: u32,
    },
    /// Another engine keeps its database here; nothing was changed.
    #[error(
        "the folder {} holds a database of {found}, and this node is configured for {asked}; set \
         `storage = \"{found}\"`, or change the engine with `rejoin storage convert`",
        folder.display(), found = found.as_str(), asked = asked.as_str()
    )]
    OtherEngine {
        folder: PathBuf,
        found: EngineName,
        asked: EngineName,
    },
    /// Nothing was changed.
    #[error(
        "this binary was built without RocksDB; use a release package, or build it with `--features rocksdb`"
    )]
    NoRocksdb,
    /// The system refused; nothing is known to be lost.
    #[error("cannot {what} {}: {source}; check permissions and space, then start again", path.display())]
    Io {
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl FolderError {
    /// Whether nothing was done, for a reason that passes. After a sync that failed nothing is known, whatever the reason.
    pub fn is_passing(&self) -> bool {
        match self {
            Self::Io { what, source, .. } => *what != "sync" && descriptors::is_passing(source),
            _ => false,
        }
    }
}

/// What stands where the marker belongs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MarkerState {
    Absent,
    Damaged,
    Valid(Marker),
}

/// A data folder that this process has for itself, until it is dropped.
#[derive(Debug)]
pub struct DataFolder {
    path: PathBuf,
    engine: EngineName,
    _lock: FolderLock,
}

impl DataFolder {
    /// Creates the folder if need be, and locks it for this engine.
    pub fn claim(path: &Path, engine: EngineName) -> Result<Self, FolderError> {
        if path.join(EngineName::Rocksdb.as_str()).exists() {
            require_built(EngineName::Rocksdb)?;
        }
        files::make_folder(path).map_err(at("create", path))?;
        let path = path.canonicalize().map_err(at("find", path))?;
        restrict(&path);
        let lock = lock(&path)?;
        let folder = Self {
            path,
            engine,
            _lock: lock,
        };
        let mut others = EngineName::ALL.into_iter().filter(|name| *name != engine);
        match others.find(|other| folder.path.join(other.as_str()).exists()) {
            Some(other) => Err(folder.other_engine(other)),
            None => Ok(folder),
        }
    }

    /// Whose files it holds.
    pub fn engine_name(&self) -> EngineName {
        self.engine
    }

    /// The folder, as an absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the engine keeps its files.
    pub fn engine(&self) -> PathBuf {
        self.path.join(self.engine.as_str())
    }

    /// Reads the marker; one of a newer release, or of another engine, is an error.
    pub fn marker(&self) -> Result<MarkerState, FolderError> {
        let path = self.path.join("marker");
        match fs::read(&path).map(|bytes| Marker::read(&bytes)) {
            Ok(ParsedMarker::Newer(found)) => Err(FolderError::NewerFormat {
                folder: self.path.clone(),
                found,
                known: FORMAT,
            }),
            Ok(ParsedMarker::Valid(marker)) if marker.engine != self.engine => {
                Err(self.other_engine(marker.engine))
            }
            Ok(ParsedMarker::Valid(marker)) => Ok(MarkerState::Valid(marker)),
            Ok(ParsedMarker::Damaged) => Ok(MarkerState::Damaged),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(MarkerState::Absent),
            Err(error) => Err(at("read", &path)(error)),
        }
    }

    /// Replaces the marker, durably and as a whole.
    pub fn mark(&self, marker: &Marker) -> Result<(), FolderError> {
        let (new, path) = (self.path.join("marker.new"), self.path.join("marker"));
        let mut options = files::options();
        let options = options.write(true).create(true).truncate(true);
        let mut file = options.open(&new).map_err(at("create", &new))?;
        file.write_all(marker.to_string().as_bytes())
            .map_err(at("write", &new))?;
        file.sync_all().map_err(at("sync", &new))?;
        fs::rename(&new, &path).map_err(at("replace", &path))?;
        sync(&self.path)
    }

    /// Moves the engine's files aside, durably, and says where to.
    pub fn quarantine(&self) -> Result<PathBuf, FolderError> {
        let from = self.engine();
        let to = self.unused_name("quarantine");
        fs::rename(&from, &to).map_err(at("move aside", &from))?;
        sync(&self.path)?;
        Ok(to)
    }

    /// Syncs the folder and the one it stands in, so that its own name survives.
    pub fn sync_names(&self) -> Result<(), FolderError> {
        sync(&self.path)?;
        self.path.parent().map_or(Ok(()), sync)
    }

    fn other_engine(&self, found: EngineName) -> FolderError {
        FolderError::OtherEngine {
            folder: self.path.clone(),
            found,
            asked: self.engine,
        }
    }

    fn unused_name(&self, prefix: &str) -> PathBuf {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let seconds = now.map_or(0, |since| since.as_secs());
        (0u32..)
            .map(|n| self.path.join(format!("{prefix}-{seconds}-{n}")))
            .find(|path| !path.exists())
            .unwrap_or_else(|| self.path.join(prefix))
    }
}

/// Fails if this binary lacks the engine.
pub fn require_built(engine: EngineName) -> Result<(), FolderError> {
    EngineName::BUILT
        .contains(&engine)
        .then_some(())
        .ok_or(FolderError::NoRocksdb)
}

/// Syncs a file or a folder to the disk.
pub fn sync(path: &Path) -> Result<(), FolderError> {
    let file = File::open(path).map_err(at("open", path))?;
    file.sync_all().map_err(at("sync", path))
}

pub(crate) fn move_durably(from: &Path, to: &Path) -> Result<(), FolderError> {
    fs::rename(from, to).map_err(at("move", from))?;
    let mut folders = [to, from].into_iter().filter_map(Path::parent);
    folders.try_for_each(sync)
}

pub(crate) fn remove(scratch: &Path) -> Result<(), FolderError> {
    if !scratch.exists() {
        return Ok(());
    }
    fs::remove_dir_all(scratch).map_err(at("remove", scratch))
}

/// What stands in a folder.
pub fn entries(folder: &Path) -> Result<Vec<PathBuf>, FolderError> {
    let entries = fs::read_dir(folder).map_err(at("list", folder))?;
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    paths.collect::<Result<_, _>>().map_err(at("list", folder))
}

/// Names the path and the deed in an error of the system.
pub fn at<'a>(what: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> FolderError + 'a {
    move |source| FolderError::Io {
        what,
        path: path.to_owned(),
        source,
    }
}

/// Keeps others out of a data folder that exists already. A folder that holds other things
/// stays as it is: what we put into it is closed by itself.
fn restrict(folder: &Path) {
    let is_ours = folder.join("marker").exists()
        || fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none());
    if is_ours && let Err(error) = files::restrict(folder) {
        tracing::warn!(%error, folder = %folder.display(), "other users can access the data folder");
    }
}

/// Keeps a folder from other processes until it is dropped.
#[derive(Debug)]
pub struct FolderLock(File);

impl Drop for FolderLock {
    /// Closing is not enough: a child process that any thread is starting shares the lock until it executes its program.
    fn drop(&mut self) {
        if let Err(error) = self.0.unlock() {
            tracing::warn!(%error, "cannot unlock the data folder");
        }
    }
}

/// Locks a folder, and writes our process number into the lock file, for people.
pub fn lock(folder: &Path) -> Result<FolderLock, FolderError> {
    let path = folder.join("lock");
    let mut options = files::options();
    let options = options.read(true).write(true).create(true).truncate(false);
    let file = options.open(&path).map_err(at("open", &path))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let folder = folder.to_owned();
            return Err(FolderError::InUse {
                folder,
                pid: holder(file),
            });
        }
        Err(TryLockError::Error(error)) => return Err(at("lock", &path)(error)),
    }
    let mut lock = FolderLock(file);
    lock.0.set_len(0).map_err(at("write", &path))?;
    write!(lock.0, "{}", std::process::id()).map_err(at("write", &path))?;
    Ok(lock)
}

fn holder(lock: File) -> String {
    let mut text = String::new();
    match lock.take(20).read_to_string(&mut text) {
        Ok(_) if !text.trim().is_empty() => format!("pid {}", text.trim()),
        _ => "pid unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_serves_one_process_and_the_error_names_it() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let held = DataFolder::claim(folder.path(), EngineName::Sled).expect("nobody holds it");
        let refused = DataFolder::claim(folder.path(), EngineName::Sled).expect_err("it is held");
        assert!(
            refused
                .to_string()
                .contains(&format!("(pid {})", std::process::id()))
        );
        drop(held);
        DataFolder::claim(folder.path(), EngineName::Sled).expect("it is free again");
    }

    #[test]
    fn a_want_of_descriptors_passes_unless_a_sync_met_it() {
        let of = |what, code| at(what, Path::new("f"))(io::Error::from_raw_os_error(code));
        assert!(of("open", 24).is_passing() && of("list", 23).is_passing());
        assert!(!of("sync", 24).is_passing() && !of("open", 5).is_passing());
    }

    #[test]
    fn what_an_earlier_release_let_others_read_is_closed_and_links_lead_nowhere() {
        use std::os::unix::fs::PermissionsExt as _;
        let outer = tempfile::tempdir().expect("a temporary folder");
        let mode = |path: &Path| {
            fs::metadata(path)
                .expect("it is there")
                .permissions()
                .mode()
                & 0o777
        };
        let open = |path: &Path| {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("set");
        };
        let precious = outer.path().join("precious");
        fs::write(&precious, "text").expect("written");
        for name in ["lock", "marker.new"] {
            let folder = outer.path().join(name);
            fs::create_dir(&folder).expect("made");
            open(&folder);
            std::os::unix::fs::symlink(&precious, folder.join(name)).expect("linked");
            let marker = Marker {
                engine: EngineName::Sled,
                generation: 1,
                session: 1,
                condemned: None,
                is_compressed: false,
            };
            let marked = DataFolder::claim(&folder, EngineName::Sled);
            let marked = marked.and_then(|claimed| claimed.mark(&marker));
            marked.expect_err("it would write elsewhere");
            assert_eq!(fs::read_to_string(&precious).expect("kept"), "text");
        }
        let folder = outer.path().join("data");
        fs::create_dir(&folder).expect("made");
        open(&folder);
        DataFolder::claim(&folder, EngineName::Sled).expect("nobody holds it");
        assert_eq!((mode(&folder), mode(&folder.join("lock"))), (0o700, 0o600));
        let shared = outer.path().join("shared");
        fs::create_dir(&shared).expect("made");
        fs::write(shared.join("somebody's"), "").expect("written");
        open(&shared);
        DataFolder::claim(&shared, EngineName::Sled).expect("nobody holds it");
        assert_eq!(mode(&shared), 0o755, "it is not ours alone");
    }

    #[test]
    fn a_newer_format_is_refused_and_left_alone() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let text = "rejoin-storage-format 99\nwhatever follows\n";
        fs::write(folder.path().join("marker"), text).expect("writable");
        let claimed = DataFolder::claim(folder.path(), EngineName::Sled).expect("nobody holds it");
        let refused = claimed.marker().expect_err("99 is newer");
        assert!(matches!(
            refused,
            FolderError::NewerFormat { found: 99, .. }
        ));
        assert_eq!(
            fs::read_to_string(folder.path().join("marker"))
                .ok()
                .as_deref(),
            Some(text)
        );
    }

    #[test]
    fn quarantine_moves_and_never_overwrites() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let claimed = DataFolder::claim(folder.path(), EngineName::Sled).expect("nobody holds it");
        let moved: Vec<PathBuf> = (0..3)
            .map(|n| {
                fs::create_dir(claimed.engine()).expect("not there");
                fs::write(claimed.engine().join("db"), [n]).expect("writable");
                claimed.quarantine().expect("moves")
            })
            .collect();
        for (n, path) in moved.iter().enumerate() {
            assert_eq!(fs::read(path.join("db")).expect("kept"), [n as u8]);
        }
    }
}
