//! The hidden subcommand `rejoin compile-guest`: a component on stdin, native code on stdout.
//!
//! Runs with no environment and no folder, takes its limits from the command line and imposes them on
//! itself before it reads a byte. Never runs the guest.
//!
//! Invariant: ends by itself, since CPU time and memory are bounded and stdin ends with the parent.

use crate::engine::tunables;
use rejoin_core::limits::PLUGIN_BYTES_MAX;
use rejoin_system::platform;
use rustix::process::{Resource, Rlimit, setrlimit};
use std::io::{Read, Write};
use std::panic::{UnwindSafe, catch_unwind, resume_unwind};
use std::process::ExitCode;

/// The first argument that leads here.
pub const SUBCOMMAND: &str = "compile-guest";
/// The component is at fault.
pub(super) const EXIT_REFUSED: u8 = 3;
/// The component wants more memory than is granted.
pub(super) const EXIT_BUDGET: u8 = 4;
/// Whoever started this process is at fault.
const EXIT_USAGE: u8 = 5;
/// The stack that is mapped before memory is limited. The kernel starts a process with an eighth of it.
const STACK_BYTES: usize = 1 << 20;

/// Runs the subcommand with the arguments that follow its name: CPU seconds, bytes of address space.
pub fn main(arguments: impl Iterator<Item = String>) -> ExitCode {
    match limits(arguments).and_then(bound) {
        Ok(()) => {}
        Err(message) => return complain(EXIT_USAGE, &message),
    }
    match read().and_then(|component| catching_lack_of_memory(|| compile(&component))) {
        Ok(artefact) => write(&artefact),
        Err(message) if is_lack_of_memory(&message) => complain(EXIT_BUDGET, &message),
        Err(message) => complain(EXIT_REFUSED, &message),
    }
}

struct Limits {
    cpu_s: u64,
    memory_bytes: u64,
}

fn limits(mut arguments: impl Iterator<Item = String>) -> Result<Limits, String> {
    let mut number = |what: &str| {
        let text = arguments.next().unwrap_or_default();
        text.parse::<u64>()
            .map_err(|error| format!("{what} {text:?}: {error}"))
    };
    Ok(Limits {
        cpu_s: number("CPU seconds")?,
        memory_bytes: number("bytes of memory")?,
    })
}

/// From the soft limit of CPU time on, SIGXCPU tells the parent which limit was met.
fn bound(limits: Limits) -> Result<(), String> {
    let set = |resource, soft, hard| {
        let limit = Rlimit {
            current: Some(soft),
            maximum: Some(hard),
        };
        setrlimit(resource, limit).map_err(|error| format!("no limit on {resource:?}: {error}"))
    };
    set(Resource::Core, 0, 0)?;
    set(Resource::Cpu, limits.cpu_s, limits.cpu_s + 1)?;
    grow_stack();
    let limited = platform::limit_memory(limits.memory_bytes);
    limited.map_err(|error| format!("no limit on memory: {error}"))?;
    // A second fence: the compiler reads what a stranger wrote, and has no use for files, sockets or programs.
    // Where the kernel has no such filter, the limits above still hold, and plugins are still served.
    let _ = platform::confine();
    Ok(())
}

/// A stack that cannot grow at the limit of memory ends the process with SIGSEGV, which looks like a broken compiler.
#[inline(never)]
fn grow_stack() {
    std::hint::black_box(&mut [0u8; STACK_BYTES]);
}

fn read() -> Result<Vec<u8>, String> {
    // Wrapping a core module adds a little to the largest upload.
    let limit = 2 * PLUGIN_BYTES_MAX as u64;
    let mut component = Vec::new();
    let stdin = std::io::stdin().lock();
    match stdin.take(limit).read_to_end(&mut component) {
        Ok(_) => Ok(component),
        Err(error) => Err(format!("stdin: {error}")),
    }
}

fn compile(component: &[u8]) -> Result<Vec<u8>, String> {
    let engine = wasmtime::Engine::new(&tunables()).map_err(|error| format!("{error:#}"))?;
    // Only the script engine comes as a core module.
    let artefact = if wasmparser::Parser::is_core_wasm(component) {
        engine.precompile_module(component)
    } else {
        engine.precompile_component(component)
    };
    artefact.map_err(|error| format!("{error:#}"))
}

/// Whether a message is the system's or Wasmtime's report of a failed allocation.
fn is_lack_of_memory(message: &str) -> bool {
    [
        "Cannot allocate memory",
        "stdin: out of memory",
        "out of memory (failed to allocate",
    ]
    .iter()
    .any(|report| message.contains(report))
}

/// Depending on where an allocation fails, Wasmtime aborts, returns an error or panics. This turns that panic into an error.
fn catching_lack_of_memory<T>(
    work: impl FnOnce() -> Result<T, String> + UnwindSafe,
) -> Result<T, String> {
    catch_unwind(work).unwrap_or_else(|panic| match panic.downcast_ref::<String>() {
        Some(message) if is_lack_of_memory(message) => Err(message.clone()),
        _ => resume_unwind(panic),
    })
}

#[expect(
    clippy::disallowed_methods,
    reason = "the child answers its parent here"
)]
fn write(artefact: &[u8]) -> ExitCode {
    match std::io::stdout().lock().write_all(artefact) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => complain(EXIT_USAGE, &format!("stdout: {error}")),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the child answers its parent here"
)]
fn complain(code: u8, message: &str) -> ExitCode {
    let line = format!("{}\n", message.replace('\n', "; "));
    // If the parent reads no more, the exit status says enough.
    let _ = std::io::stderr().lock().write_all(line.as_bytes());
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_over_a_failed_allocation_is_a_lack_of_memory() {
        let failure = wasmtime::OutOfMemory::new(4096);
        let ended =
            catching_lack_of_memory::<()>(|| panic!("unhandled out-of-memory error: {failure}"));
        assert!(is_lack_of_memory(&ended.unwrap_err()));
    }

    #[test]
    #[should_panic(expected = "index 7")]
    fn any_other_panic_stays_a_panic() {
        let index = std::hint::black_box(7);
        let _ = catching_lack_of_memory::<()>(|| panic!("index {index}"));
    }
}
