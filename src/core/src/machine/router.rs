//! The state machine of one shard: passes each event to the component that it concerns (Dynamo 5).
//!
//! Decides nothing about quorums, siblings or dots.
//!
//! Invariant: a step ends only when the shard's messages to itself and the notices between its components are handled.

use super::activity::Activity;
use super::background::Background;
use super::background::checkpoints::Checkpoints;
use super::background::summary::ShardSummary;
use super::background::tree_reads;
use super::context::ShardContext;
use super::context::disk_queue::DeferredWork;
use super::context::in_flight::InFlightKind;
use super::decider;
use super::effect::Effect;
use super::event::Event;
use super::feed_replica;
use super::lookup::ShardLookup;
use super::message::{Message, ReplicaFailure};
use super::probes;
use super::replica;
use super::requests::ClientRequests;
use super::voter::Voter;
use super::watch_checks::WatchChecks;
use crate::causality::dot::Incarnation;
use crate::causality::object::Object;
use crate::codec::DecodeError;
use crate::health::{Ability, Health};
use crate::names::{BucketName, Key, Millis, NodeId, Now};
use crate::repair::hash_trees::HashTrees;
use crate::repair::hash_trees::Verification;
use crate::repair::hints::HintBacklog;
use crate::repair::key_ranges::KeySpan;
use crate::repair::schedule::AntiEntropy;
use crate::repair::silences::SilenceStep;
use crate::repair::tombstone_gc::Reaping;
use crate::repair::transfer::Transfer;
use crate::repair::zone_lag::ZoneLag;
use crate::replica::candidates::RemovalCandidate;
use crate::replica::change_journal::entry::JournalHeads;
use crate::replica::disk::ReadSettings;
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::key_range::{KeyRange, Listed};
use crate::replica::record::{MergeLogEntry, Record};
use crate::replica::storage::{Storage, StorageError};
use crate::replica::usage::{UsageCounts, UsageTable};
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One shard.
#[derive(Debug)]
pub struct Machine<S> {
    router: Router,
    cx: ShardContext<S>,
}

#[derive(Debug)]
struct Router {
    requests: ClientRequests,
    voter: Voter,
    background: Background,
    watch_checks: WatchChecks,
}

impl<S: Storage> Machine<S> {
    /// A shard that serves all partitions and knows no buckets, until `Event::Settings` and `Event::Buckets` arrive.
    pub fn new(
        me: NodeId,
        incarnation: Incarnation,
        storage: S,
        placement: Arc<Placement>,
    ) -> Self {
        Self {
            router: Router {
                requests: ClientRequests::default(),
                voter: Voter::default(),
                background: Background::new(incarnation.0),
                watch_checks: WatchChecks::default(),
            },
            cx: ShardContext::new(me, incarnation, storage, placement),
        }
    }

    /// From now on, what is not in memory is read through `Effect::Read`. Call it once, after `Event::Settings`.
    pub fn read_asynchronously(&mut self, settings: ReadSettings) {
        self.router.load(&mut self.cx);
        self.cx.store.disk_mut().read_asynchronously(settings);
    }

    /// Whether a lookup can be made now without waiting for the disk. If not, ask again under the same number after an `Event::Read`.
    pub fn prepare(
        &mut self,
        number: u64,
        lookup: ShardLookup<'_>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let cx: &mut ShardContext = &mut self.cx;
        cx.store.disk_mut().begin_step(cx.now.monotonic);
        let is_loaded = cx.is_loaded(&DiskWaiter::Lookup(number), || lookup.probe(cx));
        start_reads(cx, effects);
        is_loaded
    }

    /// Whether an `Effect::Read` is yet to be answered.
    pub fn is_reading(&self) -> bool {
        self.cx.store.disk().jobs_running() > 0
    }

    /// For how long the oldest `Effect::Read` has been unanswered.
    pub fn read_age_ms(&self, now: Millis) -> u64 {
        self.cx.store.disk().read_age_ms(now)
    }

    /// The reads that were made without `Effect::Read` since `read_asynchronously`.
    pub fn blocking_reads(&self) -> u64 {
        self.cx.store.disk().blocking_reads()
    }

    /// The number of requests that wait for the disk.
    pub fn disk_waiting(&self) -> usize {
        self.cx.disk_queue.count()
    }

    /// What this shard has derived from its records. It is true only as long as none of them changes.
    pub fn summary(&mut self) -> Bytes {
        self.router.background.catch_up(&mut self.cx);
        ShardSummary::encode(&self.cx, &self.router.background.conflicts)
    }

    /// Spares a new shard from reading the records of which this is the summary.
    pub fn resume_from(&mut self, summary: Bytes) -> Result<(), DecodeError> {
        self.router.background.summary = Some(ShardSummary::decode(summary)?);
        Ok(())
    }

    /// Starts from the storage's checkpoints instead of a summary, and keeps them current. Call it once, after `Event::Settings`
    /// and before any bucket or write. A storage that has checkpoints must never be written without this.
    pub fn keep_checkpoints(&mut self, review_ms: u64) {
        self.router.background.checkpoints = Some(Checkpoints::load(&mut self.cx, review_ms));
    }

    /// The number of partitions that this start had to scan. Returns it once, when each has trees, counts and a checkpoint.
    pub fn take_ready(&mut self) -> Option<usize> {
        self.router.background.checkpoints.as_mut()?.take_ready()
    }

    /// The trees and counts, for comparing them with a scan.
    pub fn derived(&self) -> (&HashTrees, &UsageCounts) {
        (&self.cx.hash_trees, self.cx.store.usage())
    }

    /// Handles one event, and appends its effects.
    pub fn step(&mut self, now: Now, event: Event, effects: &mut Vec<Effect>) {
        self.cx.now = now;
        self.router.step(&mut self.cx, event, effects);
    }

    /// Says how long the client work of the latest event waits for this node's shard and disk, which sets the rate of background work.
    pub fn on_wait(&mut self, wait_ms: u64) {
        self.cx.rate.on_wait(wait_ms);
    }

    /// When `Event::Tick` is due, if no other event arrives before.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.router.next_deadline(&self.cx)
    }

    /// The incarnation in this shard's request ids and dots.
    pub fn incarnation(&self) -> Incarnation {
        self.cx.store.incarnation()
    }

    /// The shard's counters.
    pub fn activity(&self) -> Activity {
        let handoff = &self.router.background.handoff;
        let hints = self.cx.store.hint_index().total();
        let dead = self.cx.dead_keys.total();
        Activity {
            dead_keys: dead.keys,
            dead_key_age_ms: dead
                .oldest_ms
                .map_or(0, |oldest_ms| self.cx.now.wall_ms.saturating_sub(oldest_ms)),
            hint_age_ms: self
                .hints()
                .iter()
                .map(|hints| hints.waiting_ms)
                .max()
                .unwrap_or(0),
            clearing_age_ms: self.router.background.buckets.age_ms(self.cx.now.monotonic),
            copies: self.cx.store.counters(),
            anti_entropy_repairs: self.anti_entropy().keys_repaired,
            keys_transferred: handoff.transfers().keys_moved(),
            strays_handed_over: handoff.misplaced_handed_over(),
            background_rate: self.cx.rate.rate(),
            conflicts_open: self.router.background.conflicts.count(),
            reaps_refused: self.reaping().refused,
            attestations: self.cx.store.attestations_given(),
            hints_pending: hints.count as u64,
            hint_bytes: hints.bytes as u64,
            cached_bytes: self.cx.store.disk().cached_bytes() as u64,
            journal_bytes: self
                .cx
                .store
                .journals()
                .iter()
                .map(|(.., journal)| journal.bytes())
                .sum(),
            journals_unreadable: self.cx.store.journals().unreadable_partitions() as u64,
            proposals_open: self.cx.store.votes().accepted().len() as u64,
            disk_waiting: self.disk_waiting() as u64,
            blocking_reads: self.blocking_reads(),
            ..self.cx.activity
        }
    }

    /// The number of requests and hint deliveries in flight.
    pub fn in_flight(&self) -> usize {
        self.cx.in_flight.count() + self.cx.disk_queue.written_keys().count()
    }

    /// The number of running exchanges.
    pub fn exchanges(&self) -> usize {
        self.router.background.exchanges.count()
    }

    /// The status of anti-entropy.
    pub fn anti_entropy(&self) -> AntiEntropy {
        self.router.background.rounds.status()
    }

    /// The partitions that this shard has to move to or from other owners.
    pub fn transfers(&self) -> Vec<Transfer> {
        self.router.background.handoff.transfers().status()
    }

    /// The stored hints, by the node that they are for.
    pub fn hints(&self) -> Vec<HintBacklog> {
        self.router.background.hints.backlog(&self.cx)
    }

    /// How far each zone is behind this shard.
    pub fn zone_lags(&self, now: Millis) -> Vec<ZoneLag> {
        let placement = self.cx.view.placement();
        let backlogs = self.hints();
        let idle_ms = now.since(self.cx.now.monotonic);
        let lag = |zone: &str| {
            let hints = backlogs
                .iter()
                .filter(|hints| placement.zone_of(&hints.home) == zone);
            let mut relays = self.router.requests.unconfirmed_relays();
            let oldest = relays.find(|(home, _)| placement.zone_of(home) == zone);
            let starts = oldest
                .map(|(_, since)| since)
                .into_iter()
                .chain(self.cx.zone_gaps.since(zone))
                .chain(self.router.background.refills.zone_since(zone));
            let waits = hints.clone().map(|hints| hints.waiting_ms + idle_ms);
            ZoneLag {
                zone: zone.to_owned(),
                lag_ms: starts
                    .map(|since| now.since(since))
                    .chain(waits)
                    .max()
                    .unwrap_or(0),
                hints: hints.map(|hints| hints.count as u64).sum(),
            }
        };
        placement.zones().into_iter().map(lag).collect()
    }

    /// The status of tombstone collection.
    pub fn reaping(&self) -> Reaping {
        self.router.background.tombstones.status()
    }

    /// The number of keys in conflict, by bucket.
    pub fn conflicts(&self) -> BTreeMap<BucketName, u64> {
        self.router.background.conflicts.by_bucket()
    }

    /// What this shard's own copies hold of each bucket.
    pub fn usage(&self) -> UsageTable {
        let partitions = self.cx.view.partitions().count();
        self.cx.store.usage().estimate(partitions)
    }

    /// Drops a record of a bucket that has lost against another of its name, if it is still the object that the winner was given.
    pub fn forget_moved(&mut self, key: &Key, object: &Object) -> Result<(), StorageError> {
        let partition = self.cx.view.partition_of(key);
        if self.cx.view.properties(key).is_some()
            || self.cx.store.record(partition, key)?.object != *object
        {
            return Ok(());
        }
        self.cx.store.forget(partition, key)?;
        // Trees that have met the record hold back the transfer of the partition, until they are built again.
        self.cx.hash_trees.abandon(partition);
        Ok(())
    }

    /// The peers that this shard considers down, with the milliseconds for which each has been silent.
    pub fn opinions(&self) -> Vec<(NodeId, u64)> {
        self.cx.peers.detector.opinions(self.cx.now.monotonic)
    }

    /// What is wrong with this shard.
    pub fn health(&self) -> Health {
        ShardContext::health(&self.cx)
    }

    /// What this shard has lately heard or inferred of its peers.
    pub fn ailing_peers(&self) -> Vec<(NodeId, Health)> {
        let ailing = self.cx.peers.reports.ailing(self.cx.now.monotonic);
        ailing
            .map(|(peer, health)| (peer.clone(), health))
            .collect()
    }

    /// The peers that this shard suspects, or considers down.
    pub fn doubted(&self) -> Vec<NodeId> {
        self.cx.peers.detector.suspected()
    }

    /// Whether this shard has neither records nor hints, so that nothing is lost with its disk.
    pub fn holds_nothing(&self) -> bool {
        let store = &self.cx.store;
        self.router.background.hints.is_indexed()
            && store.hint_index().total().count == 0
            && self
                .cx
                .view
                .partitions()
                .all(|partition| matches!(store.has_any(partition), Ok(false)))
    }

    /// This node's record of a key and its merge log, for operators and tests.
    pub fn inspect(&mut self, key: &Key) -> Result<(Record, Vec<MergeLogEntry>), StorageError> {
        let key = &self.cx.view.current_key(key.clone());
        let partition = self.cx.view.partition_of(key);
        let record = self.cx.store.record(partition, key)?;
        Ok((record, self.cx.store.retained(partition, key)?))
    }

    /// Verifies a partition's trees against the first slice of a span, which begins where the previous call has ended.
    pub fn verify_trees(
        &mut self,
        partition: PartitionId,
        span: &KeySpan,
    ) -> Result<Verification, StorageError> {
        self.router.background.catch_up(&mut self.cx);
        tree_reads::verify(&mut self.cx, partition, span)
    }

    /// Writes a damaged entry of the index of removable records anew.
    pub fn reindex(&mut self, candidate: &RemovalCandidate) -> Result<(), StorageError> {
        self.cx.store.index(candidate)
    }

    /// The ends of this shard's journals of a bucket with a feed, for a backup. Begins those that are missing.
    pub fn open_journals(&mut self, bucket: &BucketName) -> JournalHeads {
        feed_replica::open_journals(&mut self.cx, bucket)
    }

    /// Why journals could not be loaded. Returns it once.
    pub fn take_journal_error(&mut self) -> Option<StorageError> {
        self.cx.store.journals_mut().load_error.take()
    }

    /// The keys of a range in this node's replica, deleted ones included.
    pub fn list_own(&self, mut range: KeyRange) -> Result<Listed, StorageError> {
        range.bucket = self.cx.view.current_bucket(&range.bucket);
        self.cx.store.list(&range, self.cx.now.wall_ms)
    }

    pub fn storage(&self) -> &S {
        self.cx.store.storage()
    }
}

impl Router {
    fn step(&mut self, cx: &mut ShardContext, event: Event, effects: &mut Vec<Effect>) {
        let now = cx.now.monotonic;
        cx.store.on_time(cx.now);
        cx.in_flight.begin_step();
        self.background.rounds.arm(now);
        // The settings say which partitions, and so which hints, are this shard's.
        if !matches!(event, Event::Settings(_)) {
            self.load(cx);
        }
        if let Some(work) = event.client_work() {
            cx.rate.on_request(now, work);
        }
        let before = cx.health();
        cx.check_vitals(matches!(&event, Event::Read(job) if job.has_failed()));
        self.on_event(cx, event);
        self.voter.follow_owners(cx);
        if cx.health() != before {
            cx.tell_new_health();
            let me = cx.view.me().clone();
            self.on_health(cx, &me, before);
        }
        self.settle(cx);
        start_reads(cx, effects);
        let first = effects.len();
        effects.extend(cx.outbox.drain_effects());
        await_answers(cx, &effects[first..]);
        effects.extend(cx.outbox.drain_effects());
    }

    /// Lets the work go on that waits for a node which has just fallen sick.
    fn on_health(&mut self, cx: &mut ShardContext, node: &NodeId, before: Health) {
        let health = cx.health_of(node);
        let has_lost = |ability| before.can(ability) && !health.can(ability);
        if has_lost(Ability::Read) {
            self.requests.stop_waiting_for(cx, node);
        }
        if has_lost(Ability::Upkeep) {
            self.background.on_node_sick(cx.now.monotonic);
        }
    }

    /// Reads what the shard keeps in memory of its hints, journals and votes, once.
    fn load(&mut self, cx: &mut ShardContext) {
        self.background.hints.index(cx);
        cx.store.load_journals(cx.view.partitions());
        cx.store.load_votes(cx.view.partitions(), cx.now.monotonic);
    }

    /// Tells watchers and waiting consumers of the records that have changed.
    fn report_changes(&mut self, cx: &mut ShardContext) {
        feed_replica::send_notices(cx);
        for change in cx.store.take_changes() {
            self.watch_checks.on_change(cx, change);
        }
    }

    fn on_event(&mut self, cx: &mut ShardContext, event: Event) {
        let now = cx.now.monotonic;
        match event {
            Event::Get { .. }
            | Event::Put { .. }
            | Event::List { .. }
            | Event::Scan { .. }
            | Event::Feed { .. }
            | Event::Restore { .. }
            | Event::Unmerge { .. }
            | Event::Answered { .. } => self.requests.on_event(cx, event),
            Event::Buckets(_) | Event::Placement(_) | Event::View { .. } => {
                self.background.on_event(cx, event);
                self.requests.feed_waits().on_view(cx);
            }
            Event::Removed(_)
            | Event::ExchangeNow
            | Event::ReapNow
            | Event::Pause(_)
            | Event::Disk(_)
            | Event::Room(_) => self.background.on_event(cx, event),
            Event::PluginsReady(digests) => {
                cx.ready_plugins = Some(digests);
                self.requests.on_plugins_ready(cx);
            }
            Event::Message { from, message } => self.on_message(cx, from, message),
            Event::Peer { node, is_connected } => {
                self.requests.feed_waits().on_link(cx, &node);
                if !is_connected {
                    cx.peers.on_disconnected(&cx.view, &node, now);
                    return self.requests.on_peer_news(cx);
                }
                cx.peers.on_connected(&cx.view, &node, now);
                self.background.hints.on_peer_up(&node, now);
            }
            Event::InTransit { peer, requests } => {
                for id in requests {
                    self.requests.on_in_transit(id, &peer, now);
                    self.background.hints.on_in_transit(cx, id);
                    self.background.exchanges.on_in_transit(id, now);
                }
            }
            Event::Watched(bucket) => self.watch_checks.on_watched(bucket, now),
            Event::Read(job) => cx.store.disk_mut().on_finished(job),
            Event::Damaged(key) => cx.store.on_damage(&key),
            Event::Witnessed(time) => cx.store.attestations().on_witnessed(time),
            Event::Waiting(inputs) => cx.in_flight.set_backlog(inputs),
            Event::Settings(settings) => {
                cx.configure(settings);
                self.background.on_settings(&settings, now);
            }
            Event::Tick => self.on_tick(cx),
        }
    }

    fn on_message(&mut self, cx: &mut ShardContext, from: NodeId, message: Message) {
        let (now, hints) = (cx.now.monotonic, &mut self.background.hints);
        if from != *cx.view.me() {
            if is_ignored(cx, &from, &message) {
                return;
            }
            let before = cx.health_of(&from);
            let was_lively = cx.peers.is_lively(&cx.view, &from, now);
            if cx.peers.on_message(&cx.view, &from, &message, now) {
                hints.on_peer_up(&from, now);
                self.requests.feed_waits().on_link(cx, &from);
            }
            self.on_health(cx, &from, before);
            cx.tell_health(&from, &message);
            if !was_lively && cx.peers.is_lively(&cx.view, &from, now) {
                self.requests.on_sign_of_life(cx, &from);
            }
        }
        let Some(line) = probes::line_for(cx, &self.background, &from, &message) else {
            return self.handle(cx, from, message);
        };
        if from == *cx.view.me() {
            self.requests.on_own_disk_awaited(cx, message.request_id());
        }
        cx.defer(line, DeferredWork::Message { from, message });
    }

    /// Passes a message on whose records are in memory.
    fn handle(&mut self, cx: &mut ShardContext, from: NodeId, message: Message) {
        let hints = &mut self.background.hints;
        match message {
            Message::Write {
                offer: Some(_),
                ref key,
                ..
            } => {
                let has_own_offer = self.requests.has_ordered_offer(key);
                decider::serve(cx, from, message, has_own_offer)
            }
            Message::Read { .. }
            | Message::Write { .. }
            | Message::List { .. }
            | Message::Scan { .. } => {
                if let Some(write) = replica::serve(cx, from, message) {
                    self.requests.pass_on(cx, write);
                }
            }
            Message::WriteReply {
                request_id,
                outcome,
            } if hints.awaits(request_id) => hints.on_reply(cx, request_id, &from, outcome),
            Message::Vote { .. } => self.voter.serve(cx, from, message),
            Message::VoteReply { request_id, .. } if self.voter.on_synced(request_id) => {}
            Message::Feed { request_id, query } => {
                feed_replica::serve(cx, from, request_id, &query)
            }
            Message::ReadReply { request_id, .. } | Message::ReadMatch { request_id }
                if self.watch_checks.awaits(request_id) =>
            {
                self.watch_checks.on_reply(cx, from, &message)
            }
            Message::ReadReply { .. }
            | Message::ReadMatch { .. }
            | Message::FeedReply { .. }
            | Message::FeedChanged { .. }
            | Message::WriteReply { .. }
            | Message::OfferReply { .. }
            | Message::VoteReply { .. }
            | Message::ListReply { .. }
            | Message::ScanReply { .. }
            | Message::Forward { .. }
            | Message::ForwardReply { .. } => self.requests.on_message(cx, from, message),
            Message::Repaired { request_id, .. }
                if matches!(cx.in_flight.kind(request_id), Some(InFlightKind::Restore)) =>
            {
                self.requests.on_message(cx, from, message)
            }
            Message::Repair { .. } | Message::Repaired { .. } => {
                self.background
                    .on_message(cx, &mut self.requests, from, message)
            }
            Message::Ping { request_id } => {
                let health = cx.health();
                cx.outbox.send(from, Message::Pong { request_id, health })
            }
            Message::Pong { .. } => {}
        }
        self.background.take_notices(cx);
    }

    fn on_tick(&mut self, cx: &mut ShardContext) {
        let now = cx.now.monotonic;
        self.background.on_tick(cx);
        while let Some(id) = cx.in_flight.due(now) {
            self.requests.on_timer(cx, id);
            self.background.hints.on_timer(cx, id);
            self.background.take_notices(cx);
        }
        self.requests.on_tick(cx);
        self.watch_checks.on_tick(cx);
        self.watch_silences(cx);
        let detected = cx.peers.detector.on_time(now);
        for to in [detected.probes, cx.peers.reports.on_time(now)].concat() {
            let request_id = cx.in_flight.next_id();
            cx.outbox.send(to, Message::Ping { request_id });
        }
        for peer in detected.down {
            self.requests.on_peer_down(cx, &peer);
        }
        for peer in cx.peers.contacts.on_time(now) {
            self.requests.stop_waiting_for(cx, &peer);
        }
        self.background.take_notices(cx);
        self.background.hints.on_tick(cx);
    }

    fn watch_silences(&mut self, cx: &mut ShardContext) {
        let now = cx.now.monotonic;
        let round_ms = cx.view.settings().fallback_after_ms;
        for (peer, step) in cx.peers.silences.on_time(now, round_ms) {
            match step {
                SilenceStep::Ping => cx.ping(&peer),
                SilenceStep::Doubt => self.requests.on_doubt(cx, &peer),
                SilenceStep::Suspect => cx.on_silence([&peer]),
            }
        }
    }

    /// Handles what an event has caused within the shard.
    fn settle(&mut self, cx: &mut ShardContext) {
        self.requests.resume_reads(cx);
        loop {
            if let Some(message) = cx.outbox.next_loopback() {
                let me = cx.view.me().clone();
                self.on_message(cx, me, message);
            } else if !self.requests.advance_queue(cx) && !self.advance_disk_queue(cx) {
                self.background.catch_up(cx);
                self.report_changes(cx);
                cx.learn_stored_proposals();
                self.requests.plan_vote_review(cx);
                if !cx.outbox.has_loopback() {
                    return;
                }
            }
        }
    }

    /// Resumes or refuses one request that waits for the disk. Returns whether there was one.
    fn advance_disk_queue(&mut self, cx: &mut ShardContext) -> bool {
        for waiter in cx.store.disk_mut().take_woken() {
            match waiter {
                DiskWaiter::Line(line) => cx.disk_queue.wake(line),
                DiskWaiter::Put(_) | DiskWaiter::Lookup(_) => {}
                waiter => self.background.on_loaded(&waiter, cx.now.monotonic),
            }
        }
        match probes::next_expired(cx) {
            Some((is_shed, DeferredWork::Message { from, message })) => {
                let failure = if is_shed {
                    ReplicaFailure::Overloaded
                } else {
                    ReplicaFailure::Storage(StorageError::NotLoaded.to_string())
                };
                if let Some(refusal) = message.refusal(failure) {
                    replica::reply(cx, from, refusal);
                }
            }
            Some((is_shed, work)) => self.requests.on_disk_timeout(cx, work, is_shed),
            None => match probes::next_loaded(cx, &self.background) {
                Some(DeferredWork::Message { from, message })
                    if is_ignored(cx, &from, &message) => {}
                Some(DeferredWork::Message { from, message }) => self.handle(cx, from, message),
                Some(work) => self.requests.resume(cx, work),
                None => return false,
            },
        }
        true
    }

    fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        let deadlines = [
            cx.in_flight.next_deadline(),
            self.requests.next_deadline(cx),
            cx.disk_queue.next_deadline(cx.now.monotonic),
            cx.peers.next_deadline(),
            cx.vitals.next_deadline(),
            cx.store
                .disk()
                .stalls_at()
                .filter(|at| *at > cx.now.monotonic),
            cx.store.wakes_at(),
            self.watch_checks.next_deadline(),
            self.background.next_deadline(cx),
        ];
        deadlines.into_iter().flatten().min()
    }
}

/// Starts to time the silence of the peers that these effects ask for something.
fn await_answers(cx: &mut ShardContext, effects: &[Effect]) {
    for effect in effects {
        if let Effect::Send { to, message } = effect
            && message.is_urgent_request()
            && cx.peers.may_ping(&cx.view, to)
            && cx.peers.silences.on_request(to, cx.now.monotonic)
        {
            cx.ping(to);
        }
    }
}

fn start_reads(cx: &mut ShardContext, effects: &mut Vec<Effect>) {
    effects.extend(std::iter::from_fn(|| cx.store.disk_mut().next_job()).map(Effect::Read));
}

/// The data of a departed node may have been deleted, and the tombstones collected, since it left.
fn is_ignored(cx: &ShardContext, from: &NodeId, message: &Message) -> bool {
    from != cx.view.me() && cx.view.placement().has_departed(from) && !message.is_failure()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::{BucketTable, Properties};
    use crate::causality::context::Context;
    use crate::causality::object::ENCODINGS;
    use crate::causality::version::Version;
    use crate::coordinator::request::PutRequest;
    use crate::names::{ClientId, HASHES};
    use crate::replica::storage::Item;
    use crate::replica::storage::{Batch, Mutation};
    use crate::ring::member::Member;
    use crate::ring::partition::{PartitionId, Partitions};
    use crate::ring::preference::Ring;
    use bytes::Bytes;
    use std::cell::Cell;
    use std::ops::Range;

    #[derive(Default)]
    struct CountingStorage {
        items: BTreeMap<Bytes, Bytes>,
        point_reads: Cell<u32>,
    }

    impl Storage for CountingStorage {
        fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
            self.point_reads.update(|count| count + 1);
            Ok(self.items.get(key).cloned())
        }

        fn scan(&self, range: Range<Bytes>, max: usize) -> Result<Vec<Item>, StorageError> {
            Ok(self
                .items
                .clone()
                .into_iter()
                .filter(|(key, _)| range.contains(key))
                .take(max)
                .collect())
        }

        fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
            for change in batch.changes {
                match change {
                    Mutation::Put { key, value } => self.items.insert(key, value),
                    Mutation::Delete { key } => self.items.remove(&key),
                };
            }
            Ok(())
        }

        fn sync(&mut self) -> Result<(), StorageError> {
            Ok(())
        }
    }

    type Shards = BTreeMap<NodeId, Machine<CountingStorage>>;
    const NOW: Now = Now {
        monotonic: Millis(1),
        wall_ms: 1,
    };

    fn cart() -> Key {
        Key::new(BucketName::new("carts").unwrap(), Bytes::from("anna")).unwrap()
    }

    fn three_shards() -> Shards {
        let ids = ["a", "b", "c"].map(|name| NodeId::new(name).unwrap());
        let ring = Ring::new(
            Partitions::new(64).unwrap(),
            ids.clone().map(Member::new).to_vec(),
        );
        let placement = Arc::new(Placement::still(ring.unwrap()));
        let buckets = Arc::new(BucketTable::from([(
            cart().bucket().clone(),
            Properties::default(),
        )]));
        let shards = ids.into_iter().zip(1..).map(|(id, life)| {
            let mut shard = Machine::new(
                id.clone(),
                Incarnation(life),
                CountingStorage::default(),
                placement.clone(),
            );
            shard.step(NOW, Event::Buckets(buckets.clone()), &mut Vec::new());
            (id, shard)
        });
        shards.collect()
    }

    /// Runs a blind put to its end. Keys and objects cross between nodes as bytes, as they do on the wire.
    fn put(shards: &mut Shards) {
        let request = Box::new(PutRequest::new(
            cart(),
            Context::default(),
            Version::value("milk", 0),
        ));
        let event = Event::Put {
            client: ClientId(1),
            request,
            timeout_ms: 100,
        };
        let mut events = vec![(NodeId::new("a").unwrap(), event)];
        while let Some((at, event)) = events.pop() {
            let mut effects = Vec::new();
            shards.get_mut(&at).unwrap().step(NOW, event, &mut effects);
            for effect in effects {
                if let Effect::Send { to, mut message }
                | Effect::SendOnceSynced { to, mut message } = effect
                {
                    if let Message::Write { key, object, .. } = &mut message {
                        (*key, *object) = (cart(), Object::decode(object.encode()).unwrap());
                    }
                    let from = at.clone();
                    events.push((to, Event::Message { from, message }));
                }
            }
        }
    }

    #[test]
    fn one_put_hashes_encodes_and_reads_at_most_once_on_each_node() {
        let mut shards = three_shards();
        HASHES.set(0);
        for puts in 1..=2 {
            put(&mut shards);
            assert_eq!((HASHES.take(), ENCODINGS.take()), (3, 1));
            for shard in shards.values() {
                assert_eq!(shard.storage().point_reads.take(), 1);
                assert_eq!(shard.activity().copies.storage_writes, puts);
                assert_eq!(shard.in_flight(), 0);
            }
        }
    }

    #[test]
    fn a_preference_list_is_computed_once_for_each_placement() {
        let (_, mut shard) = three_shards().pop_first().unwrap();
        let view = &mut shard.cx.view;
        let first = view.preference_list(PartitionId(0), 3.into());
        assert!(Arc::ptr_eq(
            &first,
            &view.preference_list(PartitionId(0), 3.into())
        ));
        view.set_placement(Arc::new(view.placement().agreed()));
        assert!(!Arc::ptr_eq(
            &first,
            &view.preference_list(PartitionId(0), 3.into())
        ));
    }
}
