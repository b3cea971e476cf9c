//! The conflicts between options that clap cannot declare: those with a global option, and those that depend on a value.
//!
//! Invariant: an option that would have no effect is refused.

use clap::ArgMatches;
use clap::parser::ValueSource;
use std::collections::BTreeSet;

/// The options that take `NAME=VALUE` several times, by their ids.
const PAIRS: [(&str, &str); 4] = [
    ("metadata", "--meta"),
    ("addresses", "--address"),
    ("resolver_limits", "--resolver-limit"),
    ("validator_limits", "--validator-limit"),
];

/// What is wrong with the command line, and the fix.
pub fn conflict(root: &ArgMatches) -> Option<String> {
    let (command, mut matches) = root.subcommand()?;
    while let Some((_, below)) = matches.subcommand() {
        matches = below;
    }
    let is_given = |id: &str| {
        matches.ids().any(|known| known == id)
            && matches.value_source(id) == Some(ValueSource::CommandLine)
    };
    if is_given("json") && (is_given("demo") || command == "completions") {
        return Some("this command prints no JSON; remove --json".to_owned());
    }
    if is_given("part_size") && !matches.get_one::<String>("out")?.contains("://") {
        return Some("--out names no object store; remove --part-size".to_owned());
    }
    let mut given = PAIRS.into_iter().filter(|(id, _)| is_given(id));
    given.find_map(|(id, option)| {
        let pairs = matches.get_raw(id)?;
        let mut names = pairs.filter_map(|pair| Some(pair.to_str()?.split_once('=')?.0));
        let mut seen = BTreeSet::new();
        let name = names.find(|name| !seen.insert(*name))?;
        Some(format!("{option} sets {name} twice; remove one of them"))
    })
}
