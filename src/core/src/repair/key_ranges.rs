//! The sums of a partition's records by key range: where in the partition two hash trees differ (Dynamo 4.7).
//!
//! The leaves of a tree say how many keys differ, but a leaf's keys lie all over the partition. A range is one slice of the build,
//! so the ranges grow in number with the data, and each is contiguous on disk. Two nodes need not have the same ranges: the sum
//! up to any key is that of whole ranges, and of a few records that the caller reads. See `docs/design.md#anti-entropy`.
//!
//! Invariant: a range's sum is that of the records between its ends, whatever the order of the writes.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::TREE_RANGES_MIN;
use crate::names::Key;
use crate::replica::layout::order;
use crate::ring::replicas::Replicas;
use std::collections::BTreeMap;

/// The keys after `after` and up to `upto`, in the order of the storage; `None` is that end of the partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeySpan {
    pub after: Option<Key>,
    pub upto: Option<Key>,
}

/// The ranges of one partition. One that was a single slice has none.
#[derive(Debug, Clone, Default)]
pub struct KeyRanges {
    /// The last key of each range but the last, ascending.
    ends: Vec<Key>,
    /// By number of copies, the sum of each range; those that are missing at the end are 0.
    sums: BTreeMap<Replicas, Vec<u128>>,
}

impl KeyRanges {
    /// Ends a range. No record of it, and none after it, may have been counted yet.
    pub fn end_at(&mut self, key: Key) {
        self.ends.push(key);
    }

    /// A record went from one fingerprint to another; 0 is no record.
    pub fn replace(&mut self, n: Replicas, key: &Key, before: u128, after: u128) {
        if self.ends.is_empty() {
            return;
        }
        let place = self.ends_before(key);
        let sums = self.sums.entry(n).or_default();
        sums.resize(sums.len().max(place + 1), 0);
        sums[place] = sums[place].wrapping_sub(before).wrapping_add(after);
    }

    /// The sum of the ranges that lie wholly at or before `upto`, and the key after which the rest begins.
    pub fn whole_upto(&self, n: Replicas, upto: Option<&Key>) -> Option<(u128, Option<&Key>)> {
        if self.ends.is_empty() {
            return None;
        }
        let count = upto.map_or(self.ends.len() + 1, |upto| self.ends_upto(upto));
        let sums = self.sums.get(&n).into_iter().flatten().take(count);
        let last = count.checked_sub(1).and_then(|last| self.ends.get(last));
        Some((sums.fold(0, |all, sum| all.wrapping_add(*sum)), last))
    }

    /// The end of a range that halves a span; none if the span lies within one range.
    pub fn middle(&self, span: &KeySpan) -> Option<&Key> {
        let first = span.after.as_ref().map_or(0, |key| self.ends_upto(key));
        let upto = span.upto.as_ref();
        let behind = upto.map_or(self.ends.len(), |key| self.ends_before(key));
        let inside = self.ends.get(first..behind)?;
        inside.get(inside.len() / 2)
    }

    /// Whether searching for so many keys reads less than listing the partition: a step of a search reads about two slices.
    pub fn is_worth_searching(&self, differences: usize) -> bool {
        let ranges = self.ends.len() + 1;
        ranges >= TREE_RANGES_MIN && 2 * differences * ranges.ilog2() as usize <= ranges
    }

    pub fn write(&self, writer: &mut Writer) {
        writer.list(self.ends.iter(), Writer::key);
        writer.list(self.sums.iter(), |writer, (n, sums)| {
            n.write(writer);
            writer.list(sums.iter().copied(), Writer::hash);
        });
    }

    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            ends: reader.list(Reader::key)?,
            sums: reader
                .list(|reader| Ok((Replicas::read(reader)?, reader.list(Reader::hash)?)))?,
        })
    }

    fn ends_before(&self, key: &Key) -> usize {
        self.ends.partition_point(|end| order(end) < order(key))
    }

    fn ends_upto(&self, key: &Key) -> usize {
        self.ends.partition_point(|end| order(end) <= order(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;
    use proptest::prelude::*;

    fn key(number: u8) -> Key {
        let bucket = BucketName::new("notes").expect("a good name");
        Key::new(bucket, vec![number].into()).expect("a good key")
    }

    fn ranges(ends: &std::collections::BTreeSet<u8>) -> KeyRanges {
        let mut ranges = KeyRanges::default();
        ends.iter().for_each(|end| ranges.end_at(key(*end)));
        ranges
    }

    proptest! {
        #[test]
        fn whole_ranges_and_the_rest_make_up_any_prefix(
            ends in proptest::collection::btree_set(0..40u8, 1..8),
            writes in proptest::collection::vec((0..40u8, 2..4u8, any::<u128>()), 0..80),
            upto in proptest::option::of(0..40u8),
        ) {
            let (mut ranges, mut held) = (ranges(&ends), BTreeMap::new());
            for (number, n, after) in writes {
                let before = held.insert((number, n), after).unwrap_or(0);
                ranges.replace(n.into(), &key(number), before, after);
            }
            let (sum, rest) = ranges.whole_upto(3.into(), upto.map(key).as_ref()).expect("it has ranges");
            let last = upto.map_or(Some(u8::MAX), |upto| ends.range(..=upto).next_back().copied());
            let counted = held.iter().filter(|((number, n), _)| *n == 3 && Some(*number) <= last);
            prop_assert_eq!(sum, counted.fold(0, |all: u128, (_, one)| all.wrapping_add(*one)));
            prop_assert_eq!(rest.cloned(), upto.and(last).map(key));
        }

        #[test]
        fn the_middle_lies_strictly_inside_any_span_that_holds_an_end(
            ends in proptest::collection::btree_set(0..40u8, 0..8),
            after in proptest::option::of(0..40u8),
            upto in proptest::option::of(0..40u8),
        ) {
            let span = KeySpan { after: after.map(key), upto: upto.map(key) };
            let is_inside = |end: u8| Some(end) > after && upto.is_none_or(|upto| end < upto);
            match ranges(&ends).middle(&span) {
                Some(middle) => prop_assert!(is_inside(middle.bytes()[0])),
                None => prop_assert!(!ends.iter().any(|end| is_inside(*end))),
            }
        }
    }
}
