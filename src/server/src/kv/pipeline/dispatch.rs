//! Runs one pipelined call as the unary request that it stands for.
//!
//! Invariant: a call reaches `Kv` only through `guarded`, so authorization, audit and tracing have one implementation.

use crate::admission::authorization::guarded;
use crate::admission::budget::{ConnectionBudget, Reservation};
use crate::admission::deadline::Deadline;
use crate::admission::permission::Permission;
use crate::admission::request_trace::{request_id, say_name};
use crate::admission::rules::rule;
use crate::kv::KvService;
use crate::kv::unary::{self, Call, Method};
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use http::{HeaderMap, HeaderValue};
use prost::Message;
use rejoin_wire::proto::v1::{
    self as proto, PipelineCall, PipelineError, PipelineHeader, PipelineMethod, PipelineReply,
};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tonic::Status;
use tonic::metadata::MetadataMap;

/// The metadata that a call may have.
const HEADERS: [&str; 4] = ["x-request-id", "rejoin-trace", "traceparent", "tracestate"];

/// The whole reply to a call, and its bytes in the connection's budget.
pub type ReservedReply = (PipelineReply, Reservation);

/// What the calls of one stream share.
pub struct Dispatcher {
    kv: KvService,
    /// That of the stream, which names the caller.
    permission: Permission,
    budget: Arc<ConnectionBudget>,
}

impl Dispatcher {
    pub fn new(kv: KvService, permission: Permission, budget: Arc<ConnectionBudget>) -> Self {
        Self {
            kv,
            permission,
            budget,
        }
    }

    /// Counts the calls of a message that have started.
    pub fn on_started(&self, calls: u64) {
        let instruments = &self.kv.node.instruments;
        instruments.pipelined_calls.fetch_add(calls, Relaxed);
    }

    /// Answers a call whose deadline counts from `ready_at`.
    pub fn answer(&self, call: PipelineCall, ready_at: Instant) -> BoxFuture<'_, ReservedReply> {
        match call.method() {
            PipelineMethod::Get => self.run::<proto::GetRequest>(call, ready_at).boxed(),
            PipelineMethod::Put => self.run::<proto::PutRequest>(call, ready_at).boxed(),
            PipelineMethod::Apply => self.run::<proto::ApplyRequest>(call, ready_at).boxed(),
            PipelineMethod::Delete => self.run::<proto::DeleteRequest>(call, ready_at).boxed(),
            PipelineMethod::Scan => self.run::<proto::ScanRequest>(call, ready_at).boxed(),
            PipelineMethod::Unspecified => {
                ready(self.failed(call.id, &status::no_such_method())).boxed()
            }
        }
    }

    async fn run<Q: Method>(&self, call: PipelineCall, ready_at: Instant) -> ReservedReply {
        let id = call.id;
        let has_headers = !call.headers.is_empty();
        let metadata = MetadataMap::from_headers(request_headers(&call.headers));
        let permission = &Permission {
            client: Arc::clone(&self.permission.client),
            rule: rule(Q::PATH),
            request: request_id(metadata.as_ref()),
        };
        let serve = |call| unary::serve(&self.kv, permission, call);
        let outcome = match decode::<Q>(call, &metadata, ready_at) {
            Ok(call) => guarded(permission, call, serve).await,
            Err(status) => Err(status),
        };
        let answer = outcome.and_then(|mut response| {
            let reservation = unary::reserve::<Q>(response.get_ref(), &self.budget)?;
            let mut reply = PipelineReply {
                id,
                response: response.get_ref().encode_to_vec().into(),
                ..PipelineReply::default()
            };
            if !has_headers {
                return Ok((reply, reservation));
            }
            say_name(response.metadata_mut(), &permission.request);
            reply.headers = reply_headers(response.metadata());
            Ok(self.reserved(reply))
        });
        answer.unwrap_or_else(|mut status| {
            say_name(status.metadata_mut(), &permission.request);
            self.failed(id, &status)
        })
    }

    fn failed(&self, id: u64, status: &Status) -> ReservedReply {
        self.reserved(PipelineReply {
            id,
            headers: reply_headers(status.metadata()),
            error: Some(PipelineError {
                code: status.code().into(),
                message: status.message().to_owned(),
                details: Bytes::copy_from_slice(status.details()),
            }),
            ..PipelineReply::default()
        })
    }

    fn reserved(&self, reply: PipelineReply) -> ReservedReply {
        let reservation = self.budget.reserve(reply.encoded_len());
        (reply, reservation)
    }
}

fn decode<Q: Method>(
    call: PipelineCall,
    metadata: &MetadataMap,
    ready_at: Instant,
) -> Result<Call<'_, Q>, Status> {
    let deadline = Deadline::within(time_left(call.deadline_ms, ready_at)?);
    // From a slice, which copies: a key that is kept must not keep the buffer of a whole message.
    let message =
        Q::decode(&call.request[..]).map_err(|error| status::invalid(Reason::BadMessage, error))?;
    Ok(Call {
        message,
        metadata,
        deadline,
    })
}

fn time_left(deadline_ms: u64, ready_at: Instant) -> Result<Duration, Status> {
    if deadline_ms == 0 {
        let error = "the call has no deadline; set `deadline_ms`, counted from `ready`";
        return Err(status::invalid(Reason::BadDeadline, error));
    }
    let left = Duration::from_millis(deadline_ms).saturating_sub(ready_at.elapsed());
    if left.as_millis() == 0 {
        let error = "the deadline passed before the call began";
        return Err(status::expired(error, Some(Outcome::NotStored)));
    }
    Ok(left)
}

fn request_headers(given: &[PipelineHeader]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for header in given {
        if let Some(name) = HEADERS.into_iter().find(|name| *name == header.name)
            && let Ok(value) = HeaderValue::from_str(&header.value)
        {
            headers.insert(name, value);
        }
    }
    headers
}

fn reply_headers(metadata: &MetadataMap) -> Vec<PipelineHeader> {
    let headers = metadata.as_ref().iter().filter_map(|(name, value)| {
        Some(PipelineHeader {
            name: name.as_str().to_owned(),
            value: value.to_str().ok()?.to_owned(),
        })
    });
    headers.collect()
}
