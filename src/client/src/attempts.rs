//! Takes one request from node to node, until one answers or its time is up (Dynamo 5, 6.4).
//!
//! `retry` classifies failures, `lateness` says when an attempt is late, `placement` lists the candidate nodes, and `settlement`
//! has the rules for write tokens.
//!
//! Invariant: a request ends by its deadline, and only a read or a write with a token is in flight at two nodes at a time.

use crate::error::Error;
use crate::lateness::WaitingTime;
use crate::liveness::{feed_must_move, find_responsive};
use crate::membership::Membership;
use crate::node_channel::{EarlierAttempts, NodeChannel};
use crate::node_health::DoubtCause;
use crate::placement::{RouteRequest, Target};
use crate::retry::{
    Judged, backoff, is_outcome_unknown, is_overloaded, is_sent_elsewhere, is_wrong_cluster,
    needs_time,
};
use crate::settlement::{Sequel, Settlement};
use crate::write_token::{AttemptToken, TokenCarrier, TokenTerms};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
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
    /// The node is doubted. If the attempt has a token, the next one is asked too.
    Write(Arc<WaitingTime>, Option<TokenTerms>),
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
    pub token: Option<AttemptToken>,
}

impl NodeAttempt {
    pub async fn call<Q: UnaryRequest>(self, message: &Q) -> Result<Q::Response, Status> {
        self.line.call(message, self.left, self.earlier).await
    }

    /// Like `call`, with the attempt's token.
    pub async fn write<Q: TokenCarrier>(self, message: &Q) -> Result<Q::Response, Status> {
        let with_token = self.token.map(|token| message.with_token(token));
        let message = with_token.as_ref().unwrap_or(message);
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
    has_one_address: bool,
    /// That of the latest attempt.
    lane: Option<u32>,
    settlement: Settlement,
    rounds: u32,
    count: u32,
    pause: Pause,
    /// The error to return if no later attempt succeeds, and whether a node has given it.
    last: Option<(Error, bool)>,
}

/// What precedes the next attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pause {
    Skipped,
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

/// An attempt in flight, with the address of its node.
type Flying<F> = (Arc<str>, Pin<Box<F>>);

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
            has_one_address: false,
            lane: None,
            settlement: Settlement::default(),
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
        let start = |turn: Turn, attempt: NodeAttempt, is_copy: bool| {
            let url = Arc::clone(&turn.target.url);
            let lane = attempt.earlier.lane;
            let ending = finish(membership, turn, send(attempt)).map(move |(turn, outcome)| {
                if let (Some(lane), Ok(_)) = (lane, &outcome) {
                    membership.lanes.on_success(lane, is_copy);
                }
                (turn, outcome, is_copy)
            });
            (url, Box::pin(ending))
        };
        let mut flying = Vec::new();
        while let Some(turn) = self.next_turn().await {
            let attempt = self.attempt(&turn, 0);
            let mut flight = Flight::new(self.late_after(), &turn.line);
            flying.push(start(turn, attempt, false));
            let mut choosing: Option<BoxFuture<'a, Option<Target>>> = None;
            while !flying.is_empty() {
                let alarm = OptionFuture::from(flight.wakes_at.map(|at| sleep_until(at.into())));
                let (turn, outcome, is_copy) = tokio::select! {
                    biased;
                    ended = take_first_ended(&mut flying) => ended,
                    Some(chosen) = OptionFuture::from(choosing.as_mut()) => {
                        choosing = None;
                        if let Some(turn) = self.repeat_at(chosen, &mut flight) {
                            let attempt = self.attempt(&turn, flying.len());
                            flying.push(start(turn, attempt, true));
                        }
                        continue;
                    }
                    Some(()) = alarm => {
                        if self.on_late(&mut flight) {
                            choosing = Some(self.choose_repeat(&flying));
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
                    Err(status) if self.settlement.has_token() => {
                        if self.on_token_failure(&turn, measured, &status, flying.len())? {
                            flying.clear();
                        }
                        // The next repeat keeps its time, but a node that has answered is not late.
                        flight.awaited.take_if(|line| Arc::ptr_eq(line, &turn.line));
                        continue;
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

    /// The attempt that joins `in_flight` others.
    fn attempt(&mut self, turn: &Turn, in_flight: usize) -> NodeAttempt {
        let terms = self.token_terms();
        let membership = self.membership;
        let route = self.route;
        let issue = || membership.write_token(route, terms?.is_local, &turn.target);
        let token = self.settlement.next_token(in_flight, issue);
        if self.has_one_address {
            self.lane = membership.lanes.choose(self.count == 1, self.lane);
        }
        NodeAttempt {
            line: Arc::clone(turn.feed_line.as_ref().unwrap_or(&turn.line)),
            left: self.left(),
            earlier: EarlierAttempts {
                exist: self.count > 1,
                // A node must not hold back the reply to a write.
                in_flight: if token.is_some() { 0 } else { in_flight },
                lane: self.lane,
            },
            token,
        }
    }

    fn into_error(self) -> Error {
        if let Some(error) = self.settlement.into_unknown() {
            return error;
        }
        let message = "the time was up before a node was asked".to_owned();
        match (self.last, self.pace) {
            (Some((error, _)), _) => error,
            (None, Pace::Write(..)) => Error::NotStored {
                reason: "DEADLINE".to_owned(),
                message,
            },
            (None, _) => Error::Unanswered { message },
        }
    }

    fn waiting_time(&self) -> Option<&WaitingTime> {
        match &self.pace {
            Pace::Read(time) | Pace::Write(time, _) => Some(time),
            Pace::Feed | Pace::Slow => None,
        }
    }

    fn token_terms(&self) -> Option<TokenTerms> {
        match self.pace {
            Pace::Write(_, terms) => terms,
            Pace::Read(_) | Pace::Feed | Pace::Slow => None,
        }
    }

    /// How long the attempt that has just been made may take.
    fn late_after(&self) -> Option<Duration> {
        let time = self.waiting_time()?.get().min(self.left() / 2);
        let terms = self.token_terms().filter(|_| self.settlement.has_token());
        Some(time + terms.map_or(Duration::ZERO, |terms| terms.transfer_time))
    }

    /// A read saves this round trip, because it can be repeated elsewhere. So does a write with a token, if it may be stored
    /// already or has nowhere else to go.
    fn needs_probe(&self) -> bool {
        let gets_token = || {
            let terms = self.token_terms()?;
            let only = self.candidates.first()?;
            self.membership
                .write_token(self.route, terms.is_local, only)
        };
        !(matches!(self.pace, Pace::Read(_))
            || self.settlement.is_unknown()
            || (self.has_one_address && gets_token().is_some()))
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
            self.has_one_address = self.candidates.len() == 1;
            self.rounds += 1;
        }
        !self.candidates.is_empty() && self.count < CLIENT_ATTEMPTS_MAX && !self.left().is_zero()
    }

    /// Waits until the next node may be asked, while no attempt is in flight.
    async fn next_turn(&mut self) -> Option<Turn> {
        let nodes = &self.membership.nodes;
        while self.has_candidate() {
            self.take_pause().await?;
            if self.needs_probe()
                && !find_responsive(nodes, &mut self.candidates, self.deadline).await
            {
                return None;
            }
            let target = self.candidates.remove(0);
            self.count += 1;
            if let Some(turn) = self.await_room(target).await {
                return (!self.left().is_zero()).then_some(turn);
            }
        }
        None
    }

    /// None if the request has no time for the pause.
    async fn take_pause(&mut self) -> Option<()> {
        let steps = match std::mem::replace(&mut self.pause, Pause::IfTried) {
            Pause::Skipped => return Some(()),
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

    /// Doubts the node that has the latest attempt. Returns whether another node is asked too.
    fn on_late(&mut self, flight: &mut Flight) -> bool {
        flight.wakes_at = None;
        if let Some(line) = flight.awaited.take() {
            line.on_late();
        }
        let is_repeatable = matches!(self.pace, Pace::Read(_)) || self.settlement.has_token();
        if !is_repeatable || !self.has_candidate() {
            return false;
        }
        let now = Instant::now();
        if !std::mem::take(&mut flight.is_repeat_free) && !self.membership.retries.may_repeat(now) {
            flight.is_repeat_free = true;
            flight.wakes_at = Some(now + self.left() / 2);
            return false;
        }
        true
    }

    /// Finds the node for a repeat. The future does not borrow `self`, so the attempts in flight go on during its probes.
    fn choose_repeat<F>(&self, flying: &[Flying<F>]) -> BoxFuture<'a, Option<Target>> {
        let mut candidates = self.candidates.clone();
        if self.settlement.has_token() {
            candidates.sort_by_key(|target| flying.iter().any(|(url, _)| *url == target.url));
        }
        let membership = self.membership;
        let deadline = self.deadline;
        let needs_probe = self.needs_probe();
        Box::pin(async move {
            if needs_probe && !find_responsive(&membership.nodes, &mut candidates, deadline).await {
                return None;
            }
            candidates.into_iter().next()
        })
    }

    /// None if no node was chosen, or it has no room.
    fn repeat_at(&mut self, chosen: Option<Target>, flight: &mut Flight) -> Option<Turn> {
        let target = chosen?;
        flight.doublings += 1;
        flight.wakes_at = Some(Instant::now() + flight.waiting_time * (1 << flight.doublings));
        self.count += 1;
        self.candidates.retain(|other| other.url != target.url);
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

    /// `on_failure` for an attempt with a token, which leaves `in_flight` others. Returns whether the write is settled.
    fn on_token_failure(
        &mut self,
        turn: &Turn,
        measured: Option<&Flight>,
        status: &Status,
        in_flight: usize,
    ) -> Result<bool, Error> {
        let (judged, sequel) = self
            .settlement
            .on_failure(&turn.target.url, status, in_flight);
        if is_outcome_unknown(status) {
            turn.line.on_late(); // The fault may be another node's, so this one is probed at once.
        }
        self.on_failure(turn, measured, status, judged)?;
        if sequel == Sequel::WithoutToken {
            self.membership.suspect();
            self.candidates.insert(0, turn.target.clone());
            self.pause = Pause::Skipped;
        }
        Ok(sequel != Sequel::Unsettled)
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
        } else if is_sent_elsewhere(status) {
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
async fn take_first_ended<F: Future>(flying: &mut Vec<Flying<F>>) -> F::Output {
    poll_fn(|cx| {
        for index in 0..flying.len() {
            if let Poll::Ready(output) = flying[index].1.as_mut().poll(cx) {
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
