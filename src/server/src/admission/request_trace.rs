//! Gives a request an id, traces it if its client asks, and logs how it ended.
//!
//! `x-request-id` is taken from the client or generated; `rejoin-trace: 1` asks for the steps, which come back as `rejoin-trace`
//! metadata, one entry each, with both responses and errors.
//!
//! Invariant: what a client sends as metadata is bounded and printable before it is logged or sent back.

use crate::telemetry::request_span;
use crate::telemetry::traces::{Trace, TraceStep};
use http::HeaderMap;
use rejoin_core::limits::operations::{REQUEST_ID_BYTES_MAX, TRACE_STEP_BYTES_MAX};
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Instant;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Response, Status};
use tracing::Level;

/// The header that carries the request id.
const REQUEST_ID: &str = "x-request-id";
const TRACE: &str = "rejoin-trace";

/// Serves a request under its id. The future is borrowed, because each layer that owned it would add a copy to its own.
pub async fn traced<T>(
    operation: &'static str,
    id: &Arc<str>,
    metadata: &MetadataMap,
    request: Pin<&mut impl Future<Output = Result<T, Status>>>,
) -> Result<Response<T>, Status> {
    let wants_trace = metadata.get(TRACE).is_some_and(|value| value == "1");
    // A sampled request has a trace already.
    let trace = wants_trace.then(|| Trace::current().unwrap_or_else(Trace::begin));
    let begun = tracing::enabled!(Level::DEBUG).then(Instant::now);
    let served = pin!(async {
        let outcome = match &trace {
            Some(trace) => trace.clone().scope(request).await,
            None => request.await,
        };
        if let Some(begun) = begun {
            let ms = begun.elapsed().as_millis() as u64;
            let code = outcome.as_ref().err().map(Status::code);
            request_span::current().in_scope(|| tracing::debug!(ms, ?code, "answered"));
        }
        outcome
    });
    let outcome = request_span::scope(Arc::clone(id), operation, served).await;
    let steps = trace.as_deref().map(Trace::steps).unwrap_or_default();
    match outcome {
        Ok(answer) => {
            let mut response = Response::new(answer);
            add_steps(response.metadata_mut(), &steps);
            Ok(response)
        }
        Err(mut status) => {
            add_steps(status.metadata_mut(), &steps);
            Err(status)
        }
    }
}

/// The client's request id if it is valid, otherwise a new one.
pub fn request_id(headers: &HeaderMap) -> Arc<str> {
    let is_good = |id: &&str| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte);
        (1..=REQUEST_ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(allowed)
    };
    let given = headers.get(REQUEST_ID).and_then(|id| id.to_str().ok());
    if let Some(id) = given.filter(is_good) {
        return id.into();
    }
    let mut digits = [0; 16];
    hex::encode_to_slice(rand::random::<u64>().to_be_bytes(), &mut digits)
        .expect("two digits for each byte");
    str::from_utf8(&digits).expect("digits are text").into()
}

/// Returns the request id to the client.
pub fn say_name(metadata: &mut MetadataMap, id: &str) {
    if let Ok(mut id) = id.parse::<AsciiMetadataValue>() {
        // Keeps it out of HPACK's table, where each new id would be compared with all earlier ones.
        id.set_sensitive(true);
        metadata.insert(REQUEST_ID, id);
    }
}

fn add_steps(metadata: &mut MetadataMap, steps: &[TraceStep]) {
    for step in steps {
        let step = step.to_string();
        let printable = step
            .chars()
            .map(|c| if c.is_ascii_graphic() { c } else { ' ' });
        let step: String = printable.take(TRACE_STEP_BYTES_MAX).collect();
        if let Ok(step) = step.parse::<AsciiMetadataValue>() {
            metadata.append(TRACE, step);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(id: &'static str) -> String {
        let mut metadata = MetadataMap::new();
        metadata.insert(REQUEST_ID, AsciiMetadataValue::from_static(id));
        request_id(metadata.as_ref()).to_string()
    }

    #[test]
    fn a_good_request_id_is_kept_and_any_other_is_replaced() {
        assert_eq!(named("cart-7.a:b/c_d"), "cart-7.a:b/c_d");
        for bad in ["", "two words", "a\"b", "{}"] {
            assert_eq!(named(bad).len(), 16, "{bad:?}");
        }
        let long = "a".repeat(REQUEST_ID_BYTES_MAX + 1);
        assert_eq!(named(long.leak()).len(), 16);
        assert_ne!(request_id(&HeaderMap::new()), request_id(&HeaderMap::new()));
    }
}
