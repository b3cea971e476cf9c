//! The law check at a real node: what an upload is told, what a bucket may do, and that the command line agrees.

use crate::harness::{
    Harness, Node, bound, error_info, plugin_bytes, putting, rejoin_binary, until,
};
use crate::support::written_plugins::chooser;
use rejoin_cli::plugin::push;
use rejoin_sim::suite;
use rejoin_wire::proto::v1 as proto;
use serde_json::Value;
use std::path::{Path, PathBuf};
use tokio::process::Command;
use tonic::Code;

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("plugins/corpus/bin")
}

fn of_corpus(name: &str) -> String {
    format!("../corpus/bin/{name}.wasm")
}

/// What `rejoin plugin` prints with `--json`, and its exit status.
async fn offline(arguments: &[&str]) -> (Value, bool, String) {
    let output = Command::new(rejoin_binary())
        .args(["--json", "plugin"])
        .args(arguments)
        .output()
        .await
        .expect("it runs");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    let printed = serde_json::from_str(&printed).unwrap_or(Value::Null);
    (printed, output.status.success(), errors)
}

#[tokio::test]
#[ignore = "long"]
async fn the_command_line_says_of_the_whole_corpus_what_a_node_says() {
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let entries = std::fs::read_dir(corpus()).expect("the corpus");
    let files = entries.map(|entry| entry.expect("an entry").path());
    let mut files: Vec<PathBuf> = files
        .filter(|file| file.extension().is_some_and(|e| e == "wasm"))
        .collect();
    // It has the name and version of `data-types`, so a node takes only one of the two.
    files.retain(|file| !file.ends_with("queried-types.wasm"));
    files.sort();
    files.push(corpus().join("../../bin/shopping-cart.wasm"));
    assert!(files.len() > 20);
    for file in suite::sample(files) {
        let path = file.to_str().expect("a plain path");
        let bytes = std::fs::read(&file).expect("a plugin").into();
        let command = ["test", path];
        let (pushed, (tested, _, errors)) =
            tokio::join!(push(bytes, &nodes[0].connection), offline(&command));
        match pushed {
            Ok(pushed) => {
                let check = pushed.plugin.expect("a plugin").law_check.expect("a grade");
                assert_eq!(tested["grade"], check.grade, "{path}: {errors}");
                assert_eq!(tested["cases_run"], check.cases, "{path}");
                let name = file.file_stem().expect("a name");
                let source = corpus().join("../bad").join(name);
                let is_bad = ["c", "rs", "zig"]
                    .iter()
                    .any(|language| source.with_extension(language).exists());
                // Which of the bad ones are found is a claim of `tests/in_process/sandbox/laws.rs`.
                if !is_bad && name != "keep-always" {
                    assert_eq!(check.grade, 2, "{path}: {}", check.finding);
                }
                assert_eq!(
                    tested["finding"].as_str().unwrap_or(""),
                    check.finding,
                    "{path}"
                );
                let evidence = tested["failures"].as_array().expect("failures");
                let evidence: Vec<&Value> = evidence.iter().map(|f| &f["evidence"]).collect();
                let told = pushed.evidence.iter().map(|file| &file.json);
                let told: Vec<Value> = told
                    .map(|json| serde_json::from_str(json).unwrap())
                    .collect();
                assert_eq!(evidence, told.iter().collect::<Vec<_>>(), "{path}");
            }
            Err(error) => {
                let status = error.downcast::<tonic::Status>().expect("a status");
                let refused = tested["refused"].as_str().unwrap_or_default();
                assert!(refused.starts_with("P052"), "{path}: {tested}");
                assert_eq!(status.message(), refused, "{path}");
            }
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_refused_plugin_leaves_nothing_behind() {
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let bytes = plugin_bytes(&of_corpus("trap-on-sample"));
    for _ in 0..2 {
        let refused = push(bytes.clone(), &nodes[0].connection).await.unwrap_err();
        let refused = refused.downcast::<tonic::Status>().expect("a status");
        assert_eq!(error_info(&refused).0, "P052", "{refused}");
        assert!(refused.message().contains("unreachable"), "{refused}");
    }
    assert!(nodes[0].plugins().await.is_empty());
    harness.end().await;
}

fn resolving(plugin: &str, merge_on_put: Option<bool>) -> proto::Properties {
    proto::Properties {
        n: Some(1),
        resolver: Some(bound(plugin)),
        merge_on_put,
        ..proto::Properties::default()
    }
}

async fn merges_on_put(node: &Node, bucket: &str) -> bool {
    let properties = node.properties(bucket).await;
    properties.expect("the bucket").merge_on_put()
}

#[tokio::test]
async fn only_a_lawful_resolver_merges_on_put_and_does_so_by_default() {
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let node = &nodes[0];
    let table = [
        ("first-wins", false, "not commutative"),
        ("average", false, "not absorbing"),
        ("keep-always", false, "no case was merged"),
        ("union-of-lines", true, ""),
    ];
    for (name, is_lawful, why) in table {
        let plugin = node.push_file(&of_corpus(name)).await;
        node.create(name, resolving(&plugin, None)).await;
        assert_eq!(merges_on_put(node, name).await, is_lawful, "{name}");
        let asked = proto::CreateBucketRequest {
            bucket: format!("{name}.asked"),
            properties: Some(resolving(&plugin, Some(true))),
            allow_unlawful: false,
        };
        match node.try_create(asked).await {
            Ok(_) => assert!(is_lawful, "{name}"),
            Err(status) => {
                assert!(!is_lawful, "{status}");
                assert_eq!(status.code(), Code::FailedPrecondition);
                assert_eq!(error_info(&status).0, "UNLAWFUL_RESOLVER");
                assert!(status.message().contains(why), "{status}");
            }
        }
        let viewing = format!("{name}.viewed");
        node.create(&viewing, resolving(&plugin, Some(false))).await;
        assert!(!merges_on_put(node, &viewing).await);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_binding_is_tried_on_what_stands_in_the_bucket() {
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let node = &nodes[0];
    let plain = proto::Properties {
        n: Some(1),
        ..proto::Properties::default()
    };
    node.create_again("notes", plain).await;
    for value in ["", "milk"] {
        let mut asked = putting("notes", "anna", value);
        asked.w = None;
        node.try_put(asked).await.expect("the put");
    }
    let plugin = node.push_file(&of_corpus("trap-on-empty")).await;
    let paths = ["resolver", "merge_on_put"];
    let binding = node.update("notes", resolving(&plugin, Some(true)), &paths);
    let refused = binding.await.unwrap_err();
    assert!(
        refused.message().contains("siblings of the bucket"),
        "{refused}"
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_evidence_of_a_node_replays_on_the_command_line() {
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let pushed = nodes[0].push(plugin_bytes(&of_corpus("nan-maximum"))).await;
    let told = pushed.evidence.first().expect("a counterexample");
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join(&told.file_name);
    std::fs::write(&file, &told.json).expect("the file");
    let file = file.to_str().expect("a plain path");
    let replay = async |name: &str| {
        let plugin = corpus().join(name);
        let plugin = plugin.to_str().expect("a plain path");
        offline(&["replay", file, "--plugin", plugin]).await
    };
    let (again, succeeded, errors) = replay("nan-maximum.wasm").await;
    assert_eq!(again["outcome"], "it fails in the same way", "{errors}");
    assert!(!succeeded && errors.contains("not commutative"), "{errors}");
    let (mended, succeeded, errors) = replay("float-maximum.wasm").await;
    assert_eq!(mended["holds"], true, "{errors}");
    assert!(succeeded, "{errors}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_grade_stands_in_the_catalog_of_every_node() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    let plugin = nodes[0].push_file(&of_corpus("average")).await;
    for node in &nodes {
        until("the node knows the grade", async || {
            let plugins = node.plugins().await;
            let found = plugins.into_iter().filter_map(|status| status.plugin);
            let found = found.into_iter().find(|found| found.digest == plugin);
            let check = found.and_then(|plugin| plugin.law_check);
            check.is_some_and(|c| c.grade == 1 && c.finding.contains("not absorbing"))
        })
        .await;
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_push_says_how_much_of_the_plugin_the_search_has_reached() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let pushed = node.push(crate::harness::plugin_bytes("max.wasm")).await;
    assert!(pushed.coverage.contains(" blocks and "), "{pushed:?}");
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn of_two_pushes_of_one_version_one_wins_everywhere_and_a_name_means_the_newest() {
    let harness = Harness::of(2).await;
    let nodes = harness.nodes().await;
    let pushing =
        |at: usize, version, least| push(chooser("rival", version, least), &nodes[at].connection);
    let (one, other) = tokio::join!(pushing(0, "1.0.0", true), pushing(0, "1.0.0", false));
    assert!(one.is_ok() != other.is_ok());
    assert!(format!("{:#}", one.and(other).unwrap_err()).contains("P063"));

    harness.cluster.isolate(1);
    for node in &nodes {
        node.reaches(0).await;
    }
    let (one, other) = tokio::join!(pushing(0, "2.0.0", true), pushing(1, "2.0.0", false));
    let winner = [one, other]
        .map(|pushed| pushed.unwrap().plugin.unwrap().digest)
        .into_iter()
        .min()
        .unwrap();
    harness.cluster.rejoin(1);
    harness.all_connected().await;
    harness.all_agree().await;
    for (at, reference) in [(0, "rival@2.0.0"), (1, "rival")] {
        let created = harness
            .run(
                at,
                &format!("bucket create b{at} --n 2 --resolver {reference}"),
            )
            .await
            .unwrap();
        assert_eq!(created[0]["resolver"]["plugin"], winner);
    }
    assert!(
        harness
            .run(0, "plugin remove rival")
            .await
            .unwrap_err()
            .contains("several")
    );
    harness.end().await;
}
