//! The golden bytes of gossip: rounds, pulls and their answers.
//!
//! Invariant: these bytes never change, because the nodes of a rolling upgrade exchange them. A new form needs a new version.

use bytes::Bytes;
use rejoin_core::membership::difference::{self, Difference};
use rejoin_core::membership::gossip::{FailureReport, Gossip, GossipRound};
use rejoin_core::membership::memo::NoMemo;
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::plan::Wish;
use rejoin_core::membership::snapshot::{NodeIdentity, PartitionStage};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::facts::{NodeFacts, Speaks};
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{Millis, NodeId, Now};
use rejoin_core::ring::change::RingChange;
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};

/// The summary of a small catalog, which lists the fingerprint of every row.
const LISTED_SUMMARY: &str = "9adbb984e4324b6b0000000000000000000002671c5e585e30bacb010101010101010101010101010101010101010101 \
    01010101010101010101";
/// Its answer: a new row, and the next change and a progress row in their short forms.
const ROWS: &str = "001c0201046e026e30010163116e09686f73743a373130310001000003079adbb984e4324b6bfec6841a797601c52551 \
    9e6d7b4e142a7402016301076c6561766520630101630000019adbb984e4324b6b00010004050101020000";
/// The summary of a large catalog, which has a short hash for each group, and the edit count of a progress row.
const HASHED_SUMMARY: &str = "fec6841a797601c59adbb984e4324b6b00010401004e142a74006274b6f9000d2cc00c0038c0012800d7ca9327009e7f \
    d4b500064cdeae007c43484000e70531f60094ad2f0d000000000000539867ba004be733060000000000000000000000 \
    68a5fc5600389bda53001aebae9200118bf16a00a576999f008cd3a3b800262c5b7c00000000000030113cad009b4c64 \
    b90037efc57800f9d739f90091700fba009eb971ab0073368dd200e34808220042193ef2";
/// Its answer: the groups to list.
const GROUPS: &str = "8004";

fn bytes(golden: &str) -> Bytes {
    hex::decode(golden.replace(' ', "")).expect("hex").into()
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a good name")
}

fn at(ms: u64) -> Now {
    Now {
        monotonic: Millis(ms),
        wall_ms: ms,
    }
}

fn facts() -> NodeFacts {
    NodeFacts {
        peer_address: "host:7101".to_owned(),
        weight: 1,
        speaks: Speaks { min: 3, max: 7 },
        ..NodeFacts::default()
    }
}

/// The member `c` of `a`, `b` and `c`.
fn founder() -> MembershipNode {
    let partitions = Partitions::new(4).expect("in bounds");
    let members = ["a", "b", "c"].map(|name| Member::new(node(name)));
    let change = RingChange::first(partitions, members.to_vec()).expect("good members");
    let mut catalog = Catalog::default();
    catalog
        .edit(Subject::Change, Fact::Change(Box::new(change)), node("a"))
        .expect("in bounds");
    let identity = NodeIdentity {
        me: node("c"),
        facts: facts(),
        token: None,
        partitions,
    };
    MembershipNode::new(identity, catalog, 0, at(0))
}

/// The same member after it has begun to leave, has copied one partition, and has heard of so many other nodes.
fn leaver(others: usize) -> MembershipNode {
    let mut leaver = founder();
    let effects = &mut Vec::new();
    let wish = Wish::Leave([node("c")].into());
    let plan = leaver
        .commit(at(1), &wish, None, false, effects)
        .expect("it may leave");
    let change = plan.change.id();
    leaver.on_moved(at(2), change, PartitionId(1), PartitionStage::Copied);
    leaver.tick(at(5_000), effects);
    let row = |number| Subject::Node(node(&format!("n{number}")));
    let rows = (0..others).map(|number| (row(number), Fact::Node(facts())));
    leaver
        .edit(at(5_000), rows.collect(), effects)
        .expect("in bounds");
    leaver
}

#[test]
fn rounds_pulls_and_answers_have_their_golden_bytes() {
    let hash = 0x0102_0304_0506_0708;
    let round = GossipRound {
        hash,
        suspects: vec![(node("b"), 300)],
        holders: bytes("01 05"),
        reports: vec![FailureReport {
            observer: node("c"),
            stamp: 9,
            age_ms: 128,
            suspects: vec![(node("d"), 7)],
        }],
        is_answer: true,
    };
    let summary = bytes("aabb");
    let difference = bytes("cc");
    for (gossip, golden) in [
        (
            Gossip::Round(round),
            "01 6f 0102030405060708 01 01 0162 ac02 02 0105 01 0163 09 8001 01 0164 07",
        ),
        (
            Gossip::Round(GossipRound::default()),
            "01 6f 0000000000000000 00 00 00 00",
        ),
        (
            Gossip::Pull { hash, summary },
            "01 70 0102030405060708 02 aabb",
        ),
        (
            Gossip::Pulled { hash, difference },
            "01 74 0102030405060708 01 cc",
        ),
    ] {
        let golden = bytes(golden);
        assert_eq!(gossip.encode(), golden);
        assert_eq!(Gossip::decode(golden.clone()), Ok(gossip));
        for length in 0..golden.len() {
            assert!(Gossip::decode(golden.slice(..length)).is_err());
        }
    }
}

#[test]
fn golden_pull_brings_the_next_change_its_progress_and_a_new_row() {
    let (behind, ahead) = (founder(), leaver(1));
    let (behind, ahead) = (behind.snapshot(), ahead.snapshot());
    assert_eq!(ahead.catalog.progress().len(), 1);
    assert_eq!(difference::summary(behind, None), bytes(LISTED_SUMMARY));
    assert_eq!(
        difference::answer(ahead, bytes(LISTED_SUMMARY)),
        Ok(bytes(ROWS))
    );
    let Ok(Difference::Rows(rows)) = Difference::decode(bytes(ROWS), behind, &NoMemo) else {
        panic!("the answer has no rows");
    };
    let mut merged = Catalog::clone(&behind.catalog);
    merged.merge(*rows).expect("in bounds");
    assert_eq!(merged.encode(), ahead.catalog.encode());
}

#[test]
fn golden_pull_of_a_large_catalog_is_asked_for_the_group_that_differs() {
    let (behind, ahead) = (leaver(70), leaver(71));
    let (behind, ahead) = (behind.snapshot(), ahead.snapshot());
    assert_eq!(difference::summary(behind, None), bytes(HASHED_SUMMARY));
    assert_eq!(
        difference::answer(ahead, bytes(HASHED_SUMMARY)),
        Ok(bytes(GROUPS))
    );
    let Ok(Difference::Groups(groups)) = Difference::decode(bytes(GROUPS), behind, &NoMemo) else {
        panic!("the answer names no groups");
    };
    assert_eq!(groups.count_ones(), 1);
}
