//! Feeds of one collection: what they deliver, what ends a waiting request, its limits and its metrics.
//!
//! `changes` has the cursors, slices and exports of whole buckets.

use crate::feeds::changes::follow;
use crate::harness::{Harness, WAIT_MAX, getting, putting, until};
use crate::node::metrics::sample;
use crate::node::settings::serve;
use crate::security::access::callers::{Kind, SecuredNode, drawn};
use crate::support::http_client::{Http, Reply, event_with};
use crate::support::raw_http::RawHttp;
use crate::support::shared;
use rejoin_core::limits::transport::NEW_CONNECTIONS_MAX;
use rejoin_server::config::StorageEngine;
use rejoin_system::descriptors::raise_limit;
use rejoin_testkit::proxy::Flow;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const CREATE: &str = "bucket create notes --changes 1h --collection-separator /";
const ANN: &str = "notes/changes?collection=ann";
const OPEN_REQUESTS: &str = "rejoin_feed_requests";
/// Less than the wait of a [`waiting_request`], so that its running out is not taken for a wake-up.
const WAKE_MAX: Duration = Duration::from_secs(25);

/// Catches up with the collection `ann`, and returns the request that waits for its next change.
async fn waiting_request(http: &Http) -> String {
    let mut cursor = String::new();
    follow(http, ANN, &mut cursor).await;
    format!("GET /v1/buckets/{ANN}&cursor={cursor}&wait=30s")
}

async fn until_open(harness: &Harness, count: usize) {
    until(
        &format!("{count} requests for changes are open"),
        async || sample(harness, 0, OPEN_REQUESTS).await == count as f64,
    )
    .await;
}

/// The reply to a request that waits at the first node while `action` runs.
async fn woken_by(harness: &Harness, action: impl Future) -> Reply {
    let http = Http::at(harness.cluster.url(0));
    let request = waiting_request(&http).await;
    let (reply, ()) = tokio::join!(timeout(WAKE_MAX, http.ask(&request)), async {
        until_open(harness, 1).await;
        action.await;
    });
    reply.expect("the waiting request is woken")
}

async fn single_node(settings: &[(&'static str, &str)]) -> (Harness, Http) {
    let harness = Harness::with_settings(StorageEngine::Sled, 1, 0, settings).await;
    harness.edit(&format!("{CREATE} --n 1")).await;
    let http = Http::at(harness.cluster.url(0));
    (harness, http)
}

/// A collection other than `ann` in the same partition, which only the filter keeps apart. Its name begins with `ann`.
async fn neighbour(harness: &Harness) -> String {
    let node = harness.node(0).await;
    let partition = node.preference("notes", "ann").await.partition;
    for number in 0..10_000 {
        let name = format!("ann{number}");
        if node.preference("notes", &name).await.partition == partition {
            return name;
        }
    }
    panic!("no collection shares partition {partition}");
}

#[tokio::test]
async fn collection_gives_its_content_and_then_its_changes_at_any_node() {
    let harness = shared::cluster().await;
    harness.edit(CREATE).await;
    let [one, two, three] = [0, 1, 2].map(|index| Http::at(harness.cluster.url(index)));
    let node = harness.node(0).await;
    let other = neighbour(&harness).await;
    for key in ["ann", "ann/1", "ann/2", "ben/1", other.as_str()] {
        node.put("notes", key, "old").await;
    }
    let mut cursor = String::new();
    let (content, resets) = follow(&one, &format!("{ANN}&page_size=1"), &mut cursor).await;
    assert_eq!(Vec::from_iter(content.keys()), ["ann", "ann/1", "ann/2"]);
    assert_eq!(resets, 1);
    assert!(cursor.len() < 300, "{cursor}");

    node.put("notes", &format!("{other}/1"), "new").await;
    node.put("notes", "ann/3", "new").await;
    one.ok("DELETE /v1/buckets/notes/keys/ann/1?w=3", "").await;
    for (http, path) in [
        (&one, ANN),
        (&two, "notes/changes?collection_base64=YW5u"),
        (&three, "notes/changes?wait=0"), // The cursor remembers its collection.
    ] {
        let (changes, resets) = follow(http, path, &mut cursor.clone()).await;
        assert_eq!(Vec::from_iter(changes.keys()), ["ann/1", "ann/3"], "{path}");
        assert_eq!(changes["ann/1"]["deleted"], true);
        assert_eq!(changes["ann/3"]["value"], "new");
        assert_eq!(resets, 0);
    }
    let page = two
        .ok("POST /v1/buckets/notes/changes", r#"{"collection": "ben"}"#)
        .await;
    assert_eq!(page["changes"][0]["key"], "ben/1");
    assert!(page["changes"][1].is_null(), "{page}");
    harness.end().await;
}

#[tokio::test]
async fn bad_collections_and_cursors_of_other_feeds_are_refused() {
    let harness = shared::cluster().await;
    harness.edit(CREATE).await;
    let http = Http::at(harness.cluster.url(0));
    http.ok("PUT /v1/buckets/flat", r#"{"changes": "1h"}"#)
        .await;
    http.ok("PUT /v1/buckets/off", r#"{"collection_separator": "/"}"#)
        .await;
    let get = async |path: &str| http.ask(&format!("GET /v1/buckets/{path}")).await;
    for path in [
        "notes/changes?collection=",
        "notes/changes?collection_base64=",
        "notes/changes?collection=ann/",
        "notes/changes?collection=ann/1",
        "notes/changes?collection=ann&slice=0&slices=2",
        "flat/changes?collection=ann",
    ] {
        get(path).await.is_problem(400, "BAD_COLLECTION");
    }
    http.send(
        "POST /v1/buckets/notes/changes",
        &[],
        r#"{"collection": ""}"#,
    )
    .await
    .is_problem(400, "BAD_COLLECTION");
    get("off/changes?collection=ann")
        .await
        .is_problem(409, "NO_FEED");
    let other = format!("notes/changes?collection={}", neighbour(&harness).await);
    for path in [other.as_str(), "notes/changes?wait=0"] {
        let mut cursor = String::new();
        follow(&http, path, &mut cursor).await;
        get(&format!("{ANN}&cursor={cursor}"))
            .await
            .is_problem(400, "BAD_CURSOR");
    }
    harness.end().await;
}

#[tokio::test]
async fn waiter_is_woken_by_its_own_collection_and_by_removal_but_not_by_other_writes() {
    let harness = shared::cluster().await;
    harness.edit(CREATE).await;
    let other = neighbour(&harness).await;
    let node = harness.node(1).await;
    let writes = async {
        for number in 0..10 {
            node.put("notes", &format!("{other}/{number}"), "theirs")
                .await;
            node.put("notes", &format!("user{number}/1"), "theirs")
                .await;
        }
        node.put("notes", "ann/1", "mine").await;
    };
    let page = woken_by(&harness, writes).await.json();
    assert_eq!(page["changes"][0]["value"], "mine", "{page}");
    assert!(page["changes"][1].is_null(), "{page}");
    let reply = woken_by(&harness, node.remove("notes")).await;
    assert_eq!(reply.status, 404, "{reply:?}");
    harness.end().await;
}

#[tokio::test]
async fn waiter_takes_one_of_the_waiting_requests_and_is_answered_when_the_node_stops() {
    let (harness, http) = single_node(&[("REJOIN_WAITING_REQUESTS", "1")]).await;
    let request = waiting_request(&http).await;
    let mut cancelled = RawHttp::connect(&harness, 0).await;
    cancelled.send(&request, "", "").await;
    until_open(&harness, 1).await;
    assert_eq!(
        http.ask(&request).await.json()["reason"],
        "TOO_MANY_WATCHERS"
    );
    http.ok("PUT /v1/buckets/notes/keys/ben/1", "served").await;
    drop(cancelled);
    timeout(WAKE_MAX, until_open(&harness, 0))
        .await
        .expect("a closed connection ends its request");

    let (reply, ()) = tokio::join!(timeout(WAKE_MAX, http.ask(&request)), async {
        until_open(&harness, 1).await;
        harness.end().await;
    });
    let page = reply.expect("the stop ends the wait").json();
    assert!(
        page["changes"] == json!([]) || page["reason"] == "STOPPING",
        "{page}"
    );
}

#[tokio::test]
async fn waiters_leave_connections_for_other_requests() {
    let (harness, http) = single_node(&[("REJOIN_CLIENT_CONNECTIONS", "1")]).await;
    for round in ["first", "second"] {
        let request = waiting_request(&http).await;
        let mut waiter = RawHttp::connect(&harness, 0).await;
        waiter.send(&request, "", "").await;
        until_open(&harness, 1).await;
        http.ask(&request)
            .await
            .is_problem(429, "TOO_MANY_WATCHERS");
        http.ok("PUT /v1/buckets/notes/keys/ann/1", round).await;
        assert!(waiter.receive().await.body.contains(round));
    }
    harness.end().await;
}

#[tokio::test]
async fn limits_outside_their_ranges_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    for (field, max) in [
        ("client_connections", 200_000),
        ("waiting_requests", 100_000),
    ] {
        let variable = format!("REJOIN_{}", field.to_uppercase());
        for value in [0, max, max + 1] {
            let mut command = serve(folder.path(), &[]);
            command.env(&variable, value.to_string()).arg("--check");
            let output = command.output().await.unwrap();
            let complaint = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.success(), value == max, "{complaint}");
            assert!(value == max || complaint.contains(field), "{complaint}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn longest_idle_connection_is_closed_at_a_lowered_limit() {
    raise_limit(4_096);
    let (harness, http) = single_node(&[("REJOIN_CLIENT_CONNECTIONS", "1")]).await;
    let mut idle = TcpStream::connect(http.url.trim_start_matches("http://"))
        .await
        .unwrap();
    idle.write_all(b"GET /v1/buckets/notes HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .await
        .unwrap();
    idle.read_u8().await.unwrap();
    let mut others = Vec::new();
    for _ in 0..=NEW_CONNECTIONS_MAX {
        let mut other = RawHttp::connect(&harness, 0).await;
        assert_eq!(
            other.call("GET /v1/buckets/notes", "", "").await.status,
            200
        );
        others.push(other);
    }
    let closed = timeout(WAKE_MAX, idle.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok(), "the idle connection is still open");
    drop(others);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn raised_limit_admits_bursts_and_more_waiters_than_the_default() {
    const GROUP: usize = 50;
    raise_limit(4_096);
    let (harness, http) = single_node(&[("REJOIN_CLIENT_CONNECTIONS", "1500")]).await;
    let mut requests = Vec::new();
    for name in 0..1_500 / GROUP {
        let path = format!("notes/changes?collection={name}");
        let mut cursor = String::new();
        follow(&http, &path, &mut cursor).await;
        requests.push(format!("GET /v1/buckets/{path}&wait=30s&cursor={cursor}"));
    }
    let mut waiters = Vec::new();
    for _ in 0..5 {
        // All connections of a burst are open before any of them sends a request.
        let before = waiters.len();
        for _ in 0..300 {
            waiters.push(RawHttp::connect(&harness, 0).await);
        }
        for (index, waiter) in waiters.iter_mut().enumerate().skip(before) {
            let request = &requests[index / GROUP];
            waiter.send(request, "", "").await;
        }
        until_open(&harness, waiters.len()).await;
    }
    // A collection at a time, so that no deadline depends on the machine's speed.
    for (name, group) in waiters.chunks_mut(GROUP).enumerate() {
        http.ok(&format!("PUT /v1/buckets/notes/keys/{name}/1"), "milk")
            .await;
        for waiter in group {
            let response = waiter.receive().await;
            assert!(response.body.contains("milk"), "{response:?}");
        }
    }
    harness.end().await;
}

#[tokio::test]
async fn caller_removed_while_waiting_gets_no_values() {
    let secured = SecuredNode::open(&[]).await;
    secured.fill("mine").await;
    let admin = secured.node(Kind::Admin).await;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        changes_ms: Some(3_600_000),
        collection_separator: "/".to_owned(),
        ..Default::default()
    };
    admin.create("mine-notes", properties).await;
    let reader = secured.node(Kind::Reader).await;
    let http = Http::at(secured.url());
    let token = secured.header(Kind::Reader).unwrap();
    let headers = [("authorization", token.as_str())];
    let mut requests = Vec::new();
    for filter in ["", "collection=ann&"] {
        let start = format!("GET /v1/buckets/mine-notes/changes?{filter}cursor=");
        let mut request = start.clone();
        until("the reader catches up", async || {
            let page = http.send(&request, &headers, "").await.json();
            request = format!("{start}{}", page["cursor"].as_str().expect("a cursor"));
            page["caught_up"] == true
        })
        .await;
        requests.push(format!("{request}&wait=30s"));
    }
    let removal = async {
        until("both requests wait", async || {
            secured.metric(OPEN_REQUESTS).await == 2.0
        })
        .await;
        secured
            .edit(|file| file.reader_tokens = vec![drawn()])
            .await;
        secured.hang_up();
        until("the token is refused", async || {
            reader.try_get(getting("mine", "k")).await.is_err()
        })
        .await;
        admin
            .try_put(putting("mine-notes", "ann/1", "secret"))
            .await
            .unwrap();
    };
    let (bucket, collection, ()) = tokio::join!(
        http.send(&requests[0], &headers, ""),
        http.send(&requests[1], &headers, ""),
        removal
    );
    bucket.is_problem(401, "UNKNOWN_TOKEN");
    collection.is_problem(401, "UNKNOWN_TOKEN");
    secured.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn failed_feeds_and_listings_are_counted_and_waiting_is_not_latency() {
    let harness = Harness::of(3).await;
    harness.edit(CREATE).await;
    let http = Http::at(harness.cluster.url(0));
    let metric = async |part: &str, operation: &str, outcome: &str| {
        let labels = format!(r#"bucket="notes",operation="{operation}",outcome="{outcome}""#);
        sample(
            &harness,
            0,
            &format!("rejoin_request_duration_seconds_{part}{{{labels}}}"),
        )
        .await
    };
    let request = waiting_request(&http).await.replace("wait=30s", "wait=3s");
    let count = metric("count", "changes", "ok").await;
    let seconds = metric("sum", "changes", "ok").await;
    let begun = Instant::now();
    http.ok(&request, "").await;
    let waited = begun.elapsed().as_secs_f64();
    assert!(metric("count", "changes", "ok").await > count);
    let latency = metric("sum", "changes", "ok").await - seconds;
    assert!(latency < waited - 1.0, "{latency} s of {waited} s");

    harness.cluster.isolate(0);
    harness.node(0).await.reaches(0).await;
    for (operation, path) in [("changes", ANN), ("list", "notes/keys")] {
        until("too few replicas answer", async || {
            http.ask(&format!("GET /v1/buckets/{path}")).await.status == 503
        })
        .await;
        assert_eq!(metric("count", operation, "unavailable").await, 1.0);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn watch_of_one_lagging_node_reports_a_write_again_once_others_can_read_it() {
    let harness = Harness::of(3).await;
    harness.edit("bucket create notes --w 1").await;
    let [watched, reader] = [0, 1].map(|index| Http::at(harness.cluster.url(index)));
    let mut events = watched
        .request("GET /v1/buckets/notes/watch")
        .send()
        .await
        .unwrap();
    event_with(&mut events, "event: reached").await;
    let lag = Flow::Distant(Duration::from_millis(500));
    for other in 1..3 {
        harness.cluster.links().set_flow(0, other, lag);
    }
    let mut text = String::new();
    for key in ["first", "second", "third"] {
        watched
            .ok(&format!("PUT /v1/buckets/notes/keys/{key}"), "milk")
            .await;
        let field = format!(r#""key":"{key}""#);
        while text.matches(field.as_str()).count() < 2 {
            let chunk = events.chunk().await.expect("a second event").unwrap();
            text += str::from_utf8(&chunk).unwrap();
        }
        let reply = reader
            .ask(&format!("GET /v1/buckets/notes/keys/{key}"))
            .await;
        assert_eq!(reply.body, "milk", "{text}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn busy_collection_with_a_small_history_catches_up_after_one_reset() {
    const KEYS: usize = 3_000;
    const WRITES_PER_PAGE: usize = 10;
    let (harness, http) = single_node(&[]).await;
    harness.edit("bucket set notes --changes-bytes 64KiB").await;
    let mut written = 0;
    let mut write = async |count: usize| {
        let lines: Vec<String> = (written..written + count)
            .map(|number| json!({"key": format!("ann/{number}"), "value": "v"}).to_string())
            .collect();
        let reply = http
            .send("POST /v1/buckets/notes/batch/put", &[], lines.join("\n"))
            .await;
        assert!(
            reply.status == 200 && reply.lines().iter().all(|line| line["error"].is_null()),
            "{reply:?}"
        );
        written += count;
        written
    };
    write(KEYS).await;
    for path in [ANN, "notes/changes?wait=0"] {
        let start = format!("GET /v1/buckets/{path}&page_size={}", 5 * WRITES_PER_PAGE);
        let mut cursor = String::new();
        let mut keys = BTreeSet::new();
        let mut resets = BTreeSet::new();
        // At this pace the scan spans several sweeps of the journal.
        let mut pace = tokio::time::interval(Duration::from_millis(40));
        let end = Instant::now() + WAIT_MAX;
        loop {
            let stored = write(WRITES_PER_PAGE).await;
            pace.tick().await;
            let page = http.ok(&format!("{start}&cursor={cursor}"), "").await;
            for partition in page["resets"].as_array().into_iter().flatten() {
                assert!(
                    resets.insert(partition.as_u64()),
                    "{path}: a second reset after {} keys",
                    keys.len()
                );
            }
            let changes = page["changes"].as_array().unwrap();
            keys.extend(changes.iter().map(|change| change["key"].to_string()));
            cursor = page["cursor"].as_str().unwrap().to_owned();
            if page["caught_up"] == true {
                assert_eq!(keys.len(), stored, "{path}");
                break;
            }
            assert!(
                Instant::now() < end,
                "{path}: {} of {stored} keys",
                keys.len()
            );
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn copies_equal_gets_in_typed_and_resolved_buckets_while_writes_go_on() {
    let harness = shared::cluster().await;
    let plugin = harness.node(0).await.push_file("grow-only-set.wasm").await;
    let resolver = format!("--resolver {plugin} --merge-on-put false");
    for (bucket, policy, method, body) in [
        ("counters", "--type counter", "PATCH", r#"{"increment": N}"#),
        ("sets", "--type set", "PATCH", r#"{"add": [N]}"#),
        ("unions", resolver.as_str(), "PUT", r#"["N"]"#),
    ] {
        let create = CREATE.replace("notes", bucket);
        harness
            .edit(&format!("{create} {policy} --resolver-limit wall=2s"))
            .await;
        compare_copies(&harness, bucket, method, body).await;
    }
    harness.end().await;
}

/// Each round writes half of the keys, and meanwhile compares the half that the previous round wrote. `N` in `body` stands for a number.
async fn compare_copies(harness: &Harness, bucket: &str, method: &str, body: &str) {
    const HALVES: [[&str; 3]; 2] = [["ann", "ann/1", "ben/1"], ["ann/2", "ann/3", "ben/2"]];
    const DELETING_ROUND: usize = 3;
    let nodes = [0, 1, 2].map(|index| Http::at(harness.cluster.url(index)));
    let mut consumers = [("collection=ann", "ann"), ("wait=0", "")].map(|(query, prefix)| {
        (
            query,
            prefix,
            String::new(),
            BTreeMap::<String, Value>::new(),
        )
    });
    for round in 0..7 {
        let writes = async {
            for key in HALVES[round % 2] {
                let path = format!("/v1/buckets/{bucket}/keys/{key}?w=3");
                for (index, http) in nodes.iter().enumerate() {
                    let body = body.replace('N', &(3 * round + index + 1).to_string());
                    http.ok(&format!("{method} {path}"), body).await;
                }
                if round == DELETING_ROUND {
                    nodes[0].ok(&format!("DELETE {path}"), "").await;
                }
            }
        };
        let reads = async {
            let http = &nodes[round % 3];
            for (query, prefix, cursor, copy) in &mut consumers {
                let path = format!("{bucket}/changes?{query}");
                copy.extend(follow(http, &path, cursor).await.0);
                for key in HALVES[(round + 1) % 2] {
                    let reply = http
                        .ask(&format!("GET /v1/buckets/{bucket}/keys/{key}"))
                        .await;
                    assert!(matches!(reply.status, 200 | 404), "{reply:?}");
                    let expected = (reply.status == 200 && key.starts_with(*prefix))
                        .then(|| json!(String::from_utf8_lossy(&reply.body)));
                    let live = copy.get(key).filter(|change| change["deleted"] != true);
                    assert_eq!(
                        live.map(|change| &change["value"]),
                        expected.as_ref(),
                        "{path}: {key} in round {round}"
                    );
                }
            }
        };
        tokio::join!(writes, reads);
    }
}
