//! The calls of one stream: which may join it, which have been sent, and what becomes of each.
//!
//! Does no I/O.
//!
//! Invariant: a call counts as not made only if it never left this ledger, or the node said that it will not start it.

use super::allowance::Allowance;
use bytes::Bytes;
use rejoin_core::limits::GET_BYTES_MAX;
use rejoin_core::limits::pipeline::{
    PIPELINE_CALL_OVERHEAD_BYTES, PIPELINE_HANDSHAKES_LEFT_MIN, PIPELINE_RETRY_MS,
};
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1::{
    PipelineCall, PipelineCallsRequest, PipelineCallsResponse, PipelineReady, PipelineReply,
};
use std::collections::BTreeMap;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tonic::Status;

/// How long a stream takes calls. A proxy keeps a stream at its node even if that is frozen, and ends it at an idle
/// timeout or some time after a reload. A unary call is routed and timed afresh.
pub(super) const AGE_MAX: Duration = Duration::from_secs(2);

/// The encoded response or the error of a call; `None` if it was not made.
type CallOutcome = Option<Result<Bytes, Status>>;

/// The client's end of a stream.
#[derive(Debug, Default)]
pub(super) struct CallLedger {
    state: StreamState,
    allowance: Allowance,
    last_id: u64,
    /// Calls up to this one have been given to the connection.
    sent_id: u64,
    unsent: PipelineCallsRequest,
    unanswered: BTreeMap<u64, UnansweredCall>,
    window_bytes: usize,
    stream_bytes: u64,
    /// Wakes the request body.
    sender: Option<Waker>,
}

#[derive(Debug, Default)]
enum StreamState {
    #[default]
    Opening,
    Open {
        limits: PipelineReady,
        ready_at: Instant,
        handshake: Duration,
    },
    /// It takes no more calls, and another may be opened.
    Closed,
    /// It never became ready, or lost calls.
    Failed { retry_at: Instant },
}

#[derive(Debug)]
struct UnansweredCall {
    caller: oneshot::Sender<CallOutcome>,
    bytes: usize,
    /// The parts of its response so far.
    parts: Vec<u8>,
}

impl CallLedger {
    /// The ledger of the next stream to the same address.
    pub fn successor(&self) -> Self {
        match self.state {
            // The cause may be a proxy whose limit has been lowered.
            StreamState::Failed { .. } => Self::default(),
            _ => Self {
                allowance: self.allowance,
                ..Self::default()
            },
        }
    }

    pub fn allowance(&mut self) -> &mut Allowance {
        &mut self.allowance
    }

    pub fn has_unanswered(&self) -> bool {
        !self.unanswered.is_empty()
    }

    pub fn may_be_replaced(&self) -> bool {
        match self.state {
            StreamState::Opening | StreamState::Open { .. } => false,
            StreamState::Closed => true,
            StreamState::Failed { retry_at } => retry_at <= Instant::now(),
        }
    }

    pub fn on_ready(&mut self, limits: PipelineReady, handshake: Duration) {
        if matches!(self.state, StreamState::Opening) {
            self.state = StreamState::Open {
                limits,
                ready_at: Instant::now(),
                handshake,
            };
        }
    }

    /// Queues a call and returns its id, if the stream can take it now.
    pub fn add<Q: UnaryRequest>(
        &mut self,
        request: &Q,
        deadline: Instant,
    ) -> Option<(u64, oneshot::Receiver<CallOutcome>)> {
        let StreamState::Open {
            limits,
            ready_at,
            handshake,
        } = self.state
        else {
            return None;
        };
        let now = Instant::now();
        // The reader's timer is late if the runtime has been blocked.
        if now >= ready_at + AGE_MAX {
            self.close();
            return None;
        }
        let bytes = request.encoded_len() + PIPELINE_CALL_OVERHEAD_BYTES;
        if self.unanswered.len() >= limits.calls_max as usize
            || bytes > limits.call_bytes_max as usize
            || self.window_bytes + bytes > limits.window_bytes_max as usize
            || deadline < now + handshake * PIPELINE_HANDSHAKES_LEFT_MIN
        {
            return None;
        }
        self.stream_bytes += bytes as u64;
        if self.stream_bytes > limits.stream_bytes_max.min(self.allowance.proven_bytes()) {
            self.allowance.on_used_up(limits.stream_bytes_max);
            self.close();
            return None;
        }
        self.window_bytes += bytes;
        self.last_id += 1;
        self.unsent.calls.push(PipelineCall {
            id: self.last_id,
            method: Q::METHOD.into(),
            request: request.encode_to_vec().into(),
            deadline_ms: (deadline.duration_since(ready_at).as_millis() as u64).max(1),
            headers: Vec::new(),
        });
        let (caller, outcome) = oneshot::channel();
        let parts = Vec::new();
        self.unanswered.insert(
            self.last_id,
            UnansweredCall {
                caller,
                bytes,
                parts,
            },
        );
        self.wake_sender();
        Some((self.last_id, outcome))
    }

    /// Forgets a call, unless it has ended already.
    pub fn cancel(&mut self, id: u64) {
        if self.remove(id).is_none() {
            return;
        }
        if id > self.sent_id {
            self.unsent.calls.retain(|call| call.id != id);
        } else {
            self.unsent.cancel.push(id);
            self.wake_sender();
        }
    }

    /// The next message of the request body: everything that is waiting.
    pub fn poll_message(&mut self, cx: &Context<'_>) -> Poll<Option<PipelineCallsRequest>> {
        if !self.unsent.calls.is_empty() || !self.unsent.cancel.is_empty() {
            self.sent_id = self.last_id;
            return Poll::Ready(Some(std::mem::take(&mut self.unsent)));
        }
        if matches!(self.state, StreamState::Closed | StreamState::Failed { .. }) {
            return Poll::Ready(None);
        }
        self.sender = Some(cx.waker().clone());
        Poll::Pending
    }

    pub fn on_message(&mut self, message: PipelineCallsResponse) {
        for reply in message.replies {
            self.on_reply(reply);
        }
        if let Some(closing) = message.closing {
            self.hand_back_after(closing.last_id.min(self.sent_id));
            self.close();
        }
    }

    /// Takes no more calls, and half-closes the stream after those that it has.
    pub fn close(&mut self) {
        self.state = StreamState::Closed;
        self.wake_sender();
    }

    /// Settles all calls, because no more replies will come.
    pub fn end(&mut self) {
        self.hand_back_after(self.sent_id);
        let has_failed = matches!(self.state, StreamState::Opening) || !self.unanswered.is_empty();
        self.close();
        if has_failed {
            let retry_at = Instant::now() + Duration::from_millis(PIPELINE_RETRY_MS);
            self.state = StreamState::Failed { retry_at };
        }
        while let Some((&id, _)) = self.unanswered.first_key_value() {
            self.settle(id, Some(Err(lost())));
        }
    }

    fn on_reply(&mut self, reply: PipelineReply) {
        let Some(call) = self.unanswered.get_mut(&reply.id) else {
            return;
        };
        let outcome = if let Some(error) = reply.error {
            Err(Status::with_details(
                error.code.into(),
                error.message,
                error.details,
            ))
        } else if call.parts.len() + reply.response.len() > GET_BYTES_MAX {
            Err(Status::out_of_range(format!(
                "the response has more than {GET_BYTES_MAX} bytes"
            )))
        } else {
            // Also a single part is copied: a context that is kept must not keep the buffer of a whole message.
            call.parts.extend_from_slice(&reply.response);
            if reply.more {
                return;
            }
            Ok(std::mem::take(&mut call.parts).into())
        };
        self.settle(reply.id, Some(outcome));
    }

    /// Reports later calls as not made. They include all that are unsent.
    fn hand_back_after(&mut self, last_id: u64) {
        self.unsent.calls.clear();
        while let Some((&id, _)) = self.unanswered.last_key_value()
            && id > last_id
        {
            self.settle(id, None);
        }
    }

    fn settle(&mut self, id: u64, outcome: CallOutcome) {
        if let Some(call) = self.remove(id) {
            // The caller may be giving up at this moment.
            drop(call.caller.send(outcome));
        }
    }

    fn remove(&mut self, id: u64) -> Option<UnansweredCall> {
        let call = self.unanswered.remove(&id)?;
        self.window_bytes -= call.bytes;
        Some(call)
    }

    fn wake_sender(&mut self) {
        if let Some(sender) = self.sender.take() {
            sender.wake();
        }
    }
}

/// The error of a call that was sent and not answered. The stream's own status could be mistaken for a proof that it stored nothing.
pub(super) fn lost() -> Status {
    Status::unavailable("the stream to the node ended before the call was answered")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::retry::judge_put;
    use rejoin_wire::proto::v1::{PipelineClosing, PutRequest};

    fn open() -> CallLedger {
        let limits = PipelineReady {
            calls_max: 4,
            call_bytes_max: 1_000,
            window_bytes_max: 2_000,
            stream_bytes_max: 3_000,
        };
        let mut ledger = CallLedger::default();
        assert!(put(&mut ledger, 1).is_none(), "not before `ready`");
        ledger.allowance().on_trial(1, true);
        ledger.on_ready(limits, Duration::from_secs(1));
        ledger
    }

    fn put(ledger: &mut CallLedger, bytes: usize) -> Option<oneshot::Receiver<CallOutcome>> {
        let request = PutRequest {
            value: vec![0; bytes].into(),
            ..PutRequest::default()
        };
        let deadline = Instant::now() + Duration::from_secs(600);
        ledger.add(&request, deadline).map(|(_, outcome)| outcome)
    }

    /// The calls and cancellations of the next message; `None` at the end of the body.
    fn send(ledger: &mut CallLedger) -> Option<(Vec<u64>, Vec<u64>)> {
        let Poll::Ready(message) = ledger.poll_message(&Context::from_waker(Waker::noop())) else {
            panic!("nothing is waiting");
        };
        message.map(|message| {
            (
                message.calls.iter().map(|call| call.id).collect(),
                message.cancel,
            )
        })
    }

    #[test]
    fn broken_stream_leaves_sent_calls_unknown_and_hands_back_the_others() {
        let mut ledger = open();
        let mut sent = put(&mut ledger, 1).unwrap();
        send(&mut ledger);
        let mut unsent = put(&mut ledger, 1).unwrap();
        ledger.end();
        let judged = judge_put("n1", &sent.try_recv().unwrap().unwrap().unwrap_err());
        assert!(judged.error.may_be_stored() && !judged.may_go_on);
        assert!(unsent.try_recv().unwrap().is_none());
        assert_eq!(send(&mut ledger), None);
        assert!(!ledger.may_be_replaced());
    }

    #[test]
    fn closing_hands_back_only_the_calls_after_its_last_id() {
        let mut ledger = open();
        let mut started = put(&mut ledger, 1).unwrap();
        let mut ignored = put(&mut ledger, 1).unwrap();
        assert_eq!(send(&mut ledger), Some((vec![1, 2], vec![])));
        ledger.on_message(PipelineCallsResponse {
            closing: Some(PipelineClosing { last_id: 1 }),
            ..PipelineCallsResponse::default()
        });
        assert!(ignored.try_recv().unwrap().is_none());
        for (part, more) in [("ab", true), ("c", false)] {
            assert!(started.try_recv().is_err());
            ledger.on_reply(PipelineReply {
                id: 1,
                response: part.into(),
                more,
                ..PipelineReply::default()
            });
        }
        assert_eq!(started.try_recv().unwrap().unwrap().unwrap(), "abc");
        ledger.end();
        assert!(ledger.may_be_replaced());
    }

    #[test]
    fn cancelled_call_is_dropped_if_unsent_and_named_otherwise() {
        let mut ledger = open();
        put(&mut ledger, 1);
        send(&mut ledger);
        put(&mut ledger, 1);
        ledger.cancel(1);
        ledger.cancel(2);
        assert_eq!(send(&mut ledger), Some((vec![], vec![1])));
    }

    #[test]
    fn old_stream_takes_no_calls_and_still_awaits_those_that_it_has() {
        let mut ledger = open();
        let mut sent = put(&mut ledger, 1).unwrap();
        send(&mut ledger);
        if let StreamState::Open { ready_at, .. } = &mut ledger.state {
            *ready_at -= AGE_MAX;
        }
        assert!(put(&mut ledger, 1).is_none() && ledger.may_be_replaced());
        assert_eq!(send(&mut ledger), None);
        assert!(sent.try_recv().is_err() && ledger.has_unanswered());
    }

    #[test]
    fn stream_ends_at_its_allowance_and_only_a_failed_one_forgets_it() {
        let mut ledger = open();
        if let StreamState::Open { limits, .. } = &mut ledger.state {
            limits.stream_bytes_max = 1_000_000;
        }
        let taken = (1..100).take_while(|&id| {
            ledger.cancel(id - 1);
            put(&mut ledger, 900).is_some()
        });
        assert_eq!(taken.count(), 16);
        assert_eq!(ledger.successor().allowance().due_trial(), Some(4));

        let mut ledger = open();
        put(&mut ledger, 1);
        send(&mut ledger);
        ledger.end();
        assert_eq!(ledger.successor().allowance().proven_bytes(), 0);
    }

    #[test]
    fn call_beyond_a_limit_stays_unary() {
        let mut ledger = open();
        let soon = Instant::now() + Duration::from_secs(5);
        assert!(ledger.add(&PutRequest::default(), soon).is_none());
        let taken = [1_000, 800, 800, 800, 1, 1, 1].map(|bytes| put(&mut ledger, bytes).is_some());
        assert_eq!(taken, [false, true, true, false, true, true, false]);
        (1..=4).for_each(|id| ledger.cancel(id));
        assert!(put(&mut ledger, 800).is_some());
        assert!(put(&mut ledger, 800).is_none() && ledger.may_be_replaced());
        assert_eq!(send(&mut ledger), Some((vec![5], vec![])));
        assert_eq!(send(&mut ledger), None);
    }
}
