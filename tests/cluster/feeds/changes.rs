//! Change feeds over HTTP, the Rust client and `rejoin export --follow`; and what a get shows after a watch's event.

use crate::harness::{ENGINES, Harness, WAIT_MAX, getting, putting, rejoin_binary};
use crate::support::http_client::Http;
use crate::support::shared;
use rejoin_client::{Client, Found, WatchEvent};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::Instant;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::Command;

/// Reads until the feed has caught up. Returns the last change of each key, and the number of resets.
pub async fn follow(
    http: &Http,
    path: &str,
    cursor: &mut String,
) -> (BTreeMap<String, Value>, usize) {
    let mut changes = BTreeMap::new();
    let mut resets = 0;
    let end = Instant::now() + WAIT_MAX;
    loop {
        assert!(Instant::now() < end, "the feed does not catch up");
        let reply = http
            .ask(&format!("GET /v1/buckets/{path}&cursor={cursor}"))
            .await;
        if reply.status == 503 {
            continue;
        }
        assert_eq!(reply.status, 200, "{reply:?}");
        let page = reply.json();
        resets += page["resets"].as_array().map_or(0, Vec::len);
        for change in page["changes"].as_array().expect("changes") {
            changes.insert(
                change["key"].as_str().expect("a key").to_owned(),
                change.clone(),
            );
        }
        *cursor = page["cursor"].as_str().expect("a cursor").to_owned();
        if page["caught_up"] == true {
            return (changes, resets);
        }
    }
}

#[tokio::test]
async fn one_cursor_follows_values_siblings_deletes_and_policies_at_any_node() {
    const FEED: &str = "posts/changes?wait=0";
    let harness = shared::cluster().await;
    let [one, two, three] = [0, 1, 2].map(|index| Http::at(harness.cluster.url(index)));
    one.ok("PUT /v1/buckets/posts", "").await;
    harness.all_agree().await;
    one.ok("PUT /v1/buckets/posts/keys/old?w=3", "before the feed")
        .await;
    one.ask(&format!("GET /v1/buckets/{FEED}"))
        .await
        .is_problem(409, "NO_FEED");
    harness.edit("bucket set posts --changes 7d").await;
    let mut cursor = String::new();
    let (changes, _) = follow(&one, FEED, &mut cursor).await;
    assert_eq!(changes["old"]["value"], "before the feed");

    let waiting = format!("GET /v1/buckets/posts/changes?wait=20s&cursor={cursor}");
    let (page, _) = tokio::join!(
        two.ok(&waiting, ""),
        three.ok("PUT /v1/buckets/posts/keys/pair?w=3&ttl=1h", "first")
    );
    assert_eq!(page["changes"][0]["value"], "first");
    assert!(page["changes"][0]["expires_at_ms"].is_u64(), "{page}");
    three
        .ok("PUT /v1/buckets/posts/keys/pair?w=3&ttl=1m", "second")
        .await;
    three.ok("DELETE /v1/buckets/posts/keys/old?w=3", "").await;
    let (changes, resets) = follow(&three, FEED, &mut cursor).await;
    assert_eq!(
        (
            &changes["old"]["deleted"],
            changes["pair"]["values"].as_array().unwrap().len(),
            resets
        ),
        (&json!(true), 2, 0)
    );

    harness.edit("bucket set posts --last-write-wins").await;
    let (changes, resets) = follow(&two, FEED, &mut cursor).await;
    assert!(resets > 0 && changes.len() == 1, "{resets} {changes:?}");
    assert_eq!(
        (&changes["pair"]["value"], &changes["pair"]["stale_at_ms"]),
        (&json!("second"), &changes["pair"]["expires_at_ms"])
    );
    let page = one
        .ok(
            "POST /v1/buckets/posts/changes",
            json!({ "cursor": cursor }).to_string(),
        )
        .await;
    assert_eq!(page["changes"], json!([]));
    harness.end().await;
}

#[tokio::test]
async fn slices_share_the_views_of_a_bucket_and_foreign_cursors_are_refused() {
    let harness = shared::cluster().await;
    let http = Http::at(harness.cluster.url(0));
    http.ok(
        "PUT /v1/buckets/likes",
        r#"{"type": "counter", "changes": "1h", "resolver_limits": {"wall_ms": 2000}}"#,
    )
    .await;
    http.ok("PUT /v1/buckets/other", r#"{"changes": "1h"}"#)
        .await;
    harness.all_agree().await;
    for number in 0..20 {
        http.ok(
            &format!("PATCH /v1/buckets/likes/keys/{number}?w=3"),
            format!(r#"{{"increment": {number}}}"#),
        )
        .await;
    }
    let mut cursors = [String::new(), String::new()];
    let mut keys = Vec::new();
    for (slice, cursor) in cursors.iter_mut().enumerate() {
        let (changes, _) = follow(
            &http,
            &format!("likes/changes?slice={slice}&slices=2&page_size=4"),
            cursor,
        )
        .await;
        assert!(
            !changes.is_empty()
                && changes
                    .iter()
                    .all(|(key, change)| change["value"] == **key && change["is_view"] == true),
            "{changes:?}"
        );
        keys.extend(changes.into_keys());
    }
    assert_eq!(keys.len(), 20);
    let (states, _) = follow(&http, "likes/changes?raw=true", &mut String::new()).await;
    assert_eq!(states.len(), 20);
    for (key, change) in &states {
        assert!(
            change["is_view"] != true && change["value"] != **key,
            "{change}"
        );
    }
    let cursor = &cursors[0];
    for (path, reason) in [
        (format!("other/changes?cursor={cursor}"), "BAD_CURSOR"),
        (
            format!("likes/changes?cursor={}", &cursor[..cursor.len() / 8 * 4]),
            "BAD_CURSOR",
        ),
        (
            format!("likes/changes?cursor={cursor}&slice=1&slices=2"),
            "BAD_CURSOR",
        ),
        ("likes/changes?slice=2&slices=2".to_owned(), "BAD_SLICE"),
        ("likes/changes?wait=soon".to_owned(), "BAD_QUERY"),
    ] {
        http.ask(&format!("GET /v1/buckets/{path}"))
            .await
            .is_problem(400, reason);
    }
    http.ok("DELETE /v1/buckets/likes?force=true", "").await;
    http.ok("PUT /v1/buckets/likes", r#"{"changes": "1h"}"#)
        .await;
    http.ask(&format!("GET /v1/buckets/likes/changes?cursor={cursor}"))
        .await
        .is_problem(404, "BUCKET_REMOVED");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn export_resumes_from_its_file_and_restarts_repeat_no_partition() {
    for &storage in ENGINES {
        let mut harness = Harness::with_settings(storage, 3, 0, &[("REJOIN_SHARDS", "2")]).await;
        harness.edit("bucket create posts --changes 1h").await;
        let line = format!(
            "export posts --follow --until-caught-up --cursor-file {}",
            harness.folder().join("cursor").display()
        );
        harness.node(0).await.put("posts", "first", "1").await;
        let lines = harness.run(0, &line).await.unwrap();
        assert!(
            lines
                .iter()
                .any(|line| line["key"] == "first" && line["value"] == "1"),
            "{lines:?}"
        );
        for place in 0..3 {
            let other = (place + 1) % 3;
            harness.kill(place).await;
            let key = format!("without {place}");
            let node = harness.node(other).await;
            node.try_put(putting("posts", &key, "2")).await.unwrap();
            let mut lines = harness.run(other, &line).await.unwrap();
            harness.restart(place).await;
            harness.all_connected().await;
            lines.extend(harness.run(place, &line).await.unwrap());
            assert!(
                lines.iter().any(|line| line["key"] == key)
                    && lines.iter().all(|line| line["value"] == "2"),
                "{lines:?}"
            );
        }
        harness.end().await;
    }
}

#[tokio::test]
async fn the_client_follows_a_feed_and_resumes_it() {
    let harness = shared::cluster().await;
    harness.edit("bucket create posts --changes 1h").await;
    let posts = Client::connect([harness.cluster.url(0)])
        .await
        .unwrap()
        .bucket("posts");
    let mut feed = posts.changes("");
    let mut page = feed.next().await.unwrap();
    while !page.caught_up {
        page = feed.next().await.unwrap();
    }
    posts.put("a", "milk").await.unwrap();
    let page = posts.changes(page.cursor).next().await.unwrap();
    assert!(
        matches!(&page.changes[..], [change] if change.key == "a" && matches!(&change.found, Found::One(value) if value.bytes == "milk")),
        "{page:?}"
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_watcher_is_told_again_when_the_owners_that_it_reads_get_the_write() {
    let harness = Harness::of(3).await;
    harness.edit("bucket create notes --w 1").await;
    let mut watch = Client::connect([harness.cluster.url(0)])
        .await
        .unwrap()
        .watch("notes")
        .await
        .unwrap();
    let mut next_dots = async || loop {
        if let WatchEvent::Changed { dots, .. } = tokio::time::timeout(WAIT_MAX, watch.next())
            .await
            .expect("an event")
            .unwrap()
        {
            return dots;
        }
    };
    (1..3).for_each(|other| harness.cluster.links().cut(0, other));
    let node = harness.node(0).await;
    let written = node.try_put(putting("notes", "k", "milk")).await.unwrap();
    assert!(next_dots().await.is_empty());
    let reader = harness.node(1).await;
    let get = async || reader.try_get(getting("notes", "k")).await.unwrap().values;
    assert!(get().await.is_empty());
    (1..3).for_each(|other| harness.cluster.links().heal(0, other));
    while !next_dots().await.contains(&written.dot) {}
    assert_eq!(get().await.len(), 1);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn export_waits_for_a_node_that_is_down_when_it_starts() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create posts --n 1 --changes 1h").await;
    let node = harness.node(0).await;
    node.try_put(putting("posts", "kept", "1")).await.unwrap();
    // Bound but not listening, so connections are refused.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let mut command = Command::new(rejoin_binary());
    command.args(["--server", &url, "export", "posts", "--follow"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut export = command.kill_on_drop(true).spawn().unwrap();
    let mut notes = BufReader::new(export.stderr.take().unwrap()).lines();
    let note = notes.next_line().await.unwrap().unwrap();
    assert!(note.contains("waiting for the cluster"), "{note}");
    let (mut near, _) = socket.listen(1).unwrap().accept().await.unwrap();
    let address = harness.cluster.url(0).replace("http://", "");
    let mut far = TcpStream::connect(address).await.unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
    let mut lines = BufReader::new(export.stdout.take().unwrap()).lines();
    let found = async { while !lines.next_line().await.unwrap().unwrap().contains("kept") {} };
    tokio::time::timeout(WAIT_MAX, found).await.unwrap();
    harness.end().await;
}
