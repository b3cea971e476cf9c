//! What a peer tells the steward, and what the steward makes of it.

use super::bytes_of::{self, facts, node, partitions};
use bytes::Bytes;
use rejoin_core::membership::difference;
use rejoin_core::membership::gossip::{FailureReport, Gossip, GossipRound, Reply};
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::plan::Wish;
use rejoin_core::membership::snapshot::{MembershipEffect, NodeIdentity, PartitionStage};
use rejoin_core::names::{Millis, Now};

const TOKEN: &[u8] = b"a long enough secret";

pub fn run(bytes: &[u8]) {
    let given = Bytes::copy_from_slice(bytes);
    let Ok(gossip) = Gossip::decode(given.clone()) else {
        return;
    };
    let again = Gossip::decode(gossip.encode());
    assert_eq!(
        again.as_ref(),
        Ok(&gossip),
        "what was read is what is written"
    );
    if !matches!(gossip, Gossip::Knock { .. }) {
        // Behind the facts of who knocks a later release may say more.
        assert_eq!(gossip.encode(), given, "gossip has one encoding");
    }
    let mut steward = member();
    let mut effects = Vec::new();
    steward.introduce(at(1), &mut effects).ok();
    for (place, from) in ["b", "stranger"].into_iter().enumerate() {
        let now = at(10 + place as u64);
        steward.on_gossip(now, node(from), gossip.clone(), &mut effects);
    }
    steward.suspected(at(20));
    steward.agreeing();
    for effect in effects {
        if let MembershipEffect::Send { gossip, .. } = effect {
            assert!(
                Gossip::decode(gossip.encode()).is_ok(),
                "what is sent can be read"
            );
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    // The answer of a node that is one change ahead has both short forms.
    let mut ahead = member();
    let summary = difference::summary(ahead.snapshot(), None);
    let plan = ahead
        .commit(
            at(1),
            &Wish::Leave([node("c")].into()),
            None,
            true,
            &mut Vec::new(),
        )
        .expect("a member");
    for partition in partitions().all().take(2) {
        ahead.on_moved(at(1), plan.change.id(), partition, PartitionStage::Copied);
    }
    ahead.tick(at(500), &mut Vec::new());
    let difference = difference::answer(ahead.snapshot(), summary.clone()).expect("a good summary");
    let rows = bytes_of::catalog().encode();
    let token = Bytes::from_static(TOKEN).into();
    let suspects = vec![(node("c"), 5_000)];
    [
        Gossip::Digest {
            hash: 5,
            suspects,
            is_answer: false,
        },
        Gossip::Rows {
            rows,
            hash: 5,
            reply: Reply::Difference,
        },
        Gossip::Round(GossipRound {
            hash: 5,
            holders: Bytes::from_static(&[1, 0, 1]),
            reports: vec![FailureReport {
                observer: node("b"),
                stamp: 1,
                age_ms: 2,
                suspects: vec![(node("c"), 5_000)],
            }],
            ..GossipRound::default()
        }),
        Gossip::Pull { hash: 5, summary },
        Gossip::Pulled {
            hash: 5,
            difference,
        },
        Gossip::Knock {
            facts: facts(),
            token,
        },
        Gossip::Refused {
            why: "it is full".to_owned(),
        },
    ]
    .iter()
    .map(|gossip| gossip.encode().to_vec())
    .collect()
}

fn member() -> MembershipNode {
    let identity = NodeIdentity {
        me: node("a"),
        facts: facts(),
        token: Some(Bytes::from_static(TOKEN).into()),
        partitions: partitions(),
    };
    MembershipNode::new(identity, bytes_of::catalog(), 1, at(0))
}

fn at(ms: u64) -> Now {
    Now {
        monotonic: Millis(ms),
        wall_ms: ms,
    }
}
