//! The part of `rejoin.v1.Plugins` that binds plugins to buckets: activation and rollback. `plan` checks and makes the change.

use super::findings::FindingKind;
use super::plan::Planner;
use super::plan::members::MemberTest;
use super::trial::TrialTerms;
use crate::admission::permission::Permission;
use crate::node::lookup::known_bucket;
use crate::plugins::activation::find;
use crate::plugins::host::PluginHost;
use crate::plugins::stage::Staged;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::history::BindingRole;
use rejoin_core::limits::versions::{ROLLBACK_TRIAL_MS_MAX, TRIAL_MS_MAX};
use rejoin_core::names::NodeId;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

/// Binds a plugin once all members have it and their sample runs agree. Without a permission, the cluster corrects a faulty plugin by
/// itself. That is meant to change merges, and stops only at what would no longer be read or written.
pub async fn activate(
    host: &PluginHost,
    request: proto::ActivateRequest,
    permission: Option<&Permission>,
) -> Result<proto::ActivateResponse, Status> {
    let (name, before) = known_bucket(&host.node, &request.bucket)?;
    let digest = find(host, &request.plugin).await?;
    let checks = host.checks().allowing_unlawful(request.allow_unlawful);
    let planner = Planner::new(host, checks, name, Some(before.clone()));
    let mut plan = planner
        .plan(planner.activated(&before, &request, digest)?)
        .await?;
    let mut bindings = plan
        .after
        .policy
        .resolver()
        .into_iter()
        .chain(&plan.after.validator);
    let binding = bindings.find(|binding| binding.digest == digest);
    let test = MemberTest::without(&request.without)?;
    let staged = planner.test_binding(&plan, binding, &test).await?;
    if let Some(permission) = permission {
        planner.guard(&mut plan, request.accept, permission).await?;
    } else {
        let terms = TrialTerms {
            is_strict: true,
            ..TrialTerms::within(TRIAL_MS_MAX)
        };
        let stops = |kind| {
            !matches!(
                kind,
                FindingKind::Shown | FindingKind::Merged | FindingKind::Retained
            )
        };
        if let Some(findings) = planner.objections(&mut plan, terms, stops, None).await {
            return Err(status::not_now(Reason::Findings, findings));
        }
    }
    let mut reply = proto::ActivateResponse {
        digest: digest.to_string(),
        epoch: before.activation.epoch,
        previous_epoch: before.activation.epoch,
        members: staged.into_iter().map(encode_staged).collect(),
        nodes_reached: 0,
        nodes_total: host.node.nodes_total() as u32,
        dry_run: request.dry_run,
        warnings: plan.warnings.clone(),
    };
    if !request.dry_run {
        reply.epoch = plan.after.activation.epoch;
        reply.nodes_reached = planner.commit(plan).await?.nodes_reached;
    }
    Ok(reply)
}

/// Restores an earlier binding. It is for emergencies, so its findings are warnings, unless a type could not read its states.
pub async fn rollback(
    host: &PluginHost,
    request: proto::RollbackRequest,
    role: Option<BindingRole>,
    permission: &Permission,
) -> Result<proto::RollbackResponse, Status> {
    let (name, before) = known_bucket(&host.node, &request.bucket)?;
    let back = match role {
        None => before.rolled_back(request.to_epoch),
        Some(role) => before.role_rolled_back(role, request.to_epoch),
    };
    let back = back.map_err(|error| status::not_now(Reason::NoWayBack, error))?;
    let both_roles = host.checks().rollback_warning(&name, &before, &back);
    let planner = Planner::new(host, host.checks(), name, Some(before.clone()));
    let mut plan = planner.plan_back(&before, back).await?;
    plan.warnings
        .splice(..0, both_roles.filter(|_| role.is_none()));
    let is_checked = !request.force && before.is_typed() && before.policy != plan.after.policy;
    let terms = TrialTerms {
        is_rollback: true,
        ..TrialTerms::within(if is_checked {
            TRIAL_MS_MAX
        } else {
            ROLLBACK_TRIAL_MS_MAX
        })
    };
    let stops = |kind| is_checked && kind == FindingKind::Unreadable;
    if let Some(why) = planner
        .objections(&mut plan, terms, stops, Some(permission))
        .await
    {
        let error = format!(
            "gets and operations would fail under the earlier version; activate a corrected one instead, or accept that with `--force`: {why}"
        );
        return Err(status::not_now(Reason::UnreadableStates, error));
    }
    let done = planner.commit(plan).await?;
    Ok(proto::RollbackResponse {
        warnings: done.warnings,
        bucket: done.bucket,
        nodes_reached: done.nodes_reached,
        nodes_total: done.nodes_total,
    })
}

/// Rolls back one role, and keeps the other.
pub async fn rollback_role(
    host: &PluginHost,
    request: proto::RollbackRoleRequest,
    permission: &Permission,
) -> Result<proto::RollbackResponse, Status> {
    known_bucket(&host.node, &request.bucket)?;
    let role = match request.role() {
        proto::PluginRole::Resolver => BindingRole::Resolver,
        proto::PluginRole::Validator => BindingRole::Validator,
        proto::PluginRole::Unspecified | proto::PluginRole::Both => {
            let error = "the role must be 1 (resolver) or 2 (validator); for both, call Rollback";
            return Err(status::invalid(Reason::BadRole, error));
        }
    };
    let request = proto::RollbackRequest {
        bucket: request.bucket,
        to_epoch: request.to_epoch,
        force: request.force,
    };
    rollback(host, request, Some(role), permission).await
}

fn encode_staged((node, said): (NodeId, Staged)) -> proto::StagedMember {
    let (rehearsal, message) = match said {
        Staged::Ready(rehearsal) => (Some(rehearsal), String::new()),
        Staged::Down => (None, "it cannot be reached".to_owned()),
        Staged::Late => (None, "it is still compiling the plugin".to_owned()),
        Staged::Failed(why) => (None, why),
    };
    proto::StagedMember {
        node: node.to_string(),
        agrees: rehearsal.is_some(),
        rehearsal: rehearsal
            .map(|found| found.hash.to_string())
            .unwrap_or_default(),
        calls: rehearsal.map_or(0, |found| found.calls),
        message,
    }
}
