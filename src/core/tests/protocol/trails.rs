//! The stored form of marks, receipts and checkpoints, and of a context that saw no value.

use bytes::Bytes;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::{Actor, Dot, Incarnation};
use rejoin_core::causality::trail::{Receipt, RequestTag, StateCheckpoint, Trail};
use rejoin_core::causality::version::Version;
use rejoin_core::codec::{Reader, Writer};
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::previous_release::PreviousRelease;

const ACTOR: Actor = Actor {
    incarnation: Incarnation(0x0102_0304_0506_0708),
    epoch: 9,
};

/// Also in docs/formats.md.
const GOLDEN: &str = "10 07 00 00 0134 \
    01 0102030405060708 09 03 \
    01 1112131415161718 2a 0102030405060708 09 03 07 \
    02 0102030405060708 09 02 05 01";

fn dot(counter: u64) -> Dot {
    Dot {
        actor: ACTOR,
        counter,
    }
}

fn key() -> Key {
    Key::new(BucketName::new("b").expect("a name"), "k".into()).expect("a key")
}

#[test]
fn version_with_a_trail_has_its_golden_bytes() {
    let trail = Trail {
        marks: vec![dot(3)],
        receipts: vec![Receipt {
            tag: RequestTag {
                id: 0x1112_1314_1516_1718,
                content: 42,
            },
            dot: dot(3),
            at_ms: 7,
        }],
        checkpoint: Some(StateCheckpoint {
            entry: Some(dot(2)),
            at_ms: 5,
            epoch: 1,
        }),
    };
    let version = Version {
        trail: trail.shared(),
        ..Version::value("4", 7)
    };
    let golden = Bytes::from(hex::decode(GOLDEN.replace(' ', "")).unwrap());
    let mut writer = Writer::default();
    version.encode(&mut writer);
    assert_eq!(writer.finish(), golden);
    assert_eq!(
        Version::decode(&mut Reader::new(golden.clone())),
        Ok(version)
    );
    for length in 0..golden.len() {
        assert!(Version::decode(&mut Reader::new(golden.slice(..length))).is_err());
    }
}

/// Stored receipts have to match the retries that a later release coordinates.
#[test]
fn request_tag_keeps_its_hashes() {
    let mut request = PutRequest::new(key(), Context::default(), Version::value("milk", 0));
    request.terms.request_id = "id".into();
    let tag = request.tag().unwrap();
    assert_eq!((tag.id, tag.content), (0xbf7b_2731_27f5_98b2, 0x9dc3_c7a4));
    // The hash of peer protocol 10.
    assert!(request.has_content(0x9260_56db));
    request.terms.previous_release = PreviousRelease::new([10].into_iter());
    assert_eq!(request.content_hash(), 0x9260_56db);
}

#[test]
fn context_that_saw_no_value_has_format_1() {
    let mut context = Context::from_clock([(ACTOR, 3)].into_iter());
    context.note_no_value();
    let bytes = context.encode(&key());
    assert!(bytes.starts_with(b"\x01\x0a0-no-value\x01"));
    assert_eq!(Context::decode(bytes, &key()), Ok(context));
}
