//! Steers the attempts of a client that knows only a load balancer around a node that is lost behind it (`docs/proxies.md`).
//!
//! Invariant: the attempts of one request that have a lane have consecutive ones, so a balancer can send each to another node.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Every number of nodes up to 16 divides it.
const LANES: u32 = 720_720;
/// A copy that wins adds this to the detour, and each request takes 1 from it. So repeats stay within their budget.
const DETOUR_STEP: u32 = 10;
const DETOUR_MAX: u32 = 100;
/// Above this, first attempts have a lane too.
const DETOUR_FROM: u32 = 30;

#[derive(Debug, Default)]
pub struct BalancerLanes {
    /// That of the latest success.
    good: AtomicU32,
    detour: AtomicU32,
}

impl BalancerLanes {
    /// `previous` is the lane of the request's last attempt.
    pub fn choose(&self, is_first: bool, previous: Option<u32>) -> Option<u32> {
        let shorten = |detour: u32| detour.checked_sub(1);
        if is_first
            && self
                .detour
                .try_update(Relaxed, Relaxed, shorten)
                .unwrap_or(0)
                <= DETOUR_FROM
        {
            return None;
        }
        Some(previous.map_or_else(|| self.good.load(Relaxed), |lane| (lane + 1) % LANES))
    }

    pub fn on_success(&self, lane: u32, is_copy: bool) {
        self.good.store(lane, Relaxed);
        if is_copy {
            let extend = |detour: u32| DETOUR_MAX.min(detour + DETOUR_STEP);
            self.detour.update(Relaxed, Relaxed, extend);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_attempts_follow_the_copies_that_win_for_a_while() {
        let lanes = BalancerLanes::default();
        assert_eq!(lanes.choose(true, None), None);
        assert_eq!(lanes.choose(false, Some(0)), Some(1));
        (0..4).for_each(|_| lanes.on_success(1, true));
        let steered = std::iter::from_fn(|| lanes.choose(true, None));
        assert_eq!(Vec::from_iter(steered), [1; 10]);
    }
}
