//! The properties that a creation, an update or an activation asks for, with their plugins found and their fuel granted.

use super::checks::fixed;
use super::{Planner, WantedProperties};
use crate::buckets::development;
use crate::plugins::merging::MergeRequest;
use crate::plugins::params::compact_if_oversized;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::history::BindingRole;
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::Digest;
use rejoin_wire::bucket::decode;
use rejoin_wire::bucket_update::update;
use rejoin_wire::proto::v1::{self as proto, PluginRole};
use tonic::Status;

impl Planner<'_> {
    /// What is not asked for takes its default.
    pub async fn created(
        &self,
        mut asked: proto::Properties,
        merging: MergeRequest,
    ) -> Result<WantedProperties, Status> {
        let checks = &self.checks;
        compact_params(&mut asked);
        // A restore names the type's plugin, and turns merging off if today's check faults it. The bucket then serves reads and
        // refuses operations (invariant 10).
        let names_plugin = asked
            .resolver
            .as_ref()
            .is_some_and(|it| !it.plugin.is_empty());
        let is_unchecked =
            names_plugin && !asked.r#type.is_empty() && asked.merge_on_put == Some(false);
        checks.name_to_digest(asked.resolver.as_mut())?;
        checks.name_to_digest(asked.validator.as_mut())?;
        checks.bind_type(&mut asked).await?;
        checks.bind_own_validator(&mut asked);
        let mut properties = decode(asked.clone()).map_err(status::of_properties)?;
        let warnings = development::fit_defaults(&self.host.node, &asked, &mut properties);
        let roles = ["resolver", "validator"].map(str::to_owned);
        self.provide_and_grant(&Properties::default(), (&asked, &roles), &mut properties)
            .await?;
        Ok(WantedProperties {
            properties,
            merging: (!is_unchecked).then_some(merging),
            edits: asked.edits,
            is_whole: true,
            warnings,
        })
    }

    /// What `paths` do not name stays as it is.
    pub async fn updated(
        &self,
        before: &Properties,
        mut given: proto::Properties,
        paths: &[String],
    ) -> Result<WantedProperties, Status> {
        let checks = &self.checks;
        let names = |field: &str| paths.iter().any(|path| path == field);
        compact_params(&mut given);
        for (role, binding) in [
            ("resolver", &mut given.resolver),
            ("validator", &mut given.validator),
        ] {
            if names(role) || names(&format!("{role}.plugin")) {
                checks.name_to_digest(binding.as_mut())?;
            }
        }
        let update = update(before, &given, paths).map_err(status::of_properties)?;
        let mut properties = update.properties;
        self.provide_and_grant(before, (&given, paths), &mut properties)
            .await?;
        if !names("validator") {
            checks.add_own_validator(before, &mut properties);
        }
        let shared = role_of_params(paths)
            .and_then(|role| checks.share_params(role, before, &mut properties));
        let merging = if update.inherits_merging {
            checks.inherited_request(before)
        } else {
            update.merge_on_put.into()
        };
        Ok(WantedProperties {
            merging: (update.touches_merging || properties.policy != before.policy)
                .then_some(merging),
            properties,
            edits: given.edits.filter(|_| names("edits")),
            is_whole: false,
            warnings: Vec::from_iter(shared),
        })
    }

    /// What the request leaves out stays as it is.
    pub fn activated(
        &self,
        before: &Properties,
        request: &proto::ActivateRequest,
        digest: Digest,
    ) -> Result<WantedProperties, Status> {
        if request
            .edits
            .is_some_and(|edits| edits != before.merges_edits())
        {
            return Err(fixed("edits"));
        }
        let checks = &self.checks;
        let catalog = checks.catalog();
        let role = match PluginRole::try_from(request.role) {
            Ok(PluginRole::Unspecified) => usual_role(&catalog, digest, before),
            Ok(role) => role,
            Err(_) => {
                let error = "the role must be 1 (resolver), 2 (validator), 3 (both) or unset";
                return Err(status::invalid(Reason::BadRole, error));
            }
        };
        let binding = |now: Option<&Binding>, other: Option<&Binding>| Binding {
            // A plugin that gains a role takes its params along.
            params: match (
                &request.params,
                now.or(other.filter(|_| role == PluginRole::Both)),
            ) {
                (Some(params), _) => compact_if_oversized(params),
                (None, bound) => bound.map(|it| it.params.clone()).unwrap_or_default(),
            },
            fuel: match request.fuel {
                0 => catalog.fuel_for(digest, now),
                fuel => fuel,
            },
            limits: now.map(|now| now.limits).unwrap_or_default(),
            ..Binding::new(digest)
        };
        let resolver = before.policy.resolver();
        let validator = before.validator.as_ref();
        let mut properties = before.clone();
        if role != PluginRole::Validator {
            properties.policy = Policy::Resolver(binding(resolver, validator));
            // Last-write-wins merges by itself; a resolver has to be asked for it.
            properties.merge_on_put &= before.policy != Policy::LastWriteWins;
        }
        if role != PluginRole::Resolver {
            properties.validator = Some(binding(validator, resolver));
        }
        properties.merge_on_put = request.merge_on_put.unwrap_or(properties.merge_on_put);
        let checked = properties.check();
        checked.map_err(|error| status::invalid(Reason::BadProperties, error))?;
        let changed = match role {
            PluginRole::Validator => BindingRole::Validator,
            _ => BindingRole::Resolver,
        };
        let shared = (request.params.as_ref())
            .and_then(|_| checks.share_params(changed, before, &mut properties));
        Ok(WantedProperties {
            properties,
            merging: Some(match request.merge_on_put {
                None => checks.inherited_request(before),
                given => given.into(),
            }),
            edits: request.edits,
            is_whole: false,
            warnings: Vec::from_iter(shared),
        })
    }

    /// The fuel becomes a part of the bucket's row, so that it is the same on every node (invariant 7).
    async fn provide_and_grant(
        &self,
        before: &Properties,
        (given, paths): (&proto::Properties, &[String]),
        wanted: &mut Properties,
    ) -> Result<(), Status> {
        let bound = Vec::from_iter(self.before.iter().flat_map(Properties::plugins));
        for digest in Vec::from_iter(wanted.plugins().filter(|it| !bound.contains(it))) {
            self.checks.provide(digest).await?;
        }
        let resolver = match &mut wanted.policy {
            Policy::Resolver(binding) => Some(binding),
            Policy::Siblings | Policy::LastWriteWins => None,
        };
        let catalog = self.checks.catalog();
        for (role, given, before, wanted) in [
            (
                "resolver",
                &given.resolver,
                before.policy.resolver(),
                resolver,
            ),
            (
                "validator",
                &given.validator,
                before.validator.as_ref(),
                wanted.validator.as_mut(),
            ),
        ] {
            let is_named = paths
                .iter()
                .any(|path| path.strip_suffix(".fuel").unwrap_or(path) == role);
            let is_chosen = is_named && given.as_ref().is_some_and(|it| it.fuel > 0);
            if let Some(wanted) = wanted.filter(|_| !is_chosen) {
                wanted.fuel = catalog.fuel_for(wanted.digest, before.filter(|_| !is_named));
            }
        }
        Ok(())
    }
}

/// A plugin that validates takes the roles of its earlier version. In a bucket without a validator, it takes all that it exports.
fn usual_role(catalog: &Catalog, digest: Digest, bucket: &Properties) -> PluginRole {
    let facts = catalog.plugin(digest);
    let name = |digest| catalog.plugin(digest).map(|facts| &facts.name);
    let is_same = |bound: &Binding| name(bound.digest) == name(digest);
    let was_resolver = bucket.policy.resolver().is_some_and(is_same);
    match bucket.validator.as_ref().map(is_same) {
        _ if !facts.is_some_and(|facts| facts.is_resolver) => PluginRole::Validator,
        _ if !facts.is_some_and(|facts| facts.is_validator) => PluginRole::Resolver,
        Some(true) if !was_resolver => PluginRole::Validator,
        Some(false) => PluginRole::Resolver,
        Some(true) | None => PluginRole::Both,
    }
}

/// The role whose params an update sets, unless it sets those of both.
fn role_of_params(paths: &[String]) -> Option<BindingRole> {
    let sets = |role| {
        paths
            .iter()
            .any(|path| path.strip_suffix(".params").unwrap_or(path) == role)
    };
    match (sets("resolver"), sets("validator")) {
        (true, false) => Some(BindingRole::Resolver),
        (false, true) => Some(BindingRole::Validator),
        _ => None,
    }
}

fn compact_params(asked: &mut proto::Properties) {
    for binding in asked.resolver.iter_mut().chain(&mut asked.validator) {
        binding.params = compact_if_oversized(&binding.params);
    }
}
