//! The counters of a node's shards, engine and membership handle, each with its metric.
//!
//! `Cluster.Status` and the page for Prometheus show the same numbers. Counts nothing itself.

use crate::plugins::host::PluginHost;
use crate::plugins::upgrades;
use crate::runtime::inbox::Input;
use crate::telemetry::metrics::definitions as metric;
use crate::telemetry::metrics::definitions::Metric;
use rejoin_core::machine::activity::Activity;
use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;

type Count = fn(&Activity) -> u64;

/// Per-shard counters; the node reports their sums.
static SUMS: [(&Metric, Count); 40] = [
    (&metric::GETS, |shard| shard.gets),
    (&metric::PUTS, |shard| shard.puts),
    (&metric::LISTS, |shard| shard.lists),
    (&metric::FORWARDS, |shard| shard.forwards),
    (&metric::FALLBACKS, |shard| shard.fallbacks),
    (&metric::PUT_WARNINGS, |shard| shard.put_warnings),
    (&metric::CONFLICTS_OPEN, |shard| shard.conflicts_open),
    (&metric::SIBLINGS_WARNINGS, |shard| {
        shard.copies.siblings_warnings
    }),
    (&metric::MERGES_RETAINED, |shard| {
        shard.copies.merges_retained
    }),
    (&metric::GUEST_CALLS, |shard| shard.guest_calls),
    (&metric::GUEST_FAILURES, |shard| shard.guest_failures),
    (&metric::READ_REPAIRS, |shard| shard.read_repairs),
    (&metric::ANTI_ENTROPY_REPAIRS, |shard| {
        shard.anti_entropy_repairs
    }),
    (&metric::BACKGROUND_RATE, |shard| shard.background_rate),
    (&metric::HINTS_PENDING, |shard| shard.hints_pending),
    (&metric::HINTS_SIZE, |shard| shard.hint_bytes),
    (&metric::HINTS_DELIVERED, |shard| shard.hints_delivered),
    (&metric::HINTS_DROPPED, |shard| shard.copies.hints_dropped),
    (&metric::AMNESIA_DETECTED, |shard| {
        shard.copies.amnesia_detected
    }),
    (&metric::TOMBSTONES_REAPED, |shard| {
        shard.copies.tombstones_reaped
    }),
    (&metric::DEAD_KEYS, |shard| shard.dead_keys),
    (&metric::EXPIRED_KEYS_RELEASED, |shard| {
        shard.expired_keys_released
    }),
    (&metric::CACHE_HITS, |shard| shard.cache_hits),
    (&metric::CACHE_MISSES, |shard| shard.cache_misses),
    (&metric::CACHED, |shard| shard.cached_bytes),
    (&metric::FEED_HISTORY, |shard| shard.journal_bytes),
    (&metric::FEED_RESETS, |shard| shard.feed_resets),
    (&metric::FEED_UNREADABLE, |shard| shard.journals_unreadable),
    (&metric::PROPOSALS_OPEN, |shard| shard.proposals_open),
    (&metric::DISK_WAITING, |shard| shard.disk_waiting),
    (&metric::BLOCKING_READS, |shard| shard.blocking_reads),
    (&metric::REAPS_REFUSED, |shard| shard.reaps_refused),
    (&metric::PROOF_REQUESTS, |shard| shard.proof_requests),
    (&metric::ACTORS_RETIRED, |shard| shard.copies.actors_retired),
    (&metric::RECORDS_CLEARED, |shard| {
        shard.copies.records_cleared
    }),
    (&metric::KEYS_REFILLED, |shard| shard.keys_refilled),
    (&metric::KEYS_TRANSFERRED, |shard| shard.keys_transferred),
    (&metric::STRAYS_HANDED_OVER, |shard| {
        shard.strays_handed_over
    }),
    (&metric::STORAGE_WRITES, |shard| shard.copies.storage_writes),
    (&metric::CHECKSUM_ERRORS, |shard| {
        shard.copies.checksum_errors
    }),
];

/// This node's counters since it started, and the current values of its gauges.
pub async fn counters(host: &PluginHost) -> Vec<(&'static Metric, u64)> {
    let node = &host.node;
    let shards = node.shards.ask_all(Input::Activity).await;
    let sums = SUMS.iter().map(|(metric, of)| {
        let sum: u64 = shards.iter().map(of).sum();
        (*metric, sum)
    });
    let most = |of: Count| shards.iter().map(of).max().unwrap_or(0);
    let copying = *node.copying.borrow();
    let now = node.clock.now().monotonic;
    let scrub = node.scrub.cursor.borrow().clone();
    let health = node.store.health();
    let (catalog, sampler) = (node.membership.catalog(), &host.guests.sampler);
    let incidents = catalog
        .buckets()
        .filter_map(|(_, bucket)| catalog.incident_of(bucket.policy.resolver()?));
    let upgrades = catalog
        .buckets()
        .flat_map(|(_, bucket)| upgrades::available(bucket));
    let others = [
        (&metric::FEED_REQUESTS, node.feed.waiters.count() as u64),
        (&metric::PLUGIN_UPGRADES_AVAILABLE, upgrades.count() as u64),
        (&metric::RESOLVER_INCIDENTS, incidents.count() as u64),
        (
            &metric::MERGES_AUDITED,
            sampler.merges_audited.load(Relaxed),
        ),
        (
            &metric::MERGES_WITHOUT_ANCESTOR,
            sampler.merges_without_ancestor.load(Relaxed),
        ),
        (&metric::KEYS_MONITORED, sampler.keys_checked.load(Relaxed)),
        (
            &metric::SIBLINGS_MAX,
            most(|shard| shard.copies.siblings_max),
        ),
        (
            &metric::DEAD_KEY_AGE,
            most(|shard| shard.dead_key_age_ms) / 1_000,
        ),
        (&metric::READ_AGE, node.shards.read_age_ms().await / 1_000),
        (&metric::HINT_AGE, most(|shard| shard.hint_age_ms) / 1_000),
        (
            &metric::CLEARING_AGE,
            most(|shard| shard.clearing_age_ms.map_or(0, |ms| ms / 1_000 + 1)),
        ),
        (&metric::COPY_DONE, copying.done),
        (&metric::COPY_LEFT, copying.left),
        (&metric::COPY_AGE, copying.age_ms(now) / 1_000),
        (
            &metric::COPY_REMAINING,
            copying.remaining_ms(now).unwrap_or(0).div_ceil(1_000),
        ),
        (
            &metric::SCRUB_AGE,
            scrub.age_ms(node.clock.now().wall_ms) / 1_000,
        ),
        (
            &metric::SCRUB_LEFT,
            u64::from(scrub.partitions_left(node.shards.partition_count())),
        ),
        (&metric::SCRUB_READ, node.scrub.bytes_read.load(Relaxed)),
        (
            &metric::TREES_CORRECTED,
            node.scrub.trees_corrected.load(Relaxed),
        ),
        (&metric::CACHE_LIMIT, node.config.cache_bytes() as u64),
        (&metric::STORAGE_SYNCS, health.syncs),
        (&metric::STORAGE_CORRUPT_ITEMS, health.corrupt_items),
        (&metric::EDITS_OVERRULED, node.membership.edits_overruled()),
    ];
    sums.chain(others).collect()
}

/// The counters as `Cluster.Status` names them.
pub fn by_name(counters: Vec<(&'static Metric, u64)>) -> HashMap<String, u64> {
    counters
        .into_iter()
        .map(|(metric, value)| (metric.key(), value))
        .collect()
}
