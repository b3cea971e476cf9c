//! Compiles components in a process of its own, so that a bomb takes that process and nothing else.
//!
//! The child bounds its own CPU time and address space; the parent bounds its wall clock and output,
//! runs one at a time and gives it no environment. Does not inspect what it is given. Only CPU time and memory count against
//! a plugin: a child that meets the wall clock first was kept waiting by other work.
//!
//! Invariant: what a compilation costs the node is bounded, whatever the component is.

mod budget;
mod cache;
pub mod child;

pub use budget::CompileBudget;

use crate::upload_error::UploadError;
use cache::CacheEntry;
use rejoin_core::limits::ARTEFACT_BYTES_MAX;
use rejoin_core::names::Digest;
use rejoin_system::running_time::timeout;
use rejoin_system::supervisor::blocking;
use sha2::{Digest as _, Sha256};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;

/// Starts one child after the other.
pub struct Compiler {
    executable: PathBuf,
    budget: CompileBudget,
    turn: Semaphore,
    /// The folder of the cache, and `GuestEngine::compatibility`.
    cache: Option<(PathBuf, u64)>,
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
            cache: None,
        }
    }

    /// Shares its results with the other processes of this user that have the same folder.
    pub(crate) fn with_cache(self, folder: Option<PathBuf>, compatibility: u64) -> Self {
        Self {
            cache: folder.map(|folder| (folder, compatibility)),
            ..self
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
        let budget = budget.of_upload(component.len());
        let entry = self.cache_entry(component).await;
        if let Some(native) = cached(entry.as_ref(), &budget).await {
            return Ok(native);
        }
        // The semaphore is never closed; if it were, compiling without a turn would still be right.
        let _turn = self.turn.acquire().await.ok();
        let Some(entry) = entry else {
            return self.run_child(component, &budget).await;
        };
        let _claim = entry.claim().await;
        if let Some(native) = cached(Some(&entry), &budget).await {
            return Ok(native);
        }
        let native = self.run_child(component, &budget).await?;
        let written = blocking("writing to the cache of native code", move || {
            if let Err(error) = entry.write(&native, &budget) {
                let folder = entry.folder.display();
                tracing::warn!(%folder, %error, "the cache of native code cannot be used");
            }
            native
        });
        written.await.map_err(|error| broken(error.to_string()))
    }

    async fn cache_entry(&self, component: &[u8]) -> Option<CacheEntry> {
        let (folder, compatibility) = self.cache.clone()?;
        let component = Arc::<[u8]>::from(component);
        let hashed = blocking("hashing a plugin", move || Sha256::digest(component));
        Some(CacheEntry {
            folder,
            input: Digest(hashed.await.ok()?.into()),
            compatibility,
        })
    }

    async fn run_child(
        &self,
        component: &[u8],
        budget: &CompileBudget,
    ) -> Result<Vec<u8>, UploadError> {
        let wall = Duration::from_millis(budget.wall_ms);
        let mut child = self.start(budget)?;
        match timeout(wall, converse(&mut child, component)).await {
            Ok(Ok(said)) => self.judge(said, budget),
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

async fn cached(entry: Option<&CacheEntry>, budget: &CompileBudget) -> Option<Vec<u8>> {
    let (entry, budget) = (entry?.clone(), budget.clone());
    let read = blocking("reading the cache of native code", move || {
        entry.read(&budget)
    });
    read.await.ok()?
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
