//! Refuses a request with a part that its operation does not use: a query parameter, a guard or a body.
//!
//! Its sender expects an effect. A batch with an `Idempotency-Key` would count twice, and a delete with its context in the body
//! would remove every value.
//!
//! Invariant: what an operation uses is read from its OpenAPI description, so the two cannot disagree.

use super::call::Backend;
use super::headers::IDEMPOTENCY_KEY;
use super::metadata::{PASSED_IN, TIMEOUT};
use super::problem::Problem;
use crate::reason::Reason;
use crate::status;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::MethodRouter;
use http::Method;
use http_body::Body as _;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use std::sync::Arc;
use tonic::Status;
use utoipa_axum::router::UtoipaMethodRouter;

/// Headers whose sender expects an effect on any request, besides those that begin with `rejoin-`.
const GUARDS: [&str; 3] = ["if-match", "if-unmodified-since", "x-http-method-override"];

/// Those that cannot change the result of a `GET`. Some HTTP libraries add them to every request.
const GUARDS_OF_WRITES: [&str; 9] = [
    "content-digest",
    "content-disposition",
    "content-language",
    "content-md5",
    "digest",
    IDEMPOTENCY_KEY,
    "if-none-match",
    "repr-digest",
    "x-idempotency-key",
];

/// Adds the check to the operations of one path.
pub fn refusing(
    (schemas, paths, router): UtoipaMethodRouter<Backend>,
) -> UtoipaMethodRouter<Backend> {
    let item = paths.paths.values().next().map(|item| json!(item));
    (
        schemas,
        paths,
        refusing_for(item.unwrap_or_default(), router),
    )
}

/// The same for operations that are described by an OpenAPI path item.
pub fn refusing_for(item: Value, router: MethodRouter<Backend>) -> MethodRouter<Backend> {
    router.route_layer(from_fn_with_state(Arc::new(item), check))
}

async fn check(
    State(item): State<Arc<Value>>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let method = if request.method() == Method::HEAD {
        "get".to_owned()
    } else {
        request.method().as_str().to_ascii_lowercase()
    };
    let operation = &item[method];
    check_query(operation, &request)?;
    check_headers(operation, &request)?;
    let has_body = !request.method().is_safe() && request.body().size_hint().lower() > 0;
    if has_body && operation["requestBody"].is_null() {
        let error = "this request takes no body; send options in the query, and a context in the header Rejoin-Context";
        return Err(status::invalid(Reason::UnsupportedBody, error).into());
    }
    Ok(next.run(request).await)
}

fn check_query(operation: &Value, request: &Request) -> Result<(), Status> {
    for pair in request.uri().query().unwrap_or_default().split('&') {
        let name = pair.split('=').next().unwrap_or_default();
        let name = percent_decode_str(name).decode_utf8_lossy();
        if !name.is_empty() && !parameters(operation, "query").any(|known| known == name) {
            let known = Vec::from_iter(parameters(operation, "query")).join(", ");
            let remedy = if known.is_empty() {
                "its options, if any, belong in the body".to_owned()
            } else {
                format!("it takes {known}")
            };
            let error = format!("this request has no query parameter `{name:.64}`; {remedy}");
            return Err(status::invalid(Reason::BadQuery, error));
        }
    }
    Ok(())
}

fn check_headers(operation: &Value, request: &Request) -> Result<(), Status> {
    let is_read = request.method().is_safe();
    for (name, value) in request.headers() {
        let name = name.as_str();
        let is_guard = name.starts_with("rejoin-")
            || GUARDS.contains(&name)
            || (!is_read && GUARDS_OF_WRITES.contains(&name));
        if !is_guard {
            continue;
        }
        let is_used = name == TIMEOUT
            || PASSED_IN.contains(&name)
            || parameters(operation, "header").any(|known| known.eq_ignore_ascii_case(name));
        let error = if !is_used {
            let remedy = remedy(name, request.uri().path());
            format!("the header `{name:.64}` would have no effect on this request; {remedy}")
        } else if request.headers()[name] != value && !name.starts_with("if-") {
            format!("the header `{name}` has two different values; send it once")
        } else {
            continue;
        };
        return Err(status::invalid(Reason::BadHeader, error));
    }
    Ok(())
}

/// The names of an operation's parameters in the query or in the headers.
fn parameters<'a>(operation: &'a Value, location: &'a str) -> impl Iterator<Item = &'a str> {
    let all = operation["parameters"].as_array().into_iter().flatten();
    all.filter(move |parameter| parameter["in"] == location)
        .filter_map(|parameter| parameter["name"].as_str())
}

fn remedy(header: &str, path: &str) -> &'static str {
    let is_batch = path.split('/').nth(4) == Some("batch");
    match header {
        IDEMPOTENCY_KEY if is_batch => "give each line that writes a `request_id` instead",
        IDEMPOTENCY_KEY => {
            "remove it. A delete is safe to repeat if it has a context, and the methods under /v1/rpc take `request_id` in the body"
        }
        "x-idempotency-key" if !is_batch => "the header of a request id is Idempotency-Key",
        "content-disposition" | "content-language" => "store it in Rejoin-Metadata instead",
        _ if is_batch => "put the options of a batch into each of its lines",
        _ => "remove it; /v1/openapi.json lists the headers of each request",
    }
}
