//! The platform of Linux.
//!
//! Invariant: a filter only makes calls fail with an error; it never ends the process.

use super::usage::ProcessUsage;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, Signal, set_parent_process_death_signal, setrlimit};
use seccompiler::{BackendError, BpfProgram, SeccompAction, SeccompFilter};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

/// Whether synced writes are known to survive a power failure here.
pub const HAS_DURABLE_WRITES: bool = true;

/// A third of an ordinary thread's share of a busy core: enough to end a call within its time.
const NICENESS: i32 = 5;

/// The unit of the times in `/proc`, which is part of the kernel's interface.
const TICK_MS: u64 = 10;

#[cfg(target_arch = "x86_64")]
const SYNC_FILE_RANGE: i64 = 277;
/// On aarch64 and riscv64; seccompiler refuses all other processors.
#[cfg(not(target_arch = "x86_64"))]
const SYNC_FILE_RANGE: i64 = 84;

/// open, openat, openat2, socket, connect, execve, execveat, fork, vfork, clone, clone3, ptrace,
/// rename, renameat2, unlink, unlinkat.
#[cfg(target_arch = "x86_64")]
const CONFINED_CALLS: &[i64] = &[
    2, 257, 437, 41, 42, 59, 322, 57, 58, 56, 435, 101, 82, 316, 87, 263,
];
/// openat, openat2, socket, connect, execve, execveat, clone, clone3, ptrace, renameat2, unlinkat.
#[cfg(not(target_arch = "x86_64"))]
const CONFINED_CALLS: &[i64] = &[56, 437, 198, 203, 221, 281, 220, 435, 117, 276, 35];

/// Makes `sync_file_range` answer ENOSYS in every thread of this process and in its children. Sets `no_new_privs`.
pub fn hide_range_sync() -> io::Result<()> {
    let filter = refusing(&[SYNC_FILE_RANGE], Errno::NOSYS).map_err(io::Error::other)?;
    seccompiler::apply_filter_all_threads(&filter).map_err(io::Error::other)
}

/// Takes new files, sockets and programs from this process for good: they answer EPERM. Open pipes keep working.
///
/// The filter covers all threads, because the allocator has started one of its own.
pub fn confine() -> io::Result<()> {
    let filter = refusing(CONFINED_CALLS, Errno::PERM).map_err(io::Error::other)?;
    seccompiler::apply_filter_all_threads(&filter).map_err(io::Error::other)
}

/// A filter that allows everything but these calls. An empty list of rules matches whatever the arguments are.
fn refusing(calls: &[i64], answer: Errno) -> Result<BpfProgram, BackendError> {
    SeccompFilter::new(
        calls.iter().map(|call| (*call, Vec::new())).collect(),
        SeccompAction::Allow,
        SeccompAction::Errno(answer.raw_os_error().unsigned_abs()),
        std::env::consts::ARCH.try_into()?,
    )?
    .try_into()
}

/// Has the scheduler prefer all other threads of this process to the calling one, for good. Where that is refused, nothing changes.
pub fn lower_thread_priority() {
    let _ = rustix::process::nice(NICENESS);
}

/// Limits the address space of this process for good.
pub fn limit_memory(bytes: u64) -> io::Result<()> {
    let limit = Rlimit {
        current: Some(bytes),
        maximum: Some(bytes),
    };
    Ok(setrlimit(Resource::As, limit)?)
}

/// Has the kernel send SIGTERM to this process when its parent ends.
pub fn end_with_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::TERM))?)
}

/// A path that starts this program, even if its file was replaced or removed.
pub fn own_program() -> Option<&'static Path> {
    Some(Path::new("/proc/self/exe"))
}

/// What this process uses now. Never waits for a disk.
pub fn process_usage() -> ProcessUsage {
    let read = |file| fs::read_to_string(file).unwrap_or_default();
    let (ticks, status) = (
        cpu_ticks(&read("/proc/self/stat")),
        read("/proc/self/status"),
    );
    let descriptors = fs::read_dir("/proc/self/fd").ok();
    ProcessUsage {
        cpu: ticks.map(|ticks| Duration::from_millis(ticks * TICK_MS)),
        resident_bytes: number(&status, "VmRSS:").map(|kib| kib * 1024),
        threads: number(&status, "Threads:"),
        open_descriptors: descriptors.map(|open| open.count() as u64),
    }
}

/// User and system time: fields 14 and 15. Field 2 is the program's name in brackets, and may have any character.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut times = after_name.split_whitespace().skip(11);
    let mut next = || times.next()?.parse::<u64>().ok();
    Some(next()? + next()?)
}

/// The number on the line that begins with `name`.
fn number(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_the_program_does_not_shift_the_fields() {
        let stat = "7 (a) b 1) S 1 7 7 0 -1 4194304 90 0 0 0 120 34 5 6 20 0 9";
        assert_eq!(cpu_ticks(stat), Some(154));
        assert_eq!(cpu_ticks(""), None);
        assert_eq!(number("Name:\tx\nVmRSS:\t  52 kB\n", "VmRSS:"), Some(52));
    }

    /// The filter holds for a whole process, so the test runs itself again as a child.
    #[test]
    fn a_confined_thread_opens_neither_files_nor_sockets() {
        const CHILD: &str = "REJOIN_TEST_CONFINED";
        if std::env::var_os(CHILD).is_none() {
            let child = std::process::Command::new(std::env::current_exe().unwrap())
                .args(["a_confined_thread_opens", "--test-threads=1"])
                .env(CHILD, "1")
                .output()
                .unwrap();
            let printed = String::from_utf8_lossy(&child.stdout);
            return assert!(printed.contains("ok. 1 passed"), "{printed}");
        }
        // Another thread than this one installs it.
        std::thread::spawn(confine).join().unwrap().unwrap();
        let file = fs::File::open("/").unwrap_err();
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap_err();
        assert_eq!(file.kind(), io::ErrorKind::PermissionDenied);
        assert_eq!(socket.kind(), io::ErrorKind::PermissionDenied);
    }
}
