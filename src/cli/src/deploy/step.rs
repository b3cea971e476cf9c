//! Makes one bucket match its plan, with one request.
//!
//! Invariant: the rules and settings of a bucket change together, so a deploy that is killed leaves no bucket half changed.

use super::plan::{BucketPlan, RESOLVER, VALIDATOR, binding};
use crate::connection::Connection;
use crate::output::{warn_all, warn_unreached};
use crate::staging::when_staged;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;
use tonic_types::StatusExt as _;

/// The request that carries out a plan.
pub enum DeployStep {
    Create(proto::CreateBucketRequest),
    /// Preferred where it suffices: all members test the plugin first, and it needs no administrator.
    Activate(proto::ActivateRequest),
    Update(proto::UpdateBucketRequest),
}

impl DeployStep {
    pub fn of(plan: &BucketPlan, without: &[String]) -> Self {
        let (bucket, mut properties) = (plan.name.clone(), plan.asked.clone());
        if plan.found.is_none() {
            // The node finds a type by its name, because it skips a plain resolver that has the name of a built-in type.
            let data_type = plan.rules[RESOLVER].as_ref();
            if let Some((rule, binding)) = data_type.zip(properties.resolver.as_mut())
                && !properties.r#type.is_empty()
                && rule.file.is_none()
            {
                properties.r#type.clone_from(&rule.label);
                binding.plugin.clear();
            }
            return Self::Create(proto::CreateBucketRequest {
                bucket,
                properties: Some(properties),
                allow_unlawful: plan.allows_unlawful,
            });
        }
        if let Some((role, wanted)) = activated(plan) {
            return Self::Activate(activation(plan, role, wanted, without));
        }
        let mut paths = plan.changed.clone();
        if plan.rebinds(RESOLVER) || plan.rebinds(VALIDATOR) {
            // Where one of these is not named, the node infers it from the others.
            paths.extend(["policy", "resolver", "validator", "merge_on_put", "edits"]);
        }
        let paths = paths.into_iter().map(str::to_owned).collect();
        Self::Update(proto::UpdateBucketRequest {
            bucket,
            properties: Some(properties),
            update_mask: Some(prost_types::FieldMask { paths }),
            allow_layout_change: plan.allows_layout_change,
            allow_unlawful: plan.allows_unlawful,
        })
    }

    pub fn needs_administrator(&self) -> bool {
        !matches!(self, Self::Activate(_))
    }

    /// Has all members test the new rules of an existing bucket. Changes nothing.
    pub async fn rehearse(
        &self,
        plan: &BucketPlan,
        without: &[String],
        connection: &Connection,
    ) -> Result<(), Status> {
        let try_out = async |request: proto::ActivateRequest| {
            let attempt = || async {
                let request = proto::ActivateRequest {
                    dry_run: true,
                    ..request.clone()
                };
                connection
                    .plugins()
                    .activate(connection.binding_request(request))
                    .await
            };
            when_staged(attempt, |_| ()).await.map(drop)
        };
        match self {
            Self::Create(_) => Ok(()),
            Self::Activate(request) => try_out(request.clone()).await,
            Self::Update(_) => {
                let roles = [proto::PluginRole::Resolver, proto::PluginRole::Validator];
                for (role, _) in plan.new_rules() {
                    let wanted = binding(&plan.wanted, role)
                        .map(|it| activation(plan, roles[role], it, without));
                    // Any other objection may be one to the settings that the update replaces.
                    if let Some(request) = wanted
                        && let Err(status) = try_out(request).await
                        && status
                            .get_details_error_info()
                            .is_some_and(|info| info.reason == "NOT_STAGED")
                    {
                        return Err(status);
                    }
                }
                Ok(())
            }
        }
    }

    pub async fn take(&self, connection: &Connection) -> Result<(), Status> {
        let attempt = || async {
            Ok(match self {
                Self::Create(request) => {
                    let request = connection.binding_request(request.clone());
                    let reply = connection.buckets().create(request).await?.into_inner();
                    (reply.warnings, reply.nodes_reached, reply.nodes_total)
                }
                Self::Activate(request) => {
                    let request = connection.binding_request(request.clone());
                    let reply = connection.plugins().activate(request).await?.into_inner();
                    (reply.warnings, reply.nodes_reached, reply.nodes_total)
                }
                Self::Update(request) => {
                    let request = connection.binding_request(request.clone());
                    let reply = connection.buckets().update(request).await?.into_inner();
                    (reply.warnings, reply.nodes_reached, reply.nodes_total)
                }
            })
        };
        let (warnings, reached, total) = when_staged(attempt, |_| ()).await?;
        warn_all(&warnings);
        warn_unreached(reached, total);
        Ok(())
    }
}

fn activation(
    plan: &BucketPlan,
    role: proto::PluginRole,
    wanted: &proto::Binding,
    without: &[String],
) -> proto::ActivateRequest {
    let is_turned_off = plan.current.merge_on_put() && !plan.wanted.merge_on_put();
    proto::ActivateRequest {
        bucket: plan.name.clone(),
        plugin: wanted.plugin.clone(),
        role: role.into(),
        params: Some(wanted.params.clone()),
        fuel: wanted.fuel,
        merge_on_put: plan.asked.merge_on_put.or(is_turned_off.then_some(false)),
        without: without.to_vec(),
        dry_run: false,
        allow_unlawful: plan.allows_unlawful,
        allow_layout_change: plan.allows_layout_change,
        edits: plan.asked.edits,
    }
}

/// The role and the binding, if one activation makes all of the change.
fn activated(plan: &BucketPlan) -> Option<(proto::PluginRole, &proto::Binding)> {
    let (current, asked) = (&plan.current, &plan.asked);
    let follows = |field: &&str| match *field {
        "resolver" | "validator" => true,
        "policy" => plan.rebinds(RESOLVER),
        // An activation does not turn it off by itself.
        "merge_on_put" => asked.merge_on_put.is_some() || plan.wanted.merge_on_put(),
        "resolver_limits" => current.resolver.is_none() && asked.resolver_limits.is_none(),
        "validator_limits" => current.validator.is_none() && asked.validator_limits.is_none(),
        _ => false,
    };
    let [resolver, validator] = [RESOLVER, VALIDATOR].map(|role| binding(&plan.wanted, role));
    // An activation gives the params of a script's one role to its other role too.
    let is_split = resolver
        .zip(validator)
        .is_some_and(|(one, other)| one.plugin == other.plugin && one != other);
    match (plan.rebinds(RESOLVER), plan.rebinds(VALIDATOR)) {
        _ if is_split || !plan.changed.iter().all(follows) => None,
        (true, true) if resolver == validator => Some((proto::PluginRole::Both, resolver?)),
        (true, false) => Some((proto::PluginRole::Resolver, resolver?)),
        (false, true) => Some((proto::PluginRole::Validator, validator?)),
        _ => None,
    }
}
