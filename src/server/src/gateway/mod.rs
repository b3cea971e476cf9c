//! The HTTP API, gRPC-Web and the console, on the client listener beside gRPC.
//!
//! Translates each request into a gRPC call of this node (`call`), and its answer back. Has no rule, role or limit of its own
//! about keys, and knows no service but by its messages. See `docs/design.md#the-http-gateway`.
//!
//! Invariant: whatever an HTTP request reads or changes, it does through the admission layers that a gRPC request passes.

mod admin;
mod apply;
mod batch;
mod batch_replies;
mod body;
mod call;
mod changes;
mod console;
pub mod context_text;
mod entity_tag;
mod headers;
mod json;
mod keys;
mod listing;
mod metadata;
mod openapi;
pub mod origins;
mod preconditions;
mod prefer;
mod problem;
mod routes;
mod rpc;
mod streams;
mod target;
mod unused;
mod watch;
mod write_options;
mod write_token;

use crate::admission::budget::layer::count_response;
use crate::admission::connection::Arrived;
use crate::admission::request_limit::is_grpc;
use crate::node::Node;
use crate::status;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use call::Backend;
use futures_util::future::{BoxFuture, Either};
use http::StatusCode;
use http::header::{self, HeaderName, HeaderValue};
use problem::Problem;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic_web::GrpcWebLayer;
use tower::{Layer, Service, ServiceExt as _};

/// Headers of every answer of the API. A stored value is a stranger's content on the console's origin: a browser must not run it,
/// guess its type, embed it in another site or keep it.
const API_HEADERS: [(&str, &str); 4] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "sandbox; default-src 'none'"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// The shortest pause that `Retry-After` can name. Overload and a shortage of replicas usually pass sooner.
const RETRY_AFTER_SECONDS: u32 = 1;

/// The outermost layer of the client listener.
#[derive(Clone)]
pub struct GatewayLayer {
    pub node: Arc<Node>,
}

impl<S> Layer<S> for GatewayLayer
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
{
    type Service = Gateway<S>;

    fn layer(&self, grpc: S) -> Gateway<S> {
        let (api, _) = routes::api().split_for_parts();
        let others = api
            .method_not_allowed_fallback(async || problem::wrong_method())
            .layer(from_fn(finish))
            .route("/v1/openapi.json", get(openapi::serve))
            .merge(console::routes())
            .fallback(grpc_web)
            .with_state(Backend::new(grpc.clone()));
        // Around the router, not in it: these come before a route is looked for.
        let others = Router::new()
            .fallback_service(others)
            .layer(origins::cors())
            .layer(from_fn_with_state(Arc::clone(&self.node), origins::admit));
        Gateway { grpc, others }
    }
}

/// The gRPC services, and everything else that the client listener serves.
#[derive(Clone)]
pub struct Gateway<S> {
    grpc: S,
    others: Router,
}

impl<S> Service<Request<Body>> for Gateway<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.grpc.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_from_page = request.headers().contains_key(header::ORIGIN);
        if request.version() == http::Version::HTTP_2 && is_grpc(&request) && !is_from_page {
            return Either::Left(self.grpc.call(request));
        }
        let answering = self.others.call(request);
        Either::Right(Box::pin(async {
            let mut response = answering.await?;
            // The router adds a length of 0, which a cache would take for that of its stored value.
            if matches!(
                response.status(),
                StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED
            ) {
                response.headers_mut().remove(header::CONTENT_LENGTH);
            }
            Ok(response.map(Body::new))
        }))
    }
}

/// Adds the common headers to an answer of the API, and counts its bytes against its connection until they are read.
async fn finish(request: Request, next: Next) -> Response {
    let Some(arrived) = request.extensions().get::<Arrived>().cloned() else {
        return Problem::from(status::uncounted()).into_response();
    };
    let open = arrived.connection.begin();
    let mut response = next.run(request).await;
    if let Some(length) = http_body::Body::size_hint(response.body()).exact() {
        let headers = response.headers_mut();
        headers
            .entry(header::CONTENT_LENGTH)
            .or_insert(length.into());
    }
    for (name, value) in API_HEADERS {
        let (name, value) = (
            HeaderName::from_static(name),
            HeaderValue::from_static(value),
        );
        response.headers_mut().insert(name, value);
    }
    if problem::invites_retry(response.status()) {
        response
            .headers_mut()
            .insert(header::RETRY_AFTER, RETRY_AFTER_SECONDS.into());
    }
    let counted = count_response(response.map(Body::new), &arrived.account, open).await;
    counted.into_response()
}

/// Serves the paths of gRPC methods to browsers; any other path does not exist.
async fn grpc_web(State(backend): State<Backend>, request: Request) -> Response {
    let path = request.uri().path();
    if !path.starts_with("/rejoin.") && !path.starts_with("/grpc.") {
        return problem::no_such_path().into_response();
    }
    let Ok(response) = GrpcWebLayer::new().layer(backend).oneshot(request).await;
    response.into_response()
}
