//! The services that all components of a shard use: time, the view of the cluster, the store, and the outbox.
//!
//! Knows no component. A component reports what concerns another one as a [`Notice`].
//!
//! Invariant: components write records only through the store, and cause effects only through the outbox.

pub mod in_flight;
pub mod outbox;
pub mod peer_health;
pub mod view;

use super::activity::Activity;
use super::effect::Effect;
use crate::causality::dot::Incarnation;
use crate::causality::object::Object;
use crate::coordinator::quorum::WaitRound;
use crate::limits::DEADLINE_MAX_MS;
use crate::names::{Key, Millis, NodeId, Now, RequestId};
use crate::reconcile::question::Question;
use crate::repair::admission::{Admission, WorkKind};
use crate::repair::hash_trees::HashTrees;
use crate::repair::settings::RepairSettings;
use crate::repair::tombstone_gc::Backlogs;
use crate::repair::zone_lag::ZoneGaps;
use crate::replica::disk_space::DiskSpace;
use crate::replica::fingerprint::TreeUpdate;
use crate::replica::layout::ReplicaRole;
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::Storage;
use crate::replica::store::ReplicaStore;
use crate::replica::store::WriteError;
use crate::ring::placement::Placement;
use in_flight::RequestTable;
use outbox::{Notice, Outbox};
use peer_health::PeerHealth;
use std::sync::Arc;
use view::ShardView;

/// What a component is given with each input.
#[derive(Debug)]
pub struct ShardContext<S: ?Sized = dyn Storage> {
    pub now: Now,
    pub view: ShardView,
    pub peers: PeerHealth,
    pub in_flight: RequestTable,
    pub outbox: Outbox,
    pub activity: Activity,
    /// Makes background work give way to clients (Dynamo 6.5).
    pub rate: Admission,
    pub hash_trees: HashTrees,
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
            view,
            in_flight: RequestTable::new(incarnation),
            outbox: Outbox::new(me),
            activity: Activity::default(),
            rate: Admission::default(),
            hash_trees: HashTrees::default(),
            zone_gaps: ZoneGaps::default(),
            dead_keys: Backlogs::default(),
            store: ReplicaStore::new(storage, incarnation),
        }
    }
}

impl ShardContext {
    pub fn configure(&mut self, settings: RepairSettings) {
        self.view.set_settings(settings);
        self.peers.on_settings(&self.view, self.now.monotonic);
        self.store
            .set_hints_max(settings.hints_max, settings.hint_bytes_max);
        self.rate.set_threshold_ms(settings.foreground_p99_ms);
        self.in_flight.set_shards(settings.share.shards);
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

    /// Takes a permit for one item of background work, if the rate allows it.
    pub fn permit(&mut self, kind: WorkKind) -> bool {
        self.rate.permit(self.now.monotonic, kind)
    }

    /// These peers did not answer in time.
    pub fn on_silence<'a>(&mut self, peers: impl IntoIterator<Item = &'a NodeId>) {
        for peer in peers {
            self.peers.on_silence(&self.view, peer, self.now.monotonic);
        }
    }

    /// Asks a guest, which has until `deadline` to answer.
    pub fn ask_guest(&mut self, request_id: RequestId, question: Question, deadline: Millis) {
        self.activity.guest_calls += 1;
        let timeout_ms = deadline.since(self.now.monotonic);
        self.outbox.push(Effect::Ask {
            request_id,
            question,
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

    /// Stores a hint that was acknowledged to nobody. If the quota refuses it, anti-entropy repairs the primary.
    ///
    /// Other zones get half of the quota, so that this node can still be a fallback in its own during a long cut.
    pub fn keep_missed_write(
        &mut self,
        home: NodeId,
        key: &Key,
        object: &Object,
        replaced: &[MergeLogEntry],
    ) {
        if self.view.is_relay(key, &home) && self.store.hint_index().is_half_full() {
            self.store.note_hint_dropped();
        } else if self
            .write(
                &ReplicaRole::Hint(home.clone()),
                key,
                object.clone(),
                replaced,
            )
            .is_ok()
        {
            return;
        }
        let zone = self.view.placement().zone_of(&home);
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
