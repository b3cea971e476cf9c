//! Limits the requests in flight on each connection of the client listener, and the time until each response begins.
//!
//! HTTP/2's settings announce the limit, and a client normally waits by itself; this is for clients that do not. Statuses
//! that the gRPC library creates before a handler has seen the request get a reason here. Decodes no message.
//!
//! Invariant: no status leaves this listener without a reason, but those of health and reflection.

use super::budget::layer::HttpResult;
use super::connection::Arrived;
use super::rules::only_reads;
use crate::status;
use rejoin_core::limits::resolving::BINDING_MS_MAX;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tonic::body::Body;

/// Methods that take long because clients send much data: each has its own timeouts, per part and for the result.
const UPLOADS: [&str; 4] = [
    "/rejoin.v1.Backups/Restore",
    "/rejoin.v1.Buckets/Plan",
    "/rejoin.v1.Plugins/Push",
    "/rejoin.v1.Plugins/Upload",
];

/// Methods that may run a law check or a trial. Fuel bounds it, but with an interpreter on a busy node it takes minutes.
const BINDINGS: [&str; 6] = [
    "/rejoin.v1.Buckets/ApplyPlan",
    "/rejoin.v1.Buckets/Create",
    "/rejoin.v1.Buckets/Update",
    "/rejoin.v1.Plugins/Activate",
    "/rejoin.v1.Plugins/Rollback",
    "/rejoin.v1.Plugins/RollbackRole",
];

/// A request that holds one of its connection's places.
pub struct LimitedRequest {
    place: Option<OwnedSemaphorePermit>,
    /// Clients of health and reflection expect the standard gRPC statuses.
    is_grpcs: bool,
    only_reads: bool,
    stall_timeout: Option<Duration>,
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

impl LimitedRequest {
    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    pub fn begin<B>(request: &http::Request<B>, stall_timeout: Duration) -> Result<Self, Status> {
        let place = request
            .extensions()
            .get::<Arrived>()
            .map(|arrived| Arc::clone(&arrived.places).try_acquire_owned())
            .transpose()
            .map_err(|_| status::too_many_requests())?;
        let path = request.uri().path();
        Ok(Self {
            place,
            is_grpcs: path.starts_with("/grpc."),
            only_reads: only_reads(path),
            stall_timeout: timeout_of(path, stall_timeout),
        })
    }

    /// Waits for the start of the answer, and gives the place back.
    pub async fn answer<E>(self, answering: impl Future<Output = HttpResult<E>>) -> HttpResult<E> {
        let response = match self.stall_timeout {
            None => answering.await?,
            Some(stall_timeout) => match tokio::time::timeout(stall_timeout, answering).await {
                Ok(answered) => answered?,
                Err(_) => status::too_slow(stall_timeout, self.only_reads).into_http(),
            },
        };
        drop(self.place); // The rest of a stream is bounded by the budget for unread bytes.
        Ok(if self.is_grpcs {
            response
        } else {
            reasoned(response)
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
pub fn not_grpc() -> http::Response<Body> {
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

    async fn answer(
        path: &'static str,
        stall_timeout: Duration,
        answering: impl Future<Output = http::Response<Body>>,
    ) -> http::Response<Body> {
        let limited = LimitedRequest::begin(&asking(path), stall_timeout).expect("a place");
        let Ok(response) = limited
            .answer(async { Ok::<_, Infallible>(answering.await) })
            .await;
        response
    }

    #[tokio::test]
    async fn uploads_and_bindings_outlast_other_requests_which_are_told_why_they_ended() {
        let (arrive, arrived) = tokio::sync::watch::channel(false);
        let waiting = |path| {
            let mut arrived = arrived.clone();
            answer(path, SHORT, async move {
                drop(arrived.wait_for(|is_whole| *is_whole).await);
                http::Response::new(Body::empty())
            })
        };
        let uploads: Vec<_> = UPLOADS
            .iter()
            .chain(&BINDINGS)
            .inspect(|path| assert!(rule(path).is_some(), "{path} is no method"))
            .map(|path| tokio::spawn(waiting(*path)))
            .collect();
        // Begun later, so that the uploads have waited for longer when it ends.
        let (code, reason, outcome) = told(&waiting(PUT).await).expect("a status");
        assert_eq!((code, &*reason), (Code::DeadlineExceeded, "DEADLINE"));
        assert_eq!(outcome.as_deref(), Some("unknown"), "it may go on");
        let (_, _, outcome) = told(&waiting("/rejoin.v1.Kv/Get").await).expect("a status");
        assert_eq!(outcome, None);
        arrive.send(true).expect("they wait");
        for upload in uploads {
            assert_eq!(told(&upload.await.expect("no panic")), None);
        }
    }

    #[tokio::test]
    async fn what_is_beyond_the_places_of_a_connection_is_told_with_its_reason_and_outcome() {
        let mut request = asking(PUT);
        request.extensions_mut().insert(Arrived {
            info: ConnectionInfo::default(),
            account: ListenerBudget::new("tests", BudgetBounds::CLIENTS).open(),
            places: Arc::new(Semaphore::new(REQUESTS_PER_CONNECTION_MAX)),
            connection: Arc::new(ConnectionUse::begun(Instant::now())),
            delay: PauseWatch::new().watch(0),
        });
        let under_way: Vec<_> = (0..REQUESTS_PER_CONNECTION_MAX)
            .map(|_| LimitedRequest::begin(&request, LONG).expect("a place"))
            .collect();
        let refused = LimitedRequest::begin(&request, LONG).err();
        let refused = refused.expect("no place is left").into_http();
        let (code, reason, outcome) = told(&refused).expect("a status");
        assert_eq!((code, &*reason), (Code::ResourceExhausted, "OVERLOADED"));
        assert_eq!(outcome.as_deref(), Some("not-stored"));
        drop(under_way);
        assert!(
            LimitedRequest::begin(&request, LONG).is_ok(),
            "its place was given back"
        );
    }

    #[tokio::test]
    async fn a_status_of_the_library_gets_a_reason_and_one_of_ours_keeps_its_own() {
        let answers = |path, status: Status| answer(path, LONG, async { status.into_http() });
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
            let response = answers(PUT, bare.clone()).await;
            let outcome = Some("not-stored".to_owned());
            assert_eq!(told(&response), Some((code, reason.to_owned(), outcome)));
            let health = answers("/grpc.health.v1.Health/Check", bare).await;
            assert_eq!(told(&health), None);
        }
        let ours = status::internal("broken".to_owned());
        assert_eq!(
            told(&answers(PUT, ours).await),
            Some((
                Code::Internal,
                "NODE".to_owned(),
                Some("not-stored".to_owned())
            ))
        );
    }
}
