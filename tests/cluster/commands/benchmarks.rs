//! `rejoin bench`: what it sends, what it counts, and what it leaves behind. No test here depends on how fast anything is.

use crate::harness::{Harness, Node, WAIT_MAX, texts, until};
use rejoin_wire::proto::v1 as proto;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::process::Child;

const BUCKET: &str = "rejoin-bench";

async fn bench(harness: &Harness, options: &str) -> Value {
    harness.all_agree().await; // It takes the addresses of all nodes from the first.
    let line = format!("bench --warm-up 0 {options}");
    let report = harness.run(0, &line).await.expect(options).remove(0);
    assert_eq!(report["errors"], json!({}), "{options}");
    report
}

fn number(value: &Value) -> u64 {
    value
        .as_u64()
        .unwrap_or_else(|| panic!("{value} is no count"))
}

async fn total(nodes: &[Node], counter: &str) -> u64 {
    let mut total = 0;
    for node in nodes {
        total += node.counter(counter).await;
    }
    total
}

/// Starts an endless benchmark of gets through one node, and waits until it measures.
async fn start_gets(harness: &Harness, place: usize, options: &str) -> Child {
    harness.all_agree().await;
    let node = harness.node(place).await;
    let before = node.counter("gets").await;
    let line = format!(
        "bench --workload get --keys 5 --clients 1 --warm-up 0 --duration 1h --via {} {options}",
        harness.cluster.url(place)
    );
    let child = harness.command(0, &line).stdout(Stdio::piped()).spawn();
    until("it measures", async || {
        // At most two are in flight, so a third shows that one has been answered.
        node.counter("gets").await > before + 2
    })
    .await;
    child.expect("it starts")
}

async fn interrupt(child: Child) -> Value {
    let id = child.id().and_then(|id| Pid::from_raw(id as i32));
    kill_process(id.expect("it runs"), Signal::INT).expect("it runs");
    let output = child.wait_with_output().await.expect("it ends");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("a report")
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn every_style_of_call_makes_the_operations_that_it_reports_and_no_conflict() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    for (calls, workload, puts) in [
        ("unary", "put", 200..=200),
        ("batch", "mixed", 60..=140),
        ("stream", "read-mostly", 1..=30),
        ("stream", "get", 0..=0),
        ("library", "ycsb-a", 60..=140),
        ("unary", "ycsb-b", 1..=30),
        ("library", "ycsb-c", 0..=0),
        ("library", "ycsb-f", 45..=85),
    ] {
        let gets_before = total(&nodes, "gets").await;
        let options = format!(
            "--calls {calls} --workload {workload} --operations 200 --clients 3 --depth 4 --keys 20 --distribution zipf"
        );
        let report = bench(&harness, &options).await;
        let gets = number(&report["get"]["count"]);
        assert_eq!(report["operations"], 200, "{options}");
        assert!(puts.contains(&(200 - gets)), "{options}: {report}");
        // The library sends a late get to a second node.
        let served_max = if calls == "library" {
            2 * gets - 1
        } else {
            gets
        };
        let served = total(&nodes, "gets").await - gets_before;
        assert!(
            (gets..=served_max).contains(&served),
            "{options}: {served} for {gets}"
        );
        assert_eq!(report["versions_per_get"]["1"].as_u64().unwrap_or(0), gets);
        assert_eq!(report["servers"]["processes"], 3);
        assert!(report["servers"]["context_switches_per_operation"].as_f64() > Some(0.0));
        assert!(number(&report["servers"]["anonymous_bytes"]) > 3 << 20);
        assert!(nodes[0].properties(BUCKET).await.is_none(), "it is removed");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn ycsb_d_and_e_add_keys_and_read_only_those_that_exist() {
    let harness = Harness::of(1).await;
    for (workload, calls) in [("d", "library"), ("e", "library"), ("e", "unary")] {
        let bucket = format!("{workload}-{calls}");
        let options = format!(
            "--workload ycsb-{workload} --calls {calls} --bucket {bucket} --keep --keys 200 --value-size 64B --clients 1 --depth 4 --operations 80"
        );
        let report = bench(&harness, &options).await;
        let inserts = number(&report["put"]["count"]);
        assert!((1..=12).contains(&inserts), "{report}");
        let keys = harness.run(0, &format!("keys {bucket}")).await;
        assert_eq!(keys.expect("it lists").len() as u64, 200 + inserts);
        if workload == "d" {
            assert_eq!(report["load"]["distribution"], "latest");
            assert_eq!(report["versions_per_get"], json!({"1": 80 - inserts}));
        } else {
            assert_eq!(report["scan"]["count"], 80 - inserts);
            let items = report["items_per_scan"].as_f64().expect("a mean");
            assert!((30.0..60.0).contains(&items), "{report}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn conflicts_show_as_siblings_without_a_resolver_and_as_merges_with_one() {
    let harness = Harness::of(1).await;
    let options = "--conflicts 50 --keys 20 --clients 2 --operations 200 --value-size 100B";
    let plain = bench(&harness, &format!("{options} --workload get")).await;
    let conflicted = number(&plain["versions_per_get"]["2"]);
    assert!((60..=140).contains(&conflicted), "{plain}");
    assert_eq!(plain["versions_per_get"]["1"], 200 - conflicted);

    harness.node(0).await.push_file("shopping-cart.wasm").await;
    // A busy machine may hold a resolver up for longer than it has by default.
    let options =
        format!("{options} --resolver shopping-cart --resolver-limit wall=2s --merge-on-put");
    let on_get = bench(&harness, &format!("{options} false --workload get")).await;
    assert_eq!(on_get["versions_per_get"], json!({"1": 200}));
    assert_eq!(on_get["merged_gets"], conflicted, "the same keys are drawn");
    let on_put = bench(&harness, &format!("{options} true --workload put")).await;
    let [merged, puts] = [&on_put["merged_puts"], &on_put["put"]["count"]].map(number);
    assert!((puts / 4..=3 * puts / 4).contains(&merged), "{on_put}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn client_driven_puts_are_never_forwarded_and_server_driven_ones_are() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    let options = "--workload put --n 1 --ack buffered --keys 30 --clients 3 --operations 60";
    for calls in ["unary", "stream --depth 2"] {
        let options = format!("{options} --coordination client --calls {calls}");
        let report = bench(&harness, &options).await;
        assert_eq!(report["bucket"]["ack"], "buffered");
    }
    assert_eq!(total(&nodes, "forwards").await, 0);
    bench(&harness, options).await;
    assert!(total(&nodes, "forwards").await > 0);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_open_loop_charges_a_paused_node_for_every_operation_that_had_to_wait() {
    let harness = Harness::of(1).await;
    let running = start_gets(&harness, 0, "--rate 100").await;
    harness.pause(0).await;
    let begun = Instant::now();
    tokio::time::sleep(Duration::from_secs(1)).await; // The fault, not a wait for a result.
    let pause = begun.elapsed().as_secs_f64();
    harness.cluster.resume(0);
    let report = interrupt(running).await;

    // A closed loop would charge the pause once. Here 100 gets a second waited for half of it on average.
    let seconds = |row: &Value| (number(&row["mean_us"]) * number(&row["count"])) as f64 / 1e6;
    let charged = seconds(&report["get"]) + seconds(&report["failed"]);
    assert!(charged > 0.8 * (100.0 * pause) * (pause / 2.0), "{report}");
    let sent = number(&report["get"]["count"]) + number(&report["failed"]["count"]);
    assert!(sent <= number(&report["elapsed_ms"]) / 10 + 1, "{report}");
    assert!(harness.node(0).await.properties(BUCKET).await.is_none());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_operations_of_a_stream_that_breaks_are_counted_as_failed() {
    let mut harness = Harness::of(3).await;
    let running = start_gets(&harness, 2, "--calls stream --depth 2").await;
    let url = harness.cluster.url(2);
    harness.kill(2).await;
    // It has met the broken stream when it dials again.
    let listener = TcpListener::bind(url.trim_start_matches("http://")).await;
    let listener = listener.expect("the port is free");
    let dialled = tokio::time::timeout(WAIT_MAX, listener.accept()).await;
    drop((dialled.expect("it dials again"), listener));
    harness.restart(2).await;
    let report = interrupt(running).await;
    let errors = report["errors"].as_object().expect("counts by reason");
    let failed = number(&report["failed"]["count"]);
    assert!(failed > 0, "{report}");
    assert_eq!(errors.values().map(number).sum::<u64>(), failed);
    assert_eq!(report["servers"], Value::Null, "one of them has ended");
    harness.end().await;
}

#[tokio::test]
async fn an_existing_bucket_is_not_touched_and_its_own_is_removed_after_an_error() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    node.put("notes", "key", "mine").await;
    let refused = harness.run(0, "bench --bucket notes").await;
    assert!(refused.expect_err("it exists").contains("--bucket"));
    assert_eq!(texts(&node.get("notes", "key").await), ["mine"]);

    let failed = harness.run(0, "bench --value-bytes-max 100B").await;
    assert!(
        failed
            .expect_err("no value fits")
            .contains("a put failed with")
    );
    assert!(node.properties(BUCKET).await.is_none());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_bucket_that_is_kept_has_all_its_keys_afterwards() {
    let harness = Harness::of(3).await;
    bench(&harness, "--keep --workload get --keys 7 --operations 1").await;
    let node = harness.node(0).await;
    assert!(node.properties(BUCKET).await.is_some());
    let keys = harness.run(0, &format!("keys {BUCKET}")).await;
    assert_eq!(keys.expect("it lists").len(), 7);
    harness.end().await;
}
