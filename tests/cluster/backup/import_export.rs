//! `rejoin export` and `rejoin import`: equal reads afterwards, files as people save them, and repetitions that add nothing.

use crate::commands::command_line::{Shell, exit};
use crate::commands::data_commands::{shell_with, stderr, stdout, words};
use crate::harness::{Harness, Node, putting, texts, until};
use crate::support::shared;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use rejoin_sim::suite;
use rejoin_wire::proto::v1 as proto;
use serde_json::Value;
use std::io::Write as _;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

/// Imports a file with this content.
pub async fn import(shell: &Shell, arguments: &str, content: impl AsRef<[u8]>) -> Output {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    let line = format!("import {arguments} {}", file.path().display());
    shell.run(&words(&line), "").await
}

/// The summary of an import that succeeds.
pub async fn imported(shell: &Shell, arguments: &str, content: impl AsRef<[u8]>) -> String {
    let output = import(shell, arguments, content).await;
    assert!(output.status.success(), "{output:?}");
    stdout(&output).trim_end().to_owned()
}

/// All that a reader sees of a key, except for the times of writing.
async fn read(node: &Node, bucket: &str, key: &Bytes) -> Vec<proto::Value> {
    let request = proto::GetRequest {
        bucket: bucket.to_owned(),
        key: key.clone(),
        r: Some(3),
        ..proto::GetRequest::default()
    };
    let mut values = node.try_get(request).await.unwrap().values;
    values.iter_mut().for_each(|value| value.written_at_ms = 0);
    values.sort_by(|one, other| one.value.cmp(&other.value));
    values
}

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn export_imports_to_equal_reads_and_a_repetition_changes_nothing() {
    let harness = shared::cluster().await;
    shell_with(&harness, "source").await;
    let shell = shell_with(&harness, "target --ttl 1h").await;
    let node = harness.node(0).await;
    let puts = [
        putting("source", "empty", ""),
        putting("source", "siblings", "apple"),
        putting("source", "siblings", "pear"),
        putting("source", "text \\x41\n", "\u{feff}007\r\n\u{202e}🛒 "),
        proto::PutRequest {
            content_type: "application/json".to_owned(),
            metadata: [("by".to_owned(), "änna".to_owned())].into(),
            ttl_ms: Some(86_400_000),
            ..putting(
                "source",
                "json",
                "{ \"z\": 1.10,\n\"a\": 12345678901234567890123 }",
            )
        },
        proto::PutRequest {
            key: Bytes::from_static(b"\xff\0"),
            value: (0..=255).collect(),
            ..putting("source", "", "")
        },
    ];
    for put in &puts {
        node.try_put(put.clone()).await.unwrap();
    }
    let gone = node.put("source", "deleted", "gone").await;
    node.delete("source", "deleted", &gone.context).await;

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("all.jsonl.gz").display().to_string();
    let export = ["export", "source", "--out", &file];
    assert_eq!(shell.line(&export).await["exported"], 5);
    let compressed = std::fs::read(&file).unwrap();
    assert!(compressed.starts_with(b"\x1f\x8b"));
    let error = shell.error(exit::OTHER, &export).await;
    assert!(error.contains("already exists"), "{error}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);

    // As after an import that was interrupted between two siblings.
    imported(
        &shell,
        "target",
        r#"{"key":"siblings","value":"pear","ttl_ms":0}"#,
    )
    .await;
    for summary in [
        "imported 5 records into target",
        "imported 0 records into target, 5 already there",
    ] {
        assert_eq!(imported(&shell, "target", &compressed).await, summary);
        for put in &puts {
            let expected = read(&node, "source", &put.key).await;
            assert_eq!(read(&node, "target", &put.key).await, expected);
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn typed_bucket_exports_state_and_view_and_no_import_counts_twice() {
    let harness = shared::cluster().await;
    shell_with(&harness, "plain").await;
    shell_with(&harness, "source --type counter").await;
    let shell = shell_with(&harness, "target --type counter").await;
    let increment = async |bucket, key, by: i32| {
        let line = format!(r#"apply {bucket} {key} {{"increment":{by}}}"#);
        shell.text(&words(&line)).await
    };
    increment("source", "a", 5).await;
    increment("source", "b", -2).await;
    let export = shell.text(&words("export source")).await;
    let first: Value = serde_json::from_str(export.lines().next().unwrap()).unwrap();
    assert_eq!(first["view"], 5, "{export}");

    imported(&shell, "target", &export).await;
    assert_eq!(increment("target", "a", 1).await, "6\n");
    imported(&shell, "target", &export).await;
    let counts = shell.text(&words("scan target --values")).await;
    assert_eq!(counts, "a\t6\nb\t-2\n");

    let refused = import(&shell, "plain", &export).await;
    assert_eq!(refused.status.code(), Some(exit::SKIPPED));
    assert!(stderr(&refused).contains("--type counter"), "{refused:?}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn plain_records_are_stored_unchanged_however_their_file_was_saved() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "users").await;
    // The carts put a surrogate pair at every even offset of a long range.
    let carts = format!(r#"{{"id":"007","a":"{0}x{0}"}}"#, "🛒".repeat(3000));
    let records = [
        r#"{"id": 12345678901234567890123, "price": 1.10, "name": "Zo\u00eb"}"#,
        &carts,
    ];
    let clean = records.join("\n") + "\n";
    imported(&shell, "users --key-field id", &clean).await;
    for (key, record) in ["12345678901234567890123", "007"].iter().zip(records) {
        assert_eq!(shell.text(&["get", "users", key]).await, record);
    }

    let marked = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(bytes));
    let variants = [
        marked.clone().into_bytes(),
        records.join("\r").into_bytes(),
        format!("\n \t\n{}\n\n\u{feff}{}", records[0], records[1]).into_bytes(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        utf16(&clean, u16::to_le_bytes),
        [
            gzip(&marked.as_bytes()[..20]),
            gzip(&marked.as_bytes()[20..]),
        ]
        .concat(),
    ];
    for (index, variant) in variants.iter().enumerate() {
        let summary = imported(&shell, "users --key-field id", variant).await;
        assert!(summary.ends_with(", 2 already there"), "{index}: {summary}");
    }
    let compressed = gzip(clean.as_bytes());
    let cut = &compressed[..compressed.len() - 12];
    let output = import(&shell, "users --key-field id", cut).await;
    assert_eq!(output.status.code(), Some(exit::OTHER), "{output:?}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn bad_lines_are_reported_by_number_and_stored_values_are_replaced_only_on_request() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "notes --value-bytes-max 64B").await;
    let large = format!(r#"{{"key":"large","value":"{}"}}"#, "x".repeat(65));
    let lines: [&[u8]; 11] = [
        br#"{"key":"a","value":{"n": 1.0}}"#,
        b"",
        br#"{"key":"b","value":"#,
        b"{\"key\":\"c\",\"value\":\"caf\xe9\"}",
        br#"{"key":"d","value":"1","colour":"red"}"#,
        br#"{"key":"e","value":"1","value":"2"}"#,
        large.as_bytes(),
        br#"{"key":"","value":"1"}"#,
        br#"{"key":"a","value":"second"}"#,
        br#"{"key":"f","value":"old","expires_at_ms":1600000000000}"#,
        br#"{"key":"g","value":"last"}"#,
    ];
    let output = import(&shell, "notes", lines.join(&b"\r\n"[..])).await;
    assert_eq!(output.status.code(), Some(exit::SKIPPED), "{output:?}");
    let summary = "imported 2 records into notes, 1 expired, 7 skipped\n";
    assert_eq!(stdout(&output), summary);
    let errors = stderr(&output);
    let reported = errors.lines().filter(|line| !line.contains("imported"));
    let reported = reported.filter_map(|line| Some(line.strip_prefix("line ")?.split_once(':')?.0));
    let numbers = ["3", "4", "5", "6", "7", "8", "9"];
    assert_eq!(Vec::from_iter(reported), numbers, "{errors}");
    let stored = shell.text(&words("scan notes --values")).await;
    assert_eq!(stored, "a\t{\"n\": 1.0}\ng\tlast\n");

    let node = harness.node(0).await;
    let changed = "{\"key\":\"g\",\"value\":\"newer\"}\n{\"key\":\"g\",\"value\":\"newest\"}";
    for (action, expected) in [("keep", "last"), ("replace", "newest")] {
        imported(&shell, &format!("notes --if-exists {action}"), changed).await;
        assert_eq!(texts(&node.get("notes", "g").await), [expected]);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn killed_import_is_completed_by_the_next_one() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "many --ack buffered").await;
    let line = |n| format!("{{\"key\":\"{n:07}\",\"value\":\"{n}\",\"expires_at_ms\":null}}\n");
    // The long suite's export has several pages.
    let lines = Vec::from_iter((0..suite::size(2500_u32)).map(line));

    // On a busy machine a primary can seem to be down, and two nodes could then both store a key.
    let mut command = harness.command(0, "import many --require-first-primary");
    let mut first = command.stdin(Stdio::piped()).spawn().unwrap();
    let mut input = first.stdin.take().unwrap();
    let half = lines[..lines.len() / 2].concat();
    input.write_all(half.as_bytes()).await.unwrap();
    let node = harness.node(0).await;
    until("the import is under way", async || {
        !node.get("many", "0000010").await.values.is_empty()
    })
    .await;
    first.kill().await.unwrap();

    let all = lines.concat();
    let summary = imported(&shell, "many --require-first-primary", &all).await;
    assert!(summary.contains("already there"), "{summary}");
    assert!(shell.text(&words("export many")).await == all);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn replacing_import_warns_of_a_put_that_got_no_answer() {
    let harness = Harness::of(3).await;
    harness.edit("bucket create notes").await;
    let line = |value| format!("{{\"key\":\"k\",\"value\":\"{value}\"}}\n");
    let mut command = harness.command(0, "import notes --if-exists replace --timeout 2s");
    let piped = command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut import = piped.spawn().unwrap();
    let mut input = import.stdin.take().unwrap();
    input.write_all(line("early").as_bytes()).await.unwrap();
    let node = harness.node(0).await;
    until("the first line is stored", async || {
        !node.get("notes", "k").await.values.is_empty()
    })
    .await;

    harness.pause(0).await;
    input.write_all(line("late").as_bytes()).await.unwrap();
    drop(input);
    tokio::time::sleep(Duration::from_secs(5)).await;
    harness.cluster.resume(0);

    let output = import.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(stderr(&output).contains("got no answer"), "{output:?}");
    assert!(texts(&node.get("notes", "k").await).contains(&"late".to_owned()));
    harness.end().await;
}

#[tokio::test]
async fn dry_run_stores_nothing_and_reports_what_the_import_then_does() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "sessions --value-bytes-max 64B").await;
    let now = rejoin_security::rfc3339::now_ms() / 1000;
    let large = "x".repeat(65);
    let file = format!(
        "Open sessions\nid,v,begun\na,1,{now}\na,1,{now}\na,2,\nb,3,2001-01-01\nc,{large},\nd,4,\n"
    );
    let arguments = "sessions --key-field id --value-field v --expiry-field begun --ttl 1h --json";
    let summary = async |arguments: &str| {
        let output = import(&shell, arguments, &file).await;
        assert_eq!(output.status.code(), Some(exit::SKIPPED), "{output:?}");
        serde_json::from_slice::<Value>(&output.stdout).unwrap()
    };
    let dry = summary(&format!("{arguments} --dry-run")).await;
    assert_eq!(shell.text(&words("export sessions")).await, "");
    let real = summary(arguments).await;
    let counts = ["imported", "unchanged", "expired", "skipped", "ignored"];
    for (name, rows) in counts.into_iter().zip([2, 1, 1, 2, 1]) {
        assert!(dry[name] == rows && real[name] == rows, "{dry} {real}");
    }
    assert_eq!(dry["warnings"], real["warnings"]);
    let stored = shell.line(&words("export sessions --prefix a")).await;
    assert_eq!(dry["first"][0], stored);
    assert_eq!(stored["expires_at_ms"], (now + 3600) * 1000);

    let shorter = "sessions --key-field id --value-field v --ttl 30m --if-exists replace";
    imported(&shell, shorter, "id,v\na,1\n").await;
    let stored = shell.line(&words("export sessions --prefix a")).await;
    assert_ne!(stored["expires_at_ms"], (now + 3600) * 1000);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn correcting_an_expiry_deletes_expired_records_but_no_newer_value() {
    let harness = shared::cluster().await;
    for bucket in ["plain", "counts --type counter"] {
        let shell = shell_with(&harness, bucket).await;
        let name = bucket.split(' ').next().unwrap();
        let first = format!("{name} --key-field id --value-field v");
        imported(&shell, &first, "id,v\ngone,1\nused,2\n").await;
        let file = "id,v,until\ngone,1,1700000000\nused,1,1700000000\nnew,1,1700000000\n";
        let again = format!("{first} --expiry-field until --json");
        for (options, expired, left) in [
            ("", 3, &["gone", "used"][..]),
            (" --if-exists replace --dry-run", 2, &["gone", "used"]),
            (" --if-exists replace", 2, &["used"]),
        ] {
            let output = import(&shell, &format!("{again}{options}"), file).await;
            let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
            assert!(
                summary["expired"] == expired && summary["skipped"] == 3 - expired,
                "{summary}"
            );
            assert_eq!(summary["deleted"].as_u64().unwrap_or(0), 3 - expired);
            let export = shell.text(&["export", name]).await;
            let key = |line| serde_json::from_str::<Value>(line).unwrap()["key"].clone();
            let mut keys = Vec::from_iter(export.lines().map(key));
            keys.sort_by_key(Value::to_string);
            assert_eq!(keys, left, "{bucket}{options}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn dry_run_counts_what_rows_of_one_key_do_to_each_other() {
    let harness = shared::cluster().await;
    let file = "id,v,until\n\
        made,1,\nmade,1,1700000000\n\
        other,1,\nother,2,1700000000\n\
        old,1,1700000000\nold,1,1700000000\nold,3,\n\
        twice,1,\ntwice,2,\n";
    for bucket in ["plain", "counts --type counter"] {
        let shell = shell_with(&harness, bucket).await;
        let first = format!("{} --key-field id --value-field v", words(bucket)[0]);
        imported(&shell, &first, "id,v\nold,1\n").await;
        for option in [" --dry-run", ""] {
            let again = format!("{first} --expiry-field until --if-exists replace --json{option}");
            let output = import(&shell, &again, file).await;
            let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
            let counts =
                ["imported", "expired", "deleted", "skipped"].map(|name| summary[name].clone());
            assert_eq!(counts, [5, 3, 2, 1], "{again}: {summary}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn same_value_with_another_expiry_is_reported_or_replaced() {
    let harness = shared::cluster().await;
    let soon = rejoin_security::rfc3339::now_ms() + 3_600_000;
    let later = soon + 3_600_000;
    for bucket in ["plain", "counts --type counter"] {
        let shell = shell_with(&harness, bucket).await;
        let name = words(bucket)[0];
        for (key, first, second, choice, expected) in [
            ("same", soon, soon, "report", [1, 1, 0]),
            ("later", soon, later, "report", [1, 0, 1]),
            ("earlier", later, soon, "report", [1, 0, 1]),
            ("never", soon, 0, "report", [1, 0, 1]),
            ("replaced", soon, later, "replace", [2, 0, 0]),
        ] {
            let file = format!("id,v,until\n{key},1,{first}\n{key},1,{second}\n");
            let arguments = format!(
                "{name} --key-field id --value-field v --expiry-field until --json --if-exists {choice}"
            );
            for option in [" --dry-run", ""] {
                let output = import(&shell, &format!("{arguments}{option}"), &file).await;
                let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
                let counts = ["imported", "unchanged", "skipped"].map(|name| summary[name].clone());
                assert_eq!(counts, expected, "{bucket}, {key}{option}: {summary}");
            }
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn old_state_that_changes_nothing_is_not_counted_as_imported() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "tags --type set").await;
    shell
        .text(&words(r#"apply tags k {"add":["a","b"]}"#))
        .await;
    let old = shell.text(&words("export tags")).await;
    shell.text(&words(r#"apply tags k {"remove":["a"]}"#)).await;
    let summary = imported(&shell, "tags", &old).await;
    assert_eq!(summary, "imported 0 records into tags, 1 already there");

    shell_with(&harness, "copy --type set").await;
    for state in [old, shell.text(&words("export tags")).await] {
        assert_eq!(
            imported(&shell, "copy", state).await,
            "imported 1 record into copy"
        );
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn records_go_to_their_primaries_or_else_through_the_given_server() {
    let mut harness = Harness::of(3).await;
    let forwards = async |harness: &Harness, bucket: &str| {
        let shell = shell_with(harness, &format!("{bucket} --collection-separator /")).await;
        let file =
            String::from_iter((0..60).map(|n| format!("{{\"key\":\"{n}/a\",\"value\":1}}\n")));
        let summary = imported(&shell, bucket, file).await;
        assert_eq!(summary, format!("imported 60 records into {bucket}"));
        let mut total = 0;
        for node in harness.nodes().await {
            total += node.counter("forwards").await;
        }
        total
    };
    let routed = forwards(&harness, "direct").await;
    assert!(routed < 5, "{routed}");

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    harness.kill(1).await;
    harness.configure(1, |config| {
        config.insert("advertise_client".to_owned(), address.into());
    });
    harness.restart(1).await;
    harness.all_connected().await;
    harness.all_agree().await;
    assert!(forwards(&harness, "hidden").await > routed + 5);
    harness.end().await;
}
