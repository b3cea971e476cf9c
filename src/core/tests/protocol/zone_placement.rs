//! The assignment of replicas per zone, and the rows that describe it.

use crate::repair::cluster::{members, node};
use rejoin_core::bucket::Properties;
use rejoin_core::bucket::zones::ZoneError;
use rejoin_core::codec::{Reader, Writer};
use rejoin_core::membership::plan::{PlanError, Requester, Wish, plan};
use rejoin_core::membership::zone_rules::ZonePlanError;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::BucketName;
use rejoin_core::ring::change::RingChange;
use rejoin_core::ring::partition::Partitions;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::zone_holders::{ZoneHolders, ZonedBefore};
use std::sync::Arc;

const NODES: [&str; 10] = [
    "a-1", "a-2", "a-3", "a-4", "b-1", "b-2", "b-3", "c-1", "c-2", "c-3",
];

fn partitions(count: u16) -> Partitions {
    Partitions::new(count).expect("in bounds")
}

fn per_zone() -> Properties {
    let mut bucket = Properties::default();
    bucket.zoning.is_per_zone = true;
    bucket
}

fn set(catalog: &mut Catalog, bucket: Properties) {
    let subject = Subject::Bucket(BucketName::new("b").expect("a name"));
    catalog
        .edit(subject, Fact::Bucket(bucket), node("a-1"))
        .expect("in bounds");
}

/// Stored data depends on these owners. A function that chooses others needs a new `ZONE_ASSIGNMENT_VERSION`.
#[test]
fn version_1_chooses_these_owners() {
    let holders = ZoneHolders::assign(partitions(4), &members(&NODES));
    let names = |partition| {
        Vec::from_iter(
            holders
                .first(partition, 2)
                .map(|holder| holder.node.as_str()),
        )
        .join(" ")
    };
    assert_eq!(
        Vec::from_iter(partitions(4).all().map(names)),
        [
            "a-3 b-3 c-2 a-4 b-1 c-3",
            "b-3 c-3 a-4 b-2 c-2 a-1",
            "c-2 a-1 b-2 c-3 a-2 b-3",
            "a-2 b-1 c-1 a-3 b-3 c-3"
        ]
    );
}

#[test]
fn other_zones_do_not_affect_the_owners_in_a_zone() {
    let owners = |names: &[&str]| {
        let holders = ZoneHolders::assign(partitions(64), &members(names));
        let all = partitions(64)
            .all()
            .flat_map(|partition| holders.first(partition, 3));
        Vec::from_iter(all.filter(|holder| &*holder.zone == "a").cloned())
    };
    assert_eq!(owners(&NODES).len(), 3 * 64);
    for count in 4..NODES.len() {
        assert_eq!(owners(&NODES[..count]), owners(&NODES));
    }
}

#[test]
fn listed_holders_are_decoded_and_truncated_ones_refused() {
    let listed = ZonedBefore::Listed(Arc::new(ZoneHolders::assign(
        partitions(4),
        &members(&NODES),
    )));
    let mut writer = Writer::default();
    listed.encode(&mut writer);
    let bytes = writer.finish();
    let decode =
        |length| ZonedBefore::decode(&mut Reader::new(bytes.slice(..length)), partitions(4));
    assert_eq!(decode(bytes.len()), Ok(listed));
    assert!((0..bytes.len()).all(|length| decode(length).is_err()));
}

#[test]
fn row_is_read_back_while_its_replicas_move_there_and_back() {
    let mut catalog = Catalog::default();
    for bucket in [Properties::default(), per_zone(), Properties::default()] {
        set(&mut catalog, bucket);
        let decoded = Catalog::decode(catalog.encode()).expect("our own rows");
        assert_eq!(decoded.bucket_table(), catalog.bucket_table());
    }
}

#[test]
fn change_is_refused_if_a_bucket_would_not_fit_its_zones() {
    let first = RingChange::first(partitions(8), members(&NODES)).expect("a ring");
    let placement = Placement::new(&first, [].into()).expect("a ring");
    let mut catalog = Catalog::default();
    catalog
        .edit(Subject::Change, Fact::Change(Box::new(first)), node("a-1"))
        .expect("in bounds");
    set(&mut catalog, per_zone());
    let moved = |name, zone: &str| {
        let wish = Wish::Resize {
            node: node(name),
            weight: None,
            zone: Some(zone.to_owned()),
        };
        let requester = Requester {
            by: node("a-1"),
            at_ms: 0,
            force: false,
            has_majority: true,
        };
        plan(&catalog, &placement, &wish, requester)
            .map(|plan| plan.change.zoned_before)
            .map_err(|error| match error {
                PlanError::Zones(error) => error,
                other => panic!("{other}"),
            })
    };
    assert_eq!(moved("a-4", "b"), Ok(ZonedBefore::Derived));
    assert!(matches!(
        moved("b-1", "a"),
        Err(ZonePlanError::TooFew { left: 2, .. })
    ));
    assert!(matches!(
        moved("a-4", "d"),
        Err(ZonePlanError::Settings {
            error: ZoneError::TooManyCopies { .. },
            ..
        })
    ));
    assert!(matches!(
        moved("a-4", ""),
        Err(ZonePlanError::Settings {
            error: ZoneError::NoZone(_),
            ..
        })
    ));
}
