//! No command drops, skips or outdates a rule without saying so.

use crate::harness::{Harness, putting, texts};
use crate::plugins::faulty_rules::{assert_warns, warnings};
use crate::plugins::scripts::{PATIENT, push, read};

const MERGE: &str =
    "export const examples = [1, 2]; export const merge = (a, b) => Math.max(a, b);";

fn validator(level: &str) -> String {
    format!(
        r#"export const validates = "{level}"; export function validate(next) {{ if (next === "no") throw "no"; }}"#
    )
}

#[tokio::test]
async fn rollback_of_the_resolver_keeps_the_validator_and_unmerge_finds_all_its_merges() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    push(&harness, "rule.js", &validator("views")).await;
    push(&harness, "least.js", &MERGE.replace("max", "min")).await;
    harness
        .edit(&format!("bucket create b --n 1 --resolver max {PATIENT}"))
        .await;
    for (line, key) in [
        ("plugin activate b least", "early"),
        (
            "bucket set b --validator rule --validator-limit wall=2s",
            "late",
        ),
    ] {
        harness.edit(line).await;
        for value in ["9", "1"] {
            node.try_put(putting("b", key, value)).await.unwrap();
        }
        assert_eq!(texts(&read(&node, "b", key).await), ["1"]);
    }
    let summary = ["kept the resolver least@", "removed the validator rule@"];
    assert_warns(&harness, "plugin rollback b", &summary).await;
    let refused = harness.run(0, "plugin unmerge b").await.unwrap_err();
    assert!(refused.contains("NOBODY_TO_BLAME"), "{refused}");

    harness.edit("plugin rollback b --role validator").await;
    harness.edit("plugin rollback b --role resolver").await;
    assert!(node.properties("b").await.unwrap().validator.is_some());
    harness.edit("plugin unmerge b --dry-run").await;
    assert_eq!(texts(&read(&node, "b", "late").await), ["1"]);
    assert_warns(&harness, "bucket set b --validator-warns", &["only warns"]).await;
    assert_warns(
        &harness,
        "plugin rollback b --role validator",
        &["no validator now"],
    )
    .await;
    harness.edit("plugin unmerge b").await;
    for key in ["early", "late"] {
        assert_eq!(texts(&read(&node, "b", key).await), ["9"], "{key}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn each_step_that_weakens_a_validator_warns() {
    let harness = Harness::of(1).await;
    for rule in [validator("outcomes"), validator("views"), String::new()] {
        push(&harness, "rule.js", &format!("{MERGE}\n{rule}")).await;
    }
    let create = format!("bucket create b --n 1 --resolver rule@1.0.0 {PATIENT}");
    let said = warnings(&harness, &create).await;
    assert_eq!(said, "");
    let backup = harness.folder().join("all.backup");
    harness
        .edit(&format!("backup create --out {}", backup.display()))
        .await;
    let restore = format!("backup restore {}", backup.display());
    for (line, warning) in [
        (restore.as_str(), "does not check restored records"),
        (
            "bucket create c --n 1 --type counter --exact --validator rule@1.0.0",
            "not `exact`",
        ),
        ("plugin pause b", "without the resolver's checks"),
        (
            "bucket set b --validator-limit wall=1s",
            "resumes the paused",
        ),
        (
            "bucket set b --merge-on-put false",
            "while merge on put is off",
        ),
        (
            "bucket set b --resolver rule@2.0.0",
            "but the validator is rule@1.0.0",
        ),
        ("plugin activate b rule@2.0.0", "does not see deletes"),
        (
            "plugin activate b rule@3.0.0",
            "rule@2.0.0 is still the validator",
        ),
        ("plugin rollback b", "kept the validator rule@2.0.0"),
        ("bucket set b --unbind-validator", "which is not called"),
    ] {
        assert_warns(&harness, line, &[warning]).await;
    }
    harness.edit("plugin rollback b --role validator").await;
    // The first binding of this bucket is to nothing.
    harness.edit("bucket create d --n 1").await;
    harness
        .edit(&format!(
            "bucket set d --resolver rule@1.0.0 --validator rule@1.0.0 {PATIENT}"
        ))
        .await;
    let removals = ["no resolver now", "no validator now"];
    assert_warns(&harness, "plugin rollback d", &removals).await;
    harness.end().await;
}
