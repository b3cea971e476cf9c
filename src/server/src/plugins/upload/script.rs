//! Makes the next version of a script from its source, and removes the versions that its edits have left behind.
//!
//! Invariant: an author has at most `SCRIPT_VERSIONS_KEPT` versions of a script that no bucket needs.

use super::{Accepted, UploadProgress, Uploader};
use crate::plugins::distribution::{Plugins, PushError};
use bytes::Bytes;
use rejoin_core::limits::versions::SCRIPT_VERSIONS_KEPT;
use rejoin_core::names::Digest;
use rejoin_sandbox::script::{Script, is_current, source_of};
use rejoin_sandbox::upload_error::UploadError;
use std::sync::Arc;
use tokio::sync::watch;

impl Plugins {
    pub(super) async fn take_in_script(
        self: &Arc<Self>,
        file: &str,
        source: &[u8],
        repack: bool,
        uploader: &Uploader,
        told: &watch::Sender<UploadProgress>,
    ) -> Result<Accepted, PushError> {
        let script = Script::new(file, source)?;
        let _versioning = self.versioning.lock().await;
        let unchanged = match self.membership.catalog().versions_of(&script.name)[..] {
            [newest, ..] => self.if_unchanged(&script, newest).await?,
            [] => None,
        };
        let bytes = match unchanged {
            Some(bytes) if !repack || is_current(&bytes) => bytes,
            _ => {
                let version = self.membership.catalog().next_version(&script.name);
                self.pack(script, version).await?
            }
        };
        let is_outdated = !is_current(&bytes);
        let mut accepted = self.take_in(bytes, uploader, told).await?;
        if is_outdated {
            accepted.remarks.push("warning: the source is unchanged, so this version keeps its older JavaScript engine; `rejoin plugin upgrade BUCKET` shows what the current one changes, and `--scripts` switches to it".to_owned());
        }
        let removed = self.remove_old_versions(&accepted).await;
        if !removed.is_empty() {
            accepted.remarks.push(format!(
                "removed, because no bucket uses it: {}",
                removed.join(", ")
            ));
        }
        Ok(accepted)
    }

    /// The bytes of a version, if it has this source. Another release packs the same source into other bytes.
    pub(super) async fn if_unchanged(
        self: &Arc<Self>,
        script: &Script,
        version: Digest,
    ) -> Result<Option<Bytes>, UploadError> {
        // If no node that has it can be reached, a new version does no harm.
        if self.stage(version).await.is_err() {
            return Ok(None);
        }
        let bytes = self.library().upload(version).await?;
        Ok((source_of(&bytes) == Some(&script.source)).then_some(bytes))
    }

    pub(super) async fn pack(&self, script: Script, version: String) -> Result<Bytes, UploadError> {
        let packer = self.library().packer().await?;
        let packed = self
            .law_checks()
            .in_turn(move |_| script.pack(&packer, &version));
        packed.await.map_err(|error| UploadError::CompilerBroken {
            message: format!("packing the script ended early: {error}"),
        })?
    }

    /// Returns their names. One that stays, as when a bucket has just been bound to it, is tried again at the next push.
    async fn remove_old_versions(&self, newest: &Accepted) -> Vec<String> {
        let catalog = self.membership.catalog();
        let name = &newest.facts.name;
        let mut removed = Vec::new();
        for digest in catalog
            .versions_of(name)
            .into_iter()
            .skip(SCRIPT_VERSIONS_KEPT)
        {
            if catalog.uses_of(digest).is_empty()
                && catalog.have_one_author(digest, newest.digest)
                && self.is_script(digest)
                && self.membership.remove_plugin(digest).await.is_ok()
            {
                removed.extend(
                    catalog
                        .plugin(digest)
                        .map(|facts| format!("{name}@{}", facts.version)),
                );
            }
        }
        removed
    }

    /// False for a plugin that is not ready.
    pub(crate) fn is_script(&self, digest: Digest) -> bool {
        self.library().is_script(digest)
    }
}
