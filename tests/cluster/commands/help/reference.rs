//! Writes the definition of the command line as Markdown.

use super::name;
use clap::{Arg, Command};
use rejoin_cli::arguments::help::{EXAMPLES, descendants, sections};

pub fn page(root: &Command) -> String {
    let mut page = include_str!("reference.md").to_owned();
    page += &table(root.get_arguments().filter(|arg| arg.is_global_set()));
    for command in descendants(root).into_iter().skip(1) {
        page += &section(command);
    }
    page
}

fn section(command: &Command) -> String {
    let level = "#".repeat(name(command).split(' ').count());
    let about = command.get_long_about().or(command.get_about());
    let about = sentence(&about.expect("a help text").to_string());
    let mut text = format!("\n{level} {}\n\n{about}\n", name(command));
    if command.has_subcommands() {
        return text;
    }
    let usage = command.clone().render_usage().to_string();
    text += &format!("\n```text\n{}\n```\n", usage.trim_start_matches("Usage: "));
    let is_own = |arg: &&Arg| !arg.is_global_set() && !arg.is_hide_set() && arg.get_id() != "help";
    if command.get_arguments().any(|arg| is_own(&arg)) {
        text += &format!("\n{}", table(command.get_arguments().filter(is_own)));
    }
    for section in sections(command) {
        let language = if section.heading == EXAMPLES {
            "sh"
        } else {
            "text"
        };
        let (heading, lines) = (section.heading, section.lines.join("\n"));
        text += &format!("\n{heading}:\n\n```{language}\n{lines}\n```\n");
    }
    text
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let cell = |text: String| text.replace('|', r"\|").replace("\n\n", " ");
    let row = |arg: &Arg| format!("| `{}` | {} |\n", cell(arg.to_string()), cell(meaning(arg)));
    let rows: String = arguments.map(row).collect();
    format!("| Argument | Meaning |\n|---|---|\n{rows}")
}

fn meaning(arg: &Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help());
    let mut text = sentence(&help.expect("a help text").to_string());
    if !arg.get_action().takes_values() {
        return text;
    }
    let values = arg.get_possible_values();
    let values: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
    if !values.is_empty() {
        text += &format!(" One of `{}`.", values.join("`, `"));
    }
    if let [default] = arg.get_default_values()
        && !arg.is_hide_default_value_set()
    {
        text += &format!(" Default: `{}`.", default.display());
    }
    if let Some(variable) = arg.get_env() {
        text += &format!(" Environment: `{}`.", variable.display());
    }
    text
}

/// With the full stop that clap removes, and with a default in the words of the other defaults.
fn sentence(help: &str) -> String {
    let help = help.trim_end_matches('.');
    match help
        .strip_suffix(']')
        .and_then(|help| help.split_once(" [default: "))
    {
        Some((help, default)) => format!("{}. Default: {default}.", help.trim_end_matches('.')),
        None => format!("{help}."),
    }
}
