//! Collects the metrics of a node, for `GET /metrics`, `Cluster.Metrics` and the OTLP export.
//!
//! Measures nothing itself: the node, its shards and its engine are asked for each page.
//!
//! Invariant: a page has the counts of all shards, or there is no page: a partial sum would look like a restart.

use super::counters::counters;
use super::files;
use super::repairs;
use crate::admission::budget::{ListenerBudget, ListenerBudgets};
use crate::membership::attention;
use crate::membership::obstacles::ailment_name;
use crate::node::{Node, Readiness, usage};
use crate::peers::link::LinkCounts;
use crate::plugins::guests::meter;
use crate::plugins::host::PluginHost;
use crate::runtime::inbox::{Input, Repairs};
use crate::telemetry::log;
use crate::telemetry::metrics::definitions as metric;
use crate::telemetry::metrics::definitions::Metric;
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::Page;
use crate::telemetry::metrics::process;
#[cfg(feature = "otlp")]
use crate::telemetry::otlp::{METRIC_EXPORTS, TRACE_EXPORTS};
use rejoin_core::health::Ailment;
use rejoin_core::limits::METRIC_TENANTS_MAX;
use rejoin_core::metadata::catalog::remembered::Remembered;
use rejoin_core::names::{BucketId, BucketName};
use rejoin_security::access::Access;
use rejoin_security::authority::Realm;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Half of the time that Prometheus waits by default.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Why there is no page. A retry is safe.
#[derive(Debug, thiserror::Error)]
pub enum CollectError {
    #[error("this node is stopping, and has no metrics any more")]
    Stopping,
    #[error("a shard of this node has not reported its metrics within {COLLECT_TIMEOUT:?}")]
    Timeout,
}

/// All metrics of the node, now.
pub async fn collect(host: &PluginHost) -> Result<Page, CollectError> {
    let page = tokio::time::timeout(COLLECT_TIMEOUT, page_of(host)).await;
    match host.node.readiness() {
        Readiness::Stopping => Err(CollectError::Stopping),
        _ => page.map_err(|_| CollectError::Timeout),
    }
}

async fn page_of(host: &PluginHost) -> Page {
    let node = &host.node;
    let mut page = Page::default();
    let catalog = node.membership.catalog();
    let requests = &node.instruments.requests;
    requests.write(&mut page, |bucket| catalog.has_bucket(bucket));
    meter::write(&mut page, &host.measured_guests(), &host.guests_status());
    let mut conflicts = conflicts(node).await;
    conflicts.retain(|bucket, _| catalog.has_bucket(&BucketId::from_stored(bucket.clone())));
    meter::write_conflicts(&mut page, &conflicts);
    for (metric, value) in counters(host).await {
        page.single(metric, value);
    }
    write_usage(node, &mut page).await;
    write_repairs(node, &mut page).await;
    write_cluster(node, &mut page);
    write_links(node, &mut page);
    write_access(&node.access, &mut page);
    write_unread(&node.unread, &mut page);
    write_node(node, &mut page);
    process::write(&mut page);
    page.append(files::collect(node).await.unwrap_or_default());
    page
}

fn write_node(node: &Node, page: &mut Page) {
    let build = [Label::version(), Label::protocol(node.config.protocol_max)];
    page.samples(&metric::BUILD_INFO, [(build, 1)]);
    let is_serving = node.readiness() == Readiness::Serving;
    page.single(&metric::SERVING, u64::from(is_serving));
    let health = node.health();
    let ailments = Ailment::ALL
        .into_iter()
        .filter(|ailment| *ailment != Ailment::NoProgress)
        .map(|ailment| {
            (
                [Label::ailment(ailment_name(ailment))],
                u64::from(health.has(ailment)),
            )
        });
    page.samples(&metric::AILMENTS, ailments);
    page.single(&metric::UPTIME, node.clock.uptime_ms() / 1000);
    page.single(&metric::LOG_LINES_DROPPED, log::dropped());
    let instruments = &node.instruments;
    page.single(&metric::SLOW_REQUESTS, instruments.slow_requests.count());
    let pipelined_calls = instruments.pipelined_calls.load(Relaxed);
    page.single(&metric::PIPELINED_CALLS, pipelined_calls);
    let syncs = instruments.syncs.read();
    page.histograms(&metric::STORAGE_SYNC_DURATION, [([], syncs)]);
    #[cfg(feature = "otlp")]
    if node.config.otlp.endpoint.is_some() {
        let exports = [&TRACE_EXPORTS, &METRIC_EXPORTS];
        let failures = exports.map(|of| ([Label::signal(of.signal)], of.failures()));
        page.samples(&metric::OTLP_EXPORTS_FAILED, failures);
    }
}

/// The number of keys in conflict in this node's replicas, by bucket.
async fn conflicts(node: &Node) -> BTreeMap<BucketName, u64> {
    let shards = node.shards.ask_all(Input::Conflicts).await;
    let mut all = BTreeMap::new();
    for (bucket, count) in shards.into_iter().flatten() {
        *all.entry(bucket).or_insert(0) += count;
    }
    all
}

/// The largest buckets have labels of their own.
async fn write_usage(node: &Node, page: &mut Page) {
    let mut buckets = usage::estimate(node).await.by_name(&node.snapshot());
    buckets.sort_by_key(|(_, usage)| Reverse(usage.bytes));
    let mut keys = BTreeMap::new();
    let mut bytes = BTreeMap::new();
    for (rank, (name, usage)) in buckets.iter().enumerate() {
        let name = (rank < METRIC_TENANTS_MAX).then_some(name);
        *keys.entry(name).or_insert(0) += usage.keys;
        *bytes.entry(name).or_insert(0) += usage.bytes;
    }
    let labelled = |(name, count): (Option<&BucketName>, u64)| ([Label::bucket(name)], count);
    page.samples(&metric::BUCKET_KEYS, keys.into_iter().map(labelled));
    page.samples(&metric::BUCKET_BYTES, bytes.into_iter().map(labelled));
}

async fn write_repairs(node: &Node, page: &mut Page) {
    let shards = node.shards.ask_all(Input::Repairs).await;
    let rounds = repairs::together(&shards);
    page.single(&metric::ANTI_ENTROPY_ROUNDS, rounds.rounds_finished);
    page.single(&metric::EXCHANGES, rounds.exchanges);
    page.single(&metric::EXCHANGES_FAILED, rounds.exchanges_failed);
    let transfers = || shards.iter().flat_map(|shard| &shard.transfers);
    page.single(&metric::TRANSFERS_PENDING, transfers().count() as u64);
    let failing = transfers().filter(|transfer| transfer.failures > 0);
    page.single(&metric::TRANSFERS_FAILING, failing.count() as u64);
    write_zones(node, &shards, page);
}

/// Every zone of a member has its series, also while nothing waits for it.
fn write_zones(node: &Node, shards: &[Repairs], page: &mut Page) {
    let snapshot = node.snapshot();
    let mut seconds = Vec::new();
    let mut hints = Vec::new();
    for zone in snapshot.placement.zones() {
        let lags = shards
            .iter()
            .flat_map(|shard| &shard.zone_lags)
            .filter(|lag| lag.zone == zone);
        let lag_ms = lags.clone().map(|lag| lag.lag_ms).max().unwrap_or(0);
        seconds.push(([Label::zone(zone)], lag_ms as f64 / 1000.0));
        hints.push(([Label::zone(zone)], lags.map(|lag| lag.hints).sum::<u64>()));
    }
    page.fractions(&metric::ZONE_LAG, seconds);
    page.samples(&metric::ZONE_HINTS_PENDING, hints);
}

fn write_cluster(node: &Node, page: &mut Page) {
    let snapshot = node.snapshot();
    let placement = &snapshot.placement;
    let peers = node.peers.all();
    let connected = peers.iter().filter(|(_, link)| link.is_connected()).count();
    let members = match node.has_cluster() {
        true => placement.members(),
        false => &[],
    };
    let up = node.reachability.count(members);
    page.single(&metric::PEERS_CONNECTED, connected as u64);
    page.single(&metric::PEER_LINKS_OPEN, node.peers.open().len() as u64);
    page.single(&metric::PEERS_KNOWN, peers.len() as u64);
    page.single(&metric::MEMBERS, members.len() as u64);
    page.single(&metric::MEMBERS_UP, up as u64);
    page.single(&metric::MEMBERS_DOWN, (members.len() - up) as u64);
    let suspected = node.membership.suspected();
    page.single(&metric::MEMBERS_SUSPECTED, suspected.len() as u64);
    let moving = placement.unsettled().count();
    page.single(&metric::PARTITIONS_MOVING, moving as u64);
    page.single(
        &metric::PARTITIONS_REFILLING,
        attention::partitions_refilling(&snapshot, node.id()) as u64,
    );
    page.single(
        &metric::PARTITIONS_LOST,
        attention::partitions_lost(&snapshot) as u64,
    );
    page.single(
        &metric::POLICY_HOLDS,
        attention::policy_holds(&node.membership, &node.peers).len() as u64,
    );
    let catalog = &snapshot.catalog;
    page.samples(
        &metric::REMEMBERED,
        Remembered::ALL.map(|kind| ([Label::remembered(kind)], catalog.remembered(kind) as u64)),
    );
    page.samples(
        &metric::REMEMBERED_LIMIT,
        Remembered::ALL.map(|kind| ([Label::remembered(kind)], kind.limit() as u64)),
    );
}

/// Writes the metrics of the links to members; a node that has left takes its series with it.
fn write_links(node: &Node, page: &mut Page) {
    let snapshot = node.snapshot();
    let members = snapshot.placement.members().iter();
    let others = members
        .map(|member| &member.id)
        .filter(|id| *id != node.id());
    let up = others
        .clone()
        .map(|id| ([Label::peer(id)], node.reachability.reaches(id).into()));
    page.samples(&metric::PEER_UP, up);
    let links = others.filter_map(|id| Some(([Label::peer(id)], node.peers.link(id)?.counts())));
    let links: Vec<_> = links.collect();
    let mut write = |metric: &'static Metric, count: fn(&LinkCounts) -> u64| {
        page.samples(
            metric,
            links.iter().map(|(peer, link)| (peer.clone(), count(link))),
        );
    };
    write(&metric::PEER_CONNECTS, |link| link.connects);
    write(&metric::PEER_QUEUE, |link| link.queued_bytes);
    write(&metric::PEER_PENDING, |link| link.pending);
    write(&metric::PEER_REPLIES, |link| link.replies);
    let waits = links
        .into_iter()
        .map(|(peer, link)| (peer, link.reply_wait.as_secs_f64()));
    page.fractions(&metric::PEER_REPLY_WAIT, waits);
}

/// Writes the access metrics; a node without an access file and an audit log reports only refusals.
fn write_access(access: &Access, page: &mut Page) {
    let refused = access.strangers.counts().into_iter();
    let refused = refused.map(|(listener, count)| ([Label::listener(listener)], count));
    page.samples(&metric::CONNECTIONS_REFUSED, refused);
    page.single(
        &metric::CONNECTIONS_REFUSED_UNLISTED,
        access.strangers.without_line(),
    );
    let denied = access.denied();
    let denied = denied.map(|(reason, count)| ([Label::reason(reason)], count));
    page.samples(&metric::ACCESS_DENIED, denied);
    if let Some((callers, is_broken, failed)) = access.file_state() {
        page.single(&metric::ACCESS_CALLERS, callers as u64);
        page.single(&metric::ACCESS_FILE_BROKEN, u64::from(is_broken));
        page.single(&metric::ACCESS_FILE_FAILURES, failed);
    }
    if let Some(audit) = &access.audit {
        let counts = &audit.counts;
        for (metric, count) in [
            (&metric::AUDIT_LINES, &counts.written),
            (&metric::AUDIT_FAILURES, &counts.failed),
            (&metric::AUDIT_UNLISTED, &counts.unlisted),
        ] {
            page.single(metric, count.load(Ordering::Relaxed));
        }
    }
}

/// Writes the budget metrics of all listeners.
fn write_unread(unread: &ListenerBudgets, page: &mut Page) {
    let mut write = |metric: &'static Metric, count: fn(&ListenerBudget) -> u64| {
        let listeners = [
            (Realm::Clients, &unread.clients),
            (Realm::Peers, &unread.peers),
        ];
        let samples =
            listeners.map(|(of, listener_budget)| ([Label::listener(of)], count(listener_budget)));
        page.samples(metric, samples);
    };
    write(&metric::UNREAD_ANSWERS, |listener_budget| {
        listener_budget.bytes() as u64
    });
    write(&metric::ARRIVING_REQUESTS, |listener_budget| {
        listener_budget
            .requests()
            .map_or(0, |requests| requests.bytes()) as u64
    });
    write(&metric::UNREAD_REFUSED, ListenerBudget::refused);
    write(&metric::UNREAD_CLOSED, ListenerBudget::closed);
}
