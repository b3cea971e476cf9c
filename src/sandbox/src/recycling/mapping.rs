//! Address space between two guard regions, of which a prefix can be read and written.
//!
//! Invariant: every access outside the accessible prefix faults.
#![expect(unsafe_code, reason = "a guest's memory is mapped by system calls")]

use rejoin_system::platform;
use rustix::mm::{MapFlags, MprotectFlags, ProtFlags, mmap_anonymous, mprotect, munmap};
use std::io;
use std::ops::Range;
use std::ptr::null_mut;

/// A page of WebAssembly, which is a multiple of every host's page. All sizes and offsets here are multiples of it.
pub(super) const PAGE_BYTES: usize = 64 * 1024;

/// A private anonymous mapping.
pub(super) struct Mapping {
    /// The first byte after the lower guard.
    base: *mut u8,
    capacity_bytes: usize,
    guard_bytes: usize,
    accessible_bytes: usize,
}

// SAFETY: the mapping is owned like a `Box`, and is changed only through `&mut self`.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// Reserves the capacity and a guard on each side. Nothing is accessible yet.
    pub(super) fn reserve(capacity_bytes: usize, guard_bytes: usize) -> io::Result<Self> {
        let bytes = capacity_bytes + 2 * guard_bytes;
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: the kernel chooses an unused address.
        let start = unsafe { mmap_anonymous(null_mut(), bytes, ProtFlags::empty(), flags) }?;
        Ok(Self {
            base: start.cast::<u8>().wrapping_add(guard_bytes),
            capacity_bytes,
            guard_bytes,
            accessible_bytes: 0,
        })
    }

    pub(super) fn base(&self) -> *mut u8 {
        self.base
    }

    pub(super) fn capacity_bytes(&self) -> usize {
        self.capacity_bytes
    }

    pub(super) fn accessible_bytes(&self) -> usize {
        self.accessible_bytes
    }

    pub(super) fn has_layout(&self, capacity_bytes: usize, guard_bytes: usize) -> bool {
        self.capacity_bytes == capacity_bytes && self.guard_bytes == guard_bytes
    }

    /// Moves the end of the accessible prefix. Pages keep their content while they are inaccessible.
    pub(super) fn resize(&mut self, bytes: usize) -> io::Result<()> {
        if bytes > self.capacity_bytes || !bytes.is_multiple_of(PAGE_BYTES) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let (start, flags) = if bytes > self.accessible_bytes {
            (
                self.accessible_bytes,
                MprotectFlags::READ | MprotectFlags::WRITE,
            )
        } else {
            (bytes, MprotectFlags::empty())
        };
        let length = bytes.abs_diff(self.accessible_bytes);
        if length > 0 {
            // SAFETY: the range lies within the capacity, and `&mut self` rules out a slice of it.
            unsafe { mprotect(self.base.add(start).cast(), length, flags) }?;
        }
        self.accessible_bytes = bytes;
        Ok(())
    }

    /// The accessible prefix.
    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        // SAFETY: these bytes are mapped, initialised and writable, and stay so while `self` is borrowed.
        unsafe { std::slice::from_raw_parts_mut(self.base, self.accessible_bytes) }
    }

    /// Gives pages back to the kernel, after which they read as zero.
    pub(super) fn discard(&mut self, range: Range<usize>) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        assert!(range.end <= self.capacity_bytes, "beyond the mapping");
        // SAFETY: the range lies within this private anonymous mapping, and `&mut self` rules out a slice of it.
        unsafe { platform::discard_pages(self.base.add(range.start), range.len()) }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        let start = self.base.wrapping_sub(self.guard_bytes);
        // SAFETY: this is the range that `reserve` mapped. A failure only leaks address space.
        let _ = unsafe { munmap(start.cast(), self.capacity_bytes + 2 * self.guard_bytes) };
    }
}
