//! `rejoin.v1.Buckets`: checks the properties of a bucket against this cluster, and edits its row in the catalog.
//!
//! `plugins::binding` checks the plugins that the properties name.

mod development;
mod dry_run;
mod protection;
pub mod rivals;

use crate::admission::deadline::timeout_ms;
use crate::admission::permission::Permission;
use crate::kv::listing;
use crate::node::lookup::{bucket_name, known_bucket};
use crate::node::{Node, lookup, usage};
use crate::plugins::binding::BindingChecks;
use crate::plugins::host::PluginHost;
use crate::plugins::merging::{LawVerdict, MergeRequest};
use crate::plugins::params::compact_if_oversized;
use crate::plugins::upgrades;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::history::BindingRole;
use rejoin_core::bucket::{Binding, MergeOff, Policy, Properties};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::BucketName;
use rejoin_wire::activation::encode_bucket_at;
use rejoin_wire::bucket as wire;
use rejoin_wire::bucket_update::update;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::buckets_server::Buckets;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Creates, changes, describes and removes buckets.
pub struct BucketsService {
    pub node: Arc<Node>,
    pub host: Arc<PluginHost>,
}

#[tonic::async_trait]
impl Buckets for BucketsService {
    async fn create(
        &self,
        request: Request<proto::CreateBucketRequest>,
    ) -> Result<Response<proto::CreateBucketResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let is_restored = request.metadata().contains_key(wire::RESTORED);
        let is_withheld = request.metadata().contains_key(wire::MERGE_WITHHELD);
        let request = request.into_inner();
        let name = bucket_name(&request.bucket)?;
        let asked = request.properties.unwrap_or_default();
        let merging = match asked.merge_on_put {
            Some(false) if is_withheld => MergeRequest::Off(MergeOff::Withheld),
            given => given.into(),
        };
        let checks = self
            .host
            .checks()
            .restoring(is_restored)
            .allowing_unlawful(request.allow_unlawful);
        let (properties, warnings) = self.checked(&name, asked, merging, checks).await?;
        let created = self.node.membership.create_bucket(&name, properties);
        let (properties, nodes_reached) = created.await?;
        let nodes_reached = nodes_reached as u32;
        Ok(Response::new(proto::CreateBucketResponse {
            warnings,
            bucket: Some(encode_bucket_at(&self.node.snapshot(), &name, &properties)),
            nodes_reached,
            nodes_total: self.node.nodes_total() as u32,
        }))
    }

    async fn update(
        &self,
        request: Request<proto::UpdateBucketRequest>,
    ) -> Result<Response<proto::UpdateBucketResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let request = request.into_inner();
        let (name, before) = known_bucket(&self.node, &request.bucket)?;
        let mut given = request.properties.unwrap_or_default();
        compact_params(&mut given);
        let paths = request.update_mask.unwrap_or_default().paths;
        let checks = self.host.checks().allowing_unlawful(request.allow_unlawful);
        for (role, binding) in [
            ("resolver", &mut given.resolver),
            ("validator", &mut given.validator),
        ] {
            let plugin = format!("{role}.plugin");
            if paths.iter().any(|path| path == role || *path == plugin) {
                checks.name_to_digest(binding.as_mut())?;
            }
        }
        let update = update(&before, &given, &paths).map_err(status::of_properties)?;
        let mut wanted = update.properties;
        for digest in Vec::from_iter(wanted.plugins()) {
            if !before.plugins().any(|bound| bound == digest) {
                checks.provide(digest).await?;
            }
        }
        let catalog = self.node.membership.catalog();
        grant_updated(&catalog, &before, (&given, &paths), &mut wanted);
        if !paths.iter().any(|path| path == "validator") {
            checks.add_own_validator(&before, &mut wanted);
        }
        let mut warnings = Vec::new();
        let mut touches_merging = update.touches_merging;
        if let Some(role) = role_of_params(&paths) {
            warnings.extend(checks.share_params(role, &before, &mut wanted));
            touches_merging |= wanted.policy != before.policy;
        }
        warnings.extend(self.check_change(&before, &wanted).await?);
        checks
            .adopt_layout(Some(&before), &mut wanted, request.allow_layout_change)
            .await?;
        let edits = given
            .edits
            .filter(|_| paths.iter().any(|path| path == "edits"));
        checks
            .check_edits_choice(Some(&before), &wanted, edits)
            .await?;
        checks.check_same_type(&name, &before, &wanted).await?;
        let laws = if touches_merging {
            let merging = if update.inherits_merging {
                checks.inherited_request(&before)
            } else {
                update.merge_on_put.into()
            };
            checks.check_laws(&name, merging, &mut wanted).await?
        } else {
            wanted.merge_off = before.merge_off;
            LawVerdict::NotChecked
        };
        let after = wanted.after(&before);
        if paths.iter().any(|path| concerns_rules(path)) || touches_merging {
            warnings.extend(checks.warnings(&name, Some(&before), &after, &laws));
        } else {
            warnings.extend(checks.setting_warnings(&name, &before, &after));
            warnings.extend(checks.change_warnings(&name, &before, &after));
        }
        let edited = self
            .node
            .membership
            .edit_bucket(&name, &before, after)
            .await;
        let (after, nodes_reached) = edited?;
        warnings.extend(protection::report(
            &name,
            self.node.snapshot().placement.members(),
            &before,
            &after,
        ));
        Ok(Response::new(proto::UpdateBucketResponse {
            warnings,
            before: Some(encode_bucket_at(&self.node.snapshot(), &name, &before)),
            after: Some(encode_bucket_at(&self.node.snapshot(), &name, &after)),
            nodes_reached: nodes_reached as u32,
            nodes_total: self.node.nodes_total() as u32,
        }))
    }

    async fn describe(
        &self,
        request: Request<proto::DescribeBucketRequest>,
    ) -> Result<Response<proto::DescribeBucketResponse>, Status> {
        let (name, properties) = known_bucket(&self.node, &request.into_inner().bucket)?;
        let estimate = usage::estimate(&self.node).await;
        Ok(Response::new(proto::DescribeBucketResponse {
            bucket: Some(proto::Bucket {
                usage: Some(estimate.of_bucket(&properties.stored_name(&name))),
                upgrades: upgrades::available(&properties),
                needs_edits_choice: self.host.checks().needs_edits_choice(&properties),
                ..encode_bucket_at(&self.node.snapshot(), &name, &properties)
            }),
        }))
    }

    async fn list(
        &self,
        request: Request<proto::ListBucketsRequest>,
    ) -> Result<Response<proto::ListBucketsResponse>, Status> {
        let permission = Permission::of(&request)?;
        if !self.node.has_cluster() {
            return Err(status::no_cluster());
        }
        let estimate = usage::estimate(&self.node).await;
        let snapshot = self.node.snapshot();
        let buckets = snapshot.catalog.buckets();
        let buckets = buckets.filter(|(name, _)| permission.shows(name.as_str()));
        let buckets = buckets.map(|(name, properties)| proto::Bucket {
            usage: Some(estimate.of_bucket(&properties.stored_name(name))),
            upgrades: upgrades::available(properties),
            needs_edits_choice: self.host.checks().needs_edits_choice(properties),
            ..encode_bucket_at(&snapshot, name, properties)
        });
        Ok(Response::new(proto::ListBucketsResponse {
            buckets: buckets.collect(),
        }))
    }

    async fn remove(
        &self,
        request: Request<proto::RemoveBucketRequest>,
    ) -> Result<Response<proto::RemoveBucketResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let timeout_ms = timeout_ms(request.metadata())?;
        let proto::RemoveBucketRequest { bucket, force } = request.into_inner();
        let (name, properties) = known_bucket(&self.node, &bucket)?;
        if !force {
            let first = listing::first(&self.node, &name, timeout_ms).await?;
            if let Some(key) = first {
                return Err(status::not_empty(&name, &key));
            }
            protection::check_no_hidden_keys(&self.node, &name)?;
        }
        let removed = self
            .node
            .membership
            .remove(name, properties.generation)
            .await;
        Ok(Response::new(proto::RemoveBucketResponse {
            nodes_reached: removed? as u32,
            nodes_total: self.node.nodes_total() as u32,
        }))
    }

    async fn list_conflicts(
        &self,
        request: Request<proto::ListConflictsRequest>,
    ) -> Result<Response<proto::ListConflictsResponse>, Status> {
        let timeout_ms = timeout_ms(request.metadata())?;
        let page = listing::conflicts(&self.node, request.into_inner(), timeout_ms);
        Ok(Response::new(page.await?))
    }

    async fn dry_run(
        &self,
        request: Request<proto::DryRunRequest>,
    ) -> Result<Response<proto::DryRunResponse>, Status> {
        let timeout_ms = timeout_ms(request.metadata())?;
        let page = dry_run::page(&self.host, request.into_inner(), timeout_ms);
        Ok(Response::new(page.await?))
    }
}

impl BucketsService {
    /// The properties that a request asks for, with their plugins in the cluster and checked, and those plugins' warnings.
    async fn checked(
        &self,
        name: &BucketName,
        mut asked: proto::Properties,
        merging: MergeRequest,
        checks: BindingChecks<'_>,
    ) -> Result<(Properties, Vec<String>), Status> {
        compact_params(&mut asked);
        // A restore names the type's plugin, and turns merging off if today's check faults it. The bucket then serves reads and
        // refuses operations (invariant 10).
        let names_plugin = asked
            .resolver
            .as_ref()
            .is_some_and(|resolver| !resolver.plugin.is_empty());
        let is_restored_unchecked = names_plugin && asked.merge_on_put == Some(false);
        checks.name_to_digest(asked.resolver.as_mut())?;
        checks.name_to_digest(asked.validator.as_mut())?;
        checks.bind_type(&mut asked).await?;
        checks.bind_own_validator(&mut asked);
        let mut properties = wire::decode(asked.clone()).map_err(status::of_properties)?;
        let mut warnings = development::fit_defaults(&self.node, &asked, &mut properties);
        lookup::check_durability(&self.node, &properties)?;
        self.check_zones(&properties)?;
        self.check_readable(&properties)?;
        for digest in Vec::from_iter(properties.plugins()) {
            checks.provide(digest).await?;
        }
        grant_new(&self.node.membership.catalog(), &asked, &mut properties);
        warnings.extend(checks.check(&properties).await?);
        checks.adopt_layout(None, &mut properties, false).await?;
        checks
            .check_edits_choice(None, &properties, asked.edits)
            .await?;
        let laws = if is_restored_unchecked && properties.is_typed() {
            LawVerdict::NotChecked
        } else {
            checks.check_laws(name, merging, &mut properties).await?
        };
        warnings.extend(checks.warnings(name, None, &properties, &laws));
        Ok((properties, warnings))
    }

    fn check_readable(&self, properties: &Properties) -> Result<(), Status> {
        let previous_release = self.node.snapshot().previous_release();
        if properties.keep_request_ids_ms.is_some() && previous_release.reads_no_tagged_rows() {
            return Err(status::invalid(
                Reason::BadProperties,
                "nodes of 0.5.0 do not know `keep_request_ids`; set it when all nodes have been upgraded",
            ));
        }
        Ok(())
    }

    /// Checks what an update changes. The rest was checked when it was set, and the cluster may have another size
    /// now. Returns the plugins' warnings.
    async fn check_change(
        &self,
        before: &Properties,
        wanted: &Properties,
    ) -> Result<Vec<String>, Status> {
        check_fixed(before, wanted)?;
        self.check_readable(wanted)?;
        protection::check_refills(&self.node.snapshot().placement, before, wanted)?;
        let replication = |it: &Properties| (it.n, it.r, it.w, it.zoning);
        if replication(wanted) != replication(before) {
            self.check_zones(wanted)?;
        }
        if wanted.n != before.n {
            self.check_size(wanted)?;
        }
        if (wanted.ack, wanted.dw) != (before.ack, before.dw) {
            lookup::check_durability(&self.node, wanted)?;
        }
        let checks = self.host.checks();
        let mut warnings = Vec::new();
        if let Some(binding) = wanted.policy.resolver()
            && before.policy.resolver() != Some(binding)
        {
            warnings.extend(checks.check_binding("resolver", binding).await?);
        }
        if let Some(binding) = &wanted.validator
            && before.validator.as_ref() != Some(binding)
        {
            warnings.extend(checks.check_binding("validator", binding).await?);
        }
        Ok(warnings)
    }

    fn check_zones(&self, properties: &Properties) -> Result<(), Status> {
        properties
            .check_zones(&self.node.snapshot().placement)
            .map_err(|error| status::of_properties(error.into()))
    }

    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn check_size(&self, properties: &Properties) -> Result<(), Status> {
        let nodes = self.node.nodes_total();
        if usize::from(properties.n) <= nodes {
            return Ok(());
        }
        let error = format!(
            "n is {}, but the cluster has {nodes} nodes; give 1 to {nodes}",
            properties.n
        );
        Err(status::invalid(Reason::BadProperties, error))
    }
}

/// Whether an update of this field is an occasion to warn about the bucket's plugins.
fn concerns_rules(path: &str) -> bool {
    matches!(
        path.split('.').next(),
        Some("resolver" | "validator" | "ancestors")
    )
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

/// Another separator would move every key, and with other request ids a retry would count again.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn check_fixed(before: &Properties, wanted: &Properties) -> Result<(), Status> {
    let what = if wanted.collection_separator != before.collection_separator {
        "the collection separator"
    } else if wanted.has_caller_ids != before.has_caller_ids {
        "request_ids"
    } else if wanted.merges_edits() != before.merges_edits() {
        "`edits`"
    } else {
        return Ok(());
    };
    let error = format!(
        "{what} is fixed when a bucket is created; create another bucket, and copy the keys with `rejoin export` and `rejoin import`"
    );
    Err(status::invalid(Reason::BadProperties, error))
}

/// What a request says of the fuel of one plugin. The fuel becomes a part of the bucket's row, so that it is the same on every
/// node (law 7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FuelChoice {
    /// An explicit amount.
    Chosen,
    /// The amount that the plugin needs.
    AsNeeded,
    /// Not specified: the fuel stays unless the plugin changes.
    Unnamed,
}

impl FuelChoice {
    /// The choice in a request that names these fields; `role` is the field of the plugin.
    fn of(given: Option<&proto::Binding>, role: &str, paths: &[String]) -> Self {
        let fuel = format!("{role}.fuel");
        let is_named = paths.iter().any(|path| *path == role || *path == fuel);
        match (is_named, given.map_or(0, |binding| binding.fuel)) {
            (false, _) => Self::Unnamed,
            (true, 0) => Self::AsNeeded,
            (true, _) => Self::Chosen,
        }
    }

    fn grant(self, catalog: &Catalog, before: Option<&Binding>, wanted: Option<&mut Binding>) {
        let Some(wanted) = wanted else {
            return;
        };
        match self {
            Self::Chosen => {}
            Self::AsNeeded => wanted.fuel = catalog.fuel_for(wanted.digest, None),
            Self::Unnamed => wanted.fuel = catalog.fuel_for(wanted.digest, before),
        }
    }
}

/// Grants the plugins of a new bucket what they need, where the request does not choose.
fn grant_new(catalog: &Catalog, asked: &proto::Properties, wanted: &mut Properties) {
    let all = ["resolver".to_owned(), "validator".to_owned()];
    grant_updated(catalog, &Properties::default(), (asked, &all), wanted);
}

/// The same for an update, which names the fields that it sets.
fn grant_updated(
    catalog: &Catalog,
    before: &Properties,
    (given, paths): (&proto::Properties, &[String]),
    wanted: &mut Properties,
) {
    let resolver = match &mut wanted.policy {
        Policy::Resolver(binding) => Some(binding),
        Policy::Siblings | Policy::LastWriteWins => None,
    };
    let choice = FuelChoice::of(given.resolver.as_ref(), "resolver", paths);
    choice.grant(catalog, before.policy.resolver(), resolver);
    let choice = FuelChoice::of(given.validator.as_ref(), "validator", paths);
    let validator = before.validator.as_ref();
    choice.grant(catalog, validator, wanted.validator.as_mut());
}
