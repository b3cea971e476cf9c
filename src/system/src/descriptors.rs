//! How many files this process may have open, connections among them.
//!
//! Does not allocate descriptors: the code that opens connections does.
//!
//! Invariant: an error caused by a lack of descriptors is distinguished from a disk error.

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit, setrlimit};
use std::io;

/// Raises the limit of this process towards `wanted`, as far as permitted, and returns the resulting limit.
pub fn raise_limit(wanted: usize) -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    let count = |limit: Option<u64>| {
        limit.map_or(usize::MAX, |limit| {
            usize::try_from(limit).unwrap_or(usize::MAX)
        })
    };
    let (current, maximum) = (count(limit.current), count(limit.maximum));
    if current >= wanted {
        return current;
    }
    let raised = wanted.min(maximum);
    limit.current = Some(raised as u64);
    match setrlimit(Resource::Nofile, limit) {
        Ok(()) => raised,
        Err(error) => {
            tracing::warn!(%error, current, "cannot raise the open file limit");
            current
        }
    }
}

/// Whether an open call failed for a transient reason and had no effect: the process or the machine had too many files open, or a
/// signal interrupted it.
pub fn is_passing(error: &io::Error) -> bool {
    let passing = [Errno::MFILE, Errno::NFILE, Errno::INTR, Errno::AGAIN];
    Errno::from_io_error(error).is_some_and(|errno| passing.contains(&errno))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_open_files_pass_and_a_broken_disk_does_not() {
        let of = |errno: Errno| is_passing(&io::Error::from(errno));
        assert!(of(Errno::MFILE) && of(Errno::NFILE) && of(Errno::INTR));
        assert!(!of(Errno::IO) && !of(Errno::NOSPC) && !of(Errno::NOENT));
    }
}
