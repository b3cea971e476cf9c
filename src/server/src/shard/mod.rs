//! A shard's task: feeds the machine and carries out its effects.
//!
//! Reads of the disk, syncs, peers and guests are all served elsewhere.
//!
//! Invariant: a shard never waits for another task, so no sender waits on its inbox for ever. It yields after each slice of
//! background work and after each long turn, because connections share its thread.

mod clients;
pub mod commit;
pub mod disk;
mod gate;
mod lookups;
mod new_request;
mod readers;

use crate::peers::links::Peers;
use crate::peers::queue::refused;
use crate::plugins::guests::Guests;
use crate::plugins::shadow::Shadows;
use crate::runtime::change_feed::shard_log::ShardLog;
use crate::runtime::clock::Clock;
use crate::runtime::feed_waiters::FeedWaiters;
use crate::runtime::inbox::{INBOX_MAX, Inbox, Input, Repairs, ShardProgress};
use crate::runtime::shard_router::ShardRouter;
use crate::runtime::store::Store;
use crate::telemetry::traces::Traced;
use bytes::Bytes;
use clients::WaitingClients;
use commit::{Committing, Release};
use futures_util::future::{BoxFuture, Either, OptionFuture};
use gate::{Gate, GatePass, RESERVE_MAX};
use lookups::WaitingLookups;
use new_request::{NewRequest, refuse};
use readers::DiskReaders;
use rejoin_core::limits::reads::DISK_WAIT_MS;
use rejoin_core::limits::{SHARD_TURN_BYTES, SHARD_TURN_MS, SHARD_WAITING_MAX};
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::machine::router::Machine;
use rejoin_core::names::{Millis, Now, QuestionNumber, RequestId};
use rejoin_core::reconcile::question::{Question, Sender};
use rejoin_core::repair::admission::ClientWork;
use rejoin_core::replica::disk::jobs::{FinishedJob, ReadJob};
use rejoin_system::supervisor::Supervisor;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Inputs taken before the effects are carried out.
const TURN_MAX: usize = 256;
/// A request is likely to end in time if it has so many times the usual time left. That omits its way to the shard and back.
const TIME_MARGIN: u32 = 3;

/// What a shard needs to carry out effects.
pub struct ShardIo {
    pub inbox: Inbox,
    pub peers: Arc<Peers>,
    pub committing: Committing,
    pub guests: Arc<Guests>,
    /// Sends transfer progress to the membership task, which tells the other nodes.
    pub progress: mpsc::Sender<ShardProgress>,
    pub tail: Arc<ShardLog>,
    pub feed_waiters: Arc<FeedWaiters>,
    pub shadows: Arc<Shadows>,
    /// Supervises the tasks that wait for guests' answers.
    pub supervisor: Supervisor,
}

/// One shard and the clients that wait for it.
pub struct Shard {
    machine: Machine<Store>,
    io: ShardIo,
    /// Reaches the other shards of this node.
    siblings: Option<ShardRouter>,
    clock: Clock,
    /// Rings at this time, which is the machine's next deadline or earlier.
    alarm: Option<(Millis, BoxFuture<'static, ()>)>,
    gate: Gate<Input>,
    /// The last turn has left inputs in the inbox.
    is_behind: bool,
    clients: WaitingClients,
    readers: DiskReaders,
    lookups: WaitingLookups,
    traced: Traced,
    /// Requests that certainly never left, to be told to the machine.
    undelivered: VecDeque<Event>,
    effects: Vec<Effect>,
    /// Bytes of the messages in them.
    effect_bytes: usize,
    /// When the step began that made the first of them.
    effects_since: Millis,
    /// How long the queue was when the machine was told of it.
    waiting: usize,
}

/// How a turn of a shard ended.
enum TurnEnd {
    Done,
    /// It has served timers, or as many inputs as it may; the next turn may have no reason to wait.
    Long,
    /// The shard was told to stop.
    Last,
}

impl Shard {
    pub fn new(machine: Machine<Store>, io: ShardIo, clock: Clock) -> Self {
        Self {
            machine,
            readers: DiskReaders::new(io.supervisor.clone()),
            lookups: WaitingLookups::default(),
            io,
            siblings: None,
            clock,
            alarm: None,
            gate: Gate::default(),
            is_behind: false,
            clients: WaitingClients::default(),
            traced: Traced::default(),
            undelivered: VecDeque::new(),
            effects: Vec::new(),
            effect_bytes: 0,
            effects_since: Millis(0),
            waiting: 0,
        }
    }

    /// Lets the shard ask the others of its node, as a scan across partitions does.
    pub fn among(mut self, siblings: ShardRouter) -> Self {
        self.siblings = Some(siblings);
        self
    }

    /// Serves until it is told to stop, and returns the summary of its records.
    pub async fn serve(mut self, mut inbox: mpsc::Receiver<Input>) -> Bytes {
        loop {
            let turn = self.turn(&mut inbox).await;
            // Also before a stop: clients and peers still get the answers to earlier inputs.
            self.carry_out();
            if let Some(scanned) = self.machine.take_ready() {
                tracing::info!(
                    "a shard's trees and counts are ready after scanning {scanned} partitions"
                );
            }
            if let Some(error) = self.machine.take_journal_error() {
                tracing::warn!(%error, "cannot load some journals; writes go on, and other owners serve their feeds until this node restarts");
            }
            match turn {
                TurnEnd::Done => {}
                TurnEnd::Long => tokio::task::yield_now().await,
                TurnEnd::Last => break,
            }
        }
        self.finish_reads().await;
        self.machine.summary()
    }

    /// Serves the requests that wait for the disk, and lets the readers give up the store.
    async fn finish_reads(&mut self) {
        let until = self.clock.now().monotonic.after(DISK_WAIT_MS);
        while self.clock.now().monotonic < until {
            if self.machine.is_reading() {
                tokio::select! {
                    biased;
                    Some(job) = self.readers.finished.recv() => self.on_read(job),
                    () = self.clock.sleep_until(until) => return,
                }
            } else if self.machine.disk_waiting() > 0 {
                self.step(Event::Tick);
            } else {
                return;
            }
            self.carry_out();
        }
    }

    fn on_read(&mut self, job: FinishedJob) {
        self.step(Event::Read(job));
        self.lookups.retry(&mut self.machine, &mut self.effects);
    }

    /// Waits for something to happen and tells the machine. Every input that leaves the queue is taken, or waits at the gate.
    async fn turn(&mut self, inbox: &mut mpsc::Receiver<Input>) -> TurnEnd {
        self.set_alarm();
        let ringing = OptionFuture::from(self.alarm.as_mut().map(|(_, ringing)| ringing));
        let mut next = tokio::select! {
            // Work that has begun comes before new inputs, and those come before timers that are due now.
            biased;
            Some(job) = self.readers.finished.recv(), if self.machine.is_reading() => Some(Either::Left(job)),
            input = inbox.recv() => Some(Either::Right(input.unwrap_or(Input::Stop))),
            () = std::future::ready(()), if self.gate.waiting() > 0 => None,
            Some(()) = ringing => {
                self.alarm = None;
                if self.is_due() {
                    self.step(Event::Tick);
                }
                return TurnEnd::Long;
            }
        };
        let (mut taken, mut end) = (0, TurnEnd::Done);
        let mut now = self.clock.uptime();
        let ends_at = now + Duration::from_millis(SHARD_TURN_MS);
        self.gate.begin_turn(self.is_behind);
        while let Some(arrived) = next {
            let is_new = matches!(&arrived, Either::Right(it) if NewRequest::new(it).is_some());
            match arrived {
                Either::Left(job) => self.on_read(job),
                Either::Right(Input::Stop) => {
                    self.turn_away(Duration::MAX);
                    return TurnEnd::Last;
                }
                Either::Right(input) if is_new && !self.gate.is_open() => self.hold(input, now),
                Either::Right(input) if is_new => self.start(input, None, now),
                Either::Right(input) => self.take(input),
            }
            taken += usize::from(!is_new);
            now = self.clock.uptime();
            if taken == TURN_MAX || self.effect_bytes >= SHARD_TURN_BYTES || now >= ends_at {
                end = TurnEnd::Long;
                break;
            }
            next = self
                .readers
                .finished
                .try_recv()
                .map(Either::Left)
                .or_else(|_| inbox.try_recv().map(Either::Right))
                .ok();
        }
        self.is_behind = matches!(end, TurnEnd::Long) && !inbox.is_empty();
        if self.gate.waiting() > 0 {
            self.turn_away(now);
            let needed = self.time_needed();
            let has_time =
                |input: &Input| NewRequest::new(input).is_some_and(|it| it.left() > needed);
            while let Some((pass, input)) = self.gate.take_next(has_time) {
                self.start(input, Some(pass), self.clock.uptime());
            }
            end = TurnEnd::Long;
        }
        if self.is_due() {
            self.step(Event::Tick);
            end = TurnEnd::Long;
        }
        self.look_at_queue(inbox.len());
        end
    }

    /// Starts a new request, unless it has waited at the gate and its client has given up.
    fn start(&mut self, input: Input, pass: Option<GatePass>, now: Duration) {
        let request = NewRequest::new(&input);
        let needed = self.time_needed();
        let reserve = request
            .as_ref()
            .map_or(RESERVE_MAX, |it| it.urgent_reserve(needed));
        if pass.is_none() || !request.is_some_and(|request| request.is_abandoned) {
            self.take(input);
        }
        self.gate.charge(pass, self.clock.uptime() - now, reserve);
    }

    fn time_needed(&self) -> Duration {
        self.clients.usual_time() * TIME_MARGIN
    }

    fn hold(&mut self, input: Input, now: Duration) {
        let line = NewRequest::new(&input).map(|it| (it.bucket(), it.patience(), it.has_expired()));
        match line {
            Some((_, _, true)) => self.take(input), // The machine refuses it, and names the deadline.
            Some((bucket, patience, _))
                if self.gate.waiting() < INBOX_MAX && self.gate.has_room(&bucket, patience) =>
            {
                self.gate.hold(bucket, now, patience, input)
            }
            _ => self.refuse(input),
        }
    }

    /// Answers the requests that may wait no longer than until this time.
    fn turn_away(&mut self, until: Duration) {
        while let Some(input) = self.gate.take_late(until) {
            if NewRequest::new(&input).is_some_and(|request| request.has_expired()) {
                self.take(input); // The node was paused. The machine refuses it, and names the deadline.
            } else {
                self.refuse(input);
            }
        }
    }

    fn refuse(&mut self, input: Input) {
        if let Some(reply) = refuse(input, self.gate.waiting() + 1) {
            self.emit(self.clock.now(), reply);
        }
    }

    /// An alarm that is too early stays: it rings once for nothing, whereas a new timer for each request costs a system call.
    fn set_alarm(&mut self) {
        if let Some(at) = self.machine.next_deadline()
            && self.alarm.as_ref().is_none_or(|(set, _)| at < *set)
        {
            let clock = self.clock;
            self.alarm = Some((at, Box::pin(async move { clock.sleep_until(at).await })));
        }
    }

    /// The machine is told when the queue becomes too long, and when it is not any more.
    fn look_at_queue(&mut self, waiting: usize) {
        if (waiting >= SHARD_WAITING_MAX) != (self.waiting >= SHARD_WAITING_MAX) {
            self.waiting = waiting;
            self.step(Event::Waiting(waiting));
        }
    }

    fn is_due(&self) -> bool {
        let now = self.clock.now().monotonic;
        self.machine.next_deadline().is_some_and(|at| at <= now)
    }

    fn step(&mut self, event: Event) {
        self.step_at(self.clock.now(), event);
    }

    fn step_at(&mut self, now: Now, event: Event) {
        self.traced.on_event(&event);
        let before = self.effects.len();
        self.begin_effects(now);
        self.machine.step(now, event, &mut self.effects);
        self.traced.on_effects(&self.effects[before..]);
        let sent = self.effects[before..].iter().map(|effect| match effect {
            Effect::Send { message, .. } => message.size_bytes(),
            _ => 0,
        });
        self.effect_bytes += sent.sum::<usize>();
    }

    /// A step that may serve a client, whose request has waited for this shard since then.
    fn step_since(&mut self, now: Now, event: Event, since: Instant) {
        let work = event.client_work();
        self.step_at(now, event);
        let sync_ms = match work {
            None => return,
            Some(ClientWork::Read) => 0,
            Some(ClientWork::Write) => self.io.committing.last_sync_ms(),
        };
        self.machine
            .on_wait(since.elapsed().as_millis() as u64 + sync_ms);
    }

    /// Adds an effect that the machine did not make.
    fn emit(&mut self, now: Now, effect: Effect) {
        self.begin_effects(now);
        self.effects.push(effect);
    }

    fn begin_effects(&mut self, now: Now) {
        if self.effects.is_empty() {
            self.effects_since = now.monotonic;
        }
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::Get {
                request,
                timeout_ms,
                since,
                reply,
                trace,
            } => {
                let client = self.clients.add_timed(reply);
                self.traced.begin(client, trace);
                let (now, at) = self.clock.read();
                let event = Event::Get {
                    client,
                    request,
                    timeout_ms: self.clock.left_ms(timeout_ms, at - since),
                };
                self.step_since(now, event, since);
            }
            Input::Put {
                request,
                timeout_ms,
                since,
                reply,
                trace,
            } => {
                let client = self.clients.add_timed(reply);
                self.traced.begin(client, trace);
                // The put is stamped with `now`, which must not lie beyond a pause that the timeout has missed.
                let (now, at) = self.clock.read();
                let event = Event::Put {
                    client,
                    request,
                    timeout_ms: self.clock.left_ms(timeout_ms, at - since),
                };
                self.step_since(now, event, since);
            }
            Input::List {
                key_range,
                options,
                timeout_ms,
                since,
                reply,
            } => {
                let client = self.clients.add(reply);
                self.step(Event::List {
                    client,
                    key_range,
                    options,
                    timeout_ms: self.clock.left_ms(timeout_ms, since.elapsed()),
                });
            }
            Input::Scan {
                request,
                timeout_ms,
                since,
                reply,
                trace,
            } => {
                let client = self.clients.add(reply);
                self.traced.begin(client, trace);
                self.step(Event::Scan {
                    client,
                    request,
                    timeout_ms: self.clock.left_ms(timeout_ms, since.elapsed()),
                });
            }
            Input::Feed {
                request,
                timeout_ms,
                since,
                reply,
            } => {
                let client = self.clients.add(reply);
                self.step(Event::Feed {
                    client,
                    request,
                    timeout_ms: self.clock.left_ms(timeout_ms, since.elapsed()),
                });
            }
            Input::OpenJournals { bucket, reply } => {
                let heads = self.machine.open_journals(&bucket);
                drop(reply.send((self.machine.incarnation().0, heads)));
            }
            Input::Watched(bucket) => self.step(Event::Watched(bucket)),
            Input::Restore {
                saved,
                timeout_ms,
                reply,
            } => {
                let client = self.clients.add(reply);
                self.step(Event::Restore {
                    client,
                    saved,
                    timeout_ms,
                });
            }
            Input::Unmerge {
                request,
                timeout_ms,
                reply,
            } => {
                let client = self.clients.add(reply);
                self.step(Event::Unmerge {
                    client,
                    request,
                    timeout_ms,
                });
            }
            Input::ListOwn { .. }
            | Input::Inspect { .. }
            | Input::VerifyTrees { .. }
            | Input::HoldsNothing(_)
            | Input::Moved { .. } => {
                self.begin_effects(self.clock.now());
                self.lookups
                    .add(input, &mut self.machine, &mut self.effects);
            }
            Input::Message {
                from,
                mut message,
                since,
                room: _held,
            } => {
                let (now, at) = self.clock.read();
                if let Message::Forward { timeout_ms, .. } = &mut message {
                    *timeout_ms = self.clock.left_ms(*timeout_ms, at - since);
                }
                match refused(&message, at - since) {
                    Some(message) => self.emit(now, Effect::Send { to: from, message }),
                    // The age of a message includes its wait at the sender.
                    None => self.step_since(now, Event::Message { from, message }, at),
                }
            }
            Input::Answered {
                request_id,
                number,
                answer,
            } => self.step(Event::Answered {
                request_id,
                number,
                answer,
            }),
            Input::View { placement, buckets } => {
                self.io.shadows.learn(&buckets);
                self.step(Event::View { placement, buckets });
            }
            Input::Removed(removed) => self.step(Event::Removed(removed)),
            Input::Peer { node, is_connected } => self.step(Event::Peer { node, is_connected }),
            Input::Damaged(key) => self.step(Event::Damaged(key)),
            Input::ExchangeNow => self.step(Event::ExchangeNow),
            Input::ReapNow => self.step(Event::ReapNow),
            Input::InTransit { peer, requests } => self.step(Event::InTransit { peer, requests }),
            Input::Witnessed(time) => self.step(Event::Witnessed(time)),
            Input::Room(room) => self.step(Event::Room(room)),
            Input::PluginsReady(digests) => self.step(Event::PluginsReady(digests)),
            Input::Disk(report) => self.step(Event::Disk(report)),
            Input::Health(reply) => {
                let mut nodes = self.machine.ailing_peers();
                nodes.retain(|(node, _)| node != self.io.peers.me());
                nodes.push((self.io.peers.me().clone(), self.machine.health()));
                drop(reply.send(nodes));
            }
            Input::Pause(is_paused) => self.step(Event::Pause(is_paused)),
            Input::Repairs(reply) => drop(reply.send(Repairs {
                anti_entropy: self.machine.anti_entropy(),
                transfers: self.machine.transfers(),
                hints: self.machine.hints(),
                reaping: self.machine.reaping(),
                zone_lags: self.machine.zone_lags(self.clock.now().monotonic),
            })),
            Input::Opinions(reply) => drop(reply.send(self.machine.opinions())),
            Input::Doubted(reply) => drop(reply.send(self.machine.doubted())),
            Input::ReadAge(reply) => reply
                .send(self.machine.read_age_ms(self.clock.now().monotonic))
                .unwrap_or_default(),
            Input::Activity(reply) => drop(reply.send(self.machine.activity())),
            Input::Usage(reply) => drop(reply.send(self.machine.usage())),
            // An entry that stays damaged is found by the next scrub.
            Input::Reindex(candidate) => drop(self.machine.reindex(&candidate)),
            Input::Conflicts(reply) => drop(reply.send(self.machine.conflicts())),
            Input::Stop => {}
        }
    }

    fn carry_out(&mut self) {
        loop {
            let (mut releases, mut reads) = (Vec::new(), Vec::new());
            self.effect_bytes = 0;
            let mut effects = std::mem::take(&mut self.effects);
            for effect in effects.drain(..) {
                self.apply(effect, &mut releases, &mut reads);
            }
            effects.shrink_to(2 * TURN_MAX);
            self.effects = effects;
            if !reads.is_empty() {
                self.readers.start(reads, self.machine.storage());
            }
            if !releases.is_empty() {
                self.io.committing.after_sync(releases);
            }
            if self.undelivered.is_empty() {
                return;
            }
            while let Some(event) = self.undelivered.pop_front() {
                self.step(event);
            }
        }
    }

    fn apply(&mut self, effect: Effect, releases: &mut Vec<Release>, reads: &mut Vec<ReadJob>) {
        match effect {
            Effect::Read(job) => reads.push(job),
            Effect::Send { to, message } if to == *self.io.peers.me() => {
                let refusals = match &self.siblings {
                    Some(siblings) => siblings.pass_on(&to, message),
                    None => Vec::from_iter(message.undelivered()),
                };
                for message in refusals {
                    let from = to.clone();
                    self.undelivered.push_back(Event::Message { from, message });
                }
            }
            Effect::Send { to, mut message } => {
                if let Message::Forward { timeout_ms, .. } = &mut message {
                    let waited_ms = Millis(self.clock.uptime_ms()).since(self.effects_since);
                    *timeout_ms = timeout_ms.saturating_sub(waited_ms);
                }
                if let Err(Some(message)) = self.io.peers.send(&to, message) {
                    let (from, message) = (to, *message);
                    self.undelivered.push_back(Event::Message { from, message });
                }
            }
            Effect::SendOnceSynced { to, message } => {
                let asker = self
                    .siblings
                    .as_ref()
                    .filter(|_| to == *self.io.peers.me())
                    .and_then(|siblings| siblings.of_reply(&message));
                let inbox = asker.unwrap_or(&self.io.inbox).clone();
                releases.push(Release { to, message, inbox });
            }
            Effect::Ask {
                request_id,
                number,
                question,
                sender,
                timeout_ms,
            } => self.ask((request_id, number), sender, question, timeout_ms),
            Effect::Progress {
                change,
                partition,
                stage,
            } => {
                self.tell(ShardProgress::Partition {
                    change,
                    partition,
                    stage,
                });
            }
            Effect::Refilled(report) => self.tell(ShardProgress::Refilled(report)),
            Effect::Reported { reported, share } => {
                self.tell(ShardProgress::Bucket { reported, share });
            }
            Effect::ReplyGet { client, outcome } => self.clients.reply(client, outcome),
            Effect::ReplyUnmerge { client, outcome } => self.clients.reply(client, outcome),
            Effect::ReplyList { client, outcome } => self.clients.reply(client, outcome),
            Effect::ReplyScan { client, outcome } => self.clients.reply(client, outcome),
            Effect::ReplyFeed { client, outcome } => self.clients.reply(client, outcome),
            Effect::ReplyRestore { client, outcome } => self.clients.reply(client, outcome),
            Effect::ReplyPut { client, outcome } => self.clients.reply(client, outcome),
            Effect::Changed(change) => self.io.tail.push(change),
            Effect::Resync => self.io.tail.resync(),
            Effect::WakeFeeds(wake) => self.io.feed_waiters.wake(&wake),
        }
    }

    /// The channel fits every stage of every partition and bucket; if it has no receiver, the node is going down.
    fn tell(&self, progress: ShardProgress) {
        if let Err(error) = self.io.progress.try_send(progress) {
            tracing::warn!(%error, "cannot report the progress of a transfer");
        }
    }

    /// The job is not awaited: the workers answer every call, and a stopped shard needs no answer.
    fn ask(
        &self,
        (request_id, number): (RequestId, QuestionNumber),
        sender: Option<Sender>,
        question: Question,
        timeout_ms: u64,
    ) {
        let guests = Arc::clone(&self.io.guests);
        let inbox = self.io.inbox.clone();
        let shadows = Arc::clone(&self.io.shadows);
        let tried = shadows.sample(&question);
        drop(self.io.supervisor.job("asking a guest", async move {
            let answer = guests.ask(sender, question, timeout_ms).await;
            let said = tried.is_some().then(|| answer.clone());
            drop(
                inbox
                    .send(Input::Answered {
                        request_id,
                        number,
                        answer,
                    })
                    .await,
            );
            // The client has its answer already.
            if let (Some(tried), Some(said)) = (tried, said) {
                shadows.compare(tried, said, guests.workers()).await;
            }
        }));
    }
}
