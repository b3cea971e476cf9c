//! Replaces the bound plugins that are known to give wrong results, as `rejoin plugin upgrade` would.
//!
//! The first member does it for the cluster. An activation needs every member, so no other could succeed while that one is down.
//!
//! Invariant: it never undoes an operator's pause or rollback, and what it leaves stays named in the cluster's status.

use super::rebinding::activate;
use crate::plugins::host::PluginHost;
use crate::plugins::upgrades::{FaultyPlugin, faulty};
use rejoin_core::bucket::Properties;
use rejoin_core::names::{BucketName, Digest};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

/// A look at the catalog costs next to nothing.
const POLL: Duration = Duration::from_secs(2);
/// A failed attempt may have cost a law check, so the pause doubles from the first of these to the second.
const RETRY_MIN: Duration = Duration::from_secs(10);
const RETRY_MAX: Duration = Duration::from_hours(24);

/// The upgrader of one node.
pub(crate) struct PluginUpgrader {
    host: Arc<PluginHost>,
    /// Only of plugins that are still bound.
    failures: BTreeMap<(BucketName, Digest), FailedUpgrade>,
}

struct FailedUpgrade {
    at: Instant,
    pause: Duration,
}

impl PluginUpgrader {
    pub fn new(host: Arc<PluginHost>) -> Self {
        Self {
            host,
            failures: BTreeMap::new(),
        }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(POLL).await;
            if self.has_turn() {
                self.upgrade_all().await;
            }
        }
    }

    fn has_turn(&self) -> bool {
        let node = &self.host.node;
        let snapshot = node.snapshot();
        node.config.upgrade_plugins
            && node.has_cluster()
            && snapshot.placement.nodes().iter().min() == Some(node.id())
            && !snapshot.previous_release().holds_plugin_upgrades()
    }

    async fn upgrade_all(&mut self) {
        let catalog = self.host.node.membership.catalog();
        self.failures.retain(|(bucket, digest), _| {
            catalog
                .bucket(bucket)
                .is_some_and(|bucket| bucket.plugins().any(|bound| bound == *digest))
        });
        let running = Vec::from_iter(catalog.buckets().filter(|(_, it)| it.paused().is_none()));
        for (bucket, properties) in running {
            // One for each bucket and round, because an activation changes the properties.
            let is_due = |plugin: &FaultyPlugin| {
                let failure = self.failures.get(&(bucket.clone(), plugin.digest));
                failure.is_none_or(|failure| failure.at.elapsed() >= failure.pause)
            };
            let Some(plugin) = faulty(self.host.plugins.library(), properties)
                .into_iter()
                .find(is_due)
            else {
                continue;
            };
            match self.upgrade(bucket, properties, &plugin).await {
                Ok(()) => {
                    tracing::info!(%bucket, from = %plugin.digest, "upgraded a plugin that could give wrong results")
                }
                Err(error) => {
                    tracing::warn!(%bucket, plugin = %plugin.digest, reason = error.message(), "could not upgrade a plugin that can give wrong results");
                    let key = (bucket.clone(), plugin.digest);
                    let pause = self
                        .failures
                        .get(&key)
                        .map_or(RETRY_MIN, |earlier| RETRY_MAX.min(earlier.pause * 2));
                    self.failures.insert(
                        key,
                        FailedUpgrade {
                            at: Instant::now(),
                            pause,
                        },
                    );
                }
            }
        }
    }

    async fn upgrade(
        &self,
        bucket: &BucketName,
        properties: &Properties,
        plugin: &FaultyPlugin,
    ) -> Result<(), Status> {
        let host = &*self.host;
        let successor = match plugin.successor {
            Some(shipped) => shipped,
            None => host.plugins.repack(plugin.digest).await?,
        };
        if was_bound(properties, successor) {
            return Err(Status::aborted(
                "an operator has gone back from the newer version",
            ));
        }
        if self.would_refuse_siblings(properties, plugin.digest, successor) {
            return Err(Status::aborted(
                "the newer version would refuse puts that leave siblings, which the bucket's clients may send",
            ));
        }
        let now = host.node.membership.catalog();
        if now.bucket(bucket) != Some(properties) {
            return Err(Status::aborted("the bucket has changed meanwhile"));
        }
        let request = proto::ActivateRequest {
            bucket: bucket.as_str().to_owned(),
            plugin: successor.to_string(),
            role: plugin.role.into(),
            // The bucket keeps its rule, whose grade does not fall.
            allow_unlawful: true,
            edits: Some(properties.merges_edits()),
            ..proto::ActivateRequest::default()
        };
        activate(host, request, None).await.map(drop)
    }

    fn would_refuse_siblings(&self, bucket: &Properties, old: Digest, new: Digest) -> bool {
        let node = &self.host.node;
        let mut effective = bucket.clone();
        node.snapshot().apply_plugin_facts(&mut effective);
        let catalog = node.membership.catalog();
        let mut validator = bucket.validator.iter();
        validator.any(|it| it.digest == old)
            && effective.has_unguarded_siblings()
            && catalog.plugin(new).is_none_or(|it| it.sight.sees_writes())
    }
}

fn was_bound(bucket: &Properties, plugin: Digest) -> bool {
    bucket.activation.past.iter().any(|past| {
        let mut bindings = past.policy.resolver().into_iter().chain(&past.validator);
        bindings.any(|binding| binding.digest == plugin)
    })
}
