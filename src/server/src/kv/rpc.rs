//! The gRPC methods of `Kv`, each of which hands its requests to the code that serves them.
//!
//! Invariant: an item of a batch is served like the same request on its own.

use super::batch::{BatchItem, Replies, Scale, answer_all};
use super::watch::{self, WatchEvents};
use super::{KvService, listing, preview, unary};
use crate::admission::budget::ConnectionBudget;
use crate::admission::deadline::{Deadline, asked_ms, timeout_ms};
use crate::admission::pauses::Arrival;
use crate::admission::permission::{Permission, each, each_put};
use crate::status;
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

    async fn preview(
        &self,
        request: Request<proto::PutRequest>,
    ) -> Result<Response<proto::PreviewResponse>, Status> {
        let deadline = Deadline::of(&request)?;
        preview::preview(&self.host, request.into_inner(), deadline)
            .await
            .map(Response::new)
    }

    async fn delete(
        &self,
        request: Request<proto::DeleteRequest>,
    ) -> Result<Response<proto::DeleteResponse>, Status> {
        unary::serve_request(self, request).await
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
        let asked = decode_page(request.into_inner(), partitions).map_err(status::of_page)?;
        let page = listing::page(&self.node, &asked, timeout_ms).await?;
        Ok(Response::new(page))
    }

    async fn batch_get(
        &self,
        request: Request<Streaming<proto::GetRequest>>,
    ) -> Result<Response<Self::BatchGetStream>, Status> {
        use proto::batch_get_response::Outcome;
        let shared = Arc::new((self.clone(), Permission::of(&request)?));
        let turned_away = |index, error| proto::BatchGetResponse {
            index,
            outcome: Some(Outcome::Error(error)),
        };
        self.batch(request, Some(turned_away), move |item| {
            let shared = Arc::clone(&shared);
            async move {
                let (service, permission) = &*shared;
                let index = item.index;
                let serve = |asked| service.get_one(asked, item.deadline.left_ms());
                let outcome = match each(permission, item.request, serve).await {
                    Ok(response) => Outcome::Response(response),
                    Err(status) => Outcome::Error(status::of_item(&status)),
                };
                proto::BatchGetResponse {
                    index,
                    outcome: Some(outcome),
                }
            }
        })
    }

    async fn batch_put(
        &self,
        request: Request<Streaming<proto::PutRequest>>,
    ) -> Result<Response<Self::BatchPutStream>, Status> {
        use proto::batch_put_response::Outcome;
        let shared = Arc::new((self.clone(), Permission::of(&request)?));
        self.batch(request, None, move |item| {
            let shared = Arc::clone(&shared);
            async move {
                let (service, permission) = &*shared;
                let index = item.index;
                let serve = |asked| service.put_one(asked, item.write_deadline);
                let outcome = match each_put(permission, item.request, serve).await {
                    Ok(response) => Outcome::Response(response),
                    Err(status) => Outcome::Error(status::of_item(&status)),
                };
                proto::BatchPutResponse {
                    index,
                    outcome: Some(outcome),
                }
            }
        })
    }

    async fn batch_apply(
        &self,
        request: Request<Streaming<proto::ApplyRequest>>,
    ) -> Result<Response<Self::BatchApplyStream>, Status> {
        use proto::batch_apply_response::Outcome;
        let shared = Arc::new((self.clone(), Permission::of(&request)?));
        self.batch(request, None, move |item| {
            let shared = Arc::clone(&shared);
            async move {
                let (service, permission) = &*shared;
                let serve = |asked| service.apply_one(asked, item.write_deadline, permission);
                let outcome = match each(permission, item.request, serve).await {
                    Ok(response) => Outcome::Response(response),
                    Err(status) => Outcome::Error(status::of_item(&status)),
                };
                proto::BatchApplyResponse {
                    index: item.index,
                    outcome: Some(outcome),
                }
            }
        })
    }
}

impl KvService {
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn batch<Q, P, F>(
        &self,
        request: Request<Streaming<Q>>,
        turned_away: Option<fn(u64, proto::ItemError) -> P>,
        answer: impl Fn(BatchItem<Q>) -> F + Send + 'static,
    ) -> Result<Response<Replies<P>>, Status>
    where
        Q: Message + 'static,
        P: Message + 'static,
        F: Future<Output = P> + Send + 'static,
    {
        let Some(account) = ConnectionBudget::of(&request) else {
            let error = "the connection has no response budget";
            return Err(status::internal(error.to_owned()));
        };
        let scale = Scale {
            account,
            turned_away,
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
