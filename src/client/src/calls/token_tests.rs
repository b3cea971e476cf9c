//! Writes with tokens, whose attempts end as a script says.

use super::*;
use crate::placement::{CopyCount, RoutingTable};
use crate::refresh::Fresh;
use crate::settlement::node_error;
use crate::write_token::AttemptToken;
use futures_util::FutureExt as _;
use rejoin_core::names::BucketName;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::net::TcpListener;
use tonic::Code;

const LONG: Duration = Duration::from_secs(60);
const TERMS: Option<TokenTerms> = Some(TokenTerms {
    is_local: false,
    transfer_time: Duration::ZERO,
});

/// How an attempt ends.
#[derive(Clone)]
enum Ending {
    Stored,
    /// Well after the first waiting time.
    StoredLate,
    Never,
    Failed(Status),
}

/// Three primaries, of which the first is known to be alive.
struct Cluster {
    fresh: Fresh,
    ring: proto::RingResponse,
    listeners: Vec<TcpListener>,
}

fn table(ring: &proto::RingResponse) -> RoutingTable {
    let answered = ring.members[0].address.as_str().into();
    RoutingTable::of(ring.clone(), &answered, &BTreeMap::new()).expect("a ring")
}

fn key() -> Key {
    let bucket = BucketName::new("carts").expect("a name");
    Key::new(bucket, Bytes::from_static(b"anna")).expect("a key")
}

fn failed(code: Code, reason: &str, outcome: &str, token: &str) -> Ending {
    Ending::Failed(node_error(code, reason, outcome, token))
}

fn broken() -> Ending {
    Ending::Failed(Status::unavailable("broken"))
}

fn refused_copy() -> Ending {
    failed(
        Code::FailedPrecondition,
        "CONDITION_FAILED",
        "unknown",
        "unused",
    )
}

impl Cluster {
    /// No probe is ever answered.
    async fn silent() -> Self {
        let mut listeners = Vec::new();
        let mut members = Vec::new();
        for process in 1..=3 {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            members.push(proto::Member {
                node: format!("n{process}"),
                address: format!("http://{}", listener.local_addr().expect("an address")),
                process,
                ..proto::Member::default()
            });
            listeners.push(listener);
        }
        let owners = proto::Owners {
            nodes: members.iter().map(|member| member.node.clone()).collect(),
            ..proto::Owners::default()
        };
        let ring = proto::RingResponse {
            members,
            partitions: vec![owners; 64],
            partition_count: 64,
            token_time_ms: 1,
            ..proto::RingResponse::default()
        };
        let fresh = Fresh::knowing(table(&ring));
        let copies = CopyCount { n: 3, per_zone: 0 };
        let bucket = key().bucket().clone();
        fresh.membership.known_replicas().insert(bucket, copies);
        let first: Arc<str> = ring.members[0].address.as_str().into();
        fresh
            .membership
            .nodes
            .line(&first)
            .expect("an address")
            .on_answer();
        Self {
            fresh,
            ring,
            listeners,
        }
    }

    /// Every probe fails at once, so none holds an attempt back.
    async fn new() -> Self {
        let mut cluster = Self::silent().await;
        for listener in cluster.listeners.drain(..) {
            tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        }
        cluster
    }

    /// The result and the attempts of a write. The last ending is also that of all further attempts.
    async fn write(
        &self,
        terms: Option<TokenTerms>,
        timeout: Duration,
        script: &[Ending],
    ) -> (Result<(), Error>, Vec<NodeAttempt>) {
        let attempts = RefCell::new(Vec::new());
        let send = |attempt: NodeAttempt| {
            let ending = script[attempts.borrow().len().min(script.len() - 1)].clone();
            let left = attempt.left;
            attempts.borrow_mut().push(attempt);
            async move {
                match ending {
                    Ending::Stored => Ok(()),
                    Ending::StoredLate => tokio::time::sleep(Duration::from_secs(1)).map(Ok).await,
                    Ending::Never => {
                        tokio::time::sleep(left).await;
                        Err(Status::deadline_exceeded("no answer"))
                    }
                    Ending::Failed(status) => Err(status),
                }
            }
        };
        let route = WriteRoute::Ordered(key());
        let end = Instant::now() + timeout;
        let membership = &self.fresh.membership;
        let result = write(membership, TimedMethod::Put, &route, terms, end, send).await;
        (result.map(drop), attempts.into_inner())
    }
}

/// A letter for each attempt's token, in upper case if the attempt is the sole one; `-` for none.
fn tokens(attempts: &[NodeAttempt]) -> String {
    let mut seen: Vec<Bytes> = Vec::new();
    let mut letters = String::new();
    for attempt in attempts {
        let Some(AttemptToken { bytes, is_sole }) = attempt.token.clone() else {
            letters.push('-');
            continue;
        };
        let index = seen
            .iter()
            .position(|it| *it == bytes)
            .unwrap_or(seen.len());
        if index == seen.len() {
            seen.push(bytes);
        }
        let first = if is_sole { b'A' } else { b'a' };
        letters.push(char::from(first + index as u8));
    }
    letters
}

#[tokio::test]
async fn late_or_broken_write_is_repeated_at_another_node() {
    for first in [Ending::Never, broken()] {
        let cluster = Cluster::new().await;
        let (result, attempts) = cluster.write(TERMS, LONG, &[first, Ending::Stored]).await;
        assert_eq!((result, tokens(&attempts).as_str()), (Ok(()), "Aa"));
        assert!(!Arc::ptr_eq(&attempts[0].line, &attempts[1].line));
        assert_eq!(attempts[1].earlier.in_flight, 0, "no `rejoin-copies`");
    }
}

#[tokio::test]
async fn write_without_a_token_is_not_repeated() {
    for (first, is_stored) in [(Ending::StoredLate, true), (broken(), false)] {
        let cluster = Cluster::new().await;
        let (result, attempts) = cluster.write(None, LONG, &[first, Ending::Stored]).await;
        assert_eq!(
            (result.is_ok(), tokens(&attempts).as_str()),
            (is_stored, "-")
        );
    }
}

#[tokio::test]
async fn first_attempt_can_win_while_its_repeat_waits_for_a_probe() {
    let cluster = Cluster::silent().await;
    let (result, attempts) = cluster.write(TERMS, LONG, &[Ending::StoredLate]).await;
    assert_eq!((result, tokens(&attempts).as_str()), (Ok(()), "A"));
}

#[tokio::test]
async fn refusal_of_a_copy_does_not_end_the_write() {
    let script = [Ending::Never, refused_copy(), Ending::Stored];
    let (result, attempts) = Cluster::new().await.write(TERMS, LONG, &script).await;
    assert_eq!((result, tokens(&attempts).as_str()), (Ok(()), "Aaa"));
}

#[tokio::test]
async fn write_that_ends_unsettled_has_an_unknown_outcome() {
    let script = [broken(), refused_copy()];
    let timeout = Duration::from_secs(2);
    let (result, attempts) = Cluster::new().await.write(TERMS, timeout, &script).await;
    assert!(result.is_err_and(|error| error.may_be_stored()));
    let tokens = tokens(&attempts);
    assert!(
        tokens.starts_with("Aa") && tokens.trim_end_matches('a') == "A",
        "{tokens}"
    );
}

#[tokio::test]
async fn spent_token_is_replaced() {
    for first in [Ending::Never, broken()] {
        let spent = failed(Code::Unavailable, "NOT_STORED", "not-stored", "spent");
        let script = [first, spent, Ending::Stored];
        let (result, attempts) = Cluster::new().await.write(TERMS, LONG, &script).await;
        assert_eq!((result, tokens(&attempts).as_str()), (Ok(()), "AaB"));
    }
}

#[tokio::test]
async fn unusable_token_is_left_out_at_the_same_node() {
    let script = [
        failed(Code::Unavailable, "TOKEN_UNUSABLE", "not-stored", ""),
        failed(Code::ResourceExhausted, "DISK_FULL", "not-stored", ""),
        Ending::Stored,
    ];
    let cluster = Cluster::new().await;
    let (result, attempts) = cluster.write(TERMS, LONG, &script).await;
    assert_eq!((result, tokens(&attempts).as_str()), (Ok(()), "A-B"));
    assert!(Arc::ptr_eq(&attempts[0].line, &attempts[1].line));
    let suspected = cluster.fresh.membership.until_suspected();
    assert!(suspected.now_or_never().is_some());
}

#[tokio::test]
async fn new_process_is_taken_over_without_waking_watchers() {
    let mut cluster = Cluster::new().await;
    let watcher = cluster.fresh.membership.watch();
    cluster.ring.members[2].process = 9;
    cluster.ring.token_time_ms = 7_000;
    cluster.fresh.membership.knows(table(&cluster.ring));
    assert!(!watcher.has_changed().expect("the client lives"));
    let (_, attempts) = cluster.write(TERMS, LONG, &[Ending::Stored]).await;
    let token = attempts[0].token.clone().expect("a token");
    assert_eq!(token.bytes[32..], 9_u64.to_be_bytes());
}
