//! `rejoin plugin new`: a small project that works as it is.
//!
//! Asks no server and starts no tool.
//!
//! Invariant: nothing that is there is written to; a refused name or folder leaves nothing behind.

use super::template::{DATA_TYPE, LIBRARY, ProjectKind, RESOLVER, Template, VALIDATOR};
use crate::arguments::author::NewPlugin;
use crate::output::{Format, each};
use anyhow::{Context as _, bail, ensure};
use rejoin_core::limits::PLUGIN_NAME_BYTES_MAX;
use std::fs;
use std::path::{Path, PathBuf};

pub fn run(new: &NewPlugin, format: Format) -> anyhow::Result<()> {
    check_name(&new.name)?;
    let template = Template::of(new.lang);
    let kind = if new.is_type {
        &DATA_TYPE
    } else if new.library {
        &LIBRARY
    } else if new.validator {
        &VALIDATOR
    } else {
        &RESOLVER
    };
    let Some(files) = template.files(kind, new.lang, &new.name) else {
        bail!(
            "there is no template for {} in {}; use {}",
            kind.what,
            template.language,
            kind.languages
        );
    };
    let folder = match &new.into {
        Some(parent) => parent.join(&new.name),
        None => PathBuf::from(&new.name),
    };
    write(&folder, &files)?;
    let view = ProjectView::new(
        template,
        kind,
        new,
        &folder,
        each(&files, |(path, _)| *path),
    );
    format.print(&view);
    let (folder, name) = (view.folder, &new.name);
    format.note(format_args!(
        "next: rejoin plugin build {folder} && rejoin plugin push {folder}/build/{name}.wasm && rejoin bucket create NAME {} {name}", kind.option
    ));
    Ok(())
}

views! {
    struct ProjectView from (template: &Template, kind: &ProjectKind, new: &NewPlugin, folder: &Path, files: Vec<&'static str>) {
        folder: String = folder.display().to_string(),
        lang: &'static str = new.lang.word(),
        files: Vec<&'static str> = files,
        #[serde(skip)]
        source: String = folder.join(template.source(kind)).display().to_string(),
        #[serde(skip)]
        language: &'static str,
        #[serde(skip)]
        needs: String = template.needs(),
        #[serde(skip)]
        what: &'static str = kind.what,
        #[serde(skip)]
        example: &'static str = kind.example,
        #[serde(skip)]
        fixtures: String = if new.library {
            String::new()
        } else {
            format!("  {}/fixtures  test inputs and expected results\n", folder.display())
        },
    } => "{folder} has {what} in {language}: {example}\n  \
          {source}  the rule\n\
          {fixtures}the build needs {needs}"
}

/// Names become folders, crates and rows of listings.
pub fn check_name(name: &str) -> anyhow::Result<()> {
    let is_letter = |byte: u8| byte.is_ascii_lowercase();
    let fits = |byte: u8| is_letter(byte) || byte.is_ascii_digit() || byte == b'-';
    let bytes = name.as_bytes();
    let good = bytes.first().is_some_and(|first| is_letter(*first))
        && bytes.iter().all(|byte| fits(*byte))
        && !name.ends_with('-')
        && !name.contains("--");
    ensure!(
        good && bytes.len() <= PLUGIN_NAME_BYTES_MAX,
        "{name:?} is not a valid plugin name; use 1 to {PLUGIN_NAME_BYTES_MAX} lower-case letters, digits and single `-`, a letter first"
    );
    Ok(())
}

fn write(folder: &Path, files: &[(&str, String)]) -> anyhow::Result<()> {
    let shown = folder.display();
    if let Some(parent) = folder.parent() {
        fs::create_dir_all(parent).with_context(|| format!("making {}", parent.display()))?;
    }
    // Not `create_dir_all`: whoever was here first keeps the folder.
    match fs::create_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            bail!("{shown} already exists; choose another name, or remove it first")
        }
        made => made.with_context(|| format!("making {shown}"))?,
    }
    for (path, text) in files {
        let path = folder.join(path);
        let write = || {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(&path, text)
        };
        write().with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_lower_case_letters_digits_and_single_dashes() {
        for good in ["a", "cart", "shopping-cart-2", &"x".repeat(64)] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        let long = "x".repeat(65);
        for bad in [
            "", "Cart", "2cart", "-cart", "cart-", "a--b", "a_b", "a/b", "../a", "ä", &long,
        ] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
