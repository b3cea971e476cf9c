//! A second allocator of instances, for plugins whose busy pages lie beyond what Wasmtime's pool keeps resident.
//!
//! The pool keeps the first bytes of a memory. Rust puts a stack of 1 MiB there and uses only its top, so each call would fault in
//! its stack, data and heap again. This allocator keeps the pages around the end of the initial memory instead. Wasmtime cannot map
//! a copy-on-write image into a memory of ours, so it copies the data, and only plugins with little data come here.
//!
//! Invariant: a guest cannot tell the two allocators apart, by its memory, its traps or its fuel (law 7).

mod mapping;
mod memories;
mod stacks;
mod suitability;

pub(crate) use suitability::copy_fuel;

use memories::Memories;
use stacks::Stacks;
use std::sync::Arc;
use wasmtime::{Config, OperatorCost};

/// What an idle memory may keep resident, here and in the pool. The rest goes back to the kernel after each call.
pub(crate) const RESIDENT_BYTES: usize = 256 * 1024;

/// Changes the settings that native code depends on.
pub(crate) fn tune(config: &mut Config) {
    let mut cost = OperatorCost::new();
    // Wasmtime charges the copy as a `memory.init`. A suitable plugin has no such instruction of its own.
    cost.variable.memory_init_per_byte = 0;
    config.memory_init_cow(false).operator_cost(cost);
}

/// Makes an engine use this allocator. It holds as many memories and stacks as guests have run at the same time.
pub(crate) fn install(config: &mut Config) {
    config
        .with_host_memory(Arc::new(Memories::default()))
        .with_host_stack(Arc::new(Stacks::default()));
}
