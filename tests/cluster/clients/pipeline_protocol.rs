//! `Pipeline.Calls` as `pipeline.proto` describes it, spoken message by message to real nodes.

use crate::harness::{Harness, WAIT_MAX, error_info, getting, putting, until};
use crate::node::metrics::sample;
use crate::security::access::callers::{self, Kind, SecuredNode, of_one_node};
use prost::Message as _;
use rejoin_core::limits::BATCHES_MAX;
use rejoin_core::limits::pipeline::PIPELINE_RESERVED_BYTES;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1::pipeline_client::PipelineClient;
use rejoin_wire::proto::v1::{
    self as proto, PipelineCall, PipelineCallsRequest, PipelineCallsResponse, PipelineHeader,
    PipelineReply,
};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

const REQUEST_BYTES: &str = r#"rejoin_arriving_request_bytes{listener="clients"}"#;

struct RawStream {
    requests: mpsc::Sender<PipelineCallsRequest>,
    responses: Streaming<PipelineCallsResponse>,
    limits: proto::PipelineReady,
    ready_at: Instant,
    /// From `closing`.
    last_id: Option<u64>,
}

impl RawStream {
    async fn open(url: String, authorization: Option<String>) -> Self {
        let (requests, queue) = mpsc::channel(8);
        requests.try_send(PipelineCallsRequest::default()).unwrap();
        let mut request = Request::new(ReceiverStream::new(queue));
        if let Some(header) = authorization {
            request
                .metadata_mut()
                .insert("authorization", header.parse().unwrap());
        }
        let mut client = PipelineClient::connect(url).await.unwrap();
        let mut responses = client.calls(request).await.unwrap().into_inner();
        let limits = responses.message().await.unwrap().unwrap().ready.unwrap();
        Self {
            requests,
            responses,
            limits,
            ready_at: Instant::now(),
            last_id: None,
        }
    }

    fn send(&self, calls: impl IntoIterator<Item = PipelineCall>, cancel: &[u64]) {
        let message = PipelineCallsRequest {
            calls: calls.into_iter().collect(),
            cancel: cancel.to_vec(),
        };
        self.requests.try_send(message).unwrap();
    }

    async fn message(&mut self) -> Result<Option<Vec<PipelineReply>>, Status> {
        let message = tokio::time::timeout(WAIT_MAX, self.responses.message()).await;
        Ok(message.expect("a message or the end")?.map(|message| {
            self.last_id = self.last_id.or(message.closing.map(|it| it.last_id));
            message.replies
        }))
    }

    /// Reads until so many calls have ended. Returns all parts in their order.
    async fn replies(&mut self, calls: usize) -> Vec<PipelineReply> {
        let mut replies: Vec<PipelineReply> = Vec::new();
        while replies.iter().filter(|reply| !reply.more).count() < calls {
            replies.extend(self.message().await.unwrap().expect("more replies"));
        }
        replies
    }

    async fn ask(&mut self, call: PipelineCall) -> PipelineReply {
        self.send([call], &[]);
        self.replies(1).await.remove(0)
    }

    /// The ids that are answered before the stream ends.
    async fn rest(&mut self) -> Result<Vec<u64>, Status> {
        let mut ids = Vec::new();
        while let Some(replies) = self.message().await? {
            ids.extend(replies.iter().map(|reply| reply.id));
        }
        Ok(ids)
    }
}

fn call<Q: UnaryRequest>(id: u64, request: Q) -> PipelineCall {
    PipelineCall {
        id,
        method: Q::METHOD.into(),
        request: request.encode_to_vec().into(),
        deadline_ms: u64::MAX,
        headers: Vec::new(),
    }
}

fn with_header(mut call: PipelineCall, name: &str, value: &str) -> PipelineCall {
    call.headers.push(PipelineHeader {
        name: name.to_owned(),
        value: value.to_owned(),
    });
    call
}

/// The reason of an error that stored nothing.
fn refusal(reply: PipelineReply) -> String {
    let error = reply.error.expect("an error");
    let (reason, facts) = error_info(&Status::with_details(
        error.code.into(),
        error.message,
        error.details,
    ));
    assert_eq!(facts["outcome"], "not-stored");
    reason
}

async fn one_node() -> (Harness, RawStream) {
    let harness = Harness::of(1).await;
    harness.node(0).await.create("notes", of_one_node()).await;
    let stream = RawStream::open(harness.cluster.url(0), None).await;
    (harness, stream)
}

async fn is_stored(harness: &Harness, key: &str) -> bool {
    !harness
        .node(0)
        .await
        .record("notes", key)
        .await
        .siblings
        .is_empty()
}

#[tokio::test]
async fn each_call_has_its_own_error_and_trace() {
    let (harness, mut stream) = one_node().await;
    let put = |id| call(id, putting("notes", "k", "v"));
    let calls = [
        call(1, putting("missing", "k", "v")),
        PipelineCall {
            method: 99,
            ..put(2)
        },
        PipelineCall {
            request: vec![0xff].into(),
            ..put(3)
        },
        PipelineCall {
            deadline_ms: 0,
            ..put(4)
        },
        with_header(
            with_header(put(5), "rejoin-trace", "1"),
            "x-request-id",
            "fifth",
        ),
        put(6),
    ];
    stream.send(calls, &[]);
    let mut replies = stream.replies(6).await;
    replies.sort_by_key(|reply| reply.id);
    let reasons: Vec<_> = replies.drain(..4).map(refusal).collect();
    assert_eq!(
        reasons,
        [
            "NO_SUCH_BUCKET",
            "NO_SUCH_METHOD",
            "BAD_MESSAGE",
            "BAD_DEADLINE"
        ]
    );
    assert!(replies.iter().all(|reply| reply.error.is_none()));
    assert!(replies[0].headers.iter().any(|it| it.value == "fifth"));
    assert!(
        replies[0]
            .headers
            .iter()
            .any(|it| it.name == "rejoin-trace")
    );
    assert_eq!(replies[1].headers, []);

    stream.send([call(6, putting("notes", "repeated-id", "v"))], &[]);
    assert_eq!(
        error_info(&stream.rest().await.unwrap_err()).0,
        "BAD_MESSAGE"
    );
    assert!(!is_stored(&harness, "repeated-id").await);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn call_that_waited_beyond_its_deadline_is_not_started() {
    let (harness, mut stream) = one_node().await;
    harness.pause(0).await;
    let late = PipelineCall {
        deadline_ms: stream.ready_at.elapsed().as_millis() as u64 + 300,
        ..call(1, putting("notes", "late", "v"))
    };
    stream.send([late, call(2, putting("notes", "patient", "v"))], &[]);
    tokio::time::sleep(Duration::from_millis(300)).await; // The fault, not a wait for a result.
    harness.cluster.resume(0);
    assert_eq!(refusal(stream.replies(2).await.remove(0)), "DEADLINE");
    assert!(!is_stored(&harness, "late").await && is_stored(&harness, "patient").await);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn small_reply_overtakes_a_large_one() {
    let (harness, mut stream) = one_node().await;
    let large = "x".repeat(1_000_000);
    let node = harness.node(0).await;
    // Both are in the cache then, so that neither waits for the disk.
    for (key, value) in [("large", &*large), ("small", "x")] {
        node.try_put(putting("notes", key, value)).await.unwrap();
    }
    stream.send(
        [
            call(1, getting("notes", "large")),
            call(2, getting("notes", "small")),
        ],
        &[],
    );
    let mut parts = stream.replies(2).await;
    assert_eq!(parts.last().unwrap().id, 1);
    parts.retain(|part| part.id == 1);
    let parts: Vec<_> = parts.into_iter().map(|part| part.response).collect();
    let response = proto::GetResponse::decode(&parts.concat()[..]).unwrap();
    assert!(response.values[0].value == large);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn slow_calls_hold_up_no_other_and_a_stopping_node_answers_those_not_cancelled() {
    let mut harness = Harness::without_fallbacks(3).await;
    harness.edit("bucket create notes").await;
    let mut stream = RawStream::open(harness.cluster.url(0), None).await;
    let put = |id: u64, w| {
        call(
            id,
            proto::PutRequest {
                w: Some(w),
                ..putting("notes", &id.to_string(), "v")
            },
        )
    };
    harness.pause(2).await;
    stream.send([put(1, 3), put(2, 3)], &[]);
    stream.send([put(3, 1)], &[1]);
    assert_eq!(stream.replies(1).await[0].id, 3);

    let frozen = rustix::process::Pid::from_raw(harness.process(2) as i32).unwrap();
    let reading = async {
        let mut ids = Vec::new();
        while stream.last_id.is_none() {
            ids.extend(
                stream
                    .message()
                    .await
                    .unwrap()
                    .unwrap()
                    .iter()
                    .map(|it| it.id),
            );
        }
        stream.send([put(4, 1)], &[]);
        rustix::process::kill_process(frozen, rustix::process::Signal::CONT).unwrap();
        [ids, stream.rest().await.unwrap()].concat()
    };
    let (stopped, answered) = tokio::join!(harness.cluster.stop_node(0), reading);
    assert!(stopped.unwrap());
    assert_eq!((answered, stream.last_id), (vec![2], Some(3)));
    harness.restart(0).await;
    assert!(!is_stored(&harness, "4").await);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn call_beyond_the_limit_closes_the_stream_and_never_starts() {
    let (harness, mut stream) = one_node().await;
    let limit = u64::from(stream.limits.calls_max);
    stream.send(
        (1..=limit + 1).map(|id| call(id, putting("notes", &id.to_string(), "v"))),
        &[],
    );
    assert_eq!(stream.rest().await.unwrap().len() as u64, limit);
    assert_eq!(stream.last_id, Some(limit));
    assert!(is_stored(&harness, &limit.to_string()).await);
    assert!(!is_stored(&harness, &(limit + 1).to_string()).await);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn streams_count_against_the_request_budget_and_not_as_batches() {
    let (harness, _) = one_node().await;
    let opening = (0..2 * BATCHES_MAX).map(|_| RawStream::open(harness.cluster.url(0), None));
    let streams = futures_util::future::join_all(opening).await;
    assert!(
        sample(&harness, 0, REQUEST_BYTES).await
            >= (streams.len() * PIPELINE_RESERVED_BYTES) as f64
    );
    drop(streams);
    until("all is released", async || {
        sample(&harness, 0, REQUEST_BYTES).await == 0.0
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn idle_stream_is_closed_at_its_age() {
    let (harness, mut stream) = one_node().await;
    assert!(stream.rest().await.unwrap().is_empty());
    assert_eq!(stream.last_id, Some(0));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn each_call_is_authorized_and_audited_and_revocation_reaches_an_open_stream() {
    let secured = SecuredNode::open(&[]).await;
    secured.fill("mine").await;
    secured.fill("other").await;
    let mut stream = RawStream::open(secured.url(), secured.header(Kind::Reader)).await;
    let code = |reply: PipelineReply| tonic::Code::from(reply.error.unwrap_or_default().code);
    let put = with_header(
        call(1, putting("mine", "k", "v")),
        "x-request-id",
        "the-put",
    );
    for forbidden in [put, call(2, getting("other", "k"))] {
        assert_eq!(
            code(stream.ask(forbidden).await),
            tonic::Code::PermissionDenied
        );
    }
    assert_eq!(stream.ask(call(3, getting("mine", "k"))).await.error, None);
    until("the refusal is audited as that of a put", async || {
        let mut lines = secured.audit().into_iter().map(|line| line.to_string());
        lines.any(|line| line.contains("the-put") && line.contains("Kv/Put"))
    })
    .await;

    let reader = secured.node(Kind::Reader).await;
    secured
        .edit(|file| file.reader_tokens = vec![callers::drawn()])
        .await;
    until("the token is revoked", async || {
        reader.try_get(getting("mine", "k")).await.is_err()
    })
    .await;
    assert_eq!(
        code(stream.ask(call(4, getting("mine", "k"))).await),
        tonic::Code::Unauthenticated
    );
    assert_eq!(stream.last_id, Some(4));
    drop(stream);
    secured.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn forced_delete_needs_an_admin_and_is_audited() {
    let secured = SecuredNode::open(&[]).await;
    secured.fill("mine").await;
    let delete = |force| proto::DeleteRequest {
        bucket: "mine".to_owned(),
        key: "k".into(),
        force,
        ..Default::default()
    };
    let mut writer = RawStream::open(secured.url(), secured.header(Kind::Writer)).await;
    let mut admin = RawStream::open(secured.url(), secured.header(Kind::Admin)).await;
    assert_eq!(
        refusal(writer.ask(call(1, delete(true))).await),
        "NOT_PERMITTED"
    );
    assert_eq!(admin.ask(call(1, delete(true))).await.error, None);
    assert_eq!(writer.ask(call(2, delete(false))).await.error, None);
    let mut lines = secured.audit();
    lines.retain(|line| line["stage"] == "begun" && line["rpc"] == "/rejoin.v1.Kv/Delete");
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert_eq!(lines[0]["who"], "admin");
    drop((writer, admin));
    secured.end().await;
}
