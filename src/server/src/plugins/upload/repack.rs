//! Packs a stored script again with this release's engine, as a patch of its version: `order@2.0.0` becomes `order@2.0.1`.
//!
//! Invariant: the script's name goes on meaning the same source, and the cluster gets no version whose grade is lower.

use super::{Accepted, facts};
use crate::plugins::distribution::{Plugins, PushError};
use bytes::Bytes;
use rejoin_core::metadata::row::PluginFacts;
use rejoin_core::names::Digest;
use rejoin_sandbox::library::{Admitted, Origin};
use rejoin_sandbox::script::{Script, source_of};
use rejoin_sandbox::upload_error::UploadError;
use std::sync::Arc;
use tokio::sync::watch;

impl Plugins {
    /// Returns the new version, which is ready on this node.
    pub(crate) async fn repack(self: &Arc<Self>, stored: Digest) -> Result<Digest, PushError> {
        let _versioning = self.versioning.lock().await;
        let catalog = self.membership.catalog();
        let old = catalog
            .plugin(stored)
            .ok_or_else(|| refused("it has been removed"))?;
        let bytes = self.library().upload(stored).await?;
        let source =
            source_of(&bytes).ok_or_else(|| refused("it was stored without its source"))?;
        let version = next_patch(&old.version)
            .ok_or_else(|| refused("its version does not end in a number"))?;
        if let Some(holder) = catalog.holder_of(&old.name, &version) {
            self.stage(holder)
                .await
                .map_err(|error| refused(&format!("{error:#}")))?;
            let held: Bytes = self.library().upload(holder).await?;
            if source_of(&held) != Some(source) || !catalog.have_one_author(stored, holder) {
                return Err(refused(&format!(
                    "another plugin has the version {version}"
                )));
            }
            return Ok(holder);
        }
        let packed = self
            .pack(Script::new(&old.name, source.as_bytes())?, version)
            .await?;
        let arriving = self.arriving.read().await;
        let admitted = self.library().admit_from(packed, Origin::Upload).await?;
        let digest = admitted.digest;
        let checked = self.check_successor(&admitted, old).await;
        if checked.is_err() {
            self.forget(digest).await?;
        }
        let facts = checked?;
        self.membership
            .add_successor(digest, facts.clone(), stored)
            .await?;
        drop(arriving);
        let accepted = Accepted {
            digest,
            facts,
            evidence: Vec::new(),
            coverage: None,
            remarks: Vec::new(),
        };
        self.spread(accepted, &watch::Sender::default()).await;
        Ok(digest)
    }

    async fn check_successor(
        &self,
        admitted: &Admitted,
        old: &PluginFacts,
    ) -> Result<PluginFacts, PushError> {
        self.check_cases(admitted).await?;
        let report = self.law_checks().check_upload(admitted.clone()).await?;
        let new = facts(admitted, Some(&report));
        let grade = |facts: &PluginFacts| facts.graded.as_ref().map(|graded| graded.grade);
        if grade(&new) < grade(old) {
            let finding = report.finding().unwrap_or_default();
            return Err(refused(&format!(
                "its grade would fall. Law check: {finding}"
            )));
        }
        Ok(new)
    }
}

fn next_patch(version: &str) -> Option<String> {
    let (rest, patch) = version.rsplit_once('.')?;
    Some(format!(
        "{rest}.{}",
        patch.parse::<u64>().ok()?.checked_add(1)?
    ))
}

fn refused(why: &str) -> PushError {
    UploadError::Script {
        message: why.to_owned(),
    }
    .into()
}
