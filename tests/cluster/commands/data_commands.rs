//! `rejoin apply` and `scan`, conditions, and the command line's handling of what users type and save.

use crate::commands::command_line::{Shell, exit};
use crate::harness::{Harness, getting, texts, until};
use crate::support::shared;
use crate::support::terminal::Terminal;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use std::process::Output;

/// Creates a bucket, and returns a shell at the first node.
pub async fn shell_with(harness: &Harness, bucket: &str) -> Shell {
    // A busy machine must not decide what a plugin answers.
    let time = if bucket.contains("--type") || bucket.contains("--resolver") {
        " --resolver-limit wall=2s"
    } else {
        ""
    };
    harness
        .edit(&format!("bucket create {bucket} --w 3{time}"))
        .await;
    Shell {
        url: harness.cluster.url(0),
    }
}

pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test]
async fn apply_takes_an_argument_a_pipe_a_file_or_a_batch_and_counts_a_request_id_once() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "likes --type counter").await;
    let described = shell.line(&words("bucket describe likes")).await;
    assert_eq!(described["type"], "counter");
    assert!(shell.text(&words("bucket list")).await.contains("counter"));

    let once = words(r#"apply likes post {"increment":1} --request-id a --ttl 1h"#);
    assert_eq!(shell.text(&once).await, "1\n");
    let again = shell.line(&once).await;
    assert_eq!(again["replayed"], true);
    assert_eq!(again["view"]["value"], "1");
    let piped = words("apply likes post -");
    let piped = shell.run(&piped, "{\"increment\": 2}\r\n").await;
    assert_eq!(stdout(&piped), "3\n", "{piped:?}");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("operation.json").display().to_string();
    let utf16 = "\u{feff}{\"increment\": 4}\r\n".encode_utf16();
    std::fs::write(&file, Vec::from_iter(utf16.flat_map(u16::to_le_bytes))).unwrap();
    let from_file = ["apply", "likes", "post", "--file", &file];
    assert_eq!(shell.text(&from_file).await, "7\n");

    let batch = [
        r#"{"key":"post","operation":{"increment":1}}"#,
        r#"{"key":"post","operation":{"double":1}}"#,
        "",
        r#"{"key":"other","operation":{"increment":5},"request_id":"b"}"#,
        r#"{"key":"other","operation":{"increment":5},"request_id":"b"}"#,
        r#"{"key":"post","operation":{"increment":1},"ttl":5}"#,
        r#"{"key":"post","operation":{"increment":-3}}"#,
    ];
    let output = shell
        .run(&words("apply likes --batch -"), &batch.join("\n"))
        .await;
    assert_eq!(output.status.code(), Some(exit::SKIPPED), "{output:?}");
    assert_eq!(stdout(&output), "post\t8\nother\t5\nother\t5\npost\t5\n");
    let errors = stderr(&output);
    assert!(errors.starts_with("line 2: "), "{errors}");
    assert!(errors.contains("line 6: unknown field \"ttl\""), "{errors}");

    let view = shell.line(&words("get likes post")).await;
    assert_eq!(view["is_view"], true);
    assert_eq!(view["values"][0]["value"], "5");
    assert!(view["values"][0]["expires_at_ms"].is_u64(), "{view}");
    let state = shell.line(&words("get likes post --raw")).await;
    assert_eq!(state["is_view"], false);
    assert_ne!(state["values"], view["values"]);
    let scanned = shell.line(&words("scan likes --prefix p --raw")).await;
    assert_eq!(scanned["values"], state["values"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn scan_prints_ranges_in_both_directions_and_watch_filters_by_prefix() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "feed --collection-separator /").await;
    let described = shell.line(&words("bucket describe feed")).await;
    assert_eq!(described["collection_separator"], "/");
    let mut watch = Terminal::run(&harness, &words("watch feed --prefix bert/ --limit 1"), 80);
    watch.until_shown("watching").await;
    for key in ["anna/2", "anna/1", "anna/3", "bert/1"] {
        shell.text(&["put", "feed", key, &key[5..]]).await;
    }
    let (_, shown) = watch.end().await;
    assert!(shown.ends_with("feed\r\nbert/1  stored\r\n"), "{shown:?}");

    for (options, expected) in [
        ("--r 3", "anna/1\nanna/2\nanna/3\nbert/1\n"),
        ("--start anna/2 --end bert/1", "anna/2\nanna/3\n"),
        ("--start anna/3 --reverse", "bert/1\nanna/3\n"),
        (
            "--prefix anna/ --reverse --limit 2 --values",
            "anna/3\t3\nanna/2\t2\n",
        ),
    ] {
        let line = format!("scan feed {options}");
        assert_eq!(shell.text(&words(&line)).await, expected, "{options}");
    }
    let swapped = words("scan feed --reverse --start b --end a");
    let error = shell.error(exit::OTHER, &swapped).await;
    assert!(error.contains("lower bound"), "{error}");

    until("the bucket's usage is shown", async || {
        let status = shell.line(&words("cluster status")).await;
        let described = shell.line(&words("bucket describe feed")).await;
        status["usage"]["feed"]["keys"].as_u64() > Some(0)
            && described["usage"]["bytes"].as_u64() > Some(0)
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn conditional_delete_takes_a_context_in_either_spelling() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "notes").await;
    let context = |reply: Value| reply["context"].as_str().unwrap().to_owned();
    let first = context(shell.line(&words("put notes key one")).await);
    let base64 = URL_SAFE_NO_PAD.encode(hex::decode(&first).unwrap());
    let replace = ["put", "notes", "key", "two", "--context", &base64];
    let second = context(shell.line(&replace).await);

    let stale = [
        "delete",
        "notes",
        "key",
        "--if-context",
        "--context",
        &first,
    ];
    let error = shell.error(exit::REFUSED, &stale).await;
    assert!(!error.contains("FailedPrecondition"), "{error}");
    assert_eq!(shell.text(&words("get notes key")).await, "two");
    let line = format!("delete notes key --if-context --require-first-primary --context {second}");
    shell.text(&words(&line)).await;
    for line in [
        "delete notes key --if-present",
        "put notes key three --if-present",
    ] {
        shell.error(exit::REFUSED, &words(line)).await;
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn get_with_json_writes_its_file_or_fails() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "notes").await;
    shell.text(&words("put notes key one")).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("value").display().to_string();
    let get = ["--json", "get", "notes", "key", "--out", &file];
    assert!(shell.text(&get).await.contains(r#""found":true"#));
    assert_eq!(std::fs::read(&file).unwrap(), b"one");

    shell.text(&words("put notes key two")).await;
    shell.error(exit::SIBLINGS, &get).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn terminal_gets_errors_wrapped_between_words_and_no_context_that_it_does_not_need() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "notes").await;
    let create = words("bucket create notes");
    let piped = shell.error(exit::REFUSED, &create).await;
    let (_, shown) = Terminal::run(&harness, &create, 40).end().await;
    assert!(shown.lines().all(|line| line.len() <= 40), "{shown}");
    assert!(shown.split_whitespace().eq(piped.split_whitespace()));
    assert!(shown.contains("`rejoin bucket set notes`"), "{shown}");

    let get = words("get notes key");
    shell.text(&words("put notes key one")).await;
    assert_eq!(Terminal::run(&harness, &get, 80).end().await.1, "one\r\n");
    shell.text(&words("put notes key two")).await;
    let (_, shown) = Terminal::run(&harness, &get, 80).end().await;
    assert!(shown.contains("context: "), "{shown}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn options_without_an_effect_are_refused() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "notes").await;
    #[rustfmt::skip]
    let cases = [
        ("bucket list --trace", "unexpected argument '--trace'"),
        ("put notes k v --meta a=1 --meta a=2", "--meta sets a twice"),
        ("put notes k v --dry-run --require-first-primary", "cannot be used with"),
        ("plugin shadow notes --off --fuel 5", "cannot be used with"),
        ("plugin shadow notes --off --percent 5", "cannot be used with"),
        ("bucket set notes --ttl 1h --reset ttl", "--reset names ttl"),
        ("bucket set notes --resolver-limit wall=1s --resolver-limit wall=2s", "sets wall twice"),
        ("backup create --out /dev/null/backup --part-size 5MiB", "remove --part-size"),
        ("dev --demo --nodes 5", "cannot be used with"),
        ("dev --faults --port 0", "cannot be used with"),
        ("--json dev --demo", "remove --json"),
        ("--json completions bash", "remove --json"),
        ("completions bash --json", "remove --json"),
        ("cluster resize n1", "required arguments"),
        (r"put notes c:\k v", "invalid value"),
    ];
    for (line, fix) in cases {
        let output = shell.run(&words(line), "").await;
        let errors = stderr(&output);
        assert!(
            !output.status.success() && errors.contains(fix),
            "{line}: {errors}"
        );
    }
    assert_eq!(shell.text(&words("keys notes")).await, "");
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn shipped_plugin_is_bound_by_name_with_params_that_have_a_byte_order_mark() {
    // Not the shared cluster, where another test may have uploaded these plugins.
    let harness = Harness::of(3).await;
    let folder = tempfile::tempdir().unwrap();
    let params = folder.path().join("params.json");
    std::fs::write(&params, "\u{feff}{}\r\n").unwrap();
    let bucket = format!(
        "docs --resolver json-merge --edits=false --resolver-params {}",
        params.display()
    );
    let shell = shell_with(&harness, &bucket).await;
    let described = shell.line(&words("bucket describe docs")).await;
    assert_eq!(described["resolver"]["params_hex"], hex::encode("{}\r\n"));

    shell_with(&harness, "notes").await;
    for value in ["1", "2"] {
        shell.text(&["put", "notes", "key", value]).await;
    }
    let resolve = words("inbox resolve notes key --plugin max --dry-run");
    until("the shipped plugin resolves the conflict", async || {
        stdout(&shell.run(&resolve, "").await) == "would store: 2\n"
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn bench_compares_increments_with_puts_and_scans_with_gets_in_one_run() {
    let harness = shared::cluster().await;
    let bench = async |options: &str| {
        harness.all_agree().await;
        let line = format!("bench --warm-up 0 --operations 20 --clients 2 {options}");
        harness.run(0, &line).await.expect(options).remove(0)
    };
    let stages = |report: &Value| {
        let stages = report["comparison"].as_array().unwrap().iter();
        Value::from_iter(stages.map(|it| json!([it["name"], it["keys"], it["operations"]])))
    };

    let report = bench(
        "--workload increment --keys 5 --calls batch --depth 2 --keep --w 3 --resolver-limit wall=2s",
    )
    .await;
    let expected = json!([
        ["increment", 5, 20],
        ["increment-one-key", 1, 20],
        ["put", 5, 20]
    ]);
    assert_eq!(stages(&report), expected, "{report}");
    assert_eq!(report["load"]["value_bytes"], 100);
    let node = harness.node(0).await;
    let mut sum = 0;
    for key in 0..5 {
        let get = getting("rejoin-bench", &format!("key-{key:08}"));
        let count = texts(&node.try_get(get).await.unwrap()).remove(0);
        sum += count.parse::<u64>().unwrap();
    }
    assert_eq!(sum, 5 + 20 + 20);

    let report = bench("--workload scan --keys 30 --bucket feeds --w 3").await;
    assert_eq!(stages(&report), json!([["scan", 30, 20], ["get", 30, 20]]));
    let items = report["items_per_scan"].as_f64().unwrap();
    assert!(items > 1.0 && items <= 20.0, "{report}");
    harness.end().await;
}
