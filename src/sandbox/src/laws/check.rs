//! The check itself: cases, laws, and the counterexamples that are left.
//!
//! Decides nothing about uploads or buckets; `admission` does.
//!
//! Invariant: cases come in a fixed order, the author's and the operator's first, so a spent budget cuts the same cases
//! off everywhere.

use super::bounds::{CHECK_CALLS_MAX, CHECK_FUEL_MAX, ORDERS_MAX, PERMUTED_SIBLINGS_MAX};
use super::case::{Case, CaseOrigin};
use super::examiner::{Candidate, CheckAbort, Examiner, Frame, GuestRunner};
use super::law::Law;
use super::outcome::{Finding, TrialOutcome};
use super::report::{Counterexample, LawReport};
use super::rng::SplitMix64;
use super::search::SuspectCase;
use super::shrinking::{Broken, shrink};
use super::trial::try_law;
use crate::laws::bounds::LIVE_CHECK_FUEL;
use rejoin_core::bucket::ValidatorLevel;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::metadata::grade::Grade;
use rejoin_core::reconcile::question::canonical;
use std::collections::BTreeMap;

/// Tries the laws on these cases, in their order, and makes what breaks one small.
pub(super) fn check(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    cases: Vec<Case>,
) -> Result<LawReport, CheckAbort> {
    check_within(guests, candidate, cases, CHECK_FUEL_MAX)
}

/// The same with so much fuel.
pub(super) fn check_within(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    cases: Vec<Case>,
    fuel: u64,
) -> Result<LawReport, CheckAbort> {
    let mut check = Check::new(guests, candidate, cases.len());
    check.examiner.grant(CHECK_CALLS_MAX, fuel);
    for case in &cases {
        match check.run(case) {
            Ok(()) => check.report.cases_run += 1,
            Err(CheckAbort::Spent) => {
                let own = matches!(case.origin, CaseOrigin::Sample(_));
                check.report.is_too_costly = own;
                break;
            }
            Err(halt) => return Err(halt),
        }
        if check.is_settled() {
            break;
        }
    }
    let mut report = check.report;
    report.constant_result = check.results.constant();
    report.needs_typed_bucket = check.examiner.has_excused;
    report.fuels = check.examiner.fuels;
    report.fuels.sort_unstable();
    Ok(report)
}

/// Tries a case of the search again under the terms that are graded. Returns its counterexample if it breaks the law in the same way.
pub(super) fn confirm(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    suspect: &SuspectCase,
) -> Result<Option<Counterexample>, CheckAbort> {
    let mut check = Check::new(guests, candidate, 1);
    check.examiner.grant(CHECK_CALLS_MAX, u64::MAX); // One law takes a dozen calls at most.
    let SuspectCase { law, case, .. } = suspect;
    if let Finding::Broken { expected, got } =
        try_law(&mut check.examiner, *law, &case.frame(), &case.siblings)?
    {
        let broken = Broken {
            siblings: case.siblings.clone(),
            expected,
            got,
        };
        if suspect.is_failure || !broken.is_failure() {
            check.keep(case, case.frame(), *law, broken)?;
        }
    }
    Ok(check.report.failures.pop())
}

/// The first law that these cases break within `LIVE_CHECK_FUEL`. A call that fails does not count: a node keeps the siblings
/// then, and any writer could cause it with a large value.
pub(super) fn first_violation(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    cases: &[Case],
) -> Result<Option<Counterexample>, CheckAbort> {
    let mut check = Check::new(guests, candidate, cases.len());
    check
        .examiner
        .grant(CHECK_CALLS_MAX, LIVE_CHECK_FUEL.max(4 * candidate.fuel));
    for case in cases {
        if let Some((law, broken)) = violation(&mut check.examiner, case)? {
            check.keep(case, case.frame(), law, broken)?;
            return Ok(check.report.failures.pop());
        }
    }
    Ok(None)
}

/// Whether a case breaks a law of merging. Shrinks nothing.
pub(super) fn breaks_a_law(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    case: &Case,
) -> Result<bool, CheckAbort> {
    let mut examiner = Examiner::new(guests, candidate.clone());
    examiner.grant(CHECK_CALLS_MAX, CHECK_FUEL_MAX);
    match violation(&mut examiner, case) {
        Err(CheckAbort::Spent) => Ok(false),
        found => Ok(found?.is_some()),
    }
}

fn violation(examiner: &mut Examiner, case: &Case) -> Result<Option<(Law, Broken)>, CheckAbort> {
    examiner.forget();
    for siblings in orders(&case.siblings) {
        for law in [
            Law::Commutative,
            Law::Absorbing,
            Law::Associative,
            Law::Idempotent,
            Law::Stable,
        ] {
            let Finding::Broken { expected, got } =
                try_law(examiner, law, &case.frame(), &siblings)?
            else {
                continue;
            };
            let broken = Broken {
                siblings: siblings.clone(),
                expected,
                got,
            };
            if !broken.is_failure() {
                return Ok(Some((law, broken)));
            }
        }
    }
    Ok(None)
}

struct Check<'a> {
    examiner: Examiner<'a>,
    report: LawReport,
    results: MergeResults,
}

/// What the cases merged to, as far as it shows whether the resolver ignores its siblings.
#[derive(Default)]
struct MergeResults {
    first: Option<Content>,
    has_other: bool,
    /// Merges whose result was none of their siblings.
    unrelated: usize,
}

impl MergeResults {
    /// A correct resolver with few samples may give one result by chance, but hardly this often.
    const UNRELATED_MIN: usize = 8;

    fn add(&mut self, siblings: &[Version], result: &Content) {
        self.has_other |= self.first.get_or_insert_with(|| result.clone()) != result;
        self.unrelated += usize::from(siblings.iter().all(|sibling| sibling.content != *result));
    }

    fn constant(self) -> Option<Content> {
        self.first
            .filter(|_| !self.has_other && self.unrelated >= Self::UNRELATED_MIN)
    }
}

impl<'a> Check<'a> {
    fn new(guests: &'a dyn GuestRunner, candidate: &Candidate, cases: usize) -> Self {
        let mut examiner = Examiner::new(guests, candidate.clone());
        examiner.grant(CHECK_CALLS_MAX, CHECK_FUEL_MAX);
        let report = LawReport {
            digest: candidate.digest,
            is_resolver: candidate.is_resolver,
            failures: Vec::new(),
            checked: BTreeMap::new(),
            cases_run: 0,
            cases_total: cases as u64,
            is_too_costly: false,
            fuels: Vec::new(),
            coverage: None,
            operations: None,
            needs_typed_bucket: false,
            constant_result: None,
            edits: None,
            warnings: Vec::new(),
            unparsed_samples: Vec::new(),
            unchecked: None,
            keeps_growing: false,
            declared_fuel: None,
            sight: ValidatorLevel::Bytes,
            script_warnings: Vec::new(),
        };
        Self {
            examiner,
            report,
            results: MergeResults::default(),
        }
    }

    /// Nothing that could still be found would lower the grade.
    fn is_settled(&self) -> bool {
        let lowest = |law: Law| law.cap().is_none_or(|cap| cap == Grade::Deterministic);
        let mut failures = self.report.failures.iter();
        failures.any(|failure| lowest(failure.law) || failure.is_refusal())
    }

    fn run(&mut self, case: &Case) -> Result<(), CheckAbort> {
        self.examiner.forget();
        let list = canonical(case.siblings.clone());
        if !self.examiner.parses_all(&case.frame(), &list)? {
            if let CaseOrigin::Sample(index) = case.origin {
                self.report.unparsed_samples.push(index);
            }
            return Ok(());
        }
        if self.examiner.candidate.is_validator {
            self.attempt(case, Law::Judging, &list)?;
        }
        if !self.examiner.candidate.is_resolver {
            return Ok(());
        }
        self.attempt(case, Law::Total, &list)?;
        if let Some(TrialOutcome::One(merged)) = self.examiner.remembered(&list) {
            self.results.add(&list, &merged.content);
        }
        self.attempt(case, Law::Deterministic, &list)?;
        self.attempt(case, Law::Stable, &list)?;
        self.attempt(case, Law::Discerning, &list)?;
        for order in orders(&list) {
            self.attempt(case, Law::Total, &order)?;
            self.attempt(
                case,
                Law::Total,
                &canonical(order[..order.len().min(2)].to_vec()),
            )?;
            self.attempt(case, Law::Commutative, &order)?;
            self.attempt(case, Law::Absorbing, &order)?;
            self.attempt(case, Law::Associative, &order)?;
        }
        for sibling in &list {
            self.attempt(case, Law::Total, &[sibling.clone(), sibling.clone()])?;
            self.attempt(case, Law::Idempotent, std::slice::from_ref(sibling))?;
        }
        if matches!(case.origin, CaseOrigin::Sample(_)) {
            self.attempt(case, Law::Convergent, &list)?;
        }
        Ok(())
    }

    /// Tries a law that has not been broken yet.
    fn attempt(&mut self, case: &Case, law: Law, siblings: &[Version]) -> Result<(), CheckAbort> {
        if self
            .report
            .failures
            .iter()
            .any(|failure| failure.law == law)
            || self.is_settled()
        {
            return Ok(());
        }
        let frame = case.frame();
        match try_law(&mut self.examiner, law, &frame, siblings)? {
            Finding::Unchecked => Ok(()),
            Finding::Holds => {
                *self.report.checked.entry(law).or_default() += 1;
                Ok(())
            }
            Finding::Broken { expected, got } => {
                *self.report.checked.entry(law).or_default() += 1;
                let siblings = siblings.to_vec();
                let broken = Broken {
                    siblings,
                    expected,
                    got,
                };
                self.keep(case, frame, law, broken)
            }
        }
    }

    fn keep(
        &mut self,
        case: &Case,
        frame: Frame,
        law: Law,
        broken: Broken,
    ) -> Result<(), CheckAbort> {
        // The list is the author's only in the order in which a node hands it over.
        let is_own = law != Law::Total || broken.siblings == canonical(case.siblings.clone());
        let origin = match case.origin {
            CaseOrigin::Sample(_) if !is_own => CaseOrigin::Mutated,
            origin => origin,
        };
        let small = shrink(&mut self.examiner, law, &frame, broken)?;
        self.report.failures.push(Counterexample {
            law,
            candidate: self.examiner.candidate.clone(),
            origin,
            frame,
            siblings: small.siblings,
            expected: small.expected,
            got: small.got,
            edits: None,
            story: None,
        });
        Ok(())
    }
}

/// The list itself and other orders of it: all of a short list, and of a longer one its reverse and some at random.
fn orders(list: &[Version]) -> Vec<Vec<Version>> {
    if list.len() <= PERMUTED_SIBLINGS_MAX {
        return permutations(list);
    }
    let mut orders = vec![list.to_vec(), list.iter().rev().cloned().collect()];
    let mut rng = SplitMix64::new(list.len() as u64);
    for _ in 1..ORDERS_MAX {
        let mut order = list.to_vec();
        rng.shuffle(&mut order);
        orders.push(order);
    }
    orders
}

fn permutations(list: &[Version]) -> Vec<Vec<Version>> {
    if list.len() < 2 {
        return vec![list.to_vec()];
    }
    let mut all = Vec::new();
    for place in 0..list.len() {
        let mut rest = list.to_vec();
        let first = rest.remove(place);
        for mut order in permutations(&rest) {
            order.insert(0, first.clone());
            all.push(order);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::laws::admission::refused;
    use bytes::Bytes;
    use rejoin_core::limits::FUEL_DEFAULT;
    use rejoin_core::names::Digest;
    use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
    use rejoin_core::reconcile::question::{Ask, Question};
    use std::cell::Cell;
    use std::collections::BTreeSet;

    const DIGEST: Digest = Digest([7; 32]);

    /// A plugin that is a function, for what WebAssembly in a fresh instance does not do.
    struct Function<F>(F);

    impl<F: Fn(&[Version]) -> Answer> GuestRunner for Function<F> {
        fn ask(&self, question: &Question) -> (Answer, u64) {
            match &question.ask {
                Ask::Resolve(siblings) => match (self.0)(siblings) {
                    answer @ Answer::Resolved { fuel, .. } => (answer, fuel),
                    answer => (answer, 0),
                },
                _ => panic!("only merges are asked for here"),
            }
        }
    }

    fn candidate() -> Candidate {
        Candidate {
            digest: DIGEST,
            fuel: FUEL_DEFAULT,
            value_bytes_max: 1_000,
            is_resolver: true,
            is_validator: false,
            is_upcaster: false,
            is_typed: false,
        }
    }

    fn sample() -> Vec<Case> {
        let siblings = ["a", "b", "c"].map(|value| Version::value(value, 1));
        let (key, params) = (Bytes::from_static(b"key"), Bytes::new());
        let case = Case::new(CaseOrigin::Sample(0), key, params, siblings.to_vec());
        case.into_iter().collect()
    }

    /// The place of the greatest sibling.
    fn greatest(siblings: &[Version]) -> u32 {
        let places = siblings.iter().enumerate();
        places
            .max_by_key(|(_, version)| *version)
            .map_or(0, |(place, _)| place as u32)
    }

    fn picked(place: u32, fuel: u64) -> Answer {
        Answer::Resolved {
            resolution: Resolution::Pick(place),
            fuel,
        }
    }

    /// A node that goes down after so many calls.
    struct GoingDown(Cell<u32>);

    impl GuestRunner for GoingDown {
        fn ask(&self, question: &Question) -> (Answer, u64) {
            self.0.set(self.0.get() - 1);
            Function(|siblings: &[Version]| picked(greatest(siblings), 100)).ask(question)
        }

        fn is_stopping(&self) -> bool {
            self.0.get() == 0
        }
    }

    #[test]
    fn a_check_ends_at_its_next_call_when_the_node_goes_down() {
        let guests = GoingDown(Cell::new(2));
        let ended = check(&guests, &candidate(), sample());
        assert_eq!(ended.err(), Some(CheckAbort::Stopped));
    }

    #[test]
    fn a_lawful_function_has_the_highest_grade() {
        let guest = Function(|siblings: &[Version]| picked(greatest(siblings), 100));
        let report = check(&guest, &candidate(), sample()).expect("a report");
        assert_eq!(report.failures, []);
        assert_eq!(report.grade(), Some(Grade::Lawful));
        assert_eq!((report.fuel_median(), report.fuel_most()), (100, 100));
    }

    #[test]
    fn a_mistake_in_any_one_order_of_four_siblings_is_found() {
        let siblings = ["a", "b", "c", "d"].map(|value| Version::value(value, 1));
        let orders = permutations(&siblings);
        assert_eq!(BTreeSet::from_iter(&orders).len(), 24);
        for wrong in &orders {
            let guest = Function(|given: &[Version]| {
                picked((greatest(given) + u32::from(given == wrong)) % 4, 100)
            });
            let case = Case::new(
                CaseOrigin::Live,
                Bytes::new(),
                Bytes::new(),
                siblings.to_vec(),
            );
            let report = check(&guest, &candidate(), Vec::from_iter(case)).expect("a report");
            assert_eq!(report.grade(), Some(Grade::Deterministic), "{wrong:?}");
        }
    }

    #[test]
    fn another_answer_to_the_same_question_is_a_refusal() {
        let calls = Cell::new(0);
        let guest = Function(|siblings: &[Version]| {
            calls.set(calls.get() + 1);
            picked(calls.get() % siblings.len() as u32, 100)
        });
        let report = check(&guest, &candidate(), sample()).expect("a report");
        assert_eq!(report.grade(), None);
        let refusal = refused(&report).expect("a refusal");
        assert_eq!(refusal.code(), "P070");
        assert!(
            refusal.to_string().contains("not deterministic"),
            "{refusal}"
        );
    }

    #[test]
    fn other_fuel_for_the_same_question_is_a_refusal_too() {
        let calls = Cell::new(0);
        let guest = Function(|siblings: &[Version]| {
            calls.set(calls.get() + 1);
            picked(greatest(siblings), calls.get())
        });
        let report = check(&guest, &candidate(), sample()).expect("a report");
        assert_eq!(
            report.decisive().map(|found| found.law),
            Some(Law::Deterministic)
        );
    }

    #[test]
    fn what_is_too_costly_to_be_checked_is_only_shown() {
        let fuel = CHECK_FUEL_MAX / 3;
        let guest = Function(move |siblings: &[Version]| picked(greatest(siblings), fuel));
        let report = check(&guest, &candidate(), sample()).expect("a report");
        assert!(report.is_too_costly);
        assert_eq!(report.grade(), Some(Grade::Deterministic));
        assert!(report.finding().expect("why").contains("too much fuel"));
    }

    #[test]
    fn a_failure_of_this_node_is_no_verdict() {
        let guest = Function(|_: &[Version]| Answer::Failed(GuestFailure::Busy));
        let halted = check(&guest, &candidate(), sample());
        assert_eq!(halted, Err(CheckAbort::Host(GuestFailure::Busy)));
    }
}
