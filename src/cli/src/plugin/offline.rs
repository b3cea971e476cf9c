//! A library of plugins in a temporary folder, for commands that need no server.
//!
//! The code is the node's own: inspection, the compiling child, the sandbox.
//!
//! Invariant: what passes here passes a node of this release with the same limits.

use anyhow::Context as _;
use bytes::Bytes;
use rejoin_sandbox::library::{Admitted, Library, LibrarySettings};
use rejoin_sandbox::script::{FIRST_VERSION, Packer, Script, script_stem};
use rejoin_system::files;
use rejoin_system::supervisor::blocking;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Plugins that are tried on this machine.
pub struct OfflineLibrary {
    pub library: Arc<Library>,
    packer: OnceCell<Packer>,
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
            packer: OnceCell::new(),
            _folder: folder,
        })
    }

    pub async fn admit(&self, file: &Path) -> anyhow::Result<Admitted> {
        self.admit_logged(file, &mut Vec::new()).await
    }

    /// Adds to `log` what a script prints while it is packed, even if that fails.
    pub async fn admit_logged(
        &self,
        file: &Path,
        log: &mut Vec<String>,
    ) -> anyhow::Result<Admitted> {
        let mut bytes = read(file)?;
        if let Some(name) = script_name(file) {
            bytes = self
                .pack(Script::new(&name, &bytes)?, FIRST_VERSION, log)
                .await?;
        }
        Ok(self.library.admit(bytes).await?)
    }

    pub async fn pack(
        &self,
        script: Script,
        version: &str,
        log: &mut Vec<String>,
    ) -> anyhow::Result<Bytes> {
        let packer = self
            .packer
            .get_or_try_init(|| self.library.packer())
            .await?
            .clone();
        let version = version.to_owned();
        let pack = move || {
            let mut lines = Vec::new();
            (script.pack_logged(&packer, &version, &mut lines), lines)
        };
        let (packed, lines) = blocking("packing a script", pack).await?;
        log.extend(lines);
        Ok(packed?)
    }

    /// Removes every plugin. The script engine stays loaded.
    pub fn clear(&self) -> anyhow::Result<()> {
        for digest in self.library.list()? {
            self.library.remove(digest)?;
        }
        Ok(())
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
