//! Collections: the keys of a bucket that share their part before the first separator, and so share a partition.
//!
//! Not in the paper, which hashes the whole key (4.1). The separator is a part of the bucket's stored name
//! (`names::BucketName`), so a key finds its place without the catalog: on a disk, in a backup, or in a peer's message.
//!
//! Invariant: all keys that begin with a collection and its separator have the same placed part.

use crate::limits::SEPARATOR_BYTES_MAX;
use std::fmt;

/// What ends the name of a collection within a key: 1 to 4 bytes of UTF-8.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Separator {
    bytes: [u8; SEPARATOR_BYTES_MAX],
    length: u8,
}

/// Why a separator was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the collection separator has {0} bytes; give 1 to {SEPARATOR_BYTES_MAX} bytes of text, such as `/`"
)]
pub struct SeparatorError(pub usize);

impl Separator {
    pub fn new(text: &str) -> Result<Self, SeparatorError> {
        if !(1..=SEPARATOR_BYTES_MAX).contains(&text.len()) {
            return Err(SeparatorError(text.len()));
        }
        let mut bytes = [0; SEPARATOR_BYTES_MAX];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        let length = text.len() as u8;
        Ok(Self { bytes, length })
    }

    /// Parses a bucket's property, which is empty if the bucket has no collections.
    pub fn optional(text: &str) -> Result<Option<Self>, SeparatorError> {
        (!text.is_empty()).then(|| Self::new(text)).transpose()
    }

    /// Parses the form that a stored bucket name has.
    pub fn from_hex(digits: &str) -> Option<Self> {
        let mut buffer = [0; SEPARATOR_BYTES_MAX];
        let bytes = buffer.get_mut(..digits.len() / 2)?;
        hex::decode_to_slice(digits, bytes).ok()?;
        Self::new(std::str::from_utf8(bytes).ok()?).ok()
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }

    /// The bytes that place a key on the ring: those before the first separator, or all if there is none.
    pub fn placed_part(self, key: &[u8]) -> &[u8] {
        &key[..self.find(key).unwrap_or(key.len())]
    }

    /// A key up to and including its first separator. Every key that begins so is in the same collection.
    pub fn collection_prefix(self, key: &[u8]) -> Option<&[u8]> {
        Some(&key[..self.find(key)? + usize::from(self.length)])
    }

    fn find(self, key: &[u8]) -> Option<usize> {
        let separator = self.as_bytes();
        key.windows(separator.len())
            .position(|window| window == separator)
    }
}

impl fmt::Display for Separator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(self.as_bytes()))
    }
}

impl fmt::Debug for Separator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_string(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_placed_by_its_part_before_the_first_separator() {
        for (separator, key, part) in [
            ("/", "anna/2024/7", "anna"),
            ("/", "anna/", "anna"),
            ("/", "anna", "anna"),
            ("/", "/anna", ""),
            ("::", "a:b:::c", "a:b"),
            ("::", ":", ":"),
            ("→", "anna→7", "anna"),
        ] {
            let separator = Separator::new(separator).expect("a good separator");
            assert_eq!(separator.placed_part(key.as_bytes()), part.as_bytes());
        }
    }

    #[test]
    fn a_separator_has_one_to_four_bytes() {
        assert_eq!(Separator::new(""), Err(SeparatorError(0)));
        assert_eq!(Separator::new("-----"), Err(SeparatorError(5)));
        assert_eq!(Separator::optional(""), Ok(None));
        assert!(Separator::new("🙂").is_ok());
    }
}
