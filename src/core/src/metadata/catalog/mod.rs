//! The catalog: all rows that a node knows (Dynamo 4.8.1, reconciled persisted histories).
//!
//! Knows nothing of when rows are exchanged or where they are kept.
//!
//! Invariant: the hash is equal on two nodes exactly if their rows are.

use super::facts::{MembershipPolicy, NodeFacts};
use super::overruled::Overruled;
use super::row::{Edit, Fact, Row, Subject};
use crate::bucket::removed::RemovedBuckets;
use crate::bucket::{BucketTable, Properties};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::operations::UNKNOWN_ROWS_MAX;
use crate::limits::resolving::PLUGIN_ROWS_MAX;
use crate::limits::{
    BUCKET_NAMES_MAX, BUCKETS_MAX, CATALOG_BYTES_MAX, CATALOG_MERGED_TIMES, DEPARTURES_MAX,
    NODE_NAMES_MAX, PLUGINS_MAX, PLUGINS_REMOVED_MAX,
};
use crate::names::{BucketId, BucketName, Key, NodeId};
use crate::ring::change::{ChangeId, ChangeProgress, RingChange};
use bytes::Bytes;
use rows::Rows;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::Xxh3Default;

mod backups;
mod bounds;
mod departures;
pub mod groups;
mod incidents;
mod merge_off;
pub mod plugins;
mod reach;
pub mod refills;
pub mod remembered;
mod rows;
pub mod short_forms;
mod transitions;

const FORMAT: u8 = 2;
/// Its rows have no lengths. Data folders may hold one; nothing writes it any more.
const FORMAT_BARE: u8 = 1;
/// A tag and a name.
const SUBJECT_BYTES_MAX: usize = 512;
/// Rows of a catalog that is read.
const ROWS_READ_MAX: usize = CATALOG_MERGED_TIMES
    * (BUCKET_NAMES_MAX
        + PLUGIN_ROWS_MAX * (PLUGINS_MAX + PLUGINS_REMOVED_MAX)
        + 3 * NODE_NAMES_MAX
        + DEPARTURES_MAX
        + 6)
    + UNKNOWN_ROWS_MAX;

/// Why an edit was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    #[error("the cluster has {BUCKETS_MAX} buckets already, which is the limit")]
    Buckets,
    #[error(
        "the cluster has had {0} bucket names, including removed ones, which is the limit; reuse one of them"
    )]
    BucketNames(usize),
    #[error(
        "the cluster has {PLUGINS_MAX} plugins already, which is the limit; remove one that no \
         bucket uses, see `rejoin plugin list` and `rejoin plugin remove`"
    )]
    Plugins,
    #[error(
        "the cluster knows {0} nodes already, including former ones, which is the limit; reuse the name of one that has left"
    )]
    Nodes(usize),
    #[error(
        "buckets and plugins would take {found} bytes of metadata, the limit is {CATALOG_BYTES_MAX}; use smaller params"
    )]
    Bytes { found: usize },
}

/// The rows of one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Catalog {
    rows: Rows,
}

impl Catalog {
    /// Makes an edit that wins over everything known here. The catalog sets a bucket's generation and its transition.
    pub fn edit(&mut self, subject: Subject, mut fact: Fact, by: NodeId) -> Result<(), EditError> {
        if let Fact::Policy(policy) = &mut fact {
            let has_row = self.rows.contains_key(&Subject::Pause);
            let known = self.policy();
            let is_pressed = policy.paused != known.paused || (policy.paused && !has_row);
            if is_pressed {
                let pause = Fact::Pause(policy.paused);
                self.edit(Subject::Pause, pause, by.clone())?;
            }
            policy.paused = false; // The pause has its own row.
            let paused = false;
            if is_pressed && *policy == (MembershipPolicy { paused, ..known }) {
                return Ok(()); // Editing the other fields would undo a concurrent edit.
            }
        }
        let known = self.generation(&subject);
        let count = self.rows.get(&subject).map_or(0, |row| row.edit.count);
        let count = count.saturating_add(1);
        let edit = Edit { count, by };
        match &mut fact {
            Fact::Bucket(properties) => {
                properties.generation = known;
                properties.transition = self.transition(&subject, &edit, properties);
            }
            Fact::Removed { generation } => *generation = known,
            Fact::RemovedPlugin(removed) => removed.number = self.next_removal(),
            _ => {}
        }
        let row = Row::new(edit, fact);
        self.check(&subject, &row)?;
        let is_of_change = matches!(subject, Subject::Change | Subject::Progress(_));
        let is_removal = matches!(row.fact, Fact::RemovedPlugin(_));
        self.rows.insert(subject, row);
        if is_of_change {
            self.keep_needed_progress(); // As does every node that receives the edit.
        }
        if is_removal {
            self.keep_latest_removals(); // Likewise.
        }
        Ok(())
    }

    /// The generation of the bucket with this name, or the next generation if it is removed.
    fn generation(&self, subject: &Subject) -> u64 {
        match self.rows.get(subject).map(|row| &row.fact) {
            Some(Fact::Bucket(properties)) => properties.generation,
            Some(Fact::Removed { generation }) => generation.saturating_add(1),
            _ => 0,
        }
    }

    pub fn buckets(&self) -> impl Iterator<Item = (&BucketName, &Properties)> {
        self.rows
            .buckets()
            .filter_map(|(subject, row)| match (subject, &row.fact) {
                (Subject::Bucket(name), Fact::Bucket(properties)) => Some((name, properties)),
                _ => None,
            })
    }

    /// Those of removed buckets too.
    pub(super) fn bucket_rows(&self) -> impl Iterator<Item = (&BucketName, &Row)> {
        self.rows
            .buckets()
            .filter_map(|(subject, row)| match subject {
                Subject::Bucket(name) => Some((name, row)),
                _ => None,
            })
    }

    /// The snapshot that shards use.
    pub fn bucket_table(&self) -> BucketTable {
        let row = |(name, properties): (&BucketName, &Properties)| {
            let bucket = properties.stored_name(name);
            (bucket, self.restricted(properties).in_force())
        };
        self.buckets().map(row).collect()
    }

    /// The removed buckets, whose data the shards delete.
    pub fn removed_buckets(&self) -> RemovedBuckets {
        let mut removed = RemovedBuckets::default();
        for (subject, _) in self.rows.buckets() {
            if let Subject::Bucket(name) = subject {
                removed.note(name, self.generation(subject));
            }
        }
        removed
    }

    /// What a row says.
    pub fn fact(&self, subject: &Subject) -> Option<&Fact> {
        self.rows.get(subject).map(|row| &row.fact)
    }

    /// The bucket that has this name now.
    pub fn bucket_id(&self, name: &BucketName) -> Option<BucketId> {
        let properties = self.bucket(name)?;
        Some(BucketId::from_stored(properties.stored_name(name)))
    }

    /// A client's key as it is placed and stored. The key of an unknown bucket stays as it is.
    pub fn stored_key(&self, key: Key) -> Key {
        match self.bucket(key.bucket()) {
            Some(properties) => {
                let bucket = properties.stored_name(key.bucket());
                key.within(bucket)
            }
            None => key,
        }
    }

    /// Whether a bucket is there and was not removed.
    pub fn has_bucket(&self, id: &BucketId) -> bool {
        self.bucket_id(&id.name()).as_ref() == Some(id)
    }

    pub fn bucket(&self, name: &BucketName) -> Option<&Properties> {
        match &self.rows.get(&Subject::Bucket(name.clone()))?.fact {
            Fact::Bucket(properties) => Some(properties),
            _ => None,
        }
    }

    /// Every node that was ever heard of.
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeId, &NodeFacts)> {
        self.rows
            .iter()
            .filter_map(|(subject, row)| match (subject, &row.fact) {
                (Subject::Node(node), Fact::Node(facts)) => Some((node, facts)),
                _ => None,
            })
    }

    pub fn node(&self, node: &NodeId) -> Option<&NodeFacts> {
        match &self.rows.get(&Subject::Node(node.clone()))?.fact {
            Fact::Node(facts) => Some(facts),
            _ => None,
        }
    }

    /// The membership change that is in progress, or was the last; none before the cluster was created.
    pub fn change(&self) -> Option<&RingChange> {
        match &self.rows.get(&Subject::Change)?.fact {
            Fact::Change(change) => Some(change),
            _ => None,
        }
    }

    /// Whether its membership change wins over the one of another catalog.
    pub fn has_later_change(&self, other: &Self) -> bool {
        let [mine, theirs] = [self, other].map(|catalog| catalog.rows.get(&Subject::Change));
        mine.is_some_and(|mine| theirs.is_none_or(|theirs| mine.wins_over(theirs)))
    }

    /// Every node's reported progress in the change.
    pub fn progress(&self) -> BTreeMap<NodeId, ChangeProgress> {
        let progress =
            self.rows
                .progress()
                .filter_map(|(subject, row, _)| match (subject, &row.fact) {
                    (Subject::Progress(node), Fact::Progress(progress)) => {
                        Some((node.clone(), progress.clone()))
                    }
                    _ => None,
                });
        progress.collect()
    }

    /// The membership changes that lost against others, and what their nodes still have to hand over.
    pub fn overruled(&self) -> Overruled {
        match self.rows.get(&Subject::Overruled).map(|row| &row.fact) {
            Some(Fact::Overruled(overruled)) => overruled.clone(),
            _ => Overruled::default(),
        }
    }

    /// Whether a node has said anything of its part of a change.
    pub fn has_reported(&self, node: &NodeId, change: ChangeId) -> bool {
        let row = self.rows.get(&Subject::Progress(node.clone()));
        matches!(row.map(|row| &row.fact), Some(Fact::Progress(progress)) if progress.change == change)
    }

    pub fn policy(&self) -> MembershipPolicy {
        let mut policy = match self.rows.get(&Subject::Policy).map(|row| &row.fact) {
            Some(Fact::Policy(policy)) => policy.clone(),
            _ => MembershipPolicy::default(),
        };
        if let Some(Fact::Pause(is_paused)) = self.rows.get(&Subject::Pause).map(|row| &row.fact) {
            policy.paused = *is_paused;
        }
        policy
    }

    pub(super) fn row(&self, subject: &Subject) -> Option<&Row> {
        self.rows.get(subject)
    }

    pub(super) fn insert(&mut self, subject: Subject, row: Row) {
        self.rows.insert(subject, row);
    }

    /// The rows edited by `by` that lose to an incoming edit with the same count; their authors would otherwise not be told.
    pub fn overruled_edits(&self, incoming: &Self, by: &NodeId) -> Vec<(Subject, NodeId)> {
        let is_asked_for = |subject: &Subject| {
            matches!(
                subject,
                Subject::Bucket(_) | Subject::Policy | Subject::Pause | Subject::Change
            )
        };
        let theirs = incoming.rows.iter();
        let theirs = theirs.filter(|(subject, _)| is_asked_for(subject));
        theirs
            .filter_map(|(subject, row)| {
                let mine = self.rows.get(subject)?;
                let is_rival = mine.edit.count == row.edit.count
                    && mine.edit.by == *by
                    && row.edit.by != *by
                    && row.wins_over(mine);
                is_rival.then(|| (subject.clone(), row.edit.by.clone()))
            })
            .collect()
    }

    /// Only these rows.
    pub fn only(&self, subjects: &[Subject]) -> Self {
        Self {
            rows: self.rows.only(subjects.iter()),
        }
    }

    /// These rows, and the one by which the receiver tells whether they are of its cluster.
    pub fn excerpt(&self, subjects: &[Subject]) -> Self {
        let mut rows = self.only(subjects);
        if !subjects.is_empty() {
            rows.add(&self.only(&[Subject::FirstDisks]));
        }
        rows
    }

    /// The rows written since the catalog was `before`, an earlier state of it.
    pub fn written_since(&self, before: &Self) -> Self {
        Self {
            rows: self.rows.written_since(&before.rows),
        }
    }

    /// Puts rows in, in place of those of the same subjects.
    pub(crate) fn add(&mut self, rows: &Self) {
        for (subject, _) in rows.rows.iter() {
            self.rows.share(subject, &rows.rows);
        }
    }

    /// One catalog for each row.
    pub(super) fn single_rows(&self) -> impl Iterator<Item = (&Subject, Self)> {
        let single = |(subject, _)| (subject, self.only(std::slice::from_ref(subject)));
        self.rows.iter().map(single)
    }

    /// The hash of the encoded catalog.
    pub fn hash(&self) -> u64 {
        let mut hasher = Xxh3Default::new();
        hasher.update(&self.head());
        for row in self.rows.encoded() {
            hasher.update(row);
        }
        hasher.digest()
    }

    /// The header before the rows.
    fn head(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.byte(FORMAT);
        writer.number(self.rows.len() as u64);
        writer.finish()
    }

    /// The encoded size.
    pub fn size_bytes(&self) -> usize {
        self.head().len() + self.rows.size_bytes()
    }

    /// In the order of the subjects' bytes, which is the same for a release that does not know all subjects.
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(self.size_bytes());
        writer.raw(&self.head());
        for row in self.rows.encoded() {
            writer.raw(row);
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let format = reader.byte()?;
        if !matches!(format, FORMAT | FORMAT_BARE) {
            let (found, known) = (format, FORMAT);
            return Err(DecodeError::Format { found, known });
        }
        let count = reader.number_max("rows", ROWS_READ_MAX)?;
        let mut rows = Rows::default();
        for _ in 0..count {
            let (subject, row) = match format {
                FORMAT => {
                    let subject = reader.bytes("the subject of a row", SUBJECT_BYTES_MAX)?;
                    let subject = Subject::from_bytes(subject)?;
                    let row = Row::decode(&mut reader, &subject)?;
                    (subject, row)
                }
                _ => {
                    let subject = Subject::decode(&mut reader)?;
                    (subject, Row::decode_bare(&mut reader)?)
                }
            };
            if !row.fact.is_about(&subject) {
                return Err(DecodeError::Malformed("a row"));
            }
            rows.insert(subject, row);
        }
        reader.finish()?;
        let catalog = Self { rows };
        match catalog.unknown_rows() {
            found if found > UNKNOWN_ROWS_MAX => Err(DecodeError::TooLarge {
                what: "unknown rows",
                found: found as u64,
                limit: UNKNOWN_ROWS_MAX as u64,
            }),
            _ => Ok(catalog),
        }
    }

    /// Rows that only a later release understands.
    pub fn unknown_rows(&self) -> usize {
        self.rows.unknown()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn with_bucket(mut catalog: Catalog, n: u8, by: &str) -> Catalog {
        let subject = Subject::Bucket(BucketName::new("carts").expect("a good name"));
        let properties = Properties {
            n,
            r: 1,
            w: 1,
            ..Properties::default()
        };
        let edited = catalog.edit(subject, Fact::Bucket(properties), node(by));
        edited.expect("in bounds");
        catalog
    }

    #[test]
    fn two_nodes_that_edit_the_same_row_end_with_the_same_one() {
        let start = with_bucket(Catalog::default(), 3, "a");
        let (mut left, mut right) = (
            with_bucket(start.clone(), 1, "a"),
            with_bucket(start, 2, "b"),
        );
        let other = left.clone();
        assert_eq!(left.merge(right.clone()), Ok(true));
        assert_eq!(right.merge(other), Ok(false));
        assert_eq!(left.hash(), right.hash());
    }

    #[test]
    fn rows_survive_the_trip() {
        let catalog = with_bucket(Catalog::default(), 3, "a");
        assert_eq!(Catalog::decode(catalog.encode()), Ok(catalog));
    }

    fn carts() -> BucketName {
        BucketName::new("carts").expect("a good name")
    }

    fn without_bucket(mut catalog: Catalog, by: &str) -> Catalog {
        let fact = Fact::Removed { generation: 0 };
        let edited = catalog.edit(Subject::Bucket(carts()), fact, node(by));
        edited.expect("in bounds");
        catalog
    }

    #[test]
    fn a_removed_bucket_does_not_come_back_by_an_edit_that_had_not_heard_of_it() {
        let start = with_bucket(Catalog::default(), 3, "a");
        let removed = without_bucket(start.clone(), "a");
        let mut edited = start;
        for n in [1, 2, 3] {
            edited = with_bucket(edited, n, "z");
        }
        let (mut left, mut right) = (removed.clone(), edited.clone());
        assert_eq!(left.merge(edited), Ok(false));
        assert_eq!(right.merge(removed), Ok(true));
        assert_eq!((left.bucket(&carts()), left.hash()), (None, right.hash()));
        assert!(left.removed_buckets().contains(&carts()));
        assert_eq!(left.bucket_table().len(), 0);
        assert_eq!(Catalog::decode(left.encode()), Ok(left));
    }

    #[test]
    fn a_bucket_that_is_created_again_is_another_one() {
        let first = with_bucket(Catalog::default(), 3, "a");
        let second = with_bucket(without_bucket(first.clone(), "a"), 2, "a");
        let replaced = with_bucket(second.clone(), 1, "a");
        let names: Vec<BucketName> = replaced.bucket_table().into_keys().collect();
        assert_eq!(names, [carts().of(1)]);
        let removed = replaced.removed_buckets();
        assert!(removed.contains(&carts()) && !removed.contains(&carts().of(1)));
        let mut late = with_bucket(first, 3, "z"); // Has not heard that it was removed.
        assert_eq!(late.merge(second.clone()), Ok(true));
        assert_eq!(late.hash(), second.hash());
        assert_eq!(Catalog::decode(second.encode()), Ok(second));
    }

    fn policy(paused: bool, auto_join: bool) -> Fact {
        Fact::Policy(MembershipPolicy {
            paused,
            auto_join,
            ..MembershipPolicy::default()
        })
    }

    fn with_policy(mut catalog: Catalog, fact: Fact, by: &str) -> Catalog {
        catalog
            .edit(Subject::Policy, fact, node(by))
            .expect("in bounds");
        catalog
    }

    #[test]
    fn the_stop_button_and_an_edit_of_the_policy_made_at_once_are_both_in_force() {
        for (by, other) in [("a", "b"), ("b", "a")] {
            let mut stopped = with_policy(Catalog::default(), policy(true, true), by);
            let mut edited = with_policy(Catalog::default(), policy(false, false), other);
            let before = edited.clone();
            assert_eq!(edited.merge(stopped.clone()), Ok(true));
            assert_eq!(stopped.merge(before), Ok(true));
            assert_eq!(stopped.hash(), edited.hash());
            assert!(edited.policy().paused && !edited.policy().auto_join);
        }
    }

    #[test]
    fn of_a_stop_and_a_go_made_at_once_the_stop_is_in_force() {
        let start = with_policy(Catalog::default(), policy(true, true), "a");
        for (by, other) in [("a", "b"), ("b", "a")] {
            // One side resumes and pauses; the other resumes, pauses and resumes. Each step is an edit.
            let go = with_policy(start.clone(), policy(false, true), by);
            let stop = with_policy(go.clone(), policy(true, true), other);
            let again = with_policy(go.clone(), policy(true, true), by);
            let mut going = with_policy(again, policy(false, true), by);
            let mut stopping = with_policy(
                with_policy(stop, policy(false, true), other),
                policy(true, true),
                other,
            );
            let newer = going.clone();
            assert_eq!(going.merge(stopping.clone()), Ok(true));
            assert!(going.policy().paused, "the later edit");
            let mut same = with_policy(newer, policy(true, true), by);
            assert!(same.merge(stopping.clone()).is_ok() && stopping.merge(same.clone()).is_ok());
            assert!(same.policy().paused && stopping.policy().paused);
        }
        let mut left = with_policy(start.clone(), policy(false, true), "z");
        let mut right = start;
        right
            .edit(Subject::Pause, Fact::Pause(true), node("a"))
            .expect("in bounds");
        assert!(left.merge(right.clone()).is_ok() && right.merge(left.clone()).is_ok());
        assert!(left.policy().paused && right.policy().paused, "a tie");
    }

    #[test]
    fn a_stop_of_a_release_before_lasts_until_somebody_says_go() {
        let mut old = Catalog::default();
        let (count, by) = (1, node("a"));
        old.insert(
            Subject::Policy,
            Row::new(Edit { count, by }, policy(true, true)),
        );
        assert!(old.policy().paused);
        let edited = with_policy(old.clone(), policy(true, false), "b");
        assert!(edited.policy().paused && !edited.policy().auto_join);
        assert!(!with_policy(old, policy(false, true), "b").policy().paused);
    }

    #[test]
    fn an_edit_that_another_of_the_same_count_overrules_is_named_to_whoever_made_it() {
        let start = with_bucket(Catalog::default(), 3, "a");
        let (left, right) = (
            with_bucket(start.clone(), 1, "a"),
            with_bucket(start.clone(), 2, "b"),
        );
        let subject = Subject::Bucket(carts());
        assert_eq!(
            left.overruled_edits(&right, &node("a")),
            [(subject, node("b"))]
        );
        assert_eq!(right.overruled_edits(&left, &node("b")), [], "it wins");
        let later = with_bucket(left.clone(), 3, "b");
        assert_eq!(
            left.overruled_edits(&later, &node("a")),
            [],
            "it had seen it"
        );
        assert_eq!(start.overruled_edits(&right, &node("a")), []);
    }
}
