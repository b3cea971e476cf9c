//! Reads of the disk end late and out of order, so a shard must not make them itself.

use super::mutant::Mutant;
use super::plan::Plan;
use super::world::World;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;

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
        jobs += world.cluster.read_jobs;
        blocking += world.cluster.blocking_reads;
    }
    println!("{blocking} blocking reads, {jobs} jobs");
    assert!(blocking * 500 < jobs);
}
