//! Keeps the native code of the last few plugins that an author has built, so that `plugin test` does not compile them again.
//!
//! Invariant: only a folder that no other user can write to is read, as `artefact` requires.

use crate::artefact;
use crate::engine::GuestEngine;
use rejoin_core::names::Digest;
use rejoin_system::files;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The code of a Python plugin takes about 40 MB.
const FILES_MAX: usize = 8;

pub(crate) struct NativeCache<'a> {
    pub folder: &'a Path,
    pub engine: &'a GuestEngine,
    /// The limit of uploads, from which the compiler's budget follows.
    pub plugin_bytes: usize,
}

impl NativeCache<'_> {
    pub fn get(&self, digest: Digest) -> Option<Vec<u8>> {
        let folder = std::fs::metadata(self.folder).ok()?;
        if folder.uid() != rustix::process::geteuid().as_raw() || folder.mode() & 0o022 != 0 {
            return None;
        }
        let sealed = std::fs::read(self.path(digest)).ok()?;
        artefact::unseal(&sealed, digest, self.engine).map(<[u8]>::to_vec)
    }

    pub fn put(&self, digest: Digest, native: &[u8]) -> io::Result<()> {
        files::make_folder(self.folder)?;
        let mut file = tempfile::NamedTempFile::new_in(self.folder)?;
        file.write_all(&artefact::seal(native, digest, self.engine))?;
        file.persist(self.path(digest))?;
        let mut all = Vec::new();
        for entry in std::fs::read_dir(self.folder)? {
            let entry = entry?;
            all.push((entry.metadata()?.modified()?, entry.path()));
        }
        all.sort();
        let mut older = all.iter().rev().skip(FILES_MAX);
        older.try_for_each(|(_, path)| std::fs::remove_file(path))
    }

    fn path(&self, digest: Digest) -> PathBuf {
        self.folder.join(format!("{digest}-{}", self.plugin_bytes))
    }
}
