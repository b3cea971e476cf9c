//! The keys that a backup lacks, because all their copies are damaged.
//!
//! Invariant: a run with a gap fails, and is not resumed, because the next run would not know of the gap.

use anyhow::Context as _;
use rejoin_core::names::Key;
use rejoin_system::files;
use std::io;
use std::path::{Path, PathBuf};

/// The gaps of one run.
#[derive(Default)]
pub struct BackupGaps {
    count: u64,
    /// An empty file that says that the `.part` file beside it has a gap; none if the backup cannot be resumed anyway.
    marker: Option<PathBuf>,
}

impl BackupGaps {
    pub fn for_file(file: &Path) -> Self {
        Self {
            count: 0,
            marker: Some(file.with_added_extension("part-with-gaps")),
        }
    }

    pub fn is_marked(&self) -> bool {
        self.marker.as_deref().is_some_and(Path::exists)
    }

    pub fn unmark(&self) -> io::Result<()> {
        match &self.marker {
            Some(marker) if marker.exists() => std::fs::remove_file(marker),
            _ => Ok(()),
        }
    }

    pub fn add(&mut self, key: &Key) -> anyhow::Result<()> {
        if let (0, Some(marker)) = (self.count, &self.marker) {
            files::options()
                .write(true)
                .create(true)
                .truncate(true)
                .open(marker)
                .and_then(|file| file.sync_all())
                .with_context(|| format!("writing {}", marker.display()))?;
        }
        self.count += 1;
        errln!("{key} is damaged, and no node that was read has a good copy");
        Ok(())
    }

    /// Call it once the backup has its name. Fails if it has gaps.
    pub fn finish(&self, file: &str) -> anyhow::Result<()> {
        self.unmark()?;
        anyhow::ensure!(
            self.count == 0,
            "the backup {file} is written, but lacks the damaged keys named above ({} in all); restore them from an earlier backup, write them, or remove them with `rejoin delete --force`",
            self.count
        );
        Ok(())
    }
}
