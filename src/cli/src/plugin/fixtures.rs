//! The fixture files beside a plugin. `rejoin_sandbox::fixtures` runs them.
//!
//! Invariant: a file that looks like a fixture is never skipped silently.

use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::names::Digest;
use rejoin_sandbox::fixtures::{FixtureResult, PreparedFixture};
use rejoin_sandbox::library::{Admitted, Library};
use std::path::{Path, PathBuf};

/// The files of a folder, by name; none if there is no such folder.
pub fn files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let context = || format!("reading {}", folder.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(context)? {
        let path = entry.with_context(context)?.path();
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        let is_hidden = path
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        if extension == "json" && !is_hidden {
            files.push(path);
        } else if extension != "md" && !is_hidden {
            errln!(
                "warning: {} is skipped, because it is no .json file",
                path.display()
            );
        }
    }
    files.sort();
    Ok(files)
}

/// Asks what the file asks and compares.
pub fn try_file(
    library: &Library,
    admitted: &Admitted,
    plugin: &Binding,
    file: &Path,
) -> anyhow::Result<FixtureResult> {
    let context = || format!("the fixture {}", file.display());
    let text = rejoin_system::text::read(file).with_context(context)?;
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    PreparedFixture::parse(&text, &stem, plugin)
        .and_then(|fixture| fixture.run(library, admitted))
        .with_context(context)
}

/// The plugin with these params and this fuel.
pub fn binding(plugin: Digest, params: Bytes, fuel: Option<u64>) -> Binding {
    let plain = Binding::new(plugin);
    Binding {
        params,
        fuel: fuel.unwrap_or(plain.fuel),
        ..plain
    }
}
