//! A plugin on recycled memories sees nothing of earlier calls, and behaves as it does in Wasmtime's pool.

use super::plugins::{CONCATENATE, PICK_FIRST, TempLibrary, Text, question, settings};
use rejoin_core::limits::FUEL_MAX;
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
use rejoin_sandbox::engine::Allocation;
use rejoin_sandbox::guest::CallReport;

/// Traps unless everything from 8 KiB on is zero after growing by eight pages, and then fills it.
const CHECK_AND_FILL: &str = "(local $at i32) (local $end i32)
    (drop (call $grow (i32.const 8)))
    (local.set $end (i32.mul (memory.size) (i32.const 65536)))
    (local.set $at (i32.const 8192))
    (loop $words
      (if (v128.any_true (v128.load (local.get $at))) (then unreachable))
      (br_if $words (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end))))
    (memory.fill (i32.const 8192) (i32.const 255) (i32.sub (local.get $end) (i32.const 8192)))";

fn recycled(text: Text, pages: u32) -> Vec<u8> {
    let component = text.with("memory", &pages.to_string()).component();
    assert_eq!(Allocation::for_component(&component), Allocation::Recycled);
    component
}

/// The same code, with an unused empty module, which keeps it in the pool.
fn pooled(component: &[u8]) -> Vec<u8> {
    let extended = [component, b"\x01\x08\0asm\x01\0\0\0"].concat();
    assert_eq!(Allocation::for_component(&extended), Allocation::Pooled);
    extended
}

fn ask(temp: &TempLibrary, digest: Digest) -> CallReport {
    let carts = [r#"{"items":{"a":1}}"#, r#"{"items":{"b":1}}"#];
    temp.library.answer(&question(digest, &carts))
}

fn outcome(report: &CallReport) -> Result<&Resolution, &'static str> {
    match &report.answer {
        Answer::Resolved { resolution, .. } => Ok(resolution),
        Answer::Failed(failure) => Err(failure.code()),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn no_byte_of_a_call_is_visible_to_the_next() {
    let temp = TempLibrary::open();
    let mut digests = Vec::new();
    // Each size has another resident window, and they all share one memory.
    for pages in [17, 5, 18, 40] {
        let text = Text::resolver(&format!("{CHECK_AND_FILL} {PICK_FIRST}"));
        digests.push(temp.admit(recycled(text, pages)).await);
    }
    let trapping = Text::resolver(&format!("{CHECK_AND_FILL} unreachable"));
    let trapping = temp.admit(recycled(trapping, 17)).await;
    for first in digests.iter().chain([&trapping]) {
        for second in &digests {
            ask(&temp, *first);
            assert_eq!(outcome(&ask(&temp, *second)), Ok(&Resolution::Pick(0)));
        }
    }
}

#[tokio::test]
async fn data_that_a_call_overwrites_is_restored() {
    let temp = TempLibrary::open();
    let count =
        "(i32.store8 (i32.const 1048576) (i32.add (i32.load8_u (i32.const 1048576)) (i32.const 1)))
        (call $answer (i32.const 0) (i32.const 1048576) (i32.const 1))";
    let text = Text::resolver(count).with("more", r#"(data (i32.const 1048576) "a")"#);
    let digest = temp.admit(recycled(text, 17)).await;
    let expected = Resolution::Merged("b".into());
    for _ in 0..3 {
        assert_eq!(outcome(&ask(&temp, digest)), Ok(&expected));
    }
}

#[tokio::test]
async fn pages_that_an_earlier_call_grew_are_out_of_bounds() {
    let temp = TempLibrary::open();
    let read = format!("(drop (i32.load8_u (i32.const {}))) {PICK_FIRST}", 17 << 16);
    let grow = format!("(drop (call $grow (i32.const 1))) {read}");
    let growing = temp.admit(recycled(Text::resolver(&grow), 17)).await;
    let reading = temp.admit(recycled(Text::resolver(&read), 17)).await;
    assert_eq!(outcome(&ask(&temp, growing)), Ok(&Resolution::Pick(0)));
    assert_eq!(outcome(&ask(&temp, reading)), Err("R001"));
}

#[tokio::test]
async fn answers_and_fuel_are_those_of_the_pool() {
    let temp = TempLibrary::open();
    let cart = include_bytes!("../../../plugins/bin/shopping-cart.wasm").to_vec();
    assert_eq!(Allocation::for_component(&cart), Allocation::Recycled);
    let bodies = [
        CONCATENATE,
        "(loop $forever (br $forever)) unreachable",
        "(i32.load (i32.const -4))",
        "(loop $more (br_if $more (i32.ne (call $grow (i32.const 16)) (i32.const -1))))
         (call $answer (i32.const 2) (memory.size) (i32.const 0))",
    ];
    let components = bodies.map(|body| recycled(Text::resolver(body), 17));
    for component in components.into_iter().chain([cart]) {
        let expected = ask(&temp, temp.admit(pooled(&component)).await);
        let report = ask(&temp, temp.admit(component).await);
        assert_eq!(outcome(&report), outcome(&expected));
        assert_eq!(report.fuel, expected.fuel);
        assert_eq!(report.start_fuel, expected.start_fuel);
        assert_eq!(report.memory_bytes, expected.memory_bytes);
    }
}

#[tokio::test]
async fn endless_recursion_traps() {
    let temp = TempLibrary::open();
    let text = Text::resolver("(call $recurse (i32.const 0))");
    let digest = temp.admit(recycled(text, 17)).await;
    assert_eq!(outcome(&ask(&temp, digest)), Err("R001"));
}

#[tokio::test]
async fn clock_interrupts_a_recycled_plugin() {
    let mut settings = settings();
    settings.guest_wall_ms = 30;
    let temp = TempLibrary::with(settings);
    let text = Text::resolver("(loop $forever (br $forever)) unreachable");
    let mut question = question(temp.admit(recycled(text, 17)).await, &["a", "b"]);
    question.binding.fuel = FUEL_MAX;
    let answer = temp.library.answer(&question).answer;
    assert!(
        matches!(answer, Answer::Failed(GuestFailure::OutOfTime { .. })),
        "{answer:?}"
    );
}

#[test]
fn plugin_whose_fuel_or_cost_could_differ_stays_in_the_pool() {
    let much_data = format!(r#"(data (i32.const 8192) "{}")"#, "a".repeat(64 * 1024));
    for (pages, more) in [
        ("4", ""),
        ("300", ""),
        ("17", much_data.as_str()),
        ("17", "(func $start) (start $start)"),
        ("17", r#"(data "passive")"#),
        ("17", r#"(data (i32.const 1114112) "beyond the end")"#),
        (
            "17",
            "(func (memory.init 0 (i32.const 0) (i32.const 0) (i32.const 0)))",
        ),
        ("17", "(global i32 (i32.add (i32.const 1) (i32.const 2)))"),
        ("17", "(elem func $grow)"),
        ("17", "(table 1 funcref) (elem (i32.const 1) func $grow)"),
    ] {
        let text = Text::resolver(PICK_FIRST).with("memory", pages);
        let component = text.with("more", more).component();
        let allocation = Allocation::for_component(&component);
        assert_eq!(allocation, Allocation::Pooled, "{pages} pages, {more:.80}");
    }
}
