//! What a node does whose disk has no room for its engine: waits until there is some, and starts over in place.
//!
//! A write that failed is never tried again, so the engine is at its end and its database has to be opened anew. The
//! process replaces its own program, so that nothing of the old one is left, and keeps its pid: whoever started it
//! sees no end, and no supervisor has to count restarts.
//!
//! Decides nothing about which failures are worth waiting for.
//!
//! Invariant: between two starts there was room for what opening may write, or a pause.

use anyhow::Context as _;
use rejoin_core::limits::disk::{ROOM_DOUBT_MS, ROOM_LOOK_MS, ROOM_TOLD_MS};
use rejoin_storage::open::OpenError;
use rejoin_storage::space::{CRITICAL_BYTES, Space, bytes_to_open};
use rejoin_system::platform;
use rejoin_system::supervisor::blocking;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::time::Instant;

/// Where the node listened, so that it is found there again.
pub struct ListenAddresses {
    pub client: SocketAddr,
    pub peer: SocketAddr,
    pub metrics: Option<SocketAddr>,
}

/// Whether an error at the start is the disk's, that it is full.
pub fn is_full(error: &anyhow::Error) -> bool {
    let is_opening = matches!(error.downcast_ref(), Some(OpenError::Full { .. }));
    let is_system = |cause: &io::Error| {
        let kind = cause.kind();
        kind == io::ErrorKind::StorageFull || kind == io::ErrorKind::QuotaExceeded
    };
    let causes = || error.chain().filter_map(|cause| cause.downcast_ref());
    is_opening || causes().any(is_system)
}

/// Whether the disk has too little room even to try a start, which first deletes what failed ones have left.
pub async fn lacks_room(folder: &Path) -> bool {
    let (free, _) = free_and_needed(folder).await;
    free.is_some_and(|free| free < CRITICAL_BYTES)
}

/// Asked away from the asynchronous threads: a disk that hangs must not keep signals from being heard.
async fn free_and_needed(folder: &Path) -> (Option<u64>, u64) {
    let folder = folder.to_owned();
    let look = move || (free_bytes(&folder), bytes_to_open(&folder));
    let looked = blocking("a look at the free space", look).await;
    looked.unwrap_or((None, CRITICAL_BYTES))
}

/// Resolves when there is room for a start, and says meanwhile how much is missing.
pub async fn wait_for_room(folder: &Path, why: &str) {
    let begun = Instant::now();
    let mut has_lacked = false;
    let mut told: Option<Instant> = None;
    loop {
        let (free, needed) = free_and_needed(folder).await;
        let lacks = free.is_some_and(|free| free < needed);
        has_lacked |= lacks;
        // Where the numbers say that there was room, they say nothing.
        if !lacks && (has_lacked || begun.elapsed() >= Duration::from_millis(ROOM_DOUBT_MS)) {
            return;
        }
        if told.is_none_or(|told| told.elapsed() >= Duration::from_millis(ROOM_TOLD_MS)) {
            told = Some(Instant::now());
            tracing::error!(
                why,
                folder = %folder.display(),
                free_bytes = free,
                needed_bytes = needed,
                "the disk is full: free some space, and this node will restart automatically"
            );
        }
        tokio::time::sleep(Duration::from_millis(ROOM_LOOK_MS)).await;
    }
}

/// Puts a new process in the place of this one, with the same arguments. Comes back only with an error.
pub fn restart(why: &str, at: Option<&ListenAddresses>) -> anyhow::Error {
    tracing::info!("{why}: restarting");
    let mut arguments = std::env::args_os();
    let name = arguments.next();
    let Some(program) = program() else {
        return anyhow::anyhow!("{why}, but the program's file is gone; start the node again");
    };
    let mut command = Command::new(program);
    command.args(arguments);
    if let Some(name) = name {
        command.arg0(name);
    }
    if let Some(at) = at {
        command.env("REJOIN_CLIENT", at.client.to_string());
        command.env("REJOIN_PEER", at.peer.to_string());
        if let Some(metrics) = at.metrics {
            command.env("REJOIN_METRICS", metrics.to_string());
        }
    }
    rejoin_server::telemetry::log::flush();
    let error = command.exec();
    let failed: Result<(), io::Error> = Err(error);
    match failed.context("starting over") {
        Err(error) => error,
        Ok(()) => anyhow::anyhow!("the restart did not replace this process"),
    }
}

/// This program, also if it was replaced or removed since it was started.
fn program() -> Option<PathBuf> {
    let own = std::env::current_exe().ok().filter(|path| path.exists());
    own.or_else(|| platform::own_program().map(Path::to_owned))
}

/// Of the folder, or of the nearest above it that exists.
fn free_bytes(folder: &Path) -> Option<u64> {
    let space = folder.ancestors().find_map(|above| match above {
        above if above.as_os_str().is_empty() => Space::of(Path::new(".")).ok(),
        above => Space::of(above).ok(),
    });
    space.map(|space| space.free)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_told_from_any_other_error_of_a_start() {
        let full = || OpenError::Full {
            folder: PathBuf::from("/data"),
            reason: "quota".to_owned(),
        };
        let wrapped = Err::<(), _>(full()).context("opening the data folder");
        assert!(is_full(&wrapped.expect_err("it is one")));
        let of = |kind: io::ErrorKind| anyhow::Error::from(io::Error::from(kind));
        assert!(is_full(
            &of(io::ErrorKind::StorageFull).context("the library")
        ));
        assert!(is_full(&of(io::ErrorKind::QuotaExceeded)));
        assert!(!is_full(&of(io::ErrorKind::PermissionDenied)));
        assert!(!is_full(&anyhow::anyhow!("no space left, says a text")));
    }

    #[test]
    fn room_is_looked_for_above_a_folder_that_is_not_there_yet() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let missing = folder.path().join("not/yet");
        assert!(free_bytes(&missing).is_some());
        assert!(free_bytes(Path::new("not-yet/either")).is_some());
    }
}
