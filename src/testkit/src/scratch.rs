//! Where a survey of many databases keeps them: in memory if there is plenty, because a disk only adds time.

use std::path::PathBuf;

const MEMORY: &str = "/dev/shm";
/// Far more than the surveys that run at one time need. A container often has only 64 MiB.
const MEMORY_FREE_BYTES_MIN: u64 = 1 << 30;

/// The folder in which to make a temporary one.
pub fn parent() -> PathBuf {
    match rustix::fs::statvfs(MEMORY) {
        Ok(space) if space.f_bavail * space.f_frsize >= MEMORY_FREE_BYTES_MIN => MEMORY.into(),
        _ => std::env::temp_dir(),
    }
}
