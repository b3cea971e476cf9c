//! Gossip rounds: when this node compares its catalog with whom (Dynamo 4.8.1).
//!
//! Invariant: a round sets its timer to a later time.

use super::context::MembershipContext;
use super::departures::is_draining;
use super::failures::Failures;
use super::gossip::Gossip;
use super::snapshot::MembershipEffect;
use crate::limits::GOSSIP_INTERVAL_MS;
use crate::names::Millis;

/// The schedule of gossip.
#[derive(Debug)]
pub struct Rounds {
    due: Millis,
}

impl Rounds {
    pub fn new(seed: u64, now: Millis) -> Self {
        Self {
            due: now.after(seed % GOSSIP_INTERVAL_MS),
        }
    }

    pub fn due(&self) -> Millis {
        self.due
    }

    pub fn run(
        &mut self,
        cx: &mut MembershipContext,
        failures: &Failures,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.due = cx.now().monotonic.after(GOSSIP_INTERVAL_MS);
        let others = cx.others();
        if !cx.has_cluster() || others.is_empty() {
            return;
        }
        if !failures.own_opinion(cx).is_empty() || is_draining(cx) {
            for to in others.iter().cloned() {
                let gossip = digest(cx, failures, true);
                effects.push(MembershipEffect::Send { to, gossip });
            }
        }
        let to = others[(cx.roll() % others.len() as u64) as usize].clone();
        let gossip = digest(cx, failures, false);
        effects.push(MembershipEffect::Send { to, gossip });
    }
}

pub fn digest(cx: &MembershipContext, failures: &Failures, is_answer: bool) -> Gossip {
    Gossip::Digest {
        hash: cx.snapshot().hash,
        suspects: failures.own_opinion(cx),
        is_answer,
    }
}
