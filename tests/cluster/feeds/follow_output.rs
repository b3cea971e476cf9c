//! Collection feeds in the Rust client and in `rejoin export --follow`; and that command's output after a failed write.

use crate::harness::{Harness, WAIT_MAX};
use crate::support::shared;
use bytes::Bytes;
use futures_util::future::join_all;
use rejoin_client::{Client, FeedReader};
use serde_json::Value;
use std::fs::File;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::process::Command;
use tokio::time::timeout;

const CREATE: &str = "bucket create notes --changes 1h --collection-separator /";
const FOLLOW: &str = "export notes --follow --until-caught-up";

/// The keys that a feed delivers until it has caught up, each once and in order.
async fn catch_up(feed: &mut FeedReader) -> Vec<Bytes> {
    let mut keys = Vec::new();
    let read = async {
        loop {
            let page = feed.next().await.unwrap();
            keys.extend(page.changes.into_iter().map(|change| change.key));
            if page.caught_up {
                break;
            }
        }
    };
    timeout(WAIT_MAX, read).await.expect("it catches up");
    keys.sort();
    keys.dedup();
    keys
}

fn keys_of(lines: &[Value]) -> Vec<&str> {
    let mut keys = Vec::from_iter(lines.iter().filter_map(|line| line["key"].as_str()));
    keys.sort();
    keys.dedup();
    keys
}

#[tokio::test]
async fn client_and_export_follow_only_their_collection() {
    let harness = shared::cluster().await;
    harness.edit(CREATE).await;
    let node = harness.node(0).await;
    for key in ["ann", "ann/1", "anna/1", "bob/1"] {
        node.put("notes", key, "milk").await;
    }
    let client = Client::connect([harness.cluster.url(0)]).await.unwrap();
    let mut feed = client.bucket("notes").changes("").collection("ann");
    assert_eq!(catch_up(&mut feed).await, ["ann", "ann/1"]);
    let line = format!("{FOLLOW} --collection ann");
    let lines = harness.run(0, &line).await.unwrap();
    assert_eq!(keys_of(&lines), ["ann", "ann/1"]);
    let unfollowed = harness.run(0, "export notes --collection ann --r 2").await;
    assert!(unfollowed.unwrap_err().contains("--follow"));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn waiting_collections_block_neither_a_put_nor_each_other() {
    // One node, so that the feeds do not fit on one connection.
    let harness = Harness::of(1).await;
    harness.edit(&format!("{CREATE} --n 1")).await;
    let client = Client::connect([harness.cluster.url(0)]).await.unwrap();
    let notes = client.bucket("notes");
    let follow = |user: u32| notes.changes("").collection(user.to_string());
    let mut feeds = Vec::from_iter((0..=100).map(follow));
    for feed in &mut feeds {
        assert!(catch_up(feed).await.is_empty());
    }
    let mut last = feeds.pop().unwrap();
    let change = async {
        // The first round gives all other requests the time to reach the node.
        for key in ["100/a", "100/b"] {
            notes.put(key, "milk").await.unwrap();
            while !catch_up(&mut last).await.contains(&Bytes::from(key)) {}
        }
    };
    let waiting = join_all(
        feeds
            .iter_mut()
            .map(|feed| async move { while catch_up(feed).await.is_empty() {} }),
    );
    tokio::select! {
        biased;
        _ = waiting => panic!("other collections got the change"),
        // Shorter than a wait, whose end would let a queued request through.
        changed = timeout(Duration::from_secs(20), change) => changed.expect("the change arrives"),
    }
    notes.put("0/a", "after the cancelled wait").await.unwrap();
    assert_eq!(catch_up(&mut feeds[0]).await, ["0/a"]);
    harness.end().await;
}

/// Appends the feed to `out`, after the shell commands in `limits`.
async fn follow_into(harness: &Harness, out: &Path, limits: &str) -> Output {
    let cursor = out.with_extension("cursor");
    let export = harness.command(0, &format!("{FOLLOW} --cursor-file {}", cursor.display()));
    let child = Command::new("sh")
        .args(["-c", &format!("{limits} exec \"$0\" \"$@\"")])
        .arg(export.as_std().get_program())
        .args(export.as_std().get_args())
        .stdout(File::options().append(true).open(out).unwrap())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    timeout(WAIT_MAX, child.wait_with_output())
        .await
        .unwrap()
        .unwrap()
}

#[tokio::test]
async fn export_loses_no_change_to_a_full_file_or_a_kill_in_mid_line() {
    let harness = shared::cluster().await;
    harness.edit(CREATE).await;
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("feed");
    let read = || std::fs::read_to_string(&out).unwrap();
    std::fs::write(&out, "a heading").unwrap();
    let node = harness.node(0).await;
    node.put("notes", "first", "milk").await;
    let output = follow_into(&harness, &out, "").await;
    assert!(output.status.success(), "{output:?}");
    let before = read();
    let both = folder.path().join("both.cursor");
    File::create(&both).unwrap();
    let refused = follow_into(&harness, &both, "").await;
    assert!(!refused.status.success() && std::fs::read(&both).unwrap().is_empty());

    // The limit is 64 or 128 KiB, depending on the shell. Both fall within this line.
    node.put("notes", "large", &"x".repeat(140_000)).await;
    let full = follow_into(&harness, &out, "trap '' XFSZ; ulimit -f 128;").await;
    let complaint = String::from_utf8_lossy(&full.stderr);
    assert!(
        !full.status.success() && complaint.contains("standard output"),
        "{full:?}"
    );
    assert!(read().ends_with('\n'));
    let killed = follow_into(&harness, &out, "ulimit -c 0; ulimit -f 128;").await;
    assert!(
        killed.status.code().is_none() && read().ends_with('x'),
        "{killed:?}"
    );

    let output = follow_into(&harness, &out, "").await;
    assert!(output.status.success(), "{output:?}");
    let text = read();
    assert!(text.starts_with("a heading\n") && text.starts_with(&before));
    let parse = |line: &str| serde_json::from_str::<Value>(line).expect("a whole line");
    let lines = Vec::from_iter(text.lines().skip(1).map(parse));
    assert_eq!(keys_of(&lines), ["first", "large"]);
    harness.end().await;
}
