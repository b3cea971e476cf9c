//! The sums of a partition's records by key range: where in the partition two hash trees differ (Dynamo 4.7).
//!
//! The leaves of a tree say how many keys differ, but a leaf's keys lie all over the partition. A range is one slice of the build,
//! and is contiguous on disk. One that has grown is split; at the limit of their number, the smallest neighbours are joined.
//! Two nodes need not have the same ranges: the sum up to any key is that of whole ranges, and of a few records that the caller
//! reads. See `docs/design.md#anti-entropy`.
//!
//! Invariant: a range's sum is that of the records between its ends, whatever the order of the writes.

use super::hash_tree::Tree;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{SLICE_ITEMS_MAX, TREE_RANGE_SLICES_MAX, TREE_RANGES_MAX, TREE_RANGES_MIN};
use crate::names::Key;
use crate::replica::layout::order;
use crate::replica::listing::Slice;
use crate::ring::replicas::Replicas;
use std::collections::BTreeMap;

/// The keys after `after` and up to `upto`, in the order of the storage; `None` is that end of the partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeySpan {
    pub after: Option<Key>,
    pub upto: Option<Key>,
}

/// The ranges of one partition. One that was a single slice has a single range, which is not searched.
#[derive(Debug, Clone)]
pub struct KeyRanges {
    /// The last key of each range but the last, ascending.
    ends: Vec<Key>,
    /// By number of copies, the sum of each range.
    sums: BTreeMap<Replicas, Vec<u128>>,
    /// The records in each range. They are not saved, so after a restart they are estimates.
    records: Vec<u32>,
}

impl Default for KeyRanges {
    fn default() -> Self {
        Self {
            ends: Vec::new(),
            sums: BTreeMap::new(),
            records: vec![0],
        }
    }
}

impl KeyRanges {
    /// Ends the last range. No record after the key may have been counted yet.
    pub fn end_at(&mut self, key: Key) {
        self.ends.push(key);
        self.insert_empty(self.ends.len());
        self.join_if_too_many();
    }

    /// A record went from one fingerprint to another; 0 is no record.
    pub fn replace(&mut self, n: Replicas, key: &Key, before: u128, after: u128) {
        self.replace_in(self.ends_before(key), n, before, after);
    }

    /// The first range that should be split, in a partition that is large enough to be searched.
    pub fn overgrown(&self) -> Option<KeySpan> {
        if self.total() <= TREE_RANGES_MIN * SLICE_ITEMS_MAX {
            return None;
        }
        let limit = self.range_slices() * SLICE_ITEMS_MAX;
        let index = self
            .records
            .iter()
            .position(|count| *count as usize > limit)?;
        Some(KeySpan {
            after: self.ends[..index].last().cloned(),
            upto: self.ends.get(index).cloned(),
        })
    }

    /// Makes the first slice of an `overgrown` range a range of its own.
    pub fn split(
        &mut self,
        range: &KeySpan,
        slice: &Slice,
        n_of: impl Fn(&Key) -> Option<Replicas>,
    ) {
        let index = range.after.as_ref().map_or(0, |key| self.ends_upto(key));
        let end = slice.continues_after();
        let Some(end) = end.filter(|end| Some(*end) != range.upto.as_ref()) else {
            self.records[index] = slice.items.len() as u32; // The estimate was too high.
            return;
        };
        self.ends.insert(index, end.clone());
        self.insert_empty(index);
        for (key, number) in &slice.items {
            if let Some(n) = n_of(key) {
                self.replace_in(index + 1, n, *number, 0);
                self.replace_in(index, n, 0, *number);
            }
        }
        self.join_if_too_many();
    }

    /// How many keys of a slice end a range.
    pub fn ends_in(&self, slice: &Slice) -> usize {
        let is_end = |key: &Key| self.ends.get(self.ends_before(key)) == Some(key);
        slice.items.iter().filter(|(key, _)| is_end(key)).count()
    }

    /// Whether these ranges name a deleted key, or are much coarser than those of a scan that met `ends_found` of their ends.
    pub fn is_outdated(&self, fresh: &Self, ends_found: usize) -> bool {
        ends_found != self.ends.len() || fresh.ends.len() > TREE_RANGES_MIN + 2 * self.ends.len()
    }

    /// The slices that are worth reading to find the sum of a part of a range.
    pub fn slices_max(&self) -> usize {
        self.range_slices().min(TREE_RANGE_SLICES_MAX)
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

    /// Whether searching for so many keys reads less than listing the partition: a step of a search reads about two ranges.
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

    /// Reads the ranges that belong to these trees.
    pub fn read(
        reader: &mut Reader,
        trees: &BTreeMap<Replicas, Tree>,
    ) -> Result<Self, DecodeError> {
        let ends: Vec<Key> = reader.list(Reader::key)?;
        let mut sums: BTreeMap<Replicas, Vec<u128>> =
            reader.list(|reader| Ok((Replicas::read(reader)?, reader.list(Reader::hash)?)))?;
        // A stored summary may leave out the sums of a single range, and zeros at the end.
        if ends.is_empty() {
            for (n, tree) in trees {
                let sum = tree.leaves().iter().copied().fold(0, u128::wrapping_add);
                sums.insert(*n, vec![sum]);
            }
        }
        let count = ends.len() + 1;
        sums.values_mut().for_each(|sums| sums.resize(count, 0));
        let total = trees
            .values()
            .map(Tree::records)
            .fold(0, u64::saturating_add);
        let each = u32::try_from(total / count as u64).unwrap_or(u32::MAX);
        Ok(Self {
            ends,
            sums,
            records: vec![each; count],
        })
    }

    fn total(&self) -> usize {
        self.records.iter().map(|count| *count as usize).sum()
    }

    /// How long a range may grow: twice the average at the limit of their number, so that a join never calls for a split.
    fn range_slices(&self) -> usize {
        2 * self
            .total()
            .div_ceil(TREE_RANGES_MAX * SLICE_ITEMS_MAX)
            .max(1)
    }

    fn replace_in(&mut self, index: usize, n: Replicas, before: u128, after: u128) {
        let count = self.records.len();
        let sums = self.sums.entry(n).or_insert_with(|| vec![0; count]);
        sums[index] = sums[index].wrapping_sub(before).wrapping_add(after);
        self.records[index] = self.records[index]
            .saturating_add(u32::from(after != 0))
            .saturating_sub(u32::from(before != 0));
    }

    fn insert_empty(&mut self, index: usize) {
        self.records.insert(index, 0);
        self.sums
            .values_mut()
            .for_each(|sums| sums.insert(index, 0));
    }

    /// Leaves the last range alone, which a build has yet to fill.
    fn join_if_too_many(&mut self) {
        if self.records.len() <= TREE_RANGES_MAX {
            return;
        }
        let pairs = self.records[..self.ends.len()].windows(2);
        let sizes = pairs.map(|pair| pair[0].saturating_add(pair[1]));
        let Some((index, size)) = sizes.enumerate().min_by_key(|(_, size)| *size) else {
            return;
        };
        self.ends.remove(index);
        self.records.remove(index);
        self.records[index] = size;
        for sums in self.sums.values_mut() {
            let first = sums.remove(index);
            sums[index] = sums[index].wrapping_add(first);
        }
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

    #[test]
    fn splits_and_joins_keep_every_sum_and_the_limit() {
        let bucket = BucketName::new("notes").unwrap();
        let key = |number: usize| Key::new(bucket.clone(), format!("{number:05}").into()).unwrap();
        let all = Vec::from_iter((0..TREE_RANGES_MAX + 2_000).map(|number| (key(number), 1u128)));
        let count_upto = |upto: &Key| all.partition_point(|(key, _)| order(key) <= order(upto));
        let n = Replicas::from(3);
        let mut ranges = KeyRanges::default();
        for (index, (key, number)) in all.iter().enumerate() {
            ranges.replace(n, key, 0, *number);
            if index < TREE_RANGES_MAX + 100 {
                ranges.end_at(key.clone());
            }
        }
        // The last range has 1,900 records.
        for _ in 0..6 {
            let range = ranges.overgrown().unwrap();
            let first = count_upto(range.after.as_ref().unwrap());
            let slice = Slice {
                items: all[first..][..SLICE_ITEMS_MAX].to_vec(),
                is_last: false,
            };
            ranges.split(&range, &slice, |_| Some(n));
        }
        assert_eq!(ranges.overgrown(), None);
        assert_eq!(ranges.ends.len() + 1, TREE_RANGES_MAX);
        let mut sum = 0;
        for (end, part) in ranges.ends.iter().zip(&ranges.sums[&n]) {
            sum += *part;
            assert_eq!(sum, count_upto(end) as u128);
        }
        assert_eq!(ranges.whole_upto(n, None), Some((all.len() as u128, None)));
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
