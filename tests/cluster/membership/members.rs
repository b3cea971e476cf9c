//! Members come and go on real clusters, under load: nothing acknowledged is lost or answered not-found.

use crate::commands::command_line::{Shell, exit};
use crate::feeds::scans::{page, scanning};
use crate::harness::{Harness, Node, WAIT_MAX, error_info, getting, plugin_bytes, putting, until};
use rejoin_cli::plugin::push;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tonic::{Code, Status};

/// Between two requests of the load: some 200 a second.
const PAUSE: Duration = Duration::from_millis(5);

/// A client that writes new keys and reads old ones, and demands that every acknowledged key is found.
struct Load {
    stopping: Arc<AtomicBool>,
    written: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<Report>,
}

#[derive(Debug, Default)]
struct Report {
    acknowledged: Vec<usize>,
    reads: usize,
    failed_reads: usize,
    failed_writes: usize,
    missing: Vec<usize>,
}

impl Load {
    fn start(nodes: Vec<Node>) -> Self {
        let stopping = Arc::new(AtomicBool::new(false));
        let written = Arc::new(AtomicUsize::new(0));
        let task = tokio::spawn(work(nodes, Arc::clone(&stopping), Arc::clone(&written)));
        Self {
            stopping,
            written,
            task,
        }
    }

    /// So many more writes have been acknowledged.
    async fn more(&self, writes: usize) {
        let end = self.written.load(Ordering::Relaxed) + writes;
        until("the load goes on", async || {
            self.written.load(Ordering::Relaxed) >= end
        })
        .await;
    }

    async fn end(self) -> Report {
        self.stopping.store(true, Ordering::Relaxed);
        self.task.await.expect("the load does not panic")
    }
}

async fn work(nodes: Vec<Node>, stopping: Arc<AtomicBool>, written: Arc<AtomicUsize>) -> Report {
    let mut report = Report::default();
    for number in 0.. {
        if stopping.load(Ordering::Relaxed) {
            break;
        }
        let node = &nodes[number % nodes.len()];
        match node
            .try_put(putting("load", &name(number), &name(number)))
            .await
        {
            Ok(_) => {
                report.acknowledged.push(number);
                written.fetch_add(1, Ordering::Relaxed);
            }
            Err(_) => report.failed_writes += 1,
        }
        if !report.acknowledged.is_empty() {
            let any = report.acknowledged[(number * 7919) % report.acknowledged.len()];
            let node = &nodes[(number + 1) % nodes.len()];
            report.reads += 1;
            match node.try_get(getting("load", &name(any))).await {
                Ok(reply) if reply.values.is_empty() => report.missing.push(any),
                Ok(_) => {}
                Err(_) => report.failed_reads += 1,
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    report
}

fn name(number: usize) -> String {
    format!("key-{number}")
}

impl Report {
    fn check(&self) {
        assert!(self.missing.is_empty(), "not found: {:?}", self.missing);
        let failed = self.failed_reads + self.failed_writes;
        let all = self.reads + self.acknowledged.len();
        assert!(failed * 100 <= all, "{failed} of {all} requests failed");
    }
}

/// Every acknowledged key is on each of its primaries.
async fn all_keys_are_on_their_primaries(harness: &Harness, places: &[usize], report: &Report) {
    let mut nodes = Vec::new();
    for place in places {
        nodes.push(harness.node(*place).await);
    }
    let names: Vec<&str> = harness.cluster.names().collect();
    for number in report.acknowledged.iter().step_by(17) {
        let key = name(*number);
        let list = nodes[0].preference("load", &key).await.nodes;
        for owner in &list[..3] {
            let place = names.iter().position(|name| name == owner).expect("a node");
            let node = harness.node(place).await;
            let end = Instant::now() + WAIT_MAX;
            while node.record("load", &key).await.siblings.is_empty() {
                assert!(Instant::now() < end, "{owner} does not hold {key}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

async fn with_load_bucket(harness: &Harness) {
    let node = harness.node(0).await;
    node.create("load", proto::Properties::default()).await;
    harness.all_agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_the_token_joins_by_itself_under_load_and_leaves_again() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    with_load_bucket(&harness).await;
    let node = harness.node(0).await;
    let load = Load::start(harness.nodes().await);
    load.more(100).await;
    harness.restart(3).await;
    node.settles_with(4).await;
    load.more(100).await;
    let fourth = harness.node(3).await;
    fourth.settles_with(4).await;
    let joined = fourth.members().await;
    let newcomer = joined.nodes.iter().find(|node| node.node == "n4");
    assert!(newcomer.expect("it is listed").partitions_held > 100);
    node.change(proto::change_request::Wish::Leave("n4".to_owned()), true)
        .await;
    node.settles_with(3).await;
    load.more(100).await;
    let report = load.end().await;
    report.check();
    all_keys_are_on_their_primaries(&harness, &[0, 1, 2], &report).await;
    let left = node.members().await;
    let what: Vec<&str> = left.log.iter().map(|entry| entry.what.as_str()).collect();
    assert_eq!(what, ["join n4", "leave n4"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_plan_is_looked_at_before_it_is_committed_and_changes_nothing_by_itself() {
    let harness = Harness::of(4).await;
    let node = harness.node(1).await;
    let before = node.status().await.ring_hash;
    let leave = proto::change_request::Wish::Leave("n3".to_owned());
    let plan = node.change(leave.clone(), false).await;
    assert!(!plan.is_committed);
    assert_eq!(plan.version, 2);
    let leaver = plan.shares.iter().find(|share| share.node == "n3");
    let leaver = leaver.expect("it is listed");
    assert!(leaver.before > 0 && leaver.after == 0);
    assert_eq!(node.status().await.ring_hash, before);
    let overtaken = proto::ChangeRequest {
        wish: Some(leave),
        commit: true,
        expected_version: 7,
        force: false,
    };
    let asked = node.connection.request(overtaken);
    let refused = node.connection.cluster().change(asked).await;
    assert_eq!(refused.expect_err("another plan").code(), Code::Aborted);
    assert_eq!(node.status().await.ring_hash, before);
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn a_dead_member_is_removed_by_command_and_its_copies_are_made_again() {
    let mut harness = Harness::of(4).await;
    with_load_bucket(&harness).await;
    let load = Load::start(vec![harness.node(0).await, harness.node(1).await]);
    load.more(150).await;
    harness.kill(3).await;
    load.more(50).await;
    let node = harness.node(0).await;
    node.change(proto::change_request::Wish::Remove("n4".to_owned()), true)
        .await;
    node.settles_with(3).await;
    load.more(50).await;
    let report = load.end().await;
    assert!(report.missing.is_empty(), "not found: {:?}", report.missing);
    all_keys_are_on_their_primaries(&harness, &[0, 1, 2], &report).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_stop_button_keeps_a_newcomer_waiting_until_it_is_released() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    let node = harness.node(0).await;
    let paused = proto::SetPolicyRequest {
        paused: Some(true),
        ..proto::SetPolicyRequest::default()
    };
    assert!(node.set_policy(paused).await.paused);
    harness.all_agree().await;
    harness.restart(3).await;
    until("the newcomer is heard of", async || {
        let members = node.members().await;
        let wanting = proto::Role::WantsToJoin;
        members.nodes.iter().any(|node| node.role() == wanting)
    })
    .await;
    let released = proto::SetPolicyRequest {
        paused: Some(false),
        ..proto::SetPolicyRequest::default()
    };
    node.set_policy(released).await;
    node.settles_with(4).await;
    let names: BTreeSet<String> = node
        .members()
        .await
        .nodes
        .into_iter()
        .map(|n| n.node)
        .collect();
    assert_eq!(names.len(), 4);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn refill_is_shown_until_it_has_ended() {
    let mut harness = Harness::of(3).await;
    harness.edit("bucket create notes --n 2").await;
    // The refill stops halfway, because one of its two sources is down.
    harness.kill(1).await;
    harness.wipe(2).await;
    harness.restart(2).await;
    let node = harness.node(0).await;
    until("it has begun", async || {
        node.counter("copy_partitions_left").await > 0
    })
    .await;
    let top = harness.run(0, "top --once").await.expect("an overview");
    assert!(
        top[0]["copying"]["partitions_left"].as_u64() > Some(0),
        "{top:?}"
    );
    until("it has an age", async || {
        node.counter("copy_age_seconds").await > 0
    })
    .await;
    harness.restart(1).await;
    until("it has ended", async || {
        node.counter("copy_partitions_left").await == 0
    })
    .await;
    harness.end().await;
}

/// No change of a bucket's quorums waits for such a node, so it could read with outdated ones.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_waits_to_join_serves_no_keys_of_a_bucket_that_it_knows() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    let member = harness.node(0).await;
    member.create("notes", proto::Properties::default()).await;
    let paused = proto::SetPolicyRequest {
        paused: Some(true),
        ..proto::SetPolicyRequest::default()
    };
    member.set_policy(paused).await;
    harness.all_agree().await;
    harness.restart(3).await;
    let waiting = harness.node(3).await;
    until("the newcomer knows the bucket", async || {
        waiting.knows_bucket("notes").await
    })
    .await;
    let got = waiting.try_get(getting("notes", "key")).await.map(drop);
    let put = waiting.try_put(putting("notes", "key", "value")).await;
    let scanned = page(&waiting, scanning("notes", "")).await.map(drop);
    for outcome in [got, put.map(drop), scanned] {
        let refused = outcome.expect_err("it is no member");
        assert_eq!(refused.code(), Code::Unavailable, "{refused}");
        assert!(refused.message().contains("not a member"), "{refused}");
    }
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_without_a_cluster_creates_no_bucket_takes_no_plugin_and_says_what_to_do() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 1, 1).await;
    harness.cluster.isolate(1);
    harness.restart(1).await;
    let lonely = harness.node(1).await;
    let asked = proto::CreateBucketRequest {
        bucket: "notes".to_owned(),
        ..proto::CreateBucketRequest::default()
    };
    let created = lonely.try_create(asked.clone()).await.map(drop);
    let plugin = plugin_bytes("shopping-cart.wasm");
    let pushed = push(plugin, &lonely.connection).await.map(drop);
    let pushed = pushed.map_err(|error| error.downcast::<Status>().expect("a status"));
    for refused in [created, pushed].map(|outcome| outcome.expect_err("it has no cluster")) {
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
        assert_eq!(error_info(&refused).0, "NO_CLUSTER");
        assert!(refused.message().contains("ask a member"), "{refused}");
    }
    harness.cluster.rejoin(1);
    lonely.settles_with(2).await;
    let properties = proto::Properties {
        n: Some(2),
        ..proto::Properties::default()
    };
    let asked = proto::CreateBucketRequest {
        properties: Some(properties),
        ..asked
    };
    lonely
        .try_create(asked)
        .await
        .expect("a member like any other");
    harness.end().await;
}

/// A node as another one shows it.
fn shown<'a>(members: &'a Value, name: &str) -> &'a Value {
    let mut nodes = members["nodes"].as_array().expect("a list").iter();
    let found = nodes.find(|node| node["node"] == name);
    found.unwrap_or_else(|| panic!("{name} is not in {members}"))
}

#[tokio::test]
#[ignore = "long"]
async fn a_leave_is_committed_by_the_number_that_members_shows_and_its_node_ends_by_itself() {
    let mut harness = Harness::of(4).await;
    with_load_bucket(&harness).await;
    let url = harness.cluster.url(0);
    let shell = Shell { url };
    let members = shell.line(&["cluster", "members"]).await;
    let next = members["next_plan"].to_string();
    let plan = shell.line(&["cluster", "leave", "n4"]).await;
    assert_eq!(plan["plan"].to_string(), next);
    let leave = ["cluster", "leave", "n4", "--commit", &next, "--wait"];
    let left = shell.line(&leave).await;
    assert_eq!(left["is_committed"], true);
    // Whoever waited needs to wait for nothing more.
    let members = shell.line(&["cluster", "members"]).await;
    assert_eq!(members["partitions_moving"], 0);
    assert_eq!(shown(&members, "n4")["role"], "past");
    let ended = timeout(WAIT_MAX, harness.cluster.ended()).await;
    let ended = ended.expect("it ends").expect("it is waited for");
    assert_eq!((&*ended.name, ended.status.code()), ("n4", Some(0)));
    harness.logs(3, "n4 has left the cluster").await;
    // Whatever starts it again does not start it for ever: it stays, and joins when it is told to.
    harness.restart(3).await;
    let advice = "waits to be let in again: `rejoin cluster join n4`";
    harness.logs(3, advice).await;
    // It ended when any one member knew that.
    let node = harness.node(0).await;
    until("n1 knows that n4 holds nothing any more", async || {
        let nodes = node.members().await.nodes;
        !nodes.iter().any(|one| one.departed.contains("hands over"))
    })
    .await;
    let next = members["next_plan"].to_string();
    let join = ["cluster", "join", "n4", "--commit", &next, "--wait"];
    shell.line(&join).await;
    let members = shell.line(&["cluster", "members"]).await;
    assert_eq!(shown(&members, "n4")["role"], "member");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn members_names_the_process_of_each_node_and_says_that_it_takes_writes() {
    let mut harness = Harness::of(2).await;
    harness.all_agree().await;
    let shell = Shell {
        url: harness.cluster.url(0),
    };
    let before = shell.line(&["cluster", "members"]).await;
    for name in ["n1", "n2"] {
        assert_eq!(shown(&before, name)["is_read_only"], false);
        assert!(shown(&before, name)["process"].is_string(), "{before}");
    }
    harness.kill(1).await;
    harness.restart(1).await;
    until("n2 is there as another process", async || {
        let now = shell.line(&["cluster", "members"]).await;
        let process = &shown(&now, "n2")["process"];
        process.is_string() && *process != shown(&before, "n2")["process"]
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_bucket_of_three_copies_is_made_on_one_node_and_grows_with_the_members() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 1, 2).await;
    let shell = Shell {
        url: harness.cluster.url(0),
    };
    let create = ["bucket", "create", "notes", "--r", "1", "--w", "1"];
    let made = shell.line(&create).await;
    assert_eq!(made["n"], 3);
    shell.line(&["put", "notes", "key", "value"]).await;
    let status = shell.line(&["cluster", "status"]).await;
    let short = &status["shortages"][0];
    assert_eq!(
        (&short["bucket"], &short["n"], &short["owners_min"]),
        (&json!("notes"), &json!(3), &json!(1)),
        "{status}"
    );
    harness.restart(1).await;
    harness.restart(2).await;
    let node = harness.node(0).await;
    node.settles_with(3).await;
    until("each of three nodes keeps a copy", async || {
        let status = shell.line(&["cluster", "status"]).await;
        status["shortages"] == json!([])
    })
    .await;
    for place in 0..3 {
        let node = harness.node(place).await;
        until("it holds the key", async || {
            !node.record("notes", "key").await.siblings.is_empty()
        })
        .await;
    }
    harness.kill(2).await;
    until("the status says whose keys lack an owner", async || {
        let status = shell.line(&["cluster", "status"]).await;
        status["shortages"][0]["owners_min"] == 2
    })
    .await;
    harness.restart(2).await;
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn commands_plan_one_change_for_several_nodes_or_a_zone() {
    let mut harness = Harness::in_zones(3, 5, 1, &[]).await;
    let shell = Shell {
        url: harness.cluster.url(0),
    };
    shell
        .text(&["cluster", "policy", "--auto-join", "false"])
        .await;
    let refused = shell
        .error(exit::REFUSED, &["cluster", "join", "--zone", "z3"])
        .await;
    assert!(refused.contains("no node that waits"), "{refused}");
    harness.restart(5).await;
    let node = harness.node(0).await;
    until("the newcomer is heard of", async || {
        node.members().await.nodes.len() == 6
    })
    .await;
    for (arguments, what) in [
        (["cluster", "join", "--zone", "z3"], "join n6"),
        (["cluster", "leave", "n4", "n2"], "leave n2 n4"),
        (["cluster", "remove", "--zone", "z2"], "remove n2 n5"),
    ] {
        assert_eq!(shell.line(&arguments).await["what"], what);
    }
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn zone_of_a_cluster_with_a_sparse_overlay_leaves_in_one_change() {
    let harness = Harness::in_zones(3, 18, 0, &[("REJOIN_PARTITIONS", "32")]).await;
    with_load_bucket(&harness).await;
    let node = harness.node(0).await;
    let load = Load::start(vec![harness.node(0).await, harness.node(1).await]);
    load.more(100).await;
    let zone = proto::NodeGroup {
        nodes: Vec::new(),
        zone: "z3".to_owned(),
    };
    node.change(proto::change_request::Wish::LeaveGroup(zone), true)
        .await;
    node.settles_with(12).await;
    let report = load.end().await;
    assert!(report.missing.is_empty(), "not found: {:?}", report.missing);
    all_keys_are_on_their_primaries(&harness, &[0], &report).await;
    assert_eq!(node.members().await.log.len(), 1);
}
