//! The size limits of a catalog, for edits and for merges.
//!
//! Bounds hold for edits. Two sides that could not talk may each have filled theirs, and neither may be lost.
//!
//! Invariant: every catalog that an edit or a merge produces can be decoded again.

use super::remembered::Remembered;
use super::rows::Rows;
use super::{Catalog, EditError, ROWS_READ_MAX};
use crate::limits::operations::UNKNOWN_ROWS_MAX;
use crate::limits::{
    BUCKETS_MAX, CATALOG_BYTES_MAX, CATALOG_MERGED_TIMES, CATALOG_READ_BYTES_MAX, PLUGINS_MAX,
};
use crate::metadata::row::{Fact, Row, Subject};
use crate::ring::change::ChangeId;

/// Why the rows of another node were not taken over. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "together with what is known here they would be {rows} rows of {bytes} bytes, more than this node could read again ({ROWS_READ_MAX} rows of {BYTES_READ_MAX} bytes); remove buckets with large params on one side"
)]
pub struct MergeError {
    rows: usize,
    bytes: usize,
}

const BYTES_READ_MAX: usize = CATALOG_MERGED_TIMES * CATALOG_BYTES_MAX;

impl Catalog {
    pub fn remembered(&self, kind: Remembered) -> usize {
        self.rows.remembered(kind)
    }

    /// Whether so many more rows of a kind fit.
    pub fn has_room(&self, kind: Remembered, more: usize) -> bool {
        self.remembered(kind) + more <= kind.limit()
    }

    /// An edit that adds nothing is accepted even if two sides that were merged exceed the bounds: otherwise nothing could be
    /// removed, and no membership change would ever end.
    pub(super) fn check(&self, subject: &Subject, row: &Row) -> Result<(), EditError> {
        let known = self.fact(subject);
        let exceeded =
            |kind: Remembered| (known.is_none() && !self.has_room(kind, 1)).then(|| kind.limit());
        match subject {
            Subject::Node(_) => {
                return exceeded(Remembered::NodeNames)
                    .map_or(Ok(()), |limit| Err(EditError::Nodes(limit)));
            }
            Subject::Bucket(_) => {
                let is_new =
                    matches!(row.fact, Fact::Bucket(_)) && !matches!(known, Some(Fact::Bucket(_)));
                if is_new && self.buckets().count() >= BUCKETS_MAX {
                    return Err(EditError::Buckets);
                }
                if let Some(limit) = exceeded(Remembered::BucketNames) {
                    return Err(EditError::BucketNames(limit));
                }
            }
            Subject::Plugin(_) => {
                // A removed plugin does not count towards the limit; a restored one does.
                let counts = |fact: &Fact| !matches!(fact, Fact::RemovedPlugin(_));
                let plugins = self.rows.iter().filter(|(subject, row)| {
                    matches!(subject, Subject::Plugin(_)) && counts(&row.fact)
                });
                if counts(&row.fact) && !known.is_some_and(counts) && plugins.count() >= PLUGINS_MAX
                {
                    return Err(EditError::Plugins);
                }
            }
            _ => return Ok(()),
        }
        let size = self.rows.size_with(subject, row);
        let found = size.saturating_sub(self.rows.history_bytes());
        if found > CATALOG_BYTES_MAX && size > self.rows.size_bytes() {
            return Err(EditError::Bytes { found });
        }
        Ok(())
    }

    /// Adopts the winning rows of another node, and unites the progress of both. Returns whether anything changed.
    pub fn merge(&mut self, other: Catalog) -> Result<bool, MergeError> {
        let merged = self.merged(&other)?;
        let is_changed = merged.is_some();
        if let Some(merged) = merged {
            *self = merged;
        }
        Ok(is_changed)
    }

    /// This catalog with the rows of another node; none if they change nothing.
    pub fn merged(&self, other: &Catalog) -> Result<Option<Catalog>, MergeError> {
        let mut won = Rows::default();
        if let Some(row) = self.overruled_with(other) {
            won.insert(Subject::Overruled, row);
        }
        let mut unknown = self.unknown_rows();
        for (subject, row) in other.rows.iter() {
            let united = match won.get(subject).or(self.rows.get(subject)) {
                None => None,
                Some(mine) if mine == row => continue,
                Some(mine) => match mine.united(row) {
                    united if united == *mine => continue,
                    united => Some(united),
                },
            };
            // Only a bounded number of unknown rows from a later release is kept.
            if united.is_none() && matches!(row.fact, Fact::Unknown(_)) {
                if unknown >= UNKNOWN_ROWS_MAX {
                    continue;
                }
                unknown += 1;
            }
            match united {
                Some(united) if united != *row => won.insert(subject.clone(), united),
                _ => won.share(subject, &other.rows),
            }
        }
        if won.len() == 0 {
            return Ok(None);
        }
        let mut merged = self.clone();
        for (subject, _) in won.iter() {
            merged.rows.share(subject, &won);
        }
        merged.keep_needed_progress();
        merged.keep_latest_removals();
        if merged == *self {
            return Ok(None);
        }
        let (rows, bytes) = (merged.rows.len(), merged.size_bytes());
        if rows > ROWS_READ_MAX
            || bytes - merged.rows.history_bytes() > BYTES_READ_MAX
            || bytes > CATALOG_READ_BYTES_MAX
        {
            return Err(MergeError { rows, bytes });
        }
        Ok(Some(merged))
    }

    /// Of two concurrent changes one is kept; the nodes of the other one have to hand over what they hold. Returns the row that
    /// records this; none if it is recorded already.
    fn overruled_with(&self, other: &Catalog) -> Option<Row> {
        let mine = self.rows.get(&Subject::Change)?;
        let theirs = other.rows.get(&Subject::Change)?;
        let (kept, lost) = match theirs.wins_over(mine) {
            true => (theirs, mine),
            false => (mine, theirs),
        };
        let (Fact::Change(kept), Fact::Change(change)) = (&kept.fact, &lost.fact) else {
            return None;
        };
        let mut overruled = self.overruled();
        overruled.note(change, kept);
        if overruled == self.overruled() {
            return None;
        }
        let edit = self.rows.get(&Subject::Overruled);
        let edit = edit.map_or_else(|| lost.edit.clone(), |row| row.edit.clone());
        Some(Row::new(edit, Fact::Overruled(overruled)))
    }

    /// Forgets releases under changes that the current one does not continue. A node's releases under its own current change are
    /// kept even if the node is ahead: its row may arrive before that change.
    pub(super) fn keep_needed_progress(&mut self) {
        let has_past =
            |row: &Row| matches!(&row.fact, Fact::Progress(progress) if !progress.past.is_empty());
        if !self.rows.progress().any(|(_, row, _)| has_past(row)) {
            return; // The id of a large change is costly.
        }
        let chain: Vec<ChangeId> = match self.change() {
            Some(change) => std::iter::once(change.id())
                .chain(change.chain().map(|last| last.id))
                .collect(),
            None => Vec::new(),
        };
        let mut kept = Vec::new();
        for (subject, row) in self.rows.iter() {
            let mut row = match &row.fact {
                Fact::Progress(progress) if !progress.past.is_empty() => row.clone(),
                _ => continue,
            };
            if let Fact::Progress(progress) = &mut row.fact {
                progress.keep(&chain);
            }
            kept.push((subject.clone(), row));
        }
        for (subject, row) in kept {
            if self.rows.get(&subject) != Some(&row) {
                self.rows.insert(subject, row);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::Properties;
    use crate::limits::BUCKET_NAMES_MAX;
    use crate::metadata::row::Edit;
    use crate::names::{BucketName, NodeId};

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    /// A side that has as many buckets as it may, all of its own.
    fn full(of: &str) -> Catalog {
        let mut catalog = Catalog::default();
        for number in 0..BUCKETS_MAX {
            let name = BucketName::new(&format!("{of}-{number}")).expect("a good name");
            let (edit, fact) = (
                Edit {
                    count: 1,
                    by: node(of),
                },
                Fact::Bucket(Properties::default()),
            );
            catalog
                .rows
                .insert(Subject::Bucket(name), Row::new(edit, fact));
        }
        catalog
    }

    fn named(name: &str) -> Subject {
        Subject::Bucket(BucketName::new(name).expect("a good name"))
    }

    #[test]
    fn two_full_sides_merge_to_what_is_read_again_and_can_still_be_edited() {
        let (mut both, right) = (full("a"), full("b"));
        let added = both.edit(
            named("one-more"),
            Fact::Bucket(Properties::default()),
            node("a"),
        );
        assert_eq!(added, Err(EditError::Buckets));
        assert_eq!(both.merge(right), Ok(true));
        assert_eq!(Catalog::decode(both.encode()).as_ref(), Ok(&both));
        let added = both.edit(
            named("one-more"),
            Fact::Bucket(Properties::default()),
            node("a"),
        );
        assert_eq!(added, Err(EditError::Buckets));
        let removed = Fact::Removed { generation: 0 };
        assert_eq!(both.edit(named("b-7"), removed, node("a")), Ok(()));
        assert_eq!(
            both.edit(Subject::Policy, Fact::Policy(both.policy()), node("a")),
            Ok(())
        );
    }

    #[test]
    fn what_could_not_be_read_again_is_not_merged() {
        let mut most = full("a");
        assert_eq!(most.merge(full("b")), Ok(true));
        while most.rows.len() < ROWS_READ_MAX {
            let name = format!("c-{}", most.rows.len());
            let row = most.rows.get(&named("a-1")).expect("a row").clone();
            most.rows.insert(named(&name), row);
        }
        assert!(Catalog::decode(most.encode()).is_ok());
        let before = most.hash();
        assert!(most.merge(full("d")).is_err());
        assert_eq!(most.hash(), before);
    }

    #[test]
    fn bucket_names_run_out_but_can_be_reused() {
        let me = NodeId::new("a").expect("a good name");
        let mut catalog = Catalog::default();
        let mut edit = |number: usize, fact| {
            let name = BucketName::new(&format!("b{number}")).expect("a good name");
            catalog.edit(Subject::Bucket(name), fact, me.clone())
        };
        for number in 0..BUCKET_NAMES_MAX {
            edit(number, Fact::Removed { generation: 0 }).expect("within the limit");
        }
        assert_eq!(
            edit(BUCKET_NAMES_MAX, Fact::Bucket(Default::default())),
            Err(EditError::BucketNames(BUCKET_NAMES_MAX))
        );
        edit(0, Fact::Bucket(Default::default())).expect("a name can be reused");
        assert!(Catalog::decode(catalog.encode()) == Ok(catalog));
    }
}
