//! Tells whether a project's sources have changed since `rejoin plugin build`.
//!
//! Compares contents, because checkouts and copies change the times of files. Files outside the project's folder are not seen.

use super::manifest;
use anyhow::Context as _;
use rejoin_sandbox::library::digest_of;
use std::io;
use std::path::Path;

pub const RECORD: &str = "build/sources.sha256";
/// What tools make, and what only the tests read. Hidden files do not count either.
const NOT_SOURCES: [&str; 7] = [
    "build",
    "target",
    "node_modules",
    "__pycache__",
    "zig-out",
    "fixtures",
    "evidence",
];

/// Notes the sources as they are after a build, which may have generated some.
pub fn record(project: &Path) -> anyhow::Result<()> {
    let path = project.join(RECORD);
    let written = fingerprint(project).and_then(|fingerprint| std::fs::write(&path, fingerprint));
    written.with_context(|| format!("writing {}", path.display()))
}

/// False without a record.
pub fn is_stale(project: &Path) -> bool {
    let recorded = std::fs::read_to_string(project.join(RECORD));
    recorded.is_ok_and(|recorded| fingerprint(project).ok() != Some(recorded))
}

/// For a file that may be the result of a project's build.
pub fn warn_if_stale(file: &Path) {
    let Ok(file) = file.canonicalize() else {
        return;
    };
    if let Some(project) = file
        .parent()
        .filter(|folder| folder.ends_with("build"))
        .and_then(Path::parent)
        && project.join(manifest::FILE).is_file()
        && is_stale(project)
    {
        errln!(
            "warning: the sources have changed since this file was built; run `rejoin plugin build {}`",
            project.display()
        );
    }
}

/// A hash of the sources in a folder.
pub fn fingerprint(folder: &Path) -> io::Result<String> {
    let mut lines = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || NOT_SOURCES.contains(&name.as_str()) {
            continue;
        }
        // Links to folders are not followed, because they can form a cycle.
        if entry.file_type()?.is_dir() {
            lines.push(format!("{name}/ {}", fingerprint(&entry.path())?));
        } else if entry.path().is_file() {
            lines.push(format!(
                "{name} {}",
                digest_of(&std::fs::read(entry.path())?)
            ));
        }
    }
    lines.sort();
    Ok(digest_of(lines.join("\n").as_bytes()).to_string())
}
