//! The gRPC calls that one client has open: unary ones, batches, streams, or those of the client library.
//!
//! A batch and a stream use the same methods. A batch is closed as soon as it is sent.
//!
//! Invariant: every operation that was sent is completed exactly once, also if its call breaks or stays silent.

use super::library;
use super::tally::{BenchReply, CallOutcome};
use super::workload::{BenchOperation, INCREMENT, SCAN_ITEMS, Workload};
use crate::arguments::bench::CallStyle;
use crate::connection::Connection;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{Stream, StreamExt as _, TryFutureExt as _};
use rejoin_client::automatic_ids;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::{batch_apply_response, batch_get_response, batch_put_response};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::StreamMap;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};
use tonic_types::StatusExt as _;

/// The error of an operation whose call ended or stayed silent without an answer to it.
const NO_ANSWER: &str = "NO_ANSWER";

/// An operation with the moment from which its latency counts.
pub struct TimedOperation {
    pub operation: BenchOperation,
    pub since: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum CallMethod {
    Get,
    Put,
    Apply,
    Scan,
    Range { items: u32 },
}

enum CallEvent {
    Item(u64, CallOutcome),
    /// With the reason why the remaining operations failed.
    End(String),
}

struct OpenCall {
    /// By their index in the call.
    pending: HashMap<u64, TimedOperation>,
    sent: u64,
    /// When it last answered, or began to owe an answer.
    heard_at: Instant,
}

/// A call that takes further operations.
struct Writable {
    call: u64,
    requests: mpsc::Sender<RequestItem>,
}

pub struct OpenCalls {
    style: CallStyle,
    depth: usize,
    bucket: String,
    calls: HashMap<u64, OpenCall>,
    events: StreamMap<u64, BoxStream<'static, CallEvent>>,
    /// By connection and method.
    writable: HashMap<(usize, CallMethod), Writable>,
    opened: u64,
    /// The library ends each by its deadline.
    library_calls: FuturesUnordered<BoxFuture<'static, (TimedOperation, CallOutcome)>>,
}

impl OpenCalls {
    pub fn new(style: CallStyle, depth: usize, bucket: String) -> Self {
        Self {
            style,
            depth,
            bucket,
            calls: HashMap::new(),
            events: StreamMap::new(),
            writable: HashMap::new(),
            opened: 0,
            library_calls: FuturesUnordered::new(),
        }
    }

    pub fn in_flight(&self) -> usize {
        let pending: usize = self.calls.values().map(|call| call.pending.len()).sum();
        pending + self.library_calls.len()
    }

    /// How many operations may be sent now.
    pub fn room(&self) -> usize {
        match (self.style, self.in_flight()) {
            (CallStyle::Batch, 1..) => 0,
            (_, in_flight) => self.depth - in_flight,
        }
    }

    pub fn send(
        &mut self,
        timed: TimedOperation,
        workload: &Workload,
        connections: &[Connection],
        place: usize,
    ) {
        let connection = &connections[place];
        let (method, item) = RequestItem::new(&timed.operation, workload);
        let id = if self.style == CallStyle::Unary {
            let event = unary(connection.clone(), self.bucket.clone(), method, item);
            self.open(stream::once(event))
        } else {
            if !self.writable.contains_key(&(place, method)) {
                let (requests, items) = mpsc::channel(self.depth);
                let call = self.open(streaming(connection, self.bucket.clone(), method, items));
                self.writable
                    .insert((place, method), Writable { call, requests });
            }
            let writable = &self.writable[&(place, method)];
            // There is room for all that is in flight. If the call has broken, its end fails the operation.
            let _ = writable.requests.try_send(item);
            writable.call
        };
        let call = self.calls.get_mut(&id).expect("a writable call is open");
        if call.pending.is_empty() {
            call.heard_at = Instant::now();
        }
        call.pending.insert(call.sent, timed);
        call.sent += 1;
    }

    pub fn send_through(
        &mut self,
        client: &rejoin_client::Client,
        timed: TimedOperation,
        workload: Arc<Workload>,
    ) {
        let bucket = client.bucket(&self.bucket);
        self.library_calls.push(Box::pin(async move {
            let outcome = library::call(&bucket, &timed.operation, &workload).await;
            (timed, outcome)
        }));
    }

    /// Ends the requests of the batches that `send` has begun.
    pub fn close_batches(&mut self) {
        if self.style == CallStyle::Batch {
            self.writable.clear();
        }
    }

    /// Waits for the next event of any call, and returns what it completes. Safe to cancel.
    pub async fn completed(&mut self) -> Vec<(TimedOperation, CallOutcome)> {
        if let Some(completed) = self.library_calls.next().await {
            return vec![completed];
        }
        match self.events.next().await {
            None => std::future::pending().await,
            Some((id, CallEvent::End(reason))) => self.end(id, &reason),
            Some((id, CallEvent::Item(index, outcome))) => {
                let call = self.calls.get_mut(&id).expect("only open calls are polled");
                call.heard_at = Instant::now();
                Vec::from_iter(call.pending.remove(&index).map(|timed| (timed, outcome)))
            }
        }
    }

    /// Gives up the calls that have owed an answer for too long.
    pub fn expired(&mut self, timeout: Duration) -> Vec<(TimedOperation, CallOutcome)> {
        let is_silent = |it: &OpenCall| !it.pending.is_empty() && it.heard_at.elapsed() > timeout;
        let silent = self.calls.iter().filter(|(_, call)| is_silent(call));
        let silent: Vec<u64> = silent.map(|(id, _)| *id).collect();
        let ended = silent.into_iter().flat_map(|id| self.end(id, NO_ANSWER));
        ended.collect()
    }

    fn open(&mut self, events: impl Stream<Item = CallEvent> + Send + 'static) -> u64 {
        self.opened += 1;
        let end = stream::once(async { CallEvent::End(NO_ANSWER.to_owned()) });
        self.events.insert(self.opened, events.chain(end).boxed());
        let call = OpenCall {
            pending: HashMap::new(),
            sent: 0,
            heard_at: Instant::now(),
        };
        self.calls.insert(self.opened, call);
        self.opened
    }

    fn end(&mut self, id: u64, reason: &str) -> Vec<(TimedOperation, CallOutcome)> {
        self.events.remove(&id);
        self.writable.retain(|_, writable| writable.call != id);
        let pending = self.calls.remove(&id).into_iter();
        let pending = pending.flat_map(|call| call.pending.into_values());
        pending.map(|it| (it, Err(reason.to_owned()))).collect()
    }
}

/// The fields in which requests differ; the key of a scan is its prefix.
#[derive(Default)]
struct RequestItem {
    key: Bytes,
    value: Bytes,
    context: Bytes,
}

impl RequestItem {
    fn new(operation: &BenchOperation, workload: &Workload) -> (CallMethod, Self) {
        let mut item = Self {
            key: workload.key_bytes(operation.key()),
            ..Self::default()
        };
        let method = match operation {
            BenchOperation::Get { .. } | BenchOperation::Refresh { .. } => CallMethod::Get,
            BenchOperation::Increment { .. } => CallMethod::Apply,
            BenchOperation::Put { value, context, .. } => {
                item.value = value.clone();
                item.context = context.clone();
                CallMethod::Put
            }
            BenchOperation::Scan { key } => {
                item.key = workload.collection_prefix(*key);
                CallMethod::Scan
            }
            BenchOperation::Range { items, .. } => CallMethod::Range { items: *items },
        };
        (method, item)
    }

    fn increment(self, bucket: String) -> proto::ApplyRequest {
        proto::ApplyRequest {
            bucket,
            key: self.key,
            operation: Bytes::from_static(INCREMENT),
            // The client libraries send one too.
            request_id: automatic_ids::make(),
            ..proto::ApplyRequest::default()
        }
    }

    fn scan(self, bucket: String) -> proto::ScanRequest {
        proto::ScanRequest {
            bucket,
            prefix: self.key,
            descending: true,
            page_size: Some(SCAN_ITEMS),
            ..proto::ScanRequest::default()
        }
    }

    fn range(self, bucket: String, items: u32) -> proto::ScanRequest {
        proto::ScanRequest {
            bucket,
            start: self.key,
            page_size: Some(items),
            ..proto::ScanRequest::default()
        }
    }

    fn get(self, bucket: String) -> proto::GetRequest {
        proto::GetRequest {
            bucket,
            key: self.key,
            ..proto::GetRequest::default()
        }
    }

    fn put(self, bucket: String) -> proto::PutRequest {
        proto::PutRequest {
            bucket,
            key: self.key,
            value: self.value,
            context: self.context,
            ..proto::PutRequest::default()
        }
    }
}

async fn unary(
    connection: Connection,
    bucket: String,
    method: CallMethod,
    item: RequestItem,
) -> CallEvent {
    let mut kv = connection.kv();
    let reply = match method {
        CallMethod::Get => {
            let reply = kv.get(connection.request(item.get(bucket))).await;
            reply.map(|reply| reply.into_inner().into())
        }
        CallMethod::Put => {
            let reply = kv.put(connection.request(item.put(bucket))).await;
            reply.map(|reply| reply.into_inner().into())
        }
        CallMethod::Apply => {
            let reply = kv.apply(connection.request(item.increment(bucket))).await;
            reply.map(|reply| reply.into_inner().into())
        }
        CallMethod::Scan => {
            let reply = kv.scan(connection.request(item.scan(bucket))).await;
            reply.map(|reply| reply.into_inner().into())
        }
        CallMethod::Range { items } => read_range(&connection, item.range(bucket, items)).await,
    };
    CallEvent::Item(0, reply.map_err(|status| reason_of(&status)))
}

/// Reads as many items as the first page asks for, because a page may end early.
async fn read_range(
    connection: &Connection,
    mut request: proto::ScanRequest,
) -> Result<BenchReply, Status> {
    let wanted = request.page_size() as usize;
    let mut items = 0;
    loop {
        let page = connection
            .kv()
            .scan(connection.request(request.clone()))
            .await?
            .into_inner();
        items += page.items.len();
        if items >= wanted || page.next_page_token.is_empty() {
            return Ok(BenchReply {
                versions: items,
                ..page.into()
            });
        }
        request.page_size = Some((wanted - items) as u32);
        request.page_token = page.next_page_token;
    }
}

fn streaming(
    connection: &Connection,
    bucket: String,
    method: CallMethod,
    items: mpsc::Receiver<RequestItem>,
) -> BoxStream<'static, CallEvent> {
    let (mut kv, items) = (connection.kv(), ReceiverStream::new(items));
    match method {
        CallMethod::Get => {
            let requests = items.map(move |item| item.get(bucket.clone()));
            events(async move { kv.batch_get(requests).await })
        }
        CallMethod::Put => {
            let requests = items.map(move |item| item.put(bucket.clone()));
            events(async move { kv.batch_put(requests).await })
        }
        CallMethod::Apply => {
            let requests = items.map(move |item| item.increment(bucket.clone()));
            events(async move { kv.batch_apply(requests).await })
        }
        CallMethod::Scan | CallMethod::Range { .. } => unreachable!("scans have no streamed form"),
    }
}

fn events<R: Into<CallEvent> + 'static>(
    call: impl Future<Output = Result<Response<tonic::Streaming<R>>, Status>> + Send + 'static,
) -> BoxStream<'static, CallEvent> {
    let replies = call.map_ok(Response::into_inner).try_flatten_stream();
    let event = |reply: Result<R, Status>| match reply {
        Ok(reply) => reply.into(),
        Err(status) => CallEvent::End(reason_of(&status)),
    };
    replies.map(event).boxed()
}

/// A node's reason, or else the gRPC code.
fn reason_of(status: &Status) -> String {
    let info = status.get_details_error_info();
    info.map_or_else(|| format!("{:?}", status.code()), |info| info.reason)
}

impl From<proto::GetResponse> for BenchReply {
    fn from(reply: proto::GetResponse) -> Self {
        let resolution = reply.resolved.map(|resolved| resolved.resolution());
        Self {
            context: reply.context,
            versions: reply.values.len(),
            is_merged: resolution == Some(proto::Resolution::Merged),
        }
    }
}

impl From<proto::PutResponse> for BenchReply {
    fn from(reply: proto::PutResponse) -> Self {
        let resolution = reply.resolved.map(|resolved| resolved.resolution());
        Self {
            context: reply.context,
            versions: reply.siblings as usize,
            is_merged: resolution == Some(proto::Resolution::Merged),
        }
    }
}

impl From<proto::ApplyResponse> for BenchReply {
    fn from(reply: proto::ApplyResponse) -> Self {
        Self {
            context: reply.context,
            versions: 1,
            is_merged: false,
        }
    }
}

impl From<proto::ScanResponse> for BenchReply {
    fn from(reply: proto::ScanResponse) -> Self {
        Self {
            context: Bytes::new(),
            versions: reply.items.len(),
            is_merged: false,
        }
    }
}

impl From<proto::BatchApplyResponse> for CallEvent {
    fn from(reply: proto::BatchApplyResponse) -> Self {
        let outcome = match reply.outcome {
            Some(batch_apply_response::Outcome::Response(reply)) => Ok(reply.into()),
            Some(batch_apply_response::Outcome::Error(error)) => Err(error.reason),
            None => Err(NO_ANSWER.to_owned()),
        };
        Self::Item(reply.index, outcome)
    }
}

impl From<proto::BatchGetResponse> for CallEvent {
    fn from(reply: proto::BatchGetResponse) -> Self {
        let outcome = match reply.outcome {
            Some(batch_get_response::Outcome::Response(reply)) => Ok(reply.into()),
            Some(batch_get_response::Outcome::Error(error)) => Err(error.reason),
            None => Err(NO_ANSWER.to_owned()),
        };
        Self::Item(reply.index, outcome)
    }
}

impl From<proto::BatchPutResponse> for CallEvent {
    fn from(reply: proto::BatchPutResponse) -> Self {
        let outcome = match reply.outcome {
            Some(batch_put_response::Outcome::Response(reply)) => Ok(reply.into()),
            Some(batch_put_response::Outcome::Error(error)) => Err(error.reason),
            None => Err(NO_ANSWER.to_owned()),
        };
        Self::Item(reply.index, outcome)
    }
}
