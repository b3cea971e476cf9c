//! What an operator is told about a script's params, and how they reach both of its roles.

use crate::harness::{Harness, putting};
use crate::plugins::scripts::{PATIENT, push};

const LIMITED: &str = r#"export { max as merge } from "rejoin";
function check(next, limit) { if (next > limit) throw new Error(`above ${limit}`); }
export function validate(next, { params }) { check(next, params.limit); }"#;

/// Runs a command that must succeed, and returns all that it prints.
async fn printed(harness: &Harness, line: &str) -> String {
    let mut command = harness.command(0, line);
    let output = command
        .current_dir(harness.folder())
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn absent_params_are_reported_and_new_ones_reach_both_roles() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    push(&harness, "limited.js", LIMITED).await;
    for limit in 1..=4 {
        let path = harness.folder().join(format!("{limit}.json"));
        std::fs::write(path, format!(r#"{{"limit":{limit}}}"#)).unwrap();
    }
    let create = format!("bucket create b --n 1 --resolver limited {PATIENT}");
    for line in [create.as_str(), "plugin activate b limited"] {
        let said = printed(&harness, line).await;
        assert!(said.contains("`params.limit`"), "{said}");
    }
    for (line, limit, warns) in [
        (
            "bucket set b --resolver-params 1.json --validator-limit wall=2s",
            1,
            false,
        ),
        ("bucket set b --validator-params 2.json", 2, false),
        (
            "plugin activate b limited --role resolver --params 3.json",
            3,
            false,
        ),
        (
            "bucket set b --resolver-params 1.json --validator-params 2.json",
            2,
            false,
        ),
        ("bucket set b --resolver-params 4.json", 2, true),
    ] {
        let said = printed(&harness, line).await;
        assert!(!said.contains("`params.limit`"), "{said}");
        assert_eq!(said.contains("keeps other params"), warns, "{line}: {said}");
        let refusal = node.try_put(putting("b", "k", "9")).await.unwrap_err();
        assert!(
            refusal.message().contains(&format!("above {limit}")),
            "{line}: {refusal}"
        );
    }

    printed(&harness, "bucket set b --unbind-validator").await;
    let said = printed(&harness, "plugin activate b limited").await;
    assert!(!said.contains("`params.limit`"), "{said}");
}
