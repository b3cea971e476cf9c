//! What compiling may cost: bombs that pass every count still meet the limits of the child process.
//!
//! Invariant: the budgets here are small, so that the tests are quick; the mechanism is the real one.

use super::plugins::{PICK_FIRST, TempLibrary, Text, compiler, settings};
use rejoin_sandbox::compiler::{CompileBudget, Compiler};
use rejoin_sandbox::inspection::{StructureLimits, inspect};
use rejoin_sandbox::upload_error::UploadError;
use std::path::PathBuf;

/// A plugin within all limits that is expensive to compile: many loops over many live locals.
fn bomb(functions: usize) -> Vec<u8> {
    const LOCALS: usize = 900;
    let mut body = format!(
        "(func (param i64) (result i64) (local {})",
        "i64 ".repeat(LOCALS)
    );
    for i in 0..3_000 {
        let (to, from) = (1 + i % LOCALS, 1 + (i * 7 + 3) % LOCALS);
        body += &format!(
            "(loop (local.set {to} (i64.add (local.get {from}) (local.get 0)))
                   (br_if 0 (i64.eqz (local.get {to}))))"
        );
    }
    body += " (local.get 1))";
    let bytes = Text::resolver(PICK_FIRST)
        .with("more", &body.repeat(functions))
        .component();
    inspect(&bytes, &StructureLimits::default()).expect("a bomb passes the counts");
    bytes
}

/// The plain budget, except for the clock: a busy machine must not decide which limit is met.
fn patient() -> CompileBudget {
    CompileBudget {
        wall_ms: settings().compile.wall_ms,
        ..CompileBudget::default()
    }
}

async fn compile(component: &[u8], budget: CompileBudget) -> Result<Vec<u8>, UploadError> {
    Compiler::new(compiler(), budget).compile(component).await
}

fn budget_of(error: UploadError) -> String {
    match error {
        UploadError::CompileBudget { budget } => budget,
        other => panic!("{other}"),
    }
}

/// The address space that the binary's own segments take. Unoptimised, that is most of what the compiler needs.
fn program_bytes() -> u64 {
    const LOADED_SEGMENT: u64 = 1;
    let elf = std::fs::read(compiler()).expect("the binary");
    let number = |at: u64, length: usize| {
        let bytes = elf[at as usize..][..length].iter().rev();
        bytes.fold(0, |number, byte| (number << 8) | u64::from(*byte))
    };
    // The offsets are those of a little-endian ELF64 file.
    let (first, size, count) = (number(32, 8), number(54, 2), number(56, 2));
    (0..count)
        .map(|index| first + index * size)
        .filter(|header| number(*header, 4) == LOADED_SEGMENT)
        .map(|header| number(header + 40, 8))
        .sum()
}

#[tokio::test]
async fn a_plain_plugin_compiles_within_32_mib_beside_the_program() {
    let mut budget = patient();
    budget.memory_bytes = program_bytes() + (32 << 20);
    let component = Text::resolver(PICK_FIRST).component();
    compile(&component, budget)
        .await
        .unwrap_or_else(|error| panic!("{error}"));
}

#[tokio::test]
async fn a_bomb_meets_the_limit_of_cpu_time() {
    let budget = CompileBudget {
        cpu_s: 1,
        ..patient()
    };
    let error = compile(&bomb(12), budget).await.unwrap_err();
    assert_eq!(error.code(), "P040");
    assert_eq!(budget_of(error), "1 s of CPU time");
}

/// The limit decides what fails first: the growth of the stack, or one of several kinds of allocation.
#[tokio::test]
async fn a_bomb_meets_the_limit_of_memory() {
    let (bomb, program_mib) = (bomb(12), program_bytes() >> 20);
    for mib in [0, 4, 8, 12, 16, 32].map(|spare| program_mib + spare) {
        let budget = CompileBudget {
            memory_bytes: mib << 20,
            ..patient()
        };
        let error = compile(&bomb, budget).await.unwrap_err();
        assert_eq!(budget_of(error), format!("{mib} MiB of memory"));
    }
}

#[tokio::test]
async fn compilation_that_meets_the_wall_clock_reports_a_busy_node() {
    let budget = CompileBudget {
        wall_ms: 100,
        ..patient()
    };
    let error = compile(&bomb(12), budget).await.unwrap_err();
    assert_eq!(error.code(), "P043", "{error}");
    assert!(error.is_hosts_fault(), "{error}");
}

#[tokio::test]
async fn a_bomb_costs_the_library_nothing_but_the_wait() {
    let mut tight = settings();
    tight.compile.cpu_s = 1;
    let temp = TempLibrary::with(tight);
    let refused = temp.library.admit(bomb(12).into()).await;
    assert_eq!(refused.unwrap_err().code(), "P040");
    assert_eq!(temp.library.list(), Ok(vec![]));
    temp.admit(Text::resolver(PICK_FIRST).component()).await;
}

#[tokio::test]
async fn a_missing_or_foreign_compiler_is_the_nodes_fault() {
    for program in ["/no/such/program", "/bin/false", "/bin/cat"] {
        let compiler = Compiler::new(PathBuf::from(program), patient());
        let error = compiler
            .compile(&Text::resolver(PICK_FIRST).component())
            .await
            .unwrap_err();
        assert_eq!(error.code(), "P042", "{program}: {error}");
        assert!(error.is_hosts_fault(), "{error}");
    }
}

#[tokio::test]
async fn what_is_no_component_is_refused_by_the_child_too() {
    let error = compile(b"\0asm\x0d\0\x01\0\xff", patient())
        .await
        .unwrap_err();
    assert_eq!(error.code(), "P041", "{error}");
}
