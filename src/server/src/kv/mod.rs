//! `rejoin.v1.Kv`: decodes gets, puts and deletes, passes them to the shard of their key, and encodes the answers.
//!
//! Decides nothing about keys.

pub mod batch;
mod changes;
mod fit;
pub mod listing;
pub(crate) mod merge_review;
pub(crate) mod pipeline;
pub(crate) mod preview;
mod rpc;
mod save;
mod scan;
mod unary;
pub(crate) mod view;
pub mod watch;
pub(crate) mod write;
pub(crate) mod write_token;

use crate::admission::deadline::Deadline;
use crate::admission::permission::Permission;
use crate::node::history::HistoryFilter;
use crate::node::{Node, lookup};
use crate::plugins::host::PluginHost;
use crate::status;
use crate::telemetry::Instruments;
use crate::telemetry::metrics::label::{Operation, RequestOutcome};
use changes::FeedService;
use merge_review::MergeReview;
use rejoin_core::causality::document::context_of;
use rejoin_core::causality::object::Object;
use rejoin_core::limits::BATCHES_MAX;
use rejoin_core::names::BucketName;
use rejoin_security::roles::Role;
use rejoin_wire::key_value as wire;
use rejoin_wire::proto::v1 as proto;
use std::future::Future;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Semaphore;
use tonic::{Code, Status};
use view::Viewer;

/// Gets, puts, deletes, listings and batches.
#[derive(Clone)]
pub struct KvService {
    node: Arc<Node>,
    host: Arc<PluginHost>,
    /// Permits for batches.
    batches: Arc<Semaphore>,
    feeds: Arc<FeedService>,
}

impl KvService {
    pub fn new(node: Arc<Node>, host: Arc<PluginHost>, waiting_requests: usize) -> Self {
        let batches = Arc::new(Semaphore::new(BATCHES_MAX));
        Self {
            node,
            host,
            batches,
            feeds: Arc::new(FeedService::new(waiting_requests)),
        }
    }

    async fn get_one(
        &self,
        request: proto::GetRequest,
        timeout_ms: u64,
        permission: &Permission,
    ) -> Result<proto::GetResponse, Status> {
        let timer = RequestTimer::new(&request.bucket, Operation::Get);
        self.timed(timer, || self.try_get(request, timeout_ms, permission))
            .await
    }

    async fn try_get(
        &self,
        mut request: proto::GetRequest,
        timeout_ms: u64,
        permission: &Permission,
    ) -> Result<proto::GetResponse, Status> {
        let with_siblings = request.with_siblings;
        let is_raw = request.raw;
        let query = request.query.take();
        view::check_query(query.as_deref(), is_raw)?;
        let request = wire::decode_get(request).map_err(status::of_request)?;
        let key = request.key.clone();
        let begun = Instant::now();
        let reply = self.node.shards.get(request, timeout_ms).await;
        let mut reply = reply.map_err(|error| lookup::of_get(&self.node, error))?;
        if reply.siblings.len() > 1
            && let Some(check) = MergeReview::new(&self.node, key.bucket(), is_raw).map(Box::new)
        {
            let left_ms = timeout_ms.saturating_sub(begun.elapsed().as_millis() as u64);
            let reply = &mut *reply;
            let object = Box::new(Object::from_parts(&reply.context, reply.siblings.clone()));
            let shown = (&mut reply.versions, &mut reply.resolved);
            // Half, so that the siblings are still in time if the validator is not.
            Box::pin(check.apply(&self.host, &key, &object, shown, left_ms / 2)).await?;
            reply.context.documents = context_of(&object, &reply.versions).documents;
        }
        let is_query_answer = query.is_some();
        let viewer = match query {
            Some(query) => Some(Box::new(Viewer::for_query(
                &self.node,
                key.bucket(),
                query,
                permission,
            )?)),
            None if is_raw => None,
            None => Viewer::new(&self.node, key.bucket()).map(Box::new),
        };
        if let Some(viewer) = &viewer {
            let left_ms = timeout_ms.saturating_sub(begun.elapsed().as_millis() as u64);
            let reply = &mut *reply;
            // Boxed, so that plain gets have no room for it in their futures.
            Box::pin(viewer.show(
                &self.host,
                &key,
                &mut reply.versions,
                &mut reply.resolved,
                left_ms,
            ))
            .await?;
        }
        let mut got = proto::GetResponse {
            is_view: viewer.is_some(),
            is_query_answer,
            ring_hash: self.node.ring_hash(),
            ..wire::encode_get(&key, *reply, with_siblings)
        };
        if with_siblings
            && let Some(filter) = HistoryFilter::new(&self.node, permission, key.bucket().as_str())
        {
            filter.get(&mut got);
        }
        Ok(got)
    }

    async fn put_one(
        &self,
        request: proto::PutRequest,
        deadline: Deadline,
        permission: &Permission,
    ) -> Result<proto::PutResponse, Status> {
        let timer = RequestTimer::new(&request.bucket, Operation::Put);
        self.timed(timer, || {
            write::put(&self.host, request, deadline, permission)
        })
        .await
    }

    /// The view, and a context that covers it, go only to a caller who may read.
    async fn apply_one(
        &self,
        mut request: proto::ApplyRequest,
        deadline: Deadline,
        permission: &Permission,
    ) -> Result<proto::ApplyResponse, Status> {
        let may_read = permission.is_user() || permission.may(Role::Read, &request.bucket);
        request.omit_value |= !may_read;
        let timer = RequestTimer::new(&request.bucket, Operation::Apply);
        let applied = || write::apply(&self.node, request, deadline, permission);
        let mut reply = self.timed(timer, applied).await?;
        if !may_read {
            reply.warnings.clear(); // They tell the size of the state.
        }
        Ok(reply)
    }

    async fn delete_one(
        &self,
        request: proto::DeleteRequest,
        deadline: Deadline,
        permission: &Permission,
    ) -> Result<proto::DeleteResponse, Status> {
        let timer = RequestTimer::new(&request.bucket, Operation::Delete);
        self.timed(timer, || {
            write::delete(&self.node, request, deadline, permission)
        })
        .await
    }

    async fn scan_one(
        &self,
        request: proto::ScanRequest,
        deadline: Deadline,
    ) -> Result<proto::ScanResponse, Status> {
        let timer = RequestTimer::new(&request.bucket, Operation::Scan);
        self.timed(timer, || scan::page(&self.host, request, deadline))
            .await
    }

    /// Serves a request if this node serves keys, and records its outcome.
    async fn timed<R, F: Future<Output = Result<R, Status>>>(
        &self,
        timer: RequestTimer,
        serve: impl FnOnce() -> F,
    ) -> Result<R, Status> {
        let outcome = match self.check_cluster() {
            Ok(()) => serve().await,
            Err(status) => Err(status),
        };
        timer.end(&self.node, &outcome);
        outcome
    }

    /// A node outside of a cluster knows no buckets, and must not say that there are none.
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn check_cluster(&self) -> Result<(), Status> {
        match self.node.has_cluster() {
            true => lookup::check_takes_part(&self.node),
            false => Err(status::no_cluster()),
        }
    }
}

/// Records the duration and the outcome of a request in the metrics. Only the name of an existing bucket becomes a label.
struct RequestTimer {
    bucket: Option<BucketName>,
    operation: Operation,
    at: Instant,
}

impl RequestTimer {
    fn new(bucket: &str, operation: Operation) -> Self {
        Self {
            bucket: BucketName::new(bucket).ok(),
            operation,
            at: Instant::now(),
        }
    }

    /// Notes the request as answered now.
    fn end<T>(self, node: &Node, answer: &Result<T, Status>) {
        let taken = self.at.elapsed();
        let bucket = self
            .bucket
            .and_then(|name| node.membership.peek().catalog.bucket_id(&name));
        let outcome = outcome(answer.as_ref().err().map(Status::code));
        let Instruments {
            requests,
            slow_requests,
            ..
        } = &node.instruments;
        requests.on_request(bucket.as_ref(), self.operation, outcome, taken);
        slow_requests.on_request(bucket.as_ref(), self.operation, outcome, taken);
    }
}

fn outcome(code: Option<Code>) -> RequestOutcome {
    match code {
        None | Some(Code::Ok) => RequestOutcome::Ok,
        Some(Code::InvalidArgument | Code::NotFound | Code::FailedPrecondition) => {
            RequestOutcome::Refused
        }
        Some(Code::Unavailable) => RequestOutcome::Unavailable,
        Some(Code::ResourceExhausted) => RequestOutcome::Overloaded,
        Some(Code::DeadlineExceeded) => RequestOutcome::Deadline,
        Some(_) => RequestOutcome::Failed,
    }
}
