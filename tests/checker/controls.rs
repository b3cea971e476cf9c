//! A right history, and for each rule one change to it that breaks the rule.

use super::combination::{BUCKET_TTL_MS, Combination, Feature, Plugin, Quorums};
use super::history::{Attempt, History, Outcome, Reply, View};
use super::request::{Action, Condition, Effect, FINAL_CALL, Fact, Request, Slot};
use super::rules::{Rule, judge};

fn fact(number: u32) -> Fact {
    Fact(Slot::Count(0), number)
}

/// Two increments, a get, a delete and a third increment, one after the other.
fn right() -> History {
    let combination = Combination {
        plugin: Plugin::Counter,
        quorums: Quorums::Strict,
        features: [].into(),
    };
    let mut history = History::new(combination, 0);
    let steps: [(Action, &[u32]); 5] = [
        (Action::Apply, &[0]),
        (Action::Apply, &[0, 1]),
        (Action::Get, &[0, 1]),
        (Action::BlindDelete, &[]),
        (Action::Apply, &[4]),
    ];
    for (call, (action, shown)) in steps.into_iter().enumerate() {
        let mut request = Request::new(call, action);
        request.change.adds = request
            .is_update()
            .then_some((Effect::Increment, fact(call as u32)));
        let view = View {
            is_found: true,
            facts: shown.iter().copied().map(fact).collect(),
            expires_at_ms: None,
        };
        let reply = Reply {
            view: (!request.is_delete()).then_some(view),
            changed: Some(true),
            ..Reply::default()
        };
        let start = 10 * call as u64;
        history.attempts.push(Attempt {
            request,
            node: None,
            context: None,
            time: start..start + 5,
            outcome: Outcome::Done(reply),
        });
    }
    history
}

fn reply(attempt: &mut Attempt) -> &mut Reply {
    let Outcome::Done(reply) = &mut attempt.outcome else {
        panic!("it has no reply")
    };
    reply
}

fn facts(attempt: &mut Attempt) -> &mut Vec<Fact> {
    &mut reply(attempt).view.as_mut().expect("a view").facts
}

#[track_caller]
fn assert_breaks(rule: Rule, change: impl FnOnce(&mut [Attempt])) {
    let mut history = right();
    change(&mut history.attempts);
    let mut broken = Vec::from_iter(judge(&history).iter().map(|violation| violation.rule));
    broken.dedup();
    assert_eq!(broken, [rule], "{history}");
}

#[test]
fn each_rule_is_broken_by_a_history_made_for_it() {
    assert_eq!(judge(&right()), []);
    assert_breaks(Rule::Lost, |all| facts(&mut all[2]).truncate(1));
    assert_breaks(Rule::Lost, |all| {
        all[2].request.action = Action::Follow;
        facts(&mut all[2]).truncate(1);
    });
    assert_breaks(Rule::Invented, |all| all[1].outcome = Outcome::NotStored);
    assert_breaks(Rule::CountedTwice, |all| facts(&mut all[2]).push(fact(1)));
    assert_breaks(Rule::Returned, |all| facts(&mut all[4]).push(fact(0)));
    assert_breaks(Rule::Returned, |all| {
        // The last increment is concurrent with the delete, and a later get shows the old count.
        all[4].time = all[3].time.clone();
        reply(&mut all[4]).view = None;
        all[2].time = 50..55;
    });
    assert_breaks(Rule::SilentSurvivor, |all| {
        (all[3].request.action, all[3].context) = (Action::Delete, Some(0));
        facts(&mut all[4]).extend([fact(0), fact(1)]);
    });
    assert_breaks(Rule::WrongExpiry, |all| all[1].request.ttl_ms = Some(1_000));
    assert_breaks(Rule::SharedReply, |all| {
        all[0].time = all[1].time.clone();
        facts(&mut all[0]).push(fact(1));
    });
    assert_breaks(Rule::WrongChanged, |all| {
        reply(&mut all[1]).changed = Some(false)
    });
    assert_breaks(Rule::WrongCondition, |all| {
        all[1].request.condition = Some(Condition::Absent)
    });
}

#[test]
fn valid_write_may_fail_only_outside_a_calm() {
    let mut history = right();
    history.attempts.truncate(4);
    history.attempts[3].context = Some(2);
    history.attempts[3].request.action = Action::Delete;
    history.attempts[3].request.condition = Some(Condition::Unchanged);
    history.settlings.push(16..18);
    for (outcome, rule) in [
        (Outcome::NotStored, Rule::Refused),
        (Outcome::ConditionFailed, Rule::WrongCondition),
    ] {
        history.attempts[3].outcome = outcome;
        history.calms.clear();
        assert_eq!(judge(&history), []);
        history.calms.push(18..u64::MAX);
        let broken = Vec::from_iter(judge(&history).iter().map(|violation| violation.rule));
        assert_eq!(broken, [rule]);
    }
}

#[test]
fn final_copy_must_have_even_an_unacknowledged_write_that_a_get_shows() {
    let mut history = right();
    history.attempts.truncate(3);
    history.attempts[1].outcome = Outcome::Unknown;
    history.attempts[2].request.call = FINAL_CALL;
    let get = Attempt {
        time: 30..35,
        ..history.attempts[2].clone()
    };
    history.attempts.push(get);
    history.attempts[2].request.action = Action::Follow;
    history.settlings.push(16..18);
    history.calms.push(18..u64::MAX);
    assert_eq!(judge(&history), []);
    facts(&mut history.attempts[2]).truncate(1);
    let broken = Vec::from_iter(judge(&history).iter().map(|violation| violation.rule));
    assert_eq!(broken, [Rule::CopyDiffers]);
    history.settlings.clear();
    assert_eq!(judge(&history), []);
}

/// Whether the checker accepts this expiry after an operation at time 0, and a put at time 10 that names no time to live.
fn allows_after_put(features: &[Feature], first_ttl_ms: u64, expires_at_ms: Option<u64>) -> bool {
    let mut history = right();
    history.combination.features.extend(features);
    history.attempts.truncate(3);
    let [first, put, get] = &mut history.attempts[..] else {
        panic!("three attempts")
    };
    first.request.ttl_ms = Some(first_ttl_ms);
    put.request.action = Action::Put;
    (reply(first).view, reply(put).view) = (None, None);
    reply(get).view.as_mut().expect("a view").expires_at_ms = expires_at_ms;
    judge(&history).is_empty()
}

#[test]
fn a_put_must_extend_the_expiry_and_never_shorten_or_remove_it() {
    use Feature::{BucketTtl, KeepExpiry};
    let extended = Some(10 + BUCKET_TTL_MS);
    let cases: [(&[Feature], _, _, _); 5] = [
        (&[BucketTtl], 1_000, extended, Some(1_000)),
        (&[BucketTtl], 20_000, Some(20_000), extended),
        (&[BucketTtl], 0, None, extended),
        (&[BucketTtl, KeepExpiry], 1_000, Some(1_000), extended),
        (&[], 1_000, Some(1_000), None),
    ];
    for case @ (features, first_ttl_ms, right, wrong) in cases {
        assert!(allows_after_put(features, first_ttl_ms, right), "{case:?}");
        assert!(!allows_after_put(features, first_ttl_ms, wrong), "{case:?}");
    }
}
