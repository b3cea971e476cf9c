//! Chooses the seeds of a survey, and shrinks what fails in it.

use crate::checker::shrinking::shrink;
use crate::suite;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The first seed, and how many there are.
pub fn seeds(count_default: u64) -> (u64, u64) {
    let (base, count) = rejoin_sim::seeds::fresh(suite::size(count_default));
    println!("{count} seeds from {base} on");
    (base, count)
}

/// Fails after all seeds have run, with one example of each fault. `check` returns the number of accepted writes that it has
/// judged, or a fault with its evidence.
pub fn search<Setting: Debug, Step: Debug + Clone, Fault: Debug + Ord>(
    count_default: u64,
    draw: impl Fn(u64) -> (Setting, Vec<Step>),
    check: impl Fn(&Setting, &[Step]) -> Result<usize, (Fault, String)>,
) {
    let (base, count) = seeds(count_default);
    let mut judged = 0;
    let mut failed: BTreeMap<Fault, Vec<u64>> = BTreeMap::new();
    for seed in (0..count).map(|index| base.wrapping_add(index)) {
        let (setting, steps) = draw(seed);
        match check(&setting, &steps) {
            Ok(writes) => judged += writes as u64,
            Err((fault, _)) => failed.entry(fault).or_default().push(seed),
        }
    }
    println!("{judged} accepted writes judged");
    for (fault, seeds) in &failed {
        let (setting, steps) = draw(seeds[0]);
        let steps = shrink(steps, |steps| {
            check(&setting, steps).is_err_and(|(found, _)| found == *fault)
        });
        println!(
            "\n{fault:?} in {} seeds, such as {:?}",
            seeds.len(),
            &seeds[..seeds.len().min(8)]
        );
        let evidence = check(&setting, &steps).err().map(|(_, evidence)| evidence);
        println!("{setting:?}\n{steps:?}\n{}", evidence.unwrap_or_default());
    }
    assert!(
        failed.is_empty(),
        "replay one: REJOIN_SEED=SEED cargo test --test sim_types fresh_seeds"
    );
    assert!(count < 30 || judged > 2 * count, "too few writes succeed");
}
