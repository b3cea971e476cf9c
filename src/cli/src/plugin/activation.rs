//! `rejoin plugin activate`, `rollback`, `history`, `pause` and `resume`.

use crate::arguments::plugin::{Activate, RoleChoice};
use crate::connection::Connection;
use crate::input::plugin_input;
use crate::output::{Format, each, warn_all, warn_unreached};
use crate::plugin_names::{PluginLabel, PluginNames, short};
use crate::progress::ProgressLine;
use crate::staging::when_staged;
use crate::table::Table;
use rejoin_core::names::Digest;
use rejoin_server::plugins::shipped::ShippedBuild;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};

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
        params: activate.params.as_deref().map(plugin_input).transpose()?,
        fuel: activate.fuel.unwrap_or(0),
        merge_on_put: activate.merge_on_put,
        without: activate.without,
        dry_run: activate.dry_run,
        allow_unlawful: activate.allow_unlawful,
        accept: activate.accept,
        edits: activate.edits,
    };
    let reply = send(&request, connection, format).await?;
    let names = connection.plugin_names(format).await;
    format.print(&ActivationView::new(&reply, &bucket, &names));
    if let Some((_, pinned)) = request.plugin.split_once('@')
        && let Some(build) = Digest::parse(&reply.digest).and_then(ShippedBuild::by_digest)
        && pinned.split('+').next() != Some(build.version)
    {
        errln!(
            "warning: the cluster does not have version {pinned}, so its successor {} was used; to get the earlier one, push its file first",
            build.version
        );
    }
    if format == Format::Text && !reply.dry_run {
        warn_unreached(reply.nodes_reached, reply.nodes_total);
        errln!(
            "to undo it: rejoin plugin rollback {bucket} (with --role after a later change of the other role)"
        );
    }
    Ok(())
}

/// Sends an activation, waits while the members compile the plugin, and prints the warnings.
async fn send(
    request: &proto::ActivateRequest,
    connection: &Connection,
    format: Format,
) -> Result<proto::ActivateResponse, tonic::Status> {
    let attempt = || async {
        let request = connection.binding_request(request.clone());
        connection.plugins().activate(request).await
    };
    let mut progress = ProgressLine::new(format);
    progress.show("the members are testing the plugin");
    let reply = when_staged(attempt, |why| progress.show(why))
        .await?
        .into_inner();
    drop(progress);
    warn_all(&reply.warnings);
    Ok(reply)
}

pub async fn rollback(
    bucket: String,
    role: Option<RoleChoice>,
    to_epoch: Option<u64>,
    force: bool,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = proto::RollbackRequest {
        bucket: bucket.clone(),
        to_epoch,
        force,
    };
    let attempt = || async {
        let role = match role {
            Some(RoleChoice::Resolver) => proto::PluginRole::Resolver,
            Some(RoleChoice::Validator) => proto::PluginRole::Validator,
            Some(RoleChoice::Both) | None => {
                let request = connection.binding_request(request.clone());
                return connection.plugins().rollback(request).await;
            }
        };
        let request = connection.binding_request(proto::RollbackRoleRequest {
            bucket: bucket.clone(),
            to_epoch,
            force,
            role: role.into(),
        });
        connection.plugins().rollback_role(request).await
    };
    let reply = when_staged(attempt, |why| format.note(why))
        .await?
        .into_inner();
    let may_unmerge = reply.bucket.as_ref().is_some_and(|bucket| {
        has_replaced_resolver(bucket)
            && !bucket
                .properties
                .as_ref()
                .is_some_and(proto::Properties::edits)
    });
    print_history(reply.bucket, connection, format).await;
    warn_all(&reply.warnings);
    warn_unreached(reply.nodes_reached, reply.nodes_total);
    if may_unmerge {
        format.note(format_args!(
            "to count the merges made since: rejoin plugin unmerge {bucket} --dry-run"
        ));
    }
    Ok(())
}

/// Whether the previous epoch had another resolver.
fn has_replaced_resolver(bucket: &proto::Bucket) -> bool {
    let previous = bucket
        .activation
        .as_ref()
        .and_then(|activation| activation.past.first());
    previous
        .zip(bucket.properties.as_ref())
        .is_some_and(|(previous, now)| previous.resolver != now.resolver)
}

pub async fn pause(
    bucket: String,
    is_paused: bool,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::PauseRequest { bucket, is_paused });
    let reply = connection.plugins().pause(request).await?.into_inner();
    print_history(reply.bucket, connection, format).await;
    warn_all(&reply.warnings);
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
    let names = connection.plugin_names(format).await;
    format.print(&ReleaseView::new(&reply, &names));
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
    print_history(reply.bucket, connection, format).await;
    Ok(())
}

async fn print_history(bucket: Option<proto::Bucket>, connection: &Connection, format: Format) {
    let bucket = bucket.unwrap_or_default();
    let properties = bucket.properties.unwrap_or_default();
    let activation = bucket.activation.unwrap_or_default();
    let now = proto::PastBinding {
        epoch: activation.epoch,
        policy: properties.policy,
        resolver: properties.resolver,
        validator: properties.validator,
        merge_on_put: properties.merge_on_put.unwrap_or(false),
        is_rolled_back: false,
    };
    let names = connection.plugin_names(format).await;
    format.print(&HistoryView::new(&activation, bucket.bucket, &now, &names));
}

views! {
    struct ActivationView from (reply: &proto::ActivateResponse, bucket: &str, names: &PluginNames) {
        bucket: String = bucket.to_owned(),
        digest: PluginLabel = names.label(&reply.digest),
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

    struct ReleaseView from (reply: &proto::ReleaseResponse, names: &PluginNames) {
        digest: PluginLabel = names.label(&reply.digest),
        is_quarantined: bool = false,
    } => "{digest:#} may merge again"

    struct HistoryView from (activation: &proto::Activation, bucket: String, now: &proto::PastBinding, names: &PluginNames) {
        bucket: String = bucket,
        is_paused: bool,
        now: EpochView = EpochView::new(now, names),
        shadow: Option<PluginLabel> = label(&activation.shadow, names),
        #[serde(skip)]
        shadow_percent: u32,
        past: Vec<EpochView> = each(&activation.past, |past| EpochView::new(past, names)),
    }

    struct EpochView from (binding: &proto::PastBinding, names: &PluginNames) {
        epoch: u64,
        policy: &'static str = binding.policy().as_str_name(),
        resolver: Option<PluginLabel> = label(&binding.resolver, names),
        validator: Option<PluginLabel> = label(&binding.validator, names),
        merge_on_put: bool,
        is_rolled_back: bool,
    }
}

impl Display for ActivationView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let headings = ["NODE", "STATE", "SAMPLE CALLS", "HASH OF RESULTS", "REASON"];
        Table::new(headings, self.members.iter().map(MemberView::row)).fmt(f)?;
        let (bucket, plugin, epoch) = (&self.bucket, &self.digest, self.epoch);
        match self.dry_run {
            true => write!(f, "dry run: nothing was changed"),
            false => write!(f, "{bucket}: {plugin:#} is active in epoch {epoch}"),
        }
    }
}

impl MemberView {
    fn row(&self) -> [String; 5] {
        let (state, reason) = match self.agrees {
            true => ("ready", String::new()),
            false => ("left out", self.message.clone()),
        };
        let hash = short(&self.rehearsal).to_owned();
        [
            self.node.clone(),
            state.to_owned(),
            self.calls.to_string(),
            hash,
            reason,
        ]
    }
}

impl Display for HistoryView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut now = self.now.row();
        now[0] += " (now)";
        let rows = std::iter::once(now).chain(self.past.iter().map(EpochView::row));
        Table::new(["EPOCH", "POLICY", "MERGE ON PUT", "VALIDATOR"], rows).fmt(f)?;
        if self.is_paused {
            writeln!(f, "paused; to resume: rejoin plugin resume {}", self.bucket)?;
        }
        if let Some(shadow) = &self.shadow {
            writeln!(
                f,
                "shadow: {shadow:#}, on {} % of the calls",
                self.shadow_percent
            )?;
        }
        Ok(())
    }
}

impl EpochView {
    fn row(&self) -> [String; 4] {
        let policy = match (&self.resolver, proto::Policy::from_str_name(self.policy)) {
            (Some(resolver), _) => format!("{resolver:#}"),
            (None, Some(proto::Policy::LastWriteWins)) => "last-write-wins".to_owned(),
            (None, _) => "siblings".to_owned(),
        };
        let merges = if self.merge_on_put { "yes" } else { "no" };
        let validator = self.validator.as_ref().map(|plugin| format!("{plugin:#}"));
        [
            format!(
                "{}{}",
                self.epoch,
                if self.is_rolled_back {
                    " (rolled back)"
                } else {
                    ""
                }
            ),
            policy,
            merges.to_owned(),
            validator.unwrap_or_default(),
        ]
    }
}

fn label(binding: &Option<proto::Binding>, names: &PluginNames) -> Option<PluginLabel> {
    binding.as_ref().map(|binding| names.label(&binding.plugin))
}
