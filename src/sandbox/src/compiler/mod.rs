//! Compiles components in a process of its own, so that a bomb takes that process and nothing else.
//!
//! The child bounds its own CPU time and address space; the parent bounds its wall clock and output,
//! runs one at a time and gives it no environment. Does not inspect what it is given. Only CPU time and memory count against
//! a plugin: a child that meets the wall clock first was kept waiting by other work.
//!
//! Invariant: what a compilation costs the node is bounded, whatever the component is.

pub mod child;

use crate::upload_error::UploadError;
use rejoin_core::limits::{
    ARTEFACT_BYTES_MAX, COMPILE_CPU_S, COMPILE_MEMORY_BYTES, COMPILE_WALL_MS, PLUGIN_BYTES_DEFAULT,
};
use rejoin_system::running_time::timeout;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;

/// The binary of `cargo run` compiles several times slower, and must accept the plugins that a release accepts.
const SLOWNESS: u64 = if cfg!(debug_assertions) { 3 } else { 1 };

/// What one compilation may cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompileBudget {
    pub cpu_s: u64,
    pub memory_bytes: u64,
    pub wall_ms: u64,
}

impl Default for CompileBudget {
    fn default() -> Self {
        Self {
            cpu_s: COMPILE_CPU_S,
            memory_bytes: COMPILE_MEMORY_BYTES,
            wall_ms: COMPILE_WALL_MS,
        }
    }
}

impl CompileBudget {
    /// The budget of a node that takes uploads of so many bytes: an operator who takes larger ones than most grants more.
    pub fn for_uploads_upto(plugin_bytes: usize) -> Self {
        let plain = Self::default();
        let factor = (plugin_bytes / PLUGIN_BYTES_DEFAULT).max(1) as u64;
        Self {
            cpu_s: plain.cpu_s * factor * SLOWNESS,
            memory_bytes: plain.memory_bytes * factor,
            wall_ms: plain.wall_ms * factor * SLOWNESS,
        }
    }

    /// The budget for a plugin that was accepted before: the most that any release has granted an upload.
    pub fn for_stored() -> Self {
        let plain = Self::default();
        Self {
            cpu_s: plain.cpu_s * 16,
            memory_bytes: plain.memory_bytes * 4,
            wall_ms: plain.wall_ms * 16,
        }
    }

    /// What compiling so many bytes may cost. A small file gets the plain budget, so that a bomb of some kilobytes costs no
    /// more than ever. Python's 18 MB were measured to take 15 to 20 s of CPU time, and less memory than the plain budget.
    fn of_upload(&self, bytes: usize) -> Self {
        let factor = 1 + bytes.saturating_sub(1 << 20).div_ceil(4 << 20) as u64;
        Self {
            cpu_s: self.cpu_s * factor,
            memory_bytes: self.memory_bytes,
            wall_ms: self.wall_ms * factor,
        }
    }
}

/// Starts one child after the other.
pub struct Compiler {
    executable: PathBuf,
    budget: CompileBudget,
    turn: Semaphore,
}

/// Of what a child says about a failure, this much is read.
const COMPLAINT_BYTES_MAX: u64 = 4 * 1024;

impl Compiler {
    /// `executable` is a `rejoin` binary, as a rule this one.
    pub fn new(executable: PathBuf, budget: CompileBudget) -> Self {
        Self {
            executable,
            budget,
            turn: Semaphore::new(1),
        }
    }

    /// Turns a component into native code for `engine::tunables` on this machine.
    pub async fn compile(&self, component: &[u8]) -> Result<Vec<u8>, UploadError> {
        self.compile_within(component, &self.budget).await
    }

    /// The same within another budget than this compiler's own.
    pub(crate) async fn compile_within(
        &self,
        component: &[u8],
        budget: &CompileBudget,
    ) -> Result<Vec<u8>, UploadError> {
        // The semaphore is never closed; if it were, compiling without a turn would still be right.
        let _turn = self.turn.acquire().await.ok();
        let budget = budget.of_upload(component.len());
        let wall = Duration::from_millis(budget.wall_ms);
        let mut child = self.start(&budget)?;
        match timeout(wall, converse(&mut child, component)).await {
            Ok(Ok(said)) => self.judge(said, &budget),
            Ok(Err(error)) => Err(broken(format!("its compiler process was lost: {error}"))),
            Err(_) => {
                // Dropping the child would kill it too, but not wait until it is gone.
                let _ = child.kill().await;
                Err(UploadError::Busy {
                    limit_ms: budget.wall_ms,
                })
            }
        }
    }

    fn start(&self, budget: &CompileBudget) -> Result<Child, UploadError> {
        let mut command = Command::new(&self.executable);
        command
            .arg(child::SUBCOMMAND)
            .arg(budget.cpu_s.to_string())
            .arg(budget.memory_bytes.to_string())
            .env_clear()
            .current_dir("/")
            // The allocator's background thread would count against the limit on address space.
            .env("_RJEM_MALLOC_CONF", "background_thread:false")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let executable = self.executable.display();
        command
            .spawn()
            .map_err(|error| broken(format!("{executable} cannot be started: {error}")))
    }

    fn judge(&self, said: Said, budget: &CompileBudget) -> Result<Vec<u8>, UploadError> {
        // First: the pipe was closed on such a child, and the status that it ends with is no fault of the node.
        if said.artefact.len() > ARTEFACT_BYTES_MAX {
            return Err(UploadError::CompileBudget {
                budget: format!("{ARTEFACT_BYTES_MAX} bytes of native code"),
            });
        }
        if said.status.success() {
            return Ok(said.artefact);
        }
        let message = said
            .complaint
            .lines()
            .map(str::trim)
            .find(|line| !line.is_empty())
            .unwrap_or("")
            .to_owned();
        match (said.status.signal(), said.status.code()) {
            (Some(signal), _) => killed(signal, &said.complaint, budget),
            (None, Some(code)) if code == i32::from(child::EXIT_REFUSED) => {
                Err(UploadError::CompileRefused { message })
            }
            (None, Some(code)) if code == i32::from(child::EXIT_BUDGET) => {
                Err(out_of_memory(budget))
            }
            (None, code) => Err(broken(format!(
                "{} exited with {code:?}: {message}",
                self.executable.display()
            ))),
        }
    }
}

/// A child that a signal ended has met a limit: it has no other business with signals.
fn killed(signal: i32, complaint: &str, budget: &CompileBudget) -> Result<Vec<u8>, UploadError> {
    const SIGABRT: i32 = 6;
    const SIGXCPU: i32 = 24;
    match signal {
        SIGXCPU => Err(UploadError::CompileBudget {
            budget: format!("{} s of CPU time", budget.cpu_s),
        }),
        SIGABRT if complaint.contains("overflowed its stack") => {
            let budget = "the compiler's stack".to_owned();
            Err(UploadError::CompileBudget { budget })
        }
        SIGABRT => Err(out_of_memory(budget)),
        _ => Err(broken(format!(
            "its compiler process was killed by signal {signal}"
        ))),
    }
}

fn out_of_memory(budget: &CompileBudget) -> UploadError {
    UploadError::CompileBudget {
        budget: format!("{} MiB of memory", budget.memory_bytes >> 20),
    }
}

/// Everything that a child left behind.
struct Said {
    status: ExitStatus,
    artefact: Vec<u8>,
    complaint: String,
}

async fn converse(child: &mut Child, component: &[u8]) -> std::io::Result<Said> {
    let stdin = child.stdin.take();
    let give = async {
        if let Some(mut stdin) = stdin {
            // A child that died early does not read; its status says why.
            let _ = stdin.write_all(component).await;
        }
    };
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    let artefact = read(stdout, ARTEFACT_BYTES_MAX as u64 + 1);
    let complaint = read(stderr, COMPLAINT_BYTES_MAX);
    let ((), artefact, complaint) = tokio::join!(give, artefact, complaint);
    Ok(Said {
        status: child.wait().await?,
        artefact: artefact?,
        complaint: String::from_utf8_lossy(&complaint?).into_owned(),
    })
}

/// Reads up to a limit and closes the pipe, so that a child that says more ends.
async fn read(pipe: Option<impl AsyncRead + Unpin>, limit: u64) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(limit).read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}

fn broken(message: String) -> UploadError {
    UploadError::CompilerBroken { message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_much_native_code_is_the_plugins_fault_however_the_child_ended() {
        let compiler = Compiler::new(PathBuf::from("rejoin"), CompileBudget::default());
        for status in [0, 5 << 8, 13] {
            let said = Said {
                status: ExitStatus::from_raw(status),
                // Zeros that are never touched cost no memory.
                artefact: vec![0; ARTEFACT_BYTES_MAX + 1],
                complaint: "stdout: Broken pipe".to_owned(),
            };
            let judged = compiler.judge(said, &CompileBudget::default());
            let told = judged.expect_err("it is too much");
            assert!(
                matches!(&told, UploadError::CompileBudget { budget } if budget.contains("native code")),
                "{told:?}"
            );
        }
    }
}
