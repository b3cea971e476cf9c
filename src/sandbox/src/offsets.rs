//! Turns the offsets that wasmparser reports into indices of the bytes that it has parsed.

use std::ops::Range;

/// The parsed bytes are in memory, so their offsets fit.
pub(crate) fn indices(offsets: Range<u64>) -> Range<usize> {
    offsets.start as usize..offsets.end as usize
}
