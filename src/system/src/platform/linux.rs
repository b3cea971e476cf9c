//! The platform of Linux.
//!
//! Invariant: a filter only makes calls fail with an error; it never ends the process.

use super::usage::{ProcessUsage, ThreadIo};
use rustix::io::Errno;
use rustix::process::{
    Gid, Resource, Rlimit, Signal, Uid, set_parent_process_death_signal, setrlimit,
};
use rustix::thread::{capabilities, set_capabilities, set_thread_res_gid, set_thread_res_uid};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule, TargetArch,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

/// Whether synced writes are known to survive a power failure here.
pub const HAS_DURABLE_WRITES: bool = true;

/// A third of an ordinary thread's share of a busy core: enough to end a call within its time.
const NICENESS: i32 = 5;

/// The unit of the times in `/proc`, which is part of the kernel's interface.
const TICK_MS: u64 = 10;

/// What computing needs, and no call that takes a path or an address. Each exists on x86-64, arm64 and riscv64.
const COMPUTING_CALLS: &[i64] = &[
    // Pipes that are open already.
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_close,
    // Memory.
    libc::SYS_brk,
    libc::SYS_mmap,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_mprotect,
    libc::SYS_madvise,
    // Locks, clocks and the seeds of hash tables.
    libc::SYS_futex,
    libc::SYS_sched_yield,
    libc::SYS_sched_getaffinity,
    libc::SYS_getcpu,
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_nanosleep,
    libc::SYS_gettimeofday,
    libc::SYS_getrandom,
    libc::SYS_restart_syscall,
    // Ending, also by a stack overflow or `abort`.
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
    libc::SYS_getpid,
    libc::SYS_gettid,
    libc::SYS_exit,
    libc::SYS_exit_group,
];

/// Makes `sync_file_range` answer ENOSYS in every thread of this process and in its children. Sets `no_new_privs`.
pub fn hide_range_sync() -> io::Result<()> {
    let calls = CallRules::from([(libc::SYS_sync_file_range, Vec::new())]);
    install_filter(calls, failing_with(Errno::NOSYS), SeccompAction::Allow)
        .map_err(io::Error::other)
}

/// Leaves this process its memory and its open pipes, for good. Every other call answers EPERM, also one of a later kernel.
///
/// The filter covers all threads, because the allocator has started one of its own.
pub fn confine() -> io::Result<()> {
    let mut calls: CallRules = COMPUTING_CALLS
        .iter()
        .map(|call| (*call, Vec::new()))
        .collect();
    // `abort` signals the calling thread: glibc names the process, and musl the thread.
    let to_itself = first_argument_is(std::process::id()).map_err(io::Error::other)?;
    calls.insert(libc::SYS_tgkill, vec![to_itself.clone()]);
    calls.insert(libc::SYS_tkill, vec![to_itself]);
    install_filter(calls, SeccompAction::Allow, failing_with(Errno::PERM)).map_err(io::Error::other)
}

/// System calls with the arguments that they match. An empty list of rules matches any arguments.
type CallRules = BTreeMap<i64, Vec<SeccompRule>>;

fn first_argument_is(value: u32) -> Result<SeccompRule, BackendError> {
    let condition =
        SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, value.into())?;
    SeccompRule::new(vec![condition])
}

fn failing_with(error: Errno) -> SeccompAction {
    SeccompAction::Errno(error.raw_os_error().unsigned_abs())
}

fn install_filter(
    calls: CallRules,
    listed: SeccompAction,
    others: SeccompAction,
) -> Result<(), seccompiler::Error> {
    let processor = TargetArch::try_from(std::env::consts::ARCH)?;
    let program = BpfProgram::try_from(SeccompFilter::new(calls, others, listed, processor)?)?;
    seccompiler::apply_filter_all_threads(&program)
}

/// Gives the files that this thread and its later threads create to another user. Root keeps its right to open any file.
pub fn create_files_as(user: u32, group: u32) -> io::Result<()> {
    let rights = capabilities(None)?;
    set_thread_res_gid(None::<Gid>, Gid::from_raw(group), None::<Gid>)?;
    set_thread_res_uid(None::<Uid>, Uid::from_raw(user), None::<Uid>)?;
    // The change of user has cleared the effective capabilities.
    Ok(set_capabilities(None, rights)?)
}

/// The memory limit of this process's control group, as a container or systemd sets it.
pub fn memory_limit() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    lowest_memory_limit(Path::new("/sys/fs/cgroup"), &groups)
}

/// The memory of the machine.
pub fn physical_memory() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let total = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.split_whitespace().next()?.parse().ok()?;
    kib.checked_mul(1024)
}

/// A limit may be set on any group above the process's own. A container may see only the top of its path.
fn lowest_memory_limit(mount: &Path, groups: &str) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, group) = rest.split_once(":/")?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            "memory" => (mount.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let limit = |group: &Path| {
            let text = fs::read_to_string(root.join(group).join(file)).ok()?;
            text.trim().parse::<u64>().ok()
        };
        Path::new(group).ancestors().filter_map(limit).min()
    });
    limits.min()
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

/// The threads of this process by their ids; none if the kernel does not count their bytes. Never waits for a disk.
pub fn thread_io() -> BTreeMap<u32, ThreadIo> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten();
    threads
        .filter_map(|thread| {
            let thread = thread.ok()?;
            let id: u32 = thread.file_name().to_str()?.parse().ok()?;
            let counts = fs::read_to_string(thread.path().join("io")).ok()?;
            let io = ThreadIo {
                read_bytes: number(&counts, "rchar:")?,
                written_bytes: number(&counts, "wchar:")?,
            };
            Some((id, io))
        })
        .collect()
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

    #[test]
    fn the_memory_limit_is_the_lowest_above_the_process() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pods/memory.max", "4096\n"),
            ("pods/one/memory.max", "max\n"),
            ("small/memory.max", "1\n"),
            ("memory/memory.limit_in_bytes", "8192\n"),
        ] {
            let file = mount.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }
        let limit = |groups| lowest_memory_limit(mount.path(), groups);
        assert_eq!(limit("0::/pods/one\n"), Some(4096));
        assert_eq!(
            limit("5:cpu:/small\n4:memory:/docker/1f\n0::/\n"),
            Some(8192)
        );
        assert_eq!(limit("0::/other\n"), None);
    }

    /// The filter holds for a whole process, so the test runs itself again as a child.
    #[test]
    fn a_confined_thread_reaches_no_file_socket_or_process() {
        const FOLDER: &str = "REJOIN_TEST_CONFINED";
        let Some(folder) = std::env::var_os(FOLDER) else {
            let folder = tempfile::tempdir().unwrap();
            let child = std::process::Command::new(std::env::current_exe().unwrap())
                .args(["a_confined_thread_reaches", "--test-threads=1"])
                .env(FOLDER, folder.path())
                .output()
                .unwrap();
            let printed = String::from_utf8_lossy(&child.stdout);
            return assert!(printed.contains("ok. 1 passed"), "{printed}");
        };
        let old = Path::new(&folder).join("old");
        let new = Path::new(&folder).join("new");
        let open = fs::File::create(&old).unwrap();
        let parent = rustix::process::getppid().unwrap();
        // Another thread than this one installs it.
        std::thread::spawn(confine).join().unwrap().unwrap();
        for (call, outcome) in [
            ("open", fs::File::open(&old).map(drop)),
            ("socket", std::net::UdpSocket::bind("127.0.0.1:0").map(drop)),
            ("link", fs::hard_link(&old, &new)),
            ("symlink", std::os::unix::fs::symlink(&old, &new)),
            ("mkdir", fs::create_dir(&new)),
            ("rename", fs::rename(&old, &new)),
            ("truncate", open.set_len(0)),
            (
                "kill",
                rustix::process::test_kill_process(parent).map_err(io::Error::from),
            ),
        ] {
            let refusal = outcome.map_err(|error| error.kind());
            assert_eq!(refusal, Err(io::ErrorKind::PermissionDenied), "{call}");
        }
    }
}
