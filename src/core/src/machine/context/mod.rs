//! The services that all components of a shard use: time, the view of the cluster, the store, and the outbox.
//!
//! Knows no component. A component reports what concerns another one as a [`Notice`].
//!
//! Invariant: components write records only through the store, and cause effects only through the outbox.

pub mod disk_queue;
mod health;
pub mod in_flight;
pub mod outbox;
pub mod peer_health;
pub mod peer_state;
pub mod view;
pub mod vitals;

use super::activity::Activity;
use super::effect::Effect;
use super::message::Message;
use crate::bucket::Policy;
use crate::causality::dot::Incarnation;
use crate::causality::object::Object;
use crate::coordinator::put::needs::is_guarded;
use crate::coordinator::put::tokens::backings::Backings;
use crate::coordinator::quorum::WaitRound;
use crate::coordinator::request::PutRequest;
use crate::limits::DEADLINE_MAX_MS;
use crate::limits::reads::{DISK_WAIT_MS, PUT_DISK_WAIT_MS};
use crate::names::{Digest, Key, Millis, NodeId, Now, QuestionNumber, RequestId};
use crate::reconcile::question::{Question, Sender};
use crate::repair::admission::{Admission, WorkKind};
use crate::repair::hash_trees::HashTrees;
use crate::repair::hint_inflow::HintInflow;
use crate::repair::settings::RepairSettings;
use crate::repair::tombstone_gc::Backlogs;
use crate::repair::zone_lag::ZoneGaps;
use crate::replica::disk::waiter::{DiskWaiter, ReadClass};
use crate::replica::disk_space::DiskSpace;
use crate::replica::fingerprint::TreeUpdate;
use crate::replica::layout::ReplicaRole;
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::Storage;
use crate::replica::store::ReplicaStore;
use crate::replica::store::WriteError;
use crate::ring::placement::Placement;
use disk_queue::{DeferredWork, DiskQueue, MissedWrite};
use in_flight::RequestTable;
use outbox::{Notice, Outbox};
use peer_health::PeerHealth;
use std::collections::BTreeSet;
use std::sync::Arc;
use view::ShardView;
use vitals::Vitals;

/// What a component is given with each input.
#[derive(Debug)]
pub struct ShardContext<S: ?Sized = dyn Storage> {
    pub now: Now,
    pub view: ShardView,
    pub peers: PeerHealth,
    pub vitals: Vitals,
    /// None: all plugins are ready.
    pub ready_plugins: Option<BTreeSet<Digest>>,
    pub in_flight: RequestTable,
    pub backings: Backings,
    pub disk_queue: DiskQueue,
    pub outbox: Outbox,
    pub activity: Activity,
    /// Makes background work give way to clients (Dynamo 6.5).
    pub rate: Admission,
    pub hash_trees: HashTrees,
    pub hint_inflow: HintInflow,
    pub zone_gaps: ZoneGaps,
    pub dead_keys: Backlogs,
    /// Last, so that the components are compiled once for all storage engines.
    pub store: ReplicaStore<S>,
}

impl<S: Storage> ShardContext<S> {
    pub fn new(
        me: NodeId,
        incarnation: Incarnation,
        storage: S,
        placement: Arc<Placement>,
    ) -> Self {
        let view = ShardView::new(me.clone(), placement);
        Self {
            now: Now {
                monotonic: Millis(0),
                wall_ms: 0,
            },
            peers: PeerHealth::new(view.settings()),
            vitals: Vitals::default(),
            ready_plugins: None,
            view,
            in_flight: RequestTable::new(incarnation),
            backings: Backings::default(),
            disk_queue: DiskQueue::default(),
            outbox: Outbox::new(me),
            activity: Activity::default(),
            rate: Admission::default(),
            hash_trees: HashTrees::default(),
            hint_inflow: HintInflow::default(),
            zone_gaps: ZoneGaps::default(),
            dead_keys: Backlogs::default(),
            store: ReplicaStore::new(storage, incarnation),
        }
    }
}

impl ShardContext {
    /// Whether this node has yet to fetch or compile the plugin.
    pub fn lacks_plugin(&self, digest: Digest) -> bool {
        let ready = self.ready_plugins.as_ref();
        ready.is_some_and(|ready| !ready.contains(&digest))
    }

    pub fn configure(&mut self, settings: RepairSettings) {
        self.view.set_settings(settings);
        self.store.merge_ages_mut().keeps_all = settings.reap_interval_ms == 0;
        self.peers.on_settings(&self.view, self.now.monotonic);
        self.store
            .set_hints_max(settings.hints_max, settings.hint_bytes_max);
        self.rate.configure(&settings, self.view.placement());
        self.in_flight.set_shards(settings.share.shards);
        self.backings.set_limit(settings.tokens_max);
    }

    /// Whether this process is among those that a token names.
    pub fn is_named(&self, deciders: &[u64]) -> bool {
        let process = self.view.settings().process;
        process != 0 && deciders.contains(&process)
    }

    /// Notes the tokens of the accepted proposals that have turned out to be stored.
    pub fn learn_stored_proposals(&mut self) {
        for proposal in self.store.take_stored_proposals() {
            self.backings.learn_all(&proposal);
        }
    }

    /// The deadline of a request that starts now.
    pub fn deadline(&self, timeout_ms: u64) -> Millis {
        self.now.monotonic.after(timeout_ms.min(DEADLINE_MAX_MS))
    }

    /// The first wait round of a request that is sent now.
    pub fn wait_round(&self) -> WaitRound {
        WaitRound::starting(self.now.monotonic, self.view.settings().fallback_after_ms)
    }

    /// Whether background work is suspended: the disk is exhausted, or the node has departed and must not spread its data.
    pub fn is_suspended(&self) -> bool {
        self.store.room() == DiskSpace::Exhausted || self.view.has_departed()
    }

    /// Whether exchanges with this shard wait for a backlog of hints. A move or a refill never does, and a peer's exchange does
    /// not say what it is for.
    pub fn awaits_hints(&self) -> bool {
        let placement = self.view.placement();
        self.hint_inflow.is_backlog(self.now.monotonic)
            && placement.is_settled()
            && placement.refills().is_empty()
    }

    /// Takes a permit for one item of background work, if the rate allows it.
    pub fn permit(&mut self, kind: WorkKind) -> bool {
        self.rate.permit(self.now.monotonic, kind)
    }

    /// Takes a permit for work that reads, unless it has taken one when those reads began.
    pub fn permit_reading(&mut self, kind: WorkKind, waiter: &DiskWaiter) -> bool {
        self.store.disk().has_begun(waiter) || self.permit(kind)
    }

    /// Whether background work finds in memory all that `probe` reads. If not, it gets another turn when there is more.
    pub fn is_loaded<T>(&self, waiter: &DiskWaiter, probe: impl FnOnce() -> T) -> bool {
        self.store.disk().is_loaded(waiter, ReadClass::Bulk, probe)
    }

    /// The line in which a request has to wait, for the disk or behind earlier requests for its key; none if it can run now.
    pub fn line_for<T>(
        &mut self,
        key: Option<&Key>,
        class: ReadClass,
        probe: impl FnOnce(&Self) -> T,
    ) -> Option<u64> {
        let line = key
            .and_then(|key| self.disk_queue.line_of(key))
            .or_else(|| {
                let line = self.disk_queue.next_number();
                let waiter = DiskWaiter::Line(line);
                if !self.store.disk().is_loaded(&waiter, class, || probe(self)) {
                    return Some(line);
                }
                self.store.disk_mut().release(&waiter);
                None
            });
        if class == ReadClass::Client {
            self.activity.cache_hits += u64::from(line.is_none());
            self.activity.cache_misses += u64::from(line.is_some());
        }
        line
    }

    /// Has work without a deadline of its own wait in a line.
    pub fn defer(&mut self, line: u64, work: DeferredWork) {
        let now = self.now.monotonic;
        let until = match &work {
            _ if self.store.disk().is_hung(now) => now.after(PUT_DISK_WAIT_MS),
            DeferredWork::Message {
                message: Message::Scan { .. } | Message::List { .. } | Message::Feed { .. },
                ..
            } => now.after(DEADLINE_MAX_MS),
            _ => now.after(DISK_WAIT_MS),
        };
        self.disk_queue.push(line, work, now, until);
    }

    /// Tries the reads of a put that this node coordinates in this role.
    pub fn probe_put(&self, key: &Key, role: &ReplicaRole) {
        let may_merge = self
            .view
            .properties(key)
            .is_some_and(|bucket| bucket.policy != Policy::Siblings || bucket.merges_edits());
        self.store
            .probe_key(role, self.view.partition_of(key), key, may_merge);
    }

    /// These peers did not answer in time.
    pub fn on_silence<'a>(&mut self, peers: impl IntoIterator<Item = &'a NodeId>) {
        for peer in peers {
            self.peers.on_silence(&self.view, peer, self.now.monotonic);
        }
    }

    /// Whether a write may be given up at a primary that is only doubted, because its client can send it again.
    ///
    /// Without votes, that primary could still store a rival without a token, so an exclusive write stays unless the operator rules
    /// those out.
    pub fn leaves_doubted(&self, request: &PutRequest) -> bool {
        request.terms.token.is_some()
            && (self.passes_doubted(request)
                || (!request.options.require_first_primary
                    && (self.view.settings().conditions_leave_silent_primary
                        || !request.is_exclusive())))
    }

    /// Whether any primary can coordinate a write that no other has been sent: a vote has one winner, whoever calls it.
    pub fn passes_doubted(&self, request: &PutRequest) -> bool {
        let bucket = self.view.properties(&request.key);
        bucket.is_some_and(|bucket| is_guarded(request, bucket))
            && !request.options.require_first_primary
    }

    /// Asks a peer for a sign of life, unless one is awaited already.
    pub fn probe(&mut self, peer: &NodeId) {
        if self.peers.may_ping(&self.view, peer) && !self.peers.silences.awaits_pong(peer) {
            self.ping(peer);
        }
    }

    /// Pings a peer, and doubts it if it stays silent.
    pub fn ping(&mut self, peer: &NodeId) {
        let request_id = self.in_flight.next_id();
        self.peers
            .silences
            .on_pinged(peer, request_id, self.now.monotonic);
        self.outbox.send(peer.clone(), Message::Ping { request_id });
    }

    /// Asks a guest, which has until `deadline` to answer.
    pub fn ask_guest(
        &mut self,
        (request_id, number): (RequestId, QuestionNumber),
        question: Question,
        sender: Option<Sender>,
        deadline: Millis,
    ) {
        self.activity.guest_calls += 1;
        let timeout_ms = deadline.since(self.now.monotonic);
        self.outbox.push(Effect::Ask {
            request_id,
            number,
            question,
            sender,
            timeout_ms,
        });
    }

    /// Merges an object into this node's replica, or into a hint.
    pub fn write(
        &mut self,
        role: &ReplicaRole,
        key: &Key,
        object: Object,
        replaced: &[MergeLogEntry],
    ) -> Result<(), WriteError> {
        let partition = self.view.partition_of(key);
        if object.versions().any(|(_, version)| version.is_released()) {
            self.store.release_hints(partition, key, &object);
        }
        self.store.write(role, partition, key, object, replaced)?;
        self.outbox.note_stored(role);
        Ok(())
    }

    /// The same for the state that a client's write builds on. It may use the disk's reserve, where only deletes get this far.
    pub fn write_base(
        &mut self,
        role: &ReplicaRole,
        key: &Key,
        object: Object,
        replaced: &[MergeLogEntry],
    ) -> Result<(), WriteError> {
        let room = self.store.room();
        if room == DiskSpace::Low {
            self.store.set_room(DiskSpace::Ok);
        }
        let written = self.write(role, key, object, replaced);
        self.store.set_room(room);
        written
    }

    /// Stores a hint that was acknowledged to nobody. If the quota or the free space refuses it, anti-entropy repairs the primary.
    pub fn keep_missed_write(
        &mut self,
        home: NodeId,
        key: &Key,
        object: &Object,
        replaced: &[MergeLogEntry],
    ) {
        if self.is_crowded() || self.vitals.disk.spare_bytes == Some(0) {
            return self.drop_missed_write(&home);
        }
        let write = MissedWrite {
            home,
            key: key.clone(),
            object: object.clone(),
            replaced: replaced.to_vec(),
        };
        match self.line_for(Some(key), ReadClass::Key, |cx| {
            cx.probe_missed_write(&write)
        }) {
            Some(line) => self.defer(line, DeferredWork::MissedWrite(write)),
            None => self.store_missed_write(write),
        }
    }

    pub fn probe_missed_write(&self, write: &MissedWrite) {
        let (role, partition) = (
            ReplicaRole::Hint(write.home.clone()),
            self.view.partition_of(&write.key),
        );
        self.store.probe_write(
            &role,
            partition,
            &write.key,
            &write.object,
            !write.replaced.is_empty(),
        );
    }

    /// Other zones get half of the quota, so that this node can still be a fallback in its own during a long cut.
    pub fn store_missed_write(&mut self, write: MissedWrite) {
        let MissedWrite {
            home,
            key,
            object,
            replaced,
        } = write;
        if self.view.is_relay(&key, &home) && self.store.hint_index().is_half_full() {
            self.drop_missed_write(&home);
        } else if self
            .write(&ReplicaRole::Hint(home.clone()), &key, object, &replaced)
            .is_err()
        {
            self.note_zone_gap(&home);
        }
    }

    pub fn drop_missed_write(&mut self, home: &NodeId) {
        self.store.note_hint_dropped();
        self.note_zone_gap(home);
    }

    fn note_zone_gap(&mut self, home: &NodeId) {
        let zone = self.view.placement().zone_of(home);
        if !zone.is_empty() {
            self.zone_gaps.on_hint_dropped(zone, self.now.monotonic);
        }
    }

    /// Applies recent writes to the hash trees. Must be called before a tree is read.
    pub fn update_trees(&mut self) {
        let updates = self.store.take_noted();
        if updates.is_empty() {
            return;
        }
        for update in &updates {
            let TreeUpdate::Changed {
                partition,
                key,
                values,
                after,
                ..
            } = update
            else {
                continue;
            };
            self.outbox.notify(Notice::RecordChanged {
                key: key.clone(),
                values: *values,
            });
            if *after != 0
                && self.view.placement().is_switched(*partition)
                && !self.view.keeps(*partition, key.bucket())
            {
                self.outbox.notify(Notice::Misplaced(*partition));
            }
        }
        self.hash_trees
            .note(updates, self.view.buckets(), self.now.monotonic);
    }
}
