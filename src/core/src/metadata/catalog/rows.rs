//! The rows of a catalog with their bytes.
//!
//! A row is encoded when it is written, once: to store, send or hash a catalog of thousands of rows costs no more than to copy
//! them, and two catalogs share the rows that are the same in both.
//!
//! Invariant: the bytes of a row are those of its subject and its content.

use super::remembered::Remembered;
use crate::codec::Writer;
use crate::metadata::row::{Fact, Row, Subject};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The groups into which rows fall. Two are named below; the other rows are spread over the rest.
pub const GROUPS: usize = 32;
/// Holds only the membership change.
pub const CHANGE_GROUP: usize = 0;
/// Holds all progress rows.
pub const PROGRESS_GROUP: usize = 1;

/// Rows by their subjects.
#[derive(Debug, Clone, Default)]
pub(super) struct Rows {
    rows: BTreeMap<Subject, Arc<EncodedRow>>,
    /// The total of all rows.
    bytes: usize,
    /// For each group, the XOR of its fingerprints.
    group_hashes: [u64; GROUPS],
    /// Rows that only a later release understands.
    unknown: usize,
    remembered: [usize; Remembered::ALL.len()],
    /// The part of `bytes` that is about nodes, disks and removed buckets.
    history_bytes: usize,
}

#[derive(Debug)]
struct EncodedRow {
    row: Row,
    bytes: Bytes,
    /// Where in them the subject is.
    subject: Range<usize>,
    group: usize,
    /// The hash of the bytes.
    fingerprint: u64,
    short_form: Option<Bytes>,
    kind: Option<Remembered>,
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
            group: match subject {
                Subject::Change => CHANGE_GROUP,
                Subject::Progress(_) => PROGRESS_GROUP,
                _ => 2 + (xxh3_64(&name) % (GROUPS as u64 - 2)) as usize,
            },
            fingerprint: xxh3_64(&bytes),
            short_form: short_form(subject, &row),
            kind: match subject {
                Subject::Node(_) => Some(Remembered::NodeNames),
                Subject::Bucket(_) => Some(Remembered::BucketNames),
                Subject::Departure(..) => Some(Remembered::DepartedDisks),
                _ => None,
            },
            row,
            bytes,
            subject: start..start + name.len(),
        }
    }

    fn history_bytes(&self) -> usize {
        match self.row.fact {
            Fact::Node(_)
            | Fact::Departure(_)
            | Fact::Removed { .. }
            | Fact::Refill(_)
            | Fact::Progress(_) => self.bytes.len(),
            _ => 0,
        }
    }

    fn subject(&self) -> &[u8] {
        &self.bytes[self.subject.clone()]
    }
}

/// What `Catalog::progress_row` rebuilds a progress row from; none if the row says more than that.
fn short_form(subject: &Subject, row: &Row) -> Option<Bytes> {
    let (Subject::Progress(node), Fact::Progress(progress)) = (subject, &row.fact) else {
        return None;
    };
    if row.edit.by != *node || !row.more.is_empty() || !progress.past.is_empty() {
        return None;
    }
    let mut writer = Writer::default();
    writer.number(row.edit.count);
    progress.copied.encode_sparse(&mut writer);
    progress.released.encode_sparse(&mut writer);
    Some(writer.finish())
}

impl PartialEq for Rows {
    fn eq(&self, other: &Self) -> bool {
        let is_same = |(a, b): (&Arc<EncodedRow>, &Arc<EncodedRow>)| {
            Arc::ptr_eq(a, b) || a.bytes == b.bytes // With the subject.
        };
        self.group_hashes == other.group_hashes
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

    /// The rows whose subjects sort after this one.
    pub(super) fn after(&self, subject: Subject) -> impl Iterator<Item = (&Subject, &Row)> {
        self.rows
            .range((Bound::Excluded(subject), Bound::Unbounded))
            .map(|(subject, encoded)| (subject, &encoded.row))
    }

    pub(super) fn buckets(&self) -> impl Iterator<Item = (&Subject, &Row)> {
        self.iter()
            .take_while(|(subject, _)| matches!(subject, Subject::Bucket(_)))
    }

    /// The progress rows, with their short forms.
    pub(super) fn progress(&self) -> impl Iterator<Item = (&Subject, &Row, Option<&Bytes>)> {
        self.rows
            .range((
                Bound::Excluded(Subject::Change),
                Bound::Excluded(Subject::Policy),
            ))
            .map(|(subject, encoded)| (subject, &encoded.row, encoded.short_form.as_ref()))
    }

    pub(super) fn remembered(&self, kind: Remembered) -> usize {
        self.remembered[kind as usize]
    }

    pub(super) fn history_bytes(&self) -> usize {
        self.history_bytes
    }

    pub(super) fn within(
        &self,
        subjects: std::ops::RangeInclusive<Subject>,
    ) -> impl Iterator<Item = (&Subject, &Row)> {
        self.rows
            .range(subjects)
            .map(|(subject, encoded)| (subject, &encoded.row))
    }

    pub(super) fn unknown(&self) -> usize {
        self.unknown
    }

    pub(super) fn group_hash(&self, group: usize) -> u64 {
        self.group_hashes[group]
    }

    pub(super) fn fingerprints(&self) -> impl Iterator<Item = (&Subject, usize, u64)> {
        self.rows
            .iter()
            .map(|(subject, encoded)| (subject, encoded.group, encoded.fingerprint))
    }

    pub(super) fn insert(&mut self, subject: Subject, row: Row) {
        let encoded = Arc::new(EncodedRow::new(&subject, row));
        self.put(subject, encoded);
    }

    pub(super) fn remove(&mut self, subject: &Subject) {
        if let Some(encoded) = self.rows.remove(subject) {
            self.subtract(&encoded);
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
        self.history_bytes += encoded.history_bytes();
        if let Some(kind) = encoded.kind {
            self.remembered[kind as usize] += 1;
        }
        self.group_hashes[encoded.group] ^= encoded.fingerprint;
        self.unknown += usize::from(matches!(encoded.row.fact, Fact::Unknown(_)));
        if let Some(before) = self.rows.insert(subject, encoded) {
            self.subtract(&before);
        }
    }

    fn subtract(&mut self, encoded: &EncodedRow) {
        self.bytes -= encoded.bytes.len();
        self.history_bytes -= encoded.history_bytes();
        if let Some(kind) = encoded.kind {
            self.remembered[kind as usize] -= 1;
        }
        self.group_hashes[encoded.group] ^= encoded.fingerprint;
        self.unknown -= usize::from(matches!(encoded.row.fact, Fact::Unknown(_)));
    }

    /// Some of these rows.
    pub(super) fn only<'a>(&self, subjects: impl Iterator<Item = &'a Subject>) -> Self {
        let mut some = Self::default();
        subjects.for_each(|subject| some.share(subject, self));
        some
    }

    /// The rows written since an earlier state. Pruned rows are not reported: every merge prunes them again.
    pub(super) fn written_since(&self, before: &Self) -> Self {
        let mut written = Self::default();
        let mut earlier = before.rows.iter().peekable();
        for (subject, encoded) in &self.rows {
            let mut is_kept = false;
            while !is_kept
                && let Some((_, known)) = earlier
                    .next_if(|(other, known)| Arc::ptr_eq(known, encoded) || *other <= subject)
            {
                is_kept = Arc::ptr_eq(known, encoded);
            }
            if !is_kept {
                written.put(subject.clone(), Arc::clone(encoded));
            }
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
