//! `rejoin.v1.Plugins`: passes each method to its part of `plugins`, or to the planner of `buckets`.

use crate::admission::audit_hook::about_plugin;
use crate::admission::permission::Permission;
use crate::buckets::rebinding;
use crate::node::{Node, lookup};
use crate::plugins::guests::rpc as guests;
use crate::plugins::host::PluginHost;
use crate::plugins::shadow::rpc as shadow;
use crate::plugins::upload::rpc as uploads;
use crate::plugins::upload::rpc::encode;
use crate::plugins::{activation, download, shipped, unmerge};
use crate::reason::Reason;
use crate::status;
use rejoin_core::metadata::incident::IncidentScope;
use rejoin_security::roles::Role;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::plugins_server::Plugins;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

/// Accepts and lists plugins.
pub struct PluginsService {
    pub node: Arc<Node>,
    pub host: Arc<PluginHost>,
}

#[tonic::async_trait]
impl Plugins for PluginsService {
    async fn push(
        &self,
        request: Request<Streaming<proto::PushRequest>>,
    ) -> Result<Response<proto::PushResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let uploader = uploads::uploader(&request)?;
        let bytes = uploads::receive(&self.host, request.into_inner(), uploader.origin).await?;
        let pushed = uploads::push(&self.host, bytes, uploader).await?;
        let digest = pushed.plugin.as_ref().map(|plugin| plugin.digest.clone());
        Ok(about_plugin(digest, pushed))
    }

    type UploadStream = uploads::UploadEvents;

    async fn upload(
        &self,
        request: Request<Streaming<proto::PushRequest>>,
    ) -> Result<Response<Self::UploadStream>, Status> {
        lookup::check_editable(&self.node)?;
        let uploader = uploads::uploader(&request)?;
        let bytes = uploads::receive(&self.host, request.into_inner(), uploader.origin).await?;
        uploads::upload(&self.host, bytes, uploader).map(Response::new)
    }

    /// A caller that may activate plugins in any bucket sees all plugins; other callers see those of their buckets.
    async fn list(
        &self,
        request: Request<proto::ListPluginsRequest>,
    ) -> Result<Response<proto::ListPluginsResponse>, Status> {
        let permission = Permission::of(&request)?;
        let catalog = self.node.membership.catalog();
        let plugins = catalog.plugins().map(|(digest, facts)| {
            let bound = catalog
                .buckets()
                .filter(|(_, p)| p.plugins().any(|d| d == digest))
                .filter(|(name, _)| permission.shows(name.as_str()));
            let mut references = vec![
                facts.name.clone(),
                format!("{}@{}", facts.name, facts.version),
            ];
            references.retain(|reference| {
                shipped::find(&catalog, reference).is_ok_and(|found| found == digest)
            });
            proto::PluginStatus {
                references,
                default_fuel: facts.fuel,
                is_quarantined: catalog
                    .incident(digest, IncidentScope::Quarantine)
                    .is_some(),
                plugin: Some(encode(digest, facts)),
                is_ready: self.host.plugins.library().is_loaded(digest),
                buckets: bound.map(|(name, _)| name.as_str().to_owned()).collect(),
            }
        });
        let sees_all = permission.may_somewhere(Role::Plugin);
        let plugins = plugins.filter(|plugin| sees_all || !plugin.buckets.is_empty());
        Ok(Response::new(proto::ListPluginsResponse {
            plugins: plugins.collect(),
        }))
    }

    async fn remove(
        &self,
        request: Request<proto::RemovePluginRequest>,
    ) -> Result<Response<proto::RemovePluginResponse>, Status> {
        lookup::check_editable(&self.node)?;
        let catalog = self.node.membership.catalog();
        let digest = catalog
            .find_plugin(&request.into_inner().plugin)
            .map_err(|error| status::missing(Reason::NoSuchPlugin, error))?;
        let removed = self.node.membership.remove_plugin(digest).await;
        let nodes_reached = removed? as u32;
        let removed = proto::RemovePluginResponse {
            plugin: catalog.plugin(digest).map(|facts| encode(digest, facts)),
            nodes_reached,
            nodes_total: self.node.nodes_total() as u32,
        };
        let digest = removed.plugin.as_ref().map(|plugin| plugin.digest.clone());
        Ok(about_plugin(digest, removed))
    }

    type DownloadStream = download::Download;

    async fn download(
        &self,
        request: Request<proto::DownloadRequest>,
    ) -> Result<Response<Self::DownloadStream>, Status> {
        download::download(&self.host, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn release(
        &self,
        request: Request<proto::ReleaseRequest>,
    ) -> Result<Response<proto::ReleaseResponse>, Status> {
        activation::release(&self.node, &request.into_inner().plugin)
            .await
            .map(Response::new)
    }

    async fn stats(
        &self,
        request: Request<proto::PluginStatsRequest>,
    ) -> Result<Response<proto::PluginStatsResponse>, Status> {
        let permission = Permission::of(&request)?;
        let mut stats = guests::stats(&self.host, request.into_inner())?;
        stats.stats.retain(|of| permission.shows(&of.bucket));
        Ok(Response::new(stats))
    }

    async fn logs(
        &self,
        request: Request<proto::PluginLogsRequest>,
    ) -> Result<Response<proto::PluginLogsResponse>, Status> {
        let permission = Permission::of(&request)?;
        let mut logs = guests::logs(&self.host, request.into_inner())?;
        // A plugin may log what it sees.
        logs.lines
            .retain(|line| permission.may(Role::Plugin, &line.bucket));
        Ok(Response::new(logs))
    }

    async fn activate(
        &self,
        request: Request<proto::ActivateRequest>,
    ) -> Result<Response<proto::ActivateResponse>, Status> {
        let permission = Permission::of(&request)?;
        let activated = rebinding::activate(&self.host, request.into_inner(), Some(&permission));
        let activated = activated.await?;
        Ok(about_plugin(Some(activated.digest.clone()), activated))
    }

    async fn rollback(
        &self,
        request: Request<proto::RollbackRequest>,
    ) -> Result<Response<proto::RollbackResponse>, Status> {
        let permission = Permission::of(&request)?;
        let rolled_back = rebinding::rollback(&self.host, request.into_inner(), None, &permission);
        rolled_back.await.map(Response::new)
    }

    async fn rollback_role(
        &self,
        request: Request<proto::RollbackRoleRequest>,
    ) -> Result<Response<proto::RollbackResponse>, Status> {
        let permission = Permission::of(&request)?;
        rebinding::rollback_role(&self.host, request.into_inner(), &permission)
            .await
            .map(Response::new)
    }

    async fn pause(
        &self,
        request: Request<proto::PauseRequest>,
    ) -> Result<Response<proto::PauseResponse>, Status> {
        let paused = activation::pause(&self.host, request.into_inner()).await;
        paused.map(Response::new)
    }

    type UnmergeStream = unmerge::Steps;

    async fn unmerge(
        &self,
        request: Request<proto::UnmergeRequest>,
    ) -> Result<Response<Self::UnmergeStream>, Status> {
        unmerge::unmerge(&self.node, request.into_inner()).map(Response::new)
    }

    async fn shadow(
        &self,
        request: Request<proto::ShadowRequest>,
    ) -> Result<Response<proto::ShadowResponse>, Status> {
        let tried = shadow::shadow(&self.host, request.into_inner()).await;
        tried.map(Response::new)
    }

    async fn shadow_report(
        &self,
        request: Request<proto::ShadowReportRequest>,
    ) -> Result<Response<proto::ShadowReportResponse>, Status> {
        let report = shadow::report(&self.host, request.into_inner()).await;
        report.map(Response::new)
    }
}
