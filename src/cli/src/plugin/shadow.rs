//! `rejoin plugin shadow` and `shadow-report`.

use super::offline::read;
use crate::arguments::plugin::ShadowArgs;
use crate::connection::Connection;
use crate::output::{Format, each, short, warn_unreached};
use rejoin_core::escape::{escape, one_line};
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// The nodes replay side by side, each for 20 s at most.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(40);

pub async fn shadow(
    shadow: ShadowArgs,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::ShadowRequest {
        bucket: shadow.bucket.clone(),
        plugin: shadow.plugin.unwrap_or_default(),
        params: shadow.params.as_deref().map(read).transpose()?,
        fuel: shadow.fuel.unwrap_or(0),
        percent: u32::from(shadow.percent),
    });
    let reply = connection.plugins().shadow(request).await?.into_inner();
    let view = ShadowView::new(&reply, shadow.bucket);
    format.print(&view);
    if view.shadow.is_some() {
        format.note(format_args!(
            "next: rejoin plugin shadow-report {}",
            view.bucket
        ));
    }
    warn_unreached(reply.nodes_reached, reply.nodes_total);
    Ok(())
}

pub async fn report(
    bucket: String,
    replay: bool,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let mut request = connection.request(proto::ShadowReportRequest { bucket, replay });
    if replay {
        request.set_timeout(REPLAY_TIMEOUT);
    }
    let report = connection.plugins().shadow_report(request).await?;
    let view = ReportView::new(report.get_ref());
    format.print(&view);
    if let nodes @ 1.. = view.nodes_cut {
        format.note(format_args!(
            "{nodes} nodes have recorded more than they replayed"
        ));
    }
    if format == Format::Text {
        warn_unreached(view.nodes_reached, view.nodes_total);
    }
    Ok(())
}

views! {
    struct ShadowView from (reply: &proto::ShadowResponse, bucket: String) {
        bucket: String = bucket,
        shadow: Option<String> = reply.bucket.clone().and_then(|bucket| Some(bucket.activation?.shadow?.plugin)),
        nodes_reached: u32,
        nodes_total: u32,
    }

    struct ReportView from (report: &proto::ShadowReportResponse) {
        active: String,
        shadow: String,
        calls: u64,
        same: u64,
        different: u64,
        failed: u64,
        last_failure: String,
        dropped: u64,
        differences: Vec<DifferenceView> = each(&report.differences, DifferenceView::new),
        active_fuel: Percentiles = Percentiles { p50: report.active_fuel_p50, p99: report.active_fuel_p99 },
        shadow_fuel: Percentiles = Percentiles { p50: report.shadow_fuel_p50, p99: report.shadow_fuel_p99 },
        active_bytes: u64,
        shadow_bytes: u64,
        nodes_reached: u32,
        nodes_total: u32,
        nodes_cut: u32,
    }

    struct DifferenceView from (difference: &proto::ShadowDifference) {
        key_hex: String = hex::encode(&difference.key),
        #[serde(skip)]
        key: String = escape(&difference.key),
        active: String,
        shadow: String,
    }
}

#[derive(Serialize)]
struct Percentiles {
    p50: u64,
    p99: u64,
}

impl Display for ShadowView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.shadow {
            None => write!(f, "{}: nothing is tried", self.bucket),
            Some(digest) => write!(f, "{}: {} is tried", self.bucket, short(digest)),
        }
    }
}

impl Display for ReportView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (active, shadow) = (short(&self.active), short(&self.shadow));
        writeln!(
            f,
            "{shadow} beside {active}: {} calls, {} the same, {} different, {} failed, {} not asked",
            self.calls, self.same, self.different, self.failed, self.dropped
        )?;
        let (active, shadow) = (&self.active_fuel, &self.shadow_fuel);
        writeln!(
            f,
            "fuel p50 {} and {}, p99 {} and {}; {} and {} bytes in all",
            active.p50, shadow.p50, active.p99, shadow.p99, self.active_bytes, self.shadow_bytes
        )?;
        for difference in &self.differences {
            let (active, shadow) = (short(&difference.active), short(&difference.shadow));
            writeln!(f, "  {}: {active} and {shadow}", difference.key)?;
        }
        if !self.last_failure.is_empty() {
            writeln!(f, "last failure: {}", one_line(&self.last_failure))?;
        }
        Ok(())
    }
}
