//! The rows of a catalog with their bytes.
//!
//! A row is encoded when it is written, once: to store, send or hash a catalog of thousands of rows costs no more than to copy
//! them, and two catalogs share the rows that are the same in both.
//!
//! Invariant: the bytes of a row are those of its subject and its content.

use crate::codec::Writer;
use crate::metadata::row::{Row, Subject};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Rows by their subjects.
#[derive(Debug, Clone, Default)]
pub(super) struct Rows {
    rows: BTreeMap<Subject, Arc<EncodedRow>>,
    /// The total of all rows.
    bytes: usize,
}

#[derive(Debug)]
struct EncodedRow {
    row: Row,
    bytes: Bytes,
    /// Where in them the subject is.
    subject: Range<usize>,
}

impl EncodedRow {
    fn new(subject: &Subject, row: Row) -> Self {
        let name = subject.to_bytes();
        let mut writer = Writer::default();
        writer.bytes(&name);
        row.encode(&mut writer);
        let bytes = writer.finish();
        let mut length = Writer::default();
        length.number(name.len() as u64);
        let start = length.finish().len();
        Self {
            row,
            bytes,
            subject: start..start + name.len(),
        }
    }

    fn subject(&self) -> &[u8] {
        &self.bytes[self.subject.clone()]
    }
}

impl PartialEq for Rows {
    fn eq(&self, other: &Self) -> bool {
        let is_same = |(a, b): (&Arc<EncodedRow>, &Arc<EncodedRow>)| {
            Arc::ptr_eq(a, b) || a.bytes == b.bytes // With the subject.
        };
        self.bytes == other.bytes
            && self.rows.len() == other.rows.len()
            && self.rows.values().zip(other.rows.values()).all(is_same)
    }
}

impl Eq for Rows {}

impl Rows {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The encoded size of all rows.
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, subject: &Subject) -> Option<&Row> {
        self.rows.get(subject).map(|encoded| &encoded.row)
    }

    pub(super) fn contains_key(&self, subject: &Subject) -> bool {
        self.rows.contains_key(subject)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Subject, &Row)> {
        let rows = self.rows.iter();
        rows.map(|(subject, encoded)| (subject, &encoded.row))
    }

    pub(super) fn insert(&mut self, subject: Subject, row: Row) {
        let encoded = Arc::new(EncodedRow::new(&subject, row));
        self.put(subject, encoded);
    }

    pub(super) fn remove(&mut self, subject: &Subject) {
        if let Some(encoded) = self.rows.remove(subject) {
            self.bytes -= encoded.bytes.len();
        }
    }

    /// The encoded size of all rows with this one.
    pub(super) fn size_with(&self, subject: &Subject, row: &Row) -> usize {
        let before = self.rows.get(subject);
        let before = before.map_or(0, |encoded| encoded.bytes.len());
        self.bytes - before + EncodedRow::new(subject, row.clone()).bytes.len()
    }

    /// Takes over a row of others as it is.
    pub(super) fn share(&mut self, subject: &Subject, others: &Self) {
        if let Some(encoded) = others.rows.get(subject) {
            self.put(subject.clone(), Arc::clone(encoded));
        }
    }

    fn put(&mut self, subject: Subject, encoded: Arc<EncodedRow>) {
        self.bytes += encoded.bytes.len();
        if let Some(before) = self.rows.insert(subject, encoded) {
            self.bytes -= before.bytes.len();
        }
    }

    /// Some of these rows.
    pub(super) fn only<'a>(&self, subjects: impl Iterator<Item = &'a Subject>) -> Self {
        let mut some = Self::default();
        subjects.for_each(|subject| some.share(subject, self));
        some
    }

    /// The rows written since an earlier state. Pruned rows are not reported: every merge prunes them again.
    pub(super) fn written_since(&self, before: &Self) -> Self {
        let is_written = |(subject, encoded): &(&Subject, &Arc<EncodedRow>)| {
            let before = before.rows.get(subject);
            before.is_none_or(|before| !Arc::ptr_eq(before, encoded))
        };
        let mut written = Self::default();
        for (subject, encoded) in self.rows.iter().filter(is_written) {
            written.put(subject.clone(), Arc::clone(encoded));
        }
        written
    }

    /// The bytes of all rows, in the order of the subjects' bytes: it is the same for a release that does not know all subjects.
    pub(super) fn encoded(&self) -> impl Iterator<Item = &Bytes> {
        let mut rows: Vec<&Arc<EncodedRow>> = self.rows.values().collect();
        rows.sort_by(|a, b| a.subject().cmp(b.subject())); // Nearly in order.
        rows.into_iter().map(|encoded| &encoded.bytes)
    }
}
