//! A folder in which the processes of one user share what the compiler has made, so that each input is compiled once.
//!
//! An entry is named after the compiler's input, its settings and this CPU. A folder that cannot be used only costs a compilation.
//!
//! Invariant: only a file that no other user can have written is read, as `artefact` requires.

use super::budget::CompileBudget;
use crate::artefact;
use rejoin_core::names::Digest;
use rejoin_system::files;
use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

/// The code of a Python plugin takes about 40 MB, and that of a script 1 MB.
const BYTES_MAX: u64 = 512 << 20;
/// Each new entry lists the folder.
const FILES_MAX: usize = 1_024;
/// How long a process waits for another that compiles the same input. That one may have been suspended.
const CLAIM_WAIT: Duration = Duration::from_secs(60);
const CLAIM_POLL: Duration = Duration::from_millis(25);

/// The native code of one input, whether or not it is there yet.
#[derive(Clone)]
pub(super) struct CacheEntry {
    pub folder: PathBuf,
    pub input: Digest,
    pub compatibility: u64,
}

/// Tells other processes that this one is compiling an input.
pub(super) struct Claim {
    path: PathBuf,
    _lock: File,
}

impl CacheEntry {
    /// Code that was compiled within a larger budget is not returned, because this budget might refuse its input. Blocks.
    pub fn read(&self, budget: &CompileBudget) -> Option<Vec<u8>> {
        self.check_folder().ok()?;
        let mut file = files::options().read(true).open(self.path("native")).ok()?;
        check_private(&file.metadata().ok()?).ok()?;
        let mut sealed = Vec::new();
        file.read_to_end(&mut sealed).ok()?;
        let entry = artefact::unseal(&sealed, self.input, self.compatibility)?;
        let (cpu_s, entry) = entry.split_first_chunk()?;
        let (memory_bytes, native) = entry.split_first_chunk()?;
        if u64::from_le_bytes(*cpu_s) > budget.cpu_s
            || u64::from_le_bytes(*memory_bytes) > budget.memory_bytes
        {
            return None;
        }
        // The time decides only what is evicted first.
        let _ = file.set_modified(SystemTime::now());
        Some(native.to_vec())
    }

    /// Stores code that was compiled within this budget. Blocks.
    pub fn write(&self, native: &[u8], budget: &CompileBudget) -> io::Result<()> {
        self.make_folder()?;
        let limits = [budget.cpu_s, budget.memory_bytes].map(u64::to_le_bytes);
        let entry = [limits.as_flattened(), native].concat();
        let mut file = tempfile::Builder::new()
            .prefix(&format!("{}.", self.input))
            .tempfile_in(&self.folder)?;
        file.write_all(&artefact::seal(&entry, self.input, self.compatibility))?;
        file.persist(self.path("native"))?;
        self.evict(BYTES_MAX, FILES_MAX)
    }

    /// Waits while another process compiles this input. Without a claim, both compile it.
    pub async fn claim(&self) -> Option<Claim> {
        self.make_folder().ok()?;
        let path = self.path("lock");
        let lock = files::options().write(true).create(true).open(&path).ok()?;
        let end = Instant::now() + CLAIM_WAIT;
        loop {
            match lock.try_lock() {
                Ok(()) => return Some(Claim { path, _lock: lock }),
                Err(TryLockError::WouldBlock) if Instant::now() < end => {
                    tokio::time::sleep(CLAIM_POLL).await;
                }
                Err(_) => return None,
            }
        }
    }

    /// Removes the entries that were used least recently. Files of other names are not ours.
    fn evict(&self, bytes_max: u64, files_max: usize) -> io::Result<()> {
        let mut all = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let stem = name.to_str().and_then(|name| name.split(['.', '-']).next());
            // Another process may be evicting too.
            if let (Some(_), Ok(facts)) = (stem.and_then(Digest::parse), entry.metadata()) {
                all.push((facts.modified()?, facts.len(), entry.path()));
            }
        }
        all.sort();
        let mut bytes = 0;
        for (newer, (_, length, path)) in all.iter().rev().enumerate() {
            bytes += length;
            if bytes > bytes_max || newer >= files_max {
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }

    fn make_folder(&self) -> io::Result<()> {
        files::make_folder(&self.folder)?;
        self.check_folder()
    }

    fn check_folder(&self) -> io::Result<()> {
        check_private(&fs::metadata(&self.folder)?)
    }

    fn path(&self, extension: &str) -> PathBuf {
        let name = format!("{}.{:016x}.{extension}", self.input, self.compatibility);
        self.folder.join(name)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // Those who wait have it open, and look for the entry first.
        let _ = fs::remove_file(&self.path);
    }
}

fn check_private(facts: &Metadata) -> io::Result<()> {
    if facts.uid() == rustix::process::geteuid().as_raw() && facts.mode() & 0o022 == 0 {
        Ok(())
    } else {
        Err(io::Error::other("another user can write to it"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    fn entry(parent: &Path, input: u8) -> CacheEntry {
        CacheEntry {
            folder: parent.join("cache"),
            input: Digest([input; 32]),
            compatibility: 1,
        }
    }

    #[test]
    fn entry_serves_only_its_input_compiler_and_budget() {
        let parent = tempfile::tempdir().unwrap();
        let (plain, large) = (CompileBudget::default(), CompileBudget::for_stored());
        let first = entry(parent.path(), 1);
        first.write(b"code", &large).unwrap();
        assert_eq!(first.read(&plain), None);
        first.write(b"code", &plain).unwrap();
        assert_eq!(first.read(&plain).unwrap(), b"code");
        assert_eq!(first.read(&large).unwrap(), b"code");
        let other_compiler = CacheEntry {
            compatibility: 2,
            ..first.clone()
        };
        for other in [entry(parent.path(), 2), other_compiler] {
            fs::copy(first.path("native"), other.path("native")).unwrap();
            assert_eq!(other.read(&large), None);
        }
    }

    #[test]
    fn what_another_user_can_write_is_not_read() {
        let parent = tempfile::tempdir().unwrap();
        let (entry, budget) = (entry(parent.path(), 1), CompileBudget::default());
        entry.write(b"code", &budget).unwrap();
        for (path, mode) in [(entry.folder.clone(), 0o700), (entry.path("native"), 0o600)] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode | 0o020)).unwrap();
            assert_eq!(entry.read(&budget), None);
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            assert!(entry.read(&budget).is_some());
        }
    }

    #[test]
    fn eviction_spares_what_was_just_read_and_what_is_not_ours() {
        let parent = tempfile::tempdir().unwrap();
        let budget = CompileBudget::default();
        let entries = [1, 2, 3].map(|input| entry(parent.path(), input));
        for (age, entry) in (1..).zip(&entries) {
            entry.write(&[0; 1_000], &budget).unwrap();
            let written = SystemTime::now() - Duration::from_secs(100 * age);
            let file = File::open(entry.path("native")).unwrap();
            file.set_modified(written).unwrap();
        }
        let notes = entries[0].folder.join("notes.txt");
        fs::write(&notes, [0; 5_000]).unwrap();
        assert!(entries[2].read(&budget).is_some());
        let kept = || entries.each_ref().map(|one| one.path("native").exists());
        entries[0].evict(2_500, 3).unwrap();
        assert_eq!(kept(), [true, false, true]);
        entries[0].evict(2_500, 1).unwrap();
        assert_eq!(kept(), [false, false, true]);
        assert!(notes.exists());
    }
}
