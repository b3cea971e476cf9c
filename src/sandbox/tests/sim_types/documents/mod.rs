//! Four writers keep a document open in a bucket that merges edits, under real scripts and the faults of `run`.

mod plan;
mod session;

use crate::checker::documents::Anomaly;
use crate::checker::edits::Fault;
use session::{Mutant, Session};
use std::collections::BTreeSet;

const SEEDS_DEFAULT: u64 = 1_000;

#[test]
fn every_edit_holds_in_fresh_seeds() {
    crate::survey::search(SEEDS_DEFAULT, plan::draw, |start, moves| {
        Session::play(start, moves, None)
    });
}

#[test]
fn variants_without_deferral_or_own_dots_are_caught() {
    for mutant in [Mutant::NoDeferral, Mutant::NoOwnDots] {
        let mut missing = BTreeSet::from(
            [Fault::RevivedRemoval, Fault::OverwrittenChange].map(Anomaly::Document),
        );
        let is_caught = (0..SEEDS_DEFAULT).map(plan::draw).any(|(start, moves)| {
            if let Err((anomaly, _)) = Session::play(&start, &moves, Some(mutant)) {
                missing.remove(&anomaly);
            }
            missing.is_empty()
        });
        assert!(is_caught, "{mutant:?} never had {missing:?}");
    }
}
