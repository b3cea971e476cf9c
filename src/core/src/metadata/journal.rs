//! The disk layout of a catalog: a full copy, and the rows written since.
//!
//! A small catalog is written as a whole with each edit. For a large one only the rows that have changed are written, until they
//! are as large as the full copy; so what an edit writes does not grow with the catalog. Writes nothing itself.
//!
//! Invariant: the full copy, merged with the separate rows, is the catalog that was stored last. A row left over from an earlier
//! full copy changes nothing: it loses to the row in the current one, or equals it.

use super::catalog::Catalog;
use crate::codec::DecodeError;
use crate::limits::CATALOG_WHOLE_BYTES_MAX;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Range;

/// The key of the full copy.
pub const WHOLE_KEY: &[u8] = b"m/catalog";
/// Before the subject of each row.
const ROW_PREFIX: &[u8] = b"m/row/";
/// After all of them: `0` comes after `/`.
const ROWS_END: &[u8] = b"m/row0";
/// Precedes the full copy, so that a release which would misread the data takes it for a newer format and does not start.
const GUARD: u8 = 6;
/// A stored copy may also begin with a lower guard, down to this one, or with none.
const GUARD_MIN: u8 = 3;

/// What is to be done under a key: a value to put there, or none to delete it.
pub type StoredItem = (Bytes, Option<Bytes>);

/// The state on disk, as far as it was written since the process started.
#[derive(Debug, Default)]
pub struct CatalogJournal {
    whole_bytes: usize,
    /// The keys of the separate rows.
    rows: BTreeSet<Bytes>,
    row_bytes: usize,
}

impl CatalogJournal {
    /// The key range of the separate rows.
    pub fn range() -> Range<Bytes> {
        Bytes::from_static(ROW_PREFIX)..Bytes::from_static(ROWS_END)
    }

    /// Reads the catalog from its full copy and its separate rows.
    pub fn read(
        whole: Bytes,
        rows: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Result<(Self, Catalog), DecodeError> {
        let first = whole.first().copied().unwrap_or_default();
        let mut journal = Self::default();
        // Otherwise the next write is a full copy, which has the guard.
        if first == GUARD {
            journal.whole_bytes = whole.len();
        }
        let has_guard = (GUARD_MIN..=GUARD).contains(&first);
        let mut catalog = Catalog::decode(whole.slice(usize::from(has_guard)..))?;
        let mut beside = Catalog::default();
        for (key, row) in rows {
            journal.note(key, row.len());
            beside.add(&Catalog::decode(row)?);
        }
        // A catalog that exceeds the bounds was never stored.
        let _ = catalog.merge(beside);
        Ok((journal, catalog))
    }

    /// The writes that change the stored catalog from `before` to `now`.
    pub fn write(&mut self, before: &Catalog, now: &Catalog) -> Vec<StoredItem> {
        let written = now.written_since(before);
        let row_bytes = self.row_bytes + written.size_bytes();
        let is_small = now.size_bytes() <= CATALOG_WHOLE_BYTES_MAX;
        if is_small || row_bytes > self.whole_bytes {
            return self.write_whole(now);
        }
        let rows = written.single_rows();
        let items = rows.map(|(subject, row)| {
            let key = [ROW_PREFIX, &subject.to_bytes()].concat();
            (Bytes::from(key), row.encode())
        });
        let items: Vec<(Bytes, Bytes)> = items.collect();
        for (key, row) in &items {
            self.note(key.clone(), row.len());
        }
        let items = items.into_iter();
        items.map(|(key, row)| (key, Some(row))).collect()
    }

    /// Makes the next write a full copy: rows were reverted, and the stored separate rows would win over them.
    pub fn start_over(&mut self) {
        self.whole_bytes = 0;
    }

    /// Writes a full copy, and deletes the separate rows.
    pub fn write_whole(&mut self, now: &Catalog) -> Vec<StoredItem> {
        let whole = Bytes::from([&[GUARD][..], &now.encode()].concat());
        self.whole_bytes = whole.len();
        self.row_bytes = 0;
        let rows = std::mem::take(&mut self.rows).into_iter();
        let whole = (Bytes::from_static(WHOLE_KEY), Some(whole));
        rows.map(|key| (key, None)).chain([whole]).collect()
    }

    fn note(&mut self, key: Bytes, bytes: usize) {
        self.row_bytes += bytes;
        self.rows.insert(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::{Binding, DataType, Policy, Properties};
    use crate::limits::BUCKETS_MAX;
    use crate::metadata::row::{Fact, Subject};
    use crate::names::{BucketName, Digest, NodeId};
    use std::collections::BTreeMap;

    #[derive(Default)]
    struct Disk(BTreeMap<Bytes, Bytes>);

    impl Disk {
        /// How many bytes were written.
        fn apply(&mut self, items: Vec<StoredItem>) -> usize {
            let mut written = 0;
            for (key, value) in items {
                match value {
                    Some(value) => {
                        written += key.len() + value.len();
                        self.0.insert(key, value);
                    }
                    None => drop(self.0.remove(&key)),
                }
            }
            written
        }

        fn read(&self) -> (CatalogJournal, Catalog) {
            let whole = self.0[WHOLE_KEY].clone();
            let rows = self.0.range(CatalogJournal::range());
            let rows = rows.map(|(key, row)| (key.clone(), row.clone()));
            CatalogJournal::read(whole, rows).expect("what was written can be read")
        }
    }

    fn edited(catalog: &Catalog, number: usize, fact: Fact) -> Catalog {
        let mut edited = catalog.clone();
        let name = BucketName::new(&format!("bucket-{number}")).expect("a good name");
        let by = NodeId::new("a").expect("a good name");
        edited
            .edit(Subject::Bucket(name), fact, by)
            .expect("in bounds");
        edited
    }

    #[test]
    fn what_a_creation_writes_does_not_grow_with_the_number_of_buckets() {
        let (mut disk, mut journal) = (Disk::default(), CatalogJournal::default());
        let mut catalog = Catalog::default();
        let mut written = Vec::new();
        for number in 0..BUCKETS_MAX {
            let next = edited(&catalog, number, Fact::Bucket(Properties::default()));
            assert_eq!(next.written_since(&catalog).buckets().count(), 1, "encoded");
            written.push(disk.apply(journal.write(&catalog, &next)));
            catalog = next;
        }
        assert_eq!(disk.read().1, catalog);
        // Small ones are written as a whole: this many bytes at most, whatever comes after.
        let large = written.split_off(catalog.buckets().count() / 2);
        let bytes: usize = large.iter().sum();
        let whole = catalog.size_bytes();
        assert!(bytes < 4 * whole, "{bytes} bytes for a catalog of {whole}");
        let rows = large.iter().filter(|bytes| **bytes < 256).count();
        assert!(rows + 2 >= large.len(), "{rows} of {}", large.len());
    }

    #[test]
    fn a_catalog_is_found_again_after_each_write_and_rows_of_an_earlier_whole_change_nothing() {
        let (mut disk, mut journal) = (Disk::default(), CatalogJournal::default());
        let mut catalog = Catalog::default();
        for number in 0..3_000 {
            let place = number * 7 % 1_000;
            let fact = match number % 3 {
                2 => Fact::Removed { generation: 0 },
                _ => Fact::Bucket(Properties::default()),
            };
            let next = edited(&catalog, place, fact);
            disk.apply(journal.write(&catalog, &next));
            catalog = next;
            if number % 250 == 0 {
                let (read, found) = disk.read();
                assert_eq!(found, catalog, "{number}");
                assert_eq!(read.rows.is_empty(), journal.rows.is_empty());
                journal = match number % 500 {
                    0 => read,
                    _ => CatalogJournal::default(), // It does not know which rows there are.
                };
            }
        }
        disk.apply(journal.write_whole(&catalog));
        assert_eq!(disk.read().1, catalog);
    }

    #[test]
    fn large_catalog_gets_the_guard_with_its_next_write() {
        let mut catalog = Catalog::default();
        while catalog.size_bytes() <= CATALOG_WHOLE_BYTES_MAX {
            let number = catalog.buckets().count();
            catalog = edited(&catalog, number, Fact::Bucket(Properties::default()));
        }
        for guard in [&[][..], &[3], &[4], &[5]] {
            let mut disk = Disk::default();
            let whole = [guard, &catalog.encode()].concat();
            disk.0.insert(Bytes::from_static(WHOLE_KEY), whole.into());
            let (mut journal, found) = disk.read();
            assert_eq!(found, catalog);
            let next = edited(&catalog, 0, Fact::Removed { generation: 0 });
            disk.apply(journal.write(&catalog, &next));
            assert_eq!(disk.0[WHOLE_KEY][0], GUARD);
            assert_eq!(disk.read().1, next);
        }
    }

    /// The stored bytes of a catalog with this bucket, in hexadecimal. Checks that they are read back.
    fn stored(bucket: &Properties) -> String {
        let name = BucketName::new("b").expect("a name");
        let mut catalog = Catalog::default();
        catalog
            .edit(
                Subject::Bucket(name.clone()),
                Fact::Bucket(bucket.clone()),
                NodeId::new("n1").expect("a name"),
            )
            .expect("in bounds");
        let whole = CatalogJournal::default()
            .write_whole(&catalog)
            .remove(0)
            .1
            .expect("a value");
        let (_, read) = CatalogJournal::read(whole.clone(), []).expect("it is read");
        assert_eq!(read.bucket(&name), Some(bucket));
        hex::encode(whole)
    }

    #[test]
    fn request_ids_per_caller_keep_their_bytes() {
        const GOLDEN: &str = "0602010362016201026e310e6603020201008080400000000010";
        let bucket = Properties {
            has_caller_ids: true,
            ..Properties::default()
        };
        assert_eq!(stored(&bucket), GOLDEN);
    }

    #[test]
    fn typed_bucket_keeps_its_bytes() {
        const RENEWING: &str = "0602010362016201026e31386603020205008080400207070707070707070707070707070707070707070707070707070707070707070080e1eb17000000640103736574";
        const KEEPING: &str = "0602010362016201026e31386603020205008080400207070707070707070707070707070707070707070707070707070707070707070080e1eb17000000644103736574";
        let mut bucket = Properties {
            policy: Policy::Resolver(Binding::new(Digest([7; 32]))),
            kind: crate::bucket::BucketKind::Typed(DataType {
                name: "set".to_owned(),
                is_exact: false,
            }),
            ttl_ms: Some(100),
            ..Properties::default()
        };
        assert_eq!(stored(&bucket), RENEWING);
        bucket.keeps_expiry = true;
        assert_eq!(stored(&bucket), KEEPING);
    }
}
