//! Makes the retained merges of a backup again, with the backup's own plugins, and compares the results.
//!
//! Checksums show that the file is what was written; this shows that it still means the same. Fuel is not compared: it may change
//! with the release.
//!
//! Invariant: every retained merge is counted once, as equal, different or skipped.

use super::chain::ChainItem;
use crate::plugin::offline::OfflineLibrary;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::limits::{GUEST_WALL_MS_MAX, PLUGIN_BYTES_MAX, VALUE_BYTES_MAX};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::{Digest, Key};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::reconcile::verdict::{Verdict, check_resolution};
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_core::replica::record::fingerprint;
use rejoin_sandbox::library::{Library, Origin};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Differences that are printed.
const SHOWN_MAX: u64 = 20;

/// What became of the merges of a backup.
#[derive(Debug, Clone, Copy, Default, serde::Serialize)]
pub struct MergeCounts {
    pub equal: u64,
    pub different: u64,
    /// No plugin made them, or their epoch is not in the bucket's history.
    pub skipped: u64,
}

/// Repeats the merges of a backup while it is read. A plugin is compiled when its first merge comes.
#[derive(Default)]
pub struct MergeCheck {
    /// The plugins that buckets use and that are not compiled yet.
    plugins: BTreeMap<Digest, Bytes>,
    offline: Option<OfflineLibrary>,
    counts: MergeCounts,
}

impl MergeCheck {
    pub fn counts(&self) -> MergeCounts {
        self.counts
    }

    pub async fn take(&mut self, item: ChainItem, catalog: &Catalog) -> anyhow::Result<()> {
        match item {
            ChainItem::Plugin(digest, _) if catalog.uses_of(digest).is_empty() => {}
            ChainItem::Plugin(digest, bytes) => self.plugins.extend([(digest, bytes)]),
            ChainItem::Hint(record) | ChainItem::Record(_, record) => {
                for merge in &record.replaced {
                    let library = self.library_with(merge.merged_by).await?;
                    let is_equal = repeat(library, catalog, &record.key, merge)?;
                    self.counts.add(&record.key, merge, is_equal);
                }
            }
        }
        Ok(())
    }

    /// The library, with this plugin of the backup compiled.
    pub async fn library_with(&mut self, plugin: Option<Digest>) -> anyhow::Result<&Arc<Library>> {
        let offline = match &mut self.offline {
            Some(offline) => offline,
            none => none.insert(OfflineLibrary::open(PLUGIN_BYTES_MAX)?),
        };
        if let Some((digest, bytes)) = plugin.and_then(|it| self.plugins.remove_entry(&it)) {
            let admitted = offline.library.admit_from(bytes, Origin::Stored).await;
            admitted.with_context(|| format!("compiling the plugin {digest}"))?;
        }
        Ok(&offline.library)
    }
}

impl MergeCounts {
    pub fn verdict(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.different == 0,
            "the file is intact and can be restored, but {} merges give a different result here; `rejoin explain` shows their inputs and the node that made them",
            self.different
        );
        Ok(())
    }

    fn add(&mut self, key: &Key, merge: &MergeLogEntry, is_equal: Option<bool>) {
        match is_equal {
            None => self.skipped += 1,
            Some(true) => self.equal += 1,
            Some(false) => {
                self.different += 1;
                if self.different <= SHOWN_MAX {
                    errln!(
                        "{key}: the merge {} gives a different result here",
                        merge.dot
                    );
                }
            }
        }
    }
}

/// Whether the merge has its recorded result; `None` if it cannot be made again.
fn repeat(
    library: &Library,
    catalog: &Catalog,
    key: &Key,
    merge: &MergeLogEntry,
) -> anyhow::Result<Option<bool>> {
    let (Some(made), Some(bucket)) = (&merge.provenance, catalog.bucket(&key.bucket().of(0)))
    else {
        return Ok(None);
    };
    let binding = bucket.resolver_in(made.epoch).filter(|binding| {
        Some(binding.digest) == merge.merged_by && library.is_loaded(binding.digest)
    });
    let Some((mut binding, siblings)) = binding.cloned().zip(Siblings::new(merge.shown())) else {
        return Ok(None);
    };
    binding.scaling = catalog.scaling_of(&binding);
    binding.limits.wall_ms = GUEST_WALL_MS_MAX;
    let question = Question {
        key: key.clone(),
        binding,
        ask: Ask::Resolve(siblings.clone()),
    };
    match library.answer(&question).answer {
        Answer::Failed(failure) if !failure.is_deterministic() => {
            Err(failure).with_context(|| format!("merging {key} again"))
        }
        answer => Ok(Some(
            match check_resolution(answer, &question.binding, &siblings, VALUE_BYTES_MAX) {
                Verdict::One { version, .. } => fingerprint(&version) == made.result,
                Verdict::Siblings { .. } => false,
            },
        )),
    }
}
