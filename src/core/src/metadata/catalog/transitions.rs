//! Buckets whose N, R or W changed: the start, progress reports and end of their transitions (`docs/design.md#changing-n-r-or-w`).
//!
//! Invariant: a transition ends only when all participating nodes report completion under the same membership change.

use super::Catalog;
use crate::bucket::Properties;
use crate::bucket::transition::{Transition, TransitionReport};
use crate::codec::Writer;
use crate::metadata::row::{Edit, Fact, Subject};
use crate::names::{BucketName, NodeId};
use crate::ring::placement::Placement;
use xxhash_rust::xxh3::xxh3_64;

impl Catalog {
    /// What becomes of a bucket's transition with this edit.
    pub(super) fn transition(
        &self,
        subject: &Subject,
        edit: &Edit,
        after: &Properties,
    ) -> Option<Box<Transition>> {
        let Some(Fact::Bucket(before)) = self.fact(subject) else {
            return None; // A new bucket has nothing to copy.
        };
        let mut writer = Writer::default();
        subject.encode(&mut writer);
        writer.number(edit.count);
        writer.node(&edit.by);
        before.transition_to(after, xxh3_64(&writer.finish()))
    }

    /// Records a node's progress in a transition. Returns whether it was new.
    pub fn report(
        &mut self,
        bucket: &BucketName,
        transition: u64,
        node: &NodeId,
        report: TransitionReport,
    ) -> bool {
        let subject = Subject::Bucket(bucket.of(0));
        let Some(mut row) = self.rows.get(&subject).cloned() else {
            return false;
        };
        let Fact::Bucket(properties) = &mut row.fact else {
            return false;
        };
        let mut known = properties.transition.iter_mut();
        let is_news = known.any(|known| known.id == transition && known.note(node, report));
        if is_news {
            self.rows.insert(subject, row);
        }
        is_news
    }

    /// Ends the transitions that all participating nodes have reported as complete.
    pub fn end_transitions(&mut self, placement: &Placement) {
        // A node that was given up without a majority may hold data that no other node has copied. A refill may need the
        // replicas that the end would drop.
        if self.change().is_none() || !placement.may_reap() || !placement.refills().is_empty() {
            return;
        }
        let nodes = placement.nodes();
        let mut over = Vec::new();
        for (subject, row) in self.rows.buckets() {
            if let Fact::Bucket(properties) = &row.fact
                && let Some(open) = properties.open_transition()
                && open.complete(nodes, placement.precedence()) == nodes.len()
            {
                over.push((subject.clone(), row.clone()));
            }
        }
        for (subject, mut row) in over {
            if let Fact::Bucket(properties) = &mut row.fact
                && let Some(open) = &mut properties.transition
            {
                open.end();
            }
            self.rows.insert(subject, row);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::change::RingChange;
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;
    use std::collections::BTreeMap;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn carts() -> BucketName {
        BucketName::new("carts").expect("a good name")
    }

    fn set(catalog: &mut Catalog, (n, r, w): (u8, u8, u8), by: &str) {
        let properties = Properties {
            n,
            r,
            w,
            ..Properties::default()
        };
        let fact = Fact::Bucket(properties);
        let edited = catalog.edit(Subject::Bucket(carts()), fact, node(by));
        edited.expect("in bounds");
    }

    fn open(catalog: &Catalog) -> Option<&Transition> {
        catalog.bucket(&carts())?.open_transition()
    }

    /// Three members and a bucket with one copy.
    fn founded() -> (Catalog, Placement) {
        let members = ["a", "b", "c"].map(|name| Member::new(node(name)));
        let partitions = Partitions::new(8).expect("a good count");
        let change = RingChange::first(partitions, members.to_vec()).expect("good members");
        let placement = Placement::new(&change, BTreeMap::new()).expect("good members");
        let mut catalog = Catalog::default();
        let fact = Fact::Change(Box::new(change));
        let edited = catalog.edit(Subject::Change, fact, node("a"));
        edited.expect("in bounds");
        set(&mut catalog, (1, 1, 1), "a");
        (catalog, placement)
    }

    #[test]
    fn more_replicas_are_in_force_once_all_members_have_said_that_they_hold_everything() {
        let (mut catalog, placement) = founded();
        assert_eq!(open(&catalog), None);
        set(&mut catalog, (3, 2, 2), "a");
        let id = open(&catalog).expect("replicas were added").id;
        let complete = TransitionReport::Complete(placement.precedence());
        for name in ["a", "b"] {
            assert!(catalog.report(&carts(), id, &node(name), complete));
        }
        catalog.end_transitions(&placement);
        assert!(open(&catalog).is_some(), "c has not said so");
        assert!(!catalog.report(&carts(), id + 1, &node("c"), complete));
        assert!(catalog.report(&carts(), id, &node("c"), complete));
        let copy = Catalog::decode(catalog.encode());
        assert_eq!(copy.as_ref(), Ok(&catalog));
        catalog.end_transitions(&placement);
        assert_eq!(open(&catalog), None);
        assert_eq!(catalog.merge(copy.expect("it is read")), Ok(false));
    }

    #[test]
    fn two_sides_of_a_cut_that_both_raise_n_go_on_with_one_transition_from_the_same_start() {
        let (mut left, placement) = founded();
        let mut right = left.clone();
        set(&mut left, (3, 2, 2), "a");
        set(&mut right, (2, 1, 2), "b");
        let id = open(&left).expect("replicas were added").id;
        let complete = TransitionReport::Complete(placement.precedence());
        for name in ["a", "c"] {
            assert!(left.report(&carts(), id, &node(name), complete));
        }
        let other = left.clone();
        left.merge(right.clone()).expect("within bounds");
        right.merge(other).expect("within bounds");
        assert_eq!(left, right);
        let kept = open(&left).expect("nobody has copied anything for it");
        assert_eq!((kept.kept, kept.written), (2, 1));
        assert_eq!(kept.complete(placement.nodes(), 0), 0);
    }
}
