//! Warns of the parts of a request that its operation does not use: query parameters, headers and a body.
//!
//! A warning and not an error, because programs and proxies add such parts and expect them to be harmless. Operations that
//! take options of their own refuse unknown query parameters before this matters.
//!
//! Invariant: what an operation uses is read from its OpenAPI description, so the two cannot disagree.

use super::call::Backend;
use super::headers::{IDEMPOTENCY_KEY, add_warnings};
use super::metadata::{PASSED_IN, TIMEOUT};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::MethodRouter;
use http::{Method, StatusCode};
use http_body::Body as _;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use std::sync::Arc;
use utoipa_axum::router::UtoipaMethodRouter;

/// Headers whose sender expects an effect, besides those that begin with `rejoin-`.
const EXPECTING_EFFECT: [&str; 12] = [
    "content-digest",
    "content-disposition",
    "content-language",
    "content-md5",
    "digest",
    IDEMPOTENCY_KEY,
    "if-match",
    "if-none-match",
    "if-unmodified-since",
    "last-event-id",
    "repr-digest",
    "x-http-method-override",
];

/// Adds the warnings to the operations of one path.
pub fn warning(
    (schemas, paths, router): UtoipaMethodRouter<Backend>,
) -> UtoipaMethodRouter<Backend> {
    let item = paths.paths.values().next().map(|item| json!(item));
    (
        schemas,
        paths,
        warning_for(item.unwrap_or_default(), router),
    )
}

/// The same for operations that are described by an OpenAPI path item.
pub fn warning_for(item: Value, router: MethodRouter<Backend>) -> MethodRouter<Backend> {
    router.route_layer(from_fn_with_state(Arc::new(item), warn))
}

async fn warn(State(item): State<Arc<Value>>, request: Request, next: Next) -> Response {
    let method = if request.method() == Method::HEAD {
        "get".to_owned()
    } else {
        request.method().as_str().to_ascii_lowercase()
    };
    let warnings = warnings(&item[method], &request);
    let mut response = next.run(request).await;
    if response.status() != StatusCode::BAD_REQUEST {
        add_warnings(response.headers_mut(), &warnings);
    }
    response
}

fn warnings(operation: &Value, request: &Request) -> Vec<String> {
    let takes = |location: &str, name: &str| {
        let mut parameters = operation["parameters"].as_array().into_iter().flatten();
        parameters.any(|parameter| {
            let known = parameter["name"].as_str().unwrap_or_default();
            let is_header = location == "header" && known.eq_ignore_ascii_case(name);
            parameter["in"] == location && (known == name || is_header)
        })
    };
    let mut warnings = Vec::new();
    for pair in request.uri().query().unwrap_or_default().split('&') {
        let name = pair.split('=').next().unwrap_or_default();
        let name = percent_decode_str(name).decode_utf8_lossy();
        if !name.is_empty() && !takes("query", &name) {
            warnings.push(format!("the query parameter `{name}` was ignored"));
        }
    }
    for name in request.headers().keys() {
        let is_repeated = request.headers().get_all(name).iter().nth(1).is_some();
        let name = name.as_str();
        if !name.starts_with("rejoin-") && !EXPECTING_EFFECT.contains(&name) {
            continue;
        }
        if name != TIMEOUT && !PASSED_IN.contains(&name) && !takes("header", name) {
            warnings.push(format!("the header `{name}` was ignored"));
        } else if is_repeated && !name.starts_with("if-") {
            warnings.push(format!("only the first header `{name}` was used"));
        }
    }
    if operation["requestBody"].is_null() && request.body().size_hint().lower() > 0 {
        warnings.push("the body was ignored".to_owned());
    }
    warnings
}
