//! `rejoin plugin activate`, `rollback`, `history`, `pause` and `resume`.

use super::offline::read;
use crate::arguments::plugin::{Activate, RoleChoice};
use crate::connection::Connection;
use crate::output::{Format, each, lines, short, warn_unreached};
use rejoin_core::limits::versions::UPLOAD_STAGE_MS_MAX;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use std::time::{Duration, Instant};
use tonic_types::StatusExt as _;

/// As long as the nodes themselves wait for each other after an upload.
const STAGING_TIMEOUT: Duration = Duration::from_millis(UPLOAD_STAGE_MS_MAX);

pub async fn activate(
    activate: Activate,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let role = match activate.role {
        None => proto::PluginRole::Unspecified,
        Some(RoleChoice::Resolver) => proto::PluginRole::Resolver,
        Some(RoleChoice::Validator) => proto::PluginRole::Validator,
        Some(RoleChoice::Both) => proto::PluginRole::Both,
    };
    let bucket = activate.bucket.clone();
    let request = proto::ActivateRequest {
        bucket: activate.bucket,
        plugin: activate.plugin,
        role: role.into(),
        params: activate.params.as_deref().map(read).transpose()?,
        fuel: activate.fuel.unwrap_or(0),
        merge_on_put: activate.merge_on_put,
        without: activate.without,
        dry_run: activate.dry_run,
    };
    let reply = when_staged(request, connection).await?;
    format.print(&ActivationView::new(&reply, &bucket));
    if format == Format::Text && !reply.dry_run {
        warn_unreached(reply.nodes_reached, reply.nodes_total);
        errln!("way back: rejoin plugin rollback {bucket}");
    }
    Ok(())
}

/// Asks again as long as some node still compiles the plugin.
async fn when_staged(
    wanted: proto::ActivateRequest,
    connection: &Connection,
) -> anyhow::Result<proto::ActivateResponse> {
    let begun = Instant::now();
    loop {
        let request = connection.binding_request(wanted.clone());
        let status = match connection.plugins().activate(request).await {
            Ok(reply) => return Ok(reply.into_inner()),
            Err(status) => status,
        };
        let details = status.get_error_details();
        let is_staging = details
            .error_info()
            .is_some_and(|info| info.reason == "STAGING");
        if !is_staging || begun.elapsed() > STAGING_TIMEOUT {
            return Err(status.into());
        }
        errln!(
            "after {} s: {}",
            begun.elapsed().as_secs(),
            status.message()
        );
    }
}

pub async fn rollback(
    bucket: String,
    to_epoch: Option<u64>,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = proto::RollbackRequest {
        bucket: bucket.clone(),
        to_epoch,
    };
    let request = connection.request(request);
    let reply = connection.plugins().rollback(request).await?.into_inner();
    print_history(reply.bucket, format);
    warn_unreached(reply.nodes_reached, reply.nodes_total);
    format.note(format_args!(
        "what was merged meanwhile: rejoin plugin unmerge {bucket} --dry-run"
    ));
    Ok(())
}

pub async fn pause(
    bucket: String,
    is_paused: bool,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::PauseRequest { bucket, is_paused });
    let reply = connection.plugins().pause(request).await?.into_inner();
    print_history(reply.bucket, format);
    warn_unreached(reply.nodes_reached, reply.nodes_total);
    Ok(())
}

pub async fn release(
    plugin: String,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::ReleaseRequest { plugin });
    let reply = connection.plugins().release(request).await?.into_inner();
    format.print(&ReleaseView::new(&reply));
    warn_unreached(reply.nodes_reached, reply.nodes_total);
    Ok(())
}

pub async fn history(
    bucket: String,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::DescribeBucketRequest { bucket });
    let reply = connection.buckets().describe(request).await?.into_inner();
    print_history(reply.bucket, format);
    Ok(())
}

fn print_history(bucket: Option<proto::Bucket>, format: Format) {
    let bucket = bucket.unwrap_or_default();
    let properties = bucket.properties.unwrap_or_default();
    let activation = bucket.activation.unwrap_or_default();
    let now = proto::PastBinding {
        epoch: activation.epoch,
        policy: properties.policy,
        resolver: properties.resolver,
        validator: properties.validator,
        merge_on_put: properties.merge_on_put.unwrap_or(false),
    };
    format.print(&HistoryView::new(&activation, bucket.bucket, &now));
}

views! {
    struct ActivationView from (reply: &proto::ActivateResponse, bucket: &str) {
        bucket: String = bucket.to_owned(),
        digest: String,
        epoch: u64,
        previous_epoch: u64,
        dry_run: bool,
        members: Vec<MemberView> = each(&reply.members, MemberView::new),
        nodes_reached: u32,
        nodes_total: u32,
    }

    struct MemberView from (member: &proto::StagedMember) {
        node: String,
        agrees: bool,
        rehearsal: String,
        calls: u32,
        message: String,
    }

    struct ReleaseView from (reply: &proto::ReleaseResponse) {
        digest: String,
        is_quarantined: bool = false,
    }

    struct HistoryView from (activation: &proto::Activation, bucket: String, now: &proto::PastBinding) {
        bucket: String = bucket,
        is_paused: bool,
        now: EpochView = EpochView::new(now),
        shadow: Option<String> = digest(&activation.shadow),
        #[serde(skip)]
        shadow_percent: u32,
        past: Vec<EpochView> = each(&activation.past, EpochView::new),
    }

    struct EpochView from (binding: &proto::PastBinding) {
        epoch: u64,
        policy: &'static str = binding.policy().as_str_name(),
        resolver: Option<String> = digest(&binding.resolver),
        validator: Option<String> = digest(&binding.validator),
        merge_on_put: bool,
    }
}

impl Display for ActivationView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        lines(f, "", &self.members)?;
        let (bucket, digest, epoch) = (&self.bucket, short(&self.digest), self.epoch);
        match self.dry_run {
            true => write!(f, "nothing was changed: a dry run"),
            false => write!(f, "{bucket}: {digest} is active in epoch {epoch}"),
        }
    }
}

impl Display for MemberView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (node, calls, result) = (&self.node, self.calls, short(&self.rehearsal));
        match self.agrees {
            true => write!(f, "{node}: ready, {calls} calls gave {result}"),
            false => write!(f, "{node}: left out, {}", self.message),
        }
    }
}

impl Display for ReleaseView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} may merge again", short(&self.digest))
    }
}

impl Display for HistoryView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let paused = if self.is_paused { ", paused" } else { "" };
        writeln!(f, "{}: {}{paused}", self.bucket, self.now)?;
        if let Some(shadow) = &self.shadow {
            let percent = self.shadow_percent;
            writeln!(f, "  tried beside it: {} ({percent} %)", short(shadow))?;
        }
        lines(f, "  before: ", &self.past)
    }
}

impl Display for EpochView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}, ", self.epoch)?;
        match (&self.resolver, proto::Policy::from_str_name(self.policy)) {
            (Some(resolver), _) => write!(f, "resolver {}", short(resolver))?,
            (None, Some(proto::Policy::LastWriteWins)) => write!(f, "last write wins")?,
            (None, _) => write!(f, "siblings")?,
        }
        if let Some(validator) = &self.validator {
            write!(f, ", validator {}", short(validator))?;
        }
        if self.merge_on_put {
            write!(f, ", merges on put")?;
        }
        Ok(())
    }
}

fn digest(binding: &Option<proto::Binding>) -> Option<String> {
    binding.as_ref().map(|binding| binding.plugin.clone())
}
