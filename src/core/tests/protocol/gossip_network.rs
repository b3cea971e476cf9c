//! A network for gossip in virtual time. It delays, reorders and loses messages, and counts them.
//!
//! Invariant: the same seed gives the same deliveries.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::names::{Millis, Now};
use std::collections::BTreeMap;
use std::ops::Range;

/// Carries gossip between nodes whose addresses are of type `A`.
pub struct GossipNetwork<A> {
    pub now_ms: u64,
    /// The share of messages that are lost.
    pub loss: f64,
    pub sent: Sent,
    pub rng: ChaCha8Rng,
    delay_ms: Range<u64>,
    /// Sender, receiver and message, by time of arrival and then by order of sending.
    in_flight: BTreeMap<(u64, u64), (A, A, Gossip)>,
}

/// Messages that were sent, lost ones included. The bytes are those of the gossip alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sent {
    pub messages: u64,
    pub bytes: u64,
}

impl<A> GossipNetwork<A> {
    pub fn new(seed: u64, delay_ms: Range<u64>) -> Self {
        Self {
            now_ms: 0,
            loss: 0.0,
            sent: Sent::default(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            delay_ms,
            in_flight: BTreeMap::new(),
        }
    }

    pub fn now(&self) -> Now {
        Now {
            monotonic: Millis(self.now_ms),
            wall_ms: 1_700_000_000_000 + self.now_ms,
        }
    }

    pub fn send(&mut self, from: A, to: A, gossip: &Gossip) {
        let bytes = gossip.encode();
        self.sent.messages += 1;
        self.sent.bytes += bytes.len() as u64;
        if self.rng.random_bool(self.loss) {
            return;
        }
        let at_ms = self.now_ms + self.rng.random_range(self.delay_ms.clone());
        let gossip = Gossip::decode(bytes).expect("what was sent can be read");
        self.in_flight
            .insert((at_ms, self.sent.messages), (from, to, gossip));
    }

    pub fn next_arrival_ms(&self) -> Option<u64> {
        self.in_flight.keys().next().map(|(at_ms, _)| *at_ms)
    }

    /// The next message that has arrived by now.
    pub fn receive(&mut self) -> Option<(A, A, Gossip)> {
        if self.next_arrival_ms()? > self.now_ms {
            return None;
        }
        self.in_flight.pop_first().map(|(_, message)| message)
    }
}
