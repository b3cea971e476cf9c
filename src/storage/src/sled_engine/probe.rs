//! Asks sled, by its own system calls, how it syncs here.
//!
//! The database file leads to `/dev/null`: written bytes vanish, `sync_file_range` answers ESPIPE and
//! fsync EINVAL, so the error of a flush tells which of them sled went by. sled locks its file, so probes
//! of several processes wait for each other; where somebody holds `/dev/null` for good, `/dev/zero`
//! answers the same.
//!
//! Invariant: an answer other than the two expected is reported, never guessed at.

use super::database;
use crate::fault::guarded;
use std::path::Path;

/// Which call sled's flush ended with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncCall {
    /// fsync: what was flushed survives power loss.
    Synced,
    /// `sync_file_range`: it does not.
    RangeOnly,
}

/// Flushes a sled whose file takes everything and keeps nothing. Leaves files in `folder`.
pub fn flush_to_nowhere(folder: &Path) -> Result<SyncCall, String> {
    flush_to("/dev/null", &folder.join("null")).or_else(|why| {
        flush_to("/dev/zero", &folder.join("zero")).map_err(|also| why + "; " + &also)
    })
}

fn flush_to(device: &str, folder: &Path) -> Result<SyncCall, String> {
    std::fs::create_dir(folder)
        .and_then(|()| std::os::unix::fs::symlink(device, folder.join("db")))
        .map_err(|error| format!("cannot link to {device} in {}: {error}", folder.display()))?;
    let config = database::config(folder, 1024 * 1024);
    match guarded(|| database::open_patiently(&config)?.flush()) {
        Err(fault) => judge(device, &format!("{fault:?}")),
        Ok(bytes) => Err(format!("a flush of {bytes} bytes to {device} succeeded")),
    }
}

fn judge(device: &str, fault: &str) -> Result<SyncCall, String> {
    match fault {
        _ if fault.contains("os error 22") || fault.contains("code: 22") => Ok(SyncCall::Synced),
        _ if fault.contains("os error 29") || fault.contains("code: 29") => Ok(SyncCall::RangeOnly),
        _ => Err(format!("flushing sled to {device} gave {fault}")),
    }
}
