//! The allocator of the plugins: free lists of power-of-two blocks, cut from the end of the used memory.
//!
//! Every write starts a new instance. The standard allocator begins by growing the memory, which costs the server two system
//! calls each time; this one first uses the rest of the page that the static data ends in.
//!
//! Invariant: a block of `2^class` bytes is either handed out or in the list of its class.

use std::alloc::{GlobalAlloc, Layout};
use std::arch::wasm32::{memory_grow, memory_size};
use std::cell::Cell;
use std::ptr::null_mut;

const PAGE_BYTES: usize = 64 * 1024;
/// The smallest block, and the alignment of all blocks: that of `i128`.
const ALIGN: usize = 16;

unsafe extern "C" {
    /// Placed by the linker behind the stack and the static data.
    static __heap_base: u8;
}

/// The heap of one instance.
pub struct Allocator {
    /// The end of the last block; 0 before the first.
    end: Cell<usize>,
    /// The first free block of each class. A free block begins with the address of the next.
    free: [Cell<*mut u8>; usize::BITS as usize],
}

// SAFETY: a plugin has one thread.
unsafe impl Sync for Allocator {}

impl Allocator {
    pub const fn empty() -> Self {
        Self {
            end: Cell::new(0),
            free: [const { Cell::new(null_mut()) }; usize::BITS as usize],
        }
    }

    fn cut(&self, bytes: usize) -> Option<*mut u8> {
        let start = match self.end.get() {
            0 => (&raw const __heap_base as usize).next_multiple_of(ALIGN),
            end => end,
        };
        let end = start.checked_add(bytes)?;
        let missing = end.div_ceil(PAGE_BYTES).saturating_sub(memory_size(0));
        if missing > 0 && memory_grow(0, missing) == usize::MAX {
            return None;
        }
        self.end.set(end);
        Some(start as *mut u8)
    }
}

// SAFETY: blocks do not overlap, are aligned to `ALIGN`, and have at least the size of their layout.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() > ALIGN {
            return null_mut();
        }
        let class = class(layout);
        let block = self.free[class].get();
        if block.is_null() {
            return self.cut(1 << class).unwrap_or(null_mut());
        }
        // SAFETY: `dealloc` wrote the address of the next block here.
        self.free[class].set(unsafe { block.cast::<*mut u8>().read() });
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let next = self.free[class(layout)].replace(block);
        // SAFETY: the block is unused, aligned, and larger than an address.
        unsafe { block.cast::<*mut u8>().write(next) };
    }
}

fn class(layout: Layout) -> usize {
    layout.size().max(ALIGN).next_power_of_two().ilog2() as usize
}
