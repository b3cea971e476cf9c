//! Short calls on the thread that asks: when they are tried, and that their answers are those of any other call (law 7).

use super::plugins::{CONCATENATE, PICK_FIRST, TempLibrary, Text, question};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use rejoin_core::limits::{
    GUEST_INLINE_FUEL, GUEST_INLINE_MEMORY_BYTES, GUEST_INLINE_STREAK, GUEST_SLICE_FUEL,
};
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
use rejoin_core::reconcile::question::Question;
use rejoin_sandbox::guest::CallReport;
use rejoin_sandbox::library::Library;
use rejoin_sandbox::workers::{Answering, Workers};
use rejoin_system::supervisor::Supervisor;
use std::sync::Arc;
use std::time::Instant;

/// Burns fuel in proportion to the length of the first value.
const BURN_BY_LENGTH: &str = "(local $n i32)
    (local.set $n (i32.mul (i32.load offset=4 (local.get $siblings)) (i32.const 1000)))
    (loop $l (local.set $n (i32.sub (local.get $n) (i32.const 1))) (br_if $l (local.get $n)))
    (call $answer (i32.const 2) (i32.const 0) (i32.const 0))";

/// A busy machine may take the core away for longer than an inline call lasts, so one miss proves nothing.
fn inline(library: &Library, question: &Question) -> Option<CallReport> {
    (0..50).find_map(|_| library.answer_inline(question))
}

fn outcome(report: CallReport) -> (Answer, u64, u64) {
    (report.answer, report.fuel, report.start_fuel)
}

#[tokio::test]
async fn an_inline_call_gives_the_answer_and_the_fuel_of_any_other_or_none() {
    let temp = TempLibrary::open();
    let burner = temp.admit(Text::resolver(BURN_BY_LENGTH).component()).await;
    let mut answered = 0;
    for length in [1, 50, 100, 150, 200, 400] {
        let question = question(burner, &[&"x".repeat(length), "z"]);
        let whole = outcome(temp.library.answer(&question));
        let expected = (whole.1 < GUEST_INLINE_FUEL).then_some(whole);
        answered += usize::from(expected.is_some());
        assert_eq!(inline(&temp.library, &question).map(outcome), expected);
    }
    assert!(
        (1..6).contains(&answered),
        "both sides of the limit were met"
    );
}

#[tokio::test]
async fn a_call_of_several_slices_takes_exactly_the_fuel_that_short_ones_predict() {
    let temp = TempLibrary::open();
    let digest = temp.admit(Text::resolver(BURN_BY_LENGTH).component()).await;
    let asking = |length| question(digest, &[&"x".repeat(length), "z"]);
    let [one, two] = [1, 2].map(|length| temp.library.answer(&asking(length)).fuel);
    let (mut long, needed) = (asking(2_001), one + 2_000 * (two - one));
    assert!(needed > 2 * GUEST_SLICE_FUEL);
    long.binding.fuel = needed + 1;
    let (resolution, fuel) = (Resolution::Pick(0), needed);
    let answer = temp.library.answer(&long).answer;
    assert_eq!(answer, Answer::Resolved { resolution, fuel });
    long.binding.fuel = needed - 100;
    let fuel = long.binding.fuel;
    let answer = temp.library.answer(&long).answer;
    assert_eq!(
        answer,
        Answer::Failed(GuestFailure::OutOfFuel { digest, fuel })
    );
}

#[tokio::test]
async fn a_guest_that_overruns_its_fuel_after_the_last_check_has_no_inline_answer() {
    let temp = TempLibrary::open();
    let straight = "(drop (i32.eqz (local.get $count)))".repeat(500);
    let body = format!("{straight} (i32.store8 (i32.const 64) (i32.const 2)) (i32.const 64)");
    let digest = temp.admit(Text::resolver(&body).component()).await;
    let mut question = question(digest, &["apple", "pear"]);
    let needed = temp.library.answer(&question).fuel;
    assert!(inline(&temp.library, &question).is_some());
    question.binding.fuel = needed - 100;
    assert_eq!(inline(&temp.library, &question), None);
}

#[tokio::test]
async fn a_guest_that_outlives_a_refusal_of_memory_has_no_inline_answer() {
    let temp = TempLibrary::open();
    let pages = GUEST_INLINE_MEMORY_BYTES / 65_536;
    let picks_by_memory = format!(
        "(call $answer (i32.const 2) (i32.eq (call $grow (i32.const {pages})) (i32.const -1)) (i32.const 0))"
    );
    let digest = temp
        .admit(Text::resolver(&picks_by_memory).component())
        .await;
    let question = question(digest, &["apple", "pear"]);
    let Answer::Resolved { resolution, .. } = temp.library.answer(&question).answer else {
        panic!("it has no answer with all its memory");
    };
    assert_eq!(resolution, Resolution::Pick(0));
    assert_eq!(inline(&temp.library, &question), None);
}

#[tokio::test]
async fn a_plugin_that_is_not_loaded_or_that_traps_has_no_inline_answer() {
    let temp = TempLibrary::open();
    let trapping = temp.admit(Text::resolver("unreachable").component()).await;
    let good = temp.admit(Text::resolver(CONCATENATE).component()).await;
    let other = temp.admit(Text::resolver(PICK_FIRST).component()).await;
    assert_eq!(
        inline(&temp.library, &question(trapping, &["a", "b"])),
        None
    );
    assert!(inline(&temp.library, &question(good, &["a", "b"])).is_some());
    let temp = temp.reopen();
    assert_eq!(inline(&temp.library, &question(other, &["a", "b"])), None);
}

/// A library whose calls seem to take no time, so that fuel alone decides which are short.
struct Timeless(Arc<Library>);

impl Answering for Timeless {
    fn answer<'a>(
        &'a self,
        question: &'a Question,
        _: Option<Instant>,
    ) -> BoxFuture<'a, CallReport> {
        Box::pin(async move { timeless(self.0.as_ref().answer(question)) })
    }

    fn answer_inline(&self, question: &Question) -> Option<CallReport> {
        inline(&self.0, question).map(timeless)
    }
}

fn timeless(report: CallReport) -> CallReport {
    CallReport {
        wall_us: 0,
        ..report
    }
}

/// Whether the answer was there at once. The workers are tasks of this thread, so no other answer can be.
async fn runs_inline(workers: &Workers, digest: Digest, first: &str, number: u32) -> bool {
    let question = question(digest, &[first, &format!("z{number}")]);
    let mut asking = Box::pin(workers.ask(question, None));
    let at_once = (&mut asking).now_or_never();
    let is_inline = at_once.is_some();
    let report = match at_once {
        Some(report) => report,
        None => asking.await,
    };
    assert!(
        matches!(report.answer, Answer::Resolved { .. }),
        "{report:?}"
    );
    is_inline
}

#[tokio::test]
async fn calls_run_inline_after_a_streak_of_short_ones_and_a_long_one_ends_it() {
    let temp = TempLibrary::open();
    let burner = temp.admit(Text::resolver(BURN_BY_LENGTH).component()).await;
    let library = Arc::new(Timeless(temp.library.clone()));
    let workers = Workers::in_tasks(library, 1, 8, &Supervisor::of_library());
    let mut numbers = 0..;
    for _ in 0..2 {
        for number in numbers.by_ref().take(GUEST_INLINE_STREAK as usize) {
            assert!(!runs_inline(&workers, burner, "x", number).await);
        }
        for number in numbers.by_ref().take(3) {
            assert!(runs_inline(&workers, burner, "x", number).await);
        }
        let number = numbers.next().expect("there is no last");
        assert!(!runs_inline(&workers, burner, &"x".repeat(400), number).await);
    }
}
