//! What the author of a script works with: cases, logs, `--watch`, the stored source, and a newer engine.

use crate::harness::{Harness, putting, texts};
use crate::plugins::scripts::{PATIENT, push, read};
use serde_json::{Value, json};
use std::io::Read as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// A newest-wins rule as release 0.3.0 packed it. Its engine misreads the offset of a date as Python prints it.
const EARLIER: &str = r#"{"at":"2024-01-15 12:00:00+00:00","text":"earlier"}"#;
const LATER: &str = r#"{"at":"2024-01-15 10:00:00-05:00","text":"later"}"#;
const RELEASED_NEWEST: &[u8] = include_bytes!("../../golden-plugins/newest.wasm.gz");
/// A validator to which the same release gave the level `writes`.
const RELEASED_ORDERS: &[u8] = include_bytes!("../../golden-plugins/orders.wasm.gz");
const LIMIT: &str = r#"console.log("loaded");
export const cases = [{ name: "too large", next: 11, refused: true }];
export function validate(next, { params }) {
  console.log("checking", next);
  if (next > (params.limit ?? 10)) throw new Error("too large");
}
"#;

fn plugin_test(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rejoin"));
    command
        .current_dir(folder)
        .args(["plugin", "test"])
        .args(arguments.split(' '))
        .kill_on_drop(true);
    command
}

/// Saves by renaming, as many editors do.
fn save(folder: &Path, name: &str, text: &str) {
    std::fs::write(folder.join("draft"), text).unwrap();
    std::fs::rename(folder.join("draft"), folder.join(name)).unwrap();
}

#[tokio::test]
async fn failed_case_refuses_the_push_and_shows_both_values() {
    let harness = Harness::of(1).await;
    let source = r#"export const examples = [{ n: 1 }, { n: 2 }];
export const cases = [{ name: "the greater wins", siblings: [{ n: 1 }, { n: 2 }], merged: { n: 2 } }];
export const merge = (a, b) => ({ n: Math.min(a.n, b.n) });"#;
    save(harness.folder(), "rule.js", source);
    let line = format!("plugin push {}/rule.js", harness.folder().display());
    let error: Value = serde_json::from_str(&harness.run(0, &line).await.unwrap_err()).unwrap();
    assert_eq!(
        error["message"],
        r#"P080 the script was refused: the case "the greater wins" failed: expected merged {"n":2}, got merged {"n":1}"#
    );
    let impossible = r#"export const validates = "stored";
export const cases = [{ action: "merge", caller: "anna", next: 1, ok: true }];
export function validate(next) {}"#;
    save(harness.folder(), "rule.js", impossible);
    let error = harness.run(0, &line).await.unwrap_err();
    assert!(error.contains("has no `caller`"), "{error}");
    assert_eq!(push(&harness, "rule.js", LIMIT).await["version"], "1.0.0");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn watch_follows_the_script_its_fixtures_and_its_params_through_errors() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::create_dir(folder.join("fixtures")).unwrap();
    save(folder, "params", "{}");
    save(
        folder,
        "rule.js",
        "console.log('before'); throw new Error('slip');",
    );
    let mut watch = plugin_test(folder, "rule.js --watch --json --params params")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut next_report = async || {
        let line = tokio::time::timeout(Duration::from_secs(300), lines.next_line()).await;
        serde_json::from_str::<Value>(&line.unwrap().unwrap().expect("it keeps running")).unwrap()
    };
    assert_eq!(next_report().await, json!({"log": ["before"]}));

    save(folder, "rule.js", &LIMIT.replace("10", "20"));
    assert_eq!(
        next_report().await["cases"][0]["failure"],
        "expected a refusal, got acceptance"
    );

    save(folder, "rule.js", LIMIT);
    let report = next_report().await;
    assert_eq!(report["log"], json!(["loaded"]));
    assert_eq!(report["cases"][0]["log"], json!(["checking 11"]));

    save(
        folder,
        "fixtures/five.json",
        r#"{"incoming": {"value": 5}, "expect": {"refused": true}}"#,
    );
    assert!(next_report().await["fixtures"][0]["failure"].is_string());

    save(folder, "params", r#"{"limit": 4}"#);
    let report = next_report().await;
    assert_eq!(report["fixtures"][0]["log"], json!(["checking 5"]));
    assert_eq!(report["fixtures"][0]["failure"], Value::Null);
    let process = rustix::process::Pid::from_raw(watch.id().unwrap().cast_signed()).unwrap();
    rustix::process::kill_process(process, rustix::process::Signal::INT).unwrap();
    assert!(watch.wait().await.unwrap().success());
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn counterexample_is_printed_once_with_the_log_of_its_calls() {
    let folder = tempfile::tempdir().unwrap();
    let source = "export const examples = [1, 2];\nexport function merge(a, b) { console.log('merging', a, b); return a; }";
    save(folder.path(), "first.js", source);
    let output = plugin_test(folder.path(), "first.js")
        .output()
        .await
        .unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(
        (2..20).contains(&report.matches("  log: merging").count()),
        "{report}"
    );
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(
        error.ends_with("has grade 0: not commutative; see above\n"),
        "{error}"
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn inspect_shows_the_active_source_unless_a_version_is_named() {
    let harness = Harness::of(1).await;
    let edited = format!("{LIMIT}// edited\n");
    push(&harness, "rule.js", LIMIT).await;
    harness
        .edit("bucket create numbers --n 1 --validator rule")
        .await;
    push(&harness, "rule.js", &edited).await;
    let inspect = async |what: &str| {
        harness
            .run(0, &format!("plugin inspect {what}"))
            .await
            .unwrap()
            .remove(0)
    };
    let shown = inspect("rule").await;
    assert_eq!(shown["version"], "2.0.0");
    assert_eq!(shown["script"]["source"], LIMIT);
    harness.edit("plugin activate numbers rule").await;
    assert_eq!(inspect("rule --source").await["source"], edited);
    assert_eq!(inspect("rule@1.0.0 --source").await["source"], LIMIT);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn released_script_gets_the_new_engine_on_request_and_shows_what_changes() {
    let harness = with_released_script().await;
    let node = harness.node(0).await;
    let source = rejoin_sandbox::script::source_of(&unpacked(RELEASED_NEWEST))
        .unwrap()
        .to_owned();

    assert_eq!(harness.run(0, "plugin upgrade notes").await, Ok(Vec::new()));
    let preview = harness
        .run(0, "plugin upgrade notes --scripts --dry-run")
        .await
        .unwrap();
    let finding = format!("1 of 1 retained merges would differ: k: {EARLIER} -> {LATER}");
    assert_eq!(preview[0]["findings"][0], finding);
    let warnings = preview[0]["warnings"].to_string();
    assert!(warnings.contains("does not see deletes"), "{warnings}");
    let pushed = push(&harness, "newest.js", &source).await;
    assert_eq!(pushed["version"], "1.0.0");
    assert!(pushed["remarks"].to_string().contains("plugin upgrade"));

    let upgraded = harness
        .run(0, "plugin upgrade notes --scripts")
        .await
        .unwrap();
    for field in ["digest", "findings"] {
        assert_eq!(upgraded[0][field], preview[0][field]);
    }
    assert_eq!(upgraded[0]["to"], "2.0.0");
    assert_eq!(
        harness.run(0, "plugin upgrade notes --scripts").await,
        Ok(Vec::new())
    );
    harness
        .edit("plugin unmerge notes --from newest@1.0.0")
        .await;
    assert_eq!(texts(&read(&node, "notes", "k").await), [LATER]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn cluster_upgrades_a_released_script_once_and_names_the_buckets_that_it_leaves() {
    let mut harness = with_released_script().await;
    let create = format!("bucket create paused --n 1 --resolver newest {PATIENT}");
    harness.edit(&create).await;
    harness.edit("plugin pause paused").await;
    let named = async |harness: &Harness| {
        let mut warnings = harness.node(0).await.status().await.warnings;
        warnings.retain(|warning| warning.contains("still uses"));
        warnings
    };
    assert_eq!(named(&harness).await.len(), 2);

    harness.kill(0).await;
    harness.configure(0, |config| drop(config.remove("upgrade_plugins")));
    harness.restart(0).await;
    harness.logs(0, "upgraded a plugin").await;
    let left = named(&harness).await;
    assert!(
        matches!(&left[..], [only] if only.contains("plugin upgrade paused --scripts")),
        "{left:?}"
    );
    harness
        .edit("plugin unmerge notes --from newest@1.0.0")
        .await;
    assert_eq!(
        texts(&read(&harness.node(0).await, "notes", "k").await),
        [LATER]
    );
    assert_eq!(
        harness.run(0, "plugin inspect newest").await.unwrap()[0]["version"],
        "1.0.1"
    );

    harness.edit("plugin rollback notes").await;
    harness.logs(0, "an operator has gone back").await;
    assert_eq!(named(&harness).await.len(), 2);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn released_validator_of_writes_goes_on_taking_blind_puts_and_judges_their_merge() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    node.push(unpacked(RELEASED_ORDERS).into()).await;
    let create = "bucket create orders --n 1 --validator orders --validator-limit wall=2s";
    harness.edit(create).await;
    harness
        .logs(0, "would refuse puts that leave siblings")
        .await;
    let statuses = [r#"{"status":"paid"}"#, r#"{"status":"shipped"}"#];
    for status in statuses {
        node.try_put(putting("orders", "k", status)).await.unwrap();
    }
    let warnings = node.status().await.warnings;
    let is_named = |warning: &String| warning.contains("lets a put leave siblings");
    assert!(warnings.iter().any(is_named), "{warnings:?}");

    let mixing = r#"export const examples = [{ status: "paid" }, { status: "shipped" }];
        export const merge = (a, b) => (a.status === b.status ? a : { status: "mixed" });"#;
    push(&harness, "mixing.js", mixing).await;
    let bind = format!("bucket set orders --resolver mixing --allow-unlawful {PATIENT}");
    harness.edit(&bind).await;
    let found = read(&node, "orders", "k").await;
    assert_eq!(texts(&found), statuses);
    assert!(
        format!("{found:?}").contains("refuses the merged value"),
        "{found:?}"
    );
    harness.end().await;
}

fn unpacked(released: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    flate2::read::GzDecoder::new(released)
        .read_to_end(&mut packed)
        .unwrap();
    packed
}

/// One node that upgrades no plugins, with a key that the released script has merged wrongly.
async fn with_released_script() -> Harness {
    let mut harness = Harness::of(1).await;
    harness.kill(0).await;
    harness.configure(0, |config| {
        drop(config.insert("upgrade_plugins".into(), false.into()))
    });
    harness.restart(0).await;
    let node = harness.node(0).await;
    node.push(unpacked(RELEASED_NEWEST).into()).await;
    let create = format!("bucket create notes --n 1 --resolver newest {PATIENT}");
    harness.edit(&create).await;
    for value in [EARLIER, LATER] {
        node.try_put(putting("notes", "k", value)).await.unwrap();
    }
    assert_eq!(texts(&read(&node, "notes", "k").await), [EARLIER]);
    harness
}
