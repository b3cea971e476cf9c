//! The `rejoin` binary: everything is in `rejoin_cli`.

use std::process::ExitCode;

/// Gives back to the system what a load has left.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    rejoin_cli::main()
}
