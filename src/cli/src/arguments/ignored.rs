//! Warnings about options that have no effect in the combination in which they were given.
//!
//! Earlier releases accepted these command lines, so they are not refused. New commands refuse such combinations instead.

use clap::ArgMatches;
use clap::parser::ValueSource;

/// A warning for each option that the command will ignore.
pub fn warnings(root: &ArgMatches) -> Vec<String> {
    let mut matches = root;
    let mut path = Vec::new();
    while let Some((name, below)) = matches.subcommand() {
        path.push(name);
        matches = below;
    }
    let path = path.join(" ");
    let is_given = |id: &str| {
        matches.ids().any(|known| known == id)
            && matches.value_source(id) == Some(ValueSource::CommandLine)
    };
    let (ignored, why): (&[(&str, &str)], &str) = match path.as_str() {
        "dev" if is_given("demo") => (
            &[("nodes", "--nodes"), ("port", "--port"), ("json", "--json")],
            "with --demo",
        ),
        "dev" if is_given("faults") => (&[("port", "--port")], "with --faults"),
        "put" if is_given("dry_run") => (
            &[("require_first_primary", "--require-first-primary")],
            "with --dry-run",
        ),
        "completions" => (&[("json", "--json")], "on a completion script"),
        "plugin shadow" if is_given("off") => (
            &[
                ("params", "--params"),
                ("fuel", "--fuel"),
                ("percent", "--percent"),
            ],
            "with --off",
        ),
        "backup create" if !value(matches, "out").contains("://") => {
            (&[("part_size", "--part-size")], "outside an object store")
        }
        _ => (&[], ""),
    };
    let mut warnings: Vec<String> = ignored
        .iter()
        .filter(|(id, _)| is_given(id))
        .map(|(_, option)| format!("{option} has no effect {why}"))
        .collect();
    let can_trace = ["get", "put", "delete", "apply", "import"].contains(&path.as_str());
    if is_given("trace") && !can_trace {
        warnings.push(format!("--trace has no effect on `rejoin {path}`"));
    }
    for (id, option) in [
        ("metadata", "--meta"),
        ("addresses", "--address"),
        ("resolver_limits", "--resolver-limit"),
        ("validator_limits", "--validator-limit"),
    ] {
        if is_given(id)
            && let Some(name) = repeated_name(matches, id)
        {
            warnings.push(format!(
                "{option} sets {name} twice; the last value is used"
            ));
        }
    }
    warnings
}

fn value<'a>(matches: &'a ArgMatches, id: &str) -> &'a str {
    matches.get_one::<String>(id).map_or("", String::as_str)
}

/// The first name that occurs twice among the `NAME=VALUE` pairs of an option.
fn repeated_name<'a>(matches: &'a ArgMatches, id: &str) -> Option<&'a str> {
    let pairs = matches.get_raw(id)?;
    let mut names = pairs.filter_map(|pair| Some(pair.to_str()?.split_once('=')?.0));
    let mut seen = std::collections::BTreeSet::new();
    names.find(|name| !seen.insert(*name))
}
