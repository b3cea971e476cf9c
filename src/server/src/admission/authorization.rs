//! Authorization: wraps each service and checks before every method that the caller may send the request.
//!
//! `build.rs` generates the wrapper of each method, which calls one of the `pass` functions here. Services omit from their
//! responses what the caller may not see.
//!
//! Invariant: nothing of a service runs before its request is admitted.

use super::audit_hook::{Record, about_plugin};
use super::deadline::{Deadline, asked_ms, check_write};
use super::permission::Permission;
use super::request_scope::RequestScope;
use super::rules::is_read_only;
#[cfg(feature = "otlp")]
use crate::telemetry::otlp::spans::{RequestSpan, SpanSubject};
use futures_util::stream::BoxStream;
use rejoin_core::limits::DEADLINE_DEFAULT_MS;
use rejoin_security::audit::AuditLine;
use rejoin_wire::proto::v1 as proto;
use tokio_stream::{Stream, StreamExt as _};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status, Streaming};

/// The responses of a streaming method.
pub type ResponseStream<T> = BoxStream<'static, Result<T, Status>>;

/// A service wrapped in authorization.
pub struct Guarded<S>(pub S);

include!(concat!(env!("OUT_DIR"), "/guards.rs"));

/// A decoded request, however it has arrived.
pub(crate) trait Incoming {
    fn message(&self) -> &impl RequestScope;

    fn metadata(&self) -> &MetadataMap;

    fn write_deadline(&self) -> Result<Deadline, Status>;
}

impl<Q: RequestScope> Incoming for Request<Q> {
    fn message(&self) -> &impl RequestScope {
        self.get_ref()
    }

    fn metadata(&self) -> &MetadataMap {
        self.metadata()
    }

    fn write_deadline(&self) -> Result<Deadline, Status> {
        Deadline::of_write(self)
    }
}

/// Serves a request if its caller may send it, and adds the request id to any outcome.
async fn pass<Q: RequestScope, R, F>(
    request: Request<Q>,
    serve: impl FnOnce(Request<Q>) -> F,
) -> Result<Response<R>, Status>
where
    F: Future<Output = Result<Response<R>, Status>>,
{
    let permission = Permission::of(&request)?;
    let is_hasty = permission.is_user()
        && matches!(
            asked_ms(request.metadata()),
            Ok(Some(..DEADLINE_DEFAULT_MS))
        );
    let outcome = guarded(&permission, request, serve).await;
    // A deadline ends the wait for the work, but not all of the work.
    let code = outcome.as_ref().err().map(Status::code);
    if !(is_hasty && matches!(code, Some(Code::DeadlineExceeded | Code::Unavailable))) {
        permission.on_answer();
    }
    permission.named(outcome)
}

/// Serves a request if its caller may send it, within its span and between its audit lines.
pub(crate) async fn guarded<Q: Incoming, R, F>(
    permission: &Permission,
    request: Q,
    serve: impl FnOnce(Q) -> F,
) -> Result<Response<R>, Status>
where
    F: Future<Output = Result<Response<R>, Status>>,
{
    #[cfg(feature = "otlp")]
    let span = RequestSpan::start(SpanSubject {
        path: permission.rule.map_or("", |rule| rule.path),
        request_id: &permission.request,
        bucket: request.message().bucket(),
        metadata: request.metadata(),
    });
    #[cfg(not(feature = "otlp"))]
    let _ = request.metadata(); // Only spans read it.
    let serving = std::pin::pin!(async move {
        permission.admit(request.message())?;
        let Some(line) = permission.line(request.message()).map(Box::new) else {
            check_in_time(permission, &request)?;
            return serve(request).await;
        };
        // Boxed, so that the many requests without an audit line have no room for it in their futures.
        Box::pin(audited(permission, *line, request, serve)).await
    });
    #[cfg(feature = "otlp")]
    let serving = span.around(serving);
    serving.await
}

async fn audited<Q: Incoming, R, F>(
    permission: &Permission,
    line: AuditLine,
    request: Q,
    serve: impl FnOnce(Q) -> F,
) -> Result<Response<R>, Status>
where
    F: Future<Output = Result<Response<R>, Status>>,
{
    let record = permission.begin(line).await?;
    // After the audit line, which may have waited for the disk.
    let outcome = match check_in_time(permission, &request) {
        Ok(()) => serve(request).await,
        Err(late) => Err(late),
    };
    let line = record.last_line(&outcome);
    record.end(line).await;
    outcome
}

/// A change that starts after its deadline could undo what its client has done since.
fn check_in_time(permission: &Permission, request: &impl Incoming) -> Result<(), Status> {
    if permission.rule.is_some_and(is_read_only) {
        return Ok(());
    }
    check_write(request.write_deadline()?)
}

/// The same for a streaming response: the stream ends when the caller loses the required rights.
async fn pass_to_stream<Q: RequestScope, T: Send + 'static, S, F>(
    request: Request<Q>,
    serve: impl FnOnce(Request<Q>) -> F,
) -> Result<Response<ResponseStream<T>>, Status>
where
    S: Stream<Item = Result<T, Status>> + Send + 'static,
    F: Future<Output = Result<Response<S>, Status>>,
{
    let permission = Permission::of(&request)?;
    let bucket = request.get_ref().bucket().map(str::to_owned);
    let mut refused = false;
    let response = pass(request, serve).await?;
    Ok(response.map(|events| {
        let checked = events.map_while(move |event| {
            if refused {
                return None;
            }
            let checked = permission.check(bucket.as_deref(), None);
            refused = checked.is_err();
            Some(checked.and(event))
        });
        Box::pin(checked) as ResponseStream<T>
    }))
}

/// The same for an upload: the audit log records the plugin, or the failure, before the client is told.
async fn pass_upload<Q: RequestScope, S, F>(
    request: Request<Q>,
    serve: impl FnOnce(Request<Q>) -> F,
) -> Result<Response<ResponseStream<proto::UploadProgress>>, Status>
where
    S: Stream<Item = Result<proto::UploadProgress, Status>> + Send + 'static,
    F: Future<Output = Result<Response<S>, Status>>,
{
    let permission = Permission::of(&request)?;
    permission.named(served_upload(&permission, request, serve).await)
}

async fn served_upload<Q: RequestScope, S, F>(
    permission: &Permission,
    request: Request<Q>,
    serve: impl FnOnce(Request<Q>) -> F,
) -> Result<Response<ResponseStream<proto::UploadProgress>>, Status>
where
    S: Stream<Item = Result<proto::UploadProgress, Status>> + Send + 'static,
    F: Future<Output = Result<Response<S>, Status>>,
{
    permission.admit(request.get_ref())?;
    let mut record = match permission.line(request.get_ref()) {
        None => None,
        Some(line) => Some(permission.begin(line).await?),
    };
    let outcome = match check_in_time(permission, &request) {
        Ok(()) => serve(request).await,
        Err(late) => Err(late),
    };
    let events = match outcome {
        Ok(response) => Box::pin(response.into_inner()) as ResponseStream<_>,
        Err(refused) => {
            let outcome: Result<Response<()>, Status> = Err(refused.clone());
            end(record.take(), outcome).await;
            return Err(refused);
        }
    };
    let told = futures_util::stream::unfold((events, record), async |(mut events, mut record)| {
        let event = events.next().await?;
        if let Some(outcome) = outcome_of(&event) {
            end(record.take(), outcome).await;
        }
        Some((event, (events, record)))
    });
    Ok(Response::new(Box::pin(told)))
}

async fn end(record: Option<Record>, outcome: Result<Response<()>, Status>) {
    if let Some(record) = record {
        let line = record.last_line(&outcome);
        record.end(line).await;
    }
}

/// How an upload ended; none as long as it goes on.
fn outcome_of(
    event: &Result<proto::UploadProgress, Status>,
) -> Option<Result<Response<()>, Status>> {
    match event {
        Err(status) => Some(Err(status.clone())),
        Ok(progress) => {
            let plugin = progress.pushed.as_ref()?.plugin.as_ref();
            let digest = plugin.map(|plugin| plugin.digest.clone());
            Some(Ok(about_plugin(digest, ())))
        }
    }
}
