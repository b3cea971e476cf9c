//! `rejoin import` with the files of other programs: database exports, JSON arrays and spreadsheets.

use crate::backup::import_export::{gzip, import, imported};
use crate::commands::command_line::{Shell, exit};
use crate::commands::data_commands::{shell_with, stderr, stdout, words};
use crate::harness::{Harness, rejoin_binary};
use crate::support::shared;

async fn values(shell: &Shell, bucket: &str) -> String {
    shell.text(&["scan", bucket, "--values"]).await
}

async fn keys(shell: &Shell, bucket: &str) -> Vec<String> {
    let keys = shell.text(&["scan", bucket]).await;
    keys.lines().map(str::to_owned).collect()
}

/// What an import says that fails with this status.
async fn refused(shell: &Shell, status: i32, arguments: &str, content: &[u8]) -> String {
    let output = import(shell, arguments, content).await;
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    stderr(&output)
}

#[tokio::test]
async fn keys_come_from_paths_from_wrappers_and_from_several_fields() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "mongo").await;
    let mongo = r#"{"_id":{"$oid":"5ca4bbc7"},"n":1}
        {"_id":{"$numberLong":"9007199254740993"}}
        {"_id":{"$date":{"$numberLong":"1700000000000"}}}
        {"_id":"plain"}"#;
    imported(&shell, "mongo --key-field _id", mongo).await;
    let expected = ["1700000000000", "5ca4bbc7", "9007199254740993", "plain"];
    assert_eq!(keys(&shell, "mongo").await, expected);
    let compound = br#"{"_id":{"user":"a","day":1}}"#;
    let error = refused(&shell, exit::SKIPPED, "mongo --key-field _id", compound).await;
    assert!(error.contains("\"_id.user\""), "{error}");

    shell_with(&harness, "dynamo --collection-separator :").await;
    let arguments = "dynamo --key-field Item.user.S --key-field Item.at";
    let dynamo = br#"{"Item":{"user":{"S":"anna"},"at":{"N":"7"}}}
        {"Item.user.S":"literal","Item":{"user":{"S":"nested"},"at":{"S":"09:30"}}}
        {"Item":{"user":{"S":"literal:09"},"at":{"N":"30"}}}"#;
    let error = refused(&shell, exit::SKIPPED, arguments, dynamo).await;
    assert!(error.starts_with("line 3: \"Item.user.S\" contains the separator"));
    assert_eq!(keys(&shell, "dynamo").await, ["anna:7", "literal:09:30"]);
    harness.end().await;
}

#[tokio::test]
async fn an_id_that_a_spreadsheet_has_abbreviated_is_skipped_with_a_failing_status() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "cards").await;
    let table = b"id,name\n1.23457E+15,Anna\n7,Bert\n";
    let error = refused(&shell, exit::SKIPPED, "cards --key-field id", table).await;
    assert!(
        error.starts_with("row 2: ") && error.contains("lost digits"),
        "{error}"
    );
    assert_eq!(keys(&shell, "cards").await, ["7"]);
    harness.end().await;
}

#[tokio::test]
async fn one_error_of_many_lines_is_counted_in_text_and_listed_in_json() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "notes").await;
    let file = "{\"name\":1}\n".repeat(500) + "{\"id\":null}\n{\"id\":1}";
    let arguments = "notes --key-field id";
    let text = refused(&shell, exit::SKIPPED, arguments, file.as_bytes()).await;
    assert_eq!(text.matches("\"id\" is missing").count(), 6, "{text}");
    assert!(text.contains("495 more lines, up to line 500"), "{text}");
    let other = "line 501: \"id\" is null, but a key must be a string or a number";
    assert!(text.contains(other), "{text}");
    let arguments = "notes --key-field id --json";
    let json = refused(&shell, exit::SKIPPED, arguments, file.as_bytes()).await;
    assert_eq!(json.matches("is missing").count(), 500);
    harness.end().await;
}

#[tokio::test]
async fn an_array_gives_the_same_values_in_any_layout_and_a_broken_one_fails() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "users").await;
    let arguments = "users --key-field id";
    let first = r#"{"id":1,"text":"a, \"b\" ]\\","n":[1.10,12345678901234567890123]}"#;
    let array = format!("[{first},{{\"id\":2}}]");
    imported(&shell, arguments, &array).await;
    assert_eq!(shell.text(&words("get users 1")).await, first);
    let spread = first.replace('{', "{\r\n\t").replace(",\"", " ,\r\n\t\"");
    for layout in [
        format!("\u{feff}\r\n[\r\n{spread},\r\n{{ \"id\": 2 }}\r\n]\r\n"),
        format!("{spread}\n{{\n \"id\": 2\n}}\n"),
        format!("[{first}]\n[{{\"id\":2}}]"),
    ] {
        let summary = imported(&shell, arguments, gzip(layout.as_bytes())).await;
        assert!(
            summary.ends_with(", 2 already there"),
            "{layout}: {summary}"
        );
    }

    let bad = br#"[7, {"id":3,"n":1 2}, {"id":4}]"#;
    let errors = refused(&shell, exit::SKIPPED, arguments, bad).await;
    assert!(errors.contains("record 1: ") && errors.contains("record 2: "));
    for broken in [
        &array[..array.len() - 1],
        &array[..array.len() - 4],
        r#"[{"id":2}, "id":5,"inner":{"id":6}}]"#,
        "[{\"id\":2}, {\"id\":\"7},\n{\"id\":8}]",
    ] {
        refused(&shell, exit::OTHER, arguments, broken.as_bytes()).await;
    }
    assert_eq!(keys(&shell, "users").await, ["1", "2", "4"]);
    harness.end().await;
}

#[tokio::test]
async fn a_table_stays_text_however_a_spreadsheet_saved_it() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "towns").await;
    let arguments = "towns --key-field zip";
    let clean = "name,zip,note\nKöln,00501,\"1,5 \"\"€\"\"\nmore\"\nOslo,1e3,\n";
    imported(&shell, arguments, clean).await;
    assert_eq!(
        shell.text(&words("get towns 00501")).await,
        r#"{"name":"Köln","zip":"00501","note":"1,5 \"€\"\nmore"}"#
    );
    let german = "name;zip;note;\r\nKöln;00501;\"1,5 \"\"€\"\"\nmore\";\r\nOslo;1e3;;\r\n;;;\r\n";
    let tabs = format!("\u{feff}{}", german.replace(';', "\t"));
    let western = Vec::from_iter(german.chars().map(|it| u8::try_from(it).unwrap_or(0x80)));
    let layouts = [
        format!("\u{feff}{german}").into_bytes(),
        format!("sep=;\r\n{german}\u{1a}").into_bytes(),
        german.replace("\r\n", "\r").into_bytes(),
        tabs.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        gzip(
            clean
                .replace("name,zip", "\n\"name\", zip ")
                .trim_end()
                .as_bytes(),
        ),
        clean
            .replace("Oslo", "\u{feff}name,zip,note\nOslo")
            .into_bytes(),
    ];
    for (index, layout) in layouts.iter().enumerate() {
        let summary = imported(&shell, arguments, layout).await;
        assert!(summary.ends_with(", 2 already there"), "{index}: {summary}");
    }
    let error = refused(&shell, exit::SKIPPED, arguments, &western).await;
    assert!(error.starts_with("row 2: ") && error.contains("--encoding"));
    let named = "towns --key-field zip --encoding windows-1252";
    let summary = imported(&shell, named, &western).await;
    assert!(summary.ends_with(", 2 already there"), "{summary}");

    for (status, table, fault) in [
        (
            exit::SKIPPED,
            "zip,name\n1\n2,a,b\n",
            "row 3: the row has 3",
        ),
        (exit::OTHER, "zip,name\n3,\"a\n4,b\n", "quote is not closed"),
        (
            exit::OTHER,
            "zip\tn\n6\t\"Al\n7\t12\" b\n",
            "row 2: a quote",
        ),
        (exit::SKIPPED, "zip,name\n8,\"Al\" Y\n", "row 2: a quote"),
        (exit::OTHER, "zip,a,a\n5,1,2\n", "two columns"),
    ] {
        let error = refused(&shell, status, arguments, table.as_bytes()).await;
        assert!(error.contains(fault), "{error}");
    }
    for (cell, bytes, fault) in [
        ("\u{1}", 4_000_000, "longer than"),
        ("x", 3_000_000, "limit of a value"),
    ] {
        let table = format!("zip,a\n9,{}\n", cell.repeat(bytes));
        let error = refused(&shell, exit::SKIPPED, arguments, table.as_bytes()).await;
        assert!(error.contains(fault), "{error}");
    }
    assert_eq!(keys(&shell, "towns").await, ["00501", "1e3"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn plain_content_fills_each_shipped_type_and_a_repetition_doubles_nothing() {
    let harness = Harness::of(1).await;
    let shell = Shell {
        url: harness.cluster.url(0),
    };
    let record = r#"{"a":{"b":1.0,"c":{}},"n":null,"l":[2,1]}"#;
    let shown = r#"{"a":{"b":1,"c":{}},"l":[2,1],"n":null}"#;
    for (kind, first, view, second) in [
        ("counter", r#"{"$numberLong":"12"}"#, "12", "-3"),
        ("set", r#"["b",1,"b"]"#, r#"[1,"b"]"#, "[]"),
        ("lww-map", record, shown, r#"{"z":1}"#),
        (
            "cart",
            r#"{"milk":2}"#,
            r#"{"items":{"milk":2}}"#,
            r#"{"items":{"tea":1}}"#,
        ),
    ] {
        let create = format!("bucket create {kind} --n 1 --type {kind} --resolver-limit wall=2s");
        harness.edit(&create).await;
        let arguments = format!("{kind} --key-field id --value-field v");
        let file = |value| format!(r#"{{"id":"k","v":{value}}}"#);
        imported(&shell, &arguments, file(first)).await;
        let again = imported(&shell, kind, format!(r#"{{"key":"k","value":{first}}}"#)).await;
        assert!(again.ends_with(", 1 already there"), "{again}");
        refused(&shell, exit::SKIPPED, &arguments, file(second).as_bytes()).await;
        assert_eq!(values(&shell, kind).await, format!("k\t{view}\n"));
        for _ in 0..2 {
            imported(
                &shell,
                &format!("{arguments} --if-exists replace"),
                file(second),
            )
            .await;
            assert_eq!(values(&shell, kind).await, format!("k\t{second}\n"));
        }
    }
    harness
        .edit("bucket create best --n 1 --type max --resolver-limit wall=2s")
        .await;
    let table = b"id,v\na, 10\nb,2026-01-31\nc,\nd,\"1,200\"\n";
    refused(
        &shell,
        exit::SKIPPED,
        "best --key-field id --value-field v",
        table,
    )
    .await;
    assert_eq!(values(&shell, "best").await, "a\t10\n");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_count_is_not_imported_where_a_minority_could_add_it_again() {
    let mut harness = Harness::of(3).await;
    let shell = shell_with(&harness, "likes --type counter").await;
    harness.edit("bucket set likes --r 1 --w 1").await;
    let arguments = "likes --key-field id --value-field n";
    harness.kill(2).await;
    harness.node(0).await.reaches(1).await;
    imported(&shell, arguments, "id,n\na,5\n").await;
    harness.kill(1).await;
    refused(&shell, exit::UNAVAILABLE, arguments, b"id,n\nb,7\n").await;
    shell.error(exit::NOT_FOUND, &words("get likes b")).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn huge_lines_in_a_small_file_are_refused_within_a_gibibyte() {
    let harness = shared::cluster().await;
    let shell = shell_with(&harness, "notes").await;
    let line = |start: &str, part: &str, end: &str| {
        let megabyte = gzip(part.repeat(1_000_000 / part.len()).as_bytes());
        [
            gzip(start.as_bytes()),
            megabyte.repeat(138),
            gzip(end.as_bytes()),
        ]
        .concat()
    };
    let lines = [
        line(r#"{"key":"a","value":""#, "x", "\"}\n"),
        line(r#"{"key":"b""#, r#","":0"#, "}\n"),
        line(r#"{"key":"c","siblings":[0"#, ",0", "]}\n"),
        gzip(br#"{"key":"d","value":"fits"}"#),
    ];
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, lines.concat()).expect("written");
    for option in ["", "--key-field key --if-exists replace"] {
        let script =
            format!("ulimit -d 1048576; exec \"$0\" import notes \"$1\" --server $2 {option}");
        let output = tokio::process::Command::new("sh")
            .args(["-c", &script])
            .args([&rejoin_binary(), file.path(), shell.url.as_ref()])
            .output()
            .await
            .expect("it runs");
        assert_eq!(output.status.code(), Some(exit::SKIPPED), "{output:?}");
        assert_eq!(stdout(&output), "imported 1 record into notes, 3 skipped\n");
    }
    harness.end().await;
}
