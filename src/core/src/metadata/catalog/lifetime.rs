//! What a cluster never forgets: the names of nodes and buckets, and departed disks.
//!
//! Invariant: while a member runs an earlier release, the catalog stays within what that release reads.

use super::Catalog;
use super::remembered::Remembered;
use crate::limits::{BUCKET_NAMES_MAX, DEPARTURES_MAX, NODE_NAMES_MAX};

/// From this version of the peer protocol on, nodes read catalogs with a long history.
const LONG_HISTORY_SINCE: u32 = 8;
const EARLIER_NAMES_MAX: usize = 4_096;
const EARLIER_DEPARTURES_MAX: usize = 8_192;

impl Catalog {
    pub fn remembered(&self, kind: Remembered) -> usize {
        self.rows.remembered(kind)
    }

    pub fn lifetime_limit(&self, kind: Remembered) -> usize {
        match (kind, self.allows_long_history()) {
            (Remembered::NodeNames, true) => NODE_NAMES_MAX,
            (Remembered::BucketNames, true) => BUCKET_NAMES_MAX,
            (Remembered::DepartedDisks, true) => DEPARTURES_MAX,
            (Remembered::DepartedDisks, false) => EARLIER_DEPARTURES_MAX,
            (_, false) => EARLIER_NAMES_MAX,
        }
    }

    /// Whether so many more rows of a kind fit.
    pub fn has_room(&self, kind: Remembered, more: usize) -> bool {
        let wanted = self.remembered(kind) + more;
        wanted <= EARLIER_NAMES_MAX || wanted <= self.lifetime_limit(kind)
    }

    pub(super) fn allows_long_history(&self) -> bool {
        self.change().is_some_and(|change| {
            change.members.iter().all(|member| {
                self.node(&member.id)
                    .is_some_and(|facts| facts.speaks.max >= LONG_HISTORY_SINCE)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::catalog::EditError;
    use crate::metadata::facts::{NodeFacts, Speaks};
    use crate::metadata::row::{Fact, Subject};
    use crate::names::{BucketName, NodeId};
    use crate::ring::change::RingChange;
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;

    #[test]
    fn bucket_names_run_out_later_once_all_members_are_upgraded() {
        let me = NodeId::new("a").expect("a good name");
        let change = RingChange::first(
            Partitions::new(8).expect("in bounds"),
            vec![Member::new(me.clone())],
        )
        .expect("a ring");
        let mut catalog = Catalog::default();
        let mut edit = |subject, fact| catalog.edit(subject, fact, me.clone());
        let bucket = |number: usize| {
            Subject::Bucket(BucketName::new(&format!("b{number}")).expect("a good name"))
        };
        edit(Subject::Change, Fact::Change(Box::new(change))).expect("in bounds");
        for (version, limit) in [(7, 4_096), (8, 40_000)] {
            let facts = NodeFacts {
                speaks: Speaks::upto(version),
                ..NodeFacts::default()
            };
            edit(Subject::Node(me.clone()), Fact::Node(facts)).expect("in bounds");
            for number in 0..limit {
                edit(bucket(number), Fact::Removed { generation: 0 }).expect("within the limit");
            }
            assert_eq!(
                edit(bucket(limit), Fact::Bucket(Default::default())),
                Err(EditError::BucketNames(limit))
            );
            edit(bucket(0), Fact::Bucket(Default::default())).expect("a name can be reused");
        }
        assert!(Catalog::decode(catalog.encode()) == Ok(catalog));
    }
}
