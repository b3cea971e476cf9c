//! The life of one stream: which calls start, and when it ends.
//!
//! Never makes a call wait. A call that does not fit closes the stream, and its client makes it as a unary call.
//!
//! Invariant: every call up to the `last_id` of `closing` is answered unless it is cancelled, and no later call starts.

use super::dispatch::{Dispatcher, ReservedReply};
use super::replies::{QueuedMessage, ReplyQueue};
use crate::admission::budget::{ConnectionBudget, PipelinedSlot};
use crate::reason::Reason;
use crate::status;
use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use rejoin_core::limits::pipeline::{
    PIPELINE_AGE_MS_MAX, PIPELINE_CALLS_MAX, PIPELINE_LINGER_MS, PIPELINE_PART_BYTES_MAX,
    PIPELINE_STREAM_BYTES_MAX,
};
use rejoin_core::limits::transport::STREAM_WINDOW_BYTES;
use rejoin_wire::pipeline::call_bytes;
use rejoin_wire::proto::v1::{PipelineCall, PipelineCallsRequest, PipelineClosing, PipelineReady};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::time::{Sleep, sleep};
use tonic::{Code, Status, Streaming};

const LIMITS: PipelineReady = PipelineReady {
    calls_max: PIPELINE_CALLS_MAX as u32,
    call_bytes_max: PIPELINE_PART_BYTES_MAX as u32,
    window_bytes_max: STREAM_WINDOW_BYTES,
    stream_bytes_max: PIPELINE_STREAM_BYTES_MAX,
};

/// The node's end of a stream.
pub struct ServedStream<'a> {
    dispatcher: &'a Dispatcher,
    budget: Arc<ConnectionBudget>,
    intake: Intake,
    /// Fires when `intake` has lasted long enough.
    timer: Pin<Box<Sleep>>,
    /// When the first message came.
    ready_at: Option<Instant>,
    last_id: u64,
    running: BTreeMap<u64, (AbortHandle, PipelinedSlot)>,
    answers: FuturesUnordered<Abortable<BoxFuture<'a, ReservedReply>>>,
    queue: ReplyQueue,
}

/// What happens to the client's messages.
enum Intake {
    Open,
    /// They are read, but only their cancellations count.
    Closing,
    /// They are no longer read. The stream ends with this error, if any, after the last reply.
    Closed(Option<Status>),
}

impl<'a> ServedStream<'a> {
    pub fn new(dispatcher: &'a Dispatcher, budget: Arc<ConnectionBudget>) -> Self {
        Self {
            dispatcher,
            budget,
            intake: Intake::Open,
            timer: Box::pin(sleep(Duration::from_millis(PIPELINE_AGE_MS_MAX))),
            ready_at: None,
            last_id: 0,
            running: BTreeMap::new(),
            answers: FuturesUnordered::new(),
            queue: ReplyQueue::default(),
        }
    }

    pub async fn run(
        mut self,
        mut requests: Streaming<PipelineCallsRequest>,
        responses: &mpsc::Sender<Result<QueuedMessage, Status>>,
        mut stopping: watch::Receiver<bool>,
    ) {
        // A dropped sender also means stop.
        let mut stopped = pin!(stopping.wait_for(|stop| *stop).map(drop));
        loop {
            let is_open = matches!(self.intake, Intake::Open);
            let is_reading = !matches!(self.intake, Intake::Closed(_));
            tokio::select! {
                // All answers that are ready come first, so that they share a message.
                biased;
                Some(answer) = self.answers.next() => {
                    if let Ok(answer) = answer {
                        self.on_answer(answer);
                    }
                }
                permit = responses.reserve(), if !self.queue.is_empty() => match permit {
                    Ok(permit) => permit.send(Ok(self.queue.next_message())),
                    Err(_) => return,
                },
                () = &mut stopped, if is_open => self.close(),
                () = &mut self.timer, if is_reading => match self.intake {
                    Intake::Open => self.close(),
                    _ => self.intake = Intake::Closed(None),
                },
                message = requests.next(), if is_reading => match message {
                    Some(Ok(message)) => self.on_message(message),
                    Some(Err(error)) => self.fail(status::of_bare(&error).unwrap_or(error)),
                    None => self.intake = Intake::Closed(None),
                },
                else => break,
            }
        }
        if let Intake::Closed(Some(error)) = self.intake {
            // The client may have gone.
            drop(responses.send(Err(error)).await);
        }
    }

    fn on_message(&mut self, message: PipelineCallsRequest) {
        for id in message.cancel {
            match self.running.remove(&id) {
                Some((call, _)) => call.abort(),
                None => self.queue.cancel(id),
            }
        }
        if self.ready_at.is_none() && matches!(self.intake, Intake::Open) {
            self.ready_at = Some(Instant::now());
            self.queue.ready = Some(LIMITS);
        }
        let running = self.running.len();
        for call in message.calls {
            if let (Intake::Open, Some(ready_at)) = (&self.intake, self.ready_at) {
                self.start(call, ready_at);
            }
        }
        let started = self.running.len() - running;
        self.dispatcher.on_started(started as u64);
    }

    fn start(&mut self, call: PipelineCall, ready_at: Instant) {
        if call.id <= self.last_id {
            let error = format!(
                "the call id {} is not above {}; number the calls of a stream from 1 upwards",
                call.id, self.last_id
            );
            return self.fail(status::invalid(Reason::BadMessage, error));
        }
        let bytes = call_bytes(&call);
        let unanswered = self.running.len() + self.queue.reply_count();
        if unanswered >= PIPELINE_CALLS_MAX || bytes > PIPELINE_PART_BYTES_MAX {
            return self.close();
        }
        let Some(slot) = self.budget.begin_pipelined(bytes) else {
            return self.close();
        };
        self.last_id = call.id;
        let (answer, handle) = abortable(self.dispatcher.answer(call, ready_at));
        self.running.insert(self.last_id, (handle, slot));
        self.answers.push(answer);
    }

    fn on_answer(&mut self, (reply, reservation): ReservedReply) {
        self.running.remove(&reply.id);
        let code = reply.error.as_ref().map(|error| Code::from(error.code));
        if code == Some(Code::Unauthenticated) {
            self.close();
        }
        self.queue.push(reply, reservation);
    }

    fn close(&mut self) {
        if matches!(self.intake, Intake::Open) {
            self.intake = Intake::Closing;
            self.queue.closing = Some(PipelineClosing {
                last_id: self.last_id,
            });
            self.timer
                .set(sleep(Duration::from_millis(PIPELINE_LINGER_MS)));
        }
    }

    fn fail(&mut self, error: Status) {
        self.close();
        self.intake = Intake::Closed(Some(error));
    }
}
