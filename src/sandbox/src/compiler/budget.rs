//! How much CPU time, memory and waiting a compilation is granted.

use rejoin_core::limits::{
    COMPILE_CPU_S, COMPILE_MEMORY_BYTES, COMPILE_WALL_MS, PLUGIN_BYTES_DEFAULT,
};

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
    pub(super) fn of_upload(&self, bytes: usize) -> Self {
        let factor = 1 + bytes.saturating_sub(1 << 20).div_ceil(4 << 20) as u64;
        Self {
            cpu_s: self.cpu_s * factor,
            memory_bytes: self.memory_bytes,
            wall_ms: self.wall_ms * factor,
        }
    }
}
