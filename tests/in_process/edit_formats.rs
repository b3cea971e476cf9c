//! The bytes that buckets which merge edits add to versions, contexts and the catalog (`docs/formats.md`).

use bytes::Bytes;
use rejoin_core::bucket::{BucketKind, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::document;
use rejoin_core::causality::dot::{Actor, Dot, Incarnation};
use rejoin_core::causality::version::Version;
use rejoin_core::codec::{Reader, Writer};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::journal::CatalogJournal;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_edits::Layout;

fn bytes(golden: &str) -> Bytes {
    hex::decode(golden.replace(' ', "")).unwrap().into()
}

#[test]
fn version_with_stamps_keeps_its_bytes() {
    let golden = bytes("20 07 00 00 027b7d 0e 0101 0105010101 010e 00 05 010500");
    let version = Version::decode(&mut Reader::new(golden.clone())).unwrap();
    let stored = document::load(&version).unwrap().store(&Layout::Auto, 100);
    assert_eq!(stored.value.as_deref(), Some("{}"));
    assert_eq!(stored.stamps, golden[8..]);
    let mut writer = Writer::default();
    version.encode(&mut writer);
    assert_eq!(writer.finish(), golden);
}

#[test]
fn context_with_own_saves_is_of_format_3() {
    const GOLDEN: &str = "030001000000000000000501010000000000000000050103049be0d4058f64b1c1";
    let key = Key::new(BucketName::new("b").unwrap(), "k".into()).unwrap();
    let actor = Actor {
        incarnation: Incarnation(5),
        epoch: 1,
    };
    let mut context = Context::from_clock([(actor, 1)].into_iter());
    context.own_saves = [3, 7].map(|counter| Dot { actor, counter }).into();
    assert_eq!(hex::encode(context.encode(&key)), GOLDEN);
    assert_eq!(Context::decode(bytes(GOLDEN), &key).unwrap(), context);
}

#[test]
fn catalog_with_such_a_bucket_is_of_format_6() {
    const GOLDEN: &str = "0602010362016201026e3115660302020100808040000000008006226175746f22";
    let name = BucketName::new("b").unwrap();
    let bucket = Properties {
        kind: BucketKind::Edits(Layout::Auto.into()),
        ..Properties::default()
    };
    let mut catalog = Catalog::default();
    catalog
        .edit(
            Subject::Bucket(name.clone()),
            Fact::Bucket(bucket.clone()),
            NodeId::new("n1").unwrap(),
        )
        .unwrap();
    let (_, whole) = CatalogJournal::default().write_whole(&catalog).remove(0);
    assert_eq!(hex::encode(whole.unwrap()), GOLDEN);
    let (_, read) = CatalogJournal::read(bytes(GOLDEN), []).unwrap();
    assert_eq!(read.bucket(&name), Some(&bucket));
}
