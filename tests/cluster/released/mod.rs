//! What earlier releases offered keeps working: command lines, settings, RPC fields, probes, metrics and Rust programs.
//!
//! `.ci/released` checks that the names exist; these tests check what they mean.
#![allow(deprecated)]

// The examples of the first release, unchanged. Compiling them is the test.
#[allow(dead_code)]
#[path = "1a4b649/client.rs"]
mod client_example;
#[allow(dead_code)]
#[path = "1a4b649/quickstart.rs"]
mod quickstart_example;

use super::harness::{Harness, Node, error_info, getting, putting, rejoin_binary, texts, until};
use super::metrics::{ask, samples};
use super::settings::serve;
use clap::Parser as _;
use rejoin::wire::proto::v1 as proto;
use rejoin_cli::arguments::{Arguments, deprecated};
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;

fn words(line: &str) -> impl Iterator<Item = &str> {
    std::iter::once("rejoin").chain(line.split(' '))
}

#[test]
fn old_command_lines_mean_what_their_current_spellings_mean() {
    #[rustfmt::skip]
    let lines = [
        ("--timeout-ms 1500 get b k", "get b k --timeout 1500ms"),
        ("cluster status --timeout-ms 20", "cluster status --timeout 20ms"),
        ("--trace get b k", "get b k --trace"),
        ("--trace delete b k", "delete b k --trace"),
        ("bucket list --trace", "bucket list"),
        ("put b k v --ttl-ms 60000", "put b k v --ttl 1m"),
        ("put b k -- --ttl-ms", "put b k -- --ttl-ms"),
        ("bucket create b --ttl-ms=5 --retain-ms 7", "bucket create b --ttl 5ms --retain 7ms"),
        ("bucket create b --resolver-limit wall_ms=50", "bucket create b --resolver-limit wall=50ms"),
        ("bucket create b --validator-limit wall_ms=9", "bucket create b --validator-limit wall=9ms"),
        ("cert authority --out d --days 9", "cert authority --out d --expires 9d"),
        ("cert node n --host h --authority a --out d --days 9", "cert node n --host h --authority a --out d --expires 9d"),
        ("cert client c --authority a --out d --days 9", "cert client c --authority a --out d --expires 9d"),
        ("plugin activate b p --params-file f", "plugin activate b p --params f"),
        ("plugin shadow b p --params-file f", "plugin shadow b p --params f"),
        ("plugin test p --params-file f", "plugin test p --params f"),
        ("plugin logs p --lines 3", "plugin logs p --limit 3"),
        ("plugin unmerge b --token 0a", "plugin unmerge b --resume 0a"),
        ("plugin new p --lang as", "plugin new p --lang assemblyscript"),
        ("plugin new p --lang javascript", "plugin new p --lang js"),
        ("plugin new p --lang typescript", "plugin new p --lang ts"),
        ("plugin new p --lang py", "plugin new p --lang python"),
        ("serve --bind-client [::1]:1 --bind-peer [::1]:2", "serve --client [::1]:1 --peer [::1]:2"),
        ("cluster policy --replace-after 3600", "cluster policy --replace-after 1h"),
        ("cluster resize n1", "cluster resize n1 --weight 1 --zone="),
        ("cluster resize n1 --weight 2", "cluster resize n1 --weight 2"),
        (r"get b a\b\\c", r"get b a\\b\\\\c"),
        (r"get b a\x41", "get b aA"),
        (r"keys b --prefix c:\", r"keys b --prefix c:\\"),
    ];
    for (old, current) in lines {
        let parsed = deprecated::parse(words(old)).unwrap_or_else(|error| panic!("{old}: {error}"));
        let expected = Arguments::try_parse_from(words(current)).expect(current);
        assert_eq!(format!("{parsed:?}"), format!("{expected:?}"), "{old}");
    }
}

#[test]
fn old_options_keep_their_bounds_and_exclude_their_successors() {
    for line in [
        "get b k --timeout-ms 0",
        "get b k --timeout-ms 60001",
        "put b k v --ttl-ms 1 --ttl 1s",
        "cert authority --out d --days 0",
        "cert authority --out d --days 1 --expires 2d",
    ] {
        assert!(deprecated::parse(words(line)).is_err(), "{line}");
    }
}

#[test]
fn old_spellings_are_accepted_by_the_binary_and_offered_nowhere() {
    let printed = |line: &str| {
        let output = Command::new(rejoin_binary()).args(line.split(' ')).output();
        let output = output.expect("it runs");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    assert!(printed("bucket list --version").contains(env!("CARGO_PKG_VERSION")));
    for line in [
        "bucket create --help",
        "plugin test --help",
        "cert node --help",
        "completions bash",
    ] {
        let text = printed(line);
        for old in ["--timeout-ms", "--ttl-ms", "--params-file", "--days"] {
            assert!(!text.contains(old), "{line} offers {old}");
        }
    }
}

/// The effective settings and the warnings, or the complaint.
async fn check(file: &str, variables: &[(&str, &str)]) -> Result<(Value, String), String> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("node.toml");
    std::fs::write(&path, file).expect("written");
    let mut command = serve(&folder.path().join("data"), variables);
    let command = command.args(["--check", "--json", "--config"]).arg(path);
    let output = command.output().await.expect("it runs");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    if !output.status.success() {
        return Err(errors);
    }
    let settings = serde_json::from_slice(&output.stdout).expect("JSON");
    Ok((settings, errors))
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn old_settings_apply_as_keys_and_as_variables_with_a_warning() {
    for (old, current, milliseconds, duration) in [
        (
            "anti_entropy_interval_ms",
            "anti_entropy_interval",
            "7000",
            "7s",
        ),
        ("clock_offset_ms", "clock_offset", "-7000", "-7s"),
        ("converge_quiet_ms", "converge_quiet", "7000", "7s"),
        ("foreground_p99_ms", "foreground_p99", "7000", "7s"),
        ("hint_retry_ms", "hint_retry", "7000", "7s"),
        ("probe_ms", "probe", "7000", "7s"),
        ("reap_interval_ms", "reap_interval", "7000", "7s"),
        ("stand_in_after_ms", "fallback_after", "7000", "7s"),
        ("suspect_ms", "suspect", "7000", "7s"),
        ("tombstone_horizon_ms", "tombstone_horizon", "120000", "2m"),
    ] {
        let file = format!("{old} = {milliseconds}");
        let (settings, warnings) = check(&file, &[]).await.expect(old);
        assert_eq!(settings[current], duration, "{old}");
        assert!(warnings.contains(&format!("`{old}` is deprecated")));
        let variable = format!("REJOIN_{}", old.to_uppercase());
        let (settings, warnings) = check("", &[(&variable, milliseconds)]).await.expect(old);
        assert_eq!(settings[current], duration, "{variable}");
        assert!(warnings.contains(&format!("{variable} is deprecated")));
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn old_setting_has_the_precedence_of_its_source() {
    let (old, current) = (("REJOIN_PROBE_MS", "3000"), ("REJOIN_PROBE", "4s"));
    for (file, variables, expected) in [
        ("probe = \"2s\"", &[old][..], "3s"),
        ("probe_ms = 2000", &[current], "4s"),
        ("", &[old, current], "4s"),
    ] {
        let (settings, _) = check(file, variables).await.expect(file);
        assert_eq!(settings["probe"], expected, "{file} {variables:?}");
    }
    let both = check("probe = \"2s\"\nprobe_ms = 2000", &[]).await;
    assert!(both.expect_err("both").contains("remove `probe_ms`"));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn create_with_replace_sets_all_properties_and_keeps_the_keys() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let request = |ttl_ms, replace| proto::CreateBucketRequest {
        bucket: "notes".to_owned(),
        properties: Some(proto::Properties {
            n: Some(1),
            ttl_ms,
            ..proto::Properties::default()
        }),
        replace,
    };
    let racing = (0..8).map(|_| node.try_create(request(Some(3_600_000), true)));
    for created in futures_util::future::join_all(racing).await {
        created.expect("whoever loses the race replaces the bucket");
    }
    let put = node.try_put(putting("notes", "key", "kept")).await;
    put.expect("the put");

    let refused = node.try_create(request(None, false)).await;
    assert_eq!(
        error_info(&refused.expect_err("it exists")).0,
        "BUCKET_EXISTS"
    );
    node.try_create(request(None, true))
        .await
        .expect("replaced");
    let ttl_ms = async || node.properties("notes").await.expect("it exists").ttl_ms();
    assert_eq!(ttl_ms().await, 0);
    let line = "bucket create notes --n 1 --ttl-ms 7200000 --replace";
    harness.run(0, line).await.expect(line);
    assert_eq!(ttl_ms().await, 7_200_000);
    let read = node.try_get(getting("notes", "key")).await;
    assert_eq!(texts(&read.expect("the get")), ["kept"]);
    harness.end().await;
}

#[tokio::test]
async fn old_fields_of_replies_and_of_json_are_filled() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let request = node.connection.request(proto::SetPolicyRequest {
        auto_join: None,
        replace_after_ms: Some(3_600_000),
        paused: Some(true),
    });
    let reply = node.connection.cluster().set_policy(request).await;
    let reply = reply.expect("the policy").into_inner();
    assert_eq!((reply.replace_after_ms, reply.paused), (3_600_000, true));

    harness.edit("bucket create notes --n 1").await;
    let request = node.connection.request(proto::ExplainRequest {
        bucket: "notes".to_owned(),
        key: "key".into(),
    });
    let reply = node.connection.cluster().explain(request).await;
    let replicas = reply.expect("an explanation").into_inner().replicas;
    assert_eq!(replicas[0].seat(), proto::Seat::Primary);
    let explained = harness.run(0, "explain notes key").await.expect("it runs");
    assert_eq!(explained[0]["replicas"][0]["seat"], "primary");
    let status = harness.run(0, "cluster status").await.expect("it runs");
    assert_eq!(status[0]["counters"]["stand_ins"], 0);
    harness.end().await;
}

/// Leaves two siblings under a key, and reads them until the resolver has merged them.
async fn merge_on_read(node: &Node, bucket: &str, values: [&str; 2]) {
    for value in values {
        let put = node.try_put(putting(bucket, "key", value)).await;
        put.expect("the put");
    }
    until("the resolver answers", async || {
        let read = node.try_get(getting(bucket, "key")).await;
        read.expect("the get").values.len() == 1
    })
    .await;
}

/// The sum of all series of a metric.
fn total(samples: &BTreeMap<String, f64>, name: &str) -> f64 {
    let mut series = samples
        .iter()
        .filter(|(series, _)| series.split('{').next() == Some(name))
        .peekable();
    assert!(series.peek().is_some(), "no {name}");
    series.map(|(_, value)| value).sum()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn old_probe_and_metrics_say_what_the_current_ones_say() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let plugin = node.push_file("max.wasm").await;
    for (bucket, values) in [("a", ["1", "2"]), ("b", ["3", "4"])] {
        let line = format!(
            "bucket create {bucket} --n 1 --resolver max --merge-on-put false --resolver-limit wall=2s"
        );
        harness.edit(&line).await;
        merge_on_read(&node, bucket, values).await;
    }
    let address = harness.cluster.metrics(0).expect("a listener");
    let health = ask(address, "GET", "/healthz").await;
    assert_eq!((health.status, &*health.body), (200, "serving\n"));

    let page = samples(&ask(address, "GET", "/metrics").await);
    for (old, current) in [
        ("request_seconds_count", "request_duration_seconds_count"),
        ("conflicts_open_by_bucket", "bucket_conflicts_open"),
        ("disk_bytes", "disk_size_bytes"),
        ("stand_ins_total", "fallbacks_total"),
        ("guest_memory_bytes_max", "guest_memory_max_bytes"),
        ("guest_runs_total", "guest_run_fuel_count"),
        ("guest_fuel_total", "guest_run_fuel_sum"),
        ("plugin_fuel_sum", "guest_run_fuel_sum"),
        ("plugin_seconds_count", "guest_run_duration_seconds_count"),
    ] {
        let sum = |name| total(&page, &format!("rejoin_{name}"));
        assert_eq!(sum(old), sum(current), "{old}");
    }
    let labels = format!("plugin=\"{plugin}\",role=\"resolver\"");
    assert!(page[&format!("rejoin_plugin_fuel_count{{{labels}}}")] >= 2.0);
    assert!(page.contains_key(&format!("rejoin_plugin_failures_total{{{labels}}}")));
    for percentile in ["p50", "p99"] {
        assert!(page[&format!("rejoin_guest_fuel_{percentile}{{bucket=\"a\",{labels}}}")] > 0.0);
    }
    harness.end().await;
}
