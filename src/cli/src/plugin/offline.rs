//! A library of plugins in a temporary folder, for commands that need no server.
//!
//! The code is the node's own: inspection, the compiling child, the sandbox.
//!
//! Invariant: what passes here passes a node of this release with the same limits.

use anyhow::Context as _;
use bytes::Bytes;
use rejoin_sandbox::library::{Admitted, Library, LibrarySettings};
use rejoin_sandbox::script::{FIRST_VERSION, Script, script_stem};
use rejoin_system::files;
use rejoin_system::supervisor::blocking;
use std::path::Path;
use std::sync::Arc;

/// Plugins that are tried on this machine.
pub struct OfflineLibrary {
    pub library: Arc<Library>,
    // Dropped after the library that lies in it.
    _folder: tempfile::TempDir,
}

impl OfflineLibrary {
    /// Takes uploads of so many bytes, as a node does whose operator set that limit.
    pub fn open(plugin_bytes_max: usize) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir().context("making a temporary folder")?;
        let compiler = std::env::current_exe().context("finding the compiler of plugins")?;
        let settings = LibrarySettings {
            native_cache: files::native_cache(),
            ..LibrarySettings::new(compiler, 1, plugin_bytes_max)
        };
        Ok(Self {
            library: Arc::new(Library::open(folder.path(), settings)?),
            _folder: folder,
        })
    }

    pub async fn admit(&self, file: &Path) -> anyhow::Result<Admitted> {
        let mut bytes = read(file)?;
        if let Some(name) = script_name(file) {
            let script = Script::new(&name, &bytes)?;
            let packer = self.library.packer().await?;
            let pack = move || script.pack(&packer, FIRST_VERSION);
            bytes = blocking("packing a script", pack).await??;
        }
        Ok(self.library.admit(bytes).await?)
    }
}

/// The name of a file, if it is a script's.
pub fn script_name(file: &Path) -> Option<String> {
    let name = file.file_name()?.to_string_lossy();
    script_stem(&name).is_some().then(|| name.into_owned())
}

pub fn read(file: &Path) -> anyhow::Result<Bytes> {
    let bytes = std::fs::read(file).with_context(|| format!("reading {}", file.display()))?;
    Ok(bytes.into())
}
