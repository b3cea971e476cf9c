//! `rejoin deploy` and `rejoin dev --deploy`, on real nodes.

use crate::harness::{
    Harness, Node, getting, plugin_bytes, putting, rejoin_binary, texts, until_slowly,
};
use crate::security::access::callers::{Kind, SecuredNode};
use rejoin_cli::arguments::Arguments;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

pub const REFUSED: i32 = 7;
pub const FINDINGS: i32 = 9;
pub const DIFFERS: i32 = 10;
const PATIENT: &str = "resolver-limit.wall = '2s'\nvalidator-limit.wall = '2s'";
const LARGEST: &str = r#"export const examples = [{ qty: 1 }, { qty: 2 }];
export const merge = (a, b) => ({ qty: Math.max(a.qty, b.qty) });
export function validate(next) { if (next.qty > 100) throw new Error("at most 100"); }
"#;

/// A folder with `buckets.toml` and its rules, and the node to which it is deployed.
pub struct Project {
    folder: tempfile::TempDir,
    pub url: String,
    pub token: Option<String>,
}

pub struct Ran {
    status: i32,
    pub output: String,
    pub errors: String,
}

impl Project {
    pub fn new(url: String) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        Self {
            folder,
            url,
            token: None,
        }
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.folder.path().join(file)
    }

    pub fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(file), content).expect("a writable folder");
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(rejoin_binary());
        command
            .args(["--timeout", "10s", "--server", &self.url])
            .args(line.split_whitespace())
            .envs(self.token.iter().map(|token| ("REJOIN_TOKEN", token)))
            .current_dir(self.folder.path())
            .kill_on_drop(true);
        command
    }

    pub async fn run(&self, status: i32, line: &str) -> Ran {
        let output = self.command(line).output().await.expect("it runs");
        let ran = Ran {
            status: output.status.code().expect("it exits"),
            output: String::from_utf8_lossy(&output.stdout).into_owned(),
            errors: String::from_utf8_lossy(&output.stderr).into_owned(),
        };
        assert_eq!(ran.status, status, "{line}\n{}{}", ran.output, ran.errors);
        ran
    }

    pub async fn deploy(&self, status: i32, file: &str, options: &str) -> Ran {
        self.write("buckets.toml", file);
        self.run(status, &format!("deploy buckets.toml {options}"))
            .await
    }
}

fn smallest() -> String {
    LARGEST.replace("max", "min").replace("100", "10")
}

async fn put(node: &Node, bucket: &str, key: &str, value: &str) {
    node.try_put(putting(bucket, key, value))
        .await
        .expect("the put");
}

async fn versions(node: &Node) -> BTreeSet<String> {
    let plugins = node.plugins().await.into_iter().filter_map(|it| it.plugin);
    let uploaded = plugins.filter(|it| !it.version.ends_with("+shipped"));
    uploaded
        .map(|it| format!("{}@{}", it.name, it.version))
        .collect()
}

#[tokio::test]
async fn a_new_rule_says_if_the_earlier_ones_choices_between_edits_stay() {
    let harness = Harness::of(1).await;
    let project = Project::new(harness.cluster.url(0));
    let rule = |name: &str| {
        format!("import {{ each, {name} }} from 'rejoin';\nexport const merge = each({name});")
    };
    project.write(
        "any.js",
        "export const validates = 'stored';\nexport function validate() {}",
    );
    project.write("min.js", rule("min"));
    project.write("max.js", rule("max"));
    for file in ["any.js", "min.js", "max.js"] {
        project.run(0, &format!("plugin push {file}")).await;
    }
    for (bucket, validator) in [("open", ""), ("guarded", "--validator any")] {
        let options = format!("--n 1 --r 1 --w 1 --edits --resolver min {validator}");
        project
            .run(0, &format!("bucket create {bucket} {options}"))
            .await;
        let activation = format!("plugin activate {bucket} max");
        for line in [
            activation,
            format!("plugin rollback {bucket} --role resolver"),
        ] {
            let said = project.run(0, &line).await.errors;
            assert_eq!(
                said.contains("rejoin explain"),
                bucket == "guarded",
                "{line}: {said}"
            );
        }
    }
    harness.end().await;
}

#[tokio::test]
async fn a_changed_rule_stops_at_its_findings_and_a_revert_returns_to_its_version() {
    let mut harness = Harness::of(3).await;
    harness.all_agree().await;
    let (project, node) = (Project::new(harness.cluster.url(0)), harness.node(0).await);
    let file = format!("[orders]\nrules = 'orders.js'\n{PATIENT}\n[likes]\ntype = 'counter'\n");
    project.write("orders.js", LARGEST);
    project.deploy(DIFFERS, &file, "--check").await;
    assert_eq!(versions(&node).await, BTreeSet::new());
    project.deploy(0, &file, "").await;
    let first = node.properties("orders").await;
    put(&node, "orders", "17", r#"{"qty":1}"#).await;
    put(&node, "orders", "17", r#"{"qty":50}"#).await;

    project.write("orders.js", smallest());
    let stopped = project.deploy(FINDINGS, &file, "").await;
    let lines = Vec::from_iter(stopped.output.lines());
    assert_eq!(lines[0], "~ orders  orders@1.0.0 -> orders.js");
    assert_eq!(
        lines[1..],
        [
            "    1 of 1 sampled keys would be refused: 17: at most 10 (orders.js:3)",
            r#"    1 of 1 retained merges would differ: 17: {"qty":50} -> {"qty":1}"#,
            "    tried 1 key, the whole bucket"
        ]
    );
    assert_eq!(versions(&node).await.len(), 1);
    let accepted = project.deploy(0, &file, "--accept --json").await;
    let report: Value = serde_json::from_str(&accepted.output).expect("JSON");
    let outcomes = [0, 1].map(|at| {
        json!([
            report["buckets"][at]["action"],
            report["buckets"][at]["is_applied"]
        ])
    });
    assert_eq!(outcomes, [json!(["change", true]), json!(["keep", false])]);
    let refused = node.try_put(putting("orders", "18", r#"{"qty":11}"#)).await;
    assert!(
        refused
            .expect_err("too many")
            .message()
            .contains("at most 10")
    );

    // As git checks it out on Windows.
    project.write(
        "orders.js",
        format!("\u{feff}{}", LARGEST.replace('\n', "\r\n")),
    );
    project.deploy(0, &file, "").await;
    assert_eq!(node.properties("orders").await, first);
    assert_eq!(
        Vec::from_iter(versions(&node).await),
        ["orders@1.0.0", "orders@2.0.0"]
    );

    harness.all_agree().await;
    harness.kill(2).await;
    let catalog = node.status().await.metadata_hash;
    assert_eq!(
        project.deploy(0, &file, "").await.output,
        "nothing to change\n"
    );
    assert_eq!(node.status().await.metadata_hash, catalog);
    project.run(0, "plugin activate orders orders@1.0.0").await;
    project.write("orders.js", smallest());
    for file in [
        file.clone(),
        file.replace("[likes]", "retain = '2d'\n[likes]"),
    ] {
        let blocked = project.deploy(REFUSED, &file, "--accept").await.errors;
        assert!(blocked.contains("--without n3"), "{blocked}");
    }
    project.deploy(0, &file, "--accept --without n3").await;
    harness.end().await;
}

/// Buckets that between them have every option, each with the value that it has in the file and on the command line.
const EVERY_OPTION: [&[(&str, &str, &str)]; 4] = [
    &[
        ("type", "'counter'", "counter"),
        ("exact", "true", ""),
        ("collection-separator", "'7'", "7"),
        ("request-ids", "'shared'", "shared"),
        ("ttl", "'36h'", "36h"),
        ("keep-expiry", "true", "true"),
        ("replicas-per-zone", "1", "1"),
        ("quorum", "'local'", "local"),
        ("write-zones", "2", "2"),
    ],
    &[
        ("resolver", "'json-merge'", "json-merge"),
        ("edits", "false", "false"),
        ("allow-unlawful", "true", ""),
        ("resolver-params", "'merge.json'", "merge.json"),
        ("resolver-fuel", "60_000_000", "60000000"),
        ("resolver-limit", "{ wall = '2s' }", "wall=2s"),
        ("validator", "'json-schema'", "json-schema"),
        ("validator-params", "{ type = 'object' }", "schema.json"),
        ("validator-fuel", "70_000_000", "70000000"),
        ("validator-limit", "['log_lines=3']", "log_lines=3"),
        ("validator-warns", "true", ""),
        ("merge-on-put", "false", "false"),
        ("ancestors", "2", "2"),
        ("retain", "'2d'", "2d"),
        ("retain-merges", "9", "9"),
        ("retain-bytes", "5000001", "5000001"),
    ],
    &[
        ("n", "2", "2"),
        ("r", "1", "1"),
        ("w", "2", "2"),
        ("pr", "1", "1"),
        ("pw", "2", "2"),
        ("dw", "1", "1"),
        ("ack", "'buffered'", "buffered"),
        ("write-tokens", "false", "false"),
        ("keep-request-ids", "'7d'", "7d"),
        ("last-write-wins", "true", ""),
        ("value-bytes-max", "'64KiB'", "64KiB"),
        ("value-bytes-warn", "1000", "1000"),
        ("changes", "'1h'", "1h"),
        ("changes-bytes", "'2MiB'", "2MiB"),
    ],
    &[("edits", "true", ""), ("last-write-wins", "true", "")],
];

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_file_with_every_option_gives_the_buckets_that_the_commands_give() {
    let definition = Arguments::definition();
    let create = definition
        .find_subcommand("bucket")
        .and_then(|it| it.find_subcommand("create"));
    let options = create.expect("the command").get_arguments();
    let options = options.filter(|it| !it.is_global_set() && !it.is_hide_set());
    let options = BTreeSet::from_iter(
        options
            .filter_map(|it| it.get_long())
            .filter(|it| *it != "help"),
    );
    assert_eq!(
        options,
        EVERY_OPTION.concat().iter().map(|it| it.0).collect()
    );

    let harness = Harness::in_zones(3, 3, 0, &[]).await;
    let (project, node) = (Project::new(harness.cluster.url(0)), harness.node(0).await);
    project.write("merge.json", "{}\n");
    project.write("schema.json", r#"{"type":"object"}"#);
    let (mut full, mut bare) = (String::new(), String::new());
    for (number, options) in EVERY_OPTION.iter().enumerate() {
        let mut line = format!("bucket create command{number}");
        let (mut all, mut fixed) = (String::new(), String::new());
        for (name, in_file, in_line) in *options {
            let equals = if in_line.is_empty() { "" } else { "=" };
            line += &format!(" --{name}{equals}{in_line}");
            all += &format!("{name} = {in_file}\n");
            if [
                "type",
                "exact",
                "edits",
                "collection-separator",
                "request-ids",
            ]
            .contains(name)
            {
                fixed += &format!("{name} = {in_file}\n");
            }
        }
        project.run(0, &line).await;
        full += &format!("['new.{number}']\n{all}[changed{number}]\n{all}");
        bare += &format!("[changed{number}]\n{fixed}");
    }
    project.deploy(0, &bare, "").await;
    let mut defaults = Vec::new();
    for number in 0..EVERY_OPTION.len() {
        defaults.push(node.properties(&format!("changed{number}")).await);
    }
    project.deploy(0, &full, "--accept").await;
    for number in 0..EVERY_OPTION.len() {
        let by_command = node.properties(&format!("command{number}")).await;
        for bucket in [format!("new.{number}"), format!("changed{number}")] {
            assert_eq!(node.properties(&bucket).await, by_command, "{bucket}");
        }
    }
    let unlisted = project.deploy(0, &full, "--check").await.output;
    assert!(
        unlisted.contains("? command3  is not in the file"),
        "{unlisted}"
    );
    let printed = project.run(0, "deploy --print").await.output;
    assert_eq!(
        project.deploy(0, &printed, "--check").await.output,
        "nothing to change\n"
    );

    project.deploy(0, &bare, "--accept").await;
    for (number, default) in defaults.iter().enumerate() {
        assert_eq!(&node.properties(&format!("changed{number}")).await, default);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_mistake_or_a_risk_in_one_bucket_changes_none() {
    let harness = Harness::of(3).await;
    harness.all_agree().await;
    let (project, node) = (Project::new(harness.cluster.url(0)), harness.node(0).await);
    let base = "[a]\nvalidator = 'cart-validator'\nresolver = 'max'\nttl = '1d'\nchanges = '1h'\nancestors = 2\n";
    project.deploy(0, base, "").await;
    project.write("broken.js", "export const merge = (");
    project.write(
        "latest.js",
        "import { record, latest } from 'rejoin'; export const merge = record({ a: latest });",
    );
    project.write(
        "first.js",
        "export const examples = [1, 2]; export const merge = (a, b) => a + b;",
    );
    harness.all_agree().await;
    let catalog = node.status().await.metadata_hash;
    for (status, from, to, told) in [
        (
            REFUSED,
            "ttl",
            "tll",
            "buckets.toml:2: [a]: there is no property `tll`; did you mean `ttl`?",
        ),
        (
            REFUSED,
            "ttl",
            "write_tokens",
            "did you mean `write-tokens`?",
        ),
        (REFUSED, "'1d'", "1.5", "`ttl` takes a string"),
        (REFUSED, "'1d'", "'soon'", "invalid value 'soon' for 'ttl"),
        (
            REFUSED,
            "'1d'",
            "'1d'\nttl = '2d'",
            "buckets.toml:6: duplicate key",
        ),
        (REFUSED, "[a]", "[a.shop]", "needs quotes"),
        (REFUSED, "[a]", "[a]\nw = 4", "w is 4"),
        (REFUSED, "[a]", "[a]\nn = 4", "the cluster has 3 nodes"),
        (
            REFUSED,
            "[a]",
            "[a]\nrequest-ids = 'shared'",
            "`request-ids` is fixed",
        ),
        (
            REFUSED,
            "resolver = 'max'",
            "type = 'max'",
            "`type` is fixed",
        ),
        (REFUSED, "ancestors = 2", "edits = true", "`edits` is fixed"),
        (REFUSED, "'max'", "'json-schema'", "exports no resolver"),
        (
            REFUSED,
            "'cart-validator'",
            "'json-schema'\nvalidator-params = { type = 7 }",
            "were not accepted",
        ),
        (REFUSED, "'max'", "'broken.js'", "broken.js cannot be used"),
        (REFUSED, "'max'", "'latest.js'", "--edits"),
        (REFUSED, "'max'", "'maximum'", "there is no plugin"),
        (
            REFUSED,
            "'max'",
            "'missing.js'",
            "missing.js cannot be used",
        ),
        (
            REFUSED,
            "[a]",
            "[b]\ntype = 'max'\nmerge-on-put = false\n[a]",
            "always merges",
        ),
        (
            FINDINGS,
            "[a]",
            "[a]\nack = 'buffered'",
            "before they are on disk",
        ),
        (FINDINGS, "[a]", "[a]\nvalue-bytes-max = 99", "size limit"),
        (REFUSED, "'max'", "'first.js'", "`allow-unlawful = true`"),
        (REFUSED, "'max'", "'json-merge'", "`edits = false`"),
        (
            FINDINGS,
            "'max'",
            "'first.js'\nallow-unlawful = true",
            "fails the law check",
        ),
        (
            FINDINGS,
            "validator = 'cart-validator'",
            "",
            "without its validator",
        ),
        (FINDINGS, "[a]", "[a]\nvalidator-warns = true", "only warn"),
        (FINDINGS, "resolver = 'max'", "", "without its resolver"),
        (
            FINDINGS,
            "resolver = 'max'",
            "last-write-wins = true",
            "all but the last",
        ),
        (FINDINGS, "[a]", "[a]\nn = 2", "fewer replicas"),
        (FINDINGS, "[a]", "[a]\nretain = '1h'", "merge log"),
        (FINDINGS, "'1d'", "'1h'", "expire sooner"),
        (FINDINGS, "changes = '1h'", "", "less history"),
        (FINDINGS, "ancestors = 2", "", "fewer ancestors"),
    ] {
        let ran = project
            .deploy(status, &format!("[new]\n{}", base.replace(from, to)), "")
            .await;
        let said = ran.output + &ran.errors;
        assert!(said.contains(told), "{to}: {said}");
    }
    assert_eq!(node.status().await.metadata_hash, catalog);

    let unlawful = base
        .replace("'max'", "'first.js'")
        .replace("ttl = '1d'", "allow-unlawful = true");
    project.deploy(0, &unlawful, "--accept").await;
    project.deploy(0, &unlawful, "--check").await;
    project.deploy(0, base, "--accept").await;
    assert!(
        node.properties("a")
            .await
            .expect("the bucket")
            .merge_on_put()
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_new_rule_is_tried_on_the_open_conflicts_of_documents() {
    let harness = Harness::of(1).await;
    let (project, node) = (Project::new(harness.cluster.url(0)), harness.node(0).await);
    let rule =
        "import { record, max, min } from 'rejoin'; export const merge = record({ qty: max });";
    let file = "[carts]\nn = 1\nedits = true\nrules = 'cart.js'\nresolver-limit.wall = '2s'";
    project.write("cart.js", rule);
    project.deploy(0, file, "").await;
    for value in [r#"{"qty":1,"a":1}"#, r#"{"qty":5,"b":2}"#] {
        let save = format!(r#"apply carts k {{"to":{value}}}"#);
        harness.run(0, &save).await.expect("the save");
    }
    let shown = texts(&node.try_get(getting("carts", "k")).await.expect("the cart")).concat();
    project.write("cart.js", format!("// The larger one wins.\n{rule}"));
    project.deploy(0, file, "").await;
    project.write("cart.js", rule.replace("qty: max", "qty: min"));
    let stopped = project.deploy(FINDINGS, file, "").await.output;
    let finding = format!(
        "1 of 1 sampled keys would show another value: k: {shown} -> {}",
        shown.replace('5', "1")
    );
    assert!(stopped.contains(&finding), "{finding}\n{stopped}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn first_rules_are_tried_on_stored_keys_as_their_owners_would_write_them() {
    let harness = Harness::of(1).await;
    let (project, node) = (Project::new(harness.cluster.url(0)), harness.node(0).await);
    project.write(
        "own.js",
        r#"export const validates = "stored";
export function validate(next, { action, caller }) {
  if (action === "put" && next.owner !== caller) throw new Error("not yours");
  if (action === "put" && next.qty > 10) throw new Error("at most 10");
}"#,
    );
    let file = "[a]\nn = 1\n[b]\nn = 1\n";
    project.deploy(0, file, "").await;
    put(&node, "a", "k", "1").await;
    put(&node, "a", "k", "2").await;
    put(&node, "b", "fine", r#"{"owner":"ann","qty":1}"#).await;
    put(&node, "b", "large", r#"{"owner":"ann","qty":50}"#).await;
    let file = format!("{file}rules = 'own.js'\nvalidator-limit.wall = '2s'\n");
    project
        .deploy(0, &format!("{file}validator-warns = true"), "")
        .await;
    let file = file.replace("[a]", "[a]\nrules = 'max'");
    let found = project.deploy(FINDINGS, &file, "").await.output;
    for finding in [
        "1 of 1 sampled keys have siblings that would be merged: k: ",
        "1 of 2 sampled keys would be refused: large: at most 10",
    ] {
        assert!(found.contains(finding), "{found}");
    }
    project.deploy(DIFFERS, &file, "--check").await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_deploy_that_is_killed_after_each_change_finishes() {
    let harness = Harness::of(1).await;
    let (project, node) = (Project::new(harness.cluster.url(0)), harness.node(0).await);
    project.write("orders.js", LARGEST);
    project.write("tags.wasm", plugin_bytes("grow-only-set.wasm"));
    let old = "[a]\nn = 1\nrules = 'orders.js'\n[b]\nn = 1\nrules = 'orders.js'\n";
    let new =
        format!("{old}ttl = '1d'\n[c]\nn = 1\ntype = 'set'\n[d]\nn = 1\nrules = 'tags.wasm'\n");
    let mut kills = 0;
    for file in [old, &new] {
        project.write("buckets.toml", file);
        loop {
            let before = node.status().await.metadata_hash;
            let mut deploy = project.command("deploy buckets.toml --accept");
            let mut deploy = deploy.stdout(Stdio::null()).spawn().expect("it starts");
            let changed = async { while node.status().await.metadata_hash == before {} };
            tokio::select! {
                status = deploy.wait() => break assert!(status.expect("it ends").success()),
                () = changed => deploy.kill().await.expect("it is killed"),
            }
            kills += 1;
            assert!(kills < 40, "it makes no progress");
        }
        project.deploy(0, file, "--check").await;
        project.write("orders.js", smallest());
    }
    assert!(kills >= 4, "{kills}");
    let scripts = versions(&node)
        .await
        .into_iter()
        .filter(|it| it.starts_with("orders"));
    assert_eq!(Vec::from_iter(scripts), ["orders@1.0.0", "orders@2.0.0"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn any_role_suffices_for_an_unchanged_file_and_that_of_an_author_for_a_new_rule() {
    let secured = SecuredNode::open(&[]).await;
    let mut project = Project::new(secured.url());
    let file = "[mine]\nn = 1\nrules = 'orders.js'\n";
    project.write("orders.js", LARGEST);
    for kind in [Kind::Admin, Kind::Reader, Kind::Writer, Kind::Author] {
        project.token = Some(secured.token(kind));
        let is_unchanged = project.deploy(0, file, "").await.output == "nothing to change\n";
        assert_eq!(is_unchanged, kind != Kind::Admin, "{kind:?}");
    }
    project.write("orders.js", smallest());
    let admin = secured.node(Kind::Admin).await;
    put(&admin, "mine", "secret", r#"{"qty":50}"#).await;
    project.token = Some(secured.token(Kind::Reader));
    project.deploy(DIFFERS, file, "--check").await;
    project.deploy(REFUSED, file, "--dry-run").await;
    project.token = Some(secured.token(Kind::Author));
    let found = project.deploy(FINDINGS, file, "").await.output;
    assert!(
        found.contains("1 of 1 sampled keys would be refused\n"),
        "{found}"
    );
    project.deploy(0, file, "--accept").await;
    project.deploy(0, file, "--check").await;
    let file = format!("{file}retain = '2d'");
    let warned = project.deploy(0, &file, "--dry-run").await.errors;
    assert!(warned.contains("only an administrator"), "{warned}");
    project.deploy(REFUSED, &file, "").await;
    secured.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn dev_deploys_at_its_start_and_on_each_save_and_ignores_the_variables_of_another_node() {
    let project = Project::new("http://127.0.0.1:1".to_owned());
    let line = "dev --nodes 1 --port 0 --json --data own --deploy buckets.toml";
    project.write(
        "buckets.toml",
        "[orders]\nrules = 'orders.js'\nttl = 'soon'",
    );
    assert_eq!(project.run(REFUSED, line).await.output, "");

    project.write(
        "buckets.toml",
        format!("[orders]\nrules = 'orders.js'\n{PATIENT}"),
    );
    project.write("orders.js", LARGEST);
    let mut dev = project.command(line);
    dev.env("REJOIN_DATA", project.path("other"))
        .env("REJOIN_NODE", "other");
    let mut dev = dev.stdout(Stdio::piped()).spawn().expect("it starts");
    let mut lines = BufReader::new(dev.stdout.take().expect("its output")).lines();
    let started = lines
        .next_line()
        .await
        .expect("its output")
        .expect("a line");
    let started: Value = serde_json::from_str(&started).expect("JSON");
    let node = Node::at(started["urls"][0].as_str().expect("a URL")).await;
    put(&node, "orders", "k", r#"{"qty":50}"#).await;
    assert!(!project.path("other").exists());

    project.write("orders.js", smallest());
    until_slowly("the new rule refuses it", async || {
        let refused = node.try_put(putting("orders", "k", r#"{"qty":50}"#)).await;
        refused.is_err_and(|status| status.message().contains("at most 10"))
    })
    .await;
    put(&node, "orders", "k", r#"{"qty":5}"#).await;
}
