//! Adds the faults of a run to the history of each key, and has the checker judge it.

use crate::checker::combination::{Feature, Quorums};
use crate::checker::coverage::Coverage;
use crate::checker::history::{Attempt, History, Outcome};
use crate::checker::request::{Action, FINAL_CALL};
use crate::checker::rules::{Violation, judge};
use crate::checker::shrinking::shrink;
use crate::nemesis::history::{Line, Record};
use crate::nemesis::schedule::Kind;
use std::collections::BTreeSet;

/// How long after its client has given up, or a link has been healed, a write may still be stored.
const LATE_MS: u64 = 4_000;
const WRONG_CLOCK_MS: u64 = 3_700_000;
const PRINTED_MAX: usize = 5;

#[derive(Default)]
struct Window {
    kinds: Vec<Kind>,
    struck_ms: u64,
    healed_ms: u64,
    settled_ms: u64,
}

/// Prints the coverage and the first wrong histories, and returns how many there are.
pub fn wrong_keys(lines: &[Line]) -> usize {
    let windows = windows(lines);
    let (mut coverage, mut wrong) = (Coverage::default(), 0);
    for line in lines {
        let Record::Combined { key, history } = &line.record else {
            continue;
        };
        let mut history = History::clone(history);
        let kinds = add_faults(&mut history, &windows);
        // One copy cannot survive the loss of its disk.
        if history.combination.quorums == Quorums::One
            && kinds.iter().any(|kind| kind.takes_copies())
        {
            continue;
        }
        coverage.add(&history, &kinds.iter().map(|kind| kind.name()).collect());
        if let Some(violation) = judge(&history).first() {
            wrong += 1;
            if wrong <= PRINTED_MAX {
                println!(
                    "{key} under {kinds:?}: {violation:?}, which follows from {:?}\n{history}",
                    witnesses(&history, violation)
                );
            }
        }
    }
    println!("{coverage}");
    assert!(coverage.replies > 0, "no combination was tried");
    // Faults and expiries can excuse a few consumers.
    assert!(
        coverage.feeds < 5 || (coverage.copies_judged > 0 && coverage.copies_compared > 0),
        "no copy of a feed was judged"
    );
    wrong
        + breached_keys(lines, &windows)
        + wrong_lists(lines, &windows)
        + wrong_documents(lines)
        + wrong_totals(lines)
}

fn wrong_totals(lines: &[Line]) -> usize {
    let (mut keys, mut judged, mut wrong) = (0, 0, 0);
    for line in lines {
        let Record::Totals { key, verdict } = &line.record else {
            continue;
        };
        keys += 1;
        match verdict {
            Ok(saves) => judged += saves,
            Err(finding) => {
                wrong += 1;
                println!("{key}: {finding}");
            }
        }
    }
    println!("{judged} three-way saves of {keys} documents judged");
    assert!(keys == 0 || judged + wrong > 0, "nothing was counted");
    wrong
}

/// Only the simulator looks for voided values in the merge logs.
fn wrong_documents(lines: &[Line]) -> usize {
    let (mut keys, mut judged, mut wrong) = (0, 0, 0);
    for line in lines {
        let Record::Document { key, log } = &line.record else {
            continue;
        };
        keys += 1;
        match log.judge(&|_| true) {
            Ok(saves) => judged += saves,
            Err(finding) => {
                wrong += 1;
                if wrong <= PRINTED_MAX {
                    println!("{key}: {finding:?} in {log}");
                }
            }
        }
    }
    println!("{judged} acknowledged saves of {keys} documents judged");
    assert!(keys == 0 || judged + wrong > 0, "no document was saved");
    wrong
}

fn wrong_lists(lines: &[Line], windows: &[Window]) -> usize {
    let mut kinds = windows.iter().flat_map(|window| &window.kinds);
    let has_wrong_clock = kinds.any(|kind| *kind == Kind::Clock);
    let (mut keys, mut judged, mut wrong) = (0, 0, 0);
    for line in lines {
        let Record::List { key, history } = &line.record else {
            continue;
        };
        let mut history = history.clone();
        if has_wrong_clock {
            history.skew_ms = WRONG_CLOCK_MS;
        }
        keys += 1;
        match history.judge() {
            Ok(saves) => judged += saves,
            Err(finding) => {
                wrong += 1;
                if wrong <= PRINTED_MAX {
                    println!("{key}: {finding:?} in {:#?}", history.entries);
                }
            }
        }
    }
    println!("{judged} acknowledged saves of {keys} lists judged");
    assert!(keys == 0 || judged + wrong > 0, "no list was saved");
    wrong
}

/// Judges each guarded key up to the first fault that takes copies, changes its primaries or sets a clock.
fn breached_keys(lines: &[Line], windows: &[Window]) -> usize {
    let excuses = |kind: &Kind| kind.takes_copies() || matches!(kind, Kind::Join | Kind::Clock);
    let (mut keys, mut judged, mut breached) = (0, 0, 0);
    for line in lines {
        let Record::Guarded {
            key,
            origin_ms,
            began_ms,
            history,
        } = &line.record
        else {
            continue;
        };
        let mut history = history.clone();
        for window in windows {
            if *began_ms <= window.settled_ms && window.kinds.iter().any(excuses) {
                history
                    .rounds
                    .retain(|round| round.wall_ms < origin_ms + window.struck_ms);
            }
        }
        keys += 1;
        match history.judge() {
            Ok(writes) => judged += writes,
            Err((breach, round)) => {
                breached += 1;
                if breached <= PRINTED_MAX {
                    println!("{key}: {breach:?} after {:?}", &history.rounds[..=round]);
                }
            }
        }
    }
    println!("{judged} accepted writes to {keys} guarded keys judged");
    assert!(keys == 0 || judged > 0, "no guarded write was accepted");
    breached
}

/// A run cannot be repeated, so this forgets as many replies as the violation can do without, and returns the others.
fn witnesses(history: &History, violation: &Violation) -> Vec<usize> {
    let contexts = BTreeSet::from_iter(
        history
            .attempts
            .iter()
            .filter_map(|attempt| attempt.context),
    );
    shrink((0..history.attempts.len()).collect(), |kept| {
        let mut vaguer = history.clone();
        for (index, attempt) in vaguer.attempts.iter_mut().enumerate() {
            if !kept.contains(&index) && !contexts.contains(&index) {
                attempt.outcome = Outcome::Unknown;
            }
        }
        judge(&vaguer).contains(violation)
    })
}

fn windows(lines: &[Line]) -> Vec<Window> {
    let (mut windows, mut open) = (Vec::new(), Window::default());
    for line in lines {
        let at_ms = line.at_us / 1_000;
        match line.record {
            Record::Strikes { kind, .. } => {
                if open.kinds.is_empty() {
                    open.struck_ms = at_ms;
                }
                open.kinds.push(kind);
            }
            Record::Healed { .. } => open.healed_ms = at_ms,
            Record::Calm { .. } => windows.push(Window {
                settled_ms: at_ms,
                ..std::mem::take(&mut open)
            }),
            _ => {}
        }
    }
    windows
}

/// Returns the kinds of fault that the key has met.
fn add_faults(history: &mut History, windows: &[Window]) -> BTreeSet<Kind> {
    let met = |attempt: &Attempt| {
        let time = attempt.time.clone();
        windows.iter().filter(move |window| {
            window.struck_ms <= time.end + LATE_MS && time.start <= window.settled_ms
        })
    };
    let kinds = BTreeSet::from_iter(
        history
            .attempts
            .iter()
            .flat_map(met)
            .flat_map(|window| window.kinds.clone()),
    );
    let final_read = history
        .attempts
        .iter()
        .find(|attempt| attempt.request.call == FINAL_CALL);
    let rest_ms = final_read.expect("a final read").time.start - 1;
    if history.combination.has(Feature::Exact) {
        // There the client gives each operation an id, and repeats one whose outcome is unknown without telling its caller.
        let mut unseen = Vec::new();
        for attempt in history
            .attempts
            .iter_mut()
            .filter(|attempt| attempt.request.action == Action::Apply)
        {
            attempt.request.has_id = true;
            let is_plain = attempt.is_fresh()
                && met(attempt).next().is_none()
                && attempt.time.end - attempt.time.start < 1_000;
            if !is_plain && (attempt.reply().is_some() || attempt.outcome == Outcome::Unknown) {
                unseen.push(Attempt {
                    outcome: Outcome::Unknown,
                    ..attempt.clone()
                });
            }
        }
        history.attempts.extend(unseen);
    }
    for attempt in history
        .attempts
        .iter_mut()
        .filter(|attempt| attempt.outcome == Outcome::Unknown)
    {
        let healed_ms = met(attempt)
            .map(|window| window.healed_ms)
            .max()
            .unwrap_or(0);
        attempt.time.end = rest_ms.min(attempt.time.end.max(healed_ms) + LATE_MS);
    }
    let ends = windows
        .iter()
        .skip(1)
        .map(|window| window.struck_ms)
        .chain([u64::MAX]);
    history.calms = windows
        .iter()
        .zip(ends)
        .map(|(window, end_ms)| window.settled_ms..end_ms)
        .collect();
    history.settlings = windows
        .iter()
        .map(|window| window.healed_ms..window.settled_ms)
        .collect();
    history.settlings.push(rest_ms..rest_ms);
    history.is_timely = false;
    history.keeps_replicas = !kinds
        .iter()
        .any(|kind| kind.takes_copies() || *kind == Kind::Join);
    if kinds.contains(&Kind::Clock) {
        history.skew_ms = WRONG_CLOCK_MS;
    }
    kinds
}
