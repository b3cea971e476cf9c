//! Bytes that are kept for longer than the message or the page that they came in.
//!
//! A slice of `Bytes` keeps the whole buffer that it was cut from: a key of ten bytes can keep a request of a megabyte.
//! Long-lived bytes use this type, which can only be made by copying, so that no slice is kept by mistake.
//!
//! Invariant: it holds no memory but its own bytes.

use bytes::Bytes;
use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;

/// What an allocation costs beside its bytes: the allocator's own word, the rounding up, and the reference count.
pub const ALLOCATION_BYTES: usize = 48;

/// Bytes in their own allocation; clones share them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct OwnedBytes(Bytes);

impl OwnedBytes {
    pub fn copy_of(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(bytes))
    }

    /// The shared bytes, for sending.
    pub fn shared(&self) -> &Bytes {
        &self.0
    }

    /// Bytes of memory that they take, as long as one of their clones is there.
    pub fn held_bytes(&self) -> usize {
        self.0.len() + ALLOCATION_BYTES
    }
}

impl Deref for OwnedBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Borrow<[u8]> for OwnedBytes {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

impl From<Bytes> for OwnedBytes {
    fn from(bytes: Bytes) -> Self {
        Self::copy_of(&bytes)
    }
}

impl From<OwnedBytes> for Bytes {
    fn from(bytes: OwnedBytes) -> Self {
        bytes.0
    }
}

impl From<&str> for OwnedBytes {
    fn from(text: &str) -> Self {
        Self::copy_of(text.as_bytes())
    }
}

impl fmt::Debug for OwnedBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_kept_of_a_message_does_not_keep_the_message() {
        let message = Bytes::from(vec![7; 1024 * 1024]);
        let kept = OwnedBytes::from(message.slice(10..20));
        assert_eq!(*kept, [7; 10]);
        assert!(message.is_unique(), "nobody else holds its buffer");
        assert!(!message.as_ptr_range().contains(&kept.as_ptr()));
    }
}
