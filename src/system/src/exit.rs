//! Ends the process without the exit handlers of C and C++ libraries.
//!
//! RocksDB's handler waits for its background threads, which never end on a disk that hangs.

/// Nothing is flushed.
#[expect(unsafe_code, reason = "the standard library has no such exit")]
pub fn at_once(status: u8) -> ! {
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(status.into()) }
}
