//! Fetches the partitions that this node's disk lacks from their other owners (invariant 17).
//!
//! The placement says what is missing. A pass over a partition takes from every owner that is up, nearest first, because each may
//! have acknowledged a write together with the lost disk. The partition is then whole, and the other owners follow when they are back.
//! So does a sick owner, once the pass has taken from a whole one (invariant 19).
//!
//! Invariant: a partition is reported only after a pass that took from a whole replica, or from all owners if none has lost anything.

use super::exchanges::{EndedExchange, ExchangePurpose, Exchanges};
use crate::health::{Ability, Ailment};
use crate::limits::TRANSFER_RETRY_MS;
use crate::limits::disk::NO_PROGRESS_MS;
use crate::machine::context::ShardContext;
use crate::machine::context::peer_state::PeerState;
use crate::machine::effect::Effect;
use crate::names::{Millis, NodeId};
use crate::repair::difference::Mode;
use crate::repair::exchange::{ExchangeError, Job};
use crate::ring::partition::PartitionId;
use crate::ring::refill::{Holding, Refilled};
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A partition, for the buckets with these replicas.
type Part = (PartitionId, Replicas);

/// A source is left for one that is so many times faster.
const FASTER_TIMES: u64 = 4;

/// One shard's part of the refill.
#[derive(Debug, Default)]
pub struct Refills {
    id: Option<u64>,
    /// The parts that no exchange works on, in the order in which they are due.
    queue: VecDeque<(Millis, Part)>,
    /// For each part, the owners that this pass has taken from, and what they held.
    taken: BTreeMap<Part, BTreeMap<NodeId, Holding>>,
    /// For each part that is being taken from its first source, when that source is compared with the others.
    trials: BTreeMap<Part, Millis>,
    /// The parts whose source was not known to be stuck when it was chosen.
    hopeful: BTreeSet<Part>,
    /// The keys that each source delivered in the latest trial that it did not finish.
    paces: BTreeMap<NodeId, u64>,
    /// The replicas of each bucket, and those of them that have all of it.
    kinds: BTreeSet<(Replicas, Replicas)>,
    /// Since when each zone has had a node that is being refilled.
    zones: BTreeMap<String, Millis>,
}

impl Refills {
    pub fn on_view(&mut self, cx: &ShardContext, exchanges: &mut Exchanges) {
        let placement = cx.view.placement();
        let now = cx.now.monotonic;
        let zones = placement
            .zones_among(placement.refills().keys())
            .into_iter();
        self.zones = zones
            .map(|zone| (zone.to_owned(), self.zone_since(zone).unwrap_or(now)))
            .collect();
        let id = placement.open_refills().get(cx.view.me()).copied();
        if std::mem::replace(&mut self.id, id) != id {
            exchanges.cancel(ExchangePurpose::Refill);
            self.queue.clear();
            self.taken.clear();
            self.trials.clear();
            self.paces.clear();
        }
        if id.is_none() {
            return;
        }
        self.kinds = cx
            .view
            .buckets()
            .values()
            .map(|bucket| (bucket.replicas(), bucket.settled_replicas()))
            .collect();
        for partition in cx.view.partitions() {
            for part in self.kinds.iter().map(|(n, _)| (partition, *n)) {
                if is_kept(cx, part) && !self.taken.contains_key(&part) {
                    self.taken.insert(part, BTreeMap::new());
                    self.queue.push_front((now, part));
                }
            }
        }
    }

    pub fn zone_since(&self, zone: &str) -> Option<Millis> {
        self.zones.get(zone).copied()
    }

    pub fn start(&mut self, cx: &mut ShardContext, exchanges: &mut Exchanges) {
        let now = cx.now.monotonic;
        self.leave_slow_sources(cx, exchanges);
        while exchanges.has_capacity(ExchangePurpose::Refill)
            && let Some((_, part)) = self.queue.pop_front_if(|(due, _)| *due <= now)
        {
            if !is_kept(cx, part) {
                self.taken.remove(&part);
            } else if let Some(peer) = self.advance(cx, part) {
                let (partition, n) = part;
                self.hopeful.remove(&part);
                self.hopeful.extend((!is_stuck(cx, &peer)).then_some(part));
                if self.taken.get(&part).is_some_and(BTreeMap::is_empty) {
                    self.trials.insert(part, now.after(NO_PROGRESS_MS));
                }
                exchanges.start(
                    ExchangePurpose::Refill,
                    Job {
                        partition,
                        n,
                        peer,
                        mode: Mode::Take,
                    },
                    now,
                );
            } else {
                // Also after a report, in case it does not reach the catalog.
                self.queue.push_back((now.after(TRANSFER_RETRY_MS), part));
            }
        }
    }

    /// A source behind a thin link, or with a slow disk, never fails an exchange. It has to say that it is slow, or be outpaced.
    fn leave_slow_sources(&mut self, cx: &mut ShardContext, exchanges: &mut Exchanges) {
        let now = cx.now.monotonic;
        exchanges.cancel_if(ExchangePurpose::Refill, |job, keys| {
            let part = (job.partition, job.n);
            let is_over = self.trials.get(&part).is_some_and(|at| *at <= now);
            if is_over {
                self.trials.remove(&part);
                self.paces.insert(job.peer.clone(), keys);
            }
            let is_left = (is_over && is_outpaced(cx, &self.paces, part, &job.peer))
                || (is_stuck(cx, &job.peer) && self.hopeful.remove(&part));
            if is_left {
                self.trials.remove(&part);
                cx.activity.keys_refilled += keys;
                self.queue.push_front((now, part));
            }
            is_left
        });
    }

    /// The next owner to take from. At the end of a pass, reports the part or starts over.
    fn advance(&mut self, cx: &mut ShardContext, (partition, n): Part) -> Option<NodeId> {
        let placement = cx.view.placement();
        let taken = self.taken.get_mut(&(partition, n))?;
        let mut owners = placement.primaries(partition, n);
        owners.retain(|node| node != cx.view.me() && !placement.is_dead(node));
        // What an owner has said counts for more than what the catalog says of it.
        let holding = |node: &NodeId| {
            taken.get(node).copied().or_else(|| {
                (cx.peers.state(node) != PeerState::Down)
                    .then(|| placement.holding(partition, n, node))
            })
        };
        let has_owner = |counts: &dyn Fn(&NodeId) -> bool| {
            let mut kinds = self.kinds.iter().filter(|(all, _)| *all == n);
            kinds.all(|(_, settled)| {
                placement
                    .primaries(partition, *settled)
                    .iter()
                    .any(|node| owners.contains(node) && counts(node))
            })
        };
        let are_all_there = owners
            .iter()
            .all(|node| holding(node).is_some_and(|holding| holding < Holding::Emptied));
        // An owner that is behind because it is sick will do only together with all the others.
        let has_source = has_owner(&|node| {
            holding(node) == Some(Holding::Whole)
                || (are_all_there
                    && !cx.can(node, Ability::Store)
                    && placement.holding(partition, n, node) == Holding::Whole)
        });
        let has_taken_whole = has_owner(&|node| taken.get(node) == Some(&Holding::Whole));
        let has_no_loss =
            placement.holding(partition, n, cx.view.me()) < Holding::Emptied && are_all_there;
        let is_whole = placement.holding(partition, n, cx.view.me()) == Holding::Whole;
        if !is_whole && !has_source && !has_no_loss {
            taken.clear();
            return None;
        }
        owners.retain(|node| !taken.contains_key(node));
        // An emptied owner may not have known the bucket yet, and have left out a hint that it had taken.
        let is_complete =
            owners.is_empty() && taken.values().all(|holding| *holding < Holding::Emptied);
        owners.retain(|node| cx.peers.state(node) != PeerState::Down);
        owners.retain(|node| is_whole || !has_taken_whole || !is_stuck(cx, node));
        let next = owners.into_iter().min_by_key(|node| {
            (
                is_stuck(cx, node),
                cx.view.is_remote(partition, node),
                is_outpaced(cx, &self.paces, (partition, n), node),
            )
        });
        if next.is_none() && (is_complete || !is_whole) {
            cx.outbox.push(Effect::Refilled(Refilled {
                id: self.id?,
                is_complete,
                partition,
                n,
            }));
        }
        if next.is_none() && is_whole {
            taken.retain(|_, holding| *holding < Holding::Emptied);
        }
        next
    }

    pub fn on_exchange_ended(&mut self, cx: &mut ShardContext, ended: EndedExchange) {
        let now = cx.now.monotonic;
        let Job {
            partition, n, peer, ..
        } = ended.job;
        self.trials.remove(&(partition, n));
        cx.activity.keys_refilled += ended.keys_repaired;
        if ended.outcome.is_ok() {
            self.taken
                .entry((partition, n))
                .or_default()
                .insert(peer, ended.peer_holding);
            return self.queue.push_front((now, (partition, n)));
        }
        if ended.outcome == Err(ExchangeError::Stalled) {
            cx.on_silence([&peer]);
        }
        self.queue
            .push_back((now.after(TRANSFER_RETRY_MS), (partition, n)));
    }

    pub fn next_deadline(&self, exchanges: &Exchanges) -> Option<Millis> {
        self.queue
            .front()
            .map(|(due, _)| *due)
            .filter(|_| exchanges.has_capacity(ExchangePurpose::Refill))
            .into_iter()
            .chain(self.trials.values().copied())
            .min()
    }
}

/// A full owner is not stuck: it may be the only one left with a write that the lost disk acknowledged.
fn is_stuck(cx: &ShardContext, node: &NodeId) -> bool {
    let health = cx.health_of(node);
    health.is_slow() || health.has(Ailment::NoProgress)
}

/// Whether another owner is as near, and much faster or not known to be slow.
fn is_outpaced(
    cx: &ShardContext,
    paces: &BTreeMap<NodeId, u64>,
    (partition, n): Part,
    node: &NodeId,
) -> bool {
    let placement = cx.view.placement();
    let is_remote = |node| cx.view.is_remote(partition, node);
    let owners = placement.primaries(partition, n);
    paces.get(node).is_some_and(|pace| {
        owners.iter().any(|other| {
            other != cx.view.me()
                && cx.can(other, Ability::Upkeep)
                && placement.holding(partition, n, other) == Holding::Whole
                && (is_remote(node) || !is_remote(other))
                && paces
                    .get(other)
                    .is_none_or(|its| *its > pace * FASTER_TIMES)
        })
    })
}

fn is_kept(cx: &ShardContext, (partition, n): Part) -> bool {
    let view = cx.view.for_transfers();
    view.counts.contains(&n) && view.placement.keeps(partition, n, view.me)
}
