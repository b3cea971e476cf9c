//! When this node compares its copies with which other primary: rounds of anti-entropy (Dynamo 4.7).
//!
//! In a round each pair of primaries of each partition is compared once: by the lower-named of the two in even partitions, by the
//! higher-named in odd ones, so that the work is shared. A round on command compares this node's copies with those of all other
//! primaries.
//!
//! Invariant: a pair is compared at most once in a round of one node, and a round ends.

use super::difference::Mode;
use super::exchange::Job;
use crate::limits::{ANTI_ENTROPY_INTERVAL_MS_DEFAULT, ROUND_DELAY_MS};
use crate::names::{Millis, NodeId};
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeSet, VecDeque};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The partitions of one shard: every n-th partition, for n shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardShare {
    pub shard: u16,
    pub shards: u16,
}

/// Statistics of anti-entropy since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AntiEntropy {
    pub rounds_finished: u64,
    /// Wall clock of the last end of a round, milliseconds since 1970.
    pub finished_at_ms: u64,
    /// Keys in which something changed on either side.
    pub keys_repaired: u64,
    /// Comparisons of one partition with one peer.
    pub exchanges: u64,
    pub exchanges_failed: u64,
    pub is_in_progress: bool,
    /// Exchanges of the current round that have not started.
    pub exchanges_left: u64,
}

/// The rounds of one shard.
#[derive(Debug)]
pub struct Rounds {
    /// 0: only on command.
    interval_ms: u64,
    next_at: Option<Millis>,
    queue: VecDeque<Job>,
    /// The running comparison belongs to an earlier round. This round repeats it, so its failure does not count.
    has_leftover: bool,
    seed: u64,
    begun: u64,
    /// The latest round covers all copies, and somebody may wait for it.
    is_commanded: bool,
    status: AntiEntropy,
}

impl ShardShare {
    /// All partitions: the only shard of its node.
    pub const ALL: ShardShare = ShardShare {
        shard: 0,
        shards: 1,
    };

    pub fn holds(self, partition: PartitionId) -> bool {
        partition.0 % self.shards == self.shard
    }
}

impl Rounds {
    /// Rounds start at different times on shards with different seeds.
    pub fn new(seed: u64) -> Self {
        Self {
            interval_ms: ANTI_ENTROPY_INTERVAL_MS_DEFAULT,
            next_at: None,
            queue: VecDeque::new(),
            has_leftover: false,
            seed,
            begun: 0,
            is_commanded: false,
            status: AntiEntropy::default(),
        }
    }

    /// Milliseconds between two rounds; 0 leaves them to commands.
    pub fn set_interval(&mut self, now: Millis, interval_ms: u64) {
        self.interval_ms = interval_ms;
        self.next_at = None;
        self.arm(now);
    }

    /// Sets the time of the next round if there is none, at random in the second half of the interval.
    pub fn arm(&mut self, now: Millis) {
        if self.next_at.is_none() && self.interval_ms > 0 {
            let half = self.interval_ms.div_ceil(2);
            let rng = xxh3_64_with_seed(&self.begun.to_be_bytes(), self.seed);
            self.next_at = Some(now.after(half + rng % half));
        }
    }

    pub fn status(&self) -> AntiEntropy {
        AntiEntropy {
            exchanges_left: self.queue.len() as u64,
            ..self.status
        }
    }

    pub fn is_in_progress(&self) -> bool {
        self.status.is_in_progress
    }

    /// When the next round begins; none while one is in progress.
    pub fn wakes_at(&self) -> Option<Millis> {
        match self.status.is_in_progress {
            true => None,
            false => self.next_at,
        }
    }

    pub fn is_due(&self, now: Millis) -> bool {
        self.wakes_at().is_some_and(|at| at <= now)
    }

    /// Puts off a round that is due.
    pub fn delay(&mut self, now: Millis) {
        if self.is_due(now) {
            self.next_at = Some(now.after(ROUND_DELAY_MS));
        }
    }

    /// Begins a round over what this node is to compare by itself.
    pub fn begin(
        &mut self,
        me: &NodeId,
        placement: &Placement,
        counts: &BTreeSet<Replicas>,
        share: ShardShare,
    ) {
        self.is_commanded = false;
        self.fill(me, placement, counts, share, initiates);
    }

    /// Begins a round over all copies of this node, even if one is in progress.
    pub fn begin_all(
        &mut self,
        me: &NodeId,
        placement: &Placement,
        counts: &BTreeSet<Replicas>,
        share: ShardShare,
    ) {
        self.is_commanded = true;
        self.fill(me, placement, counts, share, |_, _, _| true);
    }

    fn fill(
        &mut self,
        me: &NodeId,
        placement: &Placement,
        counts: &BTreeSet<Replicas>,
        share: ShardShare,
        is_mine: impl Fn(&NodeId, &NodeId, PartitionId) -> bool,
    ) {
        self.begun += 1;
        self.next_at = None;
        self.status.is_in_progress = true;
        self.has_leftover = true;
        self.queue.clear();
        let partitions = placement.partitions().all();
        for partition in partitions.filter(|partition| share.holds(*partition)) {
            for n in counts {
                let primaries = placement.primaries(partition, *n);
                if !primaries.contains(me) {
                    continue;
                }
                let peers = primaries.into_iter().filter(|peer| peer != me);
                let peers = peers.filter(|peer| is_mine(me, peer, partition));
                self.queue.extend(peers.map(|peer| Job {
                    partition,
                    n: *n,
                    peer,
                    mode: Mode::Both,
                }));
            }
        }
    }

    /// The next comparison of the round; none at its end. Call it only while no comparison runs.
    pub fn next(&mut self, now: Millis, wall_ms: u64) -> Option<Job> {
        if !self.status.is_in_progress {
            return None;
        }
        self.has_leftover = false;
        if let Some(job) = self.queue.pop_front() {
            return Some(job);
        }
        self.status.is_in_progress = false;
        self.status.rounds_finished += 1;
        self.status.finished_at_ms = wall_ms;
        if self.is_commanded {
            // After a long round the next one is already due, and whoever waits for this one would never see it end.
            self.next_at = None;
        }
        self.arm(now);
        None
    }

    pub fn on_repaired(&mut self, keys: u64) {
        self.status.keys_repaired += keys;
    }

    pub fn on_end(&mut self, is_well: bool) {
        self.status.exchanges += 1;
        self.status.exchanges_failed += u64::from(!is_well && !self.has_leftover);
    }

    /// Skips a peer for the rest of the round. Its comparisons count as failed at once: if they were counted when their turn
    /// comes, the peer might be back by then, and whoever starts the next round would take them for failures of that one.
    pub fn skip(&mut self, peer: NodeId) {
        if !self.has_leftover {
            let planned = self.queue.len();
            self.queue.retain(|job| job.peer != peer);
            self.status.exchanges_failed += (planned - self.queue.len()) as u64;
        }
    }

    /// The placement changed: what is left of the round compares with the wrong nodes. A round on command starts over.
    pub fn on_placement(
        &mut self,
        me: &NodeId,
        placement: &Placement,
        counts: &BTreeSet<Replicas>,
        share: ShardShare,
    ) {
        if self.is_commanded && !self.queue.is_empty() {
            self.begin_all(me, placement, counts, share);
        } else {
            self.queue.clear();
        }
    }
}

/// Which of two primaries compares them.
fn initiates(me: &NodeId, peer: &NodeId, partition: PartitionId) -> bool {
    (me < peer) == partition.0.is_multiple_of(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::change::RingChange;
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;

    fn cluster<const N: usize>(names: [&str; N]) -> ([NodeId; N], Placement) {
        let nodes = names.map(|name| NodeId::new(name).expect("a good name"));
        let members = nodes.clone().map(Member::new).to_vec();
        let ring =
            RingChange::first(Partitions::new(8).expect("in bounds"), members).expect("a ring");
        let placement = Placement::new(&ring, Default::default()).expect("good members");
        (nodes, placement)
    }

    /// Ends all remaining comparisons well, and returns their number.
    fn finish(rounds: &mut Rounds) -> usize {
        std::iter::from_fn(|| rounds.next(Millis(0), 0).map(|_| rounds.on_end(true))).count()
    }

    #[test]
    fn comparisons_with_an_unreachable_peer_fail_at_once_and_not_later() {
        let (nodes, placement) = cluster(["a", "b", "c"]);
        let counts = [Replicas::spread(3)].into();
        let mut rounds = Rounds::new(0);
        rounds.begin_all(&nodes[0], &placement, &counts, ShardShare::ALL);
        let job = rounds.next(Millis(0), 0).expect("a comparison");
        rounds.on_end(false);
        rounds.skip(job.peer);
        assert_eq!(rounds.status().exchanges_failed, 8);
        assert_eq!(finish(&mut rounds), 8);
        assert_eq!(rounds.status().exchanges_failed, 8);
    }

    #[test]
    fn round_on_command_inherits_no_failure_from_the_round_that_it_replaces() {
        let (nodes, placement) = cluster(["a", "b"]);
        let counts = [Replicas::spread(2)].into();
        let mut rounds = Rounds::new(0);
        rounds.begin(&nodes[0], &placement, &counts, ShardShare::ALL);
        let job = rounds.next(Millis(0), 0).expect("a comparison");
        rounds.begin_all(&nodes[0], &placement, &counts, ShardShare::ALL);
        rounds.on_end(false);
        rounds.skip(job.peer);
        assert_eq!(finish(&mut rounds), 8);
        assert_eq!(rounds.status().exchanges_failed, 0);
    }

    #[test]
    fn round_on_command_is_followed_by_a_pause_however_long_it_took() {
        let (nodes, placement) = cluster(["a", "b"]);
        let mut rounds = Rounds::new(0);
        rounds.begin_all(&nodes[0], &placement, &BTreeSet::new(), ShardShare::ALL);
        rounds.arm(Millis(0));
        let end = Millis(2 * ANTI_ENTROPY_INTERVAL_MS_DEFAULT);
        assert_eq!(rounds.next(end, 0), None);
        assert!(rounds.wakes_at() > Some(end));
    }

    #[test]
    fn round_on_command_is_not_cut_short_by_a_new_placement() {
        let (nodes, placement) = cluster(["a", "b"]);
        let counts = [Replicas::spread(2)].into();
        let mut rounds = Rounds::new(0);
        rounds.begin_all(&nodes[0], &placement, &counts, ShardShare::ALL);
        rounds.on_placement(&nodes[0], &placement, &counts, ShardShare::ALL);
        assert_eq!(std::iter::from_fn(|| rounds.next(Millis(0), 0)).count(), 8);
    }
}
