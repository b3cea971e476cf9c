//! `rejoin top` against real clusters: its numbers, a dead node, and the state in which it leaves a terminal.

use crate::harness::{Harness, getting, putting, until};
use crate::support::terminal::Terminal;
use rustix::process::Signal;
use serde_json::Value;

const LEAVE_ALTERNATE_SCREEN: &str = "\x1b[?1049l";

async fn sample(harness: &Harness) -> Value {
    let lines = harness.run(0, "top --interval 500ms").await;
    lines.expect("it succeeds").remove(0)
}

#[tokio::test]
#[ignore = "long"]
async fn top_shows_the_load_of_nodes_buckets_and_plugins_and_a_dead_node() {
    let mut harness = Harness::of(3).await;
    harness
        .edit("plugin push plugins/bin/shopping-cart.wasm")
        .await;
    harness.edit("bucket create carts --resolver shopping-cart --edits=false --merge-on-put false --resolver-limit wall=2s").await;
    let node = harness.node(1).await;
    // New siblings each time, because a remembered merge uses no fuel.
    let load = async {
        for round in 0..u32::MAX {
            let cart = format!(r#"{{"items":{{"milk":{round}}}}}"#);
            let found = node.try_get(getting("carts", "anna")).await;
            let context = found.expect("the get").context;
            for _ in 0..2 {
                let mut put = putting("carts", "anna", &cart);
                put.context = context.clone();
                node.try_put(put).await.expect("the put");
            }
        }
    };
    let mut top = Value::Null;
    let measured = until("an interval has seen all kinds of load", async || {
        top = sample(&harness).await;
        let (busy, bucket, plugin) = (&top["nodes"][1], &top["buckets"][0], &top["plugins"][0]);
        [
            &busy["requests_per_second"],
            &busy["p50_seconds"],
            &busy["disk_free_bytes"],
            &busy["disk_size_bytes"],
            &busy["uptime_seconds"],
            &bucket["gets_per_second"],
            &bucket["writes_per_second"],
            &bucket["merges_per_second"],
            &bucket["conflicts"],
            &plugin["calls_per_second"],
            &plugin["fuel_per_second"],
            &plugin["p99_seconds"],
        ]
        .iter()
        .all(|value| value.as_f64() > Some(0.0))
    });
    tokio::select! {
        () = load => unreachable!("it is endless"),
        () = measured => {}
    }
    assert_eq!(top["buckets"][0]["conflicts"], 1, "one key on three nodes");
    assert_eq!(top["nodes"][0]["requests_per_second"], 0.0, "{top}");
    for gauge in ["hints", "transfers", "siblings_max"] {
        assert!(top["nodes"][0][gauge].is_u64(), "{gauge}: {top}");
    }

    harness.kill(2).await;
    let top = sample(&harness).await;
    let states = [0, 1, 2].map(|place| &top["nodes"][place]["state"]);
    assert_eq!(states, ["up", "up", "down"]);
    assert!(top["nodes"][2]["error"].is_string() && top["nodes"][2]["hints"].is_null());
    harness.end().await;
}

#[tokio::test]
async fn the_screen_goes_on_beside_a_silent_node_and_every_exit_restores_the_terminal() {
    let harness = Harness::of(3).await;
    harness.all_agree().await; // Only gossip tells where the others take clients.
    harness.pause(2).await;
    let top = ["top", "--interval", "100ms", "--timeout", "1m"];
    let mut terminal = Terminal::run(&harness, &top, 100);
    terminal.until_shown("n3").await;
    harness
        .run(0, "bucket create zebras")
        .await
        .expect("two nodes suffice");
    let shown = terminal.until_shown("zebras").await;
    assert!(!shown.contains("down"), "the request to n3 is still open");
    harness.cluster.resume(2);
    drop(terminal);

    let exits: [fn(&mut Terminal); 4] = [
        |terminal| terminal.press(b'q'),
        |terminal| terminal.press(0x03), // Ctrl-C
        |terminal| terminal.signal(Signal::TERM),
        |terminal| terminal.signal(Signal::HUP),
    ];
    for exit in exits {
        let mut terminal = Terminal::run(&harness, &top, 60);
        terminal.until_shown("quits").await;
        assert!(terminal.is_raw());
        exit(&mut terminal);
        let (status, shown) = terminal.end().await;
        assert!(status.success() && !terminal.is_raw(), "{status}");
        assert!(shown.contains(LEAVE_ALTERNATE_SCREEN), "{shown:?}");
    }
    harness.end().await;
}
