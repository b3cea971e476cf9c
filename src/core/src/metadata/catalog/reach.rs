//! How far the rows of another node may be ahead of what is known here.
//!
//! Of two edits the one with the higher counters wins, on every node and permanently. A row that claims the highest that there is
//! could never be edited again: a bucket of that name could not be created any more, nor the members changed.
//!
//! Invariant: whatever another node says, each row can be edited again.

use super::Catalog;
use crate::limits::ROW_STEPS_MAX;
use crate::metadata::row::{Fact, Row, Subject};

impl Catalog {
    /// Removes the rows that are implausibly far ahead of the known ones, and returns their subjects too. A node that knows no
    /// cluster yet has nothing to compare with.
    pub fn within_reach_of(mut self, known: &Self) -> (Self, Vec<Subject>) {
        let Some(change) = known.change() else {
            return (self, Vec::new());
        };
        let partitions = change.partitions();
        let is_beyond = |subject: &Subject, row: &Row| {
            let mine = known.row(subject).map_or([0; 3], counters);
            let mine = match subject {
                // They name membership changes.
                Subject::Departure(..) | Subject::Overruled => [mine[0], 0, change.version],
                _ => mine,
            };
            let theirs = counters(row).into_iter().zip(mine);
            let is_ahead = |(theirs, mine): (u64, u64)| theirs.saturating_sub(mine) > ROW_STEPS_MAX;
            // A ring has one number of partitions for life.
            let is_of_another_ring = match &row.fact {
                Fact::Change(change) => change.partitions() != partitions,
                Fact::Refill(refill) => partitions.as_ref().is_ok_and(|ring| !refill.fits(*ring)),
                Fact::Progress(progress) => {
                    partitions.as_ref().is_ok_and(|ring| !progress.fits(*ring))
                }
                _ => false,
            };
            is_of_another_ring || theirs.into_iter().any(is_ahead)
        };
        let rows = self.rows.iter();
        let beyond = rows.filter(|(subject, row)| is_beyond(subject, row));
        let beyond: Vec<Subject> = beyond.map(|(subject, _)| subject.clone()).collect();
        for subject in &beyond {
            self.rows.remove(subject);
        }
        (self, beyond)
    }
}

/// The monotonic counters of a row: its edit count, the counter that outranks it, and the rest.
fn counters(row: &Row) -> [u64; 3] {
    let (life, other) = match &row.fact {
        Fact::Bucket(properties) => (properties.generation, properties.activation.epoch),
        Fact::Removed { generation } => (*generation, 0),
        Fact::Change(change) => (change.mandates, change.version),
        Fact::Departure(departure) => (0, departure.version),
        Fact::Overruled(overruled) => (0, overruled.latest()),
        Fact::RemovedPlugin(removed) => (0, removed.number),
        Fact::Plugin(_) | Fact::Node(_) | Fact::Progress(_) => (0, 0),
        Fact::Incident(_) | Fact::Author(_) | Fact::Refill(_) | Fact::EarlierQuorum(_) => (0, 0),
        Fact::Policy(_) | Fact::Pause(_) | Fact::FirstDisks(_) | Fact::Unknown(_) => (0, 0),
    };
    [row.edit.count, life, other]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::Properties;
    use crate::metadata::row::Edit;
    use crate::names::{BucketName, NodeId};
    use crate::ring::change::RingChange;
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn carts() -> Subject {
        Subject::Bucket(BucketName::new("carts").expect("a good name"))
    }

    fn change(partitions: u16) -> RingChange {
        let partitions = Partitions::new(partitions).expect("a good count");
        RingChange::first(partitions, vec![Member::new(node("a"))]).expect("a good member")
    }

    /// A cluster with one bucket.
    fn cluster() -> Catalog {
        let mut catalog = Catalog::default();
        for (subject, fact) in [
            (Subject::Change, Fact::Change(Box::new(change(8)))),
            (carts(), Fact::Bucket(Properties::default())),
        ] {
            catalog.edit(subject, fact, node("a")).expect("in bounds");
        }
        catalog
    }

    /// What another node sends: one row.
    fn said(subject: Subject, count: u64, fact: Fact) -> Catalog {
        let mut catalog = Catalog::default();
        let by = node("z");
        catalog.insert(subject, Row::new(Edit { count, by }, fact));
        Catalog::decode(catalog.encode()).expect("it can be read")
    }

    #[test]
    fn a_forged_removal_does_not_take_a_name_for_good() {
        for generation in [1, ROW_STEPS_MAX, ROW_STEPS_MAX + 1, u64::MAX - 1, u64::MAX] {
            for count in [1, u64::MAX] {
                let mut here = cluster();
                let forged = said(carts(), count, Fact::Removed { generation });
                let (rows, _) = forged.within_reach_of(&here);
                assert!(here.merge(rows).is_ok());
                for fact in [
                    Fact::Removed { generation: 0 },
                    Fact::Bucket(Properties::default()),
                ] {
                    here.edit(carts(), fact, node("a")).expect("in bounds");
                }
                let known = here.bucket(&BucketName::new("carts").expect("a good name"));
                let known = known.expect("it was created again").clone();
                // A node that has only seen the forged row prefers it.
                let later = here.rows.get(&carts()).expect("a row");
                let before = Fact::Removed {
                    generation: known.generation - 1,
                };
                let before = Row::new(
                    Edit {
                        count: 1,
                        by: node("z"),
                    },
                    before,
                );
                assert!(later.wins_over(&before), "{generation} {count}");
            }
        }
    }

    #[test]
    fn rows_that_no_cluster_gets_to_are_left_out_and_the_others_are_not() {
        let far = ROW_STEPS_MAX + 2;
        let beyond = |version, mandates, partitions| {
            let change = RingChange {
                version,
                mandates,
                ..change(partitions)
            };
            said(Subject::Change, 2, Fact::Change(Box::new(change)))
        };
        let bucket = |epoch| {
            let mut properties = Properties::default();
            properties.activation.epoch = epoch;
            Fact::Bucket(properties)
        };
        let refused = [
            beyond(far, 0, 8),
            beyond(2, far, 8),
            beyond(2, 0, 16),
            said(carts(), far, Fact::Bucket(Properties::default())),
            said(carts(), 2, bucket(far)),
            said(Subject::Pause, u64::MAX, Fact::Pause(true)),
        ];
        for (place, rows) in refused.into_iter().enumerate() {
            let (left, beyond) = rows.within_reach_of(&cluster());
            assert_eq!((left, beyond.len()), (Catalog::default(), 1), "{place}");
        }
        for rows in [beyond(2, 1, 8), said(carts(), 9, bucket(7)), cluster()] {
            assert_eq!(rows.clone().within_reach_of(&cluster()), (rows, Vec::new()));
        }
        let newcomer = Catalog::default();
        let all = beyond(far, far, 8);
        assert_eq!(all.clone().within_reach_of(&newcomer), (all, Vec::new()));
    }
}
