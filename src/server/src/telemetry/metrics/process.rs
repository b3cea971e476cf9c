//! What the process uses: CPU time, memory, threads and file descriptors.
//!
//! Invariant: a value that the system does not tell is left out, never shown as 0.

use super::definitions as metric;
use super::page::Page;
use rejoin_system::platform;
use rustix::process::{Resource, getrlimit};

/// Adds the metrics of this process.
pub fn write(page: &mut Page) {
    let usage = platform::process_usage();
    if let Some(cpu) = usage.cpu {
        page.fractions(&metric::PROCESS_CPU, [([], cpu.as_secs_f64())]);
    }
    for (metric, value) in [
        (&metric::PROCESS_MEMORY, usage.resident_bytes),
        (&metric::PROCESS_THREADS, usage.threads),
        (&metric::PROCESS_OPEN_FDS, usage.open_descriptors),
        (
            &metric::PROCESS_MAX_FDS,
            getrlimit(Resource::Nofile).current,
        ),
    ] {
        page.samples(metric, value.map(|value| ([], value)));
    }
}
