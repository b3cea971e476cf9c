//! The layer around all services of the client listener that limits the requests in flight per connection, and the time until
//! each response begins.
//!
//! HTTP/2's settings announce the limit, and a client normally waits by itself; the layer is for clients that do not. Statuses
//! that the gRPC library creates before a handler has seen the request get a reason here. Decodes no message.
//!
//! Invariant: no status leaves this listener without a reason, but those of health and reflection.

use super::budget::layer::HttpResult;
use super::connection::Arrived;
use super::rules::only_reads;
use crate::status;
use rejoin_core::limits::resolving::BINDING_MS_MAX;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

/// Methods that take long because clients send much data: each has its own timeouts, per part and for the result.
const UPLOADS: [&str; 3] = [
    "/rejoin.v1.Backups/Restore",
    "/rejoin.v1.Plugins/Push",
    "/rejoin.v1.Plugins/Upload",
];

/// Methods that may run a law check. Fuel bounds it, but with an interpreter on a busy node it takes minutes.
const BINDINGS: [&str; 3] = [
    "/rejoin.v1.Buckets/Create",
    "/rejoin.v1.Buckets/Update",
    "/rejoin.v1.Plugins/Activate",
];

/// The layer around all services of a listener.
#[derive(Clone, Copy)]
pub struct RequestLimitLayer {
    /// How long a request may take until its answer begins; not for uploads, whose handlers bound each of their steps.
    pub stall_timeout: Duration,
}

/// How long the answer to a method may take to begin.
fn timeout_of(path: &str, stall_timeout: Duration) -> Option<Duration> {
    if UPLOADS.contains(&path) {
        None
    } else if BINDINGS.contains(&path) {
        Some(Duration::from_millis(BINDING_MS_MAX))
    } else {
        Some(stall_timeout)
    }
}

impl<S> Layer<S> for RequestLimitLayer {
    type Service = Bounded<S>;

    fn layer(&self, inner: S) -> Bounded<S> {
        Bounded {
            inner,
            stall_timeout: self.stall_timeout,
        }
    }
}

/// Services whose requests are bounded.
#[derive(Clone)]
pub struct Bounded<S> {
    inner: S,
    stall_timeout: Duration,
}

impl<S, B> Service<http::Request<B>> for Bounded<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = HttpResult<S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        if !is_grpc(&request) {
            return Box::pin(async { Ok(not_grpc()) });
        }
        let arrived = request.extensions().get::<Arrived>();
        let place = arrived.map(|arrived| Arc::clone(&arrived.places).try_acquire_owned());
        let Ok(place) = place.transpose() else {
            return Box::pin(async { Ok(status::too_many_requests().into_http()) });
        };
        let path = request.uri().path();
        // Clients of health and reflection expect the standard gRPC statuses.
        let is_grpcs = path.starts_with("/grpc.");
        let only_reads = only_reads(path);
        let stall_timeout = timeout_of(path, self.stall_timeout);
        let answering = self.inner.call(request);
        Box::pin(async move {
            let response = match stall_timeout {
                None => answering.await?,
                Some(stall_timeout) => match tokio::time::timeout(stall_timeout, answering).await {
                    Ok(answered) => answered?,
                    Err(_) => status::too_slow(stall_timeout, only_reads).into_http(),
                },
            };
            drop(place); // The rest of a stream is bounded by the budget for unread bytes.
            Ok(match is_grpcs {
                true => response,
                false => reasoned(response),
            })
        })
    }
}

/// Checks the method and the content type.
pub(crate) fn is_grpc<B>(request: &http::Request<B>) -> bool {
    let content = request.headers().get(http::header::CONTENT_TYPE);
    let content = content.and_then(|content| content.as_bytes().strip_prefix(b"application/grpc"));
    let is_its = content.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')));
    is_its && request.method() == http::Method::POST
}

/// The response that the gRPC specification requires, for both HTTP and gRPC clients.
fn not_grpc() -> http::Response<Body> {
    let mut response = status::not_grpc().into_http();
    *response.status_mut() = http::StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response
}

/// Adds a reason to a status from the gRPC library, which gives programs only a code.
fn reasoned(response: http::Response<Body>) -> http::Response<Body> {
    match Status::from_header_map(response.headers()) {
        Some(bare) if bare.details().is_empty() => match status::of_bare(&bare) {
            Some(reasoned) => reasoned.into_http(),
            None => response,
        },
        _ => response,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::budget::{BudgetBounds, ListenerBudget};
    use crate::admission::pauses::PauseWatch;
    use crate::admission::rules::rule;
    use crate::admission::slots::ConnectionUse;
    use rejoin_core::limits::transport::REQUESTS_PER_CONNECTION_MAX;
    use rejoin_security::connection::ConnectionInfo;
    use std::convert::Infallible;
    use std::time::Instant;
    use tokio::sync::Semaphore;
    use tonic::Code;
    use tonic_types::StatusExt as _;
    use tower::{ServiceExt as _, service_fn};

    const PUT: &str = "/rejoin.v1.Kv/Put";

    fn asking(path: &str) -> http::Request<()> {
        let request = http::Request::post(path);
        let request = request.header("content-type", "application/grpc");
        request.body(()).expect("a request")
    }

    /// The status of an answer: its code, its reason and its outcome.
    fn told(response: &http::Response<Body>) -> Option<(Code, String, Option<String>)> {
        let status = Status::from_header_map(response.headers())?;
        let details = status.get_error_details();
        let info = details.error_info()?;
        let outcome = info.metadata.get("outcome").cloned();
        Some((status.code(), info.reason.clone(), outcome))
    }

    const SHORT: Duration = Duration::from_millis(20);
    const LONG: Duration = Duration::from_secs(600);

    #[tokio::test]
    async fn uploads_and_bindings_outlast_other_requests_which_are_told_why_they_ended() {
        let (arrive, arrived) = tokio::sync::watch::channel(false);
        let waiting = service_fn(move |_: http::Request<()>| {
            let mut arrived = arrived.clone();
            async move {
                drop(arrived.wait_for(|is_whole| *is_whole).await);
                Ok::<_, Infallible>(http::Response::new(Body::empty()))
            }
        });
        let waiting = RequestLimitLayer {
            stall_timeout: SHORT,
        }
        .layer(waiting);
        let uploads: Vec<_> = [UPLOADS, BINDINGS]
            .as_flattened()
            .iter()
            .inspect(|path| assert!(rule(path).is_some(), "{path} is no method"))
            .map(|path| tokio::spawn(waiting.clone().oneshot(asking(path))))
            .collect();
        // Begun later, so that the uploads have waited for longer when it ends.
        let put = waiting.clone().oneshot(asking(PUT)).await;
        let put = put.unwrap_or_else(|never| match never {});
        let (code, reason, outcome) = told(&put).expect("a status");
        assert_eq!((code, &*reason), (Code::DeadlineExceeded, "DEADLINE"));
        assert_eq!(outcome.as_deref(), Some("unknown"), "it may go on");
        let get = waiting.oneshot(asking("/rejoin.v1.Kv/Get")).await;
        let (_, _, outcome) = told(&get.unwrap_or_else(|never| match never {})).expect("a status");
        assert_eq!(outcome, None);
        arrive.send(true).expect("they wait");
        for upload in uploads {
            let answered = upload.await.expect("no panic");
            assert_eq!(told(&answered.unwrap_or_else(|never| match never {})), None);
        }
    }

    #[tokio::test]
    async fn what_is_beyond_the_places_of_a_connection_is_told_with_its_reason_and_outcome() {
        let arrived = Arrived {
            info: ConnectionInfo::default(),
            account: ListenerBudget::new("tests", BudgetBounds::CLIENTS).open(),
            places: Arc::new(Semaphore::new(REQUESTS_PER_CONNECTION_MAX)),
            connection: Arc::new(ConnectionUse::begun(Instant::now())),
            delay: PauseWatch::new().watch(0),
        };
        let stuck =
            service_fn(|_: http::Request<()>| std::future::pending::<HttpResult<Infallible>>());
        let stuck = RequestLimitLayer {
            stall_timeout: LONG,
        }
        .layer(stuck);
        let ask = || {
            let mut request = asking(PUT);
            request.extensions_mut().insert(arrived.clone());
            let answering: Pin<Box<dyn Future<Output = HttpResult<Infallible>> + Send>> =
                stuck.clone().call(request);
            answering
        };
        let under_way: Vec<_> = (0..REQUESTS_PER_CONNECTION_MAX).map(|_| ask()).collect();
        let refused = ask().await.unwrap_or_else(|never| match never {});
        let (code, reason, outcome) = told(&refused).expect("a status");
        assert_eq!((code, &*reason), (Code::ResourceExhausted, "OVERLOADED"));
        assert_eq!(outcome.as_deref(), Some("not-stored"));
        drop(under_way);
        let waiting = tokio::time::timeout(Duration::ZERO, ask()).await;
        assert!(waiting.is_err(), "its place was given back");
    }

    #[tokio::test]
    async fn a_status_of_the_library_gets_a_reason_and_one_of_ours_keeps_its_own() {
        let answers = |status: Status| {
            let answered = service_fn(move |_: http::Request<()>| {
                let response = status.clone().into_http();
                async move { Ok::<http::Response<Body>, Infallible>(response) }
            });
            RequestLimitLayer {
                stall_timeout: LONG,
            }
            .layer(answered)
        };
        for (bare, code, reason) in [
            (
                Status::out_of_range("too long"),
                Code::OutOfRange,
                "MESSAGE_TOO_LARGE",
            ),
            (
                Status::internal("no Protobuf"),
                Code::InvalidArgument,
                "BAD_MESSAGE",
            ),
            (
                Status::unimplemented("no such codec"),
                Code::Unimplemented,
                "NOT_SUPPORTED",
            ),
        ] {
            let response = answers(bare.clone()).oneshot(asking(PUT)).await;
            let response = response.unwrap_or_else(|never| match never {});
            let outcome = Some("not-stored".to_owned());
            assert_eq!(told(&response), Some((code, reason.to_owned(), outcome)));
            let health = asking("/grpc.health.v1.Health/Check");
            let response = answers(bare).oneshot(health).await;
            assert_eq!(told(&response.unwrap_or_else(|never| match never {})), None);
        }
        let ours = status::internal("broken".to_owned());
        let response = answers(ours).oneshot(asking(PUT)).await;
        let response = response.unwrap_or_else(|never| match never {});
        assert_eq!(
            told(&response),
            Some((
                Code::Internal,
                "NODE".to_owned(),
                Some("not-stored".to_owned())
            ))
        );
    }
}
