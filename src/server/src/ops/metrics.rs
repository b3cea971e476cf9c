//! `GET /metrics` and `GET /healthz`, for Prometheus and for load balancers, on a listener of their own.
//!
//! Measures nothing itself: the node, its shards and its engine are asked for each page.
//!
//! Invariant: connections are limited in number and duration, so that no client can lock out others.

use super::counters::counters;
use super::repairs;
use crate::admission::budget::{ListenerBudget, ListenerBudgets};
use crate::node::{Node, Readiness};
use crate::plugins::guests::meter;
use crate::plugins::host::PluginHost;
use crate::runtime::inbox::Input;
use crate::telemetry::log;
use crate::telemetry::metrics::definitions as metric;
use crate::telemetry::metrics::definitions::Metric;
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::Page;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
use rejoin_core::names::{BucketId, BucketName};
use rejoin_security::access::Access;
use rejoin_security::authority::Realm;
use rejoin_storage::space::Space;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Both pages of a node.
pub fn router(host: Arc<PluginHost>) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(health))
        .with_state(host)
}

/// 200 while the node serves, else 503 and why.
async fn health(State(host): State<Arc<PluginHost>>) -> (StatusCode, &'static str) {
    match host.node.readiness() {
        Readiness::Serving => (StatusCode::OK, "serving\n"),
        Readiness::NoCluster => (
            StatusCode::SERVICE_UNAVAILABLE,
            "joining: this node has not found its cluster yet, or takes no part in it\n",
        ),
        Readiness::NoNews => (
            StatusCode::SERVICE_UNAVAILABLE,
            "starting: no other node has told this one yet which buckets there are\n",
        ),
        Readiness::Stopping => (
            StatusCode::SERVICE_UNAVAILABLE,
            "stopping: this node ends, or a part of it has failed; its log says why\n",
        ),
        Readiness::Dialling => (
            StatusCode::SERVICE_UNAVAILABLE,
            "starting: this node has not tried to reach every other node yet\n",
        ),
        Readiness::ReadOnly => (
            StatusCode::SERVICE_UNAVAILABLE,
            "read-only: the disk of this node is nearly full, and others store its clients' values\n",
        ),
    }
}

async fn metrics(State(host): State<Arc<PluginHost>>) -> Result<impl IntoResponse, StatusCode> {
    let node = &host.node;
    let mut page = Page::default();
    let catalog = node.membership.catalog();
    node.requests
        .write(&mut page, |bucket| catalog.has_bucket(bucket));
    meter::write(&mut page, &host.measured_guests(), &host.guests_status());
    let mut conflicts = conflicts(node).await;
    conflicts.retain(|bucket, _| catalog.has_bucket(&BucketId::new(bucket, bucket.generation())));
    meter::write_conflicts(&mut page, &conflicts);
    for (metric, value) in counters(&host).await {
        page.single(metric, value);
    }
    write_repairs(node, &mut page).await;
    write_cluster(node, &mut page);
    write_access(&node.access, &mut page);
    write_unread(&node.unread, &mut page);
    write_disk(node, &mut page);
    page.single(&metric::LOG_LINES_DROPPED, log::dropped());
    // Writing to a string does not fail.
    let text = page.finish();
    let text = text.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], text))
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
}

fn write_cluster(node: &Node, page: &mut Page) {
    let snapshot = node.snapshot();
    let placement = &snapshot.placement;
    let peers = node.peers.all();
    let connected = peers.iter().filter(|(_, link)| link.is_connected()).count();
    let members = match node.has_cluster() {
        true => placement.members().len(),
        false => 0,
    };
    let is_serving = node.readiness() == Readiness::Serving;
    page.single(&metric::SERVING, u64::from(is_serving));
    page.single(&metric::UPTIME, node.clock.uptime_ms() / 1000);
    page.single(&metric::PEERS_CONNECTED, connected as u64);
    page.single(&metric::PEERS_KNOWN, peers.len() as u64);
    page.single(&metric::MEMBERS, members as u64);
    let suspected = node.membership.suspected();
    page.single(&metric::MEMBERS_SUSPECTED, suspected.len() as u64);
    let moving = placement.unsettled().count();
    page.single(&metric::PARTITIONS_MOVING, moving as u64);
}

fn write_disk(node: &Node, page: &mut Page) {
    let Ok(space) = Space::of(&node.config.data) else {
        return; // Unknown values are omitted.
    };
    page.single(&metric::DISK_FREE, space.free);
    page.single(&metric::DISK_SIZE, space.total);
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
