//! Builds the gRPC statuses that clients get, and maps the errors of the other crates to them.
//!
//! Every status carries a `google.rpc.ErrorInfo` (domain `rejoin`) with a stable reason, the hint `retry`, and for writes the
//! `outcome`: `not-stored` or `unknown` (law 8). An error type of the server has its mapping beside it, and calls this module.
//!
//! Invariant: a status without `outcome: unknown` means that nothing was stored.

use crate::reason::{Outcome, Reason, retry_hint};
use rejoin_core::coordinator::request::{GetError, PutError, Rejection};
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::escape::escape;
use rejoin_core::limits::transport::{REQUESTS_PER_CONNECTION_MAX, STATUS_MESSAGE_BYTES_MAX};
use rejoin_core::limits::{BATCH_IDLE_MS, BATCHES_MAX};
use rejoin_core::membership::snapshot::TooEarly;
use rejoin_core::names::BucketName;
use rejoin_core::names::NodeId;
use rejoin_core::replica::storage::StorageError;
use rejoin_sandbox::upload_error::UploadError;
use rejoin_security::audit::AuditError;
use rejoin_security::caller::AccessRefusal;
use rejoin_security::users::token::LoginFault;
use rejoin_wire::bucket::PropertiesDecodeError;
use rejoin_wire::key_value::RequestDecodeError;
use rejoin_wire::keys::PageDecodeError;
use rejoin_wire::proto::v1::ItemError;
use rejoin_wire::retry_hint::RetryHint;
use std::collections::HashMap;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

const DOMAIN: &str = "rejoin";
const WRITE_TOKEN: &str = "write_token";

/// A status with its reason, and for a write its outcome.
pub(crate) fn new(
    code: Code,
    reason: Reason,
    outcome: Option<Outcome>,
    error: impl ToString,
) -> Status {
    named(code, reason.as_str(), outcome, error)
}

/// The same for an error type that has its own numbered codes.
fn named(code: Code, name: &str, outcome: Option<Outcome>, error: impl ToString) -> Status {
    let metadata: HashMap<String, String> = outcome
        .map(|outcome| ("outcome".to_owned(), outcome.as_str().to_owned()))
        .into_iter()
        .collect();
    with_facts(code, name, metadata, error)
}

fn with_facts(
    code: Code,
    name: &str,
    mut facts: HashMap<String, String>,
    error: impl ToString,
) -> Status {
    let hint = retry_hint(Reason::from_name(name), code).as_str();
    facts.insert(RetryHint::METADATA.to_owned(), hint.to_owned());
    let details = ErrorDetails::with_error_info(name, DOMAIN, facts);
    Status::with_error_details(code, shortened(error.to_string()), details)
}

/// Shortens a message to fit the header limits of other libraries; a longer one would end the request with no message.
fn shortened(mut message: String) -> String {
    if message.len() > STATUS_MESSAGE_BYTES_MAX {
        let end = message.floor_char_boundary(STATUS_MESSAGE_BYTES_MAX);
        message.truncate(end);
        message.push_str(" [...]");
    }
    message
}

/// The same error, with what it is about before its message.
pub fn about(subject: &str, status: &Status) -> Status {
    let message = shortened(format!("{subject}: {}", status.message()));
    Status::with_error_details(status.code(), message, status.get_error_details())
}

/// An invalid request; a retry cannot succeed.
pub fn invalid(reason: Reason, error: impl ToString) -> Status {
    new(
        Code::InvalidArgument,
        reason,
        Some(Outcome::NotStored),
        error,
    )
}

/// The requested item does not exist.
pub fn missing(reason: Reason, error: impl ToString) -> Status {
    new(Code::NotFound, reason, Some(Outcome::NotStored), error)
}

pub fn of_request(error: RequestDecodeError) -> Status {
    let reason = match &error {
        RequestDecodeError::Name(_) => Reason::BadName,
        RequestDecodeError::Version(_) => Reason::BadValue,
        RequestDecodeError::Context(_) => Reason::BadContext,
        RequestDecodeError::Number(PropertiesDecodeError::Choice { .. }) => Reason::BadAck,
        RequestDecodeError::Number(_) => Reason::BadQuorum,
        RequestDecodeError::Ttl(_) => Reason::BadTtl,
        RequestDecodeError::Condition { .. } | RequestDecodeError::DeleteIfAbsent => {
            Reason::BadCondition
        }
        RequestDecodeError::RequestId { .. } => Reason::BadRequestId,
        RequestDecodeError::Token(_) => Reason::BadWriteToken,
    };
    invalid(reason, error)
}

pub fn of_page(error: PageDecodeError) -> Status {
    let reason = match &error {
        PageDecodeError::Name(_) => Reason::BadName,
        PageDecodeError::Prefix { .. } => Reason::BadPrefix,
        PageDecodeError::Size { .. } => Reason::BadPageSize,
        PageDecodeError::Token(_) => Reason::BadPageToken,
    };
    invalid(reason, error)
}

pub fn of_properties(error: PropertiesDecodeError) -> Status {
    invalid(Reason::BadProperties, error)
}

pub fn of_get(error: GetError) -> Status {
    let (code, reason) = match &error {
        GetError::NoSuchBucket(_) => (Code::NotFound, Reason::NoSuchBucket),
        GetError::Quorum(_) => (Code::InvalidArgument, Reason::BadQuorum),
        GetError::TooFewReplicas { .. } | GetError::Damaged(_) => {
            (Code::Unavailable, Reason::TooFewReplicas)
        }
        GetError::TooFewPrimaries { .. } => (Code::Unavailable, Reason::TooFewPrimaries),
        GetError::Deadline { .. } | GetError::NoAnswer => {
            (Code::DeadlineExceeded, Reason::Deadline)
        }
        GetError::Overloaded { .. } => (Code::ResourceExhausted, Reason::Overloaded),
        GetError::NoWholeReplica => (Code::Unavailable, Reason::NoWholeReplica),
        GetError::ResolverBusy(_) => (Code::Unavailable, Reason::ResolverBusy),
        GetError::Stopping => (Code::Unavailable, Reason::Stopping),
    };
    new(code, reason, None, error)
}

/// A failed restore; some owners may have stored the record.
pub fn of_restore(error: RestoreError) -> Status {
    let (code, reason, outcome) = match &error {
        RestoreError::NoSuchBucket(_) => (Code::NotFound, Reason::NoSuchBucket, Outcome::NotStored),
        RestoreError::OtherKindOfBucket(_) => {
            (Code::InvalidArgument, Reason::BadRecord, Outcome::NotStored)
        }
        RestoreError::Overloaded => (
            Code::ResourceExhausted,
            Reason::Overloaded,
            Outcome::NotStored,
        ),
        RestoreError::Unreachable { .. } => {
            (Code::Unavailable, Reason::NotRestored, Outcome::NotStored)
        }
        RestoreError::Refused { .. } => (Code::Unavailable, Reason::NotRestored, Outcome::Unknown),
        RestoreError::Stopping { .. } => (Code::Unavailable, Reason::Stopping, Outcome::Unknown),
        RestoreError::Silent { .. } => (
            Code::DeadlineExceeded,
            Reason::NotRestored,
            Outcome::Unknown,
        ),
    };
    new(code, reason, Some(outcome), error)
}

pub fn of_put(error: PutError) -> Status {
    let (code, reason, outcome) = match &error {
        PutError::Final(cause) => {
            let status = of_put(PutError::clone(cause));
            let more = match **cause {
                PutError::NotStored(_) => ", but only with a new write token",
                _ => "",
            };
            return with_token(&status, "spent", Outcome::NotStored, more);
        }
        PutError::NoSuchBucket(_) => (Code::NotFound, Reason::NoSuchBucket, Outcome::NotStored),
        PutError::Quorum(_) => (Code::InvalidArgument, Reason::BadQuorum, Outcome::NotStored),
        PutError::Version(_) => (Code::InvalidArgument, Reason::BadValue, Outcome::NotStored),
        PutError::Refused { .. } => (
            Code::FailedPrecondition,
            Reason::RefusedByValidator,
            Outcome::NotStored,
        ),
        PutError::Condition(failure) => {
            let found = [
                ("live", failure.live.to_string()),
                ("dots", failure.dots.clone()),
            ];
            return condition_failed(failure, found);
        }
        PutError::Rejected { kind, .. } => {
            let (code, reason) = of_rejection(*kind);
            (code, reason, Outcome::NotStored)
        }
        PutError::Unvalidated(_) => (
            Code::FailedPrecondition,
            Reason::ValidatorFailed,
            Outcome::NotStored,
        ),
        PutError::TooLarge(_) => (
            Code::ResourceExhausted,
            Reason::ObjectTooLarge,
            Outcome::NotStored,
        ),
        PutError::DiskFull(_) => (
            Code::ResourceExhausted,
            Reason::DiskFull,
            Outcome::NotStored,
        ),
        PutError::NotStored(_) => (Code::Unavailable, Reason::NotStored, Outcome::NotStored),
        PutError::Overloaded { .. } => (
            Code::ResourceExhausted,
            Reason::Overloaded,
            Outcome::NotStored,
        ),
        // Stock retry policies repeat a call after UNAVAILABLE. This code is gRPC's own for a call that may have succeeded.
        PutError::Unknown { .. } | PutError::Unheard { .. } => (
            Code::DeadlineExceeded,
            Reason::OutcomeUnknown,
            Outcome::Unknown,
        ),
    };
    new(code, reason, Some(outcome), error)
}

/// The error of a write that may be a repeat. That this attempt has stored nothing says nothing of the others.
pub fn of_repeat(status: Status) -> Status {
    let item = of_item(&status);
    if item.outcome != Outcome::NotStored.as_str() || !item.write_token.is_empty() {
        return status;
    }
    let more =
        "; another attempt with this write token may be stored, so keep the token if you retry";
    with_token(&status, "unused", Outcome::Unknown, more)
}

/// The same status, which also says what has become of the write's token.
fn with_token(status: &Status, state: &str, outcome: Outcome, more: &str) -> Status {
    let Some(mut info) = status.get_details_error_info() else {
        return status.clone();
    };
    let facts = [(WRITE_TOKEN, state), ("outcome", outcome.as_str())];
    info.metadata
        .extend(facts.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let details = ErrorDetails::with_error_info(info.reason, DOMAIN, info.metadata);
    Status::with_error_details(status.code(), [status.message(), more].concat(), details)
}

fn of_rejection(kind: Rejection) -> (Code, Reason) {
    match kind {
        Rejection::OperationRefused => (Code::InvalidArgument, Reason::OperationRefused),
        Rejection::BucketNotTyped => (Code::FailedPrecondition, Reason::BucketNotTyped),
        Rejection::InvalidState => (Code::InvalidArgument, Reason::InvalidState),
        Rejection::RequestIdReused => (Code::InvalidArgument, Reason::RequestIdReused),
        Rejection::RequestIdForgotten => (Code::FailedPrecondition, Reason::RequestIdForgotten),
        Rejection::Conflict => (Code::Aborted, Reason::WriteConflict),
        Rejection::BadContext => (Code::InvalidArgument, Reason::BadContext),
        Rejection::BaseRequired => (Code::Aborted, Reason::BaseRequired),
        Rejection::DocumentGone => (Code::Aborted, Reason::DocumentGone),
        Rejection::KeyFull => (Code::ResourceExhausted, Reason::KeyFull),
        Rejection::TypeFailed => (Code::FailedPrecondition, Reason::TypeFailed),
        Rejection::PluginUnavailable => (Code::Unavailable, Reason::NotStored),
        Rejection::FirstPrimaryUnreachable => (Code::Unavailable, Reason::FirstPrimaryUnreachable),
        Rejection::TokenUnusable => (Code::Unavailable, Reason::TokenUnusable),
        Rejection::TokenReused => (Code::InvalidArgument, Reason::TokenReused),
        Rejection::TooFewReplicas => (Code::Unavailable, Reason::TooFewReplicas),
        Rejection::TooFewPrimaries => (Code::Unavailable, Reason::TooFewPrimaries),
        Rejection::ReadDeadline => (Code::DeadlineExceeded, Reason::Deadline),
    }
}

/// DEADLINE_EXCEEDED only when a deadline passed: a shortage ends the same way however much time a client allows.
pub fn of_upload(error: UploadError) -> Status {
    let code = match &error {
        UploadError::CompileBudget { .. } | UploadError::LibraryFull { .. } => {
            Code::ResourceExhausted
        }
        UploadError::Busy { .. } => Code::Unavailable,
        error if error.is_hosts_fault() => Code::Internal,
        _ => Code::InvalidArgument,
    };
    named(code, error.code(), Some(Outcome::NotStored), &error)
}

/// A binding whose law check did not finish. With very much fuel, a resolver that loops meets the clock on every attempt.
pub fn unchecked(error: &UploadError) -> Status {
    let text = format!(
        "{error}. If this repeats, grant less fuel, or bind it with merge-on-put off, which needs no check"
    );
    named(Code::Internal, error.code(), Some(Outcome::NotStored), text)
}

/// A resolver that may not decide what is stored.
pub fn unlawful(finding: &str) -> Status {
    let error = format!(
        "this resolver may not merge on put. Law check: {finding}. Bind it with merge-on-put off: reads then show what it merges, and every sibling stays stored"
    );
    new(
        Code::FailedPrecondition,
        Reason::UnlawfulResolver,
        Some(Outcome::NotStored),
        error,
    )
}

/// For a resolver that breaks a law which it claims.
pub fn disproved(counterexample: &str) -> Status {
    let error = format!(
        "this resolver was not bound, because gets would show wrong merges. Law check: {counterexample}. Correct it, or use it in a bucket with `--edits`; to bind it anyway, pass `--allow-unlawful`, write `allow-unlawful = true` in a deploy file, or set `allow_unlawful` in the gRPC request or the HTTP query"
    );
    new(
        Code::FailedPrecondition,
        Reason::UnlawfulResolver,
        Some(Outcome::NotStored),
        error,
    )
}

pub fn of_storage(error: StorageError) -> Status {
    new(Code::Internal, Reason::Storage, None, error)
}

/// A limit on the number of items is reached.
pub fn too_many(reason: Reason, error: impl ToString) -> Status {
    new(
        Code::ResourceExhausted,
        reason,
        Some(Outcome::NotStored),
        error,
    )
}

/// The condition of a write does not hold; `found` is machine-readable detail beside the outcome.
pub fn condition_failed<const FACTS: usize>(
    error: impl ToString,
    found: [(&str, String); FACTS],
) -> Status {
    let facts = found.map(|(name, value)| (name.to_owned(), value));
    let mut metadata = HashMap::from(facts);
    metadata.insert("outcome".to_owned(), Outcome::NotStored.as_str().to_owned());
    with_facts(
        Code::FailedPrecondition,
        Reason::ConditionFailed.as_str(),
        metadata,
        error,
    )
}

/// A bucket is not removed with its keys unless that is asked for.
pub fn not_empty(bucket: &BucketName, key: &[u8]) -> Status {
    let key = escape(key);
    let error = format!(
        "bucket {bucket} still holds keys, e.g. `{key}`; delete them, or pass `force` to remove it with all of them"
    );
    new(
        Code::FailedPrecondition,
        Reason::BucketNotEmpty,
        Some(Outcome::NotStored),
        error,
    )
}

/// A batch whose deadline passed with `unanswered` requests still in flight.
pub fn batch_timeout(unanswered: usize) -> Status {
    let error = format!("the batch's deadline passed; {}", not_answered(unanswered));
    let outcome = Some(outcome_of_rest(unanswered));
    new(Code::DeadlineExceeded, Reason::Deadline, outcome, error)
}

/// A batch whose client sends nothing, with `unanswered` requests still in flight.
pub fn batch_idle(unanswered: usize) -> Status {
    let error = format!(
        "the batch received no request for {BATCH_IDLE_MS} ms; open a new batch for further \
         requests; {}",
        not_answered(unanswered)
    );
    let outcome = Some(outcome_of_rest(unanswered));
    new(Code::Cancelled, Reason::BatchIdle, outcome, error)
}

fn not_answered(count: usize) -> String {
    format!("{count} requests were started but not answered, and their writes may be stored")
}

fn outcome_of_rest(unanswered: usize) -> Outcome {
    match unanswered {
        0 => Outcome::NotStored,
        _ => Outcome::Unknown,
    }
}

/// This node has reached its limit of concurrent batches.
pub fn too_many_batches() -> Status {
    let error = format!(
        "this node is already serving {BATCHES_MAX} batches; retry after a pause, or at another \
         node"
    );
    new(
        Code::ResourceExhausted,
        Reason::Overloaded,
        Some(Outcome::NotStored),
        error,
    )
}

/// A connection has reached its limit of requests in flight.
pub fn too_many_requests() -> Status {
    let error = format!(
        "this connection has {REQUESTS_PER_CONNECTION_MAX} requests under way, the limit in its \
         HTTP/2 settings; wait for one of them, or open another connection"
    );
    too_many(Reason::Overloaded, error)
}

/// The listener timed out a request. For a write, the status does not claim that nothing was stored.
pub fn too_slow(stall_timeout: Duration, only_reads: bool) -> Status {
    let error = format!(
        "no response was ready within {} s; the request may still take effect",
        stall_timeout.as_secs()
    );
    expired(error, (!only_reads).then_some(Outcome::Unknown))
}

/// A deadline that has passed.
pub fn expired(error: impl ToString, outcome: Option<Outcome>) -> Status {
    new(Code::DeadlineExceeded, Reason::Deadline, outcome, error)
}

/// Adds a reason to the gRPC library's status for an unreadable message; `None` for other statuses. Such a message was not
/// processed. Malformed bytes are the sender's fault, and a retry cannot succeed.
pub fn of_bare(bare: &Status) -> Option<Status> {
    let (code, reason) = match bare.code() {
        Code::OutOfRange => (Code::OutOfRange, Reason::MessageTooLarge),
        Code::Internal => (Code::InvalidArgument, Reason::BadMessage),
        // No service has the path, and the libraries report only the code.
        Code::Unimplemented if bare.message().is_empty() => return Some(no_such_method()),
        Code::Unimplemented => (Code::Unimplemented, Reason::NotSupported),
        _ => return None,
    };
    let outcome = Some(Outcome::NotStored);
    let mut reasoned = new(code, reason, outcome, bare.message());
    for (name, value) in bare.metadata().as_ref() {
        reasoned.metadata_mut().as_mut().append(name, value.clone());
    }
    Some(reasoned)
}

/// A restore that an error of the gRPC library interrupted; earlier records may be stored.
pub fn of_restored_part(bare: &Status) -> Status {
    match bare.code() {
        Code::Internal => new(
            Code::InvalidArgument,
            Reason::BadMessage,
            Some(Outcome::Unknown),
            bare.message(),
        ),
        code => new(
            code,
            Reason::NotRestored,
            Some(Outcome::Unknown),
            bare.message(),
        ),
    }
}

/// The status of one request of a batch, which does not end the batch.
pub fn of_item(status: &Status) -> ItemError {
    let details = status.get_error_details();
    let info = details.error_info(); // None: not one of ours.
    let fact = |name| info.and_then(|info| info.metadata.get(name).cloned());
    ItemError {
        code: status.code().into(),
        message: status.message().to_owned(),
        reason: info.map(|info| info.reason.clone()).unwrap_or_default(),
        outcome: fact("outcome").unwrap_or_default(),
        write_token: fact(WRITE_TOKEN).unwrap_or_default(),
        retry: fact(RetryHint::METADATA).unwrap_or_default(),
    }
}

/// Some nodes run the previous release.
pub fn of_too_early(error: TooEarly) -> Status {
    new(
        Code::FailedPrecondition,
        Reason::ClusterVersion,
        Some(Outcome::NotStored),
        error,
    )
}

/// A request stream that the stopping node ends; the requests that it accepted have been answered.
pub fn stopping(outcome: Outcome) -> Status {
    let error = "this node is stopping and accepts no more requests; use another node";
    new(Code::Unavailable, Reason::Stopping, Some(outcome), error)
}

/// The request names an origin that this node does not know.
pub fn wrong_cluster() -> Status {
    let error = "this node belongs to another cluster than the one that the client first connected to, \
         or has just started on an empty folder; check the client's addresses, and each node's `advertise_client`";
    new(
        Code::Unavailable,
        Reason::WrongCluster,
        Some(Outcome::NotStored),
        error,
    )
}

/// A node that knows no cluster knows no buckets.
pub fn no_cluster() -> Status {
    let error = "this node has not found its cluster yet; check its seeds and its join token, or \
         ask a member";
    new(
        Code::Unavailable,
        Reason::NoCluster,
        Some(Outcome::NotStored),
        error,
    )
}

/// The node cannot collect its metrics now.
pub fn no_metrics(error: impl ToString) -> Status {
    new(
        Code::Unavailable,
        Reason::NoMetrics,
        None,
        error.to_string(),
    )
}

/// A bucket that the cluster does not have.
pub fn no_such_bucket(name: &BucketName, unheard: Option<&NodeId>) -> Status {
    let advice = unheard.map(|node| format!("the founder {node} has never been heard from, so start it if the bucket should exist, or else ")).unwrap_or_default();
    let error =
        format!("there is no bucket {name}; {advice}create it with `rejoin bucket create {name}`");
    missing(Reason::NoSuchBucket, error)
}

/// A failure of this node that has no type of its own, before it did anything.
pub fn internal(error: String) -> Status {
    new(
        Code::Internal,
        Reason::Node,
        Some(Outcome::NotStored),
        error,
    )
}

/// The same in the middle of an operation, which may have taken effect.
pub fn broken(error: impl ToString) -> Status {
    new(Code::Internal, Reason::Node, Some(Outcome::Unknown), error)
}

/// An HTTP request that is not gRPC.
pub fn not_grpc() -> Status {
    let error = "this path is a gRPC method: POST with the content type application/grpc; for JSON see /v1/openapi.json";
    invalid(Reason::NotGrpc, error)
}

/// A request that came without the budget of its connection.
pub fn uncounted() -> Status {
    internal("the connection of this request has no budget".to_owned())
}

/// The body of an HTTP request, or a part of it, exceeds its limit.
pub fn body_too_large(what: &str, bytes_max: usize) -> Status {
    let error = format!("{what} has more than {bytes_max} bytes; send less");
    new(
        Code::OutOfRange,
        Reason::MessageTooLarge,
        Some(Outcome::NotStored),
        error,
    )
}

/// A request that is refused whoever sends it.
pub fn forbidden(reason: Reason, error: impl ToString) -> Status {
    new(
        Code::PermissionDenied,
        reason,
        Some(Outcome::NotStored),
        error,
    )
}

/// A path that no service of this listener has.
pub fn no_such_method() -> Status {
    let error = "this node has no such method on this port; its services are listed by reflection, e.g. `grpcurl -plaintext HOST:PORT list`";
    let outcome = Some(Outcome::NotStored);
    new(Code::Unimplemented, Reason::NoSuchMethod, outcome, error)
}

/// A method without an access rule.
pub fn no_rule() -> Status {
    let error = "this method has no access rule, so nobody may call it";
    let outcome = Some(Outcome::NotStored);
    new(Code::PermissionDenied, Reason::NoRule, outcome, error)
}

/// An operation that the current state of the cluster does not allow.
pub fn not_now(reason: Reason, error: impl ToString) -> Status {
    new(
        Code::FailedPrecondition,
        reason,
        Some(Outcome::NotStored),
        error,
    )
}

/// A caller that is unknown, or lacks the role; `role` and `bucket` are machine-readable details.
pub fn of_refusal(refusal: &AccessRefusal) -> Status {
    let code = match refusal {
        AccessRefusal::Login(LoginFault::NoKeys) => Code::Unavailable,
        AccessRefusal::Excess(_) => Code::ResourceExhausted,
        _ if refusal.is_of_identity() => Code::Unauthenticated,
        _ => Code::PermissionDenied,
    };
    let facts = [
        ("outcome", Some(Outcome::NotStored.as_str())),
        ("role", refusal.role()),
        ("bucket", refusal.bucket()),
    ];
    let facts = facts.into_iter();
    let facts = facts.filter_map(|(name, fact)| Some((name.to_owned(), fact?.to_owned())));
    with_facts(code, refusal.reason(), facts.collect(), refusal)
}

/// The audit log could not record an administrator's action, which it must do first.
pub fn of_audit(error: AuditError) -> Status {
    let error = format!(
        "nothing was done, because the audit log of this node cannot be written: {error}; free \
         space on its disk, or ask another node"
    );
    new(
        Code::Unavailable,
        Reason::Audit,
        Some(Outcome::NotStored),
        error,
    )
}
