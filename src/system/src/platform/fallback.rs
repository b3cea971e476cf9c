//! The platform of Unix systems other than Linux. It uses only POSIX.
//!
//! Invariant: it has the items of `linux`, and reports no durability and no confinement.

use super::usage::{ProcessUsage, ThreadIo};
use rustix::process::{Signal, getpid, getppid, kill_process};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The tests of power loss run on Linux only, so nothing is promised here.
pub const HAS_DURABLE_WRITES: bool = false;

/// Does nothing: only Linux has `sync_file_range`.
pub fn hide_range_sync() -> io::Result<()> {
    Ok(())
}

/// Fails: there is no seccomp.
pub fn confine() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Fails: there are no capabilities that would keep root's rights.
pub fn create_files_as(_user: u32, _group: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// `None`: there are no control groups.
pub fn memory_limit() -> Option<u64> {
    None
}

/// `None`: it is unknown.
pub fn physical_memory() -> Option<u64> {
    None
}

/// Does nothing: elsewhere a nice value is that of the whole process.
pub fn lower_thread_priority() {}

/// Does nothing: a process on macOS starts with more address space than a useful limit allows.
pub fn limit_memory(_bytes: u64) -> io::Result<()> {
    Ok(())
}

/// Sends SIGTERM to this process soon after its parent ends, when another process has adopted it.
#[expect(
    clippy::disallowed_methods,
    reason = "the thread starts before the node, and ends it"
)]
pub fn end_with_parent() -> io::Result<()> {
    let parent = getppid();
    let watch = move || {
        while getppid() == parent {
            std::thread::sleep(PARENT_CHECK_INTERVAL);
        }
        kill_process(getpid(), Signal::TERM)
    };
    let thread = std::thread::Builder::new().name("parent".to_owned());
    thread.spawn(watch).map(drop)
}

/// `None`: a program that was removed has no path.
pub fn own_program() -> Option<&'static Path> {
    None
}

/// Knows no thread.
pub fn thread_io() -> BTreeMap<u32, ThreadIo> {
    BTreeMap::new()
}

/// Knows no value.
pub fn process_usage() -> ProcessUsage {
    ProcessUsage::default()
}
