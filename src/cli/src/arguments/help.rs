//! What the help texts have beside clap's own parts: examples, and only the global options that a command uses.
//!
//! The methods are called from `#[command(...)]` attributes. Man pages and docs/reference/commands.md are made from the
//! same definition.
//!
//! Invariant: the text after the options consists of sections: a heading that ends in a colon, and indented lines.

use super::global::Server;
use clap::{Args as _, Command};

/// The heading of the examples in a help text.
pub const EXAMPLES: &str = "Examples";

/// Additions to the builder of a command.
pub trait CommandHelp {
    /// Adds a command line to the examples at the end of the help text.
    fn example(self, line: &'static str) -> Self;

    /// Hides the options of the connection from a command that contacts no node, and from its subcommands. They are
    /// still accepted, so that an alias such as `rejoin --server URL` works with every command.
    fn offline(self) -> Self;
}

impl CommandHelp for Command {
    fn example(self, line: &'static str) -> Self {
        let text = match self.get_after_help().map(ToString::to_string) {
            None => format!("{EXAMPLES}:"),
            Some(text) if text.contains(&format!("{EXAMPLES}:")) => text,
            Some(text) => format!("{text}\n\n{EXAMPLES}:"),
        };
        self.after_help(format!("{text}\n  {line}"))
    }

    fn offline(self) -> Self {
        // An option of a subcommand replaces the global option with the same id.
        let global = Server::augment_args(Command::new("global"));
        let unused = global.get_arguments().filter(|arg| arg.get_id() != "json");
        self.args(unused.map(|arg| arg.clone().hide(true)))
    }
}

/// A part of a help text that follows the options.
#[derive(Debug)]
pub struct HelpSection {
    pub heading: String,
    /// Without their indentation.
    pub lines: Vec<String>,
}

/// The sections that follow the options of a command.
pub fn sections(command: &Command) -> Vec<HelpSection> {
    let text = command.get_after_help().map(ToString::to_string);
    let section = |paragraph: &str| {
        let (heading, body) = paragraph.split_once(":\n")?;
        Some(HelpSection {
            heading: heading.to_owned(),
            lines: body.lines().map(|line| line.trim().to_owned()).collect(),
        })
    };
    let text = text.unwrap_or_default();
    text.split("\n\n").filter_map(section).collect()
}

/// A command and all commands below it, each before its subcommands.
pub fn descendants(command: &Command) -> Vec<&Command> {
    let below = command.get_subcommands().flat_map(descendants);
    std::iter::once(command).chain(below).collect()
}
