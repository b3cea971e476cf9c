//! One key's data, or one long call, must not hold up the others.

use super::plugins::{PICK_FIRST, TempLibrary, Text, question};
use bytes::Bytes;
use futures_util::future::{join, join_all};
use futures_util::{FutureExt as _, future::BoxFuture};
use rejoin_core::limits::{
    BREAKER_FAILURES, FUEL_DEFAULT, GUEST_SLICE_FUEL, GUEST_SMALL_INPUT_BYTES,
};
use rejoin_core::names::{Digest, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::Question;
use rejoin_sandbox::guest::CallReport;
use rejoin_sandbox::workers::{Answering, Workers};
use rejoin_system::supervisor::Supervisor;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

const FAILURES: usize = BREAKER_FAILURES as usize;

/// A resolver that traps if its first sibling begins with `!`.
struct Picky {
    workers: Workers,
    digest: Digest,
    _temp: TempLibrary,
}

impl Picky {
    async fn start() -> Self {
        let temp = TempLibrary::open();
        let body = format!(
            "(if (i32.eq (i32.load8_u (i32.load (local.get $siblings))) (i32.const 33))
               (then unreachable)) {PICK_FIRST}"
        );
        let digest = temp.admit(Text::resolver(&body).component()).await;
        let supervisor = Supervisor::of_library();
        Self {
            workers: Workers::start(temp.library.clone(), 2, 64, &supervisor).unwrap(),
            digest,
            _temp: temp,
        }
    }

    /// `merged`, or the code of the failure.
    async fn ask(&self, key: &str, value: &str) -> &'static str {
        let question = about(self.digest, key, value);
        match self.workers.ask(question, None).await.answer {
            Answer::Failed(failure) => failure.code(),
            _ => "merged",
        }
    }
}

fn about(digest: Digest, key: &str, value: &str) -> Question {
    let mut question = question(digest, &[value, "z"]);
    let bucket = question.key.bucket().clone();
    question.key = Key::new(bucket, Bytes::from(key.to_owned())).unwrap();
    question
}

#[tokio::test]
async fn key_that_keeps_failing_rests_alone() {
    let picky = Picky::start().await;
    for number in 0..FAILURES {
        assert_eq!(picky.ask("bad", &format!("!{number}")).await, "R001");
    }
    assert_eq!(picky.ask("bad", "!again").await, "R010");
    assert_eq!(picky.ask("good", "a").await, "merged");
    assert_eq!(picky.ask("bad", "!still").await, "R010");
}

#[tokio::test]
async fn failing_keys_do_not_stop_a_plugin_that_works_for_others() {
    let picky = Picky::start().await;
    assert_eq!(picky.ask("good", "a").await, "merged");
    for number in 0..2 * FAILURES {
        assert_eq!(picky.ask(&format!("bad-{number}"), "!").await, "R001");
    }
    assert_eq!(picky.ask("good", "b").await, "merged");
}

#[tokio::test]
async fn failures_on_large_values_never_count_against_the_bucket() {
    let picky = Picky::start().await;
    let large = "!".repeat(GUEST_SMALL_INPUT_BYTES);
    for number in 0..2 * FAILURES {
        assert_eq!(picky.ask(&format!("bad-{number}"), &large).await, "R001");
    }
    assert_eq!(picky.ask("good", "a").await, "merged");
}

/// Answers small questions at once, and large ones when it is given permits.
struct SlowOnLarge(Semaphore);

impl Answering for SlowOnLarge {
    fn answer<'a>(
        &'a self,
        question: &'a Question,
        _: Option<Instant>,
    ) -> BoxFuture<'a, CallReport> {
        async move {
            if question.is_large() {
                drop(self.0.acquire().await);
            }
            CallReport::failed(GuestFailure::Busy)
        }
        .boxed()
    }
}

#[tokio::test]
async fn small_key_does_not_queue_behind_large_ones_of_its_bucket() {
    let slow = Arc::new(SlowOnLarge(Semaphore::new(0)));
    let workers = Workers::in_tasks(slow.clone(), 2, 64, &Supervisor::of_library());
    let digest = Digest([1; 32]);
    let value = "a".repeat(GUEST_SMALL_INPUT_BYTES);
    let large = join_all((0..4).map(|_| workers.ask(about(digest, "large", &value), None)));
    let small = async {
        workers.ask(about(digest, "small", "a"), None).await;
        slow.0.add_permits(1);
    };
    let both = tokio::time::timeout(Duration::from_secs(60), join(large, small));
    both.await.expect("the small key is answered first");
}

#[tokio::test]
async fn plugin_that_logs_still_pauses() {
    let temp = TempLibrary::open();
    // A line every 100,000 iterations, which is many times in each slice.
    let body = "(local $n i32)
        (loop $lines
          (call $emit (i32.const 0) (i32.const 352) (i32.const 7))
          (local.set $n (i32.const 100000))
          (loop $l (br_if $l (local.tee $n (i32.sub (local.get $n) (i32.const 1)))))
          (br $lines))
        unreachable";
    let report = temp.ask(body).await;
    assert_eq!(report.fuel, FUEL_DEFAULT, "{report:?}");
    let slices = FUEL_DEFAULT / GUEST_SLICE_FUEL;
    let pauses = u64::from(report.pauses);
    assert!((slices / 2..=slices).contains(&pauses), "{pauses} pauses");
}
