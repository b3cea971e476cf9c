//! The native stacks on which guests run, used again by later calls.
//!
//! As in Wasmtime's pool, a stack is not cleared: WebAssembly cannot address it.
//!
//! Invariant: a stack belongs to one call at a time, and has a guard below it.
#![expect(unsafe_code, reason = "Wasmtime trusts the stacks that it is given")]

use super::mapping::{Mapping, PAGE_BYTES};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use wasmtime::{StackCreator, StackMemory};

const GUARD_BYTES: usize = PAGE_BYTES;

/// The idle stacks of one engine.
#[derive(Clone, Default)]
pub(super) struct Stacks {
    /// Held to take or add one. No other lock is taken meanwhile.
    idle: Arc<Mutex<Vec<Mapping>>>,
}

/// A stack that a call is using.
struct Lease {
    /// Taken only by `drop`.
    mapping: Option<Mapping>,
    owner: Stacks,
}

impl Stacks {
    fn lock(&self) -> MutexGuard<'_, Vec<Mapping>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

// SAFETY: a lease is page-aligned, has at least the size that was asked for, and is new if it has to be zeroed.
unsafe impl StackCreator for Stacks {
    fn new_stack(&self, bytes: usize, is_zeroed: bool) -> wasmtime::Result<Box<dyn StackMemory>> {
        let bytes = bytes.next_multiple_of(PAGE_BYTES);
        let idle = self.lock().pop();
        let idle = idle.filter(|mapping| !is_zeroed && mapping.has_layout(bytes, GUARD_BYTES));
        let mut mapping = idle.map_or_else(|| Mapping::reserve(bytes, GUARD_BYTES), Ok)?;
        mapping.resize(bytes)?;
        Ok(Box::new(Lease {
            mapping: Some(mapping),
            owner: self.clone(),
        }))
    }
}

impl Lease {
    fn mapping(&self) -> &Mapping {
        self.mapping.as_ref().expect("not dropped yet")
    }
}

// SAFETY: the range is accessible and the guard is not, for as long as the lease lives.
unsafe impl StackMemory for Lease {
    fn top(&self) -> *mut u8 {
        let mapping = self.mapping();
        mapping.base().wrapping_add(mapping.accessible_bytes())
    }

    fn range(&self) -> Range<usize> {
        self.mapping().base() as usize..self.top() as usize
    }

    fn guard_range(&self) -> Range<*mut u8> {
        let base = self.mapping().base();
        base.wrapping_sub(GUARD_BYTES)..base
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.owner.lock().extend(self.mapping.take());
    }
}
