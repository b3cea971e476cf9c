//! Replicates a locally stored write, and counts the acknowledgements (Dynamo 4.5, 4.6).
//!
//! Knows nothing of what is written. After the answer it waits a little for the stragglers, so that missed writes can be stored
//! as hints.
//!
//! Invariant: it decides once; later responses only show which replicas still lack the write.

use super::step::{OwnersVersion, PutStep};
use crate::bucket::Ack;
use crate::coordinator::quorum::{Needed, QuorumState, WaitRound};
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::replica_slot::ReplicaRequest;
use crate::coordinator::request::PutError;
use crate::names::{Millis, NodeId};
use crate::replica::layout::ReplicaRole;
use crate::replica::store::Coordinated;

/// The nodes that one write goes to, and their responses.
#[derive(Debug, Clone)]
pub struct Replication {
    tracker: QuorumTracker,
    owners: OwnersVersion,
    role: ReplicaRole,
    requests: Vec<ReplicaRequest>,
    /// They got the write as an offer, and need it again only if they refuse that.
    offered: Vec<NodeId>,
    /// Zones that must acknowledge; 0: any.
    write_zones: u8,
    /// Those that have, in ascending order.
    zones: Vec<String>,
    /// The write is on its way to other zones, which the client waits for.
    awaits_relay: bool,
    /// None until the local copy has the write.
    sent: Option<Sent>,
}

#[derive(Debug, Clone)]
struct Sent {
    stored: Coordinated,
    round: WaitRound,
    is_first_round: bool,
    /// Why the quorum cannot be reached any more. Silent replicas still get one wait round: they may have the write, and the
    /// client is told how many have it.
    shortage: Option<&'static str>,
    /// Until when the put waits for all replicas after W acknowledgements: other nodes may read too few replicas to overlap W.
    held_until: Option<Millis>,
    /// The client has its answer; until when stragglers are waited for.
    closes_at: Option<Millis>,
}

/// How many replicas have acknowledged a write.
#[derive(Debug, Clone, Copy)]
pub(super) struct Acknowledgements<'a> {
    pub replicas: usize,
    pub primaries: usize,
    pub durable: usize,
    pub zones: &'a [String],
}

impl Replication {
    pub(super) fn new(
        tracker: QuorumTracker,
        owners: OwnersVersion,
        role: ReplicaRole,
        write_zones: u8,
    ) -> Self {
        Self {
            tracker,
            owners,
            role,
            requests: Vec::new(),
            offered: Vec::new(),
            write_zones,
            zones: Vec::new(),
            awaits_relay: false,
            sent: None,
        }
    }

    /// The role in which this node makes the dot.
    pub fn role(&self) -> &ReplicaRole {
        &self.role
    }

    pub fn owners(&self) -> OwnersVersion {
        self.owners
    }

    /// The acknowledgements that the write needs.
    pub fn needed(&self) -> Needed {
        self.tracker.needed()
    }

    /// The acknowledgement mode required of a replica.
    pub fn ack_of(&self, node: &NodeId) -> Ack {
        self.tracker.ack_of(node)
    }

    /// Fails if the quorum is out of reach from the start.
    pub(super) fn check_possible(&self) -> Result<(), PutError> {
        if self.tracker.verdict() != QuorumState::Impossible {
            return Ok(());
        }
        let replicas = self.tracker.slots();
        let w = self.needed().answers;
        Err(PutError::NotStored(if replicas < usize::from(w) {
            format!("the cluster has {replicas} replicas of this key, w is {w}")
        } else {
            let reachable = self.tracker.primaries_possible();
            let pw = self.needed().primaries;
            format!("{reachable} of {replicas} primaries can be reached, pw is {pw}")
        }))
    }

    /// Handles a change of owners before any replica request was sent.
    pub fn reroute(&mut self, tracker: QuorumTracker, owners: OwnersVersion) {
        self.tracker = tracker;
        self.owners = owners;
    }

    /// Whether a primary is among the nodes that get the write.
    pub fn includes(&self, node: &NodeId) -> bool {
        self.tracker.asks(node)
    }

    /// Call it before `on_stored`.
    pub fn on_offered(&mut self, nodes: Vec<NodeId>) {
        self.offered = nodes;
    }

    /// A decider has refused the offer that another has accepted, and gets the write as any replica does.
    pub fn on_offer_refused(&mut self, from: &NodeId) {
        let refused = self.offered.extract_if(.., |node| node == from);
        self.requests
            .extend(refused.map(|to| ReplicaRequest { to, hint_for: None }));
    }

    /// The local copy has the write; the replica requests name its recipients.
    pub fn on_stored(&mut self, stored: Coordinated, round: WaitRound) {
        debug_assert!(self.sent.is_none(), "a put is stored once");
        self.requests = self.tracker.replica_requests();
        self.requests.retain(|it| !self.offered.contains(&it.to));
        self.sent = Some(Sent {
            stored,
            round,
            is_first_round: true,
            shortage: None,
            held_until: None,
            closes_at: None,
        });
    }

    /// The engine failed half-way: the local copy may have the write.
    pub fn on_maybe_stored(&self, reason: String) -> PutStep {
        PutStep::Fail(self.unknown(reason))
    }

    /// Delays the reply after W acknowledgements until all replicas have responded or the hold time ends. A sloppy put keeps half
    /// of its time for the answer (invariant 2); a put with PW would rather miss its deadline than be missed by a read.
    pub fn hold(&mut self, now: Millis, deadline: Millis, hold_ms: u64) {
        let hold_ms = match self.needed().primaries {
            0 => hold_ms.min(deadline.since(now) / 2),
            _ => hold_ms,
        };
        if let Some(sent) = &mut self.sent {
            sent.held_until = Some(now.after(hold_ms));
        }
    }

    /// What was stored, once it was.
    pub fn stored(&self) -> Option<&Coordinated> {
        self.sent.as_ref().map(|sent| &sent.stored)
    }

    /// The replicas that the router must send requests to, without duplicates.
    pub fn take_requests(&mut self) -> Vec<ReplicaRequest> {
        std::mem::take(&mut self.requests)
    }

    pub fn on_ack<'a>(&mut self, from: &NodeId, zone_of: impl Fn(&NodeId) -> &'a str) -> PutStep {
        let zone = zone_of(from);
        // A hint for another zone leaves this one when it is delivered.
        if !zone.is_empty()
            && self
                .tracker
                .awaited_for(from)
                .is_some_and(|home| zone_of(home) == zone)
        {
            self.count_zone(zone);
        }
        self.tracker.on_answer(from, true);
        self.answer_if_reached()
    }

    /// The write sets out for the other zones. Returns how many of them the client waits for.
    pub fn on_relay_started(&mut self) -> u8 {
        self.awaits_relay = self.write_zones > 1;
        self.write_zones.saturating_sub(1)
    }

    pub fn on_relayed(&mut self, zone: &str) -> PutStep {
        self.count_zone(zone);
        self.answer_if_reached()
    }

    pub fn on_relay_ended(&mut self) -> PutStep {
        self.awaits_relay = false;
        self.end_if_complete()
    }

    pub fn on_failure(&mut self, from: &NodeId) -> PutStep {
        let failed = self.tracker.on_failure(from);
        self.on_short(failed, "the others could not be reached")
    }

    /// A replica is overloaded.
    pub fn on_overloaded(&mut self, from: &NodeId) -> PutStep {
        let failed = self.tracker.on_overloaded(from);
        self.on_short(failed, "the others could not be reached")
    }

    /// A replica's disk is full.
    pub fn on_full(&mut self, from: &NodeId) -> PutStep {
        let failed = self.tracker.on_failure(from);
        self.on_short(failed, "the disks of others are full")
    }

    /// The client has its answer; stragglers are waited for until then.
    pub fn on_replied(&mut self, closes_at: Millis) {
        if let Some(sent) = &mut self.sent {
            sent.closes_at = Some(closes_at);
        }
    }

    pub fn is_answered(&self) -> bool {
        self.sent.is_some() && self.open().is_none()
    }

    /// The client has its answer, and all contacted replicas have responded.
    pub fn is_over(&self) -> bool {
        self.is_answered() && self.tracker.is_complete()
    }

    /// Whether the client waits, and no replica is late yet.
    pub(super) fn is_in_first_round(&self) -> bool {
        self.open().is_some_and(|sent| sent.is_first_round)
    }

    /// The primaries for which neither the primary nor a fallback has the write.
    pub fn missing(&self) -> Vec<NodeId> {
        self.tracker.missing()
    }

    /// The nodes that did not answer in time.
    pub fn silent(&self) -> Vec<NodeId> {
        match self.sent {
            Some(_) => self.tracker.silent(),
            None => Vec::new(),
        }
    }

    pub fn asks(&self, node: &NodeId) -> bool {
        self.sent.is_some() && self.tracker.asks(node)
    }

    pub(super) fn acknowledgements(&self) -> Acknowledgements<'_> {
        Acknowledgements {
            replicas: self.tracker.answered(),
            primaries: self.tracker.primaries_answered(),
            durable: self.tracker.durable_answered(),
            zones: &self.zones,
        }
    }

    /// When `on_timer` is due; none before the write is stored.
    pub(super) fn wakes_at(&self, deadline: Millis) -> Option<Millis> {
        let sent = self.sent.as_ref()?;
        sent.closes_at.or_else(|| {
            let is_worth_it = sent.shortage.is_some() || self.tracker.is_worth_waking();
            let late = is_worth_it.then_some(sent.round.ends_at());
            let wakes = late.into_iter().chain(sent.held_until);
            Some(wakes.fold(deadline, Millis::min))
        })
    }

    /// Late replicas get fallbacks, and at the deadline the outcome is unknown.
    pub(super) fn on_timer(&mut self, now: Millis, deadline: Millis) -> PutStep {
        let Some(sent) = self.sent.as_mut().filter(|sent| sent.closes_at.is_none()) else {
            return PutStep::Close;
        };
        sent.is_first_round = false;
        if sent.held_until.is_some_and(|until| now >= until) {
            self.release()
        } else if sent.shortage.is_some() {
            self.end_short()
        } else if now < deadline {
            sent.round.restart(now);
            self.requests.extend(self.tracker.on_late());
            PutStep::Wait
        } else {
            PutStep::Fail(self.out_of_time())
        }
    }

    /// The error of a client whose deadline passes now.
    pub(super) fn out_of_time(&self) -> PutError {
        self.unknown("the deadline passed".to_owned())
    }

    /// The write, if it is stored and its client waits.
    fn open(&self) -> Option<&Sent> {
        self.sent.as_ref().filter(|sent| sent.closes_at.is_none())
    }

    fn is_held_with_quorum(&self) -> bool {
        self.open().is_some_and(|sent| sent.held_until.is_some()) && self.is_reached()
    }

    fn is_reached(&self) -> bool {
        self.tracker.verdict() == QuorumState::Reached && !self.lacks_zones()
    }

    fn lacks_zones(&self) -> bool {
        self.zones.len() < usize::from(self.write_zones)
    }

    fn count_zone(&mut self, zone: &str) {
        if let Err(index) = self
            .zones
            .binary_search_by(|other| other.as_str().cmp(zone))
            && !zone.is_empty()
        {
            self.zones.insert(index, zone.to_owned());
        }
    }

    fn answer_if_reached(&mut self) -> PutStep {
        if self.is_reached() && self.open().is_some_and(|sent| sent.held_until.is_none()) {
            return PutStep::Answer;
        }
        self.end_if_complete()
    }

    fn on_short(
        &mut self,
        (verdict, request): (QuorumState, Option<ReplicaRequest>),
        reason: &'static str,
    ) -> PutStep {
        self.requests.extend(request);
        if let (QuorumState::Impossible, Some(sent)) = (verdict, &mut self.sent) {
            sent.shortage.get_or_insert(reason);
        }
        self.end_if_complete()
    }

    /// Ends a put that is short of acknowledgements, or was held, once all contacted replicas have responded.
    fn end_if_complete(&mut self) -> PutStep {
        if self.open().is_none() || !self.tracker.is_complete() {
            PutStep::Wait
        } else if self.is_held_with_quorum() {
            self.release()
        } else if self.lacks_zones() && !self.awaits_relay {
            PutStep::Fail(self.unknown("the others could not be reached".to_owned()))
        } else {
            self.end_short()
        }
    }

    /// All replicas were waited for long enough.
    fn release(&mut self) -> PutStep {
        if let Some(sent) = &mut self.sent {
            sent.held_until = None;
        }
        if self.is_reached() {
            PutStep::Answer
        } else {
            PutStep::Wait
        }
    }

    fn end_short(&self) -> PutStep {
        match self.open().and_then(|sent| sent.shortage) {
            Some(reason) => PutStep::Fail(self.unknown(reason.to_owned())),
            None => PutStep::Wait,
        }
    }

    fn unknown(&self, mut reason: String) -> PutError {
        if self.is_held_with_quorum() {
            reason = format!(
                "a put waits for all replicas while N, R or W of its bucket change, {reason}"
            );
        }
        let acks = self.acknowledgements();
        let pw = self.needed().primaries;
        if pw > 0 {
            reason = format!("{} of {pw} needed primaries did, {reason}", acks.primaries);
        }
        let w = usize::from(self.needed().answers);
        let dw = self.tracker.durable_needed();
        if acks.replicas >= w && acks.durable < dw {
            reason = format!("{} of {dw} needed durable ones did, {reason}", acks.durable);
        }
        if self.lacks_zones() {
            reason = format!(
                "{} of {} needed zones did, {reason}",
                self.zones.len(),
                self.write_zones
            );
        }
        PutError::Unknown {
            acknowledged: acks.replicas,
            needed: w,
            reason,
        }
    }
}
