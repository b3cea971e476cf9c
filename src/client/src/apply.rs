//! Operations on the keys of a bucket that has a type.
//!
//! Invariant: an operation whose outcome is unknown is sent again only with its write token, or in an `exact` bucket if it had none.
//! Elsewhere the next coordinator may not have its receipt, and would apply it a second time.

use crate::attempts::NodeAttempt;
use crate::automatic_ids::{self, InFlightId};
use crate::bucket::{Bucket, ttl_ms};
use crate::calls::{self, WriteRoute};
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::retry::backoff;
use crate::value::OpaqueContext;
use crate::write_options::write_option_setters;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use rejoin_core::limits::{CLIENT_ATTEMPTS_MAX, CLIENT_REQUESTS_PER_NODE_MAX};
use rejoin_wire::proto::v1 as proto;
use std::future::IntoFuture;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// An operation; await it to send it. `V` is the form in which its answer has the view.
#[derive(Debug)]
#[must_use = "an operation is sent when it is awaited"]
pub struct Apply<V = Bytes> {
    bucket: Bucket,
    request: proto::ApplyRequest,
    decode: fn(Bytes) -> Option<V>,
}

/// The answer to an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppliedView<V = Bytes> {
    /// Right after the operation. None if the caller may not read, asked for none, or the view is no `V`.
    pub view: Option<V>,
    /// Whether the operation changed the view. None without a view, and with `is_view_later`.
    pub changed: Option<bool>,
    /// The view may include later operations, as in a replay whose first answer is no longer known.
    pub is_view_later: bool,
    /// When the key expires, in milliseconds since 1970. None if it does not, or without a view.
    pub expires_at_ms: Option<u64>,
    /// For a delete or a condition; it never covers more than the view shows.
    pub context: OpaqueContext,
    /// The request id was known, and nothing new was written.
    pub is_replayed: bool,
    /// The node that applied the operation.
    pub coordinator: String,
    /// The zones of the replicas that answered; empty in a cluster without zones.
    pub zones: Vec<String>,
    /// The address that was asked.
    pub asked: String,
    /// The node's warnings, which are also logged with `tracing`.
    pub warnings: Vec<String>,
    /// After a save that leaves a field undecided: how many siblings a get returns. Otherwise 0.
    pub siblings: u32,
}

/// Why an operation has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct FailedApply {
    pub error: Error,
    /// After an unknown outcome, pass it to [`Apply::request_id`] to try again. That counts once in an `exact` bucket, and
    /// elsewhere only if the coordinator still has the receipt of the first attempt.
    pub request_id: Bytes,
}

impl From<FailedApply> for Error {
    fn from(failed: FailedApply) -> Self {
        failed.error
    }
}

impl Bucket {
    /// Applies an operation in the format of the bucket's type, such as `{"increment": 1}`. It needs no context, and loses no
    /// concurrent operation.
    pub fn apply(&self, key: impl AsRef<[u8]>, operation: impl Into<Bytes>) -> Apply {
        Apply::new(self.clone(), key.as_ref(), operation.into(), Some)
    }
}

impl<V> Apply<V> {
    pub(crate) fn new(
        bucket: Bucket,
        key: &[u8],
        operation: Bytes,
        decode: fn(Bytes) -> Option<V>,
    ) -> Self {
        let request = proto::ApplyRequest {
            bucket: bucket.name.clone(),
            key: Bytes::copy_from_slice(key),
            operation,
            request_id: automatic_ids::make(),
            ..proto::ApplyRequest::default()
        };
        Self {
            bucket,
            request,
            decode,
        }
    }

    write_option_setters!(request);

    /// Names the operation, in up to 128 bytes, in place of a random id. A node that remembers it does not apply it again.
    pub fn request_id(mut self, id: impl Into<Bytes>) -> Self {
        let id = id.into();
        if !id.is_empty() {
            self.request.request_id = id;
        }
        self
    }

    /// A new time to live; zero means that the key never expires. By default the key keeps its expiry.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.ttl_ms = Some(ttl_ms(ttl));
        self
    }

    /// Refuses the operation with `CONDITION_FAILED` unless the condition holds.
    pub fn condition(mut self, condition: proto::Condition) -> Self {
        self.request.condition = condition.into();
        self
    }

    /// That of a save's `from`, or for `IfContext`, where a session's default is the key's latest.
    pub fn context(mut self, context: OpaqueContext) -> Self {
        self.request.context = context.0;
        self
    }

    /// Leaves the view out of the answer. Its context then covers nothing, and a session keeps the context that it had.
    pub fn omit_value(mut self) -> Self {
        self.request.omit_value = true;
        self
    }

    /// Overrides the client's deadline; 10 s at most.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.bucket.deadline = deadline;
        self
    }
}

impl<V: Send + 'static> IntoFuture for Apply<V> {
    type Output = Result<AppliedView<V>, FailedApply>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self {
            bucket,
            mut request,
            decode,
        } = self;
        Box::pin(async move {
            if request.condition() == proto::Condition::IfContext
                && request.context.is_empty()
                && let Ok(key) = bucket.key(&request.key)
            {
                request.context = bucket.passed(&key, None);
            }
            let sent = send(&bucket, &request, bucket.end()).await;
            for warning in sent.iter().flat_map(|(reply, _)| &reply.warnings) {
                tracing::warn!(bucket = %bucket.name, "{warning}");
            }
            match sent {
                Ok((reply, asked)) => Ok(AppliedView {
                    changed: reply.changed,
                    is_view_later: reply.view_is_later
                        || (reply.view.is_some() && reply.changed.is_none()),
                    expires_at_ms: reply.view.as_ref().and_then(|view| view.expires_at_ms),
                    view: reply.view.and_then(|view| decode(view.value)),
                    context: OpaqueContext(reply.context),
                    is_replayed: reply.replayed,
                    zones: reply.zones,
                    coordinator: reply.coordinator,
                    asked,
                    warnings: reply.warnings,
                    siblings: reply.siblings,
                }),
                Err(error) => Err(FailedApply {
                    error,
                    request_id: request.request_id,
                }),
            }
        })
    }
}

/// Sends many operations concurrently, as [`batch`](crate::batch) sends other requests. They are applied in any order.
pub fn batch_apply<V: Send + 'static>(
    operations: impl IntoIterator<Item = Apply<V>>,
) -> BoxFuture<'static, Vec<Result<AppliedView<V>, FailedApply>>> {
    let operations: Vec<_> = operations.into_iter().map(Apply::into_future).collect();
    let results = futures_util::stream::iter(operations).buffered(CLIENT_REQUESTS_PER_NODE_MAX);
    Box::pin(results.collect())
}

/// Returns the reply, and the address that gave it.
pub(crate) async fn send(
    bucket: &Bucket,
    request: &proto::ApplyRequest,
    end: Instant,
) -> Result<(proto::ApplyResponse, String), Error> {
    let repeat = automatic_ids::is_repeat(&request.request_id).then(|| proto::ApplyRequest {
        is_repeat: true,
        ..request.clone()
    });
    let in_flight = InFlightId::new(&request.request_id);
    let outcome = send_attempts(bucket, repeat.as_ref().unwrap_or(request), end).await;
    if !outcome.as_ref().is_err_and(Error::may_be_stored) {
        in_flight.on_known_outcome();
    }
    outcome
}

async fn send_attempts(
    bucket: &Bucket,
    request: &proto::ApplyRequest,
    end: Instant,
) -> Result<(proto::ApplyResponse, String), Error> {
    let key = bucket.key(&request.key)?;
    let membership = &bucket.fresh.membership;
    let description = bucket.description(end).await;
    let route = WriteRoute::Ordered(description.placed_as(&key));
    let mut terms = bucket.token_terms(request, &description);
    let has_token = AtomicBool::new(false);
    // Where a retry without a token is safe, a node that hangs must leave time for it.
    let shares: u32 = if description.is_exact { 2 } else { 1 };
    let attempt = |mut attempt: NodeAttempt| {
        has_token.store(attempt.token.is_some(), Relaxed);
        if attempt.token.is_none() {
            attempt.left /= shares;
        }
        attempt.write(request)
    };
    let mut unknown = None;
    let mut round = 0;
    loop {
        let error = match calls::write(membership, TimedMethod::Apply, &route, terms, end, &attempt)
            .await
        {
            Ok((reply, target)) => {
                calls::on_written(
                    membership,
                    &key,
                    &target,
                    &reply.coordinator,
                    reply.ring_hash,
                );
                if !reply.context.is_empty() && !request.omit_value {
                    let context = OpaqueContext(reply.context.clone());
                    match &reply.view {
                        Some(view) => bucket.remember_with(&key, &context, [&view.value]),
                        None => bucket.remember(&key, &context),
                    }
                }
                return Ok((reply, target.url.to_string()));
            }
            Err(error) => error,
        };
        if !error.may_be_stored() {
            // That this attempt stored nothing says nothing of an earlier one.
            return Err(unknown.unwrap_or(error));
        }
        round += 1;
        // A remembered description may be that of an earlier bucket of this name.
        if has_token.load(Relaxed)
            || round == CLIENT_ATTEMPTS_MAX
            || !bucket
                .descriptions
                .fetch(membership, &bucket.name, end)
                .await
                .is_exact
        {
            return Err(error);
        }
        unknown = Some(error);
        terms = None; // A token would not cover the attempt that may be stored.
        let pause = backoff(round, rand::random());
        tokio::time::sleep(pause.min(end.saturating_duration_since(Instant::now()))).await;
    }
}
