//! The platform of Unix systems other than Linux. It asks the system for nothing, so it compiles everywhere.
//!
//! Invariant: it has the items of `linux`, and reports no durability and no confinement.

use super::usage::{ProcessUsage, ThreadIo};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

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

/// Does nothing: the process outlives a parent that is killed.
pub fn end_with_parent() -> io::Result<()> {
    Ok(())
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
