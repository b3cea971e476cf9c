//! How the sandbox runs a batch of operations, shown with a type that appends them to its state.

use super::plugins::{CONCATENATE, TempLibrary, Text, asking};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{Update, UpdateOutcome, UpdateWriter};
use rejoin_sandbox::guest::ReportSource;
use rejoin_sandbox::workers::Workers;
use rejoin_system::supervisor::Supervisor;
use std::sync::Arc;

/// The delta is the operation, and the view is the state. By its first letter an operation `t`raps, `l`oops, is `r`efused, or
/// takes 40 MiB of `m`emory. A state that begins with `!` is refused.
const UPDATER: &str = r#"
  (func $four (param $case i32) (param i32 i32 i32 i32) (result i32)
    (i32.store (i32.const 76) (local.get 3))
    (i32.store (i32.const 80) (local.get 4))
    (call $answer (local.get $case) (local.get 1) (local.get 2)))
  (func $refuse (result i32)
    (call $four (i32.const 1) (i32.const 320) (i32.const 2) (i32.const 352) (i32.const 7)))
  (func (export "cm32p2|rejoin:updater/updater@1|apply")
    (param i32 i32 i32 i32 i32) (param $operation i32) (param $length i32) (param i32 i32 i64 i64 i32 i32) (result i32)
    (local $letter i32)
    (local.set $letter (i32.load8_u (local.get $operation)))
    (if (i32.eq (local.get $letter) (i32.const 116)) (then unreachable))
    (if (i32.eq (local.get $letter) (i32.const 108)) (then (loop $l (br $l))))
    (if (i32.eq (local.get $letter) (i32.const 114)) (then (return (call $refuse))))
    (if (i32.eq (local.get $letter) (i32.const 109))
      (then (if (i32.eq (call $grow (i32.const 640)) (i32.const -1)) (then unreachable))))
    (call $four (i32.const 0) (local.get $operation) (local.get $length) (i32.const 0) (i32.const 0)))
  (func (export "cm32p2|rejoin:updater/updater@1|view")
    (param i32 i32) (param $state i32) (param $length i32) (param i32 i32) (result i32)
    (if (i32.eq (i32.load8_u (local.get $state)) (i32.const 33)) (then (return (call $refuse))))
    (call $four (i32.const 0) (local.get $state) (local.get $length) (i32.const 352) (i32.const 4)))
  (func (export "cm32p2|rejoin:updater/updater@1|operations") (param i32 i32) (result i32)
    (i64.store (i32.const 64) (i64.const 0))
    (i32.const 64))"#;

/// A question that applies these operations by one actor.
pub(super) fn applying(digest: Digest, siblings: &[&[u8]], operations: &[&str]) -> Question {
    let update = |(operation, counter): (&&str, u64)| {
        Update::new(
            Bytes::copy_from_slice(operation.as_bytes()),
            UpdateWriter {
                actor: format!("n{}", siblings.len()),
                counter,
                now_ms: 7,
            },
        )
    };
    let ask = Ask::Apply {
        siblings: siblings
            .iter()
            .map(|value| Version::value(value.to_vec(), 7))
            .collect(),
        operations: operations.iter().zip(1..).map(update).collect(),
    };
    let mut question = asking(digest, ask);
    question.binding.fuel = 1_000_000;
    question
}

async fn appender() -> (TempLibrary, Digest) {
    let temp = TempLibrary::open();
    let module = Text::resolver(CONCATENATE).with("more", UPDATER).core();
    let digest = temp.admit(module).await;
    (temp, digest)
}

/// The view, and a word for each outcome.
fn summary(answer: &Answer) -> (String, Vec<&str>) {
    let Answer::Applied {
        state,
        view,
        outcomes,
        ..
    } = answer
    else {
        panic!("nothing was applied: {answer:?}");
    };
    assert_eq!(state.as_ref(), view.as_ref().map(|view| &view.value));
    let words = outcomes.iter().map(|outcome| match outcome {
        UpdateOutcome::Accepted { .. } => "ok",
        UpdateOutcome::Refused(refusal) => refusal.message.as_str(),
        UpdateOutcome::Full { .. } => "full",
        UpdateOutcome::Failed(failure) => failure.code(),
    });
    let text = String::from_utf8_lossy(state.as_deref().unwrap_or_default());
    (text.into_owned(), words.collect())
}

#[tokio::test]
async fn operation_that_fails_fails_alone() {
    let (temp, digest) = appender().await;
    let mut question = applying(
        digest,
        &[b"A", b"B"],
        &["C", "trap", "D", "loop", "refuse", "EEEEEEEEE", "F"],
    );
    question.binding.limits.output_bytes = 8;
    let answer = temp.library.answer(&question).answer;
    let outcomes = vec!["ok", "R001", "ok", "R002", "help me", "full", "ok"];
    assert_eq!(summary(&answer), ("ABCDF".to_owned(), outcomes));
    assert_eq!(
        temp.library.answer(&question).answer,
        answer,
        "the same fuel too"
    );
    assert!(temp.library.answer_inline(&question).is_none());
    let decoded = Question::decode(question.encode().expect("it can be audited"));
    assert_eq!(decoded, Ok(question));

    let nothing = temp
        .library
        .answer(&applying(digest, &[], &["refuse"]))
        .answer;
    assert_eq!(summary(&nothing), (String::new(), vec!["help me"]));

    // One instance has memory for only one of these.
    let greedy = temp
        .library
        .answer(&applying(digest, &[b"A"], &["m1", "m2", "m3"]))
        .answer;
    assert_eq!(summary(&greedy), ("Am1m2m3".to_owned(), vec!["ok"; 3]));

    let short = applying(digest, &[b"A"], &["B", "C"]);
    let inline = temp.library.answer_inline(&short).expect("a short call");
    assert_eq!(inline.answer, temp.library.answer(&short).answer);
}

#[tokio::test]
async fn views_are_remembered_and_a_refused_state_has_none() {
    let (temp, digest) = appender().await;
    let workers = Workers::start(Arc::clone(&temp.library), 1, 8, &Supervisor::of_library())
        .expect("the workers");
    let view = async |state: &'static str| {
        workers
            .ask(asking(digest, Ask::View(state.into())), None)
            .await
    };
    let first = view("A").await;
    assert!(
        matches!(&first.answer, Answer::Viewed { view: Ok(view), .. } if view.value == "A" && view.content_type == "help")
    );
    let again = view("A").await;
    assert_eq!(
        (again.answer, again.source),
        (first.answer, ReportSource::Memory)
    );
    assert!(matches!(
        view("!").await.answer,
        Answer::Viewed { view: Err(_), .. }
    ));
    let on_bad_state = temp
        .library
        .answer(&applying(digest, &[b"!"], &["A"]))
        .answer;
    assert!(matches!(
        on_bad_state,
        Answer::Failed(GuestFailure::BadAnswer { .. })
    ));

    let plain = temp.admit(Text::resolver(CONCATENATE).core()).await;
    let refused = temp.library.answer(&applying(plain, &[], &["A"])).answer;
    assert!(matches!(
        refused,
        Answer::Failed(GuestFailure::WrongRole { .. })
    ));
}
