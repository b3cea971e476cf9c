//! `rejoin plugin test --watch`: tests again whenever an input changes.
//!
//! Polls by path, so it also sees editors that save by renaming, and files on shared folders.
//!
//! Invariant: a change during a test leads to another test, and no test's plugin stays in memory.

use super::offline::OfflineLibrary;
use super::{freshness, manifest, test};
use crate::arguments::TestPlugin;
use crate::failure::{CommandEffect, FailureView};
use crate::output::Format;
use crate::serve::Signals;
use crate::streams;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

/// A change counts once two polls agree, so that a half-saved file is rarely tested.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Ends at a signal, or after a test whose output nobody reads.
pub async fn run(arguments: &TestPlugin, format: Format) -> anyhow::Result<()> {
    let path = &arguments.path;
    anyhow::ensure!(
        path.exists(),
        "there is no file or folder {}",
        path.display()
    );
    if path.is_dir() {
        // Any other folder may be far too large to poll.
        anyhow::ensure!(
            path.join(manifest::FILE).is_file(),
            "{} is not a plugin project; name a script or a .wasm file",
            path.display()
        );
    }
    // A signal that killed the process would leave the library's folder behind.
    let mut signals = Signals::listen()?;
    let offline = test::library(arguments)?;
    let outcome = tokio::select! {
        outcome = repeat(arguments, &offline, format) => outcome,
        _ = signals.received() => Ok(()),
    };
    offline.library.stop();
    outcome
}

async fn repeat(
    arguments: &TestPlugin,
    offline: &OfflineLibrary,
    format: Format,
) -> anyhow::Result<()> {
    let mut tested = Inputs::read(arguments);
    loop {
        match test::run(arguments, offline, format).await {
            Ok(()) => format.note("passed"),
            Err(error) => errln!(
                "{}",
                format.render(&FailureView::new(&error, CommandEffect::Reads))
            ),
        }
        offline.clear()?;
        if streams::is_closed() {
            return Ok(());
        }
        format.note("waiting for changes; Ctrl-C quits\n");
        tested = next_change(|| Inputs::read(arguments), &tested).await;
    }
}

/// Waits until `read` gives something else than `seen`, and returns that.
pub async fn next_change<T: PartialEq>(read: impl Fn() -> T, seen: &T) -> T {
    let mut previous = read();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = read();
        if current == previous && current != *seen {
            return current;
        }
        previous = current;
    }
}

/// The state of what a test reads. `None` stands for what is missing or unreadable.
#[derive(PartialEq)]
struct Inputs {
    plugin: Option<FileStamp>,
    params: Option<FileStamp>,
    fixtures: Option<FileStamp>,
    is_built: bool,
}

#[derive(PartialEq)]
pub enum FileStamp {
    /// By content, because a build may write the same generated sources each time.
    Folder(String),
    File {
        inode: u64,
        bytes: u64,
        changed_at: (i64, i64),
    },
}

impl Inputs {
    fn read(arguments: &TestPlugin) -> Self {
        Self {
            plugin: FileStamp::read(&arguments.path),
            params: arguments.params.as_deref().and_then(FileStamp::read),
            fixtures: FileStamp::read(&test::fixtures_folder(arguments)),
            is_built: arguments.path.join(freshness::RECORD).exists(),
        }
    }
}

impl FileStamp {
    pub fn read(path: &Path) -> Option<Self> {
        let metadata = path.metadata().ok()?;
        if metadata.is_dir() {
            return freshness::fingerprint(path).ok().map(Self::Folder);
        }
        Some(Self::File {
            inode: metadata.ino(),
            bytes: metadata.len(),
            changed_at: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }
}
