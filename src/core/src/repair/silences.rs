//! Notices within tens of milliseconds that a peer has fallen silent.
//!
//! A peer that owes an answer and says nothing is pinged, then *doubted*, and at last handed to the failure detector. A ping needs
//! neither the disk nor a plugin, so slow work is no silence. The waits follow the round trips of those pings. Sends nothing.
//!
//! Invariant: doubt is often wrong, so it only ends waits that no quorum needs, and delays what can still be taken back.

use crate::limits::silences::{DOUBT_AFTER_MS, PING_AFTER_MS, ROUND_TRIP_MS_UNKNOWN, TIMING_MS};
use crate::names::{Millis, NodeId, RequestId};
use std::collections::BTreeMap;

/// What happens to a peer if it stays silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SilenceStep {
    Ping,
    Doubt,
    Suspect,
}

#[derive(Debug, Default)]
struct PeerTimes {
    heard_at: Option<Millis>,
    pinged_at: Option<Millis>,
    /// The unanswered ping whose round trip is being measured.
    timed: Option<(RequestId, Millis)>,
    round_trip_ms: Option<u64>,
}

/// The silences of one shard's peers.
#[derive(Debug, Default)]
pub struct Silences {
    times: BTreeMap<NodeId, PeerTimes>,
    /// The peers that owe an answer, with their next step and its time.
    owing: BTreeMap<NodeId, (SilenceStep, Millis)>,
}

impl Silences {
    /// A request has left for this peer. Returns whether a ping should go along, to measure the round trip.
    pub fn on_request(&mut self, peer: &NodeId, now: Millis) -> bool {
        if self.owing.contains_key(peer) {
            return false;
        }
        let is_timed =
            |times: &&PeerTimes| times.pinged_at.is_some_and(|at| now.since(at) < TIMING_MS);
        let Some(times) = self.times.get(peer).filter(is_timed) else {
            return true;
        };
        let ping_at = now.after(PING_AFTER_MS + times.round_trip_ms());
        self.owing
            .insert(peer.clone(), (SilenceStep::Ping, ping_at));
        false
    }

    /// Whether the peer has said nothing since it was pinged.
    pub fn awaits_pong(&self, peer: &NodeId) -> bool {
        let next = self.owing.get(peer);
        next.is_some_and(|(step, _)| *step != SilenceStep::Ping)
    }

    /// A new connection owes nothing that the old one did, and may take another route.
    pub fn on_connected(&mut self, peer: &NodeId, now: Millis) {
        self.times.remove(peer);
        self.owing.insert(peer.clone(), (SilenceStep::Ping, now));
    }

    pub fn on_pinged(&mut self, peer: &NodeId, id: RequestId, now: Millis) {
        let times = self.times.entry(peer.clone()).or_default();
        times.pinged_at = Some(now);
        if times.timed.is_none_or(|(_, at)| now.since(at) >= TIMING_MS) {
            times.timed = Some((id, now));
        }
        let doubt_at = now.after(DOUBT_AFTER_MS + 4 * times.round_trip_ms());
        self.owing
            .insert(peer.clone(), (SilenceStep::Doubt, doubt_at));
    }

    /// A peer has answered the request or the ping with this id.
    pub fn on_answer(&mut self, peer: &NodeId, id: RequestId, now: Millis) {
        self.owing.remove(peer);
        let times = match self.times.get_mut(peer) {
            Some(times) => times,
            None => self.times.entry(peer.clone()).or_default(),
        };
        times.heard_at = Some(now);
        if let Some((_, at)) = times.timed.take_if(|(timed, _)| *timed == id) {
            // Most pings meet a peer that is pausing, so the estimate falls at once and rises slowly.
            let ceiling = times.round_trip_ms.map_or(u64::MAX, |ms| 2 * ms + 2);
            times.round_trip_ms = Some(now.since(at).min(ceiling));
        }
    }

    pub fn is_doubted(&self, peer: &NodeId) -> bool {
        let next = self.owing.get(peer);
        next.is_some_and(|(step, _)| *step == SilenceStep::Suspect)
    }

    /// The peers that are doubted, and that the failure detector does not know of yet.
    pub fn doubted(&self) -> impl Iterator<Item = &NodeId> {
        self.owing.keys().filter(|peer| self.is_doubted(peer))
    }

    /// Whether a peer has answered within this time.
    pub fn has_answered(&self, peer: &NodeId, within_ms: u64, now: Millis) -> bool {
        let heard_at = self.times.get(peer).and_then(|times| times.heard_at);
        heard_at.is_some_and(|at| now.since(at) < within_ms)
    }

    /// Forgets peers that are no longer of interest.
    pub fn retain(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.times.retain(|peer, _| is_known(peer));
        self.owing.retain(|peer, _| is_known(peer));
    }

    /// When `on_time` has something to do.
    pub fn next_at(&self) -> Option<Millis> {
        self.owing.values().map(|(_, at)| *at).min()
    }

    /// Returns the steps that are due; call `on_pinged` for each ping. Each wait starts when the step before it is taken, so that a
    /// pause of this process is no silence of its peers. A doubt becomes a suspicion after `suspect_after_ms`.
    pub fn on_time(&mut self, now: Millis, suspect_after_ms: u64) -> Vec<(NodeId, SilenceStep)> {
        let due = self.owing.extract_if(.., |_, (_, at)| *at <= now);
        let taken = Vec::from_iter(due.map(|(peer, (step, _))| (peer, step)));
        for (peer, _) in taken.iter().filter(|(_, it)| *it == SilenceStep::Doubt) {
            let suspect_at = now.after(suspect_after_ms.max(1));
            self.owing
                .insert(peer.clone(), (SilenceStep::Suspect, suspect_at));
        }
        taken
    }
}

impl PeerTimes {
    fn round_trip_ms(&self) -> u64 {
        self.round_trip_ms.unwrap_or(ROUND_TRIP_MS_UNKNOWN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One peer, whose pongs take `round_trip_ms`; none if it is silent.
    struct Link {
        silences: Silences,
        peer: NodeId,
        now: u64,
        round_trip_ms: Option<u64>,
        pongs: Vec<(u64, RequestId)>,
    }

    impl Link {
        fn measured(round_trip_ms: u64) -> Self {
            let mut link = Self {
                silences: Silences::default(),
                peer: NodeId::new("a").unwrap(),
                now: 0,
                round_trip_ms: Some(round_trip_ms),
                pongs: Vec::new(),
            };
            assert_eq!(link.ask(1_000), []);
            link
        }

        fn ping(&mut self) {
            let count = self.now;
            let now = Millis(self.now);
            let id = RequestId { life: 1, count };
            self.silences.on_pinged(&self.peer, id, now);
            self.pongs
                .extend(self.round_trip_ms.map(|ms| (now.0 + ms, id)));
        }

        /// Sends a request that is never answered. Returns the steps of the next milliseconds.
        fn ask(&mut self, for_ms: u64) -> Vec<(u64, SilenceStep)> {
            if self.silences.on_request(&self.peer, Millis(self.now)) {
                self.ping();
            }
            let mut steps = Vec::new();
            for waited in 0..for_ms {
                let now = Millis(self.now);
                for (_, id) in self.pongs.extract_if(.., |(at, _)| *at <= now.0) {
                    self.silences.on_answer(&self.peer, id, now);
                }
                for (_, step) in self.silences.on_time(now, 250) {
                    steps.push((waited, step));
                    if step == SilenceStep::Ping {
                        self.ping();
                    }
                }
                self.now += 1;
            }
            steps
        }
    }

    #[test]
    fn silent_peer_is_doubted_after_a_few_round_trips() {
        for (round_trip_ms, ping, doubt) in [(1, 11, 30), (100, 110, 525)] {
            let mut link = Link::measured(round_trip_ms);
            link.round_trip_ms = None;
            let steps = [
                (ping, SilenceStep::Ping),
                (doubt, SilenceStep::Doubt),
                (doubt + 250, SilenceStep::Suspect),
            ];
            assert_eq!(link.ask(1_000), steps);
            assert_eq!(link.silences.next_at(), None);
        }
    }

    #[test]
    fn slow_work_costs_one_ping_and_no_doubt() {
        assert_eq!(Link::measured(1).ask(2_000), [(11, SilenceStep::Ping)]);
    }

    #[test]
    fn one_pause_leaves_the_waits_short_but_a_slower_link_lengthens_them() {
        let mut link = Link::measured(1);
        link.round_trip_ms = Some(100);
        let doubts: Vec<_> = (0..8).map(|_| link.ask(500).len() - 1).collect();
        assert_eq!(doubts, [1, 1, 1, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn pause_of_this_process_is_no_silence() {
        let mut link = Link::measured(1);
        assert_eq!(link.ask(1), []);
        link.now += 60_000;
        assert_eq!(link.ask(100), [(0, SilenceStep::Ping)]);
    }
}
