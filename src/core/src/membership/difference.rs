//! Finds and carries the rows in which two catalogs differ.
//!
//! The puller sends a summary: a hash for each group of rows. If some differ, it is asked to list the fingerprints in those
//! groups, and is then sent the rows that it did not list. Progress rows change by the hundred, so the summary has their edit
//! counts, and only later ones are sent. They and the next membership change travel in short forms.
//!
//! Invariant: the answer holds only rows of the sender's catalog, so merging it is as safe as merging the whole.

use super::memo::MembershipMemo;
use super::snapshot::Snapshot;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::gossip::LISTED_ROWS_MAX;
use crate::limits::{CATALOG_READ_BYTES_MAX, MEMBERS_MAX};
use crate::metadata::catalog::Catalog;
use crate::metadata::catalog::groups::{CHANGE_GROUP, GROUPS, PROGRESS_GROUP};
use crate::metadata::row::Subject;
use crate::ring::change::ChangeId;
use bytes::Bytes;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const BYTES_MAX: usize = CATALOG_READ_BYTES_MAX;
/// The members after a change, and those before it.
const REPORTERS_MAX: usize = 2 * MEMBERS_MAX;

/// The answer to a summary.
#[derive(Debug)]
pub enum Difference {
    /// These groups differ, a bit for each: send another summary that lists them.
    Groups(u64),
    Rows(Box<Catalog>),
}

/// What a puller has.
struct Summary {
    change: ChangeId,
    parent: ChangeId,
    /// The answer must be rows, although further groups may differ by now.
    is_final: bool,
    /// The index and the edit count of each progress row of the change, in ascending order.
    counts: Vec<(usize, u64)>,
    groups: Vec<Group>,
}

enum Group {
    Hash(Bytes),
    Listed(BTreeSet<u64>),
}

/// Summarises a catalog, with the fingerprints of the groups that the peer has asked for.
pub fn summary(snapshot: &Snapshot, requested: Option<u64>) -> Bytes {
    let catalog = &snapshot.catalog;
    let mut writer = Writer::default();
    writer.fixed(snapshot.placement.change().0);
    writer.fixed(parent(catalog).map_or(0, |parent| parent.0));
    writer.byte(u8::from(requested.is_some()));
    let reports = catalog.progress_rows(snapshot.placement.change());
    writer.number(reports.len() as u64);
    let mut last = 0;
    for report in reports {
        writer.number((report.index - last) as u64);
        writer.number(report.count);
        last = report.index;
    }
    let listed = if catalog.row_count() <= LISTED_ROWS_MAX {
        u64::MAX
    } else {
        requested.unwrap_or(0)
    };
    let mut lists = vec![Vec::new(); GROUPS];
    for (_, group, fingerprint) in catalog.fingerprints(listed) {
        lists[group].push(fingerprint);
    }
    for (group, list) in lists.into_iter().enumerate() {
        if listed & (1 << group) == 0 {
            writer.number(0);
            writer.raw(&short_hash(catalog, group));
        } else {
            writer.number(list.len() as u64 + 1);
            list.into_iter()
                .for_each(|fingerprint| writer.fixed(fingerprint));
        }
    }
    writer.finish()
}

/// Encodes the [`Difference`] for the sender of a summary.
pub fn answer(snapshot: &Snapshot, summary: Bytes) -> Result<Bytes, DecodeError> {
    let theirs = Summary::decode(summary)?;
    let catalog = &snapshot.catalog;
    let change = snapshot.placement.change();
    let step = (parent(catalog) == Some(theirs.change))
        .then(|| catalog.change_step())
        .flatten();
    let mut reports = catalog.progress_rows(change);
    let mut skipped = 0u64;
    if theirs.change == change {
        // Other differences in progress rows are rare, and wait until the counts are level.
        if reports
            .iter()
            .map(|report| (report.index, report.count))
            .ne(theirs.counts.iter().copied())
        {
            skipped = 1 << PROGRESS_GROUP;
        }
        reports.retain(|report| report.count > theirs.count(report.index));
    } else {
        if step.is_some() || theirs.parent == change {
            skipped = (1 << PROGRESS_GROUP) | (1 << CHANGE_GROUP);
        }
        if step.is_none() {
            reports.clear();
        }
    }
    let (mut listed, mut differing) = (0u64, 0u64);
    for (index, group) in theirs.groups.iter().enumerate() {
        match group {
            _ if skipped & (1 << index) != 0 => {}
            Group::Listed(_) => listed |= 1 << index,
            Group::Hash(hash) if hash[..] != short_hash(catalog, index) => differing |= 1 << index,
            Group::Hash(_) => {}
        }
    }
    let mut writer = Writer::default();
    if differing != 0 && !theirs.is_final {
        writer.number(differing);
        return Ok(writer.finish());
    }
    let mut subjects: Vec<Subject> = catalog.fingerprints(listed)
        .filter(|(_, group, fingerprint)| !matches!(&theirs.groups[*group], Group::Listed(list) if list.contains(fingerprint)))
        .map(|(subject, ..)| subject.clone())
        .collect();
    let mut short_rows = Writer::default();
    for report in reports {
        match report.short_form {
            Some(bytes) => {
                short_rows.number(report.index as u64);
                short_rows.bytes(bytes);
            }
            None => subjects.push(report.subject.clone()),
        }
    }
    writer.number(0);
    writer.bytes(&catalog.excerpt(&subjects).encode());
    writer.fixed(theirs.change.0);
    writer.fixed(change.0);
    writer.bytes(&step.unwrap_or_default());
    writer.raw(&short_rows.finish());
    Ok(writer.finish())
}

impl Difference {
    /// Decodes an answer, and rebuilds the rows that came in short forms.
    pub fn decode(
        bytes: Bytes,
        snapshot: &Snapshot,
        memo: &dyn MembershipMemo,
    ) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let groups = reader.number()?;
        if groups != 0 {
            reader.finish()?;
            return Ok(Self::Groups(groups));
        }
        let mut rows = Box::new(Catalog::decode(reader.bytes("a catalog", BYTES_MAX)?)?);
        let base = ChangeId(reader.fixed()?);
        let change = ChangeId(reader.fixed()?);
        if base != snapshot.placement.change() {
            return Ok(Self::Rows(rows)); // The short forms refer to a change that was replaced since the pull.
        }
        let step = reader.bytes("a change", BYTES_MAX)?;
        let current = if step.is_empty() {
            snapshot.catalog.only(&[Subject::Change])
        } else {
            let rebuild = || {
                snapshot
                    .catalog
                    .change_after(step.clone(), &snapshot.placement)
            };
            let next = memo.rows(xxh3_64_with_seed(&step, base.0), &rebuild)?;
            rows.add(&next);
            next
        };
        for _ in 0..REPORTERS_MAX {
            if reader.remaining() == 0 {
                break;
            }
            let index = reader.number_max("a member", REPORTERS_MAX)?;
            let short_form = reader.bytes("a progress row", BYTES_MAX)?;
            let seed = xxh3_64_with_seed(&index.to_be_bytes(), change.0);
            let rebuild = || current.progress_row(change, index, short_form.clone());
            rows.add(&memo.rows(xxh3_64_with_seed(&short_form, seed), &rebuild)?);
        }
        reader.finish()?;
        Ok(Self::Rows(rows))
    }
}

impl Summary {
    fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut summary = Self {
            change: ChangeId(reader.fixed()?),
            parent: ChangeId(reader.fixed()?),
            is_final: reader.number_max("a flag", 1)? == 1,
            counts: Vec::new(),
            groups: Vec::new(),
        };
        let mut index = 0;
        for _ in 0..reader.number_max("progress rows", REPORTERS_MAX)? {
            index += reader.number_max("a member", REPORTERS_MAX)?;
            summary.counts.push((index, reader.number()?));
        }
        for _ in 0..GROUPS {
            summary
                .groups
                .push(match reader.number_max("rows", reader.remaining())? {
                    0 => Group::Hash(reader.raw(size_of::<u32>())?),
                    end => {
                        Group::Listed((1..end).map(|_| reader.fixed()).collect::<Result<_, _>>()?)
                    }
                });
        }
        reader.finish()?;
        Ok(summary)
    }

    fn count(&self, index: usize) -> u64 {
        self.counts
            .binary_search_by_key(&index, |(index, _)| *index)
            .map_or(0, |found| self.counts[found].1)
    }
}

fn parent(catalog: &Catalog) -> Option<ChangeId> {
    catalog.change()?.ancestors.last().copied()
}

/// A collision only stalls the pulls, after which whole catalogs are exchanged.
fn short_hash(catalog: &Catalog, group: usize) -> [u8; 4] {
    (catalog.group_hash(group) as u32).to_be_bytes()
}
