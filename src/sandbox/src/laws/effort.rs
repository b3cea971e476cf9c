//! How much of each part of the check a plugin gets.
//!
//! A script's `merge` was searched from the inside when it was packed, at a fraction of the cost of a call from here, and the numbers
//! in its source say which sizes can matter to it. So it needs fewer calls than a plugin about which nothing is known.
//!
//! Invariant: the effort depends only on the plugin and its params (invariant 15).

use super::bounds::{
    LARGE_STAGES, MUTATED_CASES, OPERATION_FUEL, OPERATION_HISTORIES_ENOUGH,
    OPERATION_HISTORIES_MIN, REACHED_CASES_MAX, SCRIPT_SHARE,
};

/// The sizes of one check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Effort {
    /// The plugin sees nothing of a sibling but its value, so cases that differ only in the rest are one case.
    pub sees_only_values: bool,
    pub mutated_cases: usize,
    pub reached_cases: usize,
    /// Small histories that are run whatever they cost, unless the type lists more operations than they cover.
    pub histories: u64,
    /// Further ones run until this is spent.
    pub history_fuel: u64,
    /// As `LARGE_STAGES`.
    pub stages: Vec<(usize, usize, u64)>,
    /// Divides the fuel of the search.
    pub search_share: u64,
}

impl Effort {
    /// `script_sizes` are those of a plugin's description. Params can select code and limits that packing has not seen.
    pub fn new(script_sizes: Option<&[usize]>, has_params: bool) -> Self {
        match script_sizes {
            Some(sizes) if !has_params => Self::for_script(sizes),
            _ => Self {
                sees_only_values: false,
                mutated_cases: MUTATED_CASES,
                reached_cases: REACHED_CASES_MAX,
                histories: OPERATION_HISTORIES_ENOUGH,
                history_fuel: OPERATION_FUEL,
                stages: LARGE_STAGES.to_vec(),
                search_share: 1,
            },
        }
    }

    /// For a plugin that is already known to break a law, whose author is waiting for the counterexample.
    pub fn cut_short(&mut self) {
        self.mutated_cases = 0;
        self.reached_cases = 0;
        self.histories = OPERATION_HISTORIES_MIN;
        self.history_fuel = 0;
        self.stages.clear();
    }

    /// The first stage runs in full, and the second in part. A later one runs only if it is the first to pass a size.
    fn for_script(sizes: &[usize]) -> Self {
        // The first stage is where operations meet on one item, which shows most lost updates.
        let usual = LARGE_STAGES.into_iter().zip([1, SCRIPT_SHARE]).map(
            |((rounds, histories, fuel), share)| (rounds, histories / share, fuel / share as u64),
        );
        let needed = LARGE_STAGES[1..]
            .windows(2)
            .filter(|pair| {
                sizes
                    .iter()
                    .any(|size| (pair[0].0..pair[1].0).contains(size))
            })
            .map(|pair| pair[1]);
        Self {
            sees_only_values: true,
            mutated_cases: MUTATED_CASES / SCRIPT_SHARE,
            reached_cases: REACHED_CASES_MAX / SCRIPT_SHARE,
            histories: OPERATION_HISTORIES_ENOUGH / 2,
            history_fuel: OPERATION_FUEL / 2,
            stages: usual.chain(needed).collect(),
            search_share: SCRIPT_SHARE as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_gets_the_histories_that_pass_its_own_limits() {
        let rounds = |effort: Effort| Vec::from_iter(effort.stages.iter().map(|stage| stage.0));
        assert_eq!(rounds(Effort::new(Some(&[10]), false)), [0, 12]);
        assert_eq!(
            rounds(Effort::new(Some(&[12, 256]), false)),
            [0, 12, 36, 270]
        );
        assert_eq!(Effort::new(Some(&[]), true), Effort::new(None, false));
    }
}
