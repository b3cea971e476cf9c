//! Which changes of many members are refused, and that the largest clusters fit their messages.

use super::cluster::{Cluster, facts, founding_catalog, name};
use super::create_bucket;
use rejoin_core::limits::{CATALOG_BYTES_MAX, MEMBERS_MAX, PARTITIONS_MAX, STANDARD_MEMBERS_MAX};
use rejoin_core::membership::plan::{ChangePlan, PlanError, Requester, Wish, plan};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::ring::change::ChangeProgress;
use rejoin_core::ring::member::MembersError;
use rejoin_core::ring::partition::Partitions;
use rejoin_core::ring::placement::Placement;

fn plan_for(catalog: &Catalog, wish: &Wish, force: bool) -> Result<ChangePlan, PlanError> {
    let placement = Placement::new(catalog.change().expect("a cluster"), catalog.progress())
        .expect("good members");
    plan(
        catalog,
        &placement,
        wish,
        Requester {
            by: name(0),
            at_ms: 0,
            force,
            has_majority: true,
        },
    )
}

#[test]
fn standard_ring_takes_no_more_members_than_released_clients_accept() {
    let full = STANDARD_MEMBERS_MAX;
    let mut catalog = founding_catalog(full, Partitions::new(8).expect("in bounds"));
    catalog
        .edit(Subject::Node(name(full)), Fact::Node(facts(full)), name(0))
        .expect("in bounds");
    let refused = plan_for(&catalog, &Wish::Join([name(full)].into()), true);
    assert_eq!(
        refused.err(),
        Some(MembersError::Count { found: full + 1 }.into())
    );
}

#[test]
fn removal_of_all_copies_needs_force_and_of_all_members_is_refused() {
    let mut cluster = Cluster::new(9, 64, 1);
    create_bucket(&mut cluster, 0, "carts");
    let catalog = &cluster.snapshot(0).catalog;
    let most = Wish::Remove((3..9).map(name).collect());
    assert!(matches!(
        plan_for(catalog, &most, false),
        Err(PlanError::AllCopies { .. })
    ));
    assert!(plan_for(catalog, &most, true).is_ok());
    assert!(matches!(
        plan_for(catalog, &Wish::Remove([2, 5, 8].map(name).into()), false),
        Err(PlanError::RecentWrites { nodes: 3, .. })
    ));
    assert!(plan_for(catalog, &Wish::Remove([name(2)].into()), false).is_ok());
    let all = Wish::Leave((0..9).map(name).collect());
    assert_eq!(plan_for(catalog, &all, true), Err(PlanError::Everybody));
}

#[test]
#[ignore = "long"]
fn largest_ring_with_every_progress_row_leaves_a_third_of_the_catalog_to_buckets() {
    let partitions = Partitions::new(PARTITIONS_MAX).expect("in bounds");
    let mut catalog = founding_catalog(MEMBERS_MAX, partitions);
    let progress = ChangeProgress::none(catalog.change().expect("a cluster").id(), partitions);
    for node in (0..MEMBERS_MAX).map(name) {
        catalog
            .edit(
                Subject::Progress(node.clone()),
                Fact::Progress(progress.clone()),
                node,
            )
            .expect("in bounds");
    }
    println!("the largest catalog has {} bytes", catalog.size_bytes());
    assert!(catalog.size_bytes() < CATALOG_BYTES_MAX * 2 / 3);
    assert!(Catalog::decode(catalog.encode()) == Ok(catalog));
}
