//! Processes from outside: signals, folders, configurations, health and reflection.

use crate::harness::{Harness, Node, WAIT_MAX, getting, putting, rejoin_binary, until};
use rejoin_wire::proto::v1 as proto;
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1alpha;

/// Far below the time after which a node is killed instead.
const STOPS_WITHIN: Duration = Duration::from_secs(10);

#[tokio::test]
async fn sigterm_ends_a_node_with_status_0_though_clients_and_peers_are_connected() {
    let mut harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let busy = tokio::spawn(get_for_ever(node.clone()));
    until("the client is at work", async || {
        node.counter("gets").await > 0
    })
    .await;
    let stopped = timeout(STOPS_WITHIN, harness.cluster.stop_node(0)).await;
    let well = stopped.expect("within seconds").expect("it was there");
    assert!(well, "exit status 0");
    busy.await
        .expect("requests end with a status, not with a panic");
    harness.node(1).await.reaches(1).await;
    harness.restart(0).await;
    harness.all_connected().await;
    harness.end().await;
}

/// Until the node says that it is gone.
async fn get_for_ever(node: Node) {
    while node.try_get(getting("notes", "key")).await.is_ok() {}
}

/// Runs `rejoin` until it ends.
async fn run(arguments: &[&str], environment: &[(&str, &str)]) -> Output {
    let output = Command::new(rejoin_binary())
        .args(arguments)
        .envs(environment.iter().copied())
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_MAX, output).await.expect("it ends");
    output.expect("it starts")
}

fn check_refusal(output: &Output, hints: &[&str]) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(output.stdout.is_empty(), "it was never ready");
    for hint in hints {
        assert!(errors.contains(hint), "{hint:?} in {errors}");
    }
    let last = errors.lines().last().unwrap_or_default();
    for hint in hints {
        assert_eq!(last.matches(hint).count(), 1, "said once: {last}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_second_process_on_the_same_folder_is_refused_and_the_first_goes_on() {
    let harness = Harness::of(1).await;
    let file = harness.cluster.config_file(0);
    let output = run(&["serve", "--config", &file.display().to_string()], &[]).await;
    check_refusal(
        &output,
        &[
            "in use by another rejoin process",
            "a data folder of its own",
        ],
    );
    assert_eq!(harness.node(0).await.status().await.storage, "sled");
    harness.end().await;
}

/// A configuration of one node on free ports.
fn configuration(folder: &Path) -> String {
    format!(
        "node = \"n1\"\ndata = \"{}\"\nclient = \"127.0.0.1:0\"\npeer = \"127.0.0.1:0\"\ninsecure = true\n\
         [[members]]\nnode = \"n1\"\npeer = \"127.0.0.1:1\"\n",
        folder.join("data").display()
    )
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_wrong_configuration_is_refused_with_its_fix_and_makes_no_folder() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let good = configuration(folder.path());
    let (node, client) = ("node = \"n1\"\ndata", "client = \"127.0.0.1:0\"");
    let cases: [(&str, &str, &[&str]); 20] = [
        (
            client,
            "clinet = \"127.0.0.1:0\"",
            &["unknown field `clinet`", "`client`"],
        ),
        (
            client,
            "client = \"0.0.0.0:0\"",
            &["`client` is 0.0.0.0:0", "loopback"],
        ),
        (
            "peer = \"127.0.0.1:0\"",
            "peer = \"10.0.0.1:7\"",
            &["`peer` is 10.0.0.1:7"],
        ),
        (
            client,
            "client = \"localhost\"",
            &["invalid socket address"],
        ),
        (
            node,
            "node = \"n2\"\ndata",
            &["does not list this node, n2", "themselves included"],
        ),
        (
            node,
            "node = \"N1\"\ndata",
            &["`node`", "has 'N'; use lower-case letters"],
        ),
        (client, "partitions = 0", &["0 partitions; give 1 to 8192"]),
        (
            client,
            "plugin_bytes_max = 0",
            &["`plugin_bytes_max` is 0; give 1B to 64MiB"],
        ),
        (
            "peer = \"127.0.0.1:1\"",
            "peer = \"127.0.0.1:1\"\nweight = 0",
            &["weight 0; give 1"],
        ),
        (
            client,
            "storage = \"rocks\"",
            &["`storage` is \"rocks\"", "give \"sled\""],
        ),
        (
            client,
            "metrics_tls = true",
            &["`metrics_tls` needs `[tls]`"],
        ),
        (
            client,
            "suspect = \"5ms\"",
            &["`suspect` is 5ms; give 100ms to 1m"],
        ),
        (
            client,
            "hint_retry = \"16001ms\"",
            &["`hint_retry` is 16001ms; give 100ms to 16s"],
        ),
        (
            client,
            "clock_offset = \"-1d1ms\"",
            &["`clock_offset` is more than a day", "for tests only"],
        ),
        (
            client,
            "hedge_after_ms = 15",
            &["no setting `hedge_after_ms`", "`hedge_after = \"15ms\"`"],
        ),
        (
            client,
            "suspect = 1500",
            &["`1500` is not a duration", "`suspect`"],
        ),
        (
            client,
            "reap_interval = \"500us\"",
            &["not a whole number of milliseconds", "`reap_interval`"],
        ),
        (
            client,
            "cache_bytes = \"much\"",
            &["`much` is not a size", "`cache_bytes`"],
        ),
        (
            client,
            "seeds = [\"n2\"]",
            &["`seeds` has \"n2\"", "a host and a port"],
        ),
        (
            client,
            "plain_text = true",
            &["`plain_text` is \"true\"", "give \"private-network\""],
        ),
    ];
    for (from, to, hints) in cases {
        let file = folder.path().join("node.toml");
        std::fs::write(&file, good.replacen(from, to, 1)).expect("written");
        let output = run(&["serve", "--config", &file.display().to_string()], &[]).await;
        check_refusal(&output, hints);
        assert!(!folder.path().join("data").exists(), "{to}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_address_in_use_and_a_missing_file_are_named() {
    let harness = Harness::of(1).await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, configuration(folder.path())).expect("written");
    let file = file.display().to_string();
    let taken = harness.cluster.url(0).replace("http://", "");
    let output = run(&["serve", "--config", &file, "--client", &taken], &[]).await;
    check_refusal(
        &output,
        &[
            &format!("cannot listen on {taken}"),
            "another `client` address",
        ],
    );
    let output = run(&["serve", "--config", "/no/such/file.toml"], &[]).await;
    check_refusal(&output, &["/no/such/file.toml"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_environment_is_read_for_fields_and_for_nothing_else() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, configuration(folder.path())).expect("written");
    let file = file.display().to_string();
    let output = run(&["serve", "--config", &file], &[("REJOIN_NODE", "n7")]).await;
    check_refusal(&output, &["does not list this node, n7"]);
    // What other commands and the tests read must not stop a node, which inherits it.
    let environment = [
        ("REJOIN_CONFIG", file.as_str()),
        ("REJOIN_SERVER", "http://127.0.0.1:1"),
        ("REJOIN_SEED", "7"),
        ("REJOIN_SHARDS", "1"),
    ];
    let mut node = Command::new(rejoin_binary())
        .arg("serve")
        .envs(environment)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(node.stdout.take().expect("its output")).lines();
    let ready = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
    let ready = ready.expect("its output").expect("a line");
    assert!(ready.starts_with("n1 is ready"), "{ready}");
    end(node).await;
}

async fn end(mut node: Child) {
    let pid = node.id().and_then(|id| Pid::from_raw(id as i32));
    kill_process(pid.expect("it runs"), Signal::TERM).expect("it runs");
    let status = timeout(STOPS_WITHIN, node.wait()).await.expect("in time");
    assert!(status.expect("waited for").success());
}

/// A node with these flags and variables, and where its clients find it.
async fn started(file: &str, flags: &[&str], environment: &[(&str, &str)]) -> (Child, String) {
    let mut node = Command::new(rejoin_binary())
        .args(["serve", "--json", "--config", file])
        .args(flags)
        .envs(environment.iter().copied())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(node.stdout.take().expect("its output")).lines();
    let ready = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
    let ready = ready.expect("its output").expect("a line");
    let ready: serde_json::Value = serde_json::from_str(&ready).expect("JSON");
    let client = ready["client"].as_str().expect("an address");
    (node, format!("http://{client}"))
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_tells_the_addresses_that_it_is_told_and_a_wrong_clock_stands_in_what_it_writes() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, configuration(folder.path())).expect("written");
    let hour_ms = 3_600_000;
    let flags = [
        "--client",
        "127.0.0.1:0",
        "--peer",
        "127.0.0.1:0",
        "--advertise-client",
        "db.example:7001",
        "--advertise-peer",
        "db.example:7101",
    ];
    let environment = [("REJOIN_CLOCK_OFFSET", "1h")];
    let (process, url) = started(&file.display().to_string(), &flags, &environment).await;
    let node = Node::at(&url).await;
    until("it has made itself known", async || {
        node.members().await.nodes[0].client_address == "db.example:7001"
    })
    .await;
    assert_eq!(
        node.members().await.nodes[0].peer_address,
        "db.example:7101"
    );
    let alone = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..proto::Properties::default()
    };
    node.create("notes", alone).await;
    let stored = node.try_put(putting("notes", "key", "value")).await;
    stored.expect("the put");
    let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970");
    let stored = node.record("notes", "key").await.siblings[0].clone();
    let written_at_ms = stored.value.expect("a value").written_at_ms;
    let ahead_ms = written_at_ms as i128 - now.as_millis() as i128;
    assert!((ahead_ms - hour_ms).abs() < 60_000, "{ahead_ms} ms ahead");
    end(process).await;
}

/// The marker of its data folder is a pipe that never ends, so the node opens its database for ever.
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_signal_ends_a_node_that_still_opens_its_database() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, configuration(folder.path())).expect("written");
    let marker = folder.path().join("data/marker");
    std::fs::create_dir(folder.path().join("data")).expect("a data folder");
    let mode = Mode::RUSR | Mode::WUSR;
    mknodat(CWD, &marker, FileType::Fifo, mode, 0).expect("a pipe");
    let mut node = Command::new(rejoin_binary())
        .args(["serve", "--config", &file.display().to_string()])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut held = None;
    until("it reads the marker", async || {
        // Refused as long as nobody reads.
        let flags = OFlags::WRONLY | OFlags::NONBLOCK;
        held = open(&marker, flags, Mode::empty()).ok();
        held.is_some()
    })
    .await;
    let pid = node.id().expect("it runs") as i32;
    let pid = Pid::from_raw(pid).expect("it runs");
    kill_process(pid, Signal::TERM).expect("it runs");
    let ended = timeout(WAIT_MAX, node.wait()).await.expect("it ends");
    assert!(ended.expect("it was started here").success());
}

async fn channel(harness: &Harness) -> Channel {
    let endpoint = Endpoint::from_shared(harness.cluster.url(0)).expect("a URL");
    endpoint
        .connect()
        .await
        .expect("the node takes connections")
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn health_says_serving() {
    let harness = Harness::of(1).await;
    let mut health = HealthClient::new(channel(&harness).await);
    for service in ["", "rejoin.v1.Kv"] {
        // A task of its own says so, after the listener has opened.
        until("it serves", async || {
            let service = service.to_owned();
            let reply = health.check(HealthCheckRequest { service }).await;
            reply.expect("an answer").into_inner().status() == ServingStatus::Serving
        })
        .await;
    }
    let service = "no.such.Service".to_owned();
    let refused = health.check(HealthCheckRequest { service }).await;
    assert_eq!(refused.unwrap_err().code(), Code::NotFound);
    harness.end().await;
}

/// As grpcurl before 1.9 and the reflection client of Python ask.
async fn reflect_in_the_old_way(
    harness: &Harness,
    message: v1alpha::server_reflection_request::MessageRequest,
) -> v1alpha::server_reflection_response::MessageResponse {
    let channel = channel(harness).await;
    let mut reflection = v1alpha::server_reflection_client::ServerReflectionClient::new(channel);
    let asked = v1alpha::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(message),
    };
    let asked = tokio_stream::once(asked);
    let replies = reflection.server_reflection_info(asked).await;
    let mut replies = replies.expect("a stream").into_inner();
    let reply = replies.message().await.expect("an answer");
    reply.and_then(|reply| reply.message_response).expect("one")
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn reflection_answers_clients_that_know_only_its_first_version() {
    use v1alpha::server_reflection_request::MessageRequest;
    use v1alpha::server_reflection_response::MessageResponse;
    let harness = Harness::of(1).await;
    let asked = MessageRequest::ListServices(String::new());
    let listed = reflect_in_the_old_way(&harness, asked).await;
    let MessageResponse::ListServicesResponse(listed) = listed else {
        panic!("{listed:?}");
    };
    let names: Vec<String> = listed.service.into_iter().map(|s| s.name).collect();
    assert!(names.iter().any(|name| name == "rejoin.v1.Kv"), "{names:?}");
    for name in names {
        let asked = MessageRequest::FileContainingSymbol(name.clone());
        let described = reflect_in_the_old_way(&harness, asked).await;
        let MessageResponse::FileDescriptorResponse(files) = described else {
            panic!("{name}: {described:?}");
        };
        assert!(!files.file_descriptor_proto.is_empty(), "{name}");
    }
    harness.end().await;
}

async fn reflect(harness: &Harness, message: MessageRequest) -> MessageResponse {
    let mut reflection = ServerReflectionClient::new(channel(harness).await);
    let asked = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(message),
    };
    let asked = tokio_stream::once(asked);
    let replies = reflection.server_reflection_info(asked).await;
    let mut replies = replies.expect("a stream").into_inner();
    let reply = replies.message().await.expect("an answer");
    reply.and_then(|reply| reply.message_response).expect("one")
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn reflection_lists_what_is_served_and_describes_it() {
    let harness = Harness::of(1).await;
    let listed = reflect(&harness, MessageRequest::ListServices(String::new())).await;
    let MessageResponse::ListServicesResponse(listed) = listed else {
        panic!("{listed:?}");
    };
    let mut names: Vec<String> = listed.service.into_iter().map(|s| s.name).collect();
    names.sort();
    let expected = [
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
        "rejoin.v1.Backups",
        "rejoin.v1.Buckets",
        "rejoin.v1.Cluster",
        "rejoin.v1.Inbox",
        "rejoin.v1.Kv",
        "rejoin.v1.Pipeline",
        "rejoin.v1.Plugins",
    ];
    assert_eq!(names, expected, "and not what is on the peer listener");
    let symbol = MessageRequest::FileContainingSymbol("rejoin.v1.Kv".to_owned());
    let described = reflect(&harness, symbol).await;
    let MessageResponse::FileDescriptorResponse(files) = described else {
        panic!("{described:?}");
    };
    assert!(!files.file_descriptor_proto.is_empty());
    harness.end().await;
}
