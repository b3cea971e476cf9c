//! The part of `rejoin.v1.Plugins` that binds plugins to buckets: activation in two phases, rollback, pause.
//!
//! The first phase is `plugins::stage`; the second is an edit of the bucket's row.
//!
//! Invariant: a binding was checked against this cluster, and the row is edited only if it is unchanged since that check: the
//! task that writes it compares.

use super::host::PluginHost;
use super::merging::LawVerdict;
use super::params::compact_if_oversized;
use super::shipped;
use super::stage::{StageError, Staged, judge, stage_everywhere};
use crate::node::lookup::known_bucket;
use crate::node::{Node, lookup};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::history::BindingRole;
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::metadata::incident::Incident;
use rejoin_core::names::{BucketName, Digest, NodeId};
use rejoin_wire::activation::encode_bucket_at;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use tonic::Status;

/// Binds a plugin to a bucket, once all members have it and their sample runs agree.
pub async fn activate(
    host: &PluginHost,
    mut request: proto::ActivateRequest,
) -> Result<proto::ActivateResponse, Status> {
    let node = &host.node;
    let (name, before) = known_bucket(node, &request.bucket)?;
    let digest = find(host, &request.plugin).await?;
    if request
        .edits
        .is_some_and(|edits| edits != before.merges_edits())
    {
        let error = "`edits` is fixed when a bucket is created; create another bucket, and copy the keys with `rejoin export` and `rejoin import`";
        return Err(status::invalid(Reason::BadProperties, error));
    }
    let checks = host.checks().allowing_unlawful(request.allow_unlawful);
    if request.role == i32::from(proto::PluginRole::Unspecified) && checks.validates(digest) {
        request.set_role(role_of_validator(node, digest, &before));
    }
    let mut wanted = bound(node, &request, digest, &before)?;
    let mut warnings = Vec::new();
    if request.params.is_some() {
        let role = if request.role() == proto::PluginRole::Validator {
            BindingRole::Validator
        } else {
            BindingRole::Resolver
        };
        warnings.extend(checks.share_params(role, &before, &mut wanted));
    } else if request.role() == proto::PluginRole::Both
        && checks.validates(digest)
        && let (Policy::Resolver(resolver), Some(validator)) =
            (&mut wanted.policy, &mut wanted.validator)
    {
        // A plugin that gains a role takes its params along.
        if before.validator.is_none() {
            validator.params = resolver.params.clone();
        } else if before.policy.resolver().is_none() {
            resolver.params = validator.params.clone();
        }
    }
    warnings.extend(checks.check(&wanted).await?);
    checks
        .adopt_layout(Some(&before), &mut wanted, request.allow_layout_change)
        .await?;
    checks
        .check_edits_choice(Some(&before), &wanted, request.edits)
        .await?;
    checks.check_same_type(&name, &before, &wanted).await?;
    let merging = match request.merge_on_put {
        None => checks.inherited_request(&before),
        given => given.into(),
    };
    let laws = checks.check_laws(&name, merging, &mut wanted).await?;
    let wanted = wanted.after(&before);
    warnings.extend(checks.warnings(&name, Some(&before), &wanted, &laws));
    let binding = match wanted.policy.resolver() {
        Some(binding) if binding.digest == digest => binding.clone(),
        _ => wanted.validator.clone().unwrap_or(Binding::new(digest)),
    };
    let mut without = members(&request.without)?;
    let staged = stage_everywhere(host, &binding).await;
    if wanted.activation.epoch == before.activation.epoch {
        // The binding stays, so a member that is down lacks nothing new.
        let down = staged
            .iter()
            .filter(|(_, said)| matches!(said, Staged::Down));
        without.extend(down.map(|(node, _)| node.clone()));
    }
    let verdict = judge(&staged, &without);
    verdict.map_err(|error| match &error {
        StageError::Late(_) => status::not_now(Reason::Staging, error),
        _ => status::not_now(Reason::NotStaged, error),
    })?;
    let (after, nodes_reached) = match request.dry_run {
        true => (before.clone(), 0),
        false => edit(node, &name, &before, wanted).await?,
    };
    Ok(proto::ActivateResponse {
        digest: digest.to_string(),
        epoch: after.activation.epoch,
        previous_epoch: before.activation.epoch,
        members: staged.into_iter().map(encode_staged).collect(),
        nodes_reached,
        nodes_total: node.nodes_total() as u32,
        dry_run: request.dry_run,
        warnings,
    })
}

/// A plugin that validates takes the roles of its earlier version. In a bucket without a validator, it takes all that it exports.
fn role_of_validator(node: &Node, digest: Digest, bucket: &Properties) -> proto::PluginRole {
    let catalog = node.membership.catalog();
    let name = |digest| catalog.plugin(digest).map(|facts| &facts.name);
    let is_same = |bound: &Binding| name(bound.digest) == name(digest);
    let resolves = catalog
        .plugin(digest)
        .is_some_and(|facts| facts.is_resolver);
    let was_resolver = bucket.policy.resolver().is_some_and(is_same);
    match bucket.validator.as_ref().map(is_same) {
        _ if !resolves => proto::PluginRole::Validator,
        Some(true) if !was_resolver => proto::PluginRole::Validator,
        Some(false) => proto::PluginRole::Resolver,
        Some(true) | None => proto::PluginRole::Both,
    }
}

/// The bucket's properties with the plugin bound; what the request leaves out stays as it is.
#[allow(clippy::result_large_err)] // Its caller returns it as it is.
fn bound(
    node: &Node,
    request: &proto::ActivateRequest,
    digest: Digest,
    before: &Properties,
) -> Result<Properties, Status> {
    use proto::PluginRole as Role;
    let catalog = node.membership.catalog();
    let resolves = catalog
        .plugin(digest)
        .is_some_and(|facts| facts.is_resolver);
    let (as_resolver, as_validator) = match Role::try_from(request.role) {
        Ok(Role::Unspecified) => (resolves, !resolves),
        Ok(Role::Resolver) => (true, false),
        Ok(Role::Validator) => (false, true),
        Ok(Role::Both) => (true, true),
        Err(_) => {
            let error = "the role must be 1 (resolver), 2 (validator), 3 (both) or unset";
            return Err(status::invalid(Reason::BadRole, error));
        }
    };
    let binding = |now: Option<&Binding>| Binding {
        params: match (&request.params, now) {
            (Some(params), _) => compact_if_oversized(params),
            (None, Some(now)) => now.params.clone(),
            (None, None) => Default::default(),
        },
        fuel: match request.fuel {
            0 => catalog.fuel_for(digest, now),
            fuel => fuel,
        },
        limits: now.map(|now| now.limits).unwrap_or_default(),
        ..Binding::new(digest)
    };
    let mut wanted = before.clone();
    if as_resolver {
        wanted.policy = Policy::Resolver(binding(before.policy.resolver()));
        // Last-write-wins merges by itself; a resolver has to be asked for it.
        if before.policy == Policy::LastWriteWins {
            wanted.merge_on_put = false;
        }
    }
    if as_validator {
        wanted.validator = Some(binding(before.validator.as_ref()));
    }
    wanted.merge_on_put = request.merge_on_put.unwrap_or(wanted.merge_on_put);
    let checked = wanted.check();
    checked.map_err(|error| status::invalid(Reason::BadProperties, error))?;
    Ok(wanted)
}

/// Restores an earlier binding. With `force`, or without a type, no plugin has to run for that.
pub async fn rollback(
    host: &PluginHost,
    request: proto::RollbackRequest,
    role: Option<BindingRole>,
) -> Result<proto::RollbackResponse, Status> {
    let node = &host.node;
    let (name, before) = known_bucket(node, &request.bucket)?;
    let back = match role {
        None => before.rolled_back(request.to_epoch),
        Some(role) => before.role_rolled_back(role, request.to_epoch),
    };
    let mut back = back.map_err(|error| status::not_now(Reason::NoWayBack, error))?;
    if back.merges_edits() {
        host.checks().adopt_layout(None, &mut back, false).await?;
    }
    if !request.force
        && role != Some(BindingRole::Validator)
        && before.is_typed()
        && let Some((active, earlier)) = before.policy.resolver().zip(back.policy.resolver())
        && let Some(why) = host
            .checks()
            .unreadable_state(&name, active, earlier, true)
            .await?
    {
        let error = format!(
            "the earlier version cannot read the states of the active one ({why}), so gets and operations on such keys would fail; activate a corrected version instead, or accept that with `--force`"
        );
        return Err(status::not_now(Reason::UnreadableStates, error));
    }
    let (after, nodes_reached) = edit(node, &name, &before, back).await?;
    let checks = host.checks();
    let mut warnings = Vec::new();
    if role.is_none() {
        warnings.extend(checks.rollback_warning(&name, &before, &after));
    }
    warnings.extend(checks.removal_warnings(&before, &after));
    warnings.extend(checks.warnings(&name, Some(&before), &after, &LawVerdict::NotChecked));
    Ok(proto::RollbackResponse {
        warnings,
        bucket: Some(encode_bucket_at(&node.snapshot(), &name, &after)),
        nodes_reached,
        nodes_total: node.nodes_total() as u32,
    })
}

/// Rolls back one role, and keeps the other.
pub async fn rollback_role(
    host: &PluginHost,
    request: proto::RollbackRoleRequest,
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
    rollback(host, request, Some(role)).await
}

/// Pauses or resumes a bucket's resolver.
pub async fn pause(
    host: &PluginHost,
    request: proto::PauseRequest,
) -> Result<proto::PauseResponse, Status> {
    let node = &host.node;
    let (name, before) = known_bucket(node, &request.bucket)?;
    if before.policy.resolver().is_none() {
        let error = format!("{name} has no resolver to pause");
        return Err(status::not_now(Reason::NoResolver, error));
    }
    let mut after = before.clone();
    after.activation.is_paused = request.is_paused;
    let (after, nodes_reached) = edit(node, &name, &before, after).await?;
    Ok(proto::PauseResponse {
        warnings: host.checks().setting_warnings(&name, &before, &after),
        bucket: Some(encode_bucket_at(&node.snapshot(), &name, &after)),
        nodes_reached,
        nodes_total: node.nodes_total() as u32,
    })
}

/// Closes all incidents of a plugin.
pub async fn release(node: &Node, plugin: &str) -> Result<proto::ReleaseResponse, Status> {
    lookup::check_editable(node)?;
    let catalog = node.membership.catalog();
    let digest = catalog
        .find_plugin(plugin)
        .map_err(|error| status::missing(Reason::NoSuchPlugin, error))?;
    let mut nodes_reached = Err(status::not_now(
        Reason::NoIncident,
        "this plugin has no incident; see `rejoin bucket list`",
    ));
    for (scope, incident) in Vec::from_iter(catalog.incidents(digest)) {
        let closed = node
            .membership
            .set_incident(
                digest,
                scope,
                Incident {
                    is_open: false,
                    ..incident.clone()
                },
            )
            .await;
        nodes_reached = Ok(closed? as u32);
    }
    Ok(proto::ReleaseResponse {
        digest: digest.to_string(),
        nodes_reached: nodes_reached?,
        nodes_total: node.nodes_total() as u32,
    })
}

/// Edits the row of a bucket if it is unchanged since it was read. Returns how many nodes have the edit.
pub async fn edit(
    node: &Node,
    name: &BucketName,
    before: &Properties,
    after: Properties,
) -> Result<(Properties, u32), Status> {
    let edited = node.membership.edit_bucket(name, before, after).await;
    let (after, nodes_reached) = edited?;
    Ok((after, nodes_reached as u32))
}

/// Resolves a user's reference into the digest of a plugin that the cluster then has.
pub async fn find(host: &PluginHost, wanted: &str) -> Result<Digest, Status> {
    let digest = shipped::find(&host.node.membership.catalog(), wanted)?;
    host.checks().provide(digest).await?;
    Ok(digest)
}

#[allow(clippy::result_large_err)] // Its caller returns it as it is.
fn members(names: &[String]) -> Result<BTreeSet<NodeId>, Status> {
    let members = names.iter().map(|name| NodeId::new(name));
    let members: Result<_, _> = members.collect();
    members.map_err(|error| status::invalid(Reason::BadName, error))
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
