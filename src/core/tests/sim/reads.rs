//! Reads of the disk end late and out of order, and see the disk at some moment in between.

use super::disk::Handle;
use super::mutant::Mutant;
use super::plan::{Manners, Plan};
use super::trace::Trace;
use super::world::{Happening, World};
use rand::RngExt as _;
use rejoin_core::replica::disk::jobs::ReadJob;

impl World {
    pub fn start_read(&mut self, node: usize, job: ReadJob) {
        self.reads.0 += 1;
        let (at_ms, life) = (self.read_delay_end(), self.nodes[node].life);
        self.queue.push(at_ms, Happening::Read { node, life, job });
    }

    pub fn run_read(&mut self, node: usize, job: ReadJob) {
        let job = job.run(&Handle(self.nodes[node].disk.clone()));
        let (at_ms, life) = (self.read_delay_end(), self.nodes[node].life);
        self.queue
            .push(at_ms, Happening::ReadEnded { node, life, job });
    }

    /// While there are faults, a few reads outlast what waits for them. A polite client's get must not fail.
    fn read_delay_end(&mut self) -> u64 {
        let is_calm = self.queue.is_at_peace
            || self.setup.plan.faults.is_empty()
            || self.setup.plan.manners == Manners::Polite;
        let longest_ms = match self.rng.random_range(0..400) {
            0 if !is_calm => 5_000,
            1..20 if !is_calm => 100,
            _ => 2,
        };
        self.now_ms + self.rng.random_range(0..=longest_ms)
    }
}

/// A put that is already open can meet the first hint for a node, or a failed write.
#[test]
fn hardly_any_read_makes_a_shard_wait() {
    let (mut jobs, mut blocking) = (0, 0);
    for seed in super::survey(100) {
        let mut world = World::new(
            Plan::of(super::plan::fresh(seed)),
            Mutant::None,
            Trace::hashed(),
        );
        world.run_to(30_000);
        jobs += world.reads.0;
        blocking += world.reads.1;
    }
    println!("{blocking} blocking reads, {jobs} jobs");
    assert!(blocking * 500 < jobs);
}
