//! The command line against real clusters: JSON for programs, exit statuses, `dev` and its demonstration.

use crate::harness::{Harness, Node, WAIT_MAX, getting, rejoin_binary, texts};
use rejoin_wire::proto::v1 as proto;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Output, Stdio};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// The exit statuses of docs/configuration.md.
pub mod exit {
    pub const OTHER: i32 = 1;
    pub const NOT_FOUND: i32 = 3;
    pub const SIBLINGS: i32 = 4;
    pub const UNKNOWN_OUTCOME: i32 = 5;
    pub const UNAVAILABLE: i32 = 6;
    pub const REFUSED: i32 = 7;
    pub const SKIPPED: i32 = 8;
}

/// `rejoin` against one node.
pub struct Shell {
    pub url: String,
}

impl Shell {
    pub async fn run(&self, arguments: &[&str], input: &str) -> Output {
        let mut child = Command::new(rejoin_binary())
            .args(arguments)
            .args(["--server", &self.url])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("it starts");
        let mut stdin = child.stdin.take().expect("its input");
        // A command that reads nothing may have ended already.
        let _ = stdin.write_all(input.as_bytes()).await;
        drop(stdin);
        // A push compiles and checks its plugin, which takes minutes when many tests share one core.
        let output = timeout(3 * WAIT_MAX, child.wait_with_output()).await;
        output.expect("it ends").expect("waited for")
    }

    /// The lines of a command that succeeds, each a JSON object.
    async fn lines(&self, arguments: &[&str]) -> Vec<Value> {
        let arguments = [arguments, &["--json"]].concat();
        let output = self.run(&arguments, "").await;
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {errors}");
        lines(&output)
    }

    /// The one line of a command that succeeds.
    pub async fn line(&self, arguments: &[&str]) -> Value {
        let mut lines = self.lines(arguments).await;
        assert_eq!(lines.len(), 1, "{arguments:?}: {lines:?}");
        lines.remove(0)
    }

    /// What a command that succeeds prints for people.
    pub async fn text(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments, "").await;
        assert!(output.status.success(), "{arguments:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// What a command that fails with this status says.
    pub async fn error(&self, status: i32, arguments: &[&str]) -> String {
        let output = self.run(arguments, "").await;
        assert_eq!(output.status.code(), Some(status), "{arguments:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// The `error` and `reason` of a command that fails with this status, as text and as JSON with the same message.
    async fn failure(&self, status: i32, line: &str) -> Value {
        let arguments: Vec<&str> = line.split(' ').collect();
        let text = self.error(status, &arguments).await;
        let arguments = [&arguments[..], &["--json"]].concat();
        let error = self.error(status, &arguments).await;
        let error: Value = serde_json::from_str(&error).expect("one line of JSON");
        let message = error["message"].as_str().expect("a message");
        assert_eq!(text, format!("rejoin: {message}\n"));
        json!([error["error"], error["reason"]])
    }
}

fn lines(output: &Output) -> Vec<Value> {
    let text = String::from_utf8_lossy(&output.stdout);
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
    text.lines().map(parse).collect()
}

/// A plugin of this repository.
fn plugin_file(name: &str) -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("plugins/bin");
    file.join(name).display().to_string()
}

async fn shell() -> (Harness, Shell) {
    let harness = Harness::of(3).await;
    let url = harness.cluster.url(1);
    (harness, Shell { url })
}

#[tokio::test]
async fn put_get_and_delete_speak_json_and_their_contexts_fit_each_other() {
    let (harness, shell) = shell().await;
    shell.line(&["bucket", "create", "notes"]).await;
    harness.all_agree().await;
    let first = shell
        .line(&["put", "notes", "key", "apple", "--meta", "by=anna"])
        .await;
    assert_eq!(
        (&first["siblings"], &first["replicas_answered"]),
        (&json!(1), &json!(2))
    );
    let context = first["context"].as_str().expect("hexadecimal");
    shell
        .line(&[
            "put",
            "notes",
            "key",
            "pear",
            "--context",
            context,
            "--w",
            "3",
        ])
        .await;
    shell
        .line(&[
            "put", "notes", "key", "plum", "--w", "3", "--ack", "buffered",
        ])
        .await;
    let found = shell
        .line(&["get", "notes", "key", "--siblings", "--r", "3"])
        .await;
    assert_eq!(found["found"], json!(true));
    assert_eq!(found["resolved"]["resolution"], json!("siblings"));
    assert_eq!(found["values"].as_array().map(Vec::len), Some(2));
    assert_eq!(found["siblings"].as_array().map(Vec::len), Some(2));
    shell
        .line(&["put", "notes", "key", "one", "--replace", "--w", "3"])
        .await;
    let found = shell.line(&["get", "notes", "key"]).await;
    assert_eq!(found["values"][0]["value"], json!("one"));
    let deleted = shell.line(&["delete", "notes", "key", "--w", "3"]).await;
    assert_eq!(deleted["siblings"], json!(0));
    let gone = shell.run(&["get", "notes", "key", "--json"], "").await;
    assert_eq!(gone.status.code(), Some(exit::NOT_FOUND));
    assert_eq!(lines(&gone)[0]["found"], json!(false));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn keys_are_listed_one_in_a_line_and_puts_can_be_conditional_and_temporary() {
    let (harness, shell) = shell().await;
    shell.line(&["bucket", "create", "notes"]).await;
    harness.all_agree().await;
    assert!(shell.lines(&["keys", "notes"]).await.is_empty());
    for key in ["anna", "arno", "bert"] {
        let stored = ["put", "notes", key, "v", "--w", "3", "--if-absent"];
        shell.line(&stored).await;
    }
    let refused = shell
        .error(exit::REFUSED, &["put", "notes", "anna", "w", "--if-absent"])
        .await;
    assert!(refused.contains("the key has a value already"), "{refused}");
    shell
        .line(&[
            "put",
            "notes",
            "arno",
            "w",
            "--replace",
            "--if-context",
            "--ttl",
            "1ms",
            "--w",
            "3",
        ])
        .await;
    crate::harness::until("it expires", async || {
        !shell
            .run(&["get", "notes", "arno"], "")
            .await
            .status
            .success()
    })
    .await;
    let listed = shell.lines(&["keys", "notes"]).await;
    let mut keys: Vec<&str> = listed
        .iter()
        .filter_map(|line| line["key"].as_str())
        .collect();
    keys.sort_unstable();
    assert_eq!(keys, ["anna", "bert"]);
    assert_eq!(
        shell.lines(&["keys", "notes", "--limit", "1"]).await.len(),
        1
    );
    let prefixed = shell.line(&["keys", "notes", "--prefix", "b"]).await;
    assert_eq!(prefixed["key"], json!("bert"));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_value_comes_from_standard_input_and_goes_to_standard_output_alone() {
    let (harness, shell) = shell().await;
    shell.line(&["bucket", "create", "notes"]).await;
    harness.all_agree().await;
    let stored = shell
        .run(&["put", "notes", "key", "-"], "from a pipe")
        .await;
    assert!(stored.status.success());
    let found = shell.run(&["get", "notes", "key"], "").await;
    assert_eq!(String::from_utf8_lossy(&found.stdout), "from a pipe");
    assert!(String::from_utf8_lossy(&found.stderr).contains("context: "));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn plugins_buckets_and_the_cluster_speak_json() {
    let (harness, shell) = shell().await;
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("plugins/bin/shopping-cart.wasm");
    let file = file.display().to_string();
    let pushed = shell.line(&["plugin", "push", &file]).await;
    assert_eq!(
        (&pushed["nodes_ready"], &pushed["roles"]),
        (&json!(3), &json!(["resolver"]))
    );
    let digest = pushed["digest"].as_str().expect("a digest");
    let create = [
        "bucket",
        "create",
        "carts",
        "--resolver",
        "shopping-cart",
        "--edits=false",
        "--w",
        "3",
    ];
    let created = shell.line(&create).await;
    assert_eq!(created["resolver"]["plugin"], json!(digest));
    assert_eq!(
        (&created["w"], &created["policy"]),
        (&json!(3), &json!("resolver"))
    );
    let short = &digest[..8];
    let changed = ["bucket", "set", "carts", "--ttl", "1m"];
    let changed = shell.line(&changed).await;
    let expected = json!({ "ttl_ms": { "old": 0, "new": 60000 } });
    assert_eq!(changed["changed"], expected, "nothing else has changed");
    let again = ["bucket", "set", "carts", "--resolver", short];
    let expected = json!({});
    assert_eq!(shell.line(&again).await["changed"], expected);
    let unbound = ["bucket", "set", "carts", "--unbind-resolver"];
    let unbound = shell.line(&unbound).await;
    assert_eq!(unbound["changed"]["resolver"]["new"], json!(null));
    assert_eq!(unbound["changed"]["policy"]["new"], json!("siblings"));
    let bound = [
        "bucket",
        "set",
        "carts",
        "--resolver",
        short,
        "--edits=false",
    ];
    assert_eq!(
        shell.line(&bound).await["changed"]["policy"]["new"],
        json!("resolver")
    );
    let described = shell.line(&["bucket", "describe", "carts"]).await;
    assert_eq!(
        (&described["w"], &described["ttl_ms"]),
        (&json!(3), &json!(60000))
    );
    assert_eq!(
        shell.line(&["bucket", "describe", "carts"]).await["n"],
        json!(3)
    );
    let reset = shell
        .line(&["bucket", "set", "carts", "--reset", "ttl"])
        .await;
    assert_eq!(
        reset["changed"],
        json!({ "ttl_ms": { "old": 60000, "new": 0 } })
    );
    assert_eq!(shell.lines(&["bucket", "list"]).await.len(), 1);
    let listed = shell.line(&["plugin", "list"]).await;
    assert_eq!(
        (&listed["is_ready"], &listed["buckets"]),
        (&json!(true), &json!(["carts"]))
    );
    check_cluster(&shell).await;
    assert_eq!(described["validator_level"], json!(null));
    let validator = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/plugins/bin/cart-validator.wasm"
    );
    shell.line(&["plugin", "push", validator]).await;
    shell
        .line(&["bucket", "set", "carts", "--validator", "cart-validator"])
        .await;
    let described = shell.line(&["bucket", "describe", "carts"]).await;
    assert_eq!(described["validator_level"], "views");
    harness.end().await;
}

async fn check_cluster(shell: &Shell) {
    shell
        .line(&["put", "carts", "anna", r#"{"items":{}}"#, "--w", "3"])
        .await;
    let status = shell.line(&["cluster", "status"]).await;
    assert_eq!(
        (&status["node"], &status["durable_available"]),
        (&json!("n2"), &json!(true))
    );
    assert_eq!(status["peers"].as_array().map(Vec::len), Some(2));
    let ring = shell.line(&["cluster", "ring"]).await;
    assert_eq!(ring["partitions"].as_array().map(Vec::len), Some(256));
    let preference = shell
        .line(&["cluster", "preference", "carts", "anna"])
        .await;
    assert_eq!(preference["nodes"].as_array().map(Vec::len), Some(3));
    let record = shell.line(&["cluster", "record", "carts", "anna"]).await;
    assert_eq!(record["siblings"].as_array().map(Vec::len), Some(1));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn what_fails_exits_with_its_status_and_says_what_to_do() {
    let (harness, shell) = shell().await;
    // Once another node knows the same, this one can say what there is not.
    let node = harness.node(1).await;
    node.create("notes", proto::Properties::default()).await;
    let missing = shell
        .error(exit::NOT_FOUND, &["get", "nowhere", "key"])
        .await;
    assert!(
        missing.contains("rejoin bucket create nowhere"),
        "{missing}"
    );
    let missing = shell
        .error(
            exit::NOT_FOUND,
            &["bucket", "create", "carts", "--resolver", "nobody"],
        )
        .await;
    assert!(missing.contains("rejoin plugin push"), "{missing}");
    let text = shell
        .error(exit::REFUSED, &["plugin", "push", file!()])
        .await;
    assert!(text.contains("P003") && text.contains("build it"), "{text}");
    let context = shell
        .error(
            exit::OTHER,
            &["put", "notes", "key", "value", "--context", "xyz"],
        )
        .await;
    assert!(context.contains("not hexadecimal"), "{context}");
    let nobody = Shell {
        url: "http://127.0.0.1:1".to_owned(),
    };
    let silence = nobody
        .error(exit::UNAVAILABLE, &["cluster", "status"])
        .await;
    assert!(
        silence.contains("no node answers at http://127.0.0.1:1"),
        "{silence}"
    );
    assert!(silence.contains("rejoin dev"), "{silence}");
    let misused = shell.run(&["put", "notes"], "").await;
    assert_eq!(misused.status.code(), Some(2));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_script_tells_failures_apart_by_their_exit_status_and_their_json() {
    let (harness, shell) = shell().await;
    shell.line(&["bucket", "create", "notes"]).await;
    harness.all_agree().await;
    for value in ["apple", "pear"] {
        shell
            .line(&["put", "notes", "key", value, "--w", "3"])
            .await;
    }
    shell
        .error(exit::SIBLINGS, &["get", "notes", "key", "--raw"])
        .await;
    let failure = shell.failure(exit::NOT_FOUND, "get notes none").await;
    assert_eq!(failure, json!(["not-found", null]));
    for line in ["get nowhere key", "watch nowhere"] {
        let failure = shell.failure(exit::NOT_FOUND, line).await;
        assert_eq!(failure, json!(["not-found", "NO_SUCH_BUCKET"]));
    }
    let failure = shell.failure(exit::REFUSED, "bucket create notes").await;
    assert_eq!(failure, json!(["refused", "BUCKET_EXISTS"]));
    let failure = shell.failure(exit::OTHER, "token check /nowhere").await;
    assert_eq!(failure, json!(["other", null]));

    // With one replica silent, the others store a put and cannot confirm it.
    harness.pause(2).await;
    let put = ["put", "notes", "key", "plum", "--w", "3", "--json"];
    let put = [&put[..], &["--timeout", "1s"]].concat();
    let error = shell.error(exit::UNKNOWN_OUTCOME, &put).await;
    assert!(
        error.starts_with(r#"{"error":"unknown-outcome","#),
        "{error}"
    );
    let get = ["get", "notes", "key", "--r", "3", "--timeout", "1s"];
    shell.error(exit::UNAVAILABLE, &get).await;
    harness.cluster.resume(2);

    let nobody = Shell {
        url: "http://127.0.0.1:1".to_owned(),
    };
    let failure = nobody.failure(exit::UNAVAILABLE, "put notes key fig").await;
    assert_eq!(failure, json!(["unavailable", null]));
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_demonstration_ends_well_and_shows_the_merged_cart() {
    let demo = Command::new(rejoin_binary())
        .args(["dev", "--demo"])
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_MAX, demo)
        .await
        .expect("it ends")
        .expect("it starts");
    let told = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{told}\n{errors}");
    assert!(
        told.contains(r#"n2  get anna  ->  {"items":{"eggs":12,"jam":1}}"#),
        "{told}"
    );
    assert!(
        told.contains(r#"all three nodes show {"items":{"eggs":12,"tea":1,"jam":1}}"#),
        "{told}"
    );
    assert!(told.contains("n2  get post-1  ->  7"), "{told}");
    assert!(told.contains("Demo finished."), "{told}");
}

/// `rejoin dev` in a process group of its own, as a terminal would start it.
struct Dev {
    child: Child,
    url: String,
}

impl Dev {
    async fn start(folder: &Path) -> Self {
        Self::start_with(folder, &["--nodes", "3"]).await
    }

    async fn start_with(folder: &Path, arguments: &[&str]) -> Self {
        let mut child = Command::new(rejoin_binary())
            .args(["dev", "--port", "0", "--json", "--data"])
            .arg(folder)
            .args(arguments)
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .process_group(0)
            .spawn()
            .expect("it starts");
        let mut lines = BufReader::new(child.stdout.take().expect("its output")).lines();
        let line = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
        let line = line.expect("its output").expect("a line");
        let started: Value = serde_json::from_str(&line).expect("JSON");
        let count = arguments.iter().skip_while(|it| **it != "--nodes").nth(1);
        let count: usize = count.map_or(3, |count| count.parse().expect("a number"));
        assert_eq!(
            started["nodes"][count - 1],
            format!("n{count}"),
            "{started}"
        );
        let url = started["urls"][0].as_str().expect("a URL").to_owned();
        Self { child, url }
    }

    /// What Ctrl-C does: the whole group is told, and the nodes are in groups of their own.
    async fn interrupt(mut self) {
        let group = self.child.id().and_then(|id| Pid::from_raw(id as i32));
        kill_process_group(group.expect("it runs"), Signal::INT).expect("it runs");
        let status = timeout(WAIT_MAX, self.child.wait()).await.expect("it ends");
        let status = status.expect("waited for");
        assert!(status.success(), "{status}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn dev_ends_well_on_ctrl_c_and_takes_its_folder_up_again() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let dev = Dev::start(folder.path()).await;
    let node = Node::at(&dev.url).await;
    node.reaches(2).await;
    node.create("notes", proto::Properties::default()).await;
    node.put("notes", "key", "kept").await;
    dev.interrupt().await;
    let dev = Dev::start(folder.path()).await;
    let node = Node::at(&dev.url).await;
    node.reaches(2).await;
    let found = node
        .try_get(getting("notes", "key"))
        .await
        .expect("the get");
    assert_eq!(texts(&found), ["kept"]);
    dev.interrupt().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn dev_with_faults_cuts_and_heals_links_and_outlives_its_input() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut child = Command::new(rejoin_binary())
        .args(["dev", "--faults", "--json", "--data"])
        .arg(folder.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .process_group(0)
        .spawn()
        .expect("it starts");
    let mut input = child.stdin.take().expect("its input");
    let mut lines = BufReader::new(child.stdout.take().expect("its output")).lines();
    let mut answer_to = async |command: &str| -> Value {
        input.write_all(command.as_bytes()).await.expect("it reads");
        let line = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
        serde_json::from_str(&line.expect("its output").expect("a line")).expect("JSON")
    };
    let started = answer_to("").await;
    let url = started["urls"][2].as_str().expect("a URL").to_owned();
    let third = Node::at(&url).await;
    third.reaches(2).await;

    let refusal = json!({"error": "no such node; the nodes are n1, n2, n3"});
    assert_eq!(answer_to("isolate n4\n").await, refusal);
    assert!(answer_to("heal n3\n").await["error"].is_string());
    assert!(answer_to("isolate n3\r\n").await["done"].is_string());
    third.reaches(0).await;
    assert!(answer_to("heal\n").await["done"].is_string());
    drop(input);
    third.reaches(2).await;
    Dev { child, url }.interrupt().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn dev_in_the_folder_of_a_running_cluster_touches_nothing_of_it() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let dev = Dev::start(folder.path()).await;
    let files = || {
        let entries = std::fs::read_dir(folder.path()).expect("the folder");
        let files = entries.map(|entry| entry.expect("an entry").path());
        let files = files.filter(|path| path.extension().is_some_and(|end| end == "toml"));
        let files = files.map(|path| (path.clone(), std::fs::read(path).expect("a file")));
        files.collect::<BTreeMap<_, _>>()
    };
    let before = files();
    assert_eq!(before.len(), 3);
    let second = Command::new(rejoin_binary())
        .args(["dev", "--port", "0", "--nodes", "1", "--data"])
        .arg(folder.path())
        .kill_on_drop(true)
        .output();
    let second = timeout(WAIT_MAX, second).await.expect("it ends");
    let second = second.expect("it starts");
    assert_eq!(second.status.code(), Some(1));
    let said = String::from_utf8_lossy(&second.stderr);
    assert!(said.contains("a cluster runs in"), "{said}");
    assert_eq!(files(), before);
    Node::at(&dev.url).await.reaches(2).await;
    dev.interrupt().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn nodes_that_dev_starts_beside_those_of_before_join_their_cluster() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    Dev::start(folder.path()).await.interrupt().await;
    let dev = Dev::start_with(folder.path(), &["--nodes", "4"]).await;
    let node = Node::at(&dev.url).await;
    node.settles_with(4).await;
    let log = node.members().await.log;
    let log: Vec<&str> = log.iter().map(|entry| entry.what.as_str()).collect();
    assert_eq!(log, ["join n4"]);
    dev.interrupt().await;
}

#[tokio::test]
async fn a_single_dev_node_lowers_only_the_quorums_that_nobody_named() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let dev = Dev::start_with(folder.path(), &["--nodes", "1"]).await;
    let shell = Shell {
        url: dev.url.clone(),
    };
    for (arguments, expected) in [
        (&["notes"][..], "n=3 r=1 w=1"),
        (&["named", "--w", "2"], "n=3 r=1 w=2"),
        (&["strict", "--pr", "2", "--pw", "2"], "n=3 r=2 w=2"),
    ] {
        let made = shell
            .text(&[&["bucket", "create"], arguments].concat())
            .await;
        assert!(
            made.contains(expected) && made.contains("durable"),
            "{made}"
        );
    }
    shell.text(&["put", "notes", "key", "kept"]).await;
    assert_eq!(shell.text(&["get", "notes", "key"]).await, "kept");
    shell
        .text(&["bucket", "create", "likes", "--type", "counter"])
        .await;
    let counted = shell
        .run(&["import", "likes"], r#"{"key":"k","value":3}"#)
        .await;
    assert!(counted.status.success(), "{counted:?}");
    dev.interrupt().await;

    let dev = Dev::start_with(folder.path(), &["--nodes", "2"]).await;
    let shell = Shell {
        url: dev.url.clone(),
    };
    let made = shell.text(&["bucket", "create", "later"]).await;
    assert!(made.contains("r=2 w=2"), "{made}");
    dev.interrupt().await;
}

#[tokio::test]
#[ignore = "long"]
async fn every_command_that_dev_prints_works_in_any_folder_and_with_one_node() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let elsewhere = tempfile::tempdir().expect("a temporary folder");
    let mut dev = Command::new(rejoin_binary())
        .args(["dev", "--port", "0", "--nodes", "1", "--data", "a cluster"])
        .current_dir(folder.path())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(dev.stdout.take().expect("its output")).lines();
    let mut commands = Vec::new();
    loop {
        let line = timeout(WAIT_MAX, lines.next_line()).await.expect("in time");
        let line = line.expect("its output").expect("it goes on");
        if line.starts_with("Ctrl-C") {
            break;
        }
        commands.extend(line.strip_prefix("  ").map(str::to_owned));
    }
    assert!(commands.len() > 5, "{commands:?}");
    for command in commands {
        let typed = Command::new("sh")
            .args(["-c", &command])
            .current_dir(elsewhere.path())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let typed = timeout(WAIT_MAX, typed).await.expect("it ends");
        let typed = typed.expect("it starts");
        let said = String::from_utf8_lossy(&typed.stderr);
        assert!(typed.status.success(), "{command}: {said}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn guests_are_limited_measured_quoted_and_tried_out_from_the_command_line() {
    let (harness, shell) = shell().await;
    let plugins = ["shopping-cart.wasm", "cart-validator.wasm"].map(plugin_file);
    for file in &plugins {
        shell.line(&["plugin", "push", file]).await;
    }
    let limits = [
        "--resolver-limit",
        "wall=500ms",
        "--resolver-limit",
        "memory_bytes=4MiB",
    ];
    let create = [
        "bucket",
        "create",
        "carts",
        "--resolver",
        "shopping-cart",
        "--edits=false",
    ];
    let shown = ["--merge-on-put", "false"];
    let made = shell.line(&[&create[..], &shown, &limits].concat()).await;
    assert_eq!(made["resolver_limits"]["wall_ms"], 500);
    assert_eq!(made["resolver_limits"]["memory_bytes"], 4_194_304);
    assert_eq!(
        (&made["validator_limits"], &made["validator_warns"]),
        (&Value::Null, &json!(false))
    );
    let beyond = [
        "bucket",
        "create",
        "other",
        "--resolver",
        "shopping-cart",
        "--edits=false",
    ];
    let refused = shell
        .error(
            exit::REFUSED,
            &[&beyond[..], &["--resolver-limit", "wall=9s"]].concat(),
        )
        .await;
    assert!(
        refused.contains("wall_ms = 9000; give 20 to 2000"),
        "{refused}"
    );
    for cart in [r#"{"items":{"milk":1}}"#, r#"{"items":{"milk":1000}}"#] {
        shell.line(&["put", "carts", "anna", cart]).await;
    }
    assert_eq!(
        shell.lines(&["bucket", "conflicts", "carts"]).await,
        [json!({"key": "anna"})]
    );
    shell.line(&["get", "carts", "anna"]).await;
    let stats = shell.line(&["plugin", "stats", "carts"]).await;
    assert_eq!(
        (&stats["calls"], &stats["breaker"]),
        (&json!(1), &json!("closed"))
    );
    assert_eq!(stats["outcomes"], json!({"merged": 1}));
    assert!(
        shell
            .lines(&["plugin", "logs", "shopping-cart"])
            .await
            .is_empty()
    );
    let tried = ["bucket", "validate", "carts", "--plugin", "cart-validator"];
    let tried = shell.line(&tried).await;
    assert_eq!(
        (&tried["keys_judged"], &tried["keys_refused"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(tried["findings"][0]["code"], "maximum");
    harness.end().await;
}
