//! The HTTP headers that become gRPC metadata, and the reverse.
//!
//! Invariant: only listed headers pass, so an HTTP client cannot set what a service trusts.

use crate::reason::Reason;
use crate::status;
use http::header::{self, HeaderMap, HeaderValue};
use rejoin_system::units::parse_duration;
use std::time::Duration;
use tonic::Status;

/// The headers of a request that mean the same in gRPC.
pub const PASSED_IN: [&str; 5] = [
    "authorization",
    "rejoin-trace",
    "traceparent",
    "tracestate",
    "x-request-id",
];
/// The same for a response.
const PASSED_OUT: [&str; 2] = ["rejoin-trace", "x-request-id"];
/// The request's deadline, as a duration.
pub const TIMEOUT: &str = "rejoin-timeout";
/// gRPC writes a timeout with at most eight digits.
const TIMEOUT_MAX: Duration = Duration::from_millis(99_999_999);

/// The headers of the gRPC call for an HTTP request.
pub fn passed_in(asked: &HeaderMap) -> Result<HeaderMap, Status> {
    let mut headers = only(asked, &PASSED_IN);
    headers.insert(header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
    if let Some(timeout) = timeout_of(asked)? {
        set_timeout(&mut headers, timeout);
    }
    Ok(headers)
}

/// The metadata of a gRPC answer or status that an HTTP response repeats.
pub fn passed_out(headers: &HeaderMap) -> HeaderMap {
    only(headers, &PASSED_OUT)
}

fn only(headers: &HeaderMap, names: &[&str]) -> HeaderMap {
    let headers = headers.iter();
    let kept = headers.filter(|(name, _)| names.contains(&name.as_str()));
    kept.map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// The timeout that a request asks for.
pub fn timeout_of(asked: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(header) = asked.get(TIMEOUT) else {
        return Ok(None);
    };
    let timeout = parse_duration(&String::from_utf8_lossy(header.as_bytes()));
    let timeout = timeout.map_err(|error| status::invalid(Reason::BadDeadline, error))?;
    Ok(Some(timeout.min(TIMEOUT_MAX)))
}

/// Sets the timeout of a gRPC call.
pub fn set_timeout(headers: &mut HeaderMap, timeout: Duration) {
    let value = HeaderValue::try_from(format!("{}m", timeout.as_millis()));
    headers.insert("grpc-timeout", value.expect("digits and a letter"));
}
