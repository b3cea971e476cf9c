//! Takes one request from node to node, until one answers or its time is up (Dynamo 5, 6.4).
//!
//! `retry` classifies failures, `lateness` says when an attempt is late, and `placement` lists the candidate nodes.
//!
//! Invariant: a request ends by its deadline, and only a read is in flight at two nodes at a time.

use crate::error::Error;
use crate::lateness::WaitingTime;
use crate::liveness::{feed_must_move, find_responsive};
use crate::membership::Membership;
use crate::node_channel::{EarlierAttempts, NodeChannel};
use crate::node_health::DoubtCause;
use crate::placement::{RouteRequest, Target};
use crate::retry::{Judged, backoff, is_overloaded, is_wrong_cluster, lacks_quorum, needs_time};
use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use rejoin_core::limits::CLIENT_ATTEMPTS_MAX;
use rejoin_wire::pipeline::UnaryRequest;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, sleep_until, timeout};
use tonic::Status;

/// What happens when a node takes long.
#[derive(Debug)]
pub enum Pace {
    /// The node is doubted, and the next one is asked too.
    Read(Arc<WaitingTime>),
    /// The node is doubted.
    Write(Arc<WaitingTime>),
    /// The node may hold it back. It travels on the connections of feeds, where it takes no room from gets and puts.
    Feed,
    /// Nothing: the work may take any time.
    Slow,
}

/// One attempt, for the code that sends it.
pub struct NodeAttempt {
    pub line: Arc<NodeChannel>,
    /// How long the answer may take.
    pub left: Duration,
    pub earlier: EarlierAttempts,
}

impl NodeAttempt {
    pub async fn call<Q: UnaryRequest>(self, message: &Q) -> Result<Q::Response, Status> {
        self.line.call(message, self.left, self.earlier).await
    }
}

/// One request and its attempts.
pub struct Attempts<'a> {
    membership: &'a Membership,
    route: RouteRequest<'a>,
    pace: Pace,
    deadline: Instant,
    /// Whether the request ends after a round in which a node has denied its bucket.
    believes_refusal: bool,
    /// The nodes that are left of this round.
    candidates: Vec<Target>,
    rounds: u32,
    count: u32,
    pause: Pause,
    /// The error to return if no later attempt succeeds, and whether a node has given it.
    last: Option<(Error, bool)>,
}

/// What precedes the next attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pause {
    /// A pause, unless the node has not been tried yet.
    IfTried,
    Growing,
    /// The last node was overloaded, and the client has no budget for a quick retry.
    Longest,
}

/// A permit to send one request to one node.
struct Turn {
    target: Target,
    line: Arc<NodeChannel>,
    feed_line: Option<Arc<NodeChannel>>,
    _place: OwnedSemaphorePermit,
}

/// The attempts that are in flight together.
struct Flight {
    since: Instant,
    waiting_time: Duration,
    /// The node that was asked last, until its attempt is late.
    awaited: Option<Arc<NodeChannel>>,
    /// When that is, or when the next node is asked.
    wakes_at: Option<Instant>,
    doublings: u32,
    /// The next repeat needs no budget.
    is_repeat_free: bool,
}

impl<'a> Attempts<'a> {
    pub fn new(
        membership: &'a Membership,
        route: RouteRequest<'a>,
        pace: Pace,
        deadline: Instant,
    ) -> Self {
        membership.retries.on_request();
        Self {
            membership,
            route,
            pace,
            deadline,
            believes_refusal: true,
            candidates: Vec::new(),
            rounds: 0,
            count: 0,
            pause: Pause::IfTried,
            last: None,
        }
    }

    /// The same for a bucket that a node has described, so that the others will soon know it.
    pub fn of_known_bucket(mut self) -> Self {
        self.believes_refusal = false;
        self
    }

    /// `send` has to end within the attempt's time. `accept` may turn a reply down, and the next node is then asked.
    pub async fn run<T, U, Sent: Future<Output = Result<T, Status>>>(
        mut self,
        judge: fn(&str, &Status) -> Judged,
        send: impl Fn(NodeAttempt) -> Sent,
        mut accept: impl FnMut(T, Target) -> Result<U, Error>,
    ) -> Result<U, Error> {
        let membership = self.membership;
        let start = |turn: Turn, left, count: u32, in_flight: usize| {
            let line = Arc::clone(turn.feed_line.as_ref().unwrap_or(&turn.line));
            let sent = send(NodeAttempt {
                line,
                left,
                earlier: EarlierAttempts {
                    exist: count > 1,
                    in_flight,
                },
            });
            let ending = finish(membership, turn, sent);
            Box::pin(ending.map(move |(turn, outcome)| (turn, outcome, in_flight > 0)))
        };
        let mut flying = Vec::new();
        while let Some(turn) = self.next_turn().await {
            let waiting_time = self.waiting_time().map(|it| it.get().min(self.left() / 2));
            let mut flight = Flight::new(waiting_time, &turn.line);
            flying.push(start(turn, self.left(), self.count, 0));
            while !flying.is_empty() {
                let alarm = OptionFuture::from(flight.wakes_at.map(|at| sleep_until(at.into())));
                let (turn, outcome, is_copy) = tokio::select! {
                    biased;
                    ended = take_first_ended(&mut flying) => ended,
                    Some(()) = alarm => {
                        if let Some(turn) = self.on_late(&mut flight) {
                            flying.push(start(turn, self.left(), self.count, flying.len()));
                        }
                        continue;
                    }
                };
                // A copy that wins shows that a node was silent, not how long answers take.
                let measured = (!is_copy).then_some(&flight);
                match outcome {
                    Ok(reply) => {
                        self.on_answer(&turn.line, measured);
                        match accept(reply, turn.target) {
                            Ok(accepted) => return Ok(accepted),
                            Err(error) => self.last = Some((error, true)),
                        }
                    }
                    Err(status) => {
                        let judged = judge(&turn.target.url, &status);
                        self.on_failure(&turn, measured, &status, judged)?;
                    }
                }
                if self.pause == Pause::IfTried && self.has_untried() {
                    flight.hurry();
                }
            }
        }
        Err(self.into_error())
    }

    fn into_error(self) -> Error {
        let message = "the time was up before a node was asked".to_owned();
        match (self.last, self.pace) {
            (Some((error, _)), _) => error,
            (None, Pace::Write(_)) => Error::NotStored {
                reason: "DEADLINE".to_owned(),
                message,
            },
            (None, _) => Error::Unanswered { message },
        }
    }

    fn waiting_time(&self) -> Option<&WaitingTime> {
        match &self.pace {
            Pace::Read(time) | Pace::Write(time) => Some(time),
            Pace::Feed | Pace::Slow => None,
        }
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    fn has_untried(&self) -> bool {
        self.rounds == 1 && !self.candidates.is_empty()
    }

    /// Whether another attempt may follow. Lists the candidates anew after the last one.
    fn has_candidate(&mut self) -> bool {
        let is_denied = matches!(self.last, Some((Error::Refused { .. }, _)));
        if self.candidates.is_empty() && !(is_denied && self.believes_refusal) {
            self.candidates = self.membership.candidates(self.route);
            self.rounds += 1;
        }
        !self.candidates.is_empty() && self.count < CLIENT_ATTEMPTS_MAX && !self.left().is_zero()
    }

    /// Waits until the next node may be asked, while no attempt is in flight.
    async fn next_turn(&mut self) -> Option<Turn> {
        let nodes = &self.membership.nodes;
        while self.has_candidate() {
            self.take_pause().await?;
            // A read saves this round trip, because it can be repeated elsewhere.
            if !matches!(self.pace, Pace::Read(_))
                && !find_responsive(nodes, &mut self.candidates, self.deadline).await
            {
                return None;
            }
            let target = self.candidates.remove(0);
            self.count += 1;
            if let Some(turn) = self.await_room(target).await {
                return Some(turn).filter(|_| !self.left().is_zero());
            }
        }
        None
    }

    /// None if the request has no time for the pause.
    async fn take_pause(&mut self) -> Option<()> {
        let steps = match std::mem::replace(&mut self.pause, Pause::IfTried) {
            Pause::IfTried if self.rounds == 1 => return Some(()),
            Pause::IfTried | Pause::Growing => self.count,
            Pause::Longest => CLIENT_ATTEMPTS_MAX,
        };
        let pause = Some(backoff(steps, rand::random())).filter(|pause| *pause < self.left())?;
        sleep(pause).await;
        Some(())
    }

    /// Waits for a request slot at a node: for at most half of the remaining time, and not at a doubted node if another is left.
    async fn await_room(&mut self, target: Target) -> Option<Turn> {
        let nodes = &self.membership.nodes;
        let line = nodes.line(&target.url).ok()?;
        let (feed_line, place) = if matches!(self.pace, Pace::Feed) {
            let slot = nodes.feed_slot(&target.url).ok()?;
            (Some(slot.line), slot.permit)
        } else if let Ok(place) = Arc::clone(&line.places).try_acquire_owned() {
            (None, place)
        } else {
            let gives_up_at = Instant::now() + self.left() / 2;
            let mut place = std::pin::pin!(Arc::clone(&line.places).acquire_owned());
            loop {
                let left = gives_up_at.saturating_duration_since(Instant::now());
                let wait = self.waiting_time().map_or(left, |it| it.get().min(left));
                if let Ok(place) = timeout(wait, &mut place).await {
                    break (None, place.ok()?);
                }
                let is_trusted = |other: &Target| !nodes.is_doubted(&other.url);
                if wait == left || (line.is_doubted() && self.candidates.iter().any(is_trusted)) {
                    return None;
                }
            }
        };
        Some(Turn {
            target,
            line,
            feed_line,
            _place: place,
        })
    }

    /// Doubts the node that has the latest attempt. Returns the node to which a read goes too.
    fn on_late(&mut self, flight: &mut Flight) -> Option<Turn> {
        flight.wakes_at = None;
        if let Some(line) = flight.awaited.take() {
            line.on_late();
        }
        if !matches!(self.pace, Pace::Read(_)) || !self.has_candidate() {
            return None;
        }
        let now = Instant::now();
        if !std::mem::take(&mut flight.is_repeat_free) && !self.membership.retries.may_repeat(now) {
            flight.is_repeat_free = true;
            flight.wakes_at = Some(now + self.left() / 2);
            return None;
        }
        flight.doublings += 1;
        flight.wakes_at = Some(now + flight.waiting_time * (1 << flight.doublings));
        self.count += 1;
        let target = self.candidates.remove(0);
        let line = self.membership.nodes.line(&target.url).ok()?;
        let place = Arc::clone(&line.places).try_acquire_owned().ok()?;
        flight.awaited = Some(Arc::clone(&line));
        Some(Turn {
            target,
            line,
            feed_line: None,
            _place: place,
        })
    }

    fn on_answer(&self, line: &NodeChannel, measured: Option<&Flight>) {
        line.on_answer();
        if let Some((time, flight)) = self.waiting_time().zip(measured) {
            time.on_answer(flight.since, Instant::now(), flight.waiting_time);
        }
    }

    /// Fails if no other attempt may follow.
    fn on_failure(
        &mut self,
        turn: &Turn,
        measured: Option<&Flight>,
        status: &Status,
        judged: Judged,
    ) -> Result<(), Error> {
        if is_wrong_cluster(status) {
            turn.line.on_foreign(&turn.target.url);
        }
        self.pause = if needs_time(status) {
            Pause::Growing
        } else {
            Pause::IfTried
        };
        if judged.is_node_unwell {
            turn.line.doubt(DoubtCause::Failed);
            self.membership.suspect();
        } else if lacks_quorum(status) {
            turn.line.doubt(DoubtCause::Failed);
        } else if is_overloaded(status) {
            turn.line.on_answer();
            if !self.membership.retries.on_overloaded(Instant::now()) {
                self.pause = Pause::Longest;
            }
        } else {
            self.on_answer(&turn.line, measured);
        }
        if !judged.may_go_on {
            return Err(judged.error);
        }
        // The word of a node that answered says more than the silence of another.
        let is_answer = !judged.is_node_unwell;
        let keeps_last = self
            .last
            .as_ref()
            .is_some_and(|(last, was_answer)| match last {
                Error::Refused { .. } => self.believes_refusal,
                _ => *was_answer && !is_answer,
            });
        if !keeps_last {
            self.last = Some((judged.error, is_answer));
        }
        Ok(())
    }
}

impl Flight {
    /// Without a waiting time, the attempt is never late.
    fn new(waiting_time: Option<Duration>, line: &Arc<NodeChannel>) -> Self {
        let since = Instant::now();
        Self {
            since,
            waiting_time: waiting_time.unwrap_or_default(),
            awaited: Some(Arc::clone(line)),
            wakes_at: waiting_time.map(|time| since + time),
            doublings: 0,
            is_repeat_free: false,
        }
    }

    /// An attempt has failed, so the next node takes its place at once.
    fn hurry(&mut self) {
        self.awaited = None;
        self.is_repeat_free = true;
        self.wakes_at = Some(Instant::now());
    }
}

/// There is usually one future, which `FuturesUnordered` would make more costly.
async fn take_first_ended<F: Future>(flying: &mut Vec<Pin<Box<F>>>) -> F::Output {
    poll_fn(|cx| {
        for index in 0..flying.len() {
            if let Poll::Ready(output) = flying[index].as_mut().poll(cx) {
                drop(flying.swap_remove(index));
                return Poll::Ready(output);
            }
        }
        Poll::Pending
    })
    .await
}

/// Waits for the end of an attempt. A feed's ends early if its node has fallen silent.
async fn finish<T>(
    membership: &Membership,
    turn: Turn,
    sent: impl Future<Output = Result<T, Status>>,
) -> (Turn, Result<T, Status>) {
    let has_other_node = || {
        let candidates = membership.candidates(RouteRequest::default());
        let first = candidates.first();
        first.is_some_and(|first| !membership.nodes.is_doubted(&first.url))
    };
    let leaving = turn
        .feed_line
        .as_ref()
        .map(|own| Box::pin(feed_must_move(&turn.line, own.opened_at(), has_other_node)));
    let outcome = tokio::select! {
        biased;
        outcome = sent => outcome,
        Some(()) = OptionFuture::from(leaving) => Err(Status::unavailable("the node has fallen silent")),
    };
    (turn, outcome)
}
