//! `rejoin.peer.v1.Peer`: passes each call of another node to its slice.
//!
//! Invariant: every call beside the stream is served only if the certificate names a node that takes part.

use crate::admission::authorization::ResponseStream;
use crate::conflicts::claims::Claims;
use crate::membership::streams;
use crate::membership::streams::PeerContext;
use crate::node::{Node, usage};
use crate::ops::explain::serve_inspect;
use crate::plugins::auditor;
use crate::plugins::host::PluginHost;
use crate::plugins::shadow::rpc::serve_report;
use crate::plugins::stage::serve_stage;
use crate::plugins::transfer::serve_pull;
use crate::plugins::unmerge::step::{serve_list, serve_step};
use rejoin_core::reconcile::question::Question;
use rejoin_system::opaque::Opaque;
use rejoin_system::supervisor::Supervisor;
use rejoin_wire::proto::peer as proto;
use rejoin_wire::proto::peer::peer_server::Peer;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

/// The `rejoin.peer.v1.Peer` service.
pub struct PeerService {
    pub node: Arc<Node>,
    pub host: Arc<PluginHost>,
    pub claims: Arc<Claims>,
    pub streams: Opaque<PeerContext>,
    pub request_tasks: Supervisor,
}

impl PeerService {
    fn check_known<T>(&self, request: &Request<T>) -> Result<(), Status> {
        streams::check_known(&self.streams, request)
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    type LinkStream = ResponseStream<proto::Frame>;
    type PullPluginStream = ResponseStream<proto::PullPluginResponse>;

    async fn link(
        &self,
        request: Request<Streaming<proto::Frame>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        streams::accept(&self.streams, &self.request_tasks, request).await
    }

    async fn pull_plugin(
        &self,
        request: Request<Streaming<proto::PullPluginRequest>>,
    ) -> Result<Response<Self::PullPluginStream>, Status> {
        self.check_known(&request)?;
        serve_pull(self.host.plugins.library(), request.into_inner())
            .await
            .map(Response::new)
    }

    async fn stage_plugin(
        &self,
        request: Request<proto::StagePluginRequest>,
    ) -> Result<Response<proto::StagePluginResponse>, Status> {
        self.check_known(&request)?;
        serve_stage(&self.host.plugins, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn shadow_report(
        &self,
        request: Request<proto::ShadowReportRequest>,
    ) -> Result<Response<proto::ShadowReportResponse>, Status> {
        self.check_known(&request)?;
        serve_report(&self.host, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_own(
        &self,
        request: Request<proto::ListOwnRequest>,
    ) -> Result<Response<proto::ListOwnResponse>, Status> {
        self.check_known(&request)?;
        serve_list(&self.node, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn unmerge(
        &self,
        request: Request<proto::UnmergeRequest>,
    ) -> Result<Response<proto::UnmergeResponse>, Status> {
        self.check_known(&request)?;
        serve_step(&self.node, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn inspect(
        &self,
        request: Request<proto::InspectRequest>,
    ) -> Result<Response<proto::InspectResponse>, Status> {
        self.check_known(&request)?;
        serve_inspect(&self.node, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn audit(
        &self,
        request: Request<proto::AuditRequest>,
    ) -> Result<Response<proto::AuditResponse>, Status> {
        self.check_known(&request)?;
        let question = Question::decode(request.into_inner().question)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let outcome = auditor::repeat(self.host.guests.workers(), question)
            .await
            .unwrap_or_default();
        Ok(Response::new(outcome))
    }

    async fn usage(
        &self,
        request: Request<proto::UsageRequest>,
    ) -> Result<Response<proto::UsageResponse>, Status> {
        self.check_known(&request)?;
        Ok(Response::new(usage::serve(&self.node).await))
    }

    async fn claim(
        &self,
        request: Request<proto::ClaimRequest>,
    ) -> Result<Response<proto::ClaimResponse>, Status> {
        self.check_known(&request)?;
        Ok(Response::new(
            self.claims
                .apply(request.into_inner(), std::time::Instant::now()),
        ))
    }
}
