//! The gRPC methods of `Kv`, each of which hands its requests to the code that serves them.
//!
//! Invariant: an item of a batch is served like the same request on its own.

use super::batch::{BatchItem, Replies, Scale, answer_all};
use super::watch::{self, WatchEvents};
use super::{KvService, RequestTimer, listing, preview, unary, write_token};
use crate::admission::budget::of_unread;
use crate::admission::connection::Arrived;
use crate::admission::deadline::{Deadline, asked_ms, timeout_ms};
use crate::admission::pauses::Arrival;
use crate::admission::permission::Permission;
use crate::reason::Reason;
use crate::status;
use crate::telemetry::metrics::label::Operation;
use bytes::Bytes;
use prost::Message;
use rejoin_wire::keys::decode_page;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::kv_server::Kv;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

#[tonic::async_trait]
impl Kv for KvService {
    type BatchGetStream = Replies<proto::BatchGetResponse>;
    type BatchPutStream = Replies<proto::BatchPutResponse>;
    type BatchApplyStream = Replies<proto::BatchApplyResponse>;

    async fn get(
        &self,
        request: Request<proto::GetRequest>,
    ) -> Result<Response<proto::GetResponse>, Status> {
        unary::serve_request(self, request).await
    }

    async fn scan(
        &self,
        request: Request<proto::ScanRequest>,
    ) -> Result<Response<proto::ScanResponse>, Status> {
        unary::serve_request(self, request).await
    }

    async fn put(
        &self,
        request: Request<proto::PutRequest>,
    ) -> Result<Response<proto::PutResponse>, Status> {
        unary::serve_request(self, request).await
    }

    async fn apply(
        &self,
        request: Request<proto::ApplyRequest>,
    ) -> Result<Response<proto::ApplyResponse>, Status> {
        unary::serve_request(self, request).await
    }

    async fn issue_write_token(
        &self,
        request: Request<proto::IssueWriteTokenRequest>,
    ) -> Result<Response<proto::IssueWriteTokenResponse>, Status> {
        self.check_cluster()?;
        write_token::issue(&self.node, request.into_inner()).map(Response::new)
    }

    async fn preview(
        &self,
        request: Request<proto::PutRequest>,
    ) -> Result<Response<proto::PreviewResponse>, Status> {
        let deadline = Deadline::of(&request)?;
        let permission = Permission::of(&request)?;
        preview::preview(&self.host, request.into_inner(), deadline, &permission)
            .await
            .map(Response::new)
    }

    async fn delete(
        &self,
        request: Request<proto::DeleteRequest>,
    ) -> Result<Response<proto::DeleteResponse>, Status> {
        unary::serve_request(self, request).await
    }

    async fn changes(
        &self,
        request: Request<proto::ChangesRequest>,
    ) -> Result<Response<proto::ChangesResponse>, Status> {
        let call_ms = asked_ms(request.metadata())?;
        let budget = Arrived::budget_of(&request);
        let permission = Permission::of(&request)?;
        let connection = Arrived::use_of(&request);
        let mut asked = request.into_inner();
        // Copied, so that a waiting request does not keep the 8 KiB buffer that it was decoded from.
        asked.cursor = Bytes::copy_from_slice(&asked.cursor);
        asked.collection = asked.collection.as_deref().map(Bytes::copy_from_slice);
        let scope = proto::ChangesRequest {
            bucket: asked.bucket.clone(),
            collection: asked.collection.clone(),
            ..Default::default()
        };
        let mut timer = RequestTimer::new(&asked.bucket, Operation::Changes);
        let slot = connection
            .filter(|_| asked.wait_ms > 0)
            .map(|it| self.node.slots.clients.try_wait(&it));
        let page = if matches!(slot, Some(None)) {
            let error = "too many connections of this node wait for changes; use another node or HTTP/2, or raise its `client_connections`";
            Err(status::too_many(Reason::TooManyWatchers, error))
        } else {
            self.feeds
                .serve(&self.host, &permission, asked, call_ms, &mut timer.at)
                .await
        };
        // The caller may have lost its rights while it waited.
        permission.admit(&scope)?;
        timer.end(&self.node, &page);
        let mut response = Response::new(page?);
        permission.charge(|| response.get_ref().encoded_len());
        if let Some(budget) = budget {
            let reservation = budget
                .try_reserve(response.get_ref().encoded_len())
                .map_err(of_unread)?;
            response.extensions_mut().insert(Arc::new(reservation));
        }
        Ok(response)
    }

    type WatchStream = WatchEvents;

    async fn watch(
        &self,
        request: Request<proto::WatchRequest>,
    ) -> Result<Response<WatchEvents>, Status> {
        Ok(Response::new(watch::watch(
            &self.node,
            request.into_inner(),
        )?))
    }

    async fn list_keys(
        &self,
        request: Request<proto::ListKeysRequest>,
    ) -> Result<Response<proto::ListKeysResponse>, Status> {
        let timeout_ms = timeout_ms(request.metadata())?;
        let partitions = self.node.snapshot().placement.partitions();
        let timer = RequestTimer::new(&request.get_ref().bucket, Operation::List);
        let page = match decode_page(request.into_inner(), partitions) {
            Ok(asked) => listing::page(&self.node, &asked, timeout_ms).await,
            Err(error) => Err(status::of_page(error)),
        };
        timer.end(&self.node, &page);
        page.map(Response::new)
    }

    async fn batch_get(
        &self,
        request: Request<Streaming<proto::GetRequest>>,
    ) -> Result<Response<Self::BatchGetStream>, Status> {
        self.batch(request)
    }

    async fn batch_put(
        &self,
        request: Request<Streaming<proto::PutRequest>>,
    ) -> Result<Response<Self::BatchPutStream>, Status> {
        self.batch(request)
    }

    async fn batch_apply(
        &self,
        request: Request<Streaming<proto::ApplyRequest>>,
    ) -> Result<Response<Self::BatchApplyStream>, Status> {
        self.batch(request)
    }
}

/// The request of a method that also has a batch form.
trait BatchMethod: unary::Method {
    type Reply: Message + 'static;

    fn reply(index: u64, outcome: Result<Self::Response, proto::ItemError>) -> Self::Reply;
}

macro_rules! batch_method {
    ($request:ident, $reply:ident, $module:ident) => {
        impl BatchMethod for proto::$request {
            type Reply = proto::$reply;

            fn reply(index: u64, outcome: Result<Self::Response, proto::ItemError>) -> Self::Reply {
                use proto::$module::Outcome;
                let outcome = Some(outcome.map_or_else(Outcome::Error, Outcome::Response));
                proto::$reply { index, outcome }
            }
        }
    };
}

batch_method!(GetRequest, BatchGetResponse, batch_get_response);
batch_method!(PutRequest, BatchPutResponse, batch_put_response);
batch_method!(ApplyRequest, BatchApplyResponse, batch_apply_response);

impl KvService {
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn batch<Q: BatchMethod>(
        &self,
        request: Request<Streaming<Q>>,
    ) -> Result<Response<Replies<Q::Reply>>, Status> {
        let shared = Arc::new((self.clone(), Permission::of(&request)?));
        let answer = move |item: BatchItem<Q>| {
            let shared = Arc::clone(&shared);
            async move {
                let (service, permission) = &*shared;
                let deadline = if Q::IS_READ {
                    item.deadline
                } else {
                    item.write_deadline
                };
                let outcome = match permission.admit_element(&item.request) {
                    Ok(()) => item.request.answer(service, deadline, permission).await,
                    Err(refusal) => Err(refusal),
                };
                Q::reply(item.index, outcome.map_err(|error| status::of_item(&error)))
            }
        };
        let Some(account) = Arrived::budget_of(&request) else {
            let error = "the connection has no response budget";
            return Err(status::internal(error.to_owned()));
        };
        let scale = Scale {
            account,
            turned_away: Q::IS_READ.then_some(|index, error| Q::reply(index, Err(error))),
        };
        let call_ms = asked_ms(request.metadata())?;
        let arrival = request.extensions().get::<Arrival>().cloned();
        let arrival = arrival.ok_or_else(status::uncounted)?;
        let place = Arc::clone(&self.batches).try_acquire_owned();
        let place = place.map_err(|_| status::too_many_batches())?;
        let replies = answer_all(
            request.into_inner(),
            &arrival,
            place,
            call_ms,
            scale,
            answer,
        );
        Ok(Response::new(replies))
    }
}
