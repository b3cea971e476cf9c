//! Has sled let go of the memory that it has replaced.
//!
//! sled frees pages and log buffers once no thread can read them any more. Each thread gathers up to 64 of them before it hands
//! them on, and one may be a log buffer of a whole segment: a shard was seen to hold half a gigabyte of them, and an idle one
//! keeps them for good. Handing them on costs some hundred nanoseconds.
//!
//! Invariant: a thread keeps no more than what it replaced with its last `GATHERED_BYTES`.

use std::cell::Cell;

/// Bytes that a thread applies before what they replaced is handed on.
const GATHERED_BYTES: usize = 256 * 1024;
/// What a change replaces beside its own bytes: a page of the tree.
const PAGE_BYTES: usize = 4 * 1024;
/// The items of a full leaf.
const PAGE_ITEMS: usize = 16;

thread_local! {
    static GATHERED: Cell<usize> = const { Cell::new(0) };
}

/// This thread has changed so many items, with so many bytes.
pub fn after(changes: usize, bytes: usize) {
    let gathered = GATHERED.get() + changes * PAGE_BYTES + bytes;
    GATHERED.set(gathered % GATHERED_BYTES);
    if gathered >= GATHERED_BYTES {
        collect();
    }
}

/// This thread has read an item of this size, and so may have evicted a page of such items.
pub fn after_read(bytes: usize) {
    after(1, PAGE_ITEMS * bytes);
}

/// Hands on what this thread has gathered, and frees some of what all have and nobody reads any more.
pub fn collect() {
    crossbeam_epoch::pin().flush();
}
