//! What both ends of a stream of pipelined calls must agree on: the methods, and the size of a call.
//!
//! Invariant: a request has the same path, and so the same access rule, in its unary and its pipelined form.

use crate::proto::v1::{self as proto, PipelineCall, PipelineMethod};
use prost::Message;
use rejoin_core::limits::pipeline::PIPELINE_CALL_OVERHEAD_BYTES;

/// The request of a unary method that can be pipelined.
pub trait UnaryRequest: Message + Default + Clone + 'static {
    type Response: Message + Default + 'static;
    const METHOD: PipelineMethod;
    const PATH: &'static str;
}

macro_rules! unary_request {
    ($method:ident, $request:ident, $response:ident) => {
        impl UnaryRequest for proto::$request {
            type Response = proto::$response;
            const METHOD: PipelineMethod = PipelineMethod::$method;
            const PATH: &'static str = concat!("/rejoin.v1.Kv/", stringify!($method));
        }
    };
}

unary_request!(Get, GetRequest, GetResponse);
unary_request!(Put, PutRequest, PutResponse);
unary_request!(Apply, ApplyRequest, ApplyResponse);
unary_request!(Delete, DeleteRequest, DeleteResponse);
unary_request!(Scan, ScanRequest, ScanResponse);

/// The size of a call, as the limits in `PipelineReady` count it.
pub fn call_bytes(call: &PipelineCall) -> usize {
    let headers = call.headers.iter();
    let header_bytes: usize = headers
        .map(|header| header.name.len() + header.value.len())
        .sum();
    call.request.len() + header_bytes + PIPELINE_CALL_OVERHEAD_BYTES
}
