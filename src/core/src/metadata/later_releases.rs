//! Tests of rows that another release has written.
//!
//! Writes the bytes of other releases by hand.
//!
//! Invariant: this release does not change data that it does not understand.

use super::catalog::Catalog;
use super::departure::DiskId;
use super::facts::{NodeFacts, Speaks};
use super::row::{Fact, Subject};
use crate::bucket::Properties;
use crate::codec::Writer;
use crate::limits::operations::UNKNOWN_ROW_BYTES_MAX;
use crate::names::{BucketName, NodeId};
use bytes::Bytes;

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a good name")
}

fn with_bucket(mut catalog: Catalog, name: &str) -> Catalog {
    let subject = Subject::Bucket(BucketName::new(name).expect("a good name"));
    let fact = Fact::Bucket(Properties::default());
    let edited = catalog.edit(subject, fact, node("a"));
    edited.expect("in bounds");
    catalog
}

/// A catalog of one row, as it is written since rows have lengths.
fn one_row(subject: &[u8], fact: &[u8]) -> Bytes {
    let mut writer = Writer::default();
    writer.byte(2);
    writer.number(1);
    writer.bytes(subject);
    writer.number(7);
    writer.node(&node("z"));
    writer.bytes(fact);
    writer.finish()
}

#[test]
fn a_row_of_a_later_release_is_kept_merged_and_passed_on_as_it_is() {
    let rows: [(&[u8], &[u8]); 4] = [
        (b"A subject of the future", b"whatever it says"),
        (b"~", b""),
        (b"y", b"? a policy of another kind"), // A known subject of which something new is said.
        (b"b\x05carts", b"? a bucket of another kind"),
    ];
    for (subject, fact) in rows {
        let bytes = one_row(subject, fact);
        let future = Catalog::decode(bytes.clone()).expect("it is kept");
        assert_eq!(future.unknown_rows(), 1);
        assert_eq!(future.encode(), bytes);
        let mut here = with_bucket(Catalog::default(), "notes");
        assert_eq!(here.merge(future.clone()), Ok(true));
        assert_eq!(here.merge(future), Ok(false), "once");
        assert_eq!(Catalog::decode(here.encode()), Ok(here.clone()));
        let edited = with_bucket(here, "dolls");
        assert_eq!(edited.unknown_rows(), 1, "an edit of another row leaves it");
        assert_eq!(edited.buckets().count(), 2);
    }
}

#[test]
fn rows_stand_in_the_order_of_their_bytes_so_that_all_releases_compute_one_hash() {
    let future = Catalog::decode(one_row(b"A", b"x")).expect("it is kept");
    let mut here = with_bucket(Catalog::default(), "notes");
    assert_eq!(here.merge(future), Ok(true));
    let bytes = here.encode();
    let place = |subject: &[u8]| bytes.windows(subject.len()).position(|w| w == subject);
    assert!(place(b"\x01A") < place(b"b\x05notes"));
}

#[test]
fn what_a_later_release_adds_behind_a_known_fact_is_kept() {
    let facts = NodeFacts {
        peer_address: "h:1".to_owned(),
        speaks: Speaks { min: 4, max: 9 },
        disk: DiskId(7),
        ..NodeFacts::default()
    };
    let mut fact = vec![b'n'];
    fact.extend_from_slice(&facts.to_bytes());
    fact.extend_from_slice(b"and more");
    let bytes = one_row(b"n\x02n9", &fact);
    let catalog = Catalog::decode(bytes.clone()).expect("it is read as far as it is known");
    assert_eq!(catalog.node(&node("n9")), Some(&facts));
    assert_eq!(catalog.unknown_rows(), 0);
    assert_eq!(catalog.encode(), bytes);
}

#[test]
fn what_was_stored_before_rows_had_lengths_is_still_read() {
    let mut writer = Writer::default();
    writer.byte(1);
    writer.number(1);
    let subject = Subject::Bucket(BucketName::new("notes").expect("a good name"));
    subject.encode(&mut writer);
    writer.number(1);
    writer.node(&node("a"));
    writer.byte(b'b');
    Properties::default().encode(&mut writer);
    let old = Catalog::decode(writer.finish()).expect("it is read");
    assert_eq!(old, with_bucket(Catalog::default(), "notes"));
}

#[test]
fn rows_of_later_releases_are_bounded() {
    let huge = vec![0; UNKNOWN_ROW_BYTES_MAX + 1];
    assert!(Catalog::decode(one_row(b"A", &huge)).is_err());
    let long = vec![b'A'; 1024];
    assert!(Catalog::decode(one_row(&long, b"")).is_err());
    assert!(Catalog::decode(one_row(b"", b"x")).is_err());
}

#[test]
fn two_nodes_speak_the_highest_version_that_both_know() {
    let speaks = |min, max| Speaks { min, max };
    assert_eq!(speaks(3, 5).common(speaks(4, 9)), Some(5));
    assert_eq!(speaks(4, 9).common(speaks(3, 5)), Some(5));
    assert_eq!(speaks(3, 3).common(speaks(3, 5)), Some(3));
    assert_eq!(speaks(3, 4).common(speaks(5, 9)), None);
}

#[test]
fn a_tagged_bucket_of_a_later_release_is_used_and_keeps_its_bytes() {
    // The second has N = 5, and a field that this release does not know.
    for (fact, n) in [
        (&b"B"[..], 3),
        (b"B\x01\x05\x05\x02\x02\0\0\x7f\x01\x07", 5),
    ] {
        let bytes = one_row(b"b\x05carts", fact);
        let catalog = Catalog::decode(bytes.clone()).expect("it is read");
        let copies = Vec::from_iter(catalog.buckets().map(|(_, bucket)| bucket.n));
        assert_eq!(copies, [n]);
        assert_eq!(catalog.encode(), bytes);
    }
}
