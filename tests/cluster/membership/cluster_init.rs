//! `rejoin cluster init`, and the files of a node after people have copied and edited them.

use crate::harness::{WAIT_MAX, rejoin_binary, until};
use serde_json::Value;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

const REMOTE: &str = "cluster init n1=db1.example n2=10.0.0.2 n3=[2001:db8::3] --out cluster";

/// A command in this folder, without the variables of the test run.
pub fn rejoin(folder: &Path, line: &str) -> Command {
    let mut command = Command::new(rejoin_binary());
    command
        .args(line.split(' '))
        .current_dir(folder)
        .env_clear();
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Whether it succeeded, its output, and its standard error.
async fn run(command: &mut Command) -> (bool, String, String) {
    let output = timeout(WAIT_MAX, command.output()).await;
    let output = output.expect("it ends").expect("it starts");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (
        output.status.success(),
        text(output.stdout),
        text(output.stderr),
    )
}

/// The output and the standard error of a command that must succeed.
pub async fn succeeds(command: &mut Command) -> (String, String) {
    let (has_succeeded, output, errors) = run(command).await;
    assert!(has_succeeded, "{command:?}: {errors}");
    (output, errors)
}

/// The standard error of a command that must fail.
pub async fn fails(command: &mut Command) -> String {
    let (has_succeeded, output, errors) = run(command).await;
    assert!(!has_succeeded, "{command:?}: {output}");
    errors
}

/// A folder and everything in it.
pub fn tree(path: &Path) -> Vec<PathBuf> {
    let mut found = vec![path.to_owned()];
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a folder") {
            found.extend(tree(&entry.expect("an entry").path()));
        }
    }
    found.sort();
    found
}

fn contents(folder: &Path) -> Vec<(PathBuf, Option<Vec<u8>>)> {
    let paths = tree(folder).into_iter();
    paths
        .map(|path| (path.clone(), fs::read(path).ok()))
        .collect()
}

async fn initialized(line: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    succeeds(&mut rejoin(folder.path(), line)).await;
    folder
}

/// Saves every file as Windows does: with a byte order mark and CRLF.
fn save_on_windows(folder: &Path, encode: fn(&str) -> Vec<u8>) {
    for file in tree(folder).iter().filter(|path| path.is_file()) {
        let text = fs::read_to_string(file)
            .expect("text")
            .replace('\n', "\r\n");
        fs::write(file, encode(&format!("\u{feff}{text}"))).expect("written");
    }
}

fn utf8(text: &str) -> Vec<u8> {
    text.as_bytes().to_vec()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Moves a node's folder elsewhere, and starts the node from another working folder.
fn start(home: &Path, node: &str) -> Child {
    let moved = format!("machine-of-{node}");
    fs::rename(home.join("cluster").join(node), home.join(&moved)).expect("moved");
    let mut serve = rejoin(home, &format!("serve --config {moved}/rejoin.toml"));
    serve
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("it starts")
}

#[tokio::test]
async fn folders_start_a_secure_cluster_that_a_node_saved_on_windows_joins() {
    // No other test listens on 127.0.41.x, so these ports stay free.
    let [client, peer, metrics] = [(); 3]
        .map(|()| TcpListener::bind("127.0.41.1:0").expect("a free port"))
        .map(|listener| listener.local_addr().expect("its address").port());
    let options =
        format!("--out cluster --client-port {client} --peer-port {peer} --metrics-port {metrics}");
    let folder = initialized(&format!(
        "cluster init n1=127.0.41.1 n2=127.0.41.2 --cluster shop {options}"
    ))
    .await;
    let home = folder.path();
    succeeds(&mut rejoin(
        home,
        &format!("cluster init n3=127.0.41.3 --join {options}"),
    ))
    .await;
    save_on_windows(&home.join("cluster/n2"), utf8);
    save_on_windows(&home.join("cluster/n3"), utf16);
    save_on_windows(&home.join("cluster/operator.token"), utf16);
    save_on_windows(&home.join("cluster/authority/client-ca.crt"), utf8);
    let nodes = ["n1", "n2", "n3"].map(|node| start(home, node));

    let members = |host: u8, options: &str| {
        let server = format!(
            "--server https://127.0.41.{host}:{client} --ca cluster/authority/client-ca.crt"
        );
        rejoin(home, &format!("cluster members --json {server}{options}"))
    };
    for host in 1..=3 {
        until("the node knows three members", async || {
            let (_, output, _) =
                run(&mut members(host, " --token-file cluster/operator.token")).await;
            let answer: Value = serde_json::from_str(&output).unwrap_or_default();
            let nodes = answer["nodes"].as_array().into_iter().flatten();
            nodes.filter(|node| node["role"] == "member").count() == 3
        })
        .await;
        let refusal = fails(&mut members(host, "")).await;
        assert!(refusal.contains("NO_CREDENTIAL"), "{refusal}");
    }
    assert!(home.join("machine-of-n1/data").is_dir());
    for mut node in nodes {
        node.kill().await.expect("it ends");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn folders_for_other_machines_are_private_and_pass_the_check() {
    let folder = initialized(&format!("{REMOTE} --data /var/lib/rejoin/data")).await;
    let cluster = folder.path().join("cluster");
    for path in tree(&cluster) {
        let mode = path.metadata().expect("it exists").permissions().mode();
        assert_eq!(mode & 0o077, 0, "{}", path.display());
    }
    let kept_off_nodes = [
        "operator.token",
        "authority/peer-ca.key",
        "authority/client-ca.key",
    ]
    .map(|file| Some(fs::read(cluster.join(file)).expect("it exists")));
    for (node, address) in [
        ("n1", "db1.example:7001"),
        ("n2", "10.0.0.2:7001"),
        ("n3", "[2001:db8::3]:7001"),
    ] {
        let check = format!("serve --check --json --config {node}/rejoin.toml");
        let (output, warnings) = succeeds(&mut rejoin(&cluster, &check)).await;
        let config: Value = serde_json::from_str(&output).expect("JSON");
        assert_eq!(warnings, "");
        assert_eq!(config["advertise_client"], address);
        assert_eq!(config["data"], "/var/lib/rejoin/data");
        assert!(config["metrics_tls"] == true && config["metrics_token_file"].is_string());
        for (path, bytes) in contents(&cluster.join(node)) {
            assert!(!kept_off_nodes.contains(&bytes), "{}", path.display());
        }
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn refused_command_names_the_mistake_and_changes_nothing() {
    let folder = initialized(REMOTE).await;
    let before = contents(folder.path());
    for (arguments, hint) in [
        ("n9=db9.example --out cluster", "exists already"),
        (
            "n4=db4.example n1=db9.example --out cluster --join",
            "exists already",
        ),
        (
            "n4=db4.example --out new --join",
            "an earlier `rejoin cluster init`",
        ),
        ("n1=a.example n1=b.example --out new", "given twice"),
        ("n1=a.example n2=localhost --out new", "loopback"),
        ("n1=a.example:7001 --out new", "--client-port"),
        ("a.example --out new", "n1=db1.example.org"),
        ("n1=0.0.0.0 --out new", "nobody can connect"),
        ("..=a.example --out new", "another name"),
        ("authority=a.example --out new", "another name"),
        (
            "n1=localhost n2=127.0.0.1 --peer-port 7002 --out new",
            "overlap",
        ),
        (
            "n1=localhost n2=localhost --data /data --out new",
            "one data folder",
        ),
    ] {
        let refusal = fails(&mut rejoin(
            folder.path(),
            &format!("cluster init {arguments}"),
        ))
        .await;
        assert!(refusal.contains(hint), "{arguments}: {refusal}");
    }
    assert!(contents(folder.path()) == before);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn second_of_two_concatenated_revocation_lists_is_not_skipped() {
    let folder = initialized(REMOTE).await;
    let cluster = folder.path().join("cluster");
    succeeds(&mut rejoin(
        &cluster,
        "cert revoke --node n1 --authority authority",
    ))
    .await;
    let read = |file: &str| fs::read_to_string(cluster.join(file)).expect("a list");
    let earlier = read("n2/tls/peer-ca.crl");
    let revoking = read("authority/peer-ca.crl");
    for joined in [
        format!("{earlier}\u{feff}{revoking}"),
        format!("{}{revoking}", earlier.trim_end()),
    ] {
        fs::write(cluster.join("n1/tls/peer-ca.crl"), joined).expect("written");
        let refusal = fails(&mut rejoin(
            &cluster,
            "serve --check --config n1/rejoin.toml",
        ))
        .await;
        assert!(refusal.contains("is revoked"), "{refusal}");
    }
}

#[tokio::test]
async fn only_a_node_with_its_own_machine_gets_an_automatic_cache() {
    let folder =
        initialized("cluster init n1=a.example n2=b.example n3=b.example --out cluster").await;
    for (node, size) in [("n1", "auto"), ("n2", "32MiB"), ("n3", "32MiB")] {
        let line = format!("--json serve --check --config cluster/{node}/rejoin.toml");
        let (printed, _) = succeeds(&mut rejoin(folder.path(), &line)).await;
        let effective: Value = serde_json::from_str(&printed).expect("JSON");
        assert_eq!(effective["cache_bytes"], size, "{node}");
    }
}
