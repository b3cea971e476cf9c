//! The keys that a backup lacks, because all their copies are damaged.
//!
//! Invariant: a run with a gap fails, and is not resumed, because the next run would not know of the gap.

use super::sources::BackupSource;
use crate::arguments::backup::Create;
use anyhow::Context as _;
use rejoin_core::names::Key;
use rejoin_system::files;
use rejoin_wire::proto::v1 as proto;
use std::io;
use std::path::{Path, PathBuf};

/// The gaps of one run.
#[derive(Default)]
pub struct BackupGaps {
    count: u64,
    has_blocks: bool,
    /// An empty file that says that the `.part` file beside it has a gap; none if the backup cannot be resumed anyway.
    marker: Option<PathBuf>,
}

impl BackupGaps {
    pub fn for_file(file: &Path) -> Self {
        Self {
            count: 0,
            has_blocks: false,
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
        self.mark()?;
        self.count += 1;
        errln!("{key} is damaged, and no node that was read has a good copy");
        Ok(())
    }

    /// A block whose keys are unknown.
    pub fn add_block(&mut self, block: &str) -> anyhow::Result<()> {
        self.mark()?;
        self.has_blocks = true;
        errln!("{block} is damaged, and may hold keys that no other node has");
        Ok(())
    }

    fn mark(&self) -> anyhow::Result<()> {
        if let (0, Some(marker)) = (self.count, &self.marker) {
            files::options()
                .write(true)
                .create(true)
                .truncate(true)
                .open(marker)
                .and_then(|file| file.sync_all())
                // Otherwise a checkpoint behind the gap could survive a power loss that the marker does not.
                .and_then(|()| std::path::absolute(marker))
                .and_then(|path| std::fs::File::open(path.parent().unwrap_or(&path))?.sync_all())
                .with_context(|| format!("writing {}", marker.display()))?;
        }
        Ok(())
    }

    /// Call it once the backup has its name. Fails if it has gaps.
    pub fn finish(&self, file: &str) -> anyhow::Result<()> {
        self.unmark()?;
        anyhow::ensure!(
            !self.has_blocks,
            "the backup {file} is written, but may lack keys of the damaged blocks named above; keep the earlier backups"
        );
        anyhow::ensure!(
            self.count == 0,
            "the backup {file} is written, but lacks the damaged keys named above ({} in all); restore them from an earlier backup, write them, or remove them with `rejoin delete --force`",
            self.count
        );
        Ok(())
    }
}

/// The nodes that have skipped an unreadable block since the last call, unless the others have all data between them.
pub async fn uncovered_blocks(
    sources: &[BackupSource],
    create: &Create,
) -> anyhow::Result<Vec<String>> {
    let damaged = Vec::from_iter(
        sources
            .iter()
            .filter(|source| source.take_gap())
            .map(|source| source.node.clone()),
    );
    let Some(other) = sources
        .iter()
        .find(|source| !damaged.is_empty() && !damaged.contains(&source.node))
    else {
        return Ok(damaged);
    };
    let connection = other.connection();
    let request = connection.request(proto::OutlineRequest {
        without: [&create.without[..], &damaged].concat(),
    });
    let outline = connection.backups().outline(request).await?.into_inner();
    let is_wanted = |bucket| create.buckets.is_empty() || create.buckets.contains(bucket);
    if outline.partitions_incomplete.keys().any(is_wanted) {
        return Ok(damaged);
    }
    errln!(
        "warning: a block is damaged on {}; its keys are taken from the other nodes",
        damaged.join(", ")
    );
    Ok(Vec::new())
}
