//! The log as a collector reads it: JSON lines, outages of members, slow requests.

use crate::harness::{Harness, putting, until};
use crate::node::metrics::sample;
use crate::node::settings::serve;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use serde_json::Value;

const JSON: (&str, &str) = ("REJOIN_LOG_FORMAT", "json");

/// The complete lines of a log; demands that each is an object with the common fields.
fn parsed(log: &str) -> Vec<Value> {
    let (complete, _) = log.rsplit_once('\n').unwrap_or_default();
    let line = |line| {
        let object: Value = serde_json::from_str(line).expect(line);
        for field in ["timestamp", "level", "message"] {
            assert!(object[field].is_string(), "{field} in {line}");
        }
        object
    };
    complete.lines().map(line).collect()
}

/// The lines of the first node that have this message.
fn lines(harness: &Harness, message: &str) -> Vec<Value> {
    let mut lines = parsed(&harness.log(0));
    lines.retain(|line| line["message"] == message);
    lines
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_outage_of_a_member_is_one_warning_and_its_end_one_notice() {
    let mut harness = Harness::with_settings(StorageEngine::Sled, 2, 0, &[JSON]).await;
    let (down, up) = ("a member is down", "a member is up again");
    // On a slow machine the second node may have started so late that it was missed.
    until("no outage is open", async || {
        lines(&harness, down).len() == lines(&harness, up).len()
    })
    .await;
    let before = lines(&harness, down).len();
    harness.kill(1).await;
    until(down, async || lines(&harness, down).len() > before).await;
    harness.restart(1).await;
    until(up, async || lines(&harness, up).len() > before).await;
    for (message, level) in [(down, "WARN"), (up, "INFO")] {
        let [line] = &lines(&harness, message)[before..] else {
            panic!("more than one line says: {message}");
        };
        assert_eq!([&line["level"], &line["member"]], [level, "n2"]);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn slow_requests_are_all_counted_and_logged_without_their_keys() {
    let settings = [JSON, ("REJOIN_SLOW_REQUEST", "1ms")];
    let harness = Harness::with_settings(StorageEngine::Sled, 2, 0, &settings).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    // Each of these waits for the paused member, until its deadline.
    harness.pause(1).await;
    let puts = (0..40).map(|number| {
        let put = putting("notes", &format!("secret-{number}"), "value");
        node.try_put(put)
    });
    futures_util::future::join_all(puts).await;
    harness.cluster.resume(1);
    // The client may have given up before the node has.
    let mut slow = 0.0;
    until("they are counted", async || {
        slow = sample(&harness, 0, "rejoin_slow_requests_total").await;
        slow > 0.0
    })
    .await;
    let message = "a slow request";
    until("each is logged, or counted in a later line", async || {
        drop(node.try_put(putting("notes", "secret", "value")).await);
        let told = |line: &Value| 1.0 + line["unlisted"].as_f64().expect("a number");
        let told: f64 = lines(&harness, message).iter().map(told).sum();
        told >= slow
    })
    .await;
    let line = &lines(&harness, message)[0];
    let facts = [&line["level"], &line["bucket"], &line["operation"]];
    assert_eq!(facts, ["WARN", "notes", "put"]);
    assert!(line["ms"].as_u64() >= Some(1) && line["span"]["id"].is_string());
    let log = harness.log(0);
    assert!(!log.contains("secret"), "{log}");
    harness.end().await;
}

#[tokio::test]
async fn the_error_that_ends_a_node_is_a_json_line_too() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let variables = [JSON, ("REJOIN_JOIN_TOKEN_FILE", "/no/such")];
    let output = serve(folder.path(), &variables).output().await;
    let log = String::from_utf8(output.expect("it runs").stderr).expect("text");
    let last = parsed(&log).pop().expect("a line");
    assert_eq!(last["level"], "ERROR");
    assert!(last["message"].to_string().contains("/no/such"), "{last}");
}
