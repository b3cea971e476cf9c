//! `rejoin completions` and `rejoin man`: the definition of the command line, for shells and for `man`.
//!
//! Invariant: neither has a text of its own about any command.

use crate::arguments::Arguments;
use crate::arguments::help::{descendants, sections};
use crate::output::Format;
use crate::streams;
use anyhow::Context as _;
use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use std::path::Path;

/// Prints the script that completes commands and options in `shell`.
pub fn completions(shell: Shell) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::definition(), "rejoin", &mut script);
    streams::write(&script);
}

/// Writes one page for each command.
pub fn man(out: &Path, format: Format) -> anyhow::Result<()> {
    std::fs::create_dir_all(out).with_context(|| format!("creating {}", out.display()))?;
    let definition = Arguments::definition();
    let commands = descendants(&definition);
    for command in &commands {
        let (name, text) = page(command)?;
        let file = out.join(name);
        std::fs::write(&file, text).with_context(|| format!("writing {}", file.display()))?;
    }
    format.print(&PagesView::new(out, commands.len()));
    Ok(())
}

/// The file name and the text of a command's page.
fn page(command: &Command) -> std::io::Result<(String, Vec<u8>)> {
    // The library would join the lines of the examples into one paragraph.
    let man = Man::new(command.clone().after_help(None::<&str>))
        .date(env!("CARGO_PKG_VERSION"))
        .source("Rejoin")
        .manual("Rejoin Manual");
    let mut text = Vec::new();
    man.render(&mut text)?;
    let mut roff = Roff::new();
    for section in sections(command) {
        roff.control("SH", [section.heading.to_uppercase().as_str()]);
        roff.control("nf", []);
        for line in section.lines {
            roff.text([roman(line)]);
        }
        roff.control("fi", []);
    }
    roff.to_writer(&mut text)?;
    Ok((man.get_filename(), text))
}

views! {
    struct PagesView from (out: &Path, pages: usize) {
        folder: String = out.display().to_string(),
        pages: usize = pages,
    } => "{pages} pages are in {folder}; read the first with `man -l {folder}/rejoin.1`"
}
