//! What nodes and commands print, and what becomes of them when nobody reads it.
//!
//! Claims: a node logs without waiting for its reader, a command ends quietly with its reader, values come out byte by
//! byte, and nothing that is stored reaches a terminal as a command to it.

use crate::commands::command_line::exit;
use crate::harness::{Harness, Node, WAIT_MAX, getting, putting, rejoin_binary, texts, until};
use crate::node::metrics::ask;
use crate::support::terminal::Terminal;
use crate::types::typed_buckets::shipped_version;
use rejoin_wire::proto::v1 as proto;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::OpenOptions;
use std::path::Path;
use std::process::{ExitStatus, Output, Stdio};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// A pipe whose reader has gone before anything is written.
fn closed() -> Stdio {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    writer.into()
}

fn terminate(process: &Child) {
    let pid = process.id().and_then(|id| Pid::from_raw(id as i32));
    kill_process(pid.expect("it runs"), Signal::TERM).expect("it runs");
}

async fn ended(mut process: Child) -> ExitStatus {
    let status = timeout(WAIT_MAX, process.wait()).await.expect("in time");
    status.expect("waited for")
}

/// `rejoin` at the first node of a harness.
async fn rejoin(harness: &Harness, arguments: &[&str], output: Stdio, input: &[u8]) -> Output {
    let mut child = Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(0)])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(output)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut stdin = child.stdin.take().expect("its input");
    // A command that reads nothing may have ended already.
    let _ = stdin.write_all(input).await;
    drop(stdin);
    let output = timeout(WAIT_MAX, child.wait_with_output()).await;
    output.expect("in time").expect("waited for")
}

/// What a command that succeeds prints, as bytes.
async fn printed(harness: &Harness, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let output = rejoin(harness, arguments, Stdio::piped(), input).await;
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {errors}");
    output.stdout
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_whose_log_and_output_nobody_reads_reconnects_to_a_peer_that_restarts() {
    let mut harness = Harness::of(2).await;
    harness.kill(0).await;
    let mut process = Command::new(rejoin_binary())
        .args(["serve", "--json", "--config"])
        .arg(harness.cluster.config_file(0))
        .env("REJOIN_PROBE", "250ms")
        .env("REJOIN_METRICS", "127.0.0.1:0")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let output = process.stdout.take().expect("its output");
    let mut lines = BufReader::new(output).lines();
    let ready = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
    let ready = ready.expect("its output").expect("a line");
    let ready: Value = serde_json::from_str(&ready).expect("JSON");
    let address = |field: &str| ready[field].as_str().expect("an address").to_owned();
    // From here on every line that it logs fails.
    drop((lines, process.stderr.take()));
    let node = Node::at(&format!("http://{}", address("client"))).await;
    node.reaches(1).await;
    harness.kill(1).await;
    node.reaches(0).await;
    harness.restart(1).await;
    node.reaches(1).await;
    let properties = proto::Properties {
        n: Some(2),
        ..proto::Properties::default()
    };
    node.create("notes", properties).await;
    let metrics = address("metrics").parse().expect("an address");
    until("the thread of the log has dropped a line", async || {
        let page = ask(metrics, "GET", "/metrics").await.body;
        let dropped = page
            .lines()
            .find_map(|line| line.strip_prefix("rejoin_log_lines_dropped_total "));
        let dropped: f64 = dropped.expect("it is counted").parse().expect("a number");
        dropped > 0.0
    })
    .await;
    terminate(&process);
    let status = ended(process).await;
    assert!(status.success(), "{status}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_whose_log_reader_has_stopped_serves_on() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut process = Command::new(rejoin_binary())
        .args(["serve", "--json", "--config"])
        .arg(alone(folder.path()))
        // Far more than a pipe holds, soon.
        .env("RUST_LOG", "trace,sled=off")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let output = process.stdout.take().expect("its output");
    let mut lines = BufReader::new(output).lines();
    let ready = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
    let ready = ready.expect("its output").expect("a line");
    let ready: Value = serde_json::from_str(&ready).expect("JSON");
    let node = Node::at(&format!(
        "http://{}",
        ready["client"].as_str().expect("one")
    ))
    .await;
    node.create(
        "notes",
        proto::Properties {
            n: Some(1),
            r: Some(1),
            w: Some(1),
            ..proto::Properties::default()
        },
    )
    .await;
    for round in 0..300 {
        let asked = putting("notes", &format!("key-{round}"), "value");
        node.try_put(asked).await.expect("it is stored");
    }
    let found = node.try_get(getting("notes", "key-299")).await;
    assert_eq!(texts(&found.expect("the get")), ["value"]);
    terminate(&process);
    let status = ended(process).await;
    assert!(status.success(), "{status}");
}

/// The configuration of a node without others.
fn alone(folder: &Path) -> std::path::PathBuf {
    let file = folder.join("node.toml");
    let data = folder.join("data");
    let text = format!(
        "node = \"n1\"\ndata = {data:?}\nclient = \"127.0.0.1:0\"\npeer = \"127.0.0.1:0\"\ninsecure = true\n\
         [[members]]\nnode = \"n1\"\npeer = \"127.0.0.1:1\"\n"
    );
    std::fs::write(&file, text).expect("written");
    file
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_and_a_cluster_whose_ready_line_nobody_reads_run_until_they_are_told_to_stop() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut node = Command::new(rejoin_binary())
        .args(["serve", "--config"])
        .arg(alone(folder.path()))
        .stdout(closed())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(node.stderr.take().expect("its log")).lines();
    let told = async {
        while let Some(line) = lines.next_line().await.expect("its log") {
            if line.contains("cannot print the ready line") {
                return true;
            }
        }
        false
    };
    assert!(
        timeout(WAIT_MAX, told).await.expect("in time"),
        "it is told"
    );
    terminate(&node);
    let mut rest = String::new();
    let mut log = lines.into_inner();
    log.read_to_string(&mut rest).await.expect("its log");
    let status = ended(node).await;
    assert!(status.success(), "{status}: {rest}");

    let data = folder.path().join("dev");
    let dev = Command::new(rejoin_binary())
        .args(["dev", "--port", "0", "--data"])
        .arg(&data)
        .stdout(closed())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    until("its last node logs", async || data.join("n3.log").exists()).await;
    terminate(&dev);
    let status = ended(dev).await;
    assert!(status.success(), "{status}");
}

#[tokio::test]
#[ignore = "long"]
async fn commands_end_quietly_when_nobody_reads_what_they_print() {
    let harness = Harness::of(1).await;
    let create: [&[&str]; 5] = [
        &["plugin", "push", "plugins/bin/shopping-cart.wasm"],
        &[
            "bucket", "create", "notes", "--n", "1", "--r", "1", "--w", "1",
        ],
        &[
            "bucket",
            "create",
            "carts",
            "--n",
            "1",
            "--r",
            "1",
            "--w",
            "1",
            "--resolver",
            "shopping-cart",
            "--edits=false",
        ],
        &["put", "notes", "key", "one"],
        &["put", "notes", "key", "two"],
    ];
    for arguments in create {
        printed(&harness, arguments, b"").await;
    }
    let commands: [&[&str]; 30] = [
        &["--help"],
        &["keys", "notes"],
        &["keys", "notes", "--json"],
        &["get", "notes", "key"],
        &["get", "notes", "key", "--siblings", "--json"],
        &["put", "notes", "other", "value"],
        &["delete", "notes", "other"],
        &["explain", "notes", "key"],
        &["explain", "notes", "key", "--json"],
        &["bucket", "list"],
        &["bucket", "describe", "notes"],
        &["bucket", "conflicts", "notes"],
        &["bucket", "conflicts", "notes", "--json"],
        &["plugin", "list"],
        &["plugin", "inspect", "shopping-cart"],
        &["plugin", "inspect", "plugins/bin/shopping-cart.wasm"],
        &["plugin", "stats"],
        &["plugin", "logs", "shopping-cart"],
        &["plugin", "history", "carts"],
        &["cluster", "status"],
        &["cluster", "ring"],
        &["cluster", "members"],
        &["cluster", "preference", "notes", "key"],
        &["cluster", "record", "notes", "key"],
        &["cluster", "repair"],
        &["cluster", "hints"],
        &["cluster", "transfers"],
        &["cluster", "reap"],
        &["cluster", "scrub"],
        &["token", "new", "reader"],
    ];
    for arguments in commands {
        let output = rejoin(&harness, arguments, closed(), b"").await;
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{arguments:?}: {errors}");
        assert!(!errors.contains("panicked"), "{arguments:?}: {errors}");
    }
    // A disk that is full is no reader that has had enough.
    let full = OpenOptions::new().write(true).open("/dev/full");
    let full = full.expect("every Linux has it").into();
    let output = rejoin(&harness, &["keys", "notes"], full, b"").await;
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("writing to standard output"), "{errors}");
    // An error whose reader has gone is an error all the same.
    let missing = Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(0), "get", "notes", "none"])
        .stdout(closed())
        .stderr(closed())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    assert_eq!(ended(missing).await.code(), Some(exit::NOT_FOUND));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn any_bytes_come_out_of_a_get_as_they_went_in_and_any_key_can_be_typed() {
    let harness = Harness::of(1).await;
    let create = [
        "bucket", "create", "notes", "--n", "1", "--r", "1", "--w", "1",
    ];
    printed(&harness, &create, b"").await;
    let typed = r"k\xff\x1b[2J\\\x0a";
    let key = b"k\xff\x1b[2J\\\n";
    let value = b"a\0b\xff\x1b[31m\n\n";
    printed(&harness, &["put", "notes", typed, "-"], value).await;
    let node = harness.node(0).await;
    let asked = proto::GetRequest {
        key: key.to_vec().into(),
        ..getting("notes", "")
    };
    let stored = node.try_get(asked).await.expect("the get");
    assert_eq!(
        &stored.values[0].value[..],
        value,
        "the key is what was typed"
    );
    assert_eq!(
        printed(&harness, &["get", "notes", typed], b"").await,
        value
    );
    assert_eq!(
        printed(&harness, &["get", "notes", typed, "--raw"], b"").await,
        value
    );
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("value");
    let out = file.display().to_string();
    let nothing = printed(&harness, &["get", "notes", typed, "--out", &out], b"").await;
    assert_eq!(
        (nothing, std::fs::read(&file).expect("written")),
        (Vec::new(), value.to_vec())
    );
    let json = printed(&harness, &["get", "notes", typed, "--json"], b"").await;
    let json: Value = serde_json::from_slice(&json).expect("JSON");
    assert_eq!(json["values"][0]["value_hex"], hex::encode(value));

    // What one command prints, the others take.
    let listed = format!("{typed}\n");
    for command in [
        &["keys", "notes"][..],
        &["keys", "notes", "--prefix", r"k\xff\x1b"],
    ] {
        assert_eq!(printed(&harness, command, b"").await, listed.as_bytes());
    }
    let json = printed(&harness, &["keys", "notes", "--json"], b"").await;
    let json: Value = serde_json::from_slice(&json).expect("JSON");
    assert_eq!(json["key_hex"], hex::encode(key));
    for command in [&["explain"][..], &["cluster", "record"]] {
        let shown = printed(&harness, &[command, &["notes", typed]].concat(), b"").await;
        let shown = String::from_utf8(shown).expect("text");
        assert!(shown.contains(r"a\x00b\xff\x1b[31m\x0a\x0a"), "{shown}");
    }
    printed(&harness, &["delete", "notes", typed], b"").await;
    let gone = rejoin(&harness, &["get", "notes", typed], Stdio::piped(), b"").await;
    let errors = String::from_utf8_lossy(&gone.stderr);
    assert!(
        errors.contains(&format!("notes/{typed} is not found")),
        "{errors}"
    );
    let refused = harness.run(0, r"put notes a\q literal").await.unwrap_err();
    assert!(refused.contains("begins no escape"), "{refused}");

    // Several values have no bytes of their own: a line each, escaped.
    for value in ["one\\", "two\n"] {
        printed(&harness, &["put", "notes", "key", value], b"").await;
    }
    let mut lines = printed(&harness, &["get", "notes", "key"], b"").await;
    lines.sort_unstable();
    let mut expected = b"one\\\\\ntwo\\x0a\n".to_vec();
    expected.sort_unstable();
    assert_eq!(lines, expected);
    let refused = rejoin(
        &harness,
        &["get", "notes", "key", "--raw"],
        Stdio::piped(),
        b"",
    )
    .await;
    assert_eq!(
        (refused.status.code(), refused.stdout),
        (Some(exit::SIBLINGS), Vec::new())
    );
    harness.end().await;
}

#[tokio::test]
async fn what_is_stored_reaches_a_terminal_as_text() {
    let harness = Harness::of(1).await;
    let create = [
        "bucket", "create", "notes", "--n", "1", "--r", "1", "--w", "1",
    ];
    printed(&harness, &create, b"").await;
    let value = "first\n\x1b]0;owned\x07\u{9b}31mlast".as_bytes();
    printed(
        &harness,
        &["put", "notes", r"\x1b[2J", "-", "--meta", "a=\u{9b}5n"],
        value,
    )
    .await;
    let commands: [&[&str]; 5] = [
        &["get", "notes", r"\x1b[2J"],
        &["get", "notes", r"\x1b[2J", "--json"],
        &["get", "notes", r"\x1b[2J", "--siblings"],
        &["get", "notes", r"\x1b[3J"],
        &["keys", "notes"],
    ];
    for arguments in commands {
        let (status, shown) = Terminal::run(&harness, arguments, 80).end().await;
        let obeyed = |c: char| c.is_control() && !matches!(c, '\n' | '\r');
        assert!(!shown.contains(obeyed), "{arguments:?}: {shown:?}");
        if arguments.len() == 3 && arguments[2].contains("2J") {
            assert!(status.success(), "{shown}");
            let text = "first\r\n\\x1b]0;owned\\x07\\xc2\\x9b31mlast\r\n";
            assert!(shown.starts_with(text), "{shown:?}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_text_names_plugins_and_its_tables_fit_a_narrow_terminal() {
    let harness = Harness::of(1).await;
    for line in [
        "plugin push plugins/bin/shopping-cart.wasm",
        "bucket create carts --n 1 --r 1 --w 1 --resolver shopping-cart --edits=false --resolver-limit wall=2s --ttl 90m",
        r#"put carts anna {"items":{"milk":1}}"#,
        r#"put carts anna {"items":{"eggs":1}}"#,
    ] {
        harness.run(0, line).await.expect(line);
    }
    until("the estimate of the usage has settled", async || {
        let described = harness.run(0, "bucket describe carts").await;
        described.expect("the bucket")[0]["usage"]["keys"] == 1
    })
    .await;
    let plugin = &*format!("shopping-cart@{}", shipped_version("shopping-cart"));
    for (line, expected) in [
        ("bucket list", [plugin, "90m"]),
        ("bucket describe carts", [plugin, "64MiB"]),
        ("plugin list", [plugin, " KiB"]),
        ("plugin stats", [plugin, "1 merged"]),
        ("plugin history carts", [plugin, "(now)"]),
        ("cluster members", ["this node", "127.0.0.1:"]),
    ] {
        let arguments: Vec<&str> = line.split(' ').collect();
        let piped = String::from_utf8(printed(&harness, &arguments, b"").await).expect("text");
        let (_, wide) = Terminal::run(&harness, &arguments, 160).end().await;
        assert_eq!(wide.replace('\r', ""), piped);
        let (_, narrow) = Terminal::run(&harness, &arguments, 60).end().await;
        assert!(
            narrow.lines().all(|line| line.chars().count() <= 60),
            "{narrow}"
        );
        for part in expected {
            assert!(
                piped.contains(part) && narrow.contains(part),
                "{piped}{narrow}"
            );
        }
    }
    let changed = printed(&harness, &["bucket", "set", "carts", "--ttl", "2h"], b"").await;
    assert_eq!(changed, b"ttl: 90m -> 2h\n");
    let stats = harness.run(0, "plugin stats").await.expect("JSON");
    assert_eq!(stats[0]["plugin"].as_str().map(str::len), Some(64));
    harness.end().await;
}
