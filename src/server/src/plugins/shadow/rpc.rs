//! The part of `rejoin.v1.Plugins` that runs a shadow resolver beside the bound one, and reports how they compare.
//!
//! Sums the reports of the nodes; each node calls the shadow itself (`plugins::shadow`).
//!
//! Invariant: a shadow resolver has passed the same checks as a bound one.

use super::ShadowReport;
use super::replay::ReplayReport;
use crate::node::lookup::known_bucket;
use crate::peers::client::client;
use crate::plugins::activation::{edit, find};
use crate::plugins::guests::meter::percentile;
use crate::plugins::host::PluginHost;
use crate::plugins::params::compact_if_oversized;
use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use rejoin_core::bucket::activation::Shadow;
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::limits::versions::{
    REPLAY_MS_MAX, SHADOW_KEYS_MAX, SHADOW_PERCENT_DEFAULT, SHADOW_READINGS_MAX,
};
use rejoin_core::names::{BucketId, BucketName};
use rejoin_wire::activation::encode_bucket;
use rejoin_wire::proto::{peer, v1 as proto};
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Status;

/// How long a node may take to send its report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a replay, whose own time limit is shorter.
const REPLAY_TIMEOUT: Duration = Duration::from_millis(REPLAY_MS_MAX + 5_000);

/// Sets or removes the shadow resolver of a bucket.
pub async fn shadow(
    host: &PluginHost,
    request: proto::ShadowRequest,
) -> Result<proto::ShadowResponse, Status> {
    let node = &host.node;
    let (name, before) = known_bucket(node, &request.bucket)?;
    let mut after = before.clone();
    after.activation.shadow = match request.plugin.is_empty() {
        true => None,
        false => Some(tried(host, &name, request, &before).await?),
    };
    let (after, nodes_reached) = edit(node, &name, &before, after).await?;
    Ok(proto::ShadowResponse {
        bucket: Some(encode_bucket(&name, &after)),
        nodes_reached,
        nodes_total: node.nodes_total() as u32,
    })
}

async fn tried(
    host: &PluginHost,
    name: &BucketName,
    request: proto::ShadowRequest,
    before: &Properties,
) -> Result<Shadow, Status> {
    let node = &host.node;
    let Some(bound) = before.policy.resolver() else {
        let error = format!("{name} has no resolver to compare with; activate one first");
        return Err(status::not_now(Reason::NoResolver, error));
    };
    let digest = find(host, &request.plugin).await?;
    let binding = Binding {
        digest,
        params: compact_if_oversized(request.params.as_ref().unwrap_or(&bound.params)),
        fuel: match request.fuel {
            0 => node.membership.catalog().fuel_for(digest, Some(bound)),
            fuel => fuel,
        },
        ..bound.clone()
    };
    let percent = match u8::try_from(request.percent) {
        Ok(0) => SHADOW_PERCENT_DEFAULT,
        Ok(percent @ 1..=100) => percent,
        _ => {
            let error = format!("the percentage must be 1 to 100, not {}", request.percent);
            return Err(status::invalid(Reason::BadShare, error));
        }
    };
    let as_if = Properties {
        policy: Policy::Resolver(binding.clone()),
        merge_on_put: false,
        ..before.clone()
    };
    let checked = as_if.check();
    checked.map_err(|error| status::invalid(Reason::BadProperties, error))?;
    let checks = host.checks();
    checks.check_binding("resolver", &binding).await?;
    checks.check_type(&as_if)?;
    Ok(Shadow { binding, percent })
}

/// The combined report of all reachable nodes.
pub async fn report(
    host: &PluginHost,
    request: proto::ShadowReportRequest,
) -> Result<proto::ShadowReportResponse, Status> {
    let node = &host.node;
    let (name, properties) = known_bucket(node, &request.bucket)?;
    let reached = node.peers.reach_all().await;
    let asked = reached.into_iter().map(|(_, channel)| {
        let request = peer::ShadowReportRequest {
            bucket: name.as_str().to_owned(),
            replay: request.replay,
        };
        let limit = match request.replay {
            true => REPLAY_TIMEOUT,
            false => REPORT_TIMEOUT,
        };
        async move {
            let mut client = client(channel);
            let reply = tokio::time::timeout(limit, client.shadow_report(request)).await;
            Some(reply.ok()?.ok()?.into_inner())
        }
    });
    let theirs = futures_util::future::join_all(asked);
    let (theirs, mine) = match request.replay {
        true => {
            let wall_ms = node.clock.now().wall_ms;
            let replayer = host.replayer();
            let mine = replayer.replay(name.clone(), wall_ms);
            let (theirs, mine) = tokio::join!(theirs, mine);
            let mine = mine.map_err(|error| status::not_now(Reason::NoReplay, error))?;
            (theirs, Some(encode_replayed(mine)))
        }
        false => {
            let id = BucketId::from_stored(properties.stored_name(&name));
            (theirs.await, host.shadows.report(&id).map(encode_report))
        }
    };
    let reports: Vec<_> = theirs
        .into_iter()
        .flatten()
        .chain([mine.unwrap_or_default()])
        .collect();
    let shadow = properties.activation.shadow.as_ref();
    let shadow = shadow.map(|shadow| Bytes::copy_from_slice(&shadow.binding.digest.0));
    // If no shadow is set any more, use the one that this node remembers.
    let shadow = shadow.or_else(|| Some(reports.last()?.shadow.clone()));
    let shadow = shadow.unwrap_or_default();
    let active = properties.policy.resolver();
    Ok(proto::ShadowReportResponse {
        active: active.map_or_else(String::new, |bound| bound.digest.to_string()),
        shadow: hex::encode(&shadow),
        nodes_reached: reports.len() as u32,
        nodes_total: node.nodes_total() as u32,
        nodes_cut: reports.iter().filter(|of| of.is_cut).count() as u32,
        ..summed(reports.into_iter().filter(|of| of.shadow == shadow))
    })
}

fn summed(
    reports: impl Iterator<Item = peer::ShadowReportResponse>,
) -> proto::ShadowReportResponse {
    let mut sum = proto::ShadowReportResponse::default();
    let mut differences = BTreeMap::new();
    let (mut active_fuel, mut shadow_fuel) = (Vec::new(), Vec::new());
    for report in reports {
        sum.calls = sum.calls.saturating_add(report.calls);
        sum.same = sum.same.saturating_add(report.same);
        sum.different = sum.different.saturating_add(report.different);
        sum.failed = sum.failed.saturating_add(report.failed);
        sum.dropped = sum.dropped.saturating_add(report.dropped);
        sum.active_bytes = sum.active_bytes.saturating_add(report.active_bytes);
        sum.shadow_bytes = sum.shadow_bytes.saturating_add(report.shadow_bytes);
        if !report.last_failure.is_empty() {
            sum.last_failure = report.last_failure;
        }
        for found in report.differences.into_iter().take(SHADOW_KEYS_MAX) {
            differences.insert(found.key, (found.active, found.shadow));
        }
        active_fuel.extend(report.active_fuel.into_iter().take(SHADOW_READINGS_MAX));
        shadow_fuel.extend(report.shadow_fuel.into_iter().take(SHADOW_READINGS_MAX));
    }
    let differences = differences.into_iter().take(SHADOW_KEYS_MAX);
    sum.differences = differences
        .map(|(key, (active, shadow))| proto::ShadowDifference {
            key,
            active,
            shadow,
        })
        .collect();
    (sum.active_fuel_p50, sum.active_fuel_p99) = percentiles(active_fuel);
    (sum.shadow_fuel_p50, sum.shadow_fuel_p99) = percentiles(shadow_fuel);
    sum
}

/// The 50th and the 99th percentile; 0 without readings.
fn percentiles(readings: Vec<u64>) -> (u64, u64) {
    let at = |percent| percentile(readings.iter().copied(), percent);
    (at(50), at(99))
}

/// This node's report, for the peer that sums the reports.
pub async fn serve_report(
    host: &PluginHost,
    asked: peer::ShadowReportRequest,
) -> Result<peer::ShadowReportResponse, Status> {
    let bucket = BucketName::new(&asked.bucket);
    let bucket = bucket.map_err(|error| Status::invalid_argument(error.to_string()))?;
    if asked.replay {
        let replayed = host
            .replayer()
            .replay(bucket, host.node.clock.now().wall_ms)
            .await;
        let replayed = replayed.map_err(|error| Status::failed_precondition(error.to_string()));
        return replayed.map(encode_replayed);
    }
    let id = host.node.membership.catalog().bucket_id(&bucket);
    let report = id.and_then(|id| host.shadows.report(&id));
    let report = report.map(encode_report);
    Ok(report.unwrap_or_default())
}

/// Encodes this node's shadow report for the node that sums the reports.
fn encode_report(report: ShadowReport) -> peer::ShadowReportResponse {
    let differences = report.differences.into_iter();
    peer::ShadowReportResponse {
        shadow: Bytes::copy_from_slice(&report.binding.digest.0),
        calls: report.calls,
        same: report.same,
        different: report.different,
        failed: report.failed,
        last_failure: report.last_failure,
        dropped: report.dropped,
        differences: differences
            .map(|(key, (active, shadow))| peer::ShadowDifference {
                key,
                active,
                shadow,
            })
            .collect(),
        active_fuel: report.active.fuel.into(),
        shadow_fuel: report.shadow.fuel.into(),
        active_bytes: report.active.bytes,
        shadow_bytes: report.shadow.bytes,
        is_replay: false,
        is_cut: false,
    }
}

/// Encodes this node's replay report for the node that sums the reports.
fn encode_replayed(replayed: ReplayReport) -> peer::ShadowReportResponse {
    peer::ShadowReportResponse {
        is_replay: true,
        is_cut: replayed.is_cut,
        ..encode_report(replayed.report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_readings_that_there_were() {
        assert_eq!(percentiles(Vec::new()), (0, 0));
        assert_eq!(percentiles(vec![7]), (7, 7));
        assert_eq!(percentiles((1..=200).rev().collect()), (100, 198));
    }

    #[test]
    fn the_keys_of_all_nodes_are_named_once() {
        let of = |key: &'static str| peer::ShadowReportResponse {
            calls: 2,
            different: 1,
            differences: vec![peer::ShadowDifference {
                key: Bytes::from_static(key.as_bytes()),
                ..Default::default()
            }],
            ..Default::default()
        };
        let sum = summed([of("anna"), of("ben"), of("anna")].into_iter());
        assert_eq!((sum.calls, sum.different, sum.differences.len()), (6, 3, 2));
    }

    #[test]
    fn counts_that_cannot_be_added_up_overflow_nothing() {
        let of = |count| peer::ShadowReportResponse {
            calls: count,
            same: count,
            different: count,
            failed: count,
            dropped: count,
            active_bytes: count,
            shadow_bytes: count,
            ..Default::default()
        };
        let sum = summed([of(1), of(u64::MAX)].into_iter());
        assert_eq!((sum.calls, sum.shadow_bytes), (u64::MAX, u64::MAX));
    }
}
