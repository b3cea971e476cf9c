//! Overruled membership changes, and which of their nodes may still hold the only copy of some data.
//!
//! Two sides of a network partition may each change the members, and one of the changes wins (`docs/design.md#membership-changes`). A node of the
//! losing change, still a member or not, may hold writes that only its side acknowledged: it hands them over before anything is
//! called settled (law 13, `docs/design.md#membership-changes`). Says nothing of nodes that have left by a change that came to its end.
//!
//! Invariant: merging is commutative, associative and idempotent; what is handed over stays so.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{CHANGES_OVERRULED_MAX, CHANGES_REMEMBERED_MAX, MEMBERS_MAX};
use crate::names::NodeId;
use crate::ring::change::{ChangeId, RingChange};
use std::collections::{BTreeMap, BTreeSet};

/// The latest changes that lost, by version: whether each node has handed over all that it held.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Overruled {
    changes: BTreeMap<(u64, ChangeId), BTreeMap<NodeId, bool>>,
}

/// A change names each node twice at most: as an old owner and as a new owner.
const NODES_MAX: usize = 2 * MEMBERS_MAX;

impl Overruled {
    /// Notes that one change lost against another. Does nothing if the winner descends from it, or if it is the first change: the
    /// founding change has moved nothing.
    pub fn note(&mut self, lost: &RingChange, kept: &RingChange) {
        let id = lost.id();
        if lost.version <= 1 || id == kept.id() || goes_on_from(kept, lost.version, id) {
            return;
        }
        let is_kept = |node: &NodeId| kept.members.iter().any(|member| member.id == *node);
        let had_been = |node: &NodeId| lost.members_before.iter().any(|m| m.id == *node);
        let members = lost.members.iter().map(|member| &member.id);
        // A former member has left, or was given up, by the change that is kept.
        let nodes = members.filter(|node| is_kept(node) || !had_been(node));
        let nodes = nodes.filter(|node| !kept.dead.contains(*node));
        let known = self.changes.entry((lost.version, id)).or_default();
        for node in nodes {
            known.entry(node.clone()).or_insert(false);
        }
        self.bound();
    }

    /// The highest version of a change that lost.
    pub fn latest(&self) -> u64 {
        self.changes
            .last_key_value()
            .map_or(0, |((version, _), _)| *version)
    }

    /// A node has handed over all that it held, or the operator has given it up.
    pub fn done(&mut self, node: &NodeId) {
        for nodes in self.changes.values_mut() {
            if let Some(is_done) = nodes.get_mut(node) {
                *is_done = true;
            }
        }
    }

    /// The nodes that have not handed over everything yet.
    pub fn owing(&self) -> BTreeSet<NodeId> {
        let all = self.changes.values().flatten();
        let owing = all.filter(|(_, is_done)| !**is_done);
        owing.map(|(node, _)| node.clone()).collect()
    }

    pub fn unite(&mut self, other: &Self) {
        for (change, nodes) in &other.changes {
            let known = self.changes.entry(*change).or_default();
            for (node, is_done) in nodes {
                *known.entry(node.clone()).or_insert(false) |= is_done;
            }
        }
        self.bound();
    }

    fn bound(&mut self) {
        while self.changes.len() > CHANGES_OVERRULED_MAX {
            self.changes.pop_first();
        }
        for nodes in self.changes.values_mut() {
            while nodes.len() > NODES_MAX {
                nodes.pop_last();
            }
        }
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.number(self.changes.len() as u64);
        for ((version, id), nodes) in &self.changes {
            writer.number(*version);
            writer.fixed(id.0);
            writer.number(nodes.len() as u64);
            for (node, is_done) in nodes {
                writer.node(node);
                writer.byte(u8::from(*is_done));
            }
        }
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut overruled = Self::default();
        for _ in 0..reader.number_max("overruled changes", CHANGES_OVERRULED_MAX)? {
            let change = (reader.number()?, ChangeId(reader.fixed()?));
            let mut nodes = BTreeMap::new();
            for _ in 0..reader.number_max("nodes", NODES_MAX)? {
                let node = reader.node()?;
                let is_done = match reader.byte()? {
                    0 => false,
                    1 => true,
                    _ => return Err(DecodeError::Malformed("a flag")),
                };
                nodes.insert(node, is_done);
            }
            overruled.changes.insert(change, nodes);
        }
        Ok(overruled)
    }
}

/// Whether a change descends from another. A change too old to be remembered is assumed to be an ancestor, as it is in a cluster
/// that never had a network partition.
fn goes_on_from(kept: &RingChange, version: u64, id: ChangeId) -> bool {
    if kept.ancestors.contains(&id) {
        return true;
    }
    let remembered = kept.ancestors.len().min(CHANGES_REMEMBERED_MAX) as u64;
    version < kept.version.saturating_sub(remembered)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn change(version: u64, members: &[&str], ancestors: &[&RingChange]) -> RingChange {
        let partitions = Partitions::new(4).expect("in bounds");
        let members = members.iter().map(|name| Member::new(node(name)));
        let first = RingChange::first(partitions, members.collect()).expect("good members");
        let before = ancestors.last().map(|parent| parent.members.clone());
        RingChange {
            version,
            members_before: before.unwrap_or_default(),
            ancestors: ancestors.iter().map(|parent| parent.id()).collect(),
            ..first
        }
    }

    #[test]
    fn newcomers_of_a_change_that_lost_owe_what_they_hold_and_those_of_one_that_was_gone_on_from_do_not()
     {
        let first = change(1, &["a", "b"], &[]);
        let joined = change(2, &["a", "b", "c"], &[&first]);
        let next = change(3, &["a", "b"], &[&first, &joined]);
        let mut overruled = Overruled::default();
        overruled.note(&joined, &next);
        overruled.note(&first, &next);
        assert_eq!(overruled, Overruled::default());
        let other = change(2, &["a"], &[&first]);
        overruled.note(&joined, &other);
        // b has left by the change that is kept.
        assert_eq!(overruled.owing(), BTreeSet::from([node("a"), node("c")]));
        overruled.done(&node("a"));
        let mut late = Overruled::default();
        late.note(&joined, &other);
        late.unite(&overruled);
        assert_eq!(late, overruled);
        let mut writer = Writer::default();
        late.encode(&mut writer);
        assert_eq!(
            Overruled::decode(&mut Reader::new(writer.finish())),
            Ok(late)
        );
    }
}
