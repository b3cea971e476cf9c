//! Settings from the environment, `serve --check`, plain text on a private network, and the reference of all fields.
//!
//! `processes` has the refusals of a wrong configuration file.

use crate::harness::{Harness, Node, WAIT_MAX, rejoin_binary};
use rejoin_server::config::Config;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

type Variables<'a> = [(&'a str, &'a str)];

/// `rejoin serve` for a node alone on free ports, without a file.
pub fn serve(data: &Path, variables: &Variables<'_>) -> Command {
    let mut command = Command::new(rejoin_binary());
    command
        .arg("serve")
        .env("REJOIN_DATA", data)
        .envs([
            ("REJOIN_NODE", "n1"),
            ("REJOIN_MEMBERS", "n1=127.0.0.1:1"),
            ("REJOIN_CLIENT", "127.0.0.1:0"),
            ("REJOIN_PEER", "127.0.0.1:0"),
            ("REJOIN_INSECURE", "true"),
        ])
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

/// What a command prints, or its complaint.
async fn printed(command: &mut Command) -> Result<String, String> {
    let output = timeout(WAIT_MAX, command.output()).await;
    let output = output.expect("it ends").expect("it starts");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    match output.status.success() {
        true => Ok(text(output.stdout)),
        false => Err(text(output.stderr)),
    }
}

/// The effective configuration, or the complaint.
async fn check(variables: &Variables<'_>) -> Result<Value, String> {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let data = folder.path().join("data");
    let checked = printed(serve(&data, variables).args(["--check", "--json"])).await;
    assert!(!data.exists(), "a check makes no folder");
    checked.map(|text| serde_json::from_str(&text).expect("JSON"))
}

#[tokio::test]
async fn the_environment_alone_starts_a_node_with_its_members() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let variables = [
        ("REJOIN_MEMBERS", "n1=127.0.0.1:1, n.2=127.0.0.1:2"),
        ("REJOIN_INSECURE", "false"),
        ("REJOIN_PLAIN_TEXT", "private-network"),
    ];
    let mut command = serve(folder.path(), &variables);
    let command = command.arg("--json").stdout(Stdio::piped());
    let mut process = command.spawn().expect("it starts");
    let mut lines = BufReader::new(process.stdout.take().expect("its output")).lines();
    let ready = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
    let ready = ready.expect("its output").expect("a line");
    let ready: Value = serde_json::from_str(&ready).expect("JSON");
    let client = ready["client"].as_str().expect("an address");
    let node = Node::at(&format!("http://{client}")).await;
    let members = node.members().await.nodes;
    let names: Vec<&str> = members.iter().map(|member| &*member.node).collect();
    assert_eq!(names, ["n.2", "n1"]);
    process.kill().await.expect("it ends");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_the_members_do_not_list_joins_through_its_seeds() {
    let storage = rejoin_server::config::StorageEngine::Sled;
    let members = [("REJOIN_MEMBERS", "n1=127.0.0.1:1")];
    let mut harness = Harness::with_settings(storage, 1, 1, &members).await;
    harness.restart(1).await;
    harness.node(0).await.settles_with(2).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_check_binds_nothing_and_prints_a_file_that_means_the_same() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let taken = taken.local_addr().expect("its address").to_string();
    let variables = [
        ("REJOIN_CLIENT", taken.as_str()),
        ("REJOIN_METRICS", taken.as_str()),
        ("REJOIN_CACHE_BYTES", "67108864"),
        ("REJOIN_REAP_INTERVAL", "1h30m"),
        ("REJOIN_SEEDS", "a:1, b:2"),
        ("REJOIN_ROUTES", "n.2=tunnel:7"),
        ("REJOIN_OTLP_SAMPLE_ONE_IN", "7"),
    ];
    let effective = check(&variables).await.expect("it is right");
    assert_eq!(effective["cache_bytes"], "64MiB");
    assert_eq!(effective["reap_interval"], "90m");
    assert_eq!(effective["seeds"], json!(["a:1", "b:2"]));
    assert_eq!(effective["routes"], json!({"n.2": "tunnel:7"}));
    assert_eq!(effective["otlp"]["sample_one_in"], 7);
    let text = printed(serve(folder.path(), &variables).arg("--check")).await;
    let (text, file) = (text.expect("it is right"), folder.path().join("n1.toml"));
    std::fs::write(&file, text.replace("\"64MiB\"", "67108864")).expect("written");
    let mut again = Command::new(rejoin_binary());
    let again = printed(again.args(["serve", "--check", "--config"]).arg(file)).await;
    assert_eq!(again, Ok(text));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_check_finds_wrong_variables_and_missing_files() {
    for (variable, value, hint) in [
        ("REJOIN_HEDGE_AFTER_MS", "5", "`REJOIN_HEDGE_AFTER=5ms`"),
        ("REJOIN_PROBE_MS", "250", "`REJOIN_PROBE=250ms`"),
        ("REJOIN_MEMBERS", "host:7101", "as in n1=host1:7101"),
        ("REJOIN_MEMBERS", "n2=host:7101", "needs `seeds`"),
        ("REJOIN_LOG_FORMAT", "xml", "give \"text\" or \"json\""),
        ("REJOIN_OTLP_ENDPOINT", "https://host:4317", "`otlp.ca`"),
        ("REJOIN_ACCESS_FILE", "/no/such", "the access file /no/such"),
        ("REJOIN_JOIN_TOKEN_FILE", "/no/such", "`join_token_file`"),
        (
            "REJOIN_METRICS_TOKEN_FILE",
            "/no/such",
            "`metrics_token_file`",
        ),
    ] {
        let complaint = check(&[(variable, value)]).await.expect_err(variable);
        assert!(complaint.contains(hint), "{hint:?} in {complaint}");
    }
    let complaint = printed(Command::new(rejoin_binary()).arg("serve")).await;
    let complaint = complaint.expect_err("nothing is set");
    assert!(complaint.contains("set REJOIN_NODE"), "{complaint}");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn plain_text_beyond_loopback_has_to_be_asked_for_by_name() {
    let far = [
        ("REJOIN_CLIENT", "10.0.0.1:7001"),
        ("REJOIN_PEER", "10.0.0.1:7101"),
    ];
    let complaint = check(&far).await.expect_err("`insecure` is not enough");
    assert!(complaint.contains("private-network"), "{complaint}");
    let private = [far[0], far[1], ("REJOIN_PLAIN_TEXT", "private-network")];
    check(&private).await.expect("it was asked for");
    let mut by_option = serve(Path::new("unused"), &far);
    let by_option = by_option.args(["--check", "--plain-text", "private-network"]);
    printed(by_option).await.expect("it was asked for");
    let both = [
        ("REJOIN_INSECURE", "false"),
        ("REJOIN_TLS_KEY", "n1.key"),
        private[2],
    ];
    let complaint = check(&both).await.expect_err("one or the other");
    assert!(complaint.contains("both `[tls]` and `plain_text`"));
}

/// `0.0.0.0` is no loopback address, but a connection to it arrives there.
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_command_sends_its_token_in_plain_text_to_another_address_only_when_told() {
    let harness = Harness::of(1).await;
    let far = harness.cluster.url(0).replace("127.0.0.1", "0.0.0.0");
    let command = |words: [&str; 2]| {
        let mut command = Command::new(rejoin_binary());
        command.args(words).args(["--server", &far]);
        command.env("REJOIN_TOKEN", "rejoin-12ab");
        command
    };
    for words in [["cluster", "status"], ["watch", "notes"]] {
        let complaint = printed(&mut command(words)).await.expect_err("refused");
        assert!(complaint.contains("the token is not sent"), "{complaint}");
    }
    let mut told = command(["cluster", "status"]);
    let told = printed(told.args(["--plain-text", "private-network"])).await;
    told.expect("it is answered");
    harness.end().await;
}

/// The first two cells of the rows under "Fields" in the reference.
fn documented() -> BTreeMap<String, String> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/configuration.md");
    let page = std::fs::read_to_string(path).expect("the reference");
    let (_, section) = page.split_once("\n## Fields\n").expect("the section");
    let (section, _) = section.split_once("\n## ").expect("the next section");
    let rows = section.lines().filter_map(|line| {
        let (field, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        Some((field.to_owned(), rest.split_once(" | ")?.0.to_owned()))
    });
    rows.collect()
}

#[test]
fn the_reference_has_every_field_with_its_default() {
    let plain = Config {
        insecure: false,
        ..Config::plain(String::new(), "".into())
    };
    let defaults = serde_json::to_value(plain).expect("JSON");
    let row = |field: String| {
        let default = defaults.pointer(&format!("/{}", field.replace('.', "/")));
        let cell = match default {
            _ if field == "node" || field == "data" => "required".to_owned(),
            None => "none".to_owned(),
            Some(value) => format!("`{value}`"),
        };
        (field, cell)
    };
    let fields: BTreeMap<String, String> = Config::fields().into_iter().map(row).collect();
    assert!(fields.contains_key("tls.key"), "fields are found");
    let documented = documented();
    for (field, default) in &fields {
        assert_eq!(documented.get(field), Some(default), "the row of {field}");
    }
    assert!(documented.keys().eq(fields.keys()), "{documented:#?}");
}
