//! The part of `rejoin.v1.Plugins` that shows the costs and the logs of guests.
//!
//! Invariant: reports only this node's own data; no other node is asked.

use super::meter::{TenantMeter, is_of};
use crate::plugins::host::PluginHost;
use crate::reason::Reason;
use crate::status;
use rejoin_core::limits::PLUGIN_LOG_LINES_MAX;
use rejoin_core::names::{BucketId, BucketName, Digest};
use rejoin_sandbox::guest::Level;
use rejoin_sandbox::workers::{Tenant, WorkersStatus};
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

/// What plugins cost on this node.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn stats(
    host: &PluginHost,
    asked: proto::PluginStatsRequest,
) -> Result<proto::PluginStatsResponse, Status> {
    let node = &host.node;
    let bucket = match asked.bucket.as_str() {
        "" => None,
        name => {
            let name = BucketName::new(name);
            let name = name.map_err(|error| status::invalid(Reason::BadName, error))?;
            let id = node.membership.catalog().bucket_id(&name);
            // Statistics of a removed bucket are not shown, whatever its generation.
            Some(id.unwrap_or_else(|| BucketId::new(&name, 0)))
        }
    };
    let plugin = match asked.plugin.as_str() {
        "" => None,
        digits => Some(digest(digits)?),
    };
    let workers = host.guests.status();
    let measured = host.measured_guests().into_iter();
    let tenants = measured.filter_map(|one| Some((one.tenant?, one.role, one.meter)));
    let wanted = tenants.filter(|(tenant, _, _)| is_of(tenant, bucket.as_ref(), plugin));
    Ok(proto::PluginStatsResponse {
        node: node.id().to_string(),
        stats: wanted
            .map(|(tenant, role, meter)| encode(&tenant, role, &meter, &workers))
            .collect(),
    })
}

fn encode(
    tenant: &Tenant,
    role: &str,
    meter: &TenantMeter,
    workers: &WorkersStatus,
) -> proto::GuestStats {
    let mut breakers = workers.breakers.iter();
    let breaker = breakers.find(|(other, _)| other == tenant);
    let outcomes = meter.outcomes.iter();
    proto::GuestStats {
        bucket: tenant.bucket.to_string(),
        plugin: tenant.digest.to_string(),
        role: role.to_owned(),
        calls: meter.calls(),
        remembered: meter.remembered,
        outcomes: outcomes
            .map(|(name, count)| ((*name).to_owned(), *count))
            .collect(),
        fuel: meter.fuel.sum(),
        fuel_p50: meter.fuel_percentile(50),
        fuel_p99: meter.fuel_percentile(99),
        wall_us_p50: meter.wall_us_percentile(50),
        wall_us_p99: meter.wall_us_percentile(99),
        memory_bytes_max: meter.memory_bytes_max,
        breaker: breaker
            .map_or("closed", |(_, breaker)| breaker.label())
            .to_owned(),
    }
}

/// What a plugin has logged on this node.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn logs(
    host: &PluginHost,
    asked: proto::PluginLogsRequest,
) -> Result<proto::PluginLogsResponse, Status> {
    let node = &host.node;
    let lines_max = match asked.lines_max {
        0 => PLUGIN_LOG_LINES_MAX,
        lines => lines as usize,
    };
    let lines = host
        .guests
        .log(digest(&asked.plugin)?, lines_max)
        .into_iter();
    Ok(proto::PluginLogsResponse {
        node: node.id().to_string(),
        lines: lines
            .map(|line| proto::PluginLogLine {
                at_ms: line.at_ms,
                bucket: line.bucket.to_string(),
                level: line.level.map_or("", level).to_owned(),
                text: line.text,
            })
            .collect(),
    })
}

fn level(level: Level) -> &'static str {
    match level {
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
    }
}

#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub(super) fn digest(digits: &str) -> Result<Digest, Status> {
    Digest::parse(digits).ok_or_else(|| {
        let error = format!("{digits:?} is not a plugin digest; expected 64 hexadecimal digits");
        status::invalid(Reason::BadDigest, error)
    })
}
