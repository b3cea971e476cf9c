//! The plugins of a plan that the cluster does not have yet. They pass the checks of a push, and run on this node alone.
//!
//! Invariant: a draft has the digest and the facts that its push will give it, and is in no catalog but the plan's copy.

use super::{facts, shipped_facts};
use crate::plugins::distribution::{Plugins, PushError};
use crate::plugins::shipped::ShippedPlugin;
use bytes::Bytes;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::row::{Fact, PluginFacts, Subject};
use rejoin_core::metadata::versions::SHIPPED_AUTHOR;
use rejoin_core::names::Digest;
use rejoin_sandbox::library::{Origin, name_of};
use rejoin_sandbox::script::{Script, is_current, script_stem};
use rejoin_sandbox::upload_error::UploadError;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::RwLockReadGuard;
use xxhash_rust::xxh3::xxh3_64;

/// A script or a compiled plugin, as a client has sent it.
pub struct RuleFile {
    pub name: String,
    pub bytes: Bytes,
    /// Only a version with this node's engine counts.
    pub repack: bool,
}

/// The drafts of one plan. They stay on the disk as long as this lives.
pub struct Drafts<'a> {
    plugins: &'a Arc<Plugins>,
    /// None until there is a draft.
    snapshot: Mutex<Option<Arc<Snapshot>>>,
    _arriving: RwLockReadGuard<'a, ()>,
}

impl RuleFile {
    fn script(&self) -> Result<Option<Script>, UploadError> {
        let name = self.name.rsplit(['/', '\\']).next().unwrap_or_default();
        let script = script_stem(name).map(|_| Script::new(name, &self.bytes));
        script.transpose()
    }
}

impl<'a> Drafts<'a> {
    pub async fn new(plugins: &'a Arc<Plugins>) -> Self {
        Self {
            plugins,
            snapshot: Mutex::default(),
            _arriving: plugins.arriving.read().await,
        }
    }

    /// The plugin of the cluster that a file means. Among the versions of a script, one that is `bound` comes first.
    pub async fn find(
        &self,
        file: &RuleFile,
        bound: &[Digest],
    ) -> Result<Option<Digest>, PushError> {
        let catalog = self.plugins.membership.catalog();
        let Some(script) = file.script()? else {
            let digest = name_of(&file.bytes).await?;
            return Ok(catalog.plugin(digest).map(|_| digest));
        };
        let mut versions = catalog.versions_of(&script.name);
        versions.sort_by_key(|version| !bound.contains(version));
        for version in versions {
            let bytes = self.plugins.if_unchanged(&script, version).await?;
            if bytes.is_some_and(|bytes| !file.repack || is_current(&bytes)) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    pub async fn add(&self, file: &RuleFile) -> Result<Digest, PushError> {
        let plugins = self.plugins;
        plugins.drafted.notify_one();
        let bytes = match file.script()? {
            Some(script) => {
                let version = plugins.membership.catalog().next_version(&script.name);
                plugins.pack(script, version).await?
            }
            None => file.bytes.clone(),
        };
        let admitted = plugins.library().admit(bytes).await?;
        plugins.check_cases(&admitted).await?;
        plugins.check_name(&admitted, false, false)?;
        let report = plugins.law_checks().check_upload(admitted.clone()).await?;
        self.list(admitted.digest, facts(&admitted, Some(&report)), "")?;
        Ok(admitted.digest)
    }

    pub(crate) async fn add_shipped(&self, shipped: &ShippedPlugin) -> Result<(), PushError> {
        let digest = shipped.build().digest;
        if self.plugins.membership.catalog().plugin(digest).is_some() {
            return Ok(());
        }
        self.plugins.drafted.notify_one();
        let bytes = Bytes::from_static(shipped.bytes);
        let admitted = self
            .plugins
            .library()
            .admit_from(bytes, Origin::Stored)
            .await?;
        self.list(digest, shipped_facts(&admitted, shipped), SHIPPED_AUTHOR)
    }

    pub(crate) fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.lock().clone()
    }

    fn list(&self, digest: Digest, facts: PluginFacts, author: &str) -> Result<(), PushError> {
        let mut snapshot = self.lock();
        let snapshot = snapshot.get_or_insert_with(|| self.plugins.membership.snapshot());
        let catalog = Arc::make_mut(&mut Arc::make_mut(snapshot).catalog);
        let author = Fact::Author(xxh3_64(author.as_bytes()));
        for (subject, fact) in [
            (Subject::Plugin(digest), Fact::Plugin(facts)),
            (Subject::Author(digest), author),
        ] {
            let edited = catalog.edit(subject, fact, self.plugins.peers.me().clone());
            edited.map_err(|error| PushError::Registry(error.into()))?;
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<Snapshot>>> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
