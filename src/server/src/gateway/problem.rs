//! Errors of the HTTP API: a gRPC status as `application/problem+json` (RFC 9457).
//!
//! Invariant: reason, outcome and text are those that a gRPC client gets for the same request.

use super::metadata::passed_out;
use crate::reason::{Outcome, Reason};
use crate::status;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{self, HeaderMap, HeaderValue};
use rejoin_wire::proto::v1::ItemError;
use rejoin_wire::retry_hint::RetryHint;
use serde::Serialize;
use std::collections::BTreeMap;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;
use utoipa::ToSchema;

pub const PROBLEM_JSON: &str = "application/problem+json";

/// Why a request failed.
#[derive(Debug, Serialize, ToSchema)]
pub struct Problem(#[schema(inline)] Box<Members>);

// Boxed, because every handler returns a `Result` that has room for them.
#[derive(Debug, Serialize, ToSchema)]
struct Members {
    /// `urn:rejoin:error:` and the reason.
    r#type: String,
    /// The name of the HTTP status.
    title: &'static str,
    status: u16,
    /// What happened and what to do, for people.
    detail: String,
    /// The gRPC code, as in `NotFound`.
    code: String,
    /// A stable name for programs, as in `NO_SUCH_BUCKET`.
    reason: String,
    /// `not-stored`: the request changed nothing. `unknown`: the write may be stored; read before you write again.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<String>,
    /// Whether the same request can succeed: `elsewhere` at another node, `later`, or `no`. The outcome says whether to repeat a write.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry: Option<String>,
    /// Further facts, depending on the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
    #[serde(skip)]
    headers: HeaderMap,
}

impl Problem {
    /// Adds headers to the response.
    pub fn with(mut self, headers: HeaderMap) -> Self {
        self.0.headers.extend(headers);
        self
    }

    /// Whether the write may be stored.
    pub fn is_unknown(&self) -> bool {
        self.0.outcome.as_deref() == Some(Outcome::Unknown.as_str())
    }

    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.0.status).expect("it was a status")
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        let info = status.get_details_error_info();
        let mut problem = Self::from(status::of_item(&status));
        problem.0.metadata = info.into_iter().flat_map(|info| info.metadata).collect();
        problem.0.metadata.remove("outcome");
        problem.0.metadata.remove(RetryHint::METADATA);
        problem.with(passed_out(status.metadata().as_ref()))
    }
}

impl From<ItemError> for Problem {
    fn from(error: ItemError) -> Self {
        let code = Code::from(error.code);
        let mut status = http_status(code, &error.reason);
        if error.outcome == Outcome::Unknown.as_str() {
            status = without_retry(status);
        }
        Self(Box::new(Members {
            r#type: format!("urn:rejoin:error:{}", error.reason),
            title: status.canonical_reason().unwrap_or_default(),
            status: status.as_u16(),
            detail: error.message,
            code: format!("{code:?}"),
            reason: error.reason,
            outcome: Some(error.outcome).filter(|outcome| !outcome.is_empty()),
            retry: Some(error.retry).filter(|retry| !retry.is_empty()),
            metadata: BTreeMap::new(),
            headers: HeaderMap::new(),
        }))
    }
}

impl IntoResponse for Problem {
    fn into_response(mut self) -> Response {
        let status = self.status();
        let mut headers = std::mem::take(&mut self.0.headers);
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        (status, headers, super::json::respond(PROBLEM_JSON, &self)).into_response()
    }
}

/// Whether the status comes with `Retry-After`, upon which HTTP libraries repeat a request by themselves.
pub fn invites_retry(status: StatusCode) -> bool {
    status == StatusCode::TOO_MANY_REQUESTS || status == StatusCode::SERVICE_UNAVAILABLE
}

/// The status for a request that may have written something, and so could count twice.
pub fn without_retry(status: StatusCode) -> StatusCode {
    if invites_retry(status) {
        StatusCode::GATEWAY_TIMEOUT
    } else {
        status
    }
}

fn http_status(code: Code, reason: &str) -> StatusCode {
    match (code, Reason::from_name(reason)) {
        (_, Some(Reason::ConditionFailed)) => StatusCode::PRECONDITION_FAILED,
        (_, Some(Reason::RefusedByValidator | Reason::RequestIdReused | Reason::TokenReused)) => {
            StatusCode::UNPROCESSABLE_ENTITY
        }
        (_, Some(Reason::DiskFull)) => StatusCode::INSUFFICIENT_STORAGE,
        (_, Some(Reason::ObjectTooLarge | Reason::KeyFull)) => StatusCode::CONFLICT,
        (_, Some(Reason::WrongHttpMethod)) => StatusCode::METHOD_NOT_ALLOWED,
        (_, Some(Reason::LengthRequired)) => StatusCode::LENGTH_REQUIRED,
        (_, Some(Reason::UnsupportedBody)) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        (Code::InvalidArgument, _) => StatusCode::BAD_REQUEST,
        (Code::Unauthenticated, _) => StatusCode::UNAUTHORIZED,
        (Code::PermissionDenied, _) => StatusCode::FORBIDDEN,
        (Code::NotFound | Code::Unimplemented, _) => StatusCode::NOT_FOUND,
        (Code::Cancelled, _) => StatusCode::REQUEST_TIMEOUT,
        (Code::AlreadyExists | Code::Aborted | Code::FailedPrecondition, _) => StatusCode::CONFLICT,
        (Code::OutOfRange, _) => StatusCode::PAYLOAD_TOO_LARGE,
        (Code::ResourceExhausted, _) => StatusCode::TOO_MANY_REQUESTS,
        (Code::Unavailable, _) => StatusCode::SERVICE_UNAVAILABLE,
        (Code::DeadlineExceeded, _) => StatusCode::GATEWAY_TIMEOUT,
        (Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss, _) => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}

pub fn no_such_path() -> Problem {
    let error = "this node has no such path; /v1/openapi.json describes its API, and /console/ is its console";
    status::missing(Reason::NoSuchPath, error).into()
}

pub fn wrong_method() -> Problem {
    let error =
        "this path does not take that HTTP method; the header Allow lists those that it takes";
    status::invalid(Reason::WrongHttpMethod, error).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::coordinator::request::PutError;

    #[test]
    fn shortage_invites_a_retry_only_if_nothing_was_stored() {
        let status = |error| {
            let status = status::of_put(error);
            (status.code(), Problem::from(status).status())
        };
        let unknown = PutError::Unheard {
            reason: "the coordinator is gone".to_owned(),
        };
        assert_eq!(
            status(unknown),
            (Code::DeadlineExceeded, StatusCode::GATEWAY_TIMEOUT)
        );
        let not_stored = PutError::NotStored("too few replicas".to_owned());
        assert_eq!(
            status(not_stored),
            (Code::Unavailable, StatusCode::SERVICE_UNAVAILABLE)
        );
    }
}
