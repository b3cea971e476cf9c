//! Lets concurrent calls to one node share a stream, by the rules in `pipeline.proto`.
//!
//! This file opens streams and moves their messages; `ledger` keeps track of the calls of each, and `allowance` of how much a
//! proxy lets them carry.
//!
//! Invariant: no call waits for a stream. A call is handed back for unary sending only if no node will ever start it.

mod allowance;
mod ledger;

use crate::token::Known;
use futures_util::{StreamExt as _, stream};
use ledger::{AGE_MAX, CallLedger};
use prost::Message as _;
use rejoin_core::limits::DEADLINE_MAX_MS;
use rejoin_core::limits::pipeline::PIPELINE_READY_MS;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1::PipelineCallsRequest;
use rejoin_wire::proto::v1::pipeline_client::PipelineClient;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tonic::Status;

/// The pipelined calls of one connection.
#[derive(Debug)]
pub struct CallPipeline {
    channel: Known,
    /// The latest stream. Earlier ones may still be receiving replies.
    latest: Mutex<Option<SharedLedger>>,
}

/// Shared by a stream's callers, its request body and its reader. Never locked over an await.
type SharedLedger = Arc<Mutex<CallLedger>>;

impl CallPipeline {
    pub fn new(channel: Known) -> Self {
        Self {
            channel,
            latest: Mutex::default(),
        }
    }

    /// Makes a call over the stream; dropping the future cancels it. `None`: the call was not made, and never will be.
    pub async fn call<Q: UnaryRequest>(
        &self,
        request: &Q,
        deadline: Instant,
        is_concurrent: bool,
    ) -> Option<Result<Q::Response, Status>> {
        let ledger = self.stream(is_concurrent)?;
        let (id, outcome) = lock(&ledger).add(request, deadline)?;
        let _cancel = CancelOnDrop(ledger, id);
        let outcome = outcome
            .await
            .unwrap_or_else(|_| Some(Err(ledger::lost())))?;
        Some(outcome.and_then(|response| {
            Q::Response::decode(response).map_err(|error| Status::internal(error.to_string()))
        }))
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "runs in the user's program, which has no supervisor"
    )]
    fn stream(&self, may_open: bool) -> Option<SharedLedger> {
        let mut latest = lock(&self.latest);
        if may_open
            && latest
                .as_ref()
                .is_none_or(|ledger| lock(ledger).may_be_replaced())
        {
            let successor = latest.as_ref().map(|ledger| lock(ledger).successor());
            let ledger = latest.insert(Arc::new(Mutex::new(successor.unwrap_or_default())));
            tokio::spawn(run(self.channel.clone(), EndOnDrop(Arc::clone(ledger))));
        }
        latest.clone()
    }
}

impl Drop for CallPipeline {
    fn drop(&mut self) {
        if let Some(ledger) = lock(&self.latest).take() {
            lock(&ledger).close();
        }
    }
}

struct CancelOnDrop(SharedLedger, u64);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        lock(&self.0).cancel(self.1);
    }
}

/// Settles the calls of a stream however its task ends, also with its runtime.
struct EndOnDrop(SharedLedger);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        lock(&self.0).end();
    }
}

/// Opens a stream, and reads it to its end.
async fn run(channel: Known, guard: EndOnDrop) {
    let ledger = &guard.0;
    let due_trial = lock(ledger).allowance().due_trial();
    if let Some(messages) = due_trial {
        let trial = run_trial(channel.clone(), messages);
        let outcome = timeout(Duration::from_millis(PIPELINE_READY_MS), trial).await;
        let is_carried = matches!(outcome, Ok(Some(())));
        lock(ledger).allowance().on_trial(messages, is_carried);
    }
    if lock(ledger).allowance().proven_bytes() == 0 {
        tracing::debug!("the node or a proxy does not carry a trial stream; using unary calls");
        return;
    }
    let sending = Arc::clone(ledger);
    let requests = stream::iter([PipelineCallsRequest::default()])
        .chain(stream::poll_fn(move |cx| lock(&sending).poll_message(cx)));
    let opened_at = Instant::now();
    let handshake = async {
        let response = PipelineClient::new(channel).calls(requests).await.ok()?;
        let mut responses = response.into_inner();
        let first = responses.message().await.ok()??;
        Some((first.ready?, first, responses))
    };
    let handshake = timeout(Duration::from_millis(PIPELINE_READY_MS), handshake);
    let Ok(Some((limits, first, mut responses))) = handshake.await else {
        tracing::debug!("the node or a proxy does not support pipelining; using unary calls");
        return;
    };
    lock(ledger).on_ready(limits, opened_at.elapsed());
    lock(ledger).on_message(first);
    let mut reading = std::pin::pin!(async {
        while let Ok(Some(message)) = responses.message().await {
            lock(ledger).on_message(message);
        }
    });
    if timeout(AGE_MAX, &mut reading).await.is_ok() {
        return;
    }
    lock(ledger).close();
    // A frozen node never ends the stream. Its calls wait until their own deadlines, as unary ones do.
    let interval = Duration::from_millis(DEADLINE_MAX_MS);
    while timeout(interval, &mut reading).await.is_err() && lock(ledger).has_unanswered() {}
}

/// Succeeds if the node ends a stream of padding without `closing` or an error. It has then read all of it.
async fn run_trial(channel: Known, messages: u64) -> Option<()> {
    let padding = stream::iter(vec![allowance::padding(); messages as usize]);
    let response = PipelineClient::new(channel).calls(padding).await.ok()?;
    let mut responses = response.into_inner();
    let first = responses.message().await.ok()??;
    let has_ended = responses.message().await.ok()?.is_none();
    // A stream that a proxy has reset can look complete, but has no trailers.
    responses.trailers().await.ok()??;
    (first.ready.is_some() && first.closing.is_none() && has_ended).then_some(())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
