//! Runs one pipelined call as the unary request that it stands for.
//!
//! Invariant: a call reaches `Kv` only through `Guarded`, so authorization, audit, tracing and metrics have one implementation.

use crate::admission::authorization::Guarded;
use crate::admission::budget::ConnectionBudget;
use crate::admission::permission::Permission;
use crate::admission::request_trace::{name_request, say_name};
use crate::admission::rules::rule;
use crate::kv::KvService;
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::Bytes;
use http::{Extensions, HeaderMap, HeaderValue};
use prost::Message;
use rejoin_core::limits::DEADLINE_MAX_MS;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1::kv_server::Kv as _;
use rejoin_wire::proto::v1::{
    PipelineCall, PipelineError, PipelineHeader, PipelineMethod, PipelineReply,
};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// The metadata that a call may have.
const HEADERS: [&str; 4] = ["x-request-id", "rejoin-trace", "traceparent", "tracestate"];

/// What the calls of one stream share.
pub struct Dispatcher {
    kv: Guarded<KvService>,
    /// That of the stream, which names the caller.
    permission: Permission,
    budget: Arc<ConnectionBudget>,
}

impl Dispatcher {
    pub fn new(kv: KvService, permission: Permission, budget: Arc<ConnectionBudget>) -> Self {
        Self {
            kv: Guarded(kv),
            permission,
            budget,
        }
    }

    /// The whole reply to a call whose deadline counts from `ready_at`.
    pub async fn answer(&self, call: PipelineCall, ready_at: Instant) -> PipelineReply {
        let mut reply = PipelineReply {
            id: call.id,
            ..PipelineReply::default()
        };
        let has_headers = !call.headers.is_empty();
        let kv = &self.kv;
        kv.0.node.instruments.pipelined_calls.fetch_add(1, Relaxed);
        let outcome = match call.method() {
            PipelineMethod::Get => self.serve(call, ready_at, |get| kv.get(get)).await,
            PipelineMethod::Put => self.serve(call, ready_at, |put| kv.put(put)).await,
            PipelineMethod::Apply => self.serve(call, ready_at, |apply| kv.apply(apply)).await,
            PipelineMethod::Delete => self.serve(call, ready_at, |delete| kv.delete(delete)).await,
            PipelineMethod::Scan => self.serve(call, ready_at, |scan| kv.scan(scan)).await,
            PipelineMethod::Unspecified => Err(status::no_such_method()),
        };
        match outcome {
            Ok(response) => {
                if has_headers {
                    reply.headers = reply_headers(response.metadata());
                }
                reply.response = response.into_inner();
            }
            Err(status) => {
                reply.headers = reply_headers(status.metadata());
                reply.error = Some(PipelineError {
                    code: status.code().into(),
                    message: status.message().to_owned(),
                    details: Bytes::copy_from_slice(status.details()),
                });
            }
        }
        reply
    }

    async fn serve<Q: UnaryRequest, F: Future<Output = Result<Response<Q::Response>, Status>>>(
        &self,
        call: PipelineCall,
        ready_at: Instant,
        method: impl FnOnce(Request<Q>) -> F,
    ) -> Result<Response<Bytes>, Status> {
        let response = method(self.request(call, ready_at)?).await?;
        Ok(response.map(|message| message.encode_to_vec().into()))
    }

    /// The request as the listener's layers would have passed it on.
    fn request<Q: UnaryRequest>(
        &self,
        call: PipelineCall,
        ready_at: Instant,
    ) -> Result<Request<Q>, Status> {
        let mut headers = request_headers(&call.headers);
        let id = name_request(&mut headers);
        let named = |mut status: Status| {
            say_name(status.metadata_mut(), &id);
            status
        };
        let timeout = time_left(call.deadline_ms, ready_at).map_err(named)?;
        // From a slice, which copies: a key that is kept must not keep the buffer of a whole message.
        let message = Q::decode(&call.request[..])
            .map_err(|error| named(status::invalid(Reason::BadMessage, error)))?;
        let mut extensions = Extensions::new();
        extensions.insert(Arc::clone(&self.budget));
        extensions.insert(Permission {
            rule: rule(Q::PATH),
            request: id.into(),
            ..self.permission.clone()
        });
        let metadata = MetadataMap::from_headers(headers);
        let mut request = Request::from_parts(metadata, extensions, message);
        request.set_timeout(timeout);
        Ok(request)
    }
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
    Ok(left.min(Duration::from_millis(DEADLINE_MAX_MS)))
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
