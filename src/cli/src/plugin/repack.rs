//! Packs a stored script again with this release's engine: first on this machine, to compare results, and then in the cluster.
//!
//! A shadow resolver cannot make this comparison: it changes the bucket, and sees only merges.
//!
//! Invariant: `push` returns only a plugin with the engine that was compared.

use super::comparison::{Comparison, ComparisonReport, Contender};
use super::list::fetch_all;
use super::offline::OfflineLibrary;
use super::source::StoredScript;
use super::stored_keys::StoredKeys;
use super::upload;
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::output::Format;
use crate::plugin_names::reference;
use crate::progress::ProgressLine;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::Properties;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_core::names::BucketName;
use rejoin_sandbox::library::{Origin, digest_of};
use rejoin_sandbox::script::{Script, is_current};
use rejoin_wire::proto::v1 as proto;
use tokio::sync::OnceCell;
use tokio::task::block_in_place;

/// Finds, compares and pushes the scripts of one command.
pub struct Repacker<'a> {
    connection: &'a Connection,
    offline: OnceCell<OfflineLibrary>,
}

/// A bucket's script that has another engine than this release.
pub struct OutdatedScript {
    pub plugin: proto::Plugin,
    pub role: proto::PluginRole,
    bucket: BucketName,
    properties: Properties,
    stored: StoredScript,
}

impl<'a> Repacker<'a> {
    pub fn new(connection: &'a Connection) -> Self {
        Self {
            connection,
            offline: OnceCell::new(),
        }
    }

    /// The bucket's plugin in this role, if it is such a script. One that has both roles is found as the resolver only.
    pub async fn outdated(
        &self,
        bucket: &proto::Bucket,
        role: proto::PluginRole,
    ) -> anyhow::Result<Option<OutdatedScript>> {
        use proto::PluginRole::{Both, Resolver, Validator};
        let properties = bucket.properties.clone().unwrap_or_default();
        let [resolver, validator] = [&properties.resolver, &properties.validator]
            .map(|binding| binding.as_ref().map(|binding| &binding.plugin));
        let (digest, role) = match (role, resolver, validator) {
            (Resolver, Some(digest), _) if resolver == validator => (digest, Both),
            (Resolver, Some(digest), _) => (digest, Resolver),
            (Validator, _, Some(digest)) if resolver != validator => (digest, Validator),
            _ => return Ok(None),
        };
        let stored = StoredScript::download(&bucket.bucket, digest, self.connection).await?;
        let Some(stored) = stored.filter(|stored| !is_current(&stored.bytes)) else {
            return Ok(None);
        };
        let plugin = fetch_all(self.connection)
            .await?
            .into_iter()
            .filter_map(|status| status.plugin)
            .find(|plugin| plugin.digest == *digest)
            .with_context(|| format!("the plugin {digest} has just been removed"))?;
        Ok(Some(OutdatedScript {
            plugin,
            role,
            bucket: BucketName::new(&bucket.bucket)?,
            properties: rejoin_wire::bucket::decode(properties)?,
            stored,
        }))
    }

    /// Runs the checks of a push, and both versions on the samples and on up to `keys_max` keys. Changes nothing in the cluster.
    pub async fn compare(
        &self,
        script: &OutdatedScript,
        keys_max: u64,
        format: Format,
    ) -> anyhow::Result<ComparisonReport> {
        let mut progress = ProgressLine::new(format);
        let what = format!(
            "trying {} with the current engine",
            reference(&script.plugin)
        );
        progress
            .counting(&what, self.run_both(script, keys_max))
            .await
    }

    /// Makes the new version in the cluster.
    pub async fn push(
        &self,
        script: &OutdatedScript,
        format: Format,
    ) -> anyhow::Result<proto::PluginUpgrade> {
        let name = &script.plugin.name;
        let newest = fetch_all(self.connection)
            .await?
            .into_iter()
            .find(|status| status.references.contains(name))
            .and_then(|status| status.plugin);
        let pushing = upload::repack(script.stored.source.clone().into(), name, self.connection);
        let pushed = ProgressLine::new(format)
            .during("pushing the script", pushing)
            .await?;
        let plugin = pushed.plugin.unwrap_or_default();
        if digest_of(&self.pack(script, &plugin.version).await?).to_string() != plugin.digest {
            return Err(FailureKind::Refused.error(
                "the node has another engine than this command; upgrade the nodes first, and use the `rejoin` of their release",
            ));
        }
        pushed.remarks.iter().for_each(|remark| format.note(remark));
        if let Some(newest) = newest
            && newest.digest != script.plugin.digest
            && newest.digest != plugin.digest
        {
            errln!(
                "warning: the name {name} now means {}, which has the source of {}, not that of {}",
                plugin.version,
                script.plugin.version,
                newest.version
            );
        }
        Ok(proto::PluginUpgrade {
            name: plugin.name,
            active_version: script.plugin.version.clone(),
            shipped_version: plugin.version,
            digest: plugin.digest,
            ..proto::PluginUpgrade::default()
        })
    }

    async fn run_both(
        &self,
        script: &OutdatedScript,
        keys_max: u64,
    ) -> anyhow::Result<ComparisonReport> {
        let offline = self.offline().await?;
        offline.clear()?;
        let library = &offline.library;
        let new = library
            .admit(self.pack(script, &script.plugin.version).await?)
            .await?;
        let laws = block_in_place(|| offline.examine(&new))?;
        let old = library
            .admit_from(script.stored.bytes.clone(), Origin::Stored)
            .await?;
        let old = Contender::bound(old, &script.properties);
        let new = old.successor(new, laws.fuel_granted());
        let mut comparison = Comparison::new(
            library,
            &script.bucket,
            script.properties.is_typed(),
            [old, new],
        )?;
        comparison.add_grades(script.plugin.law_check.as_ref(), &laws);
        block_in_place(|| comparison.add_samples())?;
        let mut keys = StoredKeys::new(script.bucket.as_str(), keys_max, self.connection)?;
        while let Some(stored) = keys.next().await? {
            block_in_place(|| comparison.add_key(stored))?;
        }
        Ok(comparison.finish(keys.is_complete()))
    }

    async fn pack(&self, script: &OutdatedScript, version: &str) -> anyhow::Result<Bytes> {
        let script = Script::new(&script.plugin.name, script.stored.source.as_bytes())?;
        self.offline()
            .await?
            .pack(script, version, &mut Vec::new())
            .await
    }

    async fn offline(&self) -> anyhow::Result<&OfflineLibrary> {
        self.offline
            .get_or_try_init(|| async { OfflineLibrary::open(PLUGIN_BYTES_MAX) })
            .await
    }
}
