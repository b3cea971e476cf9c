//! The layout of records in the ordered storage: by kind, then partition, then bucket and key.
//!
//! A partition's records are one contiguous range, so it can be hashed, listed and handed over as a unit
//! (6.2, strategy 3).
//!
//! Invariant: no storage key is a prefix of another of the same kind and bucket with a different meaning.

use crate::causality::dot::Dot;
use crate::codec::{DecodeError, Reader};
use crate::names::{BucketName, Key, NodeId};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::Range;

const KIND_OBJECT: u8 = b'o';
const KIND_RETAINED: u8 = b'r';
const KIND_HINT: u8 = b'h';
const KIND_CANDIDATE: u8 = b'x';
const KIND_JOURNAL: u8 = b'j';
const KIND_CHECKPOINT: u8 = b'c';
const KIND_VOTE: u8 = b'v';
/// A dot at the end of the storage key of a merge log entry.
const DOT_BYTES: usize = 24;

/// In which of its roles a node keeps an object of a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicaRole {
    /// Its own copy.
    Home,
    /// A hint, kept until the named node is reachable (4.6).
    Hint(NodeId),
}

impl ReplicaRole {
    pub fn storage_key(&self, partition: PartitionId, key: &Key) -> Bytes {
        match self {
            Self::Home => object_key(partition, key),
            Self::Hint(home) => hint_key(home, partition, key),
        }
    }

    /// The storage key prefix of a bucket in a partition; the key follows it.
    pub fn head(&self, partition: PartitionId, bucket: &BucketName) -> Bytes {
        match self {
            Self::Home => place(KIND_OBJECT, partition, bucket, 0).into(),
            Self::Hint(home) => hint_head(home, partition, bucket).into(),
        }
    }
}
/// The kind, the partition and the length of the bucket's name.
const HEAD_BYTES: usize = 1 + 2 + 1;

fn place(kind: u8, partition: PartitionId, bucket: &BucketName, room: usize) -> Vec<u8> {
    let bucket = bucket.as_str().as_bytes();
    let mut place = Vec::with_capacity(HEAD_BYTES + bucket.len() + room);
    place.push(kind);
    place.extend_from_slice(&partition.0.to_be_bytes());
    place.push(bucket.len() as u8);
    place.extend_from_slice(bucket);
    place
}

/// The partition of a record's storage key, and the prefix that says so: all keys with that prefix are of this partition.
pub fn partition_prefix(stored: &[u8]) -> Option<(PartitionId, &[u8])> {
    let start = match *stored {
        [
            KIND_OBJECT | KIND_RETAINED | KIND_CANDIDATE | KIND_JOURNAL | KIND_CHECKPOINT
            | KIND_VOTE,
            ..,
        ] => 1,
        [KIND_HINT, home_bytes, ..] => 2 + usize::from(home_bytes),
        _ => return None,
    };
    let prefix = stored.get(..start + 2)?;
    Some((
        PartitionId(u16::from_be_bytes(*prefix.last_chunk()?)),
        prefix,
    ))
}

/// Where the object of a key is stored.
pub fn object_key(partition: PartitionId, key: &Key) -> Bytes {
    let mut place = place(KIND_OBJECT, partition, key.bucket(), key.bytes().len());
    place.extend_from_slice(key.bytes());
    place.into()
}

/// The storage range of the keys under a head that begin with `prefix` and come after `after`.
pub fn keys_range(head: &[u8], prefix: &[u8], after: &[u8]) -> Range<Bytes> {
    let mut start = head.to_vec();
    if !after.is_empty() && after >= prefix {
        start.extend_from_slice(after);
        start.push(0);
    } else {
        start.extend_from_slice(prefix);
    }
    let mut end = head.to_vec();
    end.extend_from_slice(prefix);
    // The kind in front is below 0xff, so there is always a byte left to count up.
    while end.last() == Some(&0xff) {
        end.pop();
    }
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    start.into()..end.into()
}

/// The order in which the keys of a partition are stored.
pub fn order(key: &Key) -> (usize, &str, &[u8]) {
    let bucket = key.bucket().as_str();
    (bucket.len(), bucket, key.bytes())
}

/// Where the objects of a partition are stored.
pub fn object_range(partition: PartitionId) -> Range<Bytes> {
    let edge = |number: u32| {
        let number = number.to_be_bytes();
        let [.., high, low] = number;
        Bytes::copy_from_slice(&[KIND_OBJECT, high, low])
    };
    let start = u32::from(partition.0);
    edge(start)..edge(start + 1)
}

/// The first partition whose objects are not all stored before this place.
pub fn object_partition_from(place: &[u8]) -> PartitionId {
    let byte = |index: usize| place.get(index).copied().unwrap_or(0);
    PartitionId(match byte(0).cmp(&KIND_OBJECT) {
        Ordering::Less => 0,
        Ordering::Equal => u16::from_be_bytes([byte(1), byte(2)]),
        Ordering::Greater => u16::MAX,
    })
}

/// The key whose object is stored here; none if this is not an object's storage key.
pub fn object_at(place: &Bytes) -> Option<Key> {
    (place.first() == Some(&KIND_OBJECT)).then(|| key_from(place, 3))?
}

/// The bucket and key with which a storage key ends.
fn key_from(place: &Bytes, start: usize) -> Option<Key> {
    let end = start + 1 + usize::from(*place.get(start)?);
    let bucket = BucketName::stored(std::str::from_utf8(place.get(start + 1..end)?).ok()?).ok()?;
    Key::new(bucket, place.slice(end..)).ok()
}

/// Candidates for removal are ordered by partition, class and time.
pub fn candidate_prefix(partition: PartitionId, (class, time): (u8, u64)) -> Vec<u8> {
    [
        &[KIND_CANDIDATE][..],
        &partition.0.to_be_bytes(),
        &[class],
        &time.to_be_bytes(),
    ]
    .concat()
}

pub fn candidate_key(partition: PartitionId, rank: (u8, u64), key: &Key) -> Bytes {
    let bucket = key.bucket().as_str().as_bytes();
    [
        &candidate_prefix(partition, rank)[..],
        &[bucket.len() as u8],
        bucket,
        key.bytes(),
    ]
    .concat()
    .into()
}

pub fn candidate_at(place: &Bytes) -> Option<(PartitionId, (u8, u64), Key)> {
    let [KIND_CANDIDATE, high, low, class, time @ ..] = *place.first_chunk::<12>()? else {
        return None;
    };
    Some((
        PartitionId(u16::from_be_bytes([high, low])),
        (class, u64::from_be_bytes(time)),
        key_from(place, 12)?,
    ))
}

/// Where an entry of a change feed's journal is stored.
pub fn journal_key(partition: PartitionId, bucket: &BucketName, number: u64) -> Bytes {
    let mut place = place(KIND_JOURNAL, partition, bucket, 8);
    place.extend_from_slice(&number.to_be_bytes());
    place.into()
}

pub fn journal_range(
    partition: PartitionId,
    bucket: &BucketName,
    numbers: Range<u64>,
) -> Range<Bytes> {
    journal_key(partition, bucket, numbers.start)..journal_key(partition, bucket, numbers.end)
}

/// All journals of the node.
pub fn journals_range() -> Range<Bytes> {
    Bytes::from_static(&[KIND_JOURNAL])..Bytes::from_static(&[KIND_JOURNAL + 1])
}

/// The journals of all buckets in a partition.
pub fn partition_journals(partition: PartitionId) -> Range<Bytes> {
    let edge = |number: u16| Bytes::from([&[KIND_JOURNAL][..], &number.to_be_bytes()].concat());
    edge(partition.0)..edge(partition.0 + 1)
}

/// Marks a partition whose journals have missed writes. It is an entry of a bucket whose generation none reaches.
pub fn journal_gap_key(partition: PartitionId) -> Bytes {
    let bucket = BucketName::new("gap").expect("a valid name");
    journal_key(partition, &bucket.of(u64::MAX), 0)
}

/// The journal that has an entry here.
pub fn journal_at(place: &Bytes) -> Option<(PartitionId, BucketName)> {
    let [KIND_JOURNAL, high, low, ..] = place[..] else {
        return None;
    };
    let key = key_from(place, 3).filter(|key| key.bytes().len() == 8)?;
    Some((
        PartitionId(u16::from_be_bytes([high, low])),
        key.bucket().clone(),
    ))
}

/// Where a voter keeps the undecided proposal for a key.
pub fn vote_key(partition: PartitionId, key: &Key) -> Bytes {
    let mut place = place(KIND_VOTE, partition, key.bucket(), key.bytes().len());
    place.extend_from_slice(key.bytes());
    place.into()
}

/// Where the shard with this partition keeps the ceiling of its promises.
pub fn ceiling_key(partition: PartitionId) -> Bytes {
    let [high, low] = partition.0.to_be_bytes();
    Bytes::copy_from_slice(&[KIND_VOTE, high, low])
}

/// All proposals and ceilings of the node.
pub fn votes_range() -> Range<Bytes> {
    Bytes::from_static(&[KIND_VOTE])..Bytes::from_static(&[KIND_VOTE + 1])
}

/// The key whose proposal is stored here.
pub fn vote_at(place: &Bytes) -> Option<(PartitionId, Key)> {
    let (partition, _) = partition_prefix(place).filter(|_| place[0] == KIND_VOTE)?;
    Some((partition, key_from(place, 3)?))
}

/// Where the checkpoint of a partition is stored. Its deltas follow it.
pub fn checkpoint_key(partition: PartitionId) -> Bytes {
    let [high, low] = partition.0.to_be_bytes();
    Bytes::copy_from_slice(&[KIND_CHECKPOINT, high, low])
}

pub fn delta_key(partition: PartitionId, slot: u32) -> Bytes {
    [
        &[KIND_CHECKPOINT][..],
        &partition.0.to_be_bytes(),
        &slot.to_be_bytes(),
    ]
    .concat()
    .into()
}

/// Whether a checkpoint or a delta is stored here.
pub fn is_checkpoint_item(stored: &[u8]) -> bool {
    matches!(
        stored,
        [KIND_CHECKPOINT, _, _] | [KIND_CHECKPOINT, _, _, _, _, _, _]
    )
}

/// The partition whose checkpoint depends on the item that is stored here.
pub fn counted_partition(stored: &[u8]) -> Option<PartitionId> {
    match *stored {
        [KIND_OBJECT | KIND_RETAINED, high, low, ..] => {
            Some(PartitionId(u16::from_be_bytes([high, low])))
        }
        _ => None,
    }
}

/// One bucket's part of a range: what is stored there, and where what follows begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketRange {
    pub partition: PartitionId,
    pub bucket: BucketName,
    /// The home node, if the records are hints.
    pub home: Option<NodeId>,
    pub range: Range<Bytes>,
}

/// All kinds of records of keys, each as one range, in the order in which they are stored.
pub fn kinds() -> [Range<Bytes>; 3] {
    [KIND_HINT, KIND_OBJECT, KIND_RETAINED].map(|kind| {
        let edge = |kind| Bytes::copy_from_slice(&[kind]);
        edge(kind)..edge(kind + 1)
    })
}

/// The bucket range that contains a storage key; none if it is not a record's key.
pub fn bucket_range_at(stored: &Bytes) -> Option<BucketRange> {
    let (home, partition, bucket) = match *stored.first()? {
        KIND_HINT => {
            let (home, partition, key) = decode_hint_key(stored).ok()?;
            (Some(home), partition, key.bucket().clone())
        }
        KIND_OBJECT | KIND_RETAINED => {
            let [_, high, low, length, rest @ ..] = stored.as_ref() else {
                return None;
            };
            let bucket = std::str::from_utf8(rest.get(..usize::from(*length))?).ok()?;
            let partition = PartitionId(u16::from_be_bytes([*high, *low]));
            (None, partition, BucketName::stored(bucket).ok()?)
        }
        _ => return None,
    };
    let head = match &home {
        Some(home) => hint_head(home, partition, &bucket),
        None => place(*stored.first()?, partition, &bucket, 0),
    };
    Some(BucketRange {
        range: keys_range(&head, b"", b""),
        partition,
        bucket,
        home,
    })
}

/// The start of the next partition after this bucket range.
pub fn after_partition(bucket_range: &BucketRange) -> Bytes {
    match &bucket_range.home {
        Some(home) => hints_after(home, bucket_range.partition),
        None => {
            let kind = bucket_range
                .range
                .start
                .first()
                .copied()
                .unwrap_or(KIND_OBJECT);
            let next = (u32::from(bucket_range.partition.0) + 1).to_be_bytes();
            let [_, beyond, high, low] = next;
            match beyond {
                0 => Bytes::copy_from_slice(&[kind, high, low]),
                _ => Bytes::copy_from_slice(&[kind + 1]),
            }
        }
    }
}

/// Where a hint for `home` is stored: all for one node together, so that they are found when it is back.
pub fn hint_key(home: &NodeId, partition: PartitionId, key: &Key) -> Bytes {
    let mut place = hint_head(home, partition, key.bucket());
    place.extend_from_slice(key.bytes());
    place.into()
}

fn hint_head(home: &NodeId, partition: PartitionId, bucket: &BucketName) -> Vec<u8> {
    let bucket = bucket.as_str().as_bytes();
    let mut head = hint_prefix(home, partition);
    head.push(bucket.len() as u8);
    head.extend_from_slice(bucket);
    head
}

fn hint_prefix(home: &NodeId, partition: PartitionId) -> Vec<u8> {
    let home = home.as_str().as_bytes();
    let mut place = vec![KIND_HINT, home.len() as u8];
    place.extend_from_slice(home);
    place.extend_from_slice(&partition.0.to_be_bytes());
    place
}

/// All hints for one node in one partition.
pub fn hint_range(home: &NodeId, partition: PartitionId) -> Range<Bytes> {
    hint_prefix(home, partition).into()..hints_after(home, partition)
}

/// Where the hints after those for one node in one partition begin.
pub fn hints_after(home: &NodeId, partition: PartitionId) -> Bytes {
    let mut end = hint_prefix(home, partition);
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            break;
        }
    }
    end.into()
}

/// All hints of the node.
pub fn hints_range() -> Range<Bytes> {
    Bytes::from_static(&[KIND_HINT])..Bytes::from_static(&[KIND_HINT + 1])
}

/// The home, partition and key of the hint stored here.
pub fn decode_hint_key(place: &Bytes) -> Result<(NodeId, PartitionId, Key), DecodeError> {
    let malformed = || DecodeError::Malformed("the place of a hint");
    let mut reader = Reader::new(place.clone());
    reader.format(KIND_HINT)?;
    let name = |bytes: &Bytes| std::str::from_utf8(bytes).unwrap_or_default().to_owned();
    let length = usize::from(reader.byte()?);
    let home = NodeId::new(&name(&reader.raw(length)?)).map_err(|_| malformed())?;
    let partition = PartitionId(u16::from(reader.byte()?) << 8 | u16::from(reader.byte()?));
    let length = usize::from(reader.byte()?);
    let bucket = BucketName::stored(&name(&reader.raw(length)?)).map_err(|_| malformed())?;
    let key = reader.raw(reader.remaining())?;
    let key = Key::new(bucket, key).map_err(|_| malformed())?;
    Ok((home, partition, key))
}

fn retained_prefix(partition: PartitionId, key: &Key) -> Vec<u8> {
    let room = key.bytes().len() + 32;
    let mut place = place(KIND_RETAINED, partition, key.bucket(), room);
    place.extend_from_slice(&(key.bytes().len() as u16).to_be_bytes());
    place.extend_from_slice(key.bytes());
    place
}

/// Where the inputs of the merge that made `dot` are stored.
pub fn retained_key(partition: PartitionId, key: &Key, dot: Dot) -> Bytes {
    let mut place = retained_prefix(partition, key);
    place.extend_from_slice(&dot.actor.incarnation.0.to_be_bytes());
    place.extend_from_slice(&dot.actor.epoch.to_be_bytes());
    place.extend_from_slice(&dot.counter.to_be_bytes());
    place.into()
}

/// The key that has a merge log entry here.
pub fn retained_at(place: &Bytes) -> Option<Key> {
    let end = merge_log_prefix(place)?.len();
    let bucket_end = HEAD_BYTES + usize::from(*place.get(HEAD_BYTES - 1)?);
    let bucket = std::str::from_utf8(place.get(HEAD_BYTES..bucket_end)?).ok()?;
    let bucket = BucketName::stored(bucket).ok()?;
    Key::new(bucket, place.slice(bucket_end + 2..end)).ok()
}

/// All merge logs of the node.
pub fn retained_of_all() -> Range<Bytes> {
    Bytes::from_static(&[KIND_RETAINED])..Bytes::from_static(&[KIND_RETAINED + 1])
}

/// The merge log range of a bucket in a partition.
pub fn retained_of_bucket(partition: PartitionId, bucket: &BucketName) -> Range<Bytes> {
    let head = place(KIND_RETAINED, partition, bucket, 0);
    keys_range(&head, b"", b"")
}

/// The merge log range of a key.
pub fn retained_range(partition: PartitionId, key: &Key) -> Range<Bytes> {
    let start = retained_prefix(partition, key);
    let mut end = start.clone();
    end.extend_from_slice(&[0xff; DOT_BYTES + 1]);
    start.into()..end.into()
}

/// Where the merge log begins that this storage key lies in; none if it lies in none.
pub fn merge_log_prefix(stored: &[u8]) -> Option<&[u8]> {
    let [KIND_RETAINED, _, _, bucket_bytes, ..] = *stored else {
        return None;
    };
    let at = HEAD_BYTES + usize::from(bucket_bytes);
    let key_bytes = u16::from_be_bytes(*stored.get(at..)?.first_chunk()?);
    stored.get(..at + 2 + usize::from(key_bytes))
}

/// Whether this is the `retained_range` of a key.
pub fn is_merge_log(range: &Range<Bytes>) -> bool {
    merge_log_prefix(&range.end).is_some_and(|prefix| range.start == prefix)
}

/// The first storage key after this one.
pub fn behind(place: &[u8]) -> Bytes {
    [place, &[0]].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key(bytes: Vec<u8>) -> Key {
        let bucket = BucketName::new("b").expect("a good name");
        Key::new(bucket, bytes.into()).expect("a good key")
    }

    proptest! {
        #[test]
        fn a_hint_is_found_in_its_range_and_says_what_it_is(
            home in "[a-z]{1,5}",
            partition: u16,
            bytes in proptest::collection::vec(any::<u8>(), 1..20),
        ) {
            let home = NodeId::new(&home).expect("a good name");
            let (partition, key) = (PartitionId(partition), key(bytes));
            let place = hint_key(&home, partition, &key);
            prop_assert!(hint_range(&home, partition).contains(&place));
            prop_assert!(hints_range().contains(&place));
            let next = PartitionId(partition.0.wrapping_add(1));
            prop_assert!(!hint_range(&home, next).contains(&place));
            prop_assert_eq!(decode_hint_key(&place), Ok((home, partition, key)));
        }

        #[test]
        fn every_kind_of_record_names_its_partition(home in "[a-z]{1,5}", partition: u16) {
            let home = NodeId::new(&home).expect("a good name");
            let (partition, key) = (PartitionId(partition), key(vec![7]));
            for stored in [
                object_key(partition, &key),
                hint_key(&home, partition, &key),
                retained_range(partition, &key).start,
            ] {
                let (found, prefix) = partition_prefix(&stored).expect("a record's key");
                prop_assert_eq!(found, partition);
                prop_assert_eq!(partition_prefix(prefix), Some((partition, prefix)));
                prop_assert_eq!(partition_prefix(&prefix[..prefix.len() - 1]), None);
            }
        }
    }

    #[test]
    fn what_is_no_place_of_a_hint_is_refused() {
        for bytes in [
            &b""[..],
            b"o",
            b"h",
            b"h\x01A\0\0\x01bk",
            b"h\x01a\0\0\x01b",
            b"h\xffa",
        ] {
            assert!(
                decode_hint_key(&Bytes::from_static(bytes)).is_err(),
                "{bytes:?}"
            );
        }
    }

    fn is_listed(key: &[u8], prefix: &[u8], after: &[u8]) -> bool {
        let bucket = BucketName::new("carts").expect("a good name");
        let partition = PartitionId(7);
        let key = Key::new(bucket.clone(), Bytes::copy_from_slice(key)).expect("a good key");
        let home = NodeId::new("a").expect("a good name");
        let listed = [ReplicaRole::Home, ReplicaRole::Hint(home)].map(|place| {
            let head = place.head(partition, &bucket);
            let stored = place.storage_key(partition, &key);
            assert_eq!(stored.slice(head.len()..), *key.bytes());
            keys_range(&head, prefix, after).contains(&stored)
        });
        assert_eq!(listed[0], listed[1], "copies and hints are listed alike");
        listed[0]
    }

    #[test]
    fn a_range_holds_what_begins_with_the_prefix_and_comes_after_the_cursor() {
        let keys: [&[u8]; 7] = [
            b"a",
            b"a\0",
            b"ab",
            b"ab\xff",
            b"ab\xff\xff",
            b"ac",
            b"\xff",
        ];
        let cursors: [&[u8]; 5] = [b"", b"a", b"ab", b"b", b"\xff\xff"];
        let prefixes: [&[u8]; 5] = [b"", b"a", b"ab", b"ab\xff", b"\xff"];
        for key in keys {
            for after in cursors {
                for prefix in prefixes {
                    let wanted = key.starts_with(prefix) && key > after;
                    assert_eq!(
                        is_listed(key, prefix, after),
                        wanted,
                        "{key:?} {prefix:?} {after:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_range_ends_with_its_bucket_and_its_partition() {
        let [carts, cart, other] =
            ["carts", "cart", "dolls"].map(|name| BucketName::new(name).expect("a good name"));
        let range = keys_range(&ReplicaRole::Home.head(PartitionId(7), &carts), b"", b"");
        for (bucket, partition) in [(&cart, 7), (&other, 7), (&carts, 6), (&carts, 8)] {
            let key = Key::new(bucket.clone(), Bytes::from_static(b"s")).expect("a good key");
            assert!(!range.contains(&object_key(PartitionId(partition), &key)));
        }
    }
}
