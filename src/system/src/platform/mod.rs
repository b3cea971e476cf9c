//! What only Linux has: seccomp, `/proc` and `prctl`. Other Unix systems get a fall-back that is enough for `rejoin dev`.
//!
//! Invariant: no other module needs an interface that only Linux has; `tests/in_process/architecture` checks the known ones.

#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
mod fallback;
#[cfg(all(target_os = "linux", any(test, not(feature = "portable"))))]
mod linux;
pub mod usage;

#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub use fallback::*;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;

/// A path that starts the release that is running, also after a package upgrade has replaced its file, where the system has one.
pub fn running_program() -> std::io::Result<std::path::PathBuf> {
    own_program().map_or_else(std::env::current_exe, |path| Ok(path.to_owned()))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::{fallback, linux};

    /// The items of an array have one type, so a signature that differs does not compile.
    #[test]
    fn the_fallback_has_the_interface_of_linux_and_promises_nothing() {
        let _ = [linux::confine, fallback::confine];
        let _ = [linux::hide_range_sync, fallback::hide_range_sync];
        let _ = [
            linux::lower_thread_priority,
            fallback::lower_thread_priority,
        ];
        let _ = [linux::limit_memory, fallback::limit_memory];
        let _ = [linux::end_with_parent, fallback::end_with_parent];
        let _ = [linux::create_files_as, fallback::create_files_as];
        let _ = [linux::memory_limit, fallback::memory_limit];
        let _ = [linux::thread_io, fallback::thread_io];
        let memory = [linux::physical_memory, fallback::physical_memory];
        assert_eq!(memory.map(|read| read() > Some(1 << 20)), [true, false]);
        let durable = [linux::HAS_DURABLE_WRITES, fallback::HAS_DURABLE_WRITES];
        assert_eq!(durable, [true, false]);
        let program = [linux::own_program, fallback::own_program];
        assert_eq!(program.map(|find| find().is_some()), [true, false]);
        let usage = [linux::process_usage, fallback::process_usage];
        assert_eq!(usage.map(|read| read().threads.is_some()), [true, false]);
    }

    #[test]
    fn the_fallback_lets_a_node_and_its_compiler_start_and_says_that_it_confines_nothing() {
        fallback::hide_range_sync().expect("nothing to do");
        fallback::end_with_parent().expect("a thread");
        fallback::limit_memory(1).expect("nothing to do");
        let refused = fallback::confine().expect_err("it cannot");
        assert_eq!(refused.kind(), std::io::ErrorKind::Unsupported);
    }
}
