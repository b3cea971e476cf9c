//! The stored forms of a bucket with collections, and which of two separators wins.

use bytes::Bytes;
use rejoin_core::bucket::Properties;
use rejoin_core::collection::Separator;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::journal::{CatalogJournal, WHOLE_KEY};
use rejoin_core::metadata::row::{Edit, Fact, Row};
use rejoin_core::names::{BucketName, NodeId};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::layout::{object_at, object_key};
use rejoin_core::ring::partition::{PartitionId, Partitions, Token};

fn separated_by(separator: &str) -> Properties {
    Properties {
        collection_separator: Separator::optional(separator).expect("a good separator"),
        ..Properties::default()
    }
}

#[test]
fn golden_bytes_of_a_bucket_with_collections_are_read_and_written() {
    let golden = Bytes::from_static(
        b"\x02\x01\x06b\x04feed\x01\x02n1\x10f\x03\x02\x02\x01\x00\x80\x80\x40\x00\x00\x00\x00\x04\x01/",
    );
    let catalog = Catalog::decode(golden.clone()).expect("a catalog");
    let name = BucketName::new("feed").expect("a good name");
    assert_eq!(catalog.bucket(&name), Some(&separated_by("/")));
    assert_eq!(catalog.encode(), golden);

    let stored = |guard: u8| Bytes::from([&[guard], &golden[..]].concat());
    let (mut journal, read) = CatalogJournal::read(stored(3), []).expect("a stored catalog");
    assert_eq!(read, catalog);
    assert_eq!(
        journal.write_whole(&catalog),
        [(Bytes::from_static(WHOLE_KEY), Some(stored(6)))]
    );

    // A record's place on the disk, and a record in a backup, name their partition without the catalog.
    let place = Bytes::from_static(b"o\x00\x40\x09feed~0~2fanna/7");
    let key = object_at(&place).expect("a key");
    let partition = Partitions::new(256).expect("in bounds").of(Token::of(&key));
    assert_eq!(partition, PartitionId(64));
    assert_eq!(object_key(partition, &key), place);
    let saved = Bytes::from_static(b"\x01\x09feed~0~2f\x06anna/7\x01\x00\x00");
    let record = BackupRecord::decode(saved.clone()).expect("a record");
    assert_eq!((record.encode(), record.key), (saved, key));
}

#[test]
fn the_greater_separator_wins_however_often_its_rival_was_edited() {
    let row = |separator, count| {
        let by = NodeId::new("n1").expect("a good name");
        Row::new(Edit { count, by }, Fact::Bucket(separated_by(separator)))
    };
    assert!(row("/", 1).wins_over(&row("", 9)));
    assert!(row(":", 1).wins_over(&row("/", 9)));
    assert!(row("/", 2).wins_over(&row("/", 1)));
}
