//! `rejoin.v1.Buckets`. Every request that changes a bucket says what it wants, and `plan` checks that and carries it out.

mod development;
mod dry_run;
mod findings;
mod plan;
mod protection;
pub mod rebinding;
pub mod rivals;
mod trial;
pub mod upgrader;

use crate::admission::deadline::timeout_ms;
use crate::admission::permission::Permission;
use crate::kv::listing;
use crate::node::lookup::{bucket_name, known_bucket};
use crate::node::{Node, lookup, usage};
use crate::plugins::host::PluginHost;
use crate::plugins::merging::MergeRequest;
use crate::plugins::upgrades;
use crate::status;
use plan::Planner;
use plan::members::MemberTest;
use rejoin_core::bucket::MergeOff;
use rejoin_wire::activation::encode_bucket_at;
use rejoin_wire::bucket as wire;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::buckets_server::Buckets;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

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
        let planner = Planner::new(&self.host, checks, name, None);
        let plan = planner.plan(planner.created(asked, merging).await?).await?;
        let created = planner.commit(plan).await?;
        Ok(Response::new(proto::CreateBucketResponse {
            warnings: created.warnings,
            bucket: created.bucket,
            nodes_reached: created.nodes_reached,
            nodes_total: created.nodes_total,
        }))
    }

    async fn update(
        &self,
        request: Request<proto::UpdateBucketRequest>,
    ) -> Result<Response<proto::UpdateBucketResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let permission = Permission::of(&request)?;
        let request = request.into_inner();
        let (name, before) = known_bucket(&self.node, &request.bucket)?;
        let given = request.properties.unwrap_or_default();
        let paths = request.update_mask.unwrap_or_default().paths;
        let checks = self.host.checks().allowing_unlawful(request.allow_unlawful);
        let planner = Planner::new(&self.host, checks, name, Some(before.clone()));
        let mut plan = planner
            .plan(planner.updated(&before, given, &paths).await?)
            .await?;
        planner.test_members(&plan, &MemberTest::Reachable).await?;
        planner
            .guard(&mut plan, request.accept, &permission)
            .await?;
        let updated = planner.commit(plan).await?;
        Ok(Response::new(proto::UpdateBucketResponse {
            warnings: updated.warnings,
            before: Some(planner.encode(&before)),
            after: updated.bucket,
            nodes_reached: updated.nodes_reached,
            nodes_total: updated.nodes_total,
        }))
    }

    type PlanStream = plan::rpc::PlanEvents;

    async fn plan(
        &self,
        request: Request<Streaming<proto::BucketPlanRequest>>,
    ) -> Result<Response<Self::PlanStream>, Status> {
        lookup::check_editable(&self.node)?;
        let permission = Permission::of(&request)?;
        let events = plan::rpc::plan(Arc::clone(&self.host), request.into_inner(), permission);
        events.await.map(Response::new)
    }

    async fn apply_plan(
        &self,
        request: Request<proto::ApplyPlanRequest>,
    ) -> Result<Response<proto::ApplyPlanResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let permission = Permission::of(&request)?;
        let applied = plan::rpc::apply(&self.host, request.into_inner(), &permission);
        applied.await.map(Response::new)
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
