//! A consumer that follows a bucket, or one of its collections, through any node while everything goes wrong, and is killed now and then.
//!
//! Invariant: once the cluster is at rest and the consumer has caught up, its copy has the values that the owners have.

use super::guests::{Guest, union};
use super::history::Check;
use super::mutant::Mutant;
use super::plan::{Fault, Manners, Plan, fresh};
use super::run::WORK_MS_MAX;
use super::world::World;
use super::{MUTANT_SEEDS, number, suite, survey};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::bucket::{BucketTable, Policy};
use rejoin_core::collection::Separator;
use rejoin_core::coordinator::feed::cursor::FeedCursor;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Key};
use rejoin_sim::consumer::{Consumer, values};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;

/// The first six are the collection `a`.
const KEYS: [&str; 12] = [
    "a", "a/", "a/1", "a/2", "a/3", "a/4", "a!", "a0", "ab/1", "b/1", "b/2", "c",
];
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
    properties.collection_separator = Separator::new("/").ok().filter(|_| rng.random_bool(0.5));
    let name = properties.stored_name(&name);
    plan.keys = KEYS
        .map(|key| Key::new(name.clone(), key.into()).expect("a good key"))
        .to_vec();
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
        let request = consumer.request(self.setup.plan.keys[0].bucket(), keys_max, wait_ms > 0);
        self.feed_wakes.clear();
        let life = self.cluster.nodes[node].life;
        let due_ms = self.cluster.now_ms + TIMEOUT_MS;
        self.step(
            node,
            Event::Feed {
                client: ClientId(u64::MAX),
                request,
                timeout_ms: TIMEOUT_MS,
            },
        );
        while self.feed_reply.is_none()
            && self.cluster.nodes[node].is_up()
            && self.cluster.nodes[node].life == life
        {
            if self.cluster.now_ms > due_ms {
                self.history
                    .accuse(Check::Replies, "a page of changes never came");
                break;
            }
            self.run_to(self.cluster.now_ms + STEP_MS);
        }
        let page = self.feed_reply.take()?.ok()?;
        let until_ms = self.cluster.now_ms + wait_ms;
        while page.is_empty() && self.feed_wakes.is_empty() && self.cluster.now_ms < until_ms {
            self.run_to(self.cluster.now_ms + STEP_MS);
        }
        Some(page)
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
    let trace = number("REJOIN_SEED").map_or_else(Trace::hashed, |_| Trace::kept());
    let mut world = World::new(plan, Mutant::None, trace);
    let mut consumer = Consumer::new(world.setup.placement.partitions().count());
    let first = &world.setup.plan.keys[0];
    if first.bucket().separator().is_some() {
        consumer.cursor =
            FeedCursor::of_collection("a".into(), world.setup.placement.partition_of(first));
    }
    let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(47));
    while !world.clients.are_done() && world.cluster.now_ms < WORK_MS_MAX {
        let node = rng.random_range(0..world.cluster.nodes.len());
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
            world.cluster.now_ms
                + *[1, 1, 1, 30, 30, 1_500]
                    .choose(&mut rng)
                    .expect("not empty"),
        );
    }
    world.finish();
    let is_caught_up = world.catch_up(&mut consumer);
    if let Some(first) = world.history.violations.first() {
        panic!("seed {seed}: {first}\n{}", world.cluster.trace.tail());
    }
    if !is_caught_up {
        return None;
    }
    for (index, key) in world.setup.plan.keys.clone().iter().enumerate() {
        let shown = consumer.shown(key.bytes());
        if consumer.cursor.collection.is_some() && index >= 6 {
            assert_eq!(shown, None, "seed {seed}: {key}");
            continue;
        }
        let stored = world.copies(index).remove(0);
        let policy = &world.setup.plan.properties(index).policy;
        let is_resolved_by =
            |guest: Guest| stored.has_siblings(0) && *policy == Policy::Resolver(guest.binding());
        // As in a get, siblings that the resolver deletes are no value.
        if shown.is_none() && is_resolved_by(Guest::Deletes) {
            continue;
        }
        assert_eq!(
            consumer.values_of(key.bytes()),
            values(&stored),
            "seed {seed}: {key}"
        );
        if let Some(value) = shown.filter(|it| it.error.is_none())
            && is_resolved_by(Guest::Union)
            && !world.setup.plan.rebinds
        {
            let merged = Vec::from_iter(value.shown.versions.iter().filter_map(|it| it.bytes()));
            assert_eq!(merged, [&union(stored.values())], "seed {seed}: {key}");
        }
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
