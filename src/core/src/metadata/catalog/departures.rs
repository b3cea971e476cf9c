//! The departures that a catalog knows: one row per node and disk (4.8.1, law 9).
//!
//! Rows of two sides merge by union, and none is ever removed. Does not cover nodes that are not members because their change was
//! overruled: no row names them, and they hand over all that they have.
//!
//! Invariant: once a disk has departed, no merge makes it a disk of the cluster again.

use super::Catalog;
use super::remembered::Remembered;
use crate::limits::{CHANGE_TEXT_BYTES_MAX, DEPARTURES_OF_OUTSIDER_MAX};
use crate::metadata::departure::{Departure, DiskId};
use crate::metadata::row::{Edit, Fact, Row, Subject};
use crate::names::NodeId;
use crate::ring::change::RingChange;
use crate::ring::member;
use crate::ring::placement::Placement;
use std::collections::BTreeSet;

impl Catalog {
    /// Every departure, by node and disk.
    pub fn departures(&self) -> impl Iterator<Item = (&NodeId, DiskId, &Departure)> {
        self.rows
            .after(Subject::Pause)
            .filter_map(|(subject, row)| match (subject, &row.fact) {
                (Subject::Departure(node, disk), Fact::Departure(departure)) => {
                    Some((node, *disk, departure))
                }
                _ => None,
            })
    }

    pub fn departure(&self, node: &NodeId, disk: DiskId) -> Option<&Departure> {
        match &self.row(&Subject::Departure(node.clone(), disk))?.fact {
            Fact::Departure(departure) => Some(departure),
            _ => None,
        }
    }

    /// The departures of one node, by disk.
    pub fn departures_of<'a>(
        &'a self,
        node: &'a NodeId,
    ) -> impl Iterator<Item = (DiskId, &'a Departure)> {
        let subject = |disk| Subject::Departure(node.clone(), DiskId(disk));
        self.rows
            .within(subject(0)..=subject(u64::MAX))
            .filter_map(|(subject, row)| match (subject, &row.fact) {
                (Subject::Departure(_, disk), Fact::Departure(departure)) => {
                    Some((*disk, departure))
                }
                _ => None,
            })
    }

    /// The departure that bars a disk from bringing data into the cluster; none if it is not barred.
    ///
    /// Two sides that were forced apart may each have given the other up. Where that names most of the members, the member list
    /// wins: otherwise no node would be left to serve what was acknowledged.
    pub fn departed(&self, node: &NodeId, disk: DiskId) -> Option<&Departure> {
        let departure = self.departure(node, disk)?;
        if !departure.is_complete {
            return None;
        }
        let members = self.change().map_or(&[][..], |change| &change.members);
        let is_departed = |node: &NodeId| {
            let departure = self.departure(node, self.disk(node));
            departure.is_some_and(|departure| departure.is_complete)
        };
        let is_in_ring = disk == self.disk(node) && members.iter().any(|member| member.id == *node);
        if is_in_ring {
            let gone = members.iter().filter(|member| is_departed(&member.id));
            if 2 * gone.count() >= members.len() {
                return None;
            }
        }
        Some(departure)
    }

    /// Names the change that took a node out, for people. The row has the change that ended the move, which is a later one if
    /// the move was interrupted. It cannot have another, because nodes of all releases must write the same row.
    pub fn departure_cause(&self, node: &NodeId, departure: &Departure) -> String {
        let log = self.change().map_or(&[][..], |change| &change.log);
        let noted = (departure.version, departure.at_ms);
        let earlier = log
            .iter()
            .rev()
            .skip_while(|entry| (entry.version, entry.issued_at_ms) != noted);
        let name = node.as_str();
        let mut cancel = None;
        for entry in earlier {
            let words: Vec<&str> = entry.what.split(' ').collect();
            let cause = match words.as_slice() {
                ["leave" | "remove", nodes @ ..] if nodes.contains(&name) => Some(entry),
                ["replace", gone, ..] if *gone == name => Some(entry),
                ["join", nodes @ ..] | ["replace", _, "by", nodes @ ..]
                    if nodes.contains(&name) =>
                {
                    cancel
                }
                // The name may have been cut off.
                _ if entry.what.len() >= CHANGE_TEXT_BYTES_MAX => None,
                ["cancel", ..] => {
                    cancel = Some(entry);
                    continue;
                }
                _ => continue,
            };
            match cause {
                Some(cause) => return format!("change {} ({})", cause.version, cause.what),
                None => break,
            }
        }
        departure.to_string()
    }

    /// The rows about itself that a node outside the cluster may add to a member's catalog. Only new disks count against the limit.
    pub fn said_by(&self, node: &NodeId, member: &Self) -> Self {
        let room = DEPARTURES_OF_OUTSIDER_MAX.saturating_sub(member.departures_of(node).count());
        let (mut disks, new): (Vec<_>, Vec<_>) = self
            .departures_of(node)
            .map(|(disk, _)| disk)
            .partition(|disk| member.departure(node, *disk).is_some());
        disks.extend(new.into_iter().take(room));
        let left = disks
            .into_iter()
            .map(|disk| Subject::Departure(node.clone(), disk));
        let said: Vec<Subject> = left.chain([Subject::Node(node.clone())]).collect();
        self.only(&said)
    }

    /// The disk that a node has said it has.
    pub fn disk(&self, node: &NodeId) -> DiskId {
        self.node(node).map(|facts| facts.disk).unwrap_or_default()
    }

    /// Nodes that are no members and have departed with every disk that is known: their messages are dropped.
    pub fn departed_nodes(&self) -> BTreeSet<NodeId> {
        let change = self.change();
        let is_member = |node: &NodeId| {
            change.is_some_and(|change| member::position(&change.members, node).is_some())
        };
        let mut departed = BTreeSet::new();
        let mut draining = BTreeSet::new();
        let left = self.departures();
        let left = left.filter(|(node, _, departure)| departure.version > 0 && !is_member(node));
        for (node, _, departure) in left {
            match departure.is_complete {
                true => departed.insert(node.clone()),
                false => draining.insert(node.clone()),
            };
        }
        departed.difference(&draining).cloned().collect()
    }

    /// Nodes that have left and still hand over their remaining data.
    pub fn draining_nodes(&self) -> BTreeSet<NodeId> {
        let change = self.change();
        let members = change.map_or(&[][..], |change| &change.members);
        let draining = self.departures().filter(|(node, _, departure)| {
            !departure.is_complete && member::position(members, node).is_none()
        });
        draining.map(|(node, ..)| node.clone()).collect()
    }

    /// The row that a participating node gets when the current change ends, if that change takes it out alive.
    pub fn coming_departure(&self, node: &NodeId) -> Option<Departure> {
        let change = self.change()?;
        let is_leaving = member::position(&change.members, node).is_none()
            && !change.dead.contains(node)
            && change.before.nodes().contains(node);
        is_leaving.then(|| departure_by(change, false))
    }

    /// Records the nodes that left by a completed change. All nodes write the same rows.
    pub fn note_departures(&mut self, placement: &Placement) -> bool {
        let Some(change) = self.change().filter(|_| placement.is_settled()) else {
            return false;
        };
        let held = change.before.nodes().iter();
        let members_before = change.members_before.iter().map(|member| &member.id);
        let is_member = |node: &NodeId| member::position(&change.members, node).is_some();
        let left: BTreeSet<&NodeId> = held
            .chain(members_before)
            .chain(&change.dead)
            .filter(|node| !is_member(node))
            .collect();
        // The version does not name a change. A node that left by a rival of this one may have been an owner again since.
        let is_by_this = |found: &Departure| *found == departure_by(change, found.is_complete);
        let is_noted = |node: &NodeId| {
            let mut departures = self.departures_of(node);
            departures.any(|(disk, found)| is_by_this(found) || disk == self.disk(node))
        };
        let left = left.into_iter().filter(|node| !is_noted(node));
        let noted: Vec<(NodeId, DiskId, Departure)> = left
            .map(|node| {
                let departure = departure_by(change, change.dead.contains(node));
                (node.clone(), self.disk(node), departure)
            })
            .collect();
        let is_changed = !noted.is_empty();
        for (node, disk, departure) in noted {
            self.note_departure(node, disk, departure);
        }
        is_changed
    }

    /// The departure of a node's previous disk, if it now has another: a lost disk that is found or restored is outdated. Only
    /// the node itself knows which of two disks came later.
    pub fn replaced_disk(
        &self,
        node: &NodeId,
        known: DiskId,
        now: DiskId,
    ) -> Option<(Subject, Fact)> {
        let is_named = known != DiskId::default() && now != DiskId::default();
        let is_news = is_named && known != now && self.departure(node, known).is_none();
        // The remaining capacity is reserved for nodes that leave.
        if !is_news || !self.has_room(Remembered::DepartedDisks, 1) {
            return None;
        }
        let departure = Departure {
            is_complete: true,
            version: 0,
            at_ms: 0,
            what: "another data folder took its place".to_owned(),
        };
        let subject = Subject::Departure(node.clone(), known);
        Some((subject, Fact::Departure(departure)))
    }

    /// The nodes whose row here wins over a row of `other` that was edited as often, but names another disk. A founder that starts
    /// on an empty folder writes such a row, because it does not know its earlier one.
    pub fn rival_disks(&self, other: &Self) -> Vec<NodeId> {
        let smaller = if self.row_count() < other.row_count() {
            self
        } else {
            other
        };
        let rivals = smaller.nodes().filter(|(node, _)| {
            let subject = Subject::Node((*node).clone());
            let rows = self.row(&subject).zip(other.row(&subject));
            other
                .node(node)
                .is_some_and(|facts| facts.disk != self.disk(node))
                && rows.is_some_and(|(ours, theirs)| {
                    ours.edit.count == theirs.edit.count && ours.wins_over(theirs)
                })
        });
        rivals.map(|(node, _)| node.clone()).collect()
    }

    /// Whether the rows of another catalog show, for the first time, that a node has had another disk than this one.
    pub fn learns_of_other_disk(&self, incoming: &Self, node: &NodeId, disk: DiskId) -> bool {
        let edits = |catalog: &Self| {
            catalog
                .row(&Subject::Node(node.clone()))
                .map(|row| row.edit.count)
        };
        incoming
            .node(node)
            .is_some_and(|facts| facts.disk != disk && self.departure(node, facts.disk).is_none())
            && edits(incoming) >= edits(self)
    }

    /// Every node writes an identical row, so that no two nodes overrule each other.
    pub fn note_departure(&mut self, node: NodeId, disk: DiskId, departure: Departure) {
        let (count, by) = (1, node.clone());
        let row = Row::new(Edit { count, by }, Fact::Departure(departure));
        self.insert(Subject::Departure(node, disk), row);
    }
}

fn departure_by(change: &RingChange, is_complete: bool) -> Departure {
    let entry = change.log.last();
    Departure {
        is_complete,
        version: change.version,
        at_ms: entry.map_or(0, |entry| entry.issued_at_ms),
        what: entry.map(|entry| entry.what.clone()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::facts::NodeFacts;
    use crate::ring::change::ChangeLogEntry;
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;
    use std::collections::BTreeMap;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn members(names: &[&str]) -> Vec<Member> {
        names.iter().map(|name| Member::new(node(name))).collect()
    }

    /// A cluster of these nodes, each with a disk of its own number.
    fn cluster(names: &[&str]) -> Catalog {
        let partitions = Partitions::new(4).expect("in bounds");
        let change = RingChange::first(partitions, members(names)).expect("good members");
        let mut catalog = Catalog::default();
        let fact = Fact::Change(Box::new(change));
        catalog
            .edit(Subject::Change, fact, node("a"))
            .expect("in bounds");
        for (place, name) in names.iter().enumerate() {
            has_disk(&mut catalog, name, place as u64 + 1);
        }
        catalog
    }

    fn has_disk(catalog: &mut Catalog, name: &str, disk: u64) {
        let facts = NodeFacts {
            disk: DiskId(disk),
            ..NodeFacts::default()
        };
        let subject = Subject::Node(node(name));
        catalog
            .edit(subject, Fact::Node(facts), node(name))
            .expect("in bounds");
    }

    /// These are given up as dead, with nothing left to move.
    fn without(catalog: &mut Catalog, gone: &[&str], by: &str) {
        let last = catalog.change().expect("a cluster").clone();
        let is_gone = |id: &NodeId| gone.iter().any(|name| *id == node(name));
        let members: Vec<Member> = last
            .members
            .iter()
            .filter(|member| !is_gone(&member.id))
            .cloned()
            .collect();
        let change = RingChange {
            version: last.version + 1,
            before: RingChange::first(last.partitions().expect("a ring"), members.clone())
                .expect("good members")
                .before,
            ancestors: vec![last.id()],
            interrupted: None,
            mandates: last.mandates + 1,
            unproven: BTreeSet::new(),
            members,
            members_before: last.members,
            dead: gone.iter().map(|name| node(name)).collect(),
            log: vec![ChangeLogEntry {
                version: last.version + 1,
                issued_at_ms: 7,
                by: node(by),
                what: format!("remove {}", gone.join(" ")),
            }],
            zoned_before: Default::default(),
        };
        let placement = Placement::new(&change, BTreeMap::new()).expect("good members");
        let fact = Fact::Change(Box::new(change));
        catalog
            .edit(Subject::Change, fact, node(by))
            .expect("in bounds");
        assert!(catalog.note_departures(&placement));
        assert!(!catalog.note_departures(&placement), "once");
    }

    #[test]
    fn the_disk_of_a_removed_node_has_departed_and_another_disk_of_its_has_not() {
        let mut catalog = cluster(&["a", "b", "c"]);
        without(&mut catalog, &["c"], "a");
        assert!(catalog.departed(&node("c"), DiskId(3)).is_some());
        assert_eq!(catalog.departed(&node("c"), DiskId(9)), None);
        assert_eq!(catalog.departed(&node("b"), DiskId(2)), None);
        assert_eq!(catalog.departed_nodes(), BTreeSet::from([node("c")]));
        assert_eq!(Catalog::decode(catalog.encode()), Ok(catalog));
    }

    #[test]
    fn two_sides_that_note_a_departure_hold_one_row_and_what_one_side_noted_the_other_keeps() {
        let mut left = cluster(&["a", "b", "c", "d", "e"]);
        let mut right = left.clone();
        without(&mut left, &["d"], "a");
        without(&mut right, &["d"], "b");
        let (l, r) = (left.clone(), right.clone());
        assert!(left.merge(r).is_ok() && right.merge(l).is_ok());
        assert_eq!(left.hash(), right.hash());
        assert_eq!(left.departures().count(), 1);
        // The other side's change wins, and names `d` again: its disk stays departed.
        let mut winner = cluster(&["a", "b", "c", "d", "e"]);
        without(&mut winner, &["c"], "e");
        assert!(left.merge(winner).is_ok());
        let change = left.change().expect("a cluster");
        assert!(change.members.iter().any(|member| member.id == node("d")));
        assert!(left.departed(&node("d"), DiskId(4)).is_some());
        has_disk(&mut left, "d", 40); // It has come back with an empty one.
        assert_eq!(left.departed(&node("d"), DiskId(40)), None);
        assert!(left.departed(&node("d"), DiskId(4)).is_some());
    }

    #[test]
    fn where_each_side_has_given_the_other_up_the_members_are_believed() {
        let mut left = cluster(&["a", "b", "c", "d"]);
        let mut right = left.clone();
        without(&mut left, &["c", "d"], "a");
        without(&mut right, &["a", "b"], "d");
        assert!(left.merge(right).is_ok());
        for (name, disk) in [("c", 3), ("d", 4)] {
            assert_eq!(left.departed(&node(name), DiskId(disk)), None, "{name}");
        }
        for (name, disk) in [("a", 1), ("b", 2)] {
            assert!(left.departed(&node(name), DiskId(disk)).is_some(), "{name}");
        }
    }

    #[test]
    fn a_disk_that_another_has_taken_the_place_of_is_of_the_past_and_its_node_is_not() {
        let mut catalog = cluster(&["a", "b", "c"]);
        let said = catalog.replaced_disk(&node("c"), catalog.disk(&node("c")), DiskId(30));
        let (subject, fact) = said.expect("it has another disk");
        catalog.edit(subject, fact, node("c")).expect("in bounds");
        has_disk(&mut catalog, "c", 30);
        assert!(catalog.departed(&node("c"), DiskId(3)).is_some());
        assert_eq!(catalog.departed(&node("c"), DiskId(30)), None);
        assert_eq!(catalog.departed_nodes(), BTreeSet::new());
        assert_eq!(
            catalog.replaced_disk(&node("c"), catalog.disk(&node("c")), DiskId(30)),
            None
        );
    }
}
