//! A shard's opinion of its peers: which are connected, doubted, down, busy or sick (Dynamo 4.8.3).
//!
//! Decides what counts as evidence. Sends nothing.
//!
//! Invariant: only a reply proves that a peer can be reached; a request from it proves one direction.

use super::peer_state::PeerState;
use super::view::ShardView;
use crate::bucket::{BucketTable, Properties};
use crate::coordinator::peer_load::PeerLoad;
use crate::coordinator::quorum::Needed;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::request::PutError;
use crate::health::Ailment;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{Millis, NodeId};
use crate::repair::contacts::Contacts;
use crate::repair::detector::Detector;
use crate::repair::health_reports::HealthReports;
use crate::repair::inquiry::{TreeAnswer, TreeRefusal};
use crate::repair::settings::RepairSettings;
use crate::repair::silences::Silences;
use crate::replica::disk_space::NEARLY_FULL;
use crate::ring::placement::PreferenceList;
use std::sync::Arc;

/// What one shard has learned of the other nodes.
#[derive(Debug)]
pub struct PeerHealth {
    pub detector: Detector,
    pub silences: Silences,
    pub contacts: Contacts,
    pub load: PeerLoad,
    pub reports: HealthReports,
    /// When this process started, or a peer last came back.
    pub in_touch_since: Millis,
    /// The buckets of that time. A later one has no writes that this node could have missed.
    pub buckets_then: Arc<BucketTable>,
}

impl PeerHealth {
    pub fn new(settings: &RepairSettings) -> Self {
        Self {
            detector: Detector::new(settings.suspect_ms, settings.probe_ms),
            silences: Silences::default(),
            contacts: Contacts::default(),
            load: PeerLoad::default(),
            reports: HealthReports::default(),
            in_touch_since: Millis(0),
            buckets_then: Arc::default(),
        }
    }

    pub fn on_settings(&mut self, view: &ShardView, now: Millis) {
        self.on_in_touch(view, now);
        let settings = view.settings();
        self.detector.set(settings.suspect_ms, settings.probe_ms);
        self.contacts.set(settings.first_contact_ms);
        self.contacts
            .on_nodes(view.me(), view.placement().nodes(), now);
    }

    pub fn on_placement(&mut self, view: &ShardView, now: Millis) {
        self.reports.retain(|peer| is_monitored(view, peer));
        self.detector.retain(|peer| is_monitored(view, peer));
        self.silences.retain(|peer| is_monitored(view, peer));
        self.contacts
            .on_nodes(view.me(), view.placement().nodes(), now);
    }

    pub fn on_connected(&mut self, view: &ShardView, peer: &NodeId, now: Millis) {
        self.on_in_touch(view, now);
        self.contacts.on_connected(peer);
        self.detector.on_sign(peer, now);
        if self.state(peer).is_doubted() && is_watched(view, peer) {
            self.silences.on_connected(peer, now);
        }
    }

    /// Whether a peer's silence is timed here. The failure detector takes over when it suspects the peer.
    pub fn may_ping(&self, view: &ShardView, peer: &NodeId) -> bool {
        !self.detector.is_suspected(peer) && is_watched(view, peer)
    }

    pub fn on_disconnected(&mut self, view: &ShardView, peer: &NodeId, now: Millis) {
        self.contacts.on_lost(peer);
        self.on_silence(view, peer, now);
    }

    /// A peer did not answer in time.
    pub fn on_silence(&mut self, view: &ShardView, peer: &NodeId, now: Millis) {
        if is_monitored(view, peer) {
            self.detector.on_silence(peer, now);
        }
    }

    /// Learns from a peer's message. Returns whether the peer is up again.
    pub fn on_message(
        &mut self,
        view: &ShardView,
        from: &NodeId,
        message: &Message,
        now: Millis,
    ) -> bool {
        let failure = match message {
            Message::ReadReply { outcome, .. } => outcome.as_ref().err(),
            Message::WriteReply { outcome, .. } => outcome.as_ref().err(),
            Message::VoteReply { outcome, .. } => outcome.as_ref().err(),
            Message::ListReply { outcome, .. } => outcome.as_ref().err(),
            Message::ScanReply { outcome, .. } => outcome.as_ref().err(),
            Message::FeedReply { outcome, .. } => outcome.as_ref().err(),
            Message::Repaired { answer, .. } => match &**answer {
                TreeAnswer::Refused(TreeRefusal::Storage(why)) if why.ends_with(NEARLY_FULL) => {
                    Some(&ReplicaFailure::Full)
                }
                TreeAnswer::Refused(TreeRefusal::Unreachable) => Some(&ReplicaFailure::Unreachable),
                _ => None,
            },
            Message::ForwardReply { outcome: Ok(_), .. } => None,
            Message::ReadMatch { .. } | Message::OfferReply { .. } => None,
            Message::Pong { health, .. } => {
                self.reports.on_pong(from, *health, now);
                None
            }
            // The shell reports an undelivered forward in the same form, so this proves nothing about the connection.
            Message::ForwardReply {
                outcome: Err(error),
                ..
            } => {
                match error {
                    PutError::Overloaded { .. } => self.load.on_busy(from.clone(), now),
                    PutError::DiskFull(_) => {
                        self.reports.on_told(from, Ailment::NearlyFull.into(), now)
                    }
                    _ => {}
                }
                return false;
            }
            Message::Read { .. }
            | Message::Write { .. }
            | Message::Vote { .. }
            | Message::Forward { .. }
            | Message::List { .. }
            | Message::Scan { .. }
            | Message::Feed { .. }
            | Message::FeedChanged { .. }
            | Message::Repair { .. }
            | Message::Ping { .. } => {
                self.detector.on_sign(from, now);
                return false;
            }
        };
        match failure {
            Some(ReplicaFailure::Unreachable) => {
                self.on_silence(view, from, now);
                return false;
            }
            Some(ReplicaFailure::Overloaded) => self.load.on_busy(from.clone(), now),
            Some(ReplicaFailure::Full) => {
                self.reports.on_told(from, Ailment::NearlyFull.into(), now)
            }
            _ => {}
        }
        self.contacts.on_met(from);
        self.silences.on_answer(from, message.request_id(), now);
        let is_back = self.detector.on_answer(from);
        if is_back {
            self.on_in_touch(view, now);
        }
        is_back
    }

    fn on_in_touch(&mut self, view: &ShardView, now: Millis) {
        self.in_touch_since = now;
        self.buckets_then = view.shared_buckets();
    }

    pub fn state(&self, peer: &NodeId) -> PeerState {
        let is_overdue = self.silences.is_doubted(peer) || self.detector.is_suspected(peer);
        match (self.contacts.is_unconnected(peer), is_overdue) {
            (_, true) if self.detector.is_down(peer) => PeerState::Down,
            (false, false) => PeerState::Answering,
            (false, true) => PeerState::Late,
            (true, false) => PeerState::Connecting,
            (true, true) => PeerState::Unreachable,
        }
    }

    /// The peers that have failed to answer.
    pub fn doubted(&self) -> Vec<NodeId> {
        let mut peers = self.detector.suspected();
        peers.extend(self.silences.doubted().cloned());
        peers
    }

    /// Whether a peer can be given a write that cannot be taken back. If it cannot be pinged, nothing else would tell.
    pub fn is_lively(&self, view: &ShardView, peer: &NodeId, now: Millis) -> bool {
        let within_ms = view.settings().sign_of_life_ms;
        (self.silences.has_answered(peer, within_ms, now) && !self.state(peer).is_doubted())
            || !is_watched(view, peer)
    }

    /// Whether the owners of a key stay as they are, and each can be expected to answer at once.
    pub fn is_calm(&self, list: &PreferenceList, now: Millis) -> bool {
        let is_doubtful =
            |node| self.state(node) != PeerState::Answering || self.load.is_busy(node, now);
        list.pending.is_empty() && list.heirs.is_empty() && !list.primaries.iter().any(is_doubtful)
    }

    /// Chooses the nodes that a get or a listing asks.
    pub fn read_tracker(
        &self,
        list: &PreferenceList,
        properties: &Properties,
        needed: Needed,
    ) -> QuorumTracker {
        let needed = needed.widened(properties, list.primaries.len());
        QuorumTracker::new(list, |node| self.state(node) == PeerState::Down, needed)
            .awaiting(|node| self.contacts.is_awaited(node))
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        self.detector
            .next_at()
            .into_iter()
            .chain(self.silences.next_at())
            .chain(self.contacts.next_at())
            .chain(self.reports.next_at())
            .min()
    }
}

fn is_watched(view: &ShardView, peer: &NodeId) -> bool {
    view.settings().sign_of_life_ms > 0 && is_monitored(view, peer)
}

/// Members and departed nodes do not answer each other's probes. A suspicion between them would never end, and would keep
/// hints from the new owners.
fn is_monitored(view: &ShardView, peer: &NodeId) -> bool {
    peer != view.me() && !view.has_departed() && view.placement().nodes().contains(peer)
}
