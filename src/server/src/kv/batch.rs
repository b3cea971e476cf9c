//! Batches: many requests over one stream, answered as they are ready.
//!
//! Each request is answered as if it had come alone; a batch is not atomic. Replies that wait for the client count against its
//! connection budget, so each request is a task that continues when the client does not read.
//!
//! Invariant: a failed request ends neither its batch nor another request, and a batch ends: when all requests are answered, at
//! its own deadline, or when its client sends nothing more.

use crate::admission::budget::{ConnectionBudget, QueuedReservation, of_unread};
use crate::admission::deadline::{Deadline, RETURN_MS};
use crate::admission::pauses::{Arrival, DelayedMessages};
use crate::status;
use futures_util::stream::{BoxStream, unfold};
use futures_util::{FutureExt as _, StreamExt as _};
use prost::Message;
use rejoin_core::limits::transport::{BATCH_ITEMS_FIRST, BATCH_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use rejoin_core::limits::{BATCH_IDLE_MS, BATCH_ITEMS_MAX, DEADLINE_DEFAULT_MS};
use rejoin_wire::proto::v1::ItemError;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tonic::{Status, Streaming};

/// The reply stream of a batch.
pub type Replies<P> = BoxStream<'static, Result<P, Status>>;

/// One request of a batch.
pub struct BatchItem<Q> {
    /// Its index in the stream, from 0.
    pub index: u64,
    pub request: Q,
    pub deadline: Deadline,
    /// The deadline less the pauses that it may have waited through; see `admission::deadline`.
    pub write_deadline: Deadline,
}

/// How replies are counted against the budget.
pub struct Scale<P> {
    pub account: Arc<ConnectionBudget>,
    /// Builds the error that replaces the reply with a given index; set only if replies can safely be discarded.
    pub turned_away: Option<fn(u64, ItemError) -> P>,
}

/// A reply that waits to be sent.
struct PendingReply<P> {
    reply: P,
    reservation: QueuedReservation,
}

impl<P: Message> Scale<P> {
    fn weigh(&self, index: u64, reply: P) -> PendingReply<P> {
        let bytes = reply.encoded_len();
        let Some(turned_away) = self.turned_away else {
            let reservation = self.account.reserve(bytes).queue();
            return PendingReply { reply, reservation };
        };
        match self.account.try_reserve(bytes) {
            Ok(reservation) => PendingReply {
                reply,
                reservation: reservation.queue(),
            },
            Err(why) => {
                let reply = turned_away(index, status::of_item(&of_unread(why)));
                let reservation = self.account.reserve(reply.encoded_len()).queue();
                PendingReply { reply, reservation }
            }
        }
    }
}

struct Batch<Q, P, A> {
    requests: DelayedMessages<Q>,
    answer: A,
    scale: Arc<Scale<P>>,
    under_way: JoinSet<PendingReply<P>>,
    /// Bytes of its largest reply; none as long as there was no reply.
    largest: Option<usize>,
    /// Bytes of its largest request.
    largest_request: usize,
    taken: u64,
    /// The deadline of the whole call, if its client has set one.
    until: Option<Instant>,
    /// The same, counted from the earliest time at which the call may have arrived.
    writes_until: Option<std::time::Instant>,
    stage: BatchState,
    _place: OwnedSemaphorePermit,
}

/// What is still to come.
enum BatchState {
    /// More requests.
    Open,
    /// The replies to accepted requests, then possibly the error that ended the batch.
    Closing(Option<Status>),
    Ended,
}

/// Answers the requests of a batch that holds one of the node's batch permits.
pub fn answer_all<Q, P, F>(
    requests: Streaming<Q>,
    arrival: &Arrival,
    place: OwnedSemaphorePermit,
    call_ms: Option<u64>,
    scale: Scale<P>,
    answer: impl Fn(BatchItem<Q>) -> F + Send + 'static,
) -> Replies<P>
where
    Q: Message + 'static,
    P: Message + 'static,
    F: Future<Output = P> + Send + 'static,
{
    let batch = Batch {
        requests: arrival.messages(requests, STREAM_WINDOW_BYTES),
        answer,
        scale: Arc::new(scale),
        under_way: JoinSet::new(),
        largest: None,
        largest_request: 0,
        taken: 0,
        until: call_ms.map(|ms| Instant::now() + Duration::from_millis(ms)),
        writes_until: call_ms.map(|ms| arrival.earliest() + Duration::from_millis(ms)),
        stage: BatchState::Open,
        _place: place,
    };
    unfold(batch, |mut batch| async move {
        let next = batch.next().await?;
        Some((next, batch))
    })
    .boxed()
}

impl<Q, P, A, F> Batch<Q, P, A>
where
    Q: Message,
    P: Message + 'static,
    A: Fn(BatchItem<Q>) -> F,
    F: Future<Output = P> + Send + 'static,
{
    /// The next reply; an error is the last one.
    async fn next(&mut self) -> Option<Result<P, Status>> {
        loop {
            let is_open = matches!(self.stage, BatchState::Open);
            if !is_open && self.under_way.is_empty() {
                return self.end();
            }
            let has_room = self.under_way.len() < self.window();
            let waits_until = self.waits_until();
            tokio::select! {
                Some(made) = self.under_way.join_next() => return Some(self.give(made)),
                request = self.requests.next(), if is_open && has_room => match request {
                    Some(Ok((request, paused))) => self.take(request, paused),
                    None => self.stage = BatchState::Closing(None),
                    Some(Err(status)) => {
                        let status = status::of_bare(&status).unwrap_or(status);
                        self.stage = BatchState::Closing(Some(status));
                    }
                },
                () = tokio::time::sleep_until(waits_until) => return Some(Err(self.time_out())),
            }
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the stream joins these tasks, and reports a panic to its client"
    )]
    fn take(&mut self, request: Q, paused: Duration) {
        let own = Deadline::after(DEADLINE_DEFAULT_MS);
        let within = |deadline: Deadline, call: Option<std::time::Instant>| match call {
            Some(until) => deadline.min(Deadline::at(until).less(Duration::from_millis(RETURN_MS))),
            None => deadline,
        };
        let item = BatchItem {
            index: self.taken,
            request,
            deadline: within(own, self.until.map(Instant::into_std)),
            write_deadline: within(own.less(paused), self.writes_until),
        };
        let (index, scale) = (self.taken, Arc::clone(&self.scale));
        let bytes = item.request.encoded_len();
        self.largest_request = self.largest_request.max(bytes);
        let held = scale.account.requests().map(|sent| sent.reserve(bytes));
        self.taken += 1;
        self.under_way.spawn((self.answer)(item).map(move |reply| {
            let made = scale.weigh(index, reply);
            drop(held);
            made
        }));
    }

    /// How many requests may be under way: fewer if they or their replies are large, and before the size of these is known.
    fn window(&self) -> usize {
        let fitting = |bytes: usize| BATCH_WINDOW_BYTES / bytes.max(1);
        let replies = self.largest.map_or(BATCH_ITEMS_FIRST, fitting);
        let requests = fitting(self.largest_request);
        replies.min(requests).clamp(1, BATCH_ITEMS_MAX)
    }

    fn give(&mut self, made: Result<PendingReply<P>, JoinError>) -> Result<P, Status> {
        let Ok(PendingReply { reply, reservation }) = made else {
            self.stage = BatchState::Ended;
            self.under_way = JoinSet::new();
            let error = "a request in this batch ended without a result; see the node's log";
            return Err(status::broken(error));
        };
        self.largest = self.largest.max(Some(reservation.bytes()));
        Ok(reply)
    }

    /// The requests under way end by themselves long before the idle time is over.
    fn waits_until(&self) -> Instant {
        let idle = Instant::now() + Duration::from_millis(BATCH_IDLE_MS);
        self.until.map_or(idle, |until| until.min(idle))
    }

    fn time_out(&mut self) -> Status {
        self.stage = BatchState::Ended;
        let unanswered = self.under_way.len();
        self.under_way = JoinSet::new();
        match self.until.is_some_and(|until| until <= Instant::now()) {
            true => status::batch_timeout(unanswered),
            false => status::batch_idle(unanswered),
        }
    }

    fn end(&mut self) -> Option<Result<P, Status>> {
        match std::mem::replace(&mut self.stage, BatchState::Ended) {
            BatchState::Closing(Some(status)) => Some(Err(status)),
            BatchState::Closing(None) | BatchState::Open | BatchState::Ended => None,
        }
    }
}
