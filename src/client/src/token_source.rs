//! Makes write tokens from what a ring says of the nodes.
//!
//! Invariant: the time in a token is a node's. The client's wall clock is never read.

use rejoin_core::coordinator::token::{DECIDERS, WriteToken};
use rejoin_core::names::NodeId;
use std::collections::BTreeMap;
use std::time::Instant;

/// What a ring contributes to tokens.
#[derive(Debug, Clone)]
pub struct TokenSource {
    /// The node's clock. 0: the cluster takes no tokens.
    pub time_ms: u64,
    pub received_at: Instant,
    pub processes: BTreeMap<NodeId, u64>,
}

impl TokenSource {
    /// A new token, whose deciders are the first of these primaries. None if there are too few.
    pub fn issue<'a>(
        &self,
        primaries: impl IntoIterator<Item = &'a NodeId>,
        now: Instant,
    ) -> Option<WriteToken> {
        if self.time_ms == 0 {
            return None;
        }
        let mut primaries = primaries.into_iter();
        let mut deciders = [0; DECIDERS];
        for decider in &mut deciders {
            *decider = *self.processes.get(primaries.next()?)?;
        }
        let passed = now.saturating_duration_since(self.received_at);
        Some(WriteToken {
            at_ms: self.time_ms.saturating_add(passed.as_millis() as u64),
            nonce: rand::random(),
            deciders,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn token_has_the_time_of_the_ring_and_three_deciders() {
        let nodes = ["a", "b", "c", "d"].map(|name| NodeId::new(name).unwrap());
        let mut source = TokenSource {
            time_ms: 5_000,
            received_at: Instant::now(),
            processes: nodes.iter().cloned().zip(1..).collect(),
        };
        let now = source.received_at + Duration::from_millis(70);
        let token = source.issue(nodes.iter().rev(), now).unwrap();
        assert_eq!((token.at_ms, token.deciders), (5_070, [4, 3, 2]));
        assert_ne!(source.issue(&nodes, now).unwrap().nonce, token.nonce);
        assert!(source.issue(&nodes[..2], now).is_none());
        source.time_ms = 0;
        assert!(source.issue(&nodes, now).is_none());
    }
}
