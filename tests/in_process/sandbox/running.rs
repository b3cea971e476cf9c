//! Many calls at once and one after the other: turns, breakers, budgets, memory of merges, deadlines, limits of buckets.

use super::plugins::{CONCATENATE, TempLibrary, Text, question};
use bytes::Bytes;
use futures_util::future::{join, join_all};
use rejoin_core::limits::{
    BREAKER_FAILURES, FUEL_MAX, GUEST_FUEL_PER_SECOND_MAX, GUEST_MEMORY_BYTES_MIN,
};
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::Question;
use rejoin_sandbox::guest::{CallReport, ReportSource};
use rejoin_sandbox::workers::Workers;
use rejoin_system::supervisor::Supervisor;
use std::time::{Duration, Instant};

const FOREVER: &str = "(loop $l (br $l)) unreachable";
/// Burns some ten million units of fuel, and then picks the first sibling.
const BURN: &str = "(local $n i32) (local.set $n (i32.const 2000000))
    (loop $l (local.set $n (i32.sub (local.get $n) (i32.const 1))) (br_if $l (local.get $n)))
    (call $answer (i32.const 2) (i32.const 0) (i32.const 0))";

fn failure(report: &CallReport) -> &GuestFailure {
    match &report.answer {
        Answer::Failed(failure) => failure,
        other => panic!("{other:?}"),
    }
}

fn is_resolved(report: &CallReport) -> bool {
    matches!(report.answer, Answer::Resolved { .. })
}

/// A question about a key of a bucket; each number another one.
fn numbered(digest: Digest, bucket: &str, number: usize) -> Question {
    let bucket = BucketName::new(bucket).unwrap();
    Question {
        key: Key::new(bucket, Bytes::from(format!("key-{number}"))).unwrap(),
        ..question(digest, &["apple", "pear"])
    }
}

#[tokio::test]
async fn a_noisy_bucket_leaves_every_other_its_answers() {
    let temp = TempLibrary::open();
    let burner = temp.admit(Text::resolver(BURN).component()).await;
    let quick = temp.admit(Text::resolver(CONCATENATE).component()).await;
    // Tasks of this thread, so that no place in the queue is freed before all have asked.
    let workers = Workers::in_tasks(temp.library.clone(), 2, 16, &Supervisor::of_library());
    let noise = join_all((0..200).map(|number| {
        let mut question = numbered(burner, "noisy", number);
        question.binding.limits.fuel_per_second = GUEST_FUEL_PER_SECOND_MAX;
        workers.ask(question, None)
    }));
    let others = join_all((0..12).map(|number| {
        let bucket = format!("quiet-{}", number % 3);
        workers.ask(numbered(quick, &bucket, number), None)
    }));
    // The noise comes first: it fills the queue before anybody else asks.
    let (noise, others) = tokio::task::unconstrained(join(noise, others)).await;
    assert!(others.iter().all(is_resolved), "{others:?}");
    let turned_away = noise.iter().filter(|report| !is_resolved(report));
    assert!(
        turned_away.count() >= 200 - 16 - 2,
        "the noise was turned away"
    );
    assert!(noise.iter().any(is_resolved), "and had its turns");
}

#[tokio::test]
async fn a_plugin_over_its_budget_of_fuel_is_not_asked_in_that_bucket() {
    let temp = TempLibrary::open();
    let burner = temp.admit(Text::resolver(BURN).component()).await;
    let workers = Workers::start(temp.library.clone(), 2, 64, &Supervisor::of_library()).unwrap();
    let limited = |number| {
        let mut question = numbered(burner, "limited", number);
        question.binding.limits.fuel_per_second = 1_000;
        question
    };
    assert!(is_resolved(&workers.ask(limited(0), None).await));
    let fuel_per_second = 1_000;
    let over = GuestFailure::OverBudget {
        digest: burner,
        fuel_per_second,
    };
    assert_eq!(failure(&workers.ask(limited(1), None).await), &over);
    assert!(is_resolved(
        &workers.ask(numbered(burner, "other", 2), None).await
    ));
}

#[tokio::test]
async fn a_plugin_that_keeps_trapping_rests_in_its_bucket_alone() {
    let temp = TempLibrary::open();
    let trapping = temp.admit(Text::resolver("unreachable").component()).await;
    let workers = Workers::start(temp.library.clone(), 2, 64, &Supervisor::of_library()).unwrap();
    for number in 0..BREAKER_FAILURES as usize {
        let report = workers.ask(numbered(trapping, "bad", number), None).await;
        assert!(matches!(failure(&report), GuestFailure::Trap { .. }));
    }
    let rests = workers.ask(numbered(trapping, "bad", 99), None).await;
    assert!(
        matches!(failure(&rests), GuestFailure::Resting { .. }),
        "{rests:?}"
    );
    assert_eq!(rests.source, ReportSource::Nowhere);
    let elsewhere = workers.ask(numbered(trapping, "other", 99), None).await;
    assert!(matches!(failure(&elsewhere), GuestFailure::Trap { .. }));
    let status = workers.status();
    let labels = status.breakers.iter();
    let labels: Vec<_> = labels
        .map(|(tenant, breaker)| (tenant.bucket.stored().as_str(), breaker.label()))
        .collect();
    assert_eq!(labels, [("bad", "open"), ("other", "closed")]);
}

#[tokio::test]
async fn the_same_question_is_answered_from_memory_and_another_is_not() {
    let temp = TempLibrary::open();
    let digest = temp.admit(Text::resolver(CONCATENATE).component()).await;
    let workers = Workers::start(temp.library.clone(), 2, 64, &Supervisor::of_library()).unwrap();
    let first = workers
        .ask(question(digest, &["apple", "pear"]), None)
        .await;
    assert_eq!(first.source, ReportSource::Call);
    assert!(first.fuel > 0 && first.memory_bytes > 0);
    for _ in 0..5 {
        let again = workers
            .ask(question(digest, &["apple", "pear"]), None)
            .await;
        assert_eq!((again.source, again.fuel), (ReportSource::Memory, 0));
        assert_eq!(again.answer, first.answer);
    }
    let mut with_params = question(digest, &["apple", "pear"]);
    with_params.binding.fuel += 1;
    for other in [question(digest, &["apple", "plum"]), with_params] {
        assert_eq!(workers.ask(other, None).await.source, ReportSource::Call);
    }
    assert_eq!(workers.status().remembered.0, 3);
}

#[tokio::test]
async fn a_deadline_cuts_a_call_short_and_is_not_held_against_the_plugin() {
    let temp = TempLibrary::open();
    let digest = temp.admit(Text::resolver(FOREVER).component()).await;
    let workers = Workers::start(temp.library.clone(), 2, 64, &Supervisor::of_library()).unwrap();
    for number in 0..2 * BREAKER_FAILURES as usize {
        let mut asked = numbered(digest, "b", number);
        asked.binding.fuel = FUEL_MAX;
        let deadline = Instant::now() + Duration::from_millis(40);
        let report = workers.ask(asked, Some(deadline)).await;
        match failure(&report) {
            GuestFailure::OutOfTime { limit_ms, .. } => assert!(*limit_ms <= 40, "{limit_ms}"),
            GuestFailure::Busy => {} // The machine was, and the deadline passed in the queue.
            other => panic!("{other}"),
        }
    }
}

#[tokio::test]
async fn what_a_bucket_grants_bounds_memory_log_and_output() {
    let temp = TempLibrary::open();
    let greedy =
        "(loop $l (br_if $l (i32.ne (i32.const -1) (call $grow (i32.const 1))))) unreachable";
    let digest = temp.admit(Text::resolver(greedy).component()).await;
    let mut asked = question(digest, &["apple", "pear"]);
    asked.binding.limits.memory_bytes = GUEST_MEMORY_BYTES_MIN;
    let report = temp.library.answer(&asked);
    assert!(matches!(failure(&report), GuestFailure::Trap { .. }));
    assert_eq!(report.memory_bytes, GUEST_MEMORY_BYTES_MIN);

    let talkative = "(call $emit (i32.const 0) (i32.const 352) (i32.const 7))
        (call $emit (i32.const 0) (i32.const 352) (i32.const 7)) unreachable";
    let digest = temp.admit(Text::resolver(talkative).component()).await;
    let mut asked = question(digest, &["apple", "pear"]);
    asked.binding.limits.log_lines = 1;
    let log = temp.library.answer(&asked).log;
    assert_eq!((log.lines.len(), log.dropped), (1, 1));

    let digest = temp.admit(Text::resolver(CONCATENATE).component()).await;
    let mut asked = question(digest, &["apple", "pear"]);
    assert!(is_resolved(&temp.library.answer(&asked)));
    asked.binding.limits.output_bytes = 8;
    let report = temp.library.answer(&asked);
    assert!(
        matches!(failure(&report), GuestFailure::BadAnswer { .. }),
        "{report:?}"
    );
}
