//! Makes sled sync, and proves on the running system that it does.
//!
//! On Linux sled believes `sync_file_range`, which neither writes metadata nor empties the disk's cache;
//! power loss then loses acknowledged writes (law 8). It syncs the file properly when the kernel answers
//! ENOSYS to that call, so a seccomp filter makes the kernel answer so, for this process and its
//! children. On other systems nothing is promised. See `docs/design.md#durability-on-sled`.
//!
//! Does not sync anything itself: that happens inside sled's log write.
//!
//! Invariant: `verify` says `Ok` only after watching sled take the safe path in this very process.

use crate::sled_engine::probe;
use rejoin_system::platform;
use std::path::Path;
use std::sync::OnceLock;

/// Why nothing on this system can be promised to be durable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotDurable {
    /// This is not Linux.
    #[error(
        "durable writes are supported only on Linux; on this system a node is for development, and its `peer` \
         address must be on loopback"
    )]
    Platform,
    /// The filter is not there: the process did not call `install`, or could not.
    #[error(
        "sled still trusts sync_file_range, so a power failure could lose acknowledged writes; call \
         storage::durability::install before the first thread starts, run on Linux x86_64, aarch64 or \
         riscv64 with seccomp allowed, or use buffered buckets only"
    )]
    Unfiltered,
    /// The kernel or a container runtime did not take the filter.
    #[error(
        "the seccomp filter that makes sled sync was not accepted: {0}; allow seccomp for this process \
         (container profile, kernel option CONFIG_SECCOMP_FILTER), or use buffered buckets only"
    )]
    Refused(String),
    /// The probe met something else than the two answers it knows.
    #[error(
        "cannot tell whether sled syncs here: {0}; make /dev/null and a writable data folder available \
         to this process, or use buffered buckets only"
    )]
    Unknown(String),
}

/// Makes `sync_file_range` answer ENOSYS in every thread of this process and in its children.
///
/// Call it first thing in `main`. Calling it again changes nothing. Sets `no_new_privs`: programs
/// started from here gain no rights by setuid.
pub fn install() -> Result<(), NotDurable> {
    static DONE: OnceLock<Result<(), NotDurable>> = OnceLock::new();
    let install =
        || platform::hide_range_sync().map_err(|error| NotDurable::Refused(error.to_string()));
    DONE.get_or_init(install).clone()
}

/// Proves that sled syncs its log in this process; leaves nothing behind in `folder`.
///
/// sled gets a database file that leads to `/dev/null` and is asked to flush. The system call itself
/// answers: with the filter sled goes on to fsync, which such a file answers with EINVAL; without it
/// `sync_file_range` answers ESPIPE.
pub fn verify(folder: &Path) -> Result<(), NotDurable> {
    let folder = tempfile::Builder::new()
        .prefix("probe-")
        .tempdir_in(folder)
        .map_err(|error| NotDurable::Unknown(error.to_string()))?;
    match probe::flush_to_nowhere(folder.path()) {
        Ok(probe::SyncCall::Synced) => Ok(()),
        Ok(probe::SyncCall::RangeOnly) => Err(NotDurable::Unfiltered),
        Err(why) => Err(NotDurable::Unknown(why)),
    }
}
