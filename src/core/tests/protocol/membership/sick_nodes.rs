//! Membership changes beside a node that is up but sick (invariant 19).

use super::{TOKEN, Town, node};
use rejoin_core::bucket::Properties;
use rejoin_core::health::{Ailment, Health};
use rejoin_core::membership::plan::{PlanError, Wish};
use rejoin_core::membership::snapshot::CommitError;
use rejoin_core::metadata::facts::MembershipPolicy;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::BucketName;

/// Four members with a bucket, and a policy that admits and replaces.
fn town() -> Town {
    let mut town = Town::of(1, 4);
    town.run(3_000);
    let bucket = Subject::Bucket(BucketName::new("notes").expect("a good name"));
    town.edit(0, vec![(bucket, Fact::Bucket(Properties::default()))]);
    town.set_policy(
        0,
        MembershipPolicy {
            auto_join: true,
            replace_after_ms: Some(60_000),
            paused: false,
        },
    );
    town.run(3_000);
    town
}

/// Tells all running nodes that these, and no others, are sick.
fn report(town: &mut Town, sick: &[usize], ailment: Ailment) {
    for membership in town.memberships.values_mut() {
        membership.on_health(
            sick.iter()
                .map(|index| (node(*index), Health::from(ailment)))
                .collect(),
        );
    }
}

fn fill(town: &mut Town, index: usize) {
    town.full = Some(node(index));
    report(town, &[index], Ailment::NearlyFull);
}

/// Lets time pass while n3 is overdue.
fn miss_n3(town: &mut Town) {
    town.memberships.remove(&node(3));
    for _ in 0..4 {
        town.miss(&[0, 1, 2], 3, 70_000);
        town.run(4_000);
    }
}

#[test]
fn policy_holds_a_removal_until_a_sick_member_has_recovered() {
    for ailment in Ailment::ALL
        .into_iter()
        .filter(|one| *one != Ailment::Crowded)
    {
        let mut town = town();
        report(&mut town, &[1], ailment);
        miss_n3(&mut town);
        assert_eq!(town.member_names(0).len(), 4, "{ailment:?}");
        for membership in town.memberships.values() {
            let hold = membership.policy_hold().expect("every node reports it");
            assert!(hold.reason.contains("n1"), "{hold}");
        }
        report(&mut town, &[], ailment);
        miss_n3(&mut town);
        assert_eq!(town.member_names(0), ["n0", "n1", "n2"]);
    }
}

#[test]
fn newcomer_replaces_a_dead_member_beside_a_full_one_but_not_while_all_are_slow() {
    let mut town = town();
    report(&mut town, &[0, 1, 2], Ailment::SlowSyncs);
    town.arrive(4, Some(TOKEN));
    miss_n3(&mut town);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2", "n3"]);
    fill(&mut town, 1);
    miss_n3(&mut town);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2", "n4"]);
}

#[test]
fn removal_that_runs_out_of_room_admits_a_newcomer_and_lets_the_full_node_leave() {
    let mut town = town();
    town.memberships.remove(&node(3));
    fill(&mut town, 1);
    town.commit(0, &Wish::Remove([node(3)].into()))
        .expect("an operator may start it");
    assert!(town.told.concat().contains("until n1 has recovered"));
    town.run(20_000);
    assert!(!town.placement(0).is_settled());
    town.arrive(4, Some(TOKEN));
    town.run(20_000);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2", "n4"]);
    town.commit(0, &Wish::Leave([node(1)].into()))
        .expect("it blocks the move");
    town.run(20_000);
    assert!(town.placement(0).is_settled());

    // Both departures ended with the last change, but each names its own.
    let snapshot = town.memberships[&node(0)].snapshot();
    for (gone, cause) in [
        (node(3), "change 2 (remove n3)"),
        (node(1), "change 4 (leave n1)"),
    ] {
        let (_, departure) = snapshot
            .catalog
            .departures_of(&gone)
            .next()
            .expect("it has left");
        assert_eq!(snapshot.catalog.departure_cause(&gone, departure), cause);
    }
}

#[test]
fn nearly_full_node_that_only_sends_is_no_reason_to_interrupt_a_move() {
    let mut town = town();
    fill(&mut town, 1);
    town.commit(0, &Wish::Leave([node(1)].into()))
        .expect("a member");
    let resize = Wish::Resize {
        node: node(2),
        weight: Some(2),
        zone: None,
    };
    assert!(matches!(
        town.commit(0, &resize),
        Err(CommitError::Plan(PlanError::UnderWay { .. }))
    ));
}

#[test]
fn full_newcomer_is_admitted_only_when_it_has_room() {
    let mut town = town();
    town.arrive(4, Some(TOKEN));
    for (full, members) in [(&[4][..], 4), (&[][..], 5)] {
        report(&mut town, full, Ailment::NearlyFull);
        town.run(20_000);
        assert_eq!(town.member_names(0).len(), members);
    }
}

#[test]
fn unreadable_member_can_be_removed_but_does_not_vouch_for_another() {
    let mut town = town();
    report(&mut town, &[1], Ailment::FailingReads);
    assert!(matches!(
        town.commit(0, &Wish::Remove([node(3)].into())),
        Err(CommitError::Plan(PlanError::RecentWrites { .. }))
    ));
    town.commit(0, &Wish::Remove([node(1)].into()))
        .expect("the others have its data");
}

#[test]
fn removal_needs_force_while_a_remaining_member_has_damaged_records() {
    let mut town = town();
    let removal = Wish::Remove([node(3)].into());
    report(&mut town, &[1], Ailment::Damaged);
    assert!(matches!(
        town.commit(0, &removal),
        Err(CommitError::Plan(PlanError::RecentWrites { .. }))
    ));
    report(&mut town, &[3], Ailment::Damaged);
    town.commit(0, &removal)
        .expect("those that remain have good copies");
}
