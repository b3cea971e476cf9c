//! The receipt for a request id that an application chose, as a record of its own (`docs/design-votes.md#request-ids`).
//!
//! It is a tombstone in its key's bucket and partition. So no reader sees it, and it is repaired, moved, backed up and removed like any other.
//!
//! Invariant: its bytes follow from the write alone, so all replicas make the same record.

use super::context::Context;
use super::dot::{Actor, Dot};
use super::marks::RESERVED;
use super::object::Object;
use super::trail::{Receipt, Trail};
use super::version::Version;

/// Its mark holds the time until which the record is kept.
const KEPT_UNTIL: Actor = Actor {
    incarnation: RESERVED,
    epoch: 4,
};

impl Receipt {
    /// The record that keeps it until this wall-clock time.
    pub fn kept_until(self, until_ms: u64) -> Object {
        let trail = Trail {
            marks: vec![Dot {
                actor: KEPT_UNTIL,
                counter: until_ms,
            }],
            receipts: vec![self],
            checkpoint: None,
        };
        let version = Version {
            trail: trail.shared(),
            ..Version::tombstone(self.at_ms)
        };
        let clock = Context::from_clock([(self.dot.actor, self.dot.counter)].into_iter());
        Object::from_parts(&clock, [(self.dot, version)])
    }
}

impl Object {
    /// None unless it is the record of a receipt.
    pub fn kept_until_ms(&self) -> Option<u64> {
        let marks = self.versions().flat_map(|(_, version)| version.marks());
        let marks = marks.filter(|mark| mark.actor == KEPT_UNTIL);
        marks.map(|mark| mark.counter).max()
    }

    pub fn receipts(&self) -> impl Iterator<Item = &Receipt> {
        self.versions().flat_map(|(_, version)| version.receipts())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{ActorSource, Incarnation};
    use crate::causality::trail::RequestTag;
    use crate::names::{BucketName, Key};

    #[test]
    fn stored_receipt_keeps_its_bytes() {
        const STORED: &[u8] = b"\x01\x01\0\0\0\0\0\0\0\x06\x01\x02\x01\x11\x05\0\0\x01\0\0\0\0\0\0\0\0\x04\x09\x01\0\0\0\0\0\0\0\x07\x08\0\0\0\0\0\0\0\x06\x01\x02\x05\0";
        let receipt = Receipt {
            tag: RequestTag { id: 7, content: 8 },
            dot: Dot {
                actor: ActorSource::new(Incarnation(6)).fresh(),
                counter: 2,
            },
            at_ms: 5,
        };
        assert_eq!(receipt.kept_until(9).encode(), STORED);
        let read = Object::decode(STORED.into()).expect("an object");
        assert_eq!(read.kept_until_ms(), Some(9));
        assert_eq!(Vec::from_iter(read.receipts()), [&receipt]);
    }

    #[test]
    fn key_of_a_receipt_is_placed_with_its_owner_and_closed_to_clients() {
        let bucket = BucketName::new("carts").expect("a name");
        let key = Key::new(bucket.clone(), "anna".into()).expect("a key");
        let bytes = key.receipt(7).bytes().clone();
        let expected = [
            &b"\xff\0rejoin receipt\0"[..],
            &key.md5(),
            &7_u64.to_be_bytes(),
        ];
        assert_eq!(bytes, expected.concat());
        let read = Key::new(bucket.clone(), bytes.clone()).expect("a key");
        assert_eq!(read.md5(), key.md5());
        assert!(Key::of_client(bucket, bytes).is_err());
    }
}
