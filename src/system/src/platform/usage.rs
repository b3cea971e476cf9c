//! What a process uses of its machine.

use std::time::Duration;

/// A value that the system does not tell is `None`.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProcessUsage {
    /// User and system time.
    pub cpu: Option<Duration>,
    pub resident_bytes: Option<u64>,
    pub threads: Option<u64>,
    pub open_descriptors: Option<u64>,
}

/// The bytes that a thread has passed through system calls, whether or not they reached a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ThreadIo {
    pub read_bytes: u64,
    pub written_bytes: u64,
}
