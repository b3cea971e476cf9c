//! The law monitor: tries the laws on the siblings of live traffic, and lowers the grade of a resolver that breaks one (law 15).
//!
//! Reads this node's own record and merge log of keys that were resolved here. A node without conflicts does nothing.
//!
//! Invariant: it takes at most a twentieth of one core, and only a counterexample that replays lowers a grade.

use super::distribution::Plugins;
use super::guests::Guests;
use crate::runtime::clock::Clock;
use crate::runtime::store::Store;
use rejoin_core::limits::resolving::{MONITOR_IDLE_MS, MONITOR_REST_TIMES, MONITOR_WAIT_MS_MAX};
use rejoin_core::metadata::incident::{Incident, IncidentScope};
use rejoin_core::names::{BucketId, Key};
use rejoin_core::reconcile::question::{canonical, canonical_siblings};
use rejoin_core::replica::layout::ReplicaRole;
use rejoin_core::replica::merge_log::retained_in;
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_core::replica::record::Record;
use rejoin_core::replica::storage::Storage as _;
use rejoin_core::ring::partition::PartitionId;
use rejoin_sandbox::laws::admission::examine_live;
use rejoin_sandbox::laws::admission::{LiveSet, Terms};
use rejoin_sandbox::laws::evidence::Evidence;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The monitor of one node.
pub(crate) struct LawMonitor {
    pub plugins: Arc<Plugins>,
    pub guests: Arc<Guests>,
    pub store: Store,
    pub clock: Clock,
}

impl LawMonitor {
    /// Runs until it is dropped.
    pub async fn run(self) {
        loop {
            let key = self.guests.sampler.keys.next().await;
            self.idle().await;
            let begun = Instant::now();
            self.check(key).await;
            // A pause of the process is not work.
            sleep(begun.elapsed().min(Duration::from_secs(3)) * MONITOR_REST_TIMES).await;
        }
    }

    async fn idle(&self) {
        for _ in 0..MONITOR_WAIT_MS_MAX / MONITOR_IDLE_MS {
            let calls = self.guests.sampler.calls();
            sleep(Duration::from_millis(MONITOR_IDLE_MS)).await;
            if self.guests.sampler.calls() == calls {
                return;
            }
        }
    }

    async fn check(&self, key: Key) -> Option<()> {
        let snapshot = self.plugins.membership.snapshot();
        let (catalog, bucket) = (&snapshot.catalog, BucketId::of(&key));
        let properties = catalog
            .bucket(&bucket.name())
            .filter(|_| catalog.has_bucket(&bucket))?;
        let resolver = properties
            .policy
            .resolver()
            .filter(|_| catalog.restricted(properties).merge_on_put)?;
        let terms = Terms {
            resolver: resolver.clone(),
            value_bytes_max: properties.value_bytes_max,
            grade_at_upload: None,
            is_typed: properties.is_typed(),
        };
        let (store, partition, wall_ms) = (
            self.store.clone(),
            snapshot.placement.partition_of(&key),
            self.clock.now().wall_ms,
        );
        let found = self
            .plugins
            .law_checks()
            .in_turn(move |library| {
                examine_live(
                    library,
                    &terms,
                    live_sets(&store, partition, &key, wall_ms)?,
                )
            })
            .await;
        self.guests.sampler.keys_checked.fetch_add(1, Relaxed);
        let found = found.ok()??;
        let scope = catalog.violation_scope(resolver);
        let suffix = match scope {
            IncidentScope::Params(hash) => format!("live-{hash:x}"),
            _ => "live".to_owned(),
        };
        let incident = Incident {
            is_open: true,
            grade: found.law.cap()?,
            finding: format!(
                "on live siblings the resolver is not {}: {}",
                found.law.name(),
                found.law.broken()
            ),
            node: self.plugins.peers.me().clone(),
            evidence: self
                .plugins
                .law_checks()
                .keep(resolver.digest, &suffix, Evidence::of(&found).to_json())
                .await,
        };
        self.plugins
            .report(&bucket.name(), resolver.digest, scope, incident)
            .await;
        Some(())
    }
}

/// The key's conflict and the inputs of each retained merge. First come all that clients wrote among them: a merge on put has
/// two inputs as a rule, which cannot show that the grouping matters.
fn live_sets(
    store: &Store,
    partition: PartitionId,
    key: &Key,
    wall_ms: u64,
) -> Option<Vec<LiveSet>> {
    let record = Record::decode(
        store
            .get(&ReplicaRole::Home.storage_key(partition, key))
            .ok()??,
    )
    .ok()?;
    let mut sets = vec![canonical_siblings(&record.object, wall_ms)];
    sets.extend(
        retained_in(store, partition, key)
            .ok()?
            .iter()
            .map(MergeLogEntry::shown),
    );
    let written = sets
        .iter()
        .flatten()
        .filter(|version| version.merged_by.is_none());
    sets.insert(0, canonical(written.cloned().collect()));
    sets.retain(|set| set.len() > 1);
    sets.dedup();
    Some(
        sets.into_iter()
            .map(|set| (key.bytes().clone(), set))
            .collect(),
    )
}
