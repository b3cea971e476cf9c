//! Classifies a failed attempt: whether another node may be tried, and which error to return otherwise.
//!
//! Sends nothing and keeps no time.
//!
//! Invariant: a put without a token is retried only if the node returned `outcome: not-stored`, a GOAWAY left its stream out, or
//! the request never left this process because there was no connection.

use crate::error::Error;
use rejoin_core::limits::{CLIENT_BACKOFF_MS, CLIENT_BACKOFF_MS_MAX};
use rejoin_wire::retry_hint::RetryHint;
use std::error::Error as _;
use std::time::Duration;
use tonic::{Code, ConnectError, Status};
use tonic_types::StatusExt as _;

/// The decision about a failed attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judged {
    /// The error to return if no other attempt succeeds.
    pub error: Error,
    /// Another attempt may follow.
    pub may_go_on: bool,
    /// The node gave no answer of its own, or belongs to another cluster; it is avoided for a while.
    pub is_node_unwell: bool,
}

/// The error details that a node returned.
struct Words {
    reason: String,
    is_not_stored: bool,
    retry: RetryHint,
    /// The metadata `write_token`, or empty.
    token: String,
}

impl Words {
    fn is_of_no_bucket(&self) -> bool {
        self.reason == NO_SUCH_BUCKET
    }

    /// The caller has asked to hear of an unreachable first primary, not to wait for it.
    fn may_go_on(&self) -> bool {
        let is_temporary =
            self.retry != RetryHint::No && self.reason != "FIRST_PRIMARY_UNREACHABLE";
        is_temporary || self.is_of_no_bucket()
    }

    /// Whether this attempt has stored nothing, whatever others with its token do.
    fn clears_attempt(&self) -> bool {
        self.is_not_stored || ["spent", "unused"].contains(&self.token.as_str())
    }
}

/// Whether the node that was asked belongs to another cluster than the client's.
pub(crate) fn is_wrong_cluster(status: &Status) -> bool {
    words(status).is_some_and(|words| words.reason == "WRONG_CLUSTER")
}

/// Whether the error comes from a node of the client's cluster, and not from a proxy or the connection.
pub(crate) fn is_from_own_cluster(status: &Status) -> bool {
    words(status).is_some() && !is_wrong_cluster(status)
}

pub(crate) fn is_overloaded(status: &Status) -> bool {
    words(status).is_some_and(|words| words.reason == "OVERLOADED")
}

pub(crate) fn is_outcome_unknown(status: &Status) -> bool {
    words(status).is_some_and(|words| words.reason == "OUTCOME_UNKNOWN")
}

/// Whether no attempt with the request's write token is or will be stored.
pub(crate) fn is_token_spent(status: &Status) -> bool {
    words(status).is_some_and(|words| words.token == "spent")
}

pub(crate) fn is_token_unusable(status: &Status) -> bool {
    words(status).is_some_and(|words| words.reason == "TOKEN_UNUSABLE")
}

/// Whether the node has said that it cannot serve the request. It will say the same to the next one.
pub(crate) fn is_sent_elsewhere(status: &Status) -> bool {
    words(status).is_some_and(|words| words.retry == RetryHint::Elsewhere)
}

/// Whether the node has said that the same request can succeed, later or at another node.
pub fn may_succeed(status: &Status) -> bool {
    words(status).is_some_and(|words| words.retry != RetryHint::No)
}

/// Whether the other nodes are likely to say the same, until some time has passed.
pub(crate) fn needs_time(status: &Status) -> bool {
    is_overloaded(status) || words(status).is_some_and(|words| words.is_of_no_bucket())
}

fn words(status: &Status) -> Option<Words> {
    let details = status.get_error_details();
    let info = details.error_info()?;
    if info.domain != "rejoin" {
        return None;
    }
    let outcome = info.metadata.get("outcome");
    let hint = info.metadata.get(RetryHint::METADATA);
    // A node of 0.5.0 sends no hint.
    let by_code = match status.code() {
        Code::Unavailable | Code::Internal => RetryHint::Elsewhere,
        code if code == Code::DeadlineExceeded || info.reason == "OVERLOADED" => RetryHint::Later,
        _ => RetryHint::No,
    };
    Some(Words {
        retry: hint
            .and_then(|hint| RetryHint::parse(hint))
            .unwrap_or(by_code),
        reason: info.reason.clone(),
        is_not_stored: outcome.is_some_and(|outcome| outcome == "not-stored"),
        token: info
            .metadata
            .get("write_token")
            .cloned()
            .unwrap_or_default(),
    })
}

/// Why no node processed a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unseen {
    /// There was no connection and none could be made, so not a byte of it went out.
    Unconnected,
    /// The connection was closing. Either the request was not sent, or its stream is later than the last stream that
    /// the node accepted (RFC 9113, 6.8). This happens when a node shuts down.
    TurnedBack,
}

fn unseen(status: &Status) -> Option<Unseen> {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return Some(Unseen::Unconnected);
        }
        let is_turned_back = error
            .downcast_ref()
            .is_some_and(|error: &h2::Error| is_turned_back(error));
        let is_unsent = error
            .downcast_ref()
            .is_some_and(|error: &hyper::Error| error.is_canceled());
        if is_turned_back || is_unsent {
            return Some(Unseen::TurnedBack);
        }
        source = error.source();
    }
    None
}

/// A stream that the node accepted fails with a different error, even if the connection closes right after GOAWAY.
/// REFUSED_STREAM is no proof: HAProxy also sends it when it loses a node that has received the request.
fn is_turned_back(error: &h2::Error) -> bool {
    error.is_remote() && error.is_go_away()
}

/// The error reason for an unknown bucket. Other nodes may know it, if this node has just started or the bucket is new.
pub const NO_SUCH_BUCKET: &str = "NO_SUCH_BUCKET";

/// [`judge_get`], in the form of the other judges.
pub(crate) fn judge_read(_node: &str, status: &Status) -> Judged {
    judge_get(status)
}

/// A get changes nothing, so it is retried unless the request is at fault.
pub fn judge_get(status: &Status) -> Judged {
    let words = words(status);
    let blames_request = matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::Unimplemented
    );
    let is_refused = words
        .as_ref()
        .map_or(blames_request, |words| words.retry == RetryHint::No);
    let may_go_on = words.as_ref().map_or(!is_refused, Words::may_go_on);
    let is_node_unwell = (words.is_none() && !is_refused) || is_wrong_cluster(status);
    let message = status.message().to_owned();
    let error = match is_refused {
        true => Error::Refused {
            reason: words.map_or_else(|| format!("{:?}", status.code()), |words| words.reason),
            message,
        },
        false => Error::Unanswered { message },
    };
    Judged {
        error,
        may_go_on,
        is_node_unwell,
    }
}

/// A put at `node` is retried only with the proof that it stored nothing, and if another node may do better.
pub fn judge_put(node: &str, status: &Status) -> Judged {
    judge_write(node, status, |words| words.is_not_stored)
}

/// [`judge_put`] for one attempt with a write token, as if there were no others.
pub(crate) fn judge_token_write(node: &str, status: &Status) -> Judged {
    judge_write(node, status, Words::clears_attempt)
}

fn judge_write(node: &str, status: &Status, stored_nothing: fn(&Words) -> bool) -> Judged {
    let message = status.message().to_owned();
    if let Some(unseen) = unseen(status) {
        let reason = match unseen {
            Unseen::Unconnected => "UNREACHABLE".to_owned(),
            Unseen::TurnedBack => "NOT_PROCESSED".to_owned(),
        };
        return Judged {
            error: Error::NotStored { reason, message },
            may_go_on: true,
            is_node_unwell: unseen == Unseen::Unconnected,
        };
    }
    let Some(words) = words(status).filter(stored_nothing) else {
        let error = Error::UnknownOutcome {
            node: node.to_owned(),
            message,
        };
        return Judged {
            error,
            may_go_on: false,
            is_node_unwell: crate::retry::words(status).is_none(),
        };
    };
    let may_go_on = words.may_go_on();
    let reason = words.reason;
    let error = match words.retry {
        RetryHint::No => Error::Refused { reason, message },
        RetryHint::Elsewhere | RetryHint::Later => Error::NotStored { reason, message },
    };
    Judged {
        error,
        may_go_on,
        is_node_unwell: is_wrong_cluster(status),
    }
}

/// An upload is refused as a put is. Without a refusal it is retried, because a second one changes nothing.
pub fn judge_upload(node: &str, status: &Status) -> Judged {
    let judged = judge_put(node, status);
    match judged.error.may_be_stored() {
        true => judge_get(status),
        false => judged,
    }
}

/// The pause before attempt number `attempt`, counted from 1; `jitter` is a random number from 0 to 1.
pub fn backoff(attempt: u32, jitter: f64) -> Duration {
    let longest = CLIENT_BACKOFF_MS << attempt.saturating_sub(1).min(16);
    let longest = longest.min(CLIENT_BACKOFF_MS_MAX) as f64;
    Duration::from_secs_f64(longest * (0.5 + 0.5 * jitter.clamp(0.0, 1.0)) / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic_types::ErrorDetails;

    fn status(code: Code, reason: &str, outcome: Option<&str>) -> Status {
        let outcome = outcome.map(|outcome| ("outcome".to_owned(), outcome.to_owned()));
        let metadata: std::collections::HashMap<_, _> = outcome.into_iter().collect();
        let details = ErrorDetails::with_error_info(reason, "rejoin", metadata);
        Status::with_error_details(code, "why", details)
    }

    #[test]
    fn a_put_goes_on_only_after_the_word_not_stored() {
        for code in [
            Code::Cancelled,
            Code::DeadlineExceeded,
            Code::Unavailable,
            Code::Unknown,
            Code::Internal,
            Code::ResourceExhausted,
            Code::InvalidArgument,
        ] {
            for status in [
                Status::new(code, "why"),
                status(code, "OUTCOME_UNKNOWN", Some("unknown")),
                status(code, "NOT_STORED", None),
            ] {
                let judged = judge_put("n1", &status);
                assert!(!judged.may_go_on, "{status:?}");
                assert!(judged.error.may_be_stored(), "{status:?}");
                assert!(!judged.error.is_retry_safe(), "{status:?}");
            }
        }
    }

    /// The result of a put when the node sends these frames for its stream, the first of the connection.
    async fn told_after(frames: &'static [u8]) -> Status {
        use rejoin_wire::proto::v1::PutRequest;
        use rejoin_wire::proto::v1::kv_client::KvClient;
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a port");
        let address = listener.local_addr().expect("an address");
        let serving = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
            stream.write_all(&settings).await.expect("it reads");
            stream.read_exact(&mut [0; 24]).await.expect("a preface");
            loop {
                let mut head = [0; 9];
                stream.read_exact(&mut head).await.expect("a frame");
                let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
                let mut rest = vec![0; length as usize];
                stream.read_exact(&mut rest).await.expect("a whole frame");
                if head[3] == 1 {
                    break; // The headers of the request.
                }
            }
            stream.write_all(frames).await.expect("it reads");
            stream.shutdown().await.expect("it reads");
            // Reads on, so that what was said is not lost to a reset of the connection.
            let mut rest = Vec::new();
            drop(stream.read_to_end(&mut rest).await);
        });
        let mut client = KvClient::connect(format!("http://{address}")).await;
        let client = client.as_mut().expect("it connects");
        let told = client.put(PutRequest::default()).await;
        let told = told.expect_err("nobody answers");
        serving.abort();
        told
    }

    #[tokio::test]
    async fn a_put_goes_on_if_the_node_did_not_take_its_stream_and_not_if_it_may_have() {
        const GOAWAY_BEFORE: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        const GOAWAY_AFTER: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];
        const REFUSED: &[u8] = &[0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 7];
        const CANCELLED: &[u8] = &[0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 8];
        let judged = judge_put("n1", &told_after(GOAWAY_BEFORE).await);
        assert!(
            judged.may_go_on && judged.error.is_retry_safe(),
            "{judged:?}"
        );
        assert!(!judged.is_node_unwell, "{judged:?}");
        for frames in [GOAWAY_AFTER, REFUSED, CANCELLED, b""] {
            let judged = judge_put("n1", &told_after(frames).await);
            assert!(
                !judged.may_go_on && judged.error.may_be_stored(),
                "{judged:?}"
            );
        }
    }

    #[test]
    fn the_word_of_somebody_else_is_not_believed() {
        let outcome = [("outcome".to_owned(), "not-stored".to_owned())];
        let details = ErrorDetails::with_error_info("NOT_STORED", "a-proxy", outcome);
        let status = Status::with_error_details(Code::Unavailable, "why", details);
        assert!(judge_put("n1", &status).error.may_be_stored());
    }

    #[test]
    fn decisions_are_those_of_the_table_that_all_clients_share() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../clients/conformance/retries.jsonl"
        );
        for line in std::fs::read_to_string(path).unwrap().lines() {
            let row: serde_json::Value = serde_json::from_str(line).unwrap();
            let text = |name: &str| Some(row[name].as_str()?.to_owned());
            let name = text("code").unwrap().replace('_', "");
            let code = (0..17)
                .map(Code::from)
                .find(|code| format!("{code:?}").eq_ignore_ascii_case(&name));
            let facts = ["outcome", "retry"]
                .into_iter()
                .filter_map(|name| Some((name.to_owned(), text(name)?)));
            let facts: std::collections::HashMap<_, _> = facts.collect();
            let details = ErrorDetails::with_error_info(text("reason").unwrap(), "rejoin", facts);
            let status = Status::with_error_details(code.unwrap(), "why", details);
            let decision = |judged: Judged| match (judged.error, judged.may_go_on) {
                (Error::UnknownOutcome { .. }, false) => "unknown-outcome",
                (Error::Refused { .. }, false) => "refused",
                (Error::Refused { .. }, true) => "next-then-refused",
                (_, false) => "unavailable",
                (_, true) => "next",
            };
            assert_eq!(row["read"], decision(judge_get(&status)), "{line}");
            assert_eq!(row["write"], decision(judge_put("n1", &status)), "{line}");
            assert_eq!(row["doubts_node"], is_sent_elsewhere(&status), "{line}");
        }
    }

    #[test]
    fn a_get_goes_on_whatever_became_of_the_node() {
        for status in [
            Status::unavailable("gone"),
            Status::deadline_exceeded("late"),
            Status::unknown("broken"),
            status(Code::Unavailable, "TOO_FEW_REPLICAS", None),
            status(Code::ResourceExhausted, "OVERLOADED", None),
        ] {
            let judged = judge_get(&status);
            assert!(
                judged.may_go_on && judged.error.is_retry_safe(),
                "{status:?}"
            );
            let spoke = status.get_error_details().error_info().is_some();
            assert_eq!(judged.is_node_unwell, !spoke, "{status:?}");
        }
    }

    #[test]
    fn pauses_grow_to_a_bound_and_differ() {
        assert_eq!(backoff(1, 1.0), Duration::from_millis(CLIENT_BACKOFF_MS));
        assert_eq!(
            backoff(1, 0.0),
            Duration::from_millis(CLIENT_BACKOFF_MS / 2)
        );
        assert!(backoff(3, 0.5) > backoff(2, 0.5));
        for attempt in [10, 64, u32::MAX] {
            let longest = Duration::from_millis(CLIENT_BACKOFF_MS_MAX);
            assert_eq!(backoff(attempt, 1.0), longest);
        }
    }
}
