//! One step of a listing: ask the first N healthy nodes of a partition for a range of keys, wait for R, unite.
//!
//! Not in the paper, except for the choice of nodes (4.6). A key is listed if one of the R shows a value under it, so with
//! R + W > N no acknowledged key is missing; a key that was deleted moments ago may still show, which a get reveals. A fallback
//! has only the writes made while its primary was away, so at least one answer must come from a whole replica. Repairs
//! nothing and asks no resolver.
//!
//! Invariant: each of the R replicas reached the end that a step reports, so no earlier key is left out.

use super::quorum::QuorumState;
use super::quorum::WaitRound;
use super::quorum_tracker::QuorumTracker;
use super::replica_slot::{ReplicaRequest, Standing};
use super::request::GetError;
use crate::names::{ClientId, Millis, NodeId};
use crate::replica::key_range::{KeyRange, Listed, ListedKey};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// The live keys of a key range.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LiveKeys {
    /// In ascending order.
    pub live: Vec<Bytes>,
    /// Where the next step goes on; none: the partition has no more.
    pub next: Option<Bytes>,
    /// Too few replicas answered, so keys may be missing.
    pub is_partial: bool,
}

/// What the router has to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListStep {
    Wait,
    Answer(Box<LiveKeys>),
    Fail(GetError),
}

/// A listing step in flight.
#[derive(Debug)]
pub struct Listing {
    pub client: ClientId,
    pub key_range: KeyRange,
    deadline: Millis,
    tracker: QuorumTracker,
    replica_requests: Vec<ReplicaRequest>,
    round: WaitRound,
    found: BTreeMap<NodeId, Listed>,
    /// Those of them that may have missed deletes.
    behind: BTreeSet<NodeId>,
    /// Without a quorum, answer with the keys that were found.
    pub allows_partial: bool,
}

impl Listing {
    /// Starts the request with a quorum tracker; each wait round without an answer adds one more node.
    pub fn start(
        client: ClientId,
        key_range: KeyRange,
        tracker: QuorumTracker,
        round: WaitRound,
        deadline: Millis,
    ) -> Self {
        Self {
            client,
            key_range,
            deadline,
            replica_requests: tracker.replica_requests(),
            tracker,
            round,
            found: BTreeMap::new(),
            behind: BTreeSet::new(),
            allows_partial: false,
        }
    }

    /// The replicas that the router must send requests to, without duplicates.
    pub fn take_replica_requests(&mut self) -> Vec<ReplicaRequest> {
        self.replica_requests
            .extend(self.tracker.take_further_requests());
        std::mem::take(&mut self.replica_requests)
    }

    /// Fails at once where the cluster is too small for R.
    pub fn check(&mut self) -> ListStep {
        match self.is_short() && !self.allows_partial {
            true => self.end_short(),
            false => ListStep::Wait,
        }
    }

    /// Whether too few can answer.
    fn is_short(&self) -> bool {
        self.tracker.verdict() == QuorumState::Impossible
    }

    fn end_short(&mut self) -> ListStep {
        if self.allows_partial && !self.tracker.was_turned_away() {
            return ListStep::Answer(Box::new(self.unite()));
        }
        ListStep::Fail(GetError::too_few(&self.tracker))
    }

    pub fn on_reply(&mut self, from: &NodeId, standing: Standing, listed: Listed) -> ListStep {
        if !self.is_sound(&listed) {
            return self.on_failure(from);
        }
        if self.found.contains_key(from) || !self.tracker.asks(from) {
            return ListStep::Wait; // The network delivered it twice.
        }
        self.found.insert(from.clone(), listed);
        self.behind
            .extend((standing == Standing::Behind).then(|| from.clone()));
        // Only a primary can know all keys.
        let verdict = self.tracker.on_read(from, standing, false);
        self.advance(verdict)
    }

    /// A replica no longer owns the partition. The keys that it lists are still merged with the rest.
    pub fn on_released(
        &mut self,
        from: &NodeId,
        standing: Standing,
        left: Option<Listed>,
    ) -> ListStep {
        if left.as_ref().is_some_and(|listed| !self.is_sound(listed)) {
            return self.on_failure(from);
        }
        let knows = left.is_some();
        if let Some(listed) = left.filter(|_| self.tracker.asks(from)) {
            self.found.entry(from.clone()).or_insert(listed);
        }
        let (verdict, replica_request) = self.tracker.on_released(from, standing, knows);
        self.replica_requests.extend(replica_request);
        self.advance(verdict)
    }

    pub fn on_failure(&mut self, from: &NodeId) -> ListStep {
        let (verdict, replica_request) = self.tracker.on_failure(from);
        self.replica_requests.extend(replica_request);
        self.advance(verdict)
    }

    /// A replica is overloaded.
    pub fn on_overloaded(&mut self, from: &NodeId) -> ListStep {
        let (verdict, replica_request) = self.tracker.on_overloaded(from);
        self.replica_requests.extend(replica_request);
        self.advance(verdict)
    }

    fn advance(&mut self, verdict: QuorumState) -> ListStep {
        match verdict {
            QuorumState::Reached => ListStep::Answer(Box::new(self.unite())),
            QuorumState::Pending => ListStep::Wait,
            // Wait one round for silent replicas, because the error tells the client how many have answered.
            QuorumState::Impossible if !self.tracker.is_complete() => ListStep::Wait,
            QuorumState::Impossible => self.end_short(),
        }
    }

    /// When `on_timer` is due.
    pub fn wakes_at(&self) -> Millis {
        match self.tracker.is_worth_waking() || self.is_short() {
            true => self.round.ends_at().min(self.deadline),
            false => self.deadline,
        }
    }

    /// Handles the client's deadline or the end of a wait round.
    pub fn on_timer(&mut self, now: Millis) -> ListStep {
        if self.is_short() {
            return self.end_short();
        }
        if now >= self.deadline {
            return ListStep::Fail(GetError::deadline(&self.tracker));
        }
        self.round.restart(now);
        self.replica_requests.extend(self.tracker.on_late());
        ListStep::Wait
    }

    /// Handles the first contact with an awaited peer.
    pub fn on_met(&mut self, peer: &NodeId) -> ListStep {
        self.replica_requests.extend(self.tracker.on_met(peer));
        ListStep::Wait
    }

    /// Stops waiting for the first contact with a peer.
    pub fn on_given_up(&mut self, peer: &NodeId) -> ListStep {
        let verdict = self.tracker.on_given_up(peer);
        self.advance(verdict)
    }

    /// Whether a node keeps a copy of what is asked for.
    pub fn is_about(&self, node: &NodeId) -> bool {
        self.tracker.is_primary(node)
    }

    /// The nodes that did not answer in time.
    pub fn silent(&self) -> Vec<NodeId> {
        self.tracker.silent()
    }

    pub fn asks(&self, node: &NodeId) -> bool {
        self.tracker.asks(node)
    }

    /// A reply that named no end, or keys out of order, would make a listing leave keys out or never end.
    fn is_sound(&self, listed: &Listed) -> bool {
        let keys = listed.keys.iter().map(|listed| &listed.key);
        let is_ascending = listed.keys.is_sorted_by(|a, b| a.key < b.key);
        let goes_on = !(listed.more && listed.keys.is_empty());
        is_ascending && goes_on && keys.into_iter().all(|key| self.key_range.contains(key))
    }

    fn unite(&mut self) -> LiveKeys {
        let found = std::mem::take(&mut self.found);
        let ends = found.values().filter(|listed| listed.more);
        let ends = ends.filter_map(|listed| listed.keys.last());
        let end = ends.map(|listed| listed.key.clone()).min();
        let keys = found.iter().flat_map(|(node, listed)| {
            let is_behind = self.behind.contains(node);
            listed.keys.iter().map(move |listed| (is_behind, listed))
        });
        // A replica that is behind speaks only for the keys that no other knows.
        let is_deleted = |(is_behind, listed): &(bool, &ListedKey)| !is_behind && !listed.is_live;
        let deleted = BTreeSet::from_iter(
            keys.clone()
                .filter(is_deleted)
                .map(|(_, listed)| &listed.key),
        );
        let live: BTreeSet<Bytes> = keys
            .filter(|(is_behind, listed)| {
                listed.is_live && !(*is_behind && deleted.contains(&listed.key))
            })
            .map(|(_, listed)| listed.key.clone())
            .filter(|key| end.as_ref().is_none_or(|end| key <= end))
            .collect();
        LiveKeys {
            live: live.into_iter().collect(),
            next: end,
            is_partial: self.is_short(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::quorum::Needed;
    use crate::names::BucketName;
    use crate::ring::partition::PartitionId;
    use crate::ring::placement::PreferenceList;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    /// Keys in order; one behind a `-` is not live; `...` at the end: there are more.
    fn listed(text: &'static str) -> Listed {
        let mut listed = Listed::default();
        for word in text.split_whitespace() {
            match word {
                "..." => listed.more = true,
                _ => listed.keys.push(ListedKey {
                    key: Bytes::from(word.trim_start_matches('-')),
                    is_live: !word.starts_with('-'),
                }),
            }
        }
        listed
    }

    fn listing(r: u8, down: &[&str]) -> Listing {
        let key_range = KeyRange {
            bucket: BucketName::new("b").expect("a good name"),
            partition: PartitionId(0),
            prefix: Bytes::new(),
            after: Bytes::from("a"),
            items_max: 10,
            wanted: Default::default(),
        };
        let preference_list = PreferenceList {
            primaries: ["x", "y", "z"].map(node).to_vec(),
            pending: Vec::new(),
            heirs: BTreeMap::new(),
            fallbacks: vec![node("s"), node("t")],
        };
        let needed = Needed::new(r, 0);
        let tracker = QuorumTracker::new(
            &preference_list,
            |node| down.contains(&node.as_str()),
            needed,
        );
        Listing::start(
            ClientId(1),
            key_range,
            tracker,
            WaitRound::starting(Millis(0), 10),
            Millis(99),
        )
    }

    fn united(replies: [&'static str; 2]) -> (Vec<Bytes>, Option<Bytes>) {
        let mut listing = listing(2, &[]);
        assert_eq!(
            listing.on_reply(&node("x"), Standing::Asked, listed(replies[0])),
            ListStep::Wait
        );
        match listing.on_reply(&node("y"), Standing::Asked, listed(replies[1])) {
            ListStep::Answer(keys) => (keys.live, keys.next),
            other => panic!("{other:?}"),
        }
    }

    fn keys(text: &'static str) -> Vec<Bytes> {
        text.split_whitespace().map(Bytes::from).collect()
    }

    #[test]
    fn a_key_is_listed_if_one_replica_shows_it() {
        assert_eq!(united(["b -c -e", "b c d -e"]), (keys("b c d"), None));
    }

    #[test]
    fn a_step_ends_where_the_first_replica_stopped() {
        let after_c = Some(Bytes::from("c"));
        assert_eq!(united(["b c ...", "b d e f ..."]), (keys("b c"), after_c));
        // A replica that stopped early may have more keys after its last one.
        let after_b = Some(Bytes::from("b"));
        assert_eq!(united(["-b ...", "c d"]), (keys(""), after_b));
    }

    #[test]
    fn a_reply_that_would_leave_keys_out_is_a_failure() {
        for unsound in ["...", "c b", "b b", "a"] {
            let mut listing = listing(3, &["s", "t"]);
            listing.take_replica_requests();
            listing.on_reply(&node("x"), Standing::Asked, listed(unsound));
            let asked = listing.take_replica_requests();
            assert_eq!(asked[0].hint_for, Some(node("x")), "{unsound}: {asked:?}");
        }
    }

    #[test]
    fn a_reply_that_comes_twice_counts_once() {
        let mut listing = listing(2, &[]);
        assert_eq!(
            listing.on_reply(&node("x"), Standing::Asked, listed("b")),
            ListStep::Wait
        );
        assert_eq!(
            listing.on_reply(&node("x"), Standing::Asked, listed("b")),
            ListStep::Wait
        );
    }

    #[test]
    fn who_stands_in_counts_when_nobody_is_left_who_could_know_more() {
        let mut listing = listing(2, &["x"]);
        let asked: Vec<String> = (listing.take_replica_requests().iter())
            .map(|replica_request| replica_request.to.to_string())
            .collect();
        assert_eq!(asked, ["s", "y", "z"]);
        assert_eq!(
            listing.on_reply(&node("s"), Standing::Asked, listed("d")),
            ListStep::Wait
        );
        assert_eq!(
            listing.on_reply(&node("y"), Standing::Asked, listed("b")),
            ListStep::Wait
        );
        match listing.on_reply(&node("z"), Standing::Asked, listed("c")) {
            ListStep::Answer(found) => assert_eq!(found.live, keys("b c d")),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn who_is_silent_gets_somebody_beside() {
        let mut listing = listing(2, &[]);
        listing.take_replica_requests();
        assert_eq!(
            listing.on_reply(&node("y"), Standing::Asked, listed("b")),
            ListStep::Wait
        );
        assert_eq!(listing.wakes_at(), Millis(10));
        assert_eq!(listing.on_timer(Millis(10)), ListStep::Wait);
        let beside: Vec<_> = listing.take_replica_requests();
        assert_eq!(beside.len(), 2, "{beside:?}");
        assert!(matches!(
            listing.on_timer(Millis(99)),
            ListStep::Fail(GetError::Deadline { .. })
        ));
    }
}
