//! The tables of reasons in docs/errors.md, which are generated from `Reason`.
//!
//! `REJOIN_BLESS=1` rewrites them. The text around the tables is written in the page itself.

use rejoin_security::caller::AccessRefusal;
use rejoin_server::reason::{Reason, retry_hint};
use std::path::Path;
use tonic::Code;

const TABLE_HEAD: &str =
    "| Reason | gRPC code | Outcome | Retry | Meaning | What to do |\n|---|---|---|---|---|---|\n";

/// `NotFound` as `NOT_FOUND`, in backticks.
fn code_name(code: &Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    format!("`{name}`")
}

fn row(reason: &Reason) -> String {
    let entry = reason.entry();
    let codes: Vec<String> = entry.codes.iter().map(code_name).collect();
    let outcomes: Vec<&str> = entry.outcomes.iter().map(|o| o.as_str()).collect();
    let mut hints = Vec::from_iter(
        entry
            .codes
            .iter()
            .map(|code| retry_hint(Some(*reason), *code).as_str()),
    );
    hints.dedup();
    let row = format!(
        "| `{}` | {} | {} | {} | {} | {} |\n",
        reason.as_str(),
        codes.join(", "),
        outcomes.join(" or "),
        hints.join(" or "),
        entry.meaning,
        entry.advice
    );
    row.replace("|  |", "| |")
}

/// The page with the rows of each table of reasons replaced.
fn regenerated(page: &str) -> String {
    let sections = page.split("\n## ").map(|section| {
        let Some((before, table)) = section.split_once(TABLE_HEAD) else {
            return section.to_owned();
        };
        let heading = before.lines().next();
        let rows: String = Reason::ALL
            .iter()
            .filter(|reason| Some(reason.entry().section) == heading)
            .map(row)
            .collect();
        let after: String = table
            .split_inclusive('\n')
            .skip_while(|line| line.starts_with('|'))
            .collect();
        format!("{before}{TABLE_HEAD}{rows}{after}")
    });
    sections.collect::<Vec<_>>().join("\n## ")
}

#[test]
fn page_lists_every_reason_as_the_type_describes_it() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/errors.md");
    let page = std::fs::read_to_string(&path).expect("the page exists");
    let wanted = regenerated(&page);
    for reason in Reason::ALL {
        let section = reason.entry().section;
        assert!(
            wanted.contains(&row(reason)),
            "docs/errors.md has no table under the heading {section}"
        );
    }
    if std::env::var_os("REJOIN_BLESS").is_some() {
        std::fs::write(&path, wanted).expect("the page is writable");
    } else {
        assert!(
            page == wanted,
            "docs/errors.md is out of date; run REJOIN_BLESS=1 cargo test --test in_process error_reference"
        );
    }
}

#[test]
fn every_name_stands_for_one_reason() {
    for &reason in Reason::ALL {
        assert_eq!(Reason::from_name(reason.as_str()), Some(reason));
    }
}

#[test]
fn refusals_of_access_control_are_listed_reasons() {
    for name in AccessRefusal::REASONS {
        assert!(Reason::from_name(name).is_some(), "{name}");
    }
}

#[test]
fn table_of_the_clients_has_the_hints_that_a_node_sends() {
    let table = std::fs::read_to_string("clients/conformance/retries.jsonl").expect("the table");
    let mut count = 0;
    for line in table.lines() {
        let row: serde_json::Value = serde_json::from_str(line).expect(line);
        let reason = row["reason"].as_str().and_then(Reason::from_name);
        let Some((reason, hint)) = reason.zip(row["retry"].as_str()) else {
            continue;
        };
        let mut codes = reason.entry().codes.iter();
        let code = codes.find(|code| row["code"] == code_name(code).trim_matches('`'));
        assert_eq!(
            retry_hint(Some(reason), *code.expect(line)).as_str(),
            hint,
            "{line}"
        );
        count += 1;
    }
    assert!(count > 20, "{count}");
}
