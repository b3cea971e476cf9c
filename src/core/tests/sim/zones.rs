//! Runs in which the nodes are in zones, and whole zones are cut off, crash or lose their disks.
//!
//! All checks of an ordinary run apply. Buckets also move between spread and per-zone replicas while the members change.
//!
//! Invariant: a write survives as long as one of the zones that acknowledged it keeps its disks.

use super::history::{Check, Violation};
use super::mutant::Mutant;
use super::plan::{self, Fault, Manners, Plan};
use super::world::World;
use super::{Scenario, check, check_all, fresh_base, number, run, suite};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::Properties;
use rejoin_core::bucket::zones::{QuorumScope, Zoning};
use rejoin_core::coordinator::request::{PutReply, ZoneTerms};
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use rejoin_sim::network::Outage;
use rejoin_sim::trace::Trace;

const SEEDS_DEFAULT: u64 = 600;
const ZONED: Scenario = ("zones_are_lost", Plan::zoned);

impl Plan {
    /// The plan of a seed, with two or three zones.
    pub fn zoned(seed: u64) -> Self {
        let mut plan = Self::of(seed);
        let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(29));
        let is_strict = plan.is_strict() || plan.manners == Manners::Polite;
        let spares = plan.nodes.len() - plan.founders;
        plan.zones = rng.random_range(2..=3);
        plan.founders = rng.random_range(plan.founders.max(2 * plan.zones)..=9);
        plan.nodes = (0..plan.founders + spares).map(plan::node).collect();
        plan.clocks.resize(plan.nodes.len(), (0, 0));
        plan.settings.sign_of_life_ms = SIGN_OF_LIFE_MS;
        plan.asks_one_zone = is_strict && rng.random();
        plan.has_deaf_nodes &= !is_strict;
        if !is_strict {
            let faults = [Fault::ZoneCut, Fault::ZoneCrash, Fault::ZoneWipe];
            plan.faults
                .extend(faults.into_iter().filter(|_| rng.random_bool(0.7)));
        }
        let mut buckets = plan.buckets.clone();
        for bucket in buckets.values_mut() {
            plan.choose_zoning(bucket, is_strict, &mut rng);
        }
        plan.buckets = buckets;
        plan
    }

    pub fn zone_of(&self, node: usize) -> String {
        node.checked_rem(self.zones)
            .map(|zone| format!("z{zone}"))
            .unwrap_or_default()
    }

    /// Whether clients ask this node. In a run with one zone of clients, these nodes also never leave.
    pub fn is_asked(&self, node: usize) -> bool {
        !self.asks_one_zone || (node < self.founders && node.is_multiple_of(self.zones))
    }

    /// Gives most buckets replicas per zone. Local quorums overlap only for the clients of one zone.
    pub fn choose_zoning(&self, bucket: &mut Properties, is_strict: bool, rng: &mut ChaCha8Rng) {
        bucket.zoning = Zoning::default();
        if self.zones == 0 || rng.random_bool(0.3) {
            return;
        }
        let is_local = if is_strict {
            self.asks_one_zone
        } else {
            rng.random_bool(0.8)
        };
        bucket.zoning.is_per_zone = true;
        bucket.zoning.quorum = if is_local {
            QuorumScope::Local
        } else {
            QuorumScope::Global
        };
        bucket.n = bucket.n.min((self.founders / self.zones) as u8);
        bucket.r = bucket.r.min(bucket.n);
        bucket.w = bucket.w.min(bucket.n);
        if is_strict {
            bucket.w = bucket.n + 1 - bucket.r;
            (bucket.pr, bucket.pw) = (bucket.r, bucket.w);
        }
    }

    /// Every second put waits for two zones.
    pub fn zone_terms(&self, attempt: usize) -> ZoneTerms {
        let waits = self.zones > 0 && self.manners == Manners::Any && attempt.is_multiple_of(2);
        ZoneTerms {
            quorum: None,
            write_zones: waits.then_some(2),
        }
    }

    fn nodes_in(&self, zone: &str) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|node| self.zone_of(*node) == zone)
            .collect()
    }
}

impl World {
    /// Hits the zone of a node. One zone of a run at most loses its disks.
    pub fn strike_zone(&mut self, fault: Fault, node: usize) {
        let plan = &self.setup.plan;
        let zone = plan.nodes_in(&plan.zone_of(node));
        let is_doomed = plan.zone_of(node) == plan.zone_of((plan.seed / 7 % 3) as usize);
        self.cluster.network.heal();
        for &inside in &zone {
            match fault {
                Fault::ZoneCut => {
                    for outside in
                        (0..self.cluster.nodes.len()).filter(|other| !zone.contains(other))
                    {
                        self.cluster
                            .network
                            .separate(inside, outside, Outage::Either);
                    }
                }
                Fault::ZoneWipe if is_doomed => self.wipe(inside),
                _ => self.crash(inside),
            }
        }
    }

    /// Each zone that a reply names holds the write, and there are as many as the client asked for.
    pub fn check_zones(&mut self, attempt: usize, reply: &PutReply) {
        let plan = &self.setup.plan;
        let put = &self.history.attempts[attempt];
        let zones: Vec<Vec<usize>> = reply.zones.iter().map(|zone| plan.nodes_in(zone)).collect();
        let holds = |zone: &Vec<usize>| {
            self.history
                .holders(put.key, reply.dot, put.meant.ack, |node| {
                    zone.contains(&node)
                })
                > 0
        };
        let wanted = plan.zone_terms(attempt).write_zones.unwrap_or(0);
        let is_true = zones.len() >= usize::from(wanted) && zones.iter().all(holds);
        // Copies stay in their zone unless the operator moves them out of it.
        let stays = !plan.changes_members
            || (!plan.changes_quorums && plan.properties(put.key).zoning.is_per_zone);
        if !is_true {
            let what = format!(
                "put {attempt} needs {wanted} zones, and names {:?}",
                reply.zones
            );
            self.history.accuse(Check::Dishonest, what);
        } else if stays {
            self.history.attempts[attempt].zones = zones;
        }
    }

    /// Whether a put was acknowledged by a zone that has neither lost a disk nor been drained.
    pub fn has_intact_zone(&self, attempt: usize) -> bool {
        let put = &self.history.attempts[attempt];
        put.zones.iter().any(|zone| {
            !self
                .drained_zones
                .contains(&self.setup.plan.zone_of(zone[0]))
                && zone.iter().all(|node| {
                    !self.cluster.nodes[*node]
                        .notes
                        .harm
                        .touches(put.key, put.meant.ack)
                })
        })
    }
}

#[test]
fn no_law_breaks_when_zones_are_lost() {
    let count = number("REJOIN_SEEDS").unwrap_or(suite::size(SEEDS_DEFAULT));
    let (base, count) = number("REJOIN_SEED").map_or((fresh_base(), count), |seed| (seed, 1));
    println!("seeds {base} and the {count} that follow");
    check_all(base, count, ZONED);
}

#[test]
fn zone_that_acknowledges_without_storing_is_caught() {
    let violations = |number| {
        let plan = Plan::zoned(plan::fresh(number));
        run::run_plan(plan, Mutant::ConfirmsRelaysUnseen, Trace::hashed()).violations
    };
    let is_seen = |violation: Violation| violation.what.contains("needs 2 zones");
    assert!((0..40).flat_map(violations).any(is_seen));
}

#[test]
fn read_that_trusts_the_new_replicas_of_a_zone_is_caught() {
    let plans = (0..).map(|number| Plan::zoned(plan::fresh(number)));
    let mut violations = plans
        .filter(|plan| plan.asks_one_zone && plan.changes_quorums && plan.is_strict())
        .take(60)
        .flat_map(|plan| {
            run::run_plan(plan, Mutant::TrustsAddedReplicas, Trace::hashed()).violations
        });
    assert!(violations.any(|violation| violation.check == Check::Missed));
}

#[test]
fn transition_ends_although_the_report_of_a_restarted_newcomer_was_dropped() {
    check(9_223_372_036_863_791_970, ZONED);
}

#[test]
fn catalogs_agree_after_a_node_outside_the_cluster_has_lost_many_disks() {
    check(9_223_372_036_863_792_270, ZONED);
}

#[test]
fn cluster_comes_to_rest_after_a_leaver_was_wiped() {
    check(9_223_372_036_863_794_040, ZONED);
}
