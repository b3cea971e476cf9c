//! `rejoin.v1.Pipeline`: concurrent calls of `Kv` over one stream.
//!
//! `stream` decides which calls start, `dispatch` runs each through the guard and the methods that unary calls use, and `replies` sends
//! the outcomes. The protocol is described in `pipeline.proto`.
//!
//! Invariant: a stream, its requests and its unsent replies all count against the budgets of their connection.

mod dispatch;
mod replies;
mod stream;

use super::KvService;
use crate::admission::authorization::ResponseStream;
use crate::admission::budget::of_arrival;
use crate::admission::connection::Arrived;
use crate::admission::permission::Permission;
use crate::status;
use dispatch::Dispatcher;
use futures_util::StreamExt as _;
use rejoin_core::limits::pipeline::PIPELINE_RESERVED_BYTES;
use rejoin_system::supervisor::for_request;
use rejoin_wire::proto::v1::pipeline_server::Pipeline;
use rejoin_wire::proto::v1::{PipelineCallsRequest, PipelineCallsResponse};
use std::sync::Arc;
use stream::ServedStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Serves the streams of pipelined calls.
pub struct PipelineService(pub KvService);

#[tonic::async_trait]
impl Pipeline for PipelineService {
    type CallsStream = ResponseStream<PipelineCallsResponse>;

    async fn calls(
        &self,
        request: Request<Streaming<PipelineCallsRequest>>,
    ) -> Result<Response<Self::CallsStream>, Status> {
        let budget = Arrived::budget_of(&request).ok_or_else(status::uncounted)?;
        let reservation = budget
            .requests()
            .ok_or_else(status::uncounted)?
            .try_reserve(PIPELINE_RESERVED_BYTES)
            .map_err(of_arrival)?;
        let permission = Permission::of(&request)?;
        let dispatcher = Dispatcher::new(self.0.clone(), permission, Arc::clone(&budget));
        let stopping = self.0.node.closing();
        let (sender, receiver) = mpsc::channel(1);
        // A task of its own, so that calls and cancellations go on while the client is slow to read.
        drop(for_request("a stream of pipelined calls", async move {
            let stream = ServedStream::new(&dispatcher, budget);
            tokio::select! {
                biased;
                () = sender.closed() => {}
                () = stream.run(request.into_inner(), &sender, stopping) => {}
            }
            drop(reservation);
        }));
        let messages = ReceiverStream::new(receiver).map(|next| next.map(|queued| queued.message));
        Ok(Response::new(messages.boxed()))
    }
}
