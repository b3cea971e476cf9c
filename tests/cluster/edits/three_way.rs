//! Buckets whose rule counts, moves, finishes or upgrades (`docs/totals.md`).

use super::lists::{List, Read, assert_fails, file, printed, push, warnings};
use super::losses::discarded;
use crate::buckets::deploy::{FINDINGS, Project};
use crate::harness::{Harness, converged, until};
use serde_json::{Value, json};

const LOAD: &str = r#"import { record, byId, sum, text, first, max, same, latest } from "rejoin";
export const merge = record({ parcels: byId("code", record({ kg: sum }, latest)), notes: text, driver: first, peak: max, seal: same }, latest);
export function finish(load, { stored, from, to }) {
  if (to.isQuoted && !from.isQuoted && stored.kg !== from.kg) throw new Error("the weight has changed");
  return { ...load, kg: load.parcels.reduce((kg, parcel) => kg + parcel.kg, 0) };
}"#;
const PLAIN: &str = r#"import { record, union, latest } from "rejoin";
export const merge = record({ tags: union }, latest);"#;
const COUNTING: &str = r#"import { record, union, sum, latest } from "rejoin";
export const merge = record({ tags: union, n: sum }, latest);"#;
const RENAMING: &str = r#"import { record, union, latest } from "rejoin";
export const merge = record({ labels: union }, latest);
export const upgrade = ({ tags, ...rest }) => (tags ? { ...rest, labels: tags } : rest);"#;

fn with(read: &Read, pointer: &str, value: Value) -> Value {
    let mut document = read.value.clone();
    *document.pointer_mut(pointer).unwrap() = value;
    document
}

#[tokio::test]
async fn equal_saves_both_count_and_the_total_agrees() {
    let harness = Harness::of(1).await;
    push(&harness, "load.js", LOAD).await;
    assert_fails(
        &harness,
        "bucket create v --n 1 --edits=false --resolver load",
        "`--edits`",
    )
    .await;
    let said = warnings(&harness, "bucket create b --n 1 --edits --resolver load").await;
    assert!(said.contains("needs a majority"), "{said}");
    let key = List::new(&harness, 0, "b");
    let parcels = json!([{"code": "a", "kg": 1}]);
    let start = key
        .create(json!({"parcels": parcels, "isQuoted": false, "peak": 0, "seal": 0}))
        .await;
    assert_eq!(start.value["kg"], 1);

    // The same command twice stands for two writers.
    let read = file(
        &harness,
        "read.json",
        &printed(&harness, "get b k").await[0].to_string(),
    );
    let heavier = with(&start, "/parcels/0/kg", json!(2));
    for _ in 0..2 {
        harness
            .edit(&format!("put b k {heavier} --from {read}"))
            .await;
    }
    let mut counted = with(&start, "/parcels/0/kg", json!(3));
    counted["kg"] = json!(3);
    let reply = key.try_save(&start, counted).await;
    assert_eq!(
        (&reply.json()["kg"], &reply.json()["parcels"][0]["kg"]),
        (&json!(5), &json!(5))
    );
    assert!(discarded(&harness, "b").await.is_empty());
    let steps = printed(&harness, "explain b k").await[0]["steps"].clone();
    let sum = steps
        .as_array()
        .unwrap()
        .iter()
        .rfind(|it| it["by"] == "sum")
        .unwrap();
    assert_eq!(
        sum["values"],
        json!({"stored": "3", "from": "1", "to": "3", "result": "5"})
    );
    assert!(steps.to_string().contains(r#""by":"finish""#), "{steps}");

    key.save(&start, with(&start, "/peak", json!(9))).await;
    assert_eq!(
        key.save(&start, with(&start, "/peak", json!(4)))
            .await
            .value["peak"],
        9
    );
    key.save(&start, with(&start, "/seal", json!(1))).await;
    let before = key.get().await;
    for (pointer, value, why) in [
        ("/seal", json!(2), "/seal"),
        ("/isQuoted", json!(true), "the weight has changed"),
    ] {
        let refused = key
            .try_save(&start, with(&start, pointer, value))
            .await
            .json()
            .to_string();
        assert!(
            refused.contains("WRITE_CONFLICT") && refused.contains(why),
            "{refused}"
        );
    }
    let blind = key
        .send("PATCH", &[], &json!({"to": start.value}).to_string())
        .await;
    assert!(
        blind.json().to_string().contains("BASE_REQUIRED"),
        "{blind:?}"
    );
    assert_eq!(key.get().await.context, before.context);

    assert_fails(&harness, "put b odd {}", "OPERATION_REFUSED").await;

    let nothing = harness
        .command(0, "get b new")
        .output()
        .await
        .unwrap()
        .stdout;
    let nothing = file(
        &harness,
        "nothing.json",
        std::str::from_utf8(&nothing).unwrap(),
    );
    for _ in 0..2 {
        harness
            .edit(&format!("put b new {heavier} --from {nothing}"))
            .await;
    }
    assert_eq!(
        List::at(harness.cluster.url(0), "b", "new")
            .get()
            .await
            .value["kg"],
        4
    );

    let exact =
        r#"{"parcels":[],"id":9007199254740993,"rate":0.10000000000000000001,"price":2.50}"#;
    harness.edit(&format!("put b exact {exact}")).await;
    let stored = &printed(&harness, "get b exact").await[0]["values"][0]["value"];
    assert_eq!(*stored, exact.replace("2.50}", r#"2.50,"kg":0}"#));
    harness.end().await;
}

#[tokio::test]
async fn old_and_new_applications_write_together_and_a_command_upgrades_the_rest() {
    let harness = Harness::of(1).await;
    let project = Project::new(harness.cluster.url(0));
    let buckets = "[b]\nn = 1\nedits = true\nrules = 'doc.js'\nresolver-limit.wall = '2s'\n";
    project.write("doc.js", PLAIN);
    project.deploy(0, buckets, "").await;
    let [key, idle] = ["k", "idle"].map(|name| List::at(harness.cluster.url(0), "b", name));
    let old = key.create(json!({"tags": ["a", "b"]})).await;
    idle.create(json!({"tags": ["z"]})).await;
    project.run(1, "bucket upgrade b").await;
    project.write("doc.js", RENAMING);
    let found = project.deploy(FINDINGS, buckets, "").await.output;
    assert!(found.contains("because of `upgrade`"), "{found}");
    project.deploy(0, buckets, "--accept").await;
    key.save(&old, json!({"labels": ["b", "new"]})).await;
    let merged = key.save(&old, json!({"tags": ["a", "b", "old"]})).await;
    assert_eq!(merged.value, json!({"labels": ["b", "new", "old"]}));
    let merged = key.save(&old, json!({"tags": ["a"]})).await;
    assert_eq!(merged.value, json!({"labels": ["new", "old"]}));

    let tally = project.run(0, "bucket upgrade b").await.output;
    assert_eq!(tally.trim(), "upgraded 1; 1 needed no change");
    assert_eq!(idle.get().await.value, json!({"labels": ["z"]}));
    assert_eq!(key.get().await.context, merged.context);
    harness.end().await;
}

#[tokio::test]
async fn an_upgrade_resumes_after_a_kill_and_passes_a_document_that_would_be_too_large() {
    let harness = Harness::of(1).await;
    let project = Project::new(harness.cluster.url(0));
    let buckets = "[b]\nn = 1\nedits = true\nrules = 'doc.js'\nresolver-limit.wall = '2s'\nvalue-bytes-max = '1KiB'\n";
    project.write("doc.js", PLAIN);
    project.deploy(0, buckets, "").await;
    let key = |number: usize| List::at(harness.cluster.url(0), "b", &format!("k{number:03}"));
    let filling = "x".repeat(1024 - r#"{"tags":[""]}"#.len());
    for number in 0..300 {
        let tag = if number == 250 { &filling } else { "a" };
        key(number).create(json!({"tags": [tag]})).await;
    }
    project.write("doc.js", RENAMING);
    project.deploy(0, buckets, "--accept").await;

    let mut command = project.command("bucket upgrade b");
    command.env("XDG_CACHE_HOME", project.path("cache"));
    let mut first = command.spawn().unwrap();
    until("the first page has a bookmark", async || {
        let files = std::fs::read_dir(project.path("cache/rejoin/upgrades"));
        let mut files = files.into_iter().flatten().flatten();
        files.any(|file| file.metadata().is_ok_and(|it| it.len() > 0))
    })
    .await;
    first.kill().await.unwrap();

    let second = command.output().await.unwrap();
    let said = String::from_utf8_lossy(&second.stderr);
    assert!(said.contains("going on from the key k"), "{said}");
    assert!(said.contains("1 document could not be upgraded"), "{said}");
    for number in (0..300).filter(|number| *number != 250) {
        assert_eq!(key(number).get().await.value, json!({"labels": ["a"]}));
    }
    harness.end().await;
}

#[tokio::test]
async fn sums_need_no_plugin_but_finish_does() {
    let harness = Harness::of(1).await;
    for (name, script, status) in [("counting", COUNTING, 200), ("load", LOAD, 503)] {
        push(&harness, &format!("{name}.js"), script).await;
        harness
            .edit(&format!(
                "bucket create {name} --n 1 --edits --resolver {name}"
            ))
            .await;
        let key = List::new(&harness, 0, name);
        let start = key.create(json!({"n": 1, "parcels": []})).await;
        harness.edit(&format!("plugin pause {name}")).await;
        for _ in 0..2 {
            assert_eq!(
                key.try_save(&start, with(&start, "/n", json!(2)))
                    .await
                    .status,
                status
            );
        }
        assert_eq!(
            key.get().await.value["n"],
            if status == 200 { 3 } else { 1 }
        );
    }
    harness.end().await;
}

#[tokio::test]
async fn cases_play_saves_and_a_finish_that_never_ends_is_refused() {
    let harness = Harness::of(1).await;
    let case = |expected: &str| {
        format!(
            r#"{PLAIN}
export const cases = [{{ from: {{ tags: ["a"] }}, saves: [{{ tags: [] }}, {{ tags: ["a", "b"] }}], {expected} }}];"#
        )
    };
    push(&harness, "right.js", &case(r#"merged: { tags: ["b"] }"#)).await;
    let restless =
        case("merged: {}") + "\nexport const finish = (doc) => ({ ...doc, n: (doc.n ?? 0) + 1 });";
    for (script, why) in [
        (case("refused: true"), r#"got merged {"tags":["b"]}"#),
        (restless, "must leave a finished document unchanged"),
    ] {
        let line = format!("plugin test {}", file(&harness, "wrong.js", &script));
        let output = harness.command(0, &line).output().await.unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat())
            .unwrap()
            .replace('\\', "");
        assert!(!output.status.success() && said.contains(why), "{said}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn small_side_cannot_count_and_its_earlier_save_stays_a_sibling() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    push(&harness, "plain.js", PLAIN).await;
    push(&harness, "counting.js", COUNTING).await;
    harness
        .edit("bucket create b --edits --w 1 --r 1 --resolver plain")
        .await;
    harness.all_agree().await;
    let [here, there] = [0, 2].map(|node| List::new(&harness, node, "b"));
    let start = here.create(json!({"n": 1, "tags": []})).await;
    converged(&nodes, "b", "k").await;
    harness.cluster.isolate(2);
    nodes[2].reaches(0).await;
    there.save(&start, json!({"n": 1, "tags": ["far"]})).await;
    printed(&harness, "plugin activate b counting --without n3").await;
    here.save(&start, json!({"n": 2, "tags": []})).await;
    harness.cluster.rejoin(2);
    harness.all_agree().await;
    until("both are shown", async || {
        printed(&harness, "get b k --r 3").await[0]["values"]
            .as_array()
            .unwrap()
            .len()
            == 2
    })
    .await;
    converged(&nodes, "b", "k").await;
    let refused = here.try_save(&start, json!({"n": 5, "tags": []})).await;
    assert!(
        refused.json().to_string().contains("WRITE_CONFLICT"),
        "{refused:?}"
    );
    harness
        .edit(r#"put b k {"n":2,"tags":["far"]} --replace"#)
        .await;
    converged(&nodes, "b", "k").await;
    let merged = here.save(&start, json!({"n": 5, "tags": []})).await;
    assert_eq!(merged.value, json!({"n": 6, "tags": ["far"]}));

    harness.cluster.isolate(2);
    nodes[2].reaches(0).await;
    assert_eq!(there.try_save(&merged, json!({"n": 7})).await.status, 503);
    assert_eq!(
        here.save(&merged, json!({"n": 8})).await.value,
        json!({"n": 8})
    );
    harness.end().await;
}
