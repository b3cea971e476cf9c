//! What the process uses: CPU time, memory, threads and file descriptors.
//!
//! Reads `/proc`, which never waits for a disk.
//!
//! Invariant: a value that the system does not tell is left out, never shown as 0.

use super::definitions as metric;
use super::page::Page;
use rustix::process::{Resource, getrlimit};
use std::fs;

/// The unit of the times in `/proc`, which is part of the kernel's interface.
const TICKS_PER_SECOND: f64 = 100.0;

/// Adds the metrics of this process.
pub fn write(page: &mut Page) {
    let read = |file| fs::read_to_string(file).unwrap_or_default();
    if let Some(ticks) = cpu_ticks(&read("/proc/self/stat")) {
        let seconds = ticks as f64 / TICKS_PER_SECOND;
        page.fractions(&metric::PROCESS_CPU, [([], seconds)]);
    }
    let status = read("/proc/self/status");
    let resident = number(&status, "VmRSS:").map(|kib| kib * 1024);
    let open = fs::read_dir("/proc/self/fd").map(|open| open.count() as u64);
    for (metric, value) in [
        (&metric::PROCESS_MEMORY, resident),
        (&metric::PROCESS_THREADS, number(&status, "Threads:")),
        (&metric::PROCESS_OPEN_FDS, open.ok()),
        (
            &metric::PROCESS_MAX_FDS,
            getrlimit(Resource::Nofile).current,
        ),
    ] {
        page.samples(metric, value.map(|value| ([], value)));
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
}
