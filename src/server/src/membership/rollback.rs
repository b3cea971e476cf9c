//! The task that guards against a disk that went backwards, and its handle for handshakes.
//!
//! The core decides (`core::membership::rollback`). The task is apart from the membership task, so that its frequent syncs never
//! delay gossip or an edit.
//!
//! Invariant: other nodes see a ledger only after it is on this node's disk.

use super::handle::MembershipHandle;
use crate::peers::handshake::PeerProcess;
use crate::peers::links::Peers;
use crate::runtime::clock::Clock;
use crate::runtime::failure::NodeFailure;
use crate::runtime::inbox::Input;
use crate::runtime::shard_router::ShardRouter;
use crate::runtime::store::Store;
use bytes::Bytes;
use rejoin_core::health::Health;
use rejoin_core::membership::rollback::{
    DiskActivity, DiskAtStart, OnlyCopies, PeerLedger, RollbackEffect, RollbackGuard,
    has_only_copy, is_trusted, ledger_for_handshake,
};
use rejoin_core::metadata::ledger::{Ledger, Setback};
use rejoin_core::names::NodeId;
use rejoin_core::replica::only_copies::{RollbackNote, store_note};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::replica::stored_ledger::store_ledger;
use rejoin_core::ring::refill::RefillCause;
use rejoin_storage::space::Watermark;
use rejoin_storage::witness::Redundancy;
use rejoin_system::supervisor::blocking;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;

/// Bounds the syncs that the ledger costs to one per second.
const TICK: Duration = Duration::from_secs(1);
/// The most ledgers queued for the task; further ones are dropped, and their senders repeat them.
const LEDGERS_MAX: usize = 256;

/// What streams and requests ask of the task.
pub struct RollbackHandle {
    me: NodeId,
    membership: Arc<MembershipHandle>,
    ledgers: mpsc::Sender<PeerLedger>,
    stored: watch::Receiver<Arc<Ledger>>,
    held: watch::Receiver<bool>,
}

/// This node's disk may hold deleted keys, so it must not have a stream.
#[derive(Debug, thiserror::Error)]
#[error("the disk of {0} went backwards, and it talks to no other node")]
pub struct StaleDisk(NodeId);

/// The parts of the node that the task uses.
pub struct RollbackIo {
    pub clock: Clock,
    pub store: Store,
    pub peers: Arc<Peers>,
    pub shards: ShardRouter,
    pub membership: Arc<MembershipHandle>,
    pub watermark: watch::Receiver<Watermark>,
}

/// What the database showed when it was opened.
#[derive(Debug, Clone, Copy)]
pub struct DiskFindings {
    pub is_rolled_back: bool,
    /// An operator has accepted that it went backwards.
    pub is_accepted: bool,
    pub has_only_copies: bool,
}

pub struct RollbackTask {
    guard: RollbackGuard,
    io: RollbackIo,
    ledgers: mpsc::Receiver<PeerLedger>,
    stored: watch::Sender<Arc<Ledger>>,
    held: watch::Sender<bool>,
    /// What the witness was last told.
    redundancy: Option<Redundancy>,
    needs_repair: bool,
    findings: DiskFindings,
    /// This node's health at the last tick.
    health: Health,
}

impl RollbackHandle {
    /// The ledger for this node's handshakes; an excerpt for a peer that has had the whole.
    pub fn ledger(&self, excerpt_for: Option<&NodeId>) -> Bytes {
        let stored = Arc::clone(&self.stored.borrow());
        let excerpt = excerpt_for.map(|peer| stored.excerpt([&self.me, peer]));
        let ledger = excerpt.as_ref().unwrap_or(&stored);
        ledger_for_handshake(ledger, &self.membership.snapshot()).encode()
    }

    /// Checks a handshake. It does not wait for the task, so a stale disk never sends a message to a node that knows better.
    pub fn check(&self, peer: &PeerProcess) -> Result<(), StaleDisk> {
        let is_stale = self.hear(peer, Arc::clone(&peer.ledger), false) == Some(Setback::Proof);
        if is_stale || self.is_held() {
            return Err(StaleDisk(self.me.clone()));
        }
        Ok(())
    }

    /// Passes the ledger of a peer to the task, and returns what it shows this node's disk to have lost.
    pub fn hear(
        &self,
        peer: &PeerProcess,
        ledger: Arc<Ledger>,
        wants_answer: bool,
    ) -> Option<Setback> {
        let snapshot = self.membership.snapshot();
        let peer = PeerLedger {
            node: peer.node.clone(),
            disk: peer.disk,
            ledger,
            wants_answer,
        };
        if !is_trusted(&snapshot, &self.me, &peer) {
            return None;
        }
        let stored = Arc::clone(&self.stored.borrow());
        let setback = stored.setback(&peer.ledger, &self.me, snapshot.disk);
        if self.ledgers.try_send(peer).is_err() {
            tracing::debug!("a ledger was dropped because its task is busy");
        }
        setback
    }

    /// Whether the node must neither talk to other nodes nor serve clients.
    pub fn is_held(&self) -> bool {
        // Every request asks. A node that was never held answers without the lock.
        self.held.has_changed().unwrap_or(true) && *self.held.borrow()
    }

    /// Resolves when the node is held.
    pub fn held(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut held = self.held.clone();
        async move {
            if held.wait_for(|held| *held).await.is_err() {
                std::future::pending::<()>().await; // The node is going down.
            }
        }
    }
}

impl RollbackTask {
    pub fn open(
        disk: DiskAtStart,
        findings: DiskFindings,
        io: RollbackIo,
    ) -> (Self, RollbackHandle) {
        let me = io.peers.me().clone();
        let guard = RollbackGuard::new(me.clone(), disk).holding(
            match (findings.has_only_copies, findings.is_accepted) {
                (false, _) => OnlyCopies::None,
                (true, false) => OnlyCopies::Held,
                (true, true) => OnlyCopies::Accepted,
            },
        );
        let (sender, ledgers) = mpsc::channel(LEDGERS_MAX);
        let stored = watch::Sender::new(Arc::clone(guard.stored()));
        let held = watch::Sender::new(false);
        let handle = RollbackHandle {
            me,
            membership: Arc::clone(&io.membership),
            ledgers: sender,
            stored: stored.subscribe(),
            held: held.subscribe(),
        };
        let task = Self {
            guard,
            io,
            ledgers,
            stored,
            held,
            redundancy: None,
            needs_repair: findings.is_rolled_back || findings.is_accepted,
            findings,
            health: Health::default(),
        };
        (task, handle)
    }

    /// Works until it is told to stop, or has reported why the node must.
    pub async fn run(
        mut self,
        failing: watch::Sender<Option<NodeFailure>>,
        mut stopping: watch::Receiver<bool>,
    ) {
        tokio::select! {
            failure = self.work() => failure.tell(&failing),
            _ = stopping.wait_for(|stop| *stop) => {}
        }
    }

    async fn work(&mut self) -> NodeFailure {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut published = self.io.membership.watch();
        published.mark_changed();
        if self.findings.is_rolled_back {
            self.refill().await;
        }
        loop {
            let mut effects = Vec::new();
            tokio::select! {
                Some(peer) = self.ledgers.recv() => {
                    let now = self.io.clock.now().monotonic;
                    self.guard.on_ledger(now, &self.io.membership.snapshot(), &peer, &mut effects);
                }
                Ok(()) = published.changed() => self.note_redundancy().await,
                _ = ticks.tick() => self.tick(&mut effects).await,
            }
            for effect in effects {
                if let Err(failure) = self.carry_out(effect).await {
                    return failure;
                }
            }
        }
    }

    async fn tick(&mut self, effects: &mut Vec<RollbackEffect>) {
        // Health travels with gossip, which in a large cluster goes to a few nodes only.
        let health = self.io.peers.health();
        if std::mem::replace(&mut self.health, health) != health {
            self.guard.announce(&self.io.membership.snapshot(), effects);
        }
        if *self.io.watermark.borrow() >= Watermark::Critical {
            return;
        }
        let mut activity = DiskActivity::default();
        for shard in self.io.shards.ask_all(Input::Activity).await {
            activity.writes += shard.copies.storage_writes;
            activity.attestations += shard.attestations;
        }
        let now = self.io.clock.now().monotonic;
        self.guard
            .tick(now, &self.io.membership.snapshot(), activity, effects);
        // An empty node first has to learn the buckets.
        let membership = &self.io.membership;
        if self.needs_repair
            && membership.has_heard()
            && membership.catalog().has_had_buckets()
            && !self.guard.is_held()
        {
            self.needs_repair = false;
            if self.findings.is_accepted {
                self.refill().await;
                self.note(None).await;
            }
            self.io.shards.tell_all(|| Input::ExchangeNow).await;
        }
    }

    async fn refill(&self) {
        let cause = if self.findings.is_accepted {
            RefillCause::AcceptedLoss
        } else {
            RefillCause::Loss
        };
        if let Err(error) = self.io.membership.refill(cause).await {
            tracing::error!(%error, "cannot begin the refill");
        }
    }

    async fn note(&self, note: Option<RollbackNote>) {
        let mut store = self.io.store.clone();
        let noted = blocking("noting a rollback", move || store_note(&mut store, note)).await;
        if !matches!(noted, Ok(Ok(()))) {
            tracing::error!(?noted, "cannot record the rollback in the database");
        }
    }

    async fn note_redundancy(&mut self) {
        let snapshot = self.io.membership.snapshot();
        let redundancy = if has_only_copy(&snapshot, self.io.peers.me()) {
            Redundancy::OnlyCopy
        } else {
            Redundancy::CheckedByPeers
        };
        if self.redundancy.replace(redundancy) != Some(redundancy) {
            let store = self.io.store.clone();
            let noting = blocking("writing the witness", move || {
                store.set_redundancy(redundancy)
            });
            if let Err(error) = noting.await {
                tracing::error!(%error, "cannot write the witness file");
            }
        }
    }

    async fn carry_out(&mut self, effect: RollbackEffect) -> Result<(), NodeFailure> {
        match effect {
            RollbackEffect::Store(ledger) => {
                self.store(Arc::clone(&ledger))
                    .await
                    .map_err(NodeFailure::of)?;
                self.stored.send_replace(ledger);
            }
            RollbackEffect::Send { to, gossip } => self.io.peers.send_gossip(&to, gossip),
            RollbackEffect::Witnessed(time) => {
                self.io.shards.tell_all(|| Input::Witnessed(time)).await;
            }
            RollbackEffect::Repair(what) => {
                tracing::error!("{what}");
                self.refill().await;
                self.needs_repair = true;
            }
            RollbackEffect::Hold(what) => {
                tracing::error!("{what}");
                self.held.send_replace(true);
            }
            RollbackEffect::Release => {
                tracing::warn!("an operator has accepted the restore, so this node serves again");
                self.held.send_replace(false);
                self.needs_repair = true;
            }
            RollbackEffect::SetAside(reason) => return Err(self.set_aside(reason).await),
            RollbackEffect::Refuse(setback, reason) => {
                self.held.send_replace(true);
                self.note(Some(RollbackNote::Refused(setback))).await;
                return Err(NodeFailure::Disk(reason));
            }
        }
        Ok(())
    }

    async fn store(&mut self, ledger: Arc<Ledger>) -> Result<(), StorageError> {
        let mut store = self.io.store.clone();
        let stored = blocking("storing the ledger", move || {
            store_ledger(&mut store, &ledger)
        });
        stored
            .await
            .unwrap_or_else(|error| Err(StorageError::Failed(error.to_string())))
    }

    async fn set_aside(&mut self, reason: String) -> NodeFailure {
        let store = self.io.store.clone();
        let condemning = blocking("marking the database", move || {
            // The buckets with one copy have no records here.
            store.set_redundancy(Redundancy::CheckedByPeers);
            store.condemn(&reason).map(|()| reason)
        });
        match condemning.await {
            Ok(Ok(reason)) => NodeFailure::Stale(reason),
            Ok(Err(error)) => NodeFailure::Disk(error.to_string()),
            Err(error) => NodeFailure::Disk(error.to_string()),
        }
    }
}
