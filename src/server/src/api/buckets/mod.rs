//! `rejoin.v1.Buckets`.

pub(crate) mod conflicts;
pub(crate) mod dry_run;
pub(crate) mod fuel;

use super::lookup::{bucket_name, known_bucket};
use super::{key_pages, lookup};
use crate::admission::deadline::timeout_ms;
use crate::admission::permission::Permission;
use crate::node::server::Node;
use crate::status;
use fuel::{grant_new, grant_updated};
use rejoin_core::bucket::{Ack, Binding, Policy, Properties};
use rejoin_core::limits::versions::STAGE_TIMEOUT_MS;
use rejoin_core::metadata::facts::LINEAGE_SINCE;
use rejoin_core::metadata::grade::Action;
use rejoin_core::names::BucketName;
use rejoin_sandbox::upload_error::UploadError;
use rejoin_wire::activation::encode_bucket_at;
use rejoin_wire::bucket as wire;
use rejoin_wire::bucket_update::update;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::buckets_server::Buckets;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// Creates, changes, describes and removes buckets.
pub struct BucketsService {
    pub node: Arc<Node>,
}

#[tonic::async_trait]
impl Buckets for BucketsService {
    async fn create(
        &self,
        request: Request<proto::CreateBucketRequest>,
    ) -> Result<Response<proto::CreateBucketResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let request = request.into_inner();
        let name = bucket_name(&request.bucket)?;
        let asked = request.properties.unwrap_or_default();
        let merge_on_put = asked.merge_on_put;
        let mut properties = wire::decode(asked.clone()).map_err(status::of_properties)?;
        grant_new(&self.node.membership.catalog(), &asked, &mut properties);
        self.check(&properties).await?;
        self.check_laws(&name, merge_on_put, &mut properties)
            .await?;
        let created = self.node.membership.create_bucket(&name, properties).await;
        let (properties, nodes_reached) = created.map_err(Status::from)?;
        let nodes_reached = nodes_reached as u32;
        Ok(Response::new(proto::CreateBucketResponse {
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
        let given = request.properties.unwrap_or_default();
        let paths = request.update_mask.unwrap_or_default().paths;
        let update = update(&before, &given, &paths).map_err(status::of_properties)?;
        let mut wanted = update.properties;
        let catalog = self.node.membership.catalog();
        grant_updated(&catalog, &before, (&given, &paths), &mut wanted);
        self.check_change(&before, &wanted).await?;
        if update.touches_merging {
            self.check_laws(&name, update.merge_on_put, &mut wanted)
                .await?;
        }
        let after = wanted.after(&before);
        let edited = self
            .node
            .membership
            .edit_bucket(&name, &before, after)
            .await;
        let (after, nodes_reached) = edited.map_err(Status::from)?;
        Ok(Response::new(proto::UpdateBucketResponse {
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

        Ok(Response::new(proto::DescribeBucketResponse {
            bucket: Some(encode_bucket_at(&self.node.snapshot(), &name, &properties)),
        }))
    }

    async fn list(
        &self,
        request: Request<proto::ListBucketsRequest>,
    ) -> Result<Response<proto::ListBucketsResponse>, Status> {
        let snapshot = self.node.snapshot();
        let permission = Permission::of(&request)?;
        let buckets = snapshot.catalog.buckets();
        let buckets = buckets.filter(|(name, _)| permission.shows(name.as_str()));
        let buckets =
            buckets.map(|(name, properties)| encode_bucket_at(&snapshot, name, properties));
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
            let first = key_pages::first(&self.node, &name, timeout_ms).await?;
            if let Some(key) = first {
                return Err(status::not_empty(&name, &key));
            }
        }
        let removed = self
            .node
            .membership
            .remove(name, properties.generation)
            .await;
        Ok(Response::new(proto::RemoveBucketResponse {
            nodes_reached: removed.map_err(Status::from)? as u32,
            nodes_total: self.node.nodes_total() as u32,
        }))
    }

    async fn list_conflicts(
        &self,
        request: Request<proto::ListConflictsRequest>,
    ) -> Result<Response<proto::ListConflictsResponse>, Status> {
        let timeout_ms = timeout_ms(request.metadata())?;
        let page = conflicts::page(&self.node, request.into_inner(), timeout_ms);
        Ok(Response::new(page.await?))
    }

    async fn dry_run(
        &self,
        request: Request<proto::DryRunRequest>,
    ) -> Result<Response<proto::DryRunResponse>, Status> {
        let timeout_ms = timeout_ms(request.metadata())?;
        let page = dry_run::page(&self.node, request.into_inner(), timeout_ms);
        Ok(Response::new(page.await?))
    }
}

impl BucketsService {
    /// Checks properties against this cluster: its disks and its plugins. A bucket may ask for more replicas than there are
    /// nodes: it gets one per node, and more when nodes join.
    pub(super) async fn check(&self, properties: &Properties) -> Result<(), Status> {
        self.check_durability(properties)?;
        self.check_version(properties)?;
        if let Policy::Resolver(binding) = &properties.policy {
            self.check_binding("resolver", binding).await?;
        }
        match &properties.validator {
            Some(binding) => self.check_binding("validator", binding).await,
            None => Ok(()),
        }
    }

    /// The same for what an update changes. The rest was checked when it was set, and the cluster may have another size
    /// now.
    async fn check_change(&self, before: &Properties, wanted: &Properties) -> Result<(), Status> {
        self.check_version(wanted)?;
        if wanted.n != before.n {
            self.check_size(wanted)?;
        }
        if (wanted.ack, wanted.dw) != (before.ack, before.dw) {
            self.check_durability(wanted)?;
        }
        if let Some(binding) = wanted.policy.resolver()
            && before.policy.resolver() != Some(binding)
        {
            self.check_binding("resolver", binding).await?;
        }
        match &wanted.validator {
            Some(binding) if before.validator.as_ref() != Some(binding) => {
                self.check_binding("validator", binding).await
            }
            _ => Ok(()),
        }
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
        Err(status::invalid("BAD_PROPERTIES", error))
    }

    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn check_durability(&self, properties: &Properties) -> Result<(), Status> {
        let is_durable = match properties.dw {
            Some(dw) => dw > 0,
            None => properties.ack == Ack::Durable,
        };
        if !is_durable || self.node.store.is_durable() {
            return Ok(());
        }
        let error = "this node keeps its data in memory; choose `ack` buffered, and no dw";
        Err(status::invalid("NOT_DURABLE", error))
    }

    /// An earlier release could read neither the bucket nor its versions.
    fn check_version(&self, properties: &Properties) -> Result<(), Status> {
        match properties.ancestors {
            0 => Ok(()),
            _ => self
                .node
                .snapshot()
                .require("retaining ancestors", LINEAGE_SINCE)
                .map_err(status::of_too_early),
        }
    }

    /// Enables merge on put only for a lawful resolver, and only if the operator has not disabled it.
    pub(super) async fn check_laws(
        &self,
        bucket: &BucketName,
        merge_on_put: Option<bool>,
        properties: &mut Properties,
    ) -> Result<(), Status> {
        if merge_on_put == Some(false) {
            return Ok(()); // A merge that is shown but not stored needs no laws.
        }
        let catalog = self.node.membership.catalog();
        if merge_on_put == Some(true)
            && let Some((_, incident)) = properties
                .policy
                .resolver()
                .and_then(|resolver| catalog.incident_of(resolver))
        {
            return Err(status::unlawful(&incident.finding));
        }
        let report = match self.node.check_resolver(bucket, properties).await {
            Ok(Some(report)) => report,
            Ok(None) => return Ok(()),
            // The time limit came before the fuel limit, so the laws are unchecked: merges are shown but not stored.
            Err(UploadError::LawsUnchecked { .. }) if merge_on_put.is_none() => {
                properties.merge_on_put = false;
                return Ok(());
            }
            Err(error) => return Err(status::of_upload(error)),
        };
        let is_lawful = report
            .grade()
            .is_some_and(|grade| grade.allows(Action::MergeOnPut));
        if merge_on_put == Some(true) && !is_lawful {
            return Err(status::unlawful(&report.finding().unwrap_or_default()));
        }
        properties.merge_on_put = is_lawful;
        Ok(())
    }

    pub(super) async fn check_binding(&self, role: &str, binding: &Binding) -> Result<(), Status> {
        let digest = binding.digest;
        let catalog = self.node.membership.catalog();
        let Some(facts) = catalog.plugin(digest) else {
            let error = format!("there is no plugin {digest}; upload it with `rejoin plugin push`");
            return Err(status::missing("NO_SUCH_PLUGIN", error));
        };
        let fits = if role == "resolver" {
            facts.is_resolver
        } else {
            facts.is_validator
        };
        if !fits {
            let error = format!(
                "the plugin {} exports no {role}; the operator has to bind one that does",
                facts.name
            );
            return Err(status::invalid("WRONG_ROLE", error));
        }
        let limit = Duration::from_millis(STAGE_TIMEOUT_MS);
        let stage = tokio::time::timeout(limit, self.node.plugins.stage(digest)).await;
        let Ok(stage) = stage else {
            let error = "this node is still compiling the plugin, which goes on; try again";
            return Err(status::not_now("STAGING", error));
        };
        stage.map_err(|error| status::internal(format!("{error:#}")))?;
        // An earlier release would merge without upgrading, and get other bytes (law 7).
        let library = self.node.plugins.library();
        if library
            .admitted(digest)
            .is_ok_and(|admitted| admitted.is_upcaster)
        {
            self.node
                .snapshot()
                .require("binding an upcaster", LINEAGE_SINCE)
                .map_err(status::of_too_early)?;
        }
        self.check_params(role, binding.clone()).await
    }

    /// Asks the plugin itself, away from the asynchronous threads.
    async fn check_params(&self, role: &str, binding: Binding) -> Result<(), Status> {
        let gate = self.node.plugins.gate();
        let asked =
            gate.in_turn(move |library| library.check_params(binding.digest, &binding.params));
        match asked.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => {
                let error = format!("the params of the {role} were not accepted: {error}");
                Err(status::invalid("BAD_PARAMS", error))
            }
            Err(error) => Err(status::internal(error.to_string())),
        }
    }
}
