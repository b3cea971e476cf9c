//! The keys that a scan has yet to read: two bounds, and the order in which it goes between them.
//!
//! Knows nothing of buckets or partitions.
//!
//! Invariant: a span only ever shrinks.

use super::storage::KeyOrder;
use crate::collection::Separator;
use crate::names::RECEIPT_PREFIX;
use bytes::Bytes;
use std::ops::Range;

/// The keys from `start` up to, but not including, `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanSpan {
    pub start: Bytes,
    /// None: there is no upper bound.
    pub end: Option<Bytes>,
    pub order: KeyOrder,
}

impl ScanSpan {
    /// The keys that begin with `prefix` and lie between the bounds. An empty bound is none.
    pub fn new(prefix: &Bytes, start: &Bytes, end: &Bytes, order: KeyOrder) -> Self {
        let end = (!end.is_empty()).then(|| end.clone());
        Self {
            start: prefix.max(start).clone(),
            end: end.into_iter().chain(prefix_end(prefix)).min(),
            order,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.start[..] <= *key && self.end.as_ref().is_none_or(|end| *key < end[..])
    }

    /// Keeps the keys that are read after this one.
    pub fn skip_through(&mut self, key: &Bytes) {
        self.cut(key, self.order == KeyOrder::Ascending);
    }

    /// Keeps the keys that are read before this one.
    pub fn stop_before(&mut self, key: &Bytes) {
        self.cut(key, self.order == KeyOrder::Descending);
    }

    fn cut(&mut self, key: &Bytes, keeps_greater: bool) {
        if keeps_greater {
            if *key >= self.start {
                self.start = [&key[..], &[0]].concat().into();
            }
        } else if self.end.as_ref().is_none_or(|end| key < end) {
            self.end = Some(key.clone());
        }
    }

    /// The prefix of the one collection in which all its keys lie, if there is one.
    pub fn collection(&self, separator: Separator) -> Option<Bytes> {
        let prefix = separator.collection_prefix(&self.start)?;
        let is_inside = *self.end.as_ref()? <= prefix_end(prefix)?;
        is_inside.then(|| self.start.slice(..prefix.len()))
    }

    /// Where its keys are stored, behind the head of a bucket in a partition.
    pub fn storage_range(&self, head: &[u8]) -> Range<Bytes> {
        let behind_head = |key: &Bytes| Bytes::from([head, &key[..]].concat());
        let end = match &self.end {
            Some(end) => behind_head(end),
            None => prefix_end(head).unwrap_or_default(), // A head begins with a letter.
        };
        behind_head(&self.start)..end
    }
}

/// A key that is read after all receipts, and before any other key that follows them. It lets a reader pass over them in one step.
pub fn past_receipts(order: KeyOrder) -> Bytes {
    match order {
        KeyOrder::Ascending => [RECEIPT_PREFIX, &[0xff; 32]].concat().into(),
        KeyOrder::Descending => RECEIPT_PREFIX.into(),
    }
}

/// The least byte string that is greater than all with this prefix; none if the prefix has only `0xff` bytes.
fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte < 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn bytes() -> impl Strategy<Value = Bytes> {
        let byte = proptest::sample::select(vec![0, b'/', b'0', b'a', 0xff]);
        proptest::collection::vec(byte, 0..4).prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn a_span_holds_the_keys_with_the_prefix_between_the_bounds_and_after_the_cursor(
            (prefix, start, end, cursor, key) in (bytes(), bytes(), bytes(), bytes(), bytes()),
            is_ascending: bool,
        ) {
            let order = if is_ascending { KeyOrder::Ascending } else { KeyOrder::Descending };
            let mut span = ScanSpan::new(&prefix, &start, &end, order);
            let is_inside = key.starts_with(&prefix) && key >= start && (end.is_empty() || key < end);
            prop_assert_eq!(span.contains(&key), is_inside);
            let stored = Bytes::from([&b"o\xff"[..], &key[..]].concat());
            prop_assert_eq!(span.storage_range(b"o\xff").contains(&stored), is_inside);

            let separator = Separator::new("/").expect("a good separator");
            if let Some(collection) = span.collection(separator).filter(|_| is_inside) {
                prop_assert_eq!(separator.placed_part(&key), separator.placed_part(&collection));
            }

            span.skip_through(&cursor);
            prop_assert_eq!(span.contains(&key), is_inside && order.compare(&cursor, &key).is_lt());
        }
    }

    #[test]
    fn a_prefix_or_two_bounds_name_a_collection() {
        let separator = Separator::new("/").expect("a good separator");
        for (prefix, start, end, collection) in [
            ("anna/", "", "", Some("anna/")),
            ("anna/2024/", "", "", Some("anna/")),
            ("", "anna/1", "anna/9", Some("anna/")),
            ("anna", "", "", None),
            ("", "anna/1", "", None),
            ("", "anna/1", "ben/1", None),
        ] {
            let order = KeyOrder::Descending;
            let span = ScanSpan::new(&prefix.into(), &start.into(), &end.into(), order);
            assert_eq!(span.collection(separator), collection.map(Bytes::from));
        }
    }
}
