//! A consumer that follows a bucket's change feed through any node while everything goes wrong, and is killed now and then.
//!
//! Invariant: once the cluster is at rest and the consumer has caught up, its copy has the values that the owners have.

use super::consumer::{Consumer, values};
use super::history::Check;
use super::mutant::Mutant;
use super::plan::{Fault, Manners, Plan, fresh};
use super::run::WORK_MS_MAX;
use super::trace::Trace;
use super::world::World;
use super::{MUTANT_SEEDS, number, suite, survey};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::BucketTable;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Key};

const KEYS: usize = 12;
const STEP_MS: u64 = 20;
const TIMEOUT_MS: u64 = 5_000;
const LAST_PAGES_MAX: usize = 60;

fn plan(seed: u64) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(43));
    let mut plan = if rng.random_bool(0.3) {
        Plan::zoned(seed)
    } else {
        Plan::of(seed)
    };
    let (name, mut properties) = plan.buckets.pop_first().expect("there is a bucket");
    properties.feed = Some(FeedLimits {
        age_ms: *[300, 3_000, 86_400_000, 86_400_000]
            .choose(&mut rng)
            .expect("not empty"),
        bytes: 64 * 1024,
    });
    if plan.manners == Manners::Any && !plan.changes_members && rng.random_bool(0.3) {
        plan.reaping_ms = (2_000, 9_000);
        plan.faults.remove(&Fault::Rollback);
    }
    plan.keys = (0..KEYS)
        .map(|number| Key::new(name.clone(), format!("k{number}").into()).expect("a good key"))
        .collect();
    plan.buckets = BucketTable::from([(name, properties)]);
    // A record that vanishes without a trace is no change that a node could report.
    plan.faults.remove(&Fault::Forget);
    plan
}

impl World {
    /// None if the node fails, or dies meanwhile.
    fn read_page(
        &mut self,
        consumer: &Consumer,
        node: usize,
        keys_max: usize,
        wait_ms: u64,
    ) -> Option<Box<FeedPage>> {
        let request = consumer.request(self.setup.plan.keys[0].bucket(), keys_max, wait_ms);
        let life = self.nodes[node].life;
        let due_ms = self.now_ms + TIMEOUT_MS;
        self.step(
            node,
            Event::Feed {
                client: ClientId(u64::MAX),
                request,
                timeout_ms: TIMEOUT_MS,
            },
            None,
        );
        while self.feed_reply.is_none() && self.nodes[node].is_up() && self.nodes[node].life == life
        {
            if self.now_ms > due_ms {
                self.history
                    .accuse(Check::Replies, "a page of changes never came");
                break;
            }
            self.run_to(self.now_ms + STEP_MS);
        }
        self.feed_reply.take()?.ok()
    }

    /// False if a partition has too few whole owners left.
    fn catch_up(&mut self, consumer: &mut Consumer) -> bool {
        let node = self.setup.place(&self.setup.placement.nodes()[0]);
        let mut lacks_quorum = true;
        for _ in 0..LAST_PAGES_MAX {
            if let Some(page) = self.read_page(consumer, node, 100, 0) {
                lacks_quorum = page.lacks_quorum;
                let progress = consumer.apply(&page, usize::MAX);
                consumer.cursor = progress.cursor;
                if progress.is_caught_up {
                    return true;
                }
            }
        }
        assert!(
            lacks_quorum,
            "seed {}: the consumer never catches up",
            self.setup.plan.seed
        );
        false
    }
}

/// The consumer, if it could be judged.
fn run(seed: u64) -> Option<Consumer> {
    let mut plan = plan(seed);
    // On a slow link, a page may end before the slowest owner has answered.
    plan.settings.fallback_after_ms = plan.settings.fallback_after_ms.max(3 * plan.delay_ms_max);
    // A page that was applied and not saved is the only record of what a restored disk has lost.
    let kills = if plan.faults.contains(&Fault::Rollback) {
        0.0
    } else {
        0.2
    };
    let mut world = World::new(plan, Mutant::None, Trace::hashed());
    let mut consumer = Consumer::new(world.setup.placement.partitions().count());
    let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(47));
    while !world.clients.are_done() && world.now_ms < WORK_MS_MAX {
        let node = rng.random_range(0..world.nodes.len());
        if world.serves(node)
            && let Some(page) = world.read_page(
                &consumer,
                node,
                *[1, 3, 100].choose(&mut rng).expect("not empty"),
                rng.random_range(0..200),
            )
        {
            let progress = consumer.apply(
                &page,
                *[1, 2, usize::MAX].choose(&mut rng).expect("not empty"),
            );
            if !rng.random_bool(kills) {
                consumer.cursor = progress.cursor;
            }
        }
        world.run_to(
            world.now_ms
                + *[1, 1, 1, 30, 30, 1_500]
                    .choose(&mut rng)
                    .expect("not empty"),
        );
    }
    world.finish();
    let is_caught_up = world.catch_up(&mut consumer);
    if let Some(first) = world.history.violations.first() {
        panic!("seed {seed}: {first}");
    }
    if !is_caught_up {
        return None;
    }
    for (index, key) in world.setup.plan.keys.clone().iter().enumerate() {
        assert_eq!(
            consumer.values_of(key.bytes()),
            values(&world.copies(index)[0]),
            "seed {seed}: {key}"
        );
    }
    Some(consumer)
}

#[test]
fn a_consumer_ends_with_the_content_of_its_bucket() {
    if let Some(seed) = number("REJOIN_SEED") {
        return drop(run(seed));
    }
    let runs = Vec::from_iter(
        survey(suite::size(4 * MUTANT_SEEDS).max(40))
            .map(fresh)
            .map(run),
    );
    let judged = Vec::from_iter(runs.iter().flatten());
    let repeating = judged
        .iter()
        .filter(|consumer| consumer.resets > consumer.cursor.parts.len())
        .count();
    println!(
        "{} runs, {} judged, {repeating} with further resets",
        runs.len(),
        judged.len()
    );
    assert!(2 * judged.len() > runs.len() && repeating > 0);
}
