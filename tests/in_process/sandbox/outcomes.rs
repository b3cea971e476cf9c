//! Validators that see the write: what a compiled plugin and a script are given, and how the law check treats them.

use super::plugins::{TempLibrary, Text, asking};
use super::scripts::{TAGS, pack, script_settings};
use rejoin_core::bucket::Scaling;
use rejoin_core::causality::version::Version;
use rejoin_core::metadata::grade::Grade;
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::Ask;
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_sandbox::cases;
use rejoin_sandbox::fixtures::PreparedFixture;
use rejoin_sandbox::laws::admission::examine_upload;
use rejoin_sandbox::library::Admitted;
use serde_json::json;
use std::collections::BTreeSet;
use tokio::task::block_in_place;

/// Refuses with the name and value of one extra, whose index is the length of the value. Accepts if there is no such extra.
const SHOW_EXTRA: &str = "(if (i32.ge_u (local.get 3) (local.get 12))
      (then (return (call $answer (i32.const 0) (i32.const 0) (i32.const 0)))))
    (i32.store8 (i32.const 64) (i32.const 1))
    (memory.copy (i32.const 68) (i32.add (local.get 11) (i32.mul (local.get 3) (i32.const 16))) (i32.const 16))
    (i32.const 64)";

/// A validator in WebAssembly text that declares this level.
fn compiled(level: &str, body: &str) -> Vec<u8> {
    let describe = "(i32.store (i32.const 156) (i32.const 512)) (i32.store (i32.const 160) (i32.const 1)) (i32.const 128)";
    let extra = format!(
        r#"(data (i32.const 512) "\10\02\00\00\09\00\00\00" "\19\02\00\00\{:02x}\00\00\00" "validates{level}")"#,
        level.len()
    );
    Text::validator(body)
        .with("describe", describe)
        .with("more", &extra)
        .component()
}

async fn admit_script(temp: &TempLibrary, source: &str) -> Admitted {
    let packed = pack(source).expect("it is packed");
    temp.library.admit(packed).await.expect("it is admitted")
}

fn at_most_two_tags(level: &str) -> String {
    format!(
        "export const validates = '{level}';\nexport function validate(next) {{ if (next?.tags.length > 2) throw 'full'; }}"
    )
}

#[tokio::test]
async fn compiled_validator_gets_the_extras_of_its_level() {
    let temp = TempLibrary::open();
    let all = [
        "action: apply",
        "caller: bert",
        "operation: like",
        "previous: post",
        "now-ms: 10",
        "expires-at-ms: 11",
        "content-type: text/new",
        r#"metadata: {"by":"bert"}"#,
        "previous-expires-at-ms: 12",
        "previous-content-type: text/old",
        r#"previous-metadata: {"by":"anna"}"#,
        "document: ",
    ];
    for level in ["stored", "outcomes", "writes"] {
        let digest = temp.admit(compiled(level, SHOW_EXTRA)).await;
        let admitted = temp.library.admitted(digest).unwrap();
        let binding = asking(digest, Ask::View(Default::default())).binding;
        let failure = |index: usize| {
            let fixture = json!({
                "action": "apply", "caller": "bert", "operation": "like", "document": true,
                "incoming": {"value": "x".repeat(index), "written_at_ms": 10, "content_type": "text/new", "metadata": {"by": "bert"}},
                "expires_at_ms": 11,
                "previous": "post", "previous_expires_at_ms": 12, "previous_content_type": "text/old", "previous_metadata": {"by": "anna"},
                "expect": {"ok": true},
            });
            let fixture = PreparedFixture::parse(&fixture.to_string(), level, &binding).unwrap();
            fixture.run(&temp.library, &admitted).unwrap().failure
        };
        let given: BTreeSet<String> = (0..=all.len()).filter_map(failure).collect();
        let expected: BTreeSet<String> = all
            .iter()
            .map(|extra| format!("expected acceptance, got a refusal, {extra}"))
            .collect();
        assert_eq!(given, expected, "{level}");
    }
}

#[tokio::test]
async fn fixture_fails_if_no_node_would_make_its_call() {
    let temp = TempLibrary::open();
    let accept = "(call $answer (i32.const 0) (i32.const 0) (i32.const 0))";
    let levels = ["bytes", "views", "writes", "outcomes", "stored"];
    for (rank, level) in levels.into_iter().enumerate() {
        let plugin = match level {
            "bytes" => Text::validator(accept).component(),
            _ => compiled(level, accept),
        };
        let digest = temp.admit(plugin).await;
        let admitted = temp.library.admitted(digest).unwrap();
        let binding = asking(digest, Ask::View(Default::default())).binding;
        for (mut fixture, named, lowest_rank) in [
            (json!({"action": "put"}), "", 0),
            (json!({"action": "delete"}), "a delete", 2),
            (json!({"action": "put", "caller": "anna"}), "`caller`", 2),
            (json!({"action": "put", "previous": 1}), "`previous`", 2),
            (
                json!({"action": "put", "expires_at_ms": 1}),
                "`expires_at_ms`",
                2,
            ),
            (
                json!({"action": "merge", "caller": "anna"}),
                "`caller`",
                levels.len(),
            ),
        ] {
            fixture["incoming"] = json!({"value": 2});
            fixture["expect"] = json!({"ok": true});
            let prepared = PreparedFixture::parse(&fixture.to_string(), level, &binding).unwrap();
            let failure = prepared.run(&temp.library, &admitted).unwrap().failure;
            assert_eq!(
                failure.as_ref().map(|why| why.contains(named)),
                (rank < lowest_rank).then_some(true),
                "{level}, {fixture}: {failure:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn script_judges_a_large_document_within_its_default_limits() {
    let temp = TempLibrary::with(script_settings());
    let source = "export const validates = 'stored';
        export function validate(next, { caller, previous, expiresAt, now }) {
          if (expiresAt - now > 5) throw 'too long';
          if (caller !== 'anna' || next?.at(-1) !== 255 || previous?.length !== next.length) throw 'refused';
        }
        const write = { caller: 'anna', next: new Uint8Array([255]), previous: new Uint8Array([0]), now: 10 };
        export const cases = [{ ...write, expiresAt: 15, ok: true }, { ...write, expiresAt: 16, refused: true }];";
    let script = admit_script(&temp, source).await;
    let results = block_in_place(|| cases::run(&temp.library, &script)).unwrap();
    assert_eq!((results.len(), cases::finding(&results)), (2, None));

    let document = Version::value(vec![255_u8; 1 << 20], 1);
    for (caller, is_document, is_accepted) in [
        ("anna", true, true),
        ("bert", true, false),
        ("anna", false, false),
    ] {
        let write = ReviewedWrite {
            caller: Some(caller.into()),
            previous: is_document.then(|| document.clone()),
            is_document,
            ..ReviewedWrite::new(WriteAction::Put, document.clone())
        };
        let mut question = asking(script.digest, Ask::Review(Box::new(write)));
        question.binding.scaling = Scaling::FuelAndMemory; // As on a node.
        let answer = temp.library.answer_in_full(&question);
        let Answer::Judged { judgement, .. } = &answer else {
            panic!("{answer:?}");
        };
        assert_eq!(*judgement == Judgement::Accepted, is_accepted, "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_of_either_level_may_refuse_the_merge_of_valid_values() {
    let temp = TempLibrary::with(script_settings());
    for level in ["views", "stored"] {
        let both = admit_script(&temp, &format!("{TAGS}{}", at_most_two_tags(level))).await;
        let report = block_in_place(|| examine_upload(&temp.library, &both)).unwrap();
        assert_eq!(report.finding(), None);
        assert_eq!(report.grade(), Some(Grade::Lawful));
        assert_eq!(report.sight.name(), level);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_that_refuses_everything_hides_no_fault_of_the_resolver() {
    let temp = TempLibrary::with(script_settings());
    let source = "export const examples = [1, 2];
        export const merge = (a, b) => a - b;
        export const validates = 'stored';
        export function validate() { throw 'never'; }";
    let script = admit_script(&temp, source).await;
    let report = block_in_place(|| examine_upload(&temp.library, &script)).unwrap();
    assert!(report.decisive().is_some());
    assert_ne!(report.grade(), Some(Grade::Lawful));
}
