//! The folder in which a node keeps plugins: what was uploaded, and the native code made of it.
//!
//! ```text
//! plugins/<digest>.wasm                         as uploaded, named by its SHA-256
//! plugins/native/<digest>.<engine>.native       sealed by `artefact`, mode 0700, never leaves the node
//! plugins/native/script-engine.native           the same, for the code that all scripts share
//! ```
//! Blocking file access; interprets nothing.
//!
//! Invariant: a file under its final name is complete and was synced, or it is not there.

use crate::upload_error::UploadError;
use rejoin_core::names::Digest;
use rejoin_system::supervisor::blocking;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

const SCRIPT_ENGINE: &str = "script-engine.native";

/// Plugins on disk.
#[derive(Clone)]
pub(super) struct PluginStore {
    wasm: PathBuf,
    native: PathBuf,
}

impl PluginStore {
    /// Opens or creates the folders, and removes what an earlier process left half written.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let wasm = folder.join("plugins");
        let native = wasm.join("native");
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&native)?;
        fs::set_permissions(&native, fs::Permissions::from_mode(0o700))?;
        for folder in [&wasm, &native] {
            remove_leftovers(folder)?;
        }
        sync_folder(folder)?;
        let plugin_store = Self { wasm, native };
        plugin_store.remove_orphans()?;
        Ok(plugin_store)
    }

    /// Native code whose upload is not there: an admission ended between the two, or a removal did.
    fn remove_orphans(&self) -> io::Result<()> {
        let kept = self.list()?;
        for entry in fs::read_dir(&self.native)? {
            let entry = entry?;
            let name = entry.file_name();
            let digest = name
                .to_str()
                .and_then(|name| Digest::parse(name.split('.').next()?));
            if digest.is_some_and(|digest| kept.binary_search(&digest).is_err()) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Digests of the plugins on disk, in order.
    pub(super) fn list(&self) -> io::Result<Vec<Digest>> {
        let mut digests = Vec::new();
        for entry in fs::read_dir(&self.wasm)? {
            let name = entry?.file_name();
            let stem = name.to_str().and_then(|name| name.strip_suffix(".wasm"));
            digests.extend(stem.and_then(Digest::parse));
        }
        digests.sort();
        Ok(digests)
    }

    pub(super) fn contains(&self, digest: Digest) -> bool {
        self.wasm_path(digest).exists()
    }

    pub(super) fn wasm(&self, digest: Digest) -> io::Result<Vec<u8>> {
        fs::read(self.wasm_path(digest))
    }

    /// How long it is, without reading it.
    pub(super) fn wasm_bytes(&self, digest: Digest) -> io::Result<usize> {
        let facts = fs::metadata(self.wasm_path(digest))?;
        Ok(facts.len() as usize)
    }

    pub(super) fn put_wasm(&self, digest: Digest, bytes: &[u8]) -> io::Result<()> {
        write_whole(&self.wasm, &self.wasm_path(digest), bytes)
    }

    pub(super) fn native(&self, digest: Digest, engine: u64) -> io::Result<Vec<u8>> {
        fs::read(self.native_path(digest, engine))
    }

    /// Keeps native code, in place of what other engines made of the plugin.
    pub(super) fn put_native(&self, digest: Digest, engine: u64, bytes: &[u8]) -> io::Result<()> {
        self.remove_native(digest)?;
        write_whole(&self.native, &self.native_path(digest, engine), bytes)
    }

    pub(super) fn script_engine(&self) -> io::Result<Vec<u8>> {
        fs::read(self.native.join(SCRIPT_ENGINE))
    }

    pub(super) fn put_script_engine(&self, bytes: &[u8]) -> io::Result<()> {
        write_whole(&self.native, &self.native.join(SCRIPT_ENGINE), bytes)
    }

    pub(super) fn remove_native(&self, digest: Digest) -> io::Result<()> {
        let prefix = digest.to_string();
        for entry in fs::read_dir(&self.native)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(&prefix) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Forgets a plugin, its bytes first: native code alone is never looked at.
    pub(super) fn remove(&self, digest: Digest) -> io::Result<()> {
        match fs::remove_file(self.wasm_path(digest)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => sync_folder(&self.wasm)?,
        }
        self.remove_native(digest)
    }

    fn wasm_path(&self, digest: Digest) -> PathBuf {
        self.wasm.join(format!("{digest}.wasm"))
    }

    fn native_path(&self, digest: Digest, engine: u64) -> PathBuf {
        self.native.join(format!("{digest}.{engine:016x}.native"))
    }
}

/// Writes beside the final name, syncs, renames, and syncs the folder that holds the name.
fn write_whole(folder: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = tempfile::Builder::new()
        .suffix(LEFTOVER)
        .tempfile_in(folder)?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    sync_folder(folder)
}

const LEFTOVER: &str = ".tmp";

fn remove_leftovers(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(LEFTOVER) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

pub(super) fn disk(error: io::Error) -> UploadError {
    let message = error.to_string();
    UploadError::Disk { message }
}

/// Runs blocking work off the async workers.
pub(super) async fn apart<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, UploadError> + Send + 'static,
) -> Result<R, UploadError> {
    match blocking("an inspection of a plugin", work).await {
        Ok(result) => result,
        Err(error) => Err(UploadError::CompilerBroken {
            message: format!("an inspection ended early: {error}"),
        }),
    }
}
