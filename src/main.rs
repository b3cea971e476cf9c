//! The `rejoin` binary: everything is in `rejoin_cli`.

use std::process::ExitCode;
use tikv_jemallocator::Jemalloc;

/// Gives back to the system what a load has left.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    rejoin_cli::main()
}
