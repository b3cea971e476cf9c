//! Linear memories that are used again by later calls, with a window of their pages kept resident.
//!
//! The window decides only what a call costs. It does not rely on knowing which pages a guest has written.
//!
//! Invariant: an idle memory is all zeros. Each byte that a call could reach was cleared or given back to the kernel.
#![expect(unsafe_code, reason = "Wasmtime trusts the memories that it is given")]

use super::RESIDENT_BYTES;
use super::mapping::{Mapping, PAGE_BYTES};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use wasmtime::{LinearMemory, MemoryCreator, MemoryType};

/// The smallest page of a host.
static ZEROS: [u8; 4096] = [0; 4096];

/// The idle memories of one engine.
#[derive(Clone, Default)]
pub(super) struct Memories {
    /// Held to take or add one. No other lock is taken meanwhile.
    idle: Arc<Mutex<Vec<Memory>>>,
}

struct Memory {
    mapping: Mapping,
    /// While the memory is idle, no page outside this range is resident.
    window: Range<usize>,
}

/// A memory that an instance is using.
struct Lease {
    /// Taken only by `drop`.
    memory: Option<Memory>,
    is_reusable: bool,
    owner: Memories,
}

impl Memories {
    fn lease(
        &self,
        initial_bytes: usize,
        reserved_bytes: usize,
        guard_bytes: usize,
    ) -> io::Result<Lease> {
        let window = window(initial_bytes);
        let idle = self
            .take(&window)
            .filter(|memory| memory.mapping.has_layout(reserved_bytes, guard_bytes));
        let mut mapping = match idle {
            Some(mut memory) => {
                if memory.window != window {
                    memory.mapping.discard(memory.window)?;
                }
                memory.mapping
            }
            None => Mapping::reserve(reserved_bytes, guard_bytes)?,
        };
        mapping.resize(initial_bytes)?;
        Ok(Lease {
            memory: Some(Memory { mapping, window }),
            is_reusable: true,
            owner: self.clone(),
        })
    }

    /// The latest memory with this window, or else any.
    fn take(&self, window: &Range<usize>) -> Option<Memory> {
        let mut idle = self.lock();
        match idle.iter().rposition(|memory| memory.window == *window) {
            Some(index) => Some(idle.remove(index)),
            None => idle.pop(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Memory>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

// SAFETY: a lease is zero-filled and page-aligned, has the reservation and the guard that were asked for, and never moves.
unsafe impl MemoryCreator for Memories {
    fn new_memory(
        &self,
        _: MemoryType,
        initial_bytes: usize,
        _: Option<usize>,
        reserved_bytes: Option<usize>,
        guard_bytes: usize,
    ) -> Result<Box<dyn LinearMemory>, String> {
        let reserved_bytes = reserved_bytes.ok_or("the engine reserves no address space")?;
        match self.lease(initial_bytes, reserved_bytes, guard_bytes) {
            Ok(lease) => Ok(Box::new(lease)),
            Err(error) => Err(format!("its memory cannot be mapped: {error}")),
        }
    }
}

impl Memory {
    fn clear(&mut self) -> io::Result<()> {
        let size = self.mapping.accessible_bytes();
        let kept = self.window.start.min(size)..self.window.end.min(size);
        self.mapping.discard(0..kept.start)?;
        self.mapping.discard(kept.end..size)?;
        for page in self.mapping.bytes_mut()[kept].chunks_exact_mut(ZEROS.len()) {
            // Reading a page that was never written takes no memory, and writing it would.
            if *page != ZEROS {
                page.fill(0);
            }
        }
        Ok(())
    }
}

impl Lease {
    fn mapping(&self) -> &Mapping {
        &self.memory.as_ref().expect("not dropped yet").mapping
    }
}

// SAFETY: exactly `byte_size` bytes are accessible, and an access to the rest of the reservation or to the guard faults.
unsafe impl LinearMemory for Lease {
    fn byte_size(&self) -> usize {
        self.mapping().accessible_bytes()
    }

    fn byte_capacity(&self) -> usize {
        self.mapping().capacity_bytes()
    }

    fn grow_to(&mut self, bytes: usize) -> wasmtime::Result<()> {
        let memory = self.memory.as_mut().expect("not dropped yet");
        // The kernel can fail halfway. Pages beyond the size would then stay accessible, so nobody gets this memory again.
        let resized = memory.mapping.resize(bytes);
        self.is_reusable &= resized.is_ok();
        Ok(resized?)
    }

    fn as_ptr(&self) -> *mut u8 {
        self.mapping().base()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // A memory that cannot be cleared is unmapped.
        if let Some(mut memory) = self.memory.take()
            && self.is_reusable
            && memory.clear().is_ok()
        {
            self.owner.lock().push(memory);
        }
    }
}

/// Below the end of the initial memory lie the data and the top of the stack, and above it the heap begins.
fn window(initial_bytes: usize) -> Range<usize> {
    const { assert!((RESIDENT_BYTES / 2).is_multiple_of(PAGE_BYTES)) };
    let start = initial_bytes.saturating_sub(RESIDENT_BYTES / 2);
    start..start + RESIDENT_BYTES
}
