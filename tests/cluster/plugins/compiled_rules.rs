//! A compiled plugin gets the warnings, the values and the refusal codes that a script does.

use crate::harness::{Harness, rejoin_binary};
use crate::plugins::faulty_rules::{assert_warns, warnings};
use crate::plugins::scripts::{PATIENT, push};
use crate::support::written_plugins::{KEEP, resolve, translate};

/// Refuses if the value, or any extra such as `previous`, begins like a byte order mark.
const VALIDATOR: &str = r#"(func (export "cm32p2|rejoin:plugin/validator@1|validate")
    (param i32 i32) (param $value i32) (param i32 i32 i32 i32 i32 i64 i32 i32)
    (param $extras i32) (param $count i32) (param i32 i32) (result i32)
    (loop $values
      (if (i32.eq (i32.load8_u (local.get $value)) (i32.const 0xef))
        (then (return (call $answer (i32.const 1) (i32.const 352) (i32.const 4)))))
      (if (local.get $count) (then
        (local.set $value (i32.load offset=8 (local.get $extras)))
        (local.set $extras (i32.add (local.get $extras) (i32.const 16)))
        (local.set $count (i32.sub (local.get $count) (i32.const 1)))
        (br $values))))
    (call $answer (i32.const 0) (i32.const 0) (i32.const 0)))"#;
const DESCRIBE: &str = "(i32.store (i32.const 156) (i32.const 512)) (i32.store (i32.const 160) (i32.const 2)) (i32.const 128)";
const EXTRAS: &str = r#"(data (i32.const 512)
    "\20\02\00\00\09\00\00\00" "\29\02\00\00\06\00\00\00" "\2f\02\00\00\09\00\00\00" "\00\00\00\00\00\00\00\00"
    "validates" "stored" "three-way")"#;
const GUARDED: &str = "--n 1 --validator both --validator-limit wall=2s";

/// Pushes `both`, a three-way resolver that merges nothing and a validator of the level `stored`. Returns the hint.
async fn push_both(harness: &Harness) -> String {
    let file = harness.folder().join("both.wasm");
    let parts = [
        ("resolver", &*resolve(KEEP)),
        ("validator", VALIDATOR),
        ("describe", DESCRIBE),
        ("more", EXTRAS),
    ];
    std::fs::write(&file, translate("both", &parts)).unwrap();
    // The harness's commands print JSON, which has no hint.
    let mut command = tokio::process::Command::new(rejoin_binary());
    command.args(["--server", &harness.cluster.url(0), "plugin", "push"]);
    let output = command.arg(file).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn both_roles_are_bound_together_and_the_hint_names_the_ancestors() {
    let harness = Harness::of(1).await;
    for _ in 0..2 {
        let hint = push_both(&harness).await;
        let options = "NAME --resolver both --ancestors 2";
        assert!(hint.contains(options), "{hint}");
    }
    let gaps = ["which is not called", "retains none"];
    assert_warns(
        &harness,
        "bucket create a --n 1 --resolver both",
        &gaps[1..],
    )
    .await;
    harness.edit("bucket create e --n 1").await;
    harness.edit("plugin activate e both").await;
    harness.edit("bucket create f --n 1").await;
    harness.edit("bucket set f --resolver both").await;
    for bucket in ["a", "e", "f"] {
        let bound = harness.node(0).await.properties(bucket).await.unwrap();
        assert_eq!(
            bound.validator.unwrap().plugin,
            bound.resolver.unwrap().plugin
        );
    }
    let source = r#"import { edited, record } from "rejoin";
        export const merge = record({ title: edited });"#;
    push(&harness, "page.js", source).await;
    for line in [
        "bucket create b --n 1 --resolver both --validator both --ancestors 2",
        "bucket create c --n 1 --resolver shopping-cart --edits=false",
        "bucket create d --n 1 --resolver page --edits",
    ] {
        let said = warnings(&harness, line).await;
        assert!(!gaps.iter().any(|gap| said.contains(gap)), "{line}: {said}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn validator_gets_json_without_its_byte_order_mark() {
    let harness = Harness::of(1).await;
    push_both(&harness).await;
    harness.edit(&format!("bucket create b {GUARDED}")).await;
    harness.run(0, "put b k \u{feff}[1]").await.unwrap();
    let stored = harness.command(0, "get b k").output().await.unwrap().stdout;
    assert!(String::from_utf8_lossy(&stored).contains("\u{feff}[1]"));
    harness.run(0, "delete b k").await.unwrap();
    for other in ["\u{feff}text", "\u{feff}\u{feff}[1]"] {
        let refused = harness.run(0, &format!("put b other {other}")).await;
        assert!(refused.unwrap_err().contains("help"));
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn inexact_value_keeps_its_code_if_the_resolver_refuses_it_too() {
    let harness = Harness::of(1).await;
    push_both(&harness).await;
    for (bucket, options) in [("plain", ""), ("edits", " --edits")] {
        let line = format!("bucket create {bucket} {GUARDED} --resolver both {PATIENT}{options}");
        harness.edit(&line).await;
        for (value, code) in [
            (r#"{"n":1000.00000000000005}"#, "inexact: the value has"),
            (r#"{"n":1000}"#, "unmergeable: the bucket's resolver"),
        ] {
            let refused = harness.run(0, &format!("put {bucket} k {value}")).await;
            let error = refused.unwrap_err();
            assert!(error.contains(code), "{bucket}: {error}");
        }
    }
    harness.end().await;
}
