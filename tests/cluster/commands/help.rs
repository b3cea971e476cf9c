//! The definition of the command line: its examples, its conventions, and what is generated from it.
//!
//! `docs/reference/commands.md` is made from the definition; `REJOIN_BLESS=1` writes it anew.

mod reference;

use crate::harness::rejoin_binary;
use clap::{Command, Parser as _};
use rejoin_cli::arguments::Arguments;
use rejoin_cli::arguments::help::{EXAMPLES, descendants, sections};

fn name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn examples(command: &Command) -> Vec<String> {
    let sections = sections(command).into_iter();
    let examples = sections.filter(|section| section.heading == EXAMPLES);
    examples.flat_map(|section| section.lines).collect()
}

/// The words that a shell passes to the first program of a line. Knows single quotes only.
fn words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    let words = parts.flat_map(|(index, part)| match index % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    });
    let words = words.take_while(|word| !["|", "<", ">"].contains(word));
    words.collect()
}

fn complaint(line: &str) -> Option<String> {
    let parsed = Arguments::try_parse_from(words(line));
    parsed.err().map(|error| error.to_string())
}

fn printed(arguments: &[&str]) -> String {
    let mut rejoin = std::process::Command::new(rejoin_binary());
    let output = rejoin.args(arguments).output().expect("it runs");
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn every_command_has_an_example_of_itself_and_every_example_parses() {
    for command in descendants(&Arguments::definition()) {
        let (name, examples) = (name(command), examples(command));
        assert!(
            command.has_subcommands() || !examples.is_empty(),
            "`{name}` needs #[command(example = \"{name} ...\")]"
        );
        for example in examples {
            assert!(example.starts_with(name), "{name}: {example}");
            assert_eq!(complaint(&example), None, "{example}");
        }
    }
}

#[test]
fn every_option_has_one_name_a_help_text_and_no_unit_in_its_name() {
    for command in descendants(&Arguments::definition()) {
        assert_eq!(command.get_all_aliases().count(), 0, "{}", name(command));
        for argument in command.get_arguments() {
            let place = format!("{}: {}", name(command), argument.get_id());
            assert!(argument.get_help().is_some(), "{place}");
            assert_eq!(argument.get_all_aliases(), None, "{place}");
            for value in argument.get_possible_values() {
                assert_eq!(value.get_name_and_aliases().count(), 1, "{place}");
            }
            let mut parts = argument.get_long().unwrap_or_default().split('-');
            let is_unit = |part| ["ms", "seconds", "days"].contains(&part);
            assert!(!parts.any(is_unit), "{place}: take a duration");
        }
    }
}

#[test]
fn a_duration_needs_its_unit_and_is_never_rounded() {
    for (line, fix) in [
        ("put b k v --ttl 60", "a number and a unit"),
        ("put b k v --ttl 500us", "whole milliseconds"),
        ("get b k --timeout 0", "give 1ms to 1m"),
        ("get b k --timeout 61s", "give 1ms to 1m"),
        ("token new a --expires 59m", "give 1h to 3650d"),
        ("token new a --expires 3651d", "give 1h to 3650d"),
        ("cert authority --out ca --expires 36h", "whole days"),
        ("bucket set b --resolver-limit wall_ms=5", "wall=500ms"),
        ("bucket set b --value-bytes-max big", "64MiB"),
    ] {
        let complaint = complaint(&format!("rejoin {line}")).expect(line);
        assert!(complaint.contains(fix), "{line}: {complaint}");
    }
}

#[test]
fn global_options_stand_apart_and_are_offered_only_where_they_are_used() {
    let help = printed(&["get", "--help"]);
    let (own, global) = help.split_once("Global options:").expect("a heading");
    assert!(own.contains("--raw") && !own.contains("--server"));
    assert!(global.contains("--server") && !global.contains("--raw"));
    for command in [&["dev"][..], &["plugin", "new"], &["token", "new"]] {
        let help = printed(&[command, &["--help"]].concat());
        assert!(
            help.contains("--json") && !help.contains("--server"),
            "{help}"
        );
    }
    assert_eq!(complaint("rejoin --server URL token new shop"), None);
}

#[test]
fn bash_completes_commands_and_options() {
    let script = printed(&["completions", "bash"]);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("rejoin.bash");
    std::fs::write(&file, script).expect("written");
    let complete = r#"source "$0"; COMP_WORDS=(rejoin "$@"); COMP_CWORD=$#
        _rejoin rejoin "${COMP_WORDS[$#]}" "${COMP_WORDS[$# - 1]}"; echo "${COMPREPLY[*]}""#;
    for (typed, completed) in [("plugin activ", "activate\n"), ("put --tt", "--ttl\n")] {
        let mut bash = std::process::Command::new("bash");
        bash.args(["-c", complete]).arg(&file).args(words(typed));
        let output = bash.output().expect("it runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout), completed);
    }
}

#[test]
fn every_command_has_a_man_page_with_its_examples() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let out = folder.path().join("man1");
    printed(&["man", "--out", &out.display().to_string()]);
    for command in descendants(&Arguments::definition()) {
        let file = format!("{}.1", name(command).replace(' ', "-"));
        let page = std::fs::read_to_string(out.join(&file)).expect(&file);
        let page = page.replace(r"\-", "-").replace(r"\*(Aq", "'");
        for example in examples(command) {
            assert!(page.lines().any(|line| line == example), "{file}: {page}");
        }
    }
}

#[test]
fn the_reference_of_the_commands_is_what_their_definition_says() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md");
    let reference = reference::page(&Arguments::definition());
    if std::env::var_os("REJOIN_BLESS").is_some() {
        std::fs::write(path, &reference).expect("it can be written");
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert!(written == reference, "REJOIN_BLESS=1 writes {path} anew");
}
