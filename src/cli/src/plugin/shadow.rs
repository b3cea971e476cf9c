//! `rejoin plugin shadow` and `shadow-report`.

use crate::arguments::plugin::ShadowArgs;
use crate::connection::Connection;
use crate::input::plugin_input;
use crate::output::{Format, each, warn_unreached};
use crate::plugin_names::{PluginLabel, PluginNames, short};
use crate::progress::ProgressLine;
use crate::readable::{amount, count, size};
use crate::table::Table;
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
        params: shadow.params.as_deref().map(plugin_input).transpose()?,
        fuel: shadow.fuel.unwrap_or(0),
        percent: u32::from(shadow.percent),
    });
    let reply = connection.plugins().shadow(request).await?.into_inner();
    let names = connection.plugin_names(format).await;
    let view = ShadowView::new(&reply, shadow.bucket, &names);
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
    let mut plugins = connection.plugins();
    let report = ProgressLine::new(format)
        .during("asking the members", plugins.shadow_report(request))
        .await?;
    let names = connection.plugin_names(format).await;
    let view = ReportView::new(report.get_ref(), &names);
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
    struct ShadowView from (reply: &proto::ShadowResponse, bucket: String, names: &PluginNames) {
        bucket: String = bucket,
        shadow: Option<PluginLabel> = reply.bucket.clone().and_then(|bucket| Some(names.label(&bucket.activation?.shadow?.plugin))),
        nodes_reached: u32,
        nodes_total: u32,
    }

    struct ReportView from (report: &proto::ShadowReportResponse, names: &PluginNames) {
        active: PluginLabel = names.label(&report.active),
        shadow: PluginLabel = names.label(&report.shadow),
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
            None => write!(f, "{} has no shadow resolver", self.bucket),
            Some(plugin) => write!(f, "{}: {plugin:#} runs as the shadow resolver", self.bucket),
        }
    }
}

impl Display for ReportView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {} the same, {} different, {} failed, {} skipped",
            count(self.calls, "call"),
            self.same,
            self.different,
            self.failed,
            self.dropped
        )?;
        let row = |role: &str, plugin: &PluginLabel, fuel: &Percentiles, bytes| {
            let [p50, p99] = [fuel.p50, fuel.p99].map(|fuel| amount(fuel as f64));
            [
                role.to_owned(),
                format!("{plugin:#}"),
                p50,
                p99,
                size(bytes),
            ]
        };
        let rows = [
            row("bound", &self.active, &self.active_fuel, self.active_bytes),
            row("shadow", &self.shadow, &self.shadow_fuel, self.shadow_bytes),
        ];
        Table::new(
            ["RESOLVER", "PLUGIN", "FUEL P50", "FUEL P99", "OUTPUT"],
            rows,
        )
        .fmt(f)?;
        if !self.differences.is_empty() {
            let rows = self.differences.iter().map(|difference| {
                [
                    difference.key.as_str(),
                    short(&difference.active),
                    short(&difference.shadow),
                ]
                .map(str::to_owned)
            });
            write!(
                f,
                "\n{}",
                Table::new(["KEY", "BOUND RESULT", "SHADOW RESULT"], rows)
            )?;
        }
        if !self.last_failure.is_empty() {
            writeln!(f, "last failure: {}", one_line(&self.last_failure))?;
        }
        Ok(())
    }
}
