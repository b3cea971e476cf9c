//! How an edit of N, R and W affects writes that were acknowledged before it (Dynamo 4.5).
//!
//! Says when a `Transition` begins, and which N a node uses until it is over.
//!
//! Invariant: if no transition is open, R answers overlap every write that W replicas acknowledged, unless the settings never
//! guaranteed that.

use super::Properties;
use super::transition::{Transition, ZonedTransition};
use crate::names::NodeId;

impl Properties {
    /// The transition that an edit starts or continues; none if reads under either setting overlap all writes under the other, or
    /// never did.
    pub fn transition_to(&self, after: &Self, id: u64) -> Option<Box<Transition>> {
        let settings = |p: &Self| (p.chosen_replicas(), p.r, p.w);
        if settings(self) == settings(after) {
            return self.transition.clone();
        }
        let open = self.open_transition();
        let overlaps = |p: &Self, w: u8| p.r + w > p.n;
        let is_promised = overlaps(self, self.w) || overlaps(after, after.w);
        // Nodes learn of an edit one by one: some read by the earlier settings what others write by the new ones.
        let is_missed = is_promised && !(overlaps(after, self.w) && overlaps(self, after.w));
        let is_moving = self.chosen_replicas() != after.chosen_replicas();
        if open.is_none() && !is_moving && !is_missed {
            return None;
        }
        let replicas = open.map_or(0, |open| open.replicas);
        let replicas = replicas.max(self.n).max(after.n);
        let mut written = open.map_or(self.w, |open| open.written.min(self.w));
        if after.n < replicas {
            written = written.min(after.w); // Until the end, any of the replicas acknowledges.
        }
        let mut transition =
            Transition::new(id, replicas, written, after.n).begun_with(self.settled_replicas());
        let earlier = self.replicas();
        let all = earlier.union(after.chosen_replicas());
        transition.zoned = (all.per_zone > 0).then(|| ZonedTransition {
            all,
            was_spread: earlier.spread > 0,
            was_per_zone: earlier.per_zone > 0,
            is_moving: is_moving
                || open
                    .and_then(|open| open.zoned)
                    .is_some_and(|open| open.is_moving),
        });
        Some(Box::new(transition))
    }

    /// The transition that is in progress, if one is.
    pub fn open_transition(&self) -> Option<&Transition> {
        self.transition.as_deref().filter(|open| !open.is_over())
    }

    /// Whether a read may ask fewer replicas than these properties say: one by a node that has not adopted them, or by one
    /// that knows before others that replicas were given up.
    pub fn may_be_read_by_fewer(&self, nodes: &[NodeId]) -> bool {
        let open = self.open_transition();
        open.is_some_and(|open| open.drops_replicas() || !open.is_adopted_by(nodes))
    }

    /// The properties that shards use: until a transition is over, every replica is kept that may hold an acknowledged write.
    pub fn in_force(mut self) -> Self {
        match self.open_transition() {
            Some(open) if open.zoned.is_some() => {} // One number cannot stand for them; `replicas` does.
            Some(open) => self.n = self.n.max(open.replicas),
            None if self.has_given_up_replicas() => {}
            None => self.transition = None,
        }
        self
    }

    /// Whether some node kept copies by the settings before these, and may have dropped them since.
    pub fn has_given_up_replicas(&self) -> bool {
        let last = self.transition.as_ref();
        last.is_some_and(|last| last.drops_replicas())
    }

    /// Whether both have the same operator settings, ignoring the progress of a transition.
    pub fn is_set_like(&self, other: &Self) -> bool {
        let bare = |properties: &Self| Self {
            transition: None,
            ..properties.clone()
        };
        bare(self) == bare(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::transition::TransitionReport;
    use crate::codec::{Reader, Writer};

    fn set(n: u8, r: u8, w: u8) -> Properties {
        Properties {
            n,
            r,
            w,
            ..Properties::default()
        }
    }

    /// After an edit, as the catalog makes it.
    fn edited(before: &Properties, after: Properties, id: u64) -> Properties {
        let transition = before.transition_to(&after, id);
        Properties {
            transition,
            ..after
        }
    }

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    /// The replicas, and the answers that a read by default waits for.
    fn read(properties: &Properties) -> (u8, u8) {
        let properties = properties.clone().in_force();
        let open = properties.open_transition();
        let answers = open.map_or(0, |open| open.answers(usize::from(properties.n)));
        (properties.n, answers.max(properties.r))
    }

    #[test]
    fn reads_meet_what_was_written_by_any_setting_since_the_last_settled_one() {
        let three = edited(&set(1, 1, 1), set(3, 2, 2), 1);
        assert_eq!(read(&three), (3, 3), "one of three holds what was written");
        let five = edited(&three, set(5, 3, 3), 2);
        assert_eq!(read(&five), (5, 5), "one of five may still hold it alone");
        let two = edited(&five, set(2, 1, 2), 3);
        assert_eq!(read(&two), (5, 5));
        assert_eq!(read(&edited(&set(3, 2, 2), set(5, 3, 3), 1)), (5, 4));
        assert_eq!(read(&edited(&set(3, 2, 2), set(1, 1, 1), 1)), (3, 3));
    }

    #[test]
    fn other_quorums_of_as_many_replicas_count_where_reads_would_miss_writes() {
        assert_eq!(read(&edited(&set(3, 1, 1), set(3, 2, 2), 1)), (3, 3));
        assert_eq!(read(&edited(&set(3, 2, 2), set(3, 1, 3), 1)), (3, 2));
        assert_eq!(read(&edited(&set(3, 2, 2), set(3, 1, 1), 1)), (3, 2));
        // A node that has not seen the edit reads too few replicas to overlap a new write.
        for (before, after) in [
            (set(3, 2, 2), set(3, 3, 1)),
            (set(3, 1, 3), set(3, 2, 2)),
            (set(3, 1, 3), set(3, 3, 1)),
        ] {
            assert!(edited(&before, after, 1).open_transition().is_some());
        }
        for (before, after) in [
            (set(3, 2, 2), set(3, 3, 2)),
            (set(3, 2, 2), set(3, 2, 3)),
            (set(3, 1, 1), set(3, 1, 2)),
            (set(3, 2, 2), set(3, 2, 2)),
        ] {
            assert_eq!(edited(&before, after, 1).transition, None);
        }
    }

    #[test]
    fn an_edit_of_something_else_leaves_a_transition_as_it_is() {
        let mut three = edited(&set(1, 1, 1), set(3, 2, 2), 1);
        let open = three.transition.as_mut().expect("under way");
        assert!(open.note(&node("a"), TransitionReport::Adopted));
        let other = Properties {
            ttl_ms: Some(1_000),
            ..three.clone()
        };
        assert_eq!(edited(&three, other, 2).transition, three.transition);
    }

    #[test]
    fn what_two_copies_say_is_united_in_any_order_and_its_bytes_grow() {
        let start = set(1, 1, 1).transition_to(&set(3, 2, 2), 7);
        let start = start.expect("one begins");
        let said = |reports: &[(&str, TransitionReport)]| {
            let mut copy = Transition::clone(&start);
            for (name, report) in reports {
                copy.note(&node(name), *report);
            }
            copy
        };
        let left = said(&[
            ("a", TransitionReport::Complete(5)),
            ("b", TransitionReport::Adopted),
        ]);
        let right = said(&[
            ("b", TransitionReport::Complete(4)),
            ("c", TransitionReport::Adopted),
        ]);
        let united = |one: &Transition, other: &Transition| {
            let mut both = one.clone();
            both.unite(other);
            both
        };
        let both = united(&left, &right);
        assert_eq!(both, united(&right, &left));
        let all = ["a", "b", "c"].map(node);
        assert!(both.is_adopted_by(&all) && !left.is_adopted_by(&all));
        assert_eq!((both.complete(&all, 4), both.complete(&all, 5)), (2, 1));
        let mut over = both.clone();
        over.end();
        assert_eq!(united(&both, &over), over);
        assert_eq!(united(&over, &both), over);
        let encoded = |transition: &Transition| {
            let mut writer = Writer::default();
            transition.encode(&mut writer);
            writer.finish()
        };
        assert!(encoded(&start) < encoded(&left) && encoded(&left) < encoded(&both));
        assert!(encoded(&both) < encoded(&over));
        for transition in [&*start, &both, &over] {
            let mut reader = Reader::new(encoded(transition));
            assert_eq!(Transition::decode(&mut reader).as_ref(), Ok(transition));
            assert_eq!(reader.finish(), Ok(()));
        }
    }
}
