//! The documents that a context came with, in a bucket that merges edits, so that a save cannot name another one in `from`.
//!
//! They travel in the context's node name, which such a bucket does not need, and which released clients and nodes pass on unread.
//! That leaves room for three whole hashes. With more siblings, each hash is shorter: in an entity tag of 16, a wrong document passes once in 16 times.
//!
//! Invariant: a document that was shown always matches. This finds mistakes, not forgery.

use crate::limits::NODE_NAME_BYTES_MAX;
use crate::limits::edits::CHECKED_SIBLINGS_MAX;

/// Follows the node's name, and precedes the number of digits in each hash and the hashes.
const MARK: &str = "._.";
/// A longer name of a node is left out. The mark of an entity tag has this length.
const KEPT_NAME_BYTES_MAX: usize = 22;
const HASH_DIGITS: usize = 16;

/// The first hexadecimal digits of each document's fingerprint. The default matches any document.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShownDocuments(Box<[String]>);

impl ShownDocuments {
    pub fn new(fingerprints: impl IntoIterator<Item = u64>) -> Self {
        let hashes = fingerprints.into_iter().take(CHECKED_SIBLINGS_MAX + 1);
        let hashes: Box<[String]> = hashes.map(|hash| format!("{hash:016x}")).collect();
        if hashes.len() > CHECKED_SIBLINGS_MAX {
            return Self::default();
        }
        Self(hashes)
    }

    pub fn may_include(&self, fingerprint: u64) -> bool {
        let hash = format!("{fingerprint:016x}");
        self.0.is_empty() || self.0.iter().any(|shown| hash.starts_with(shown))
    }

    /// A valid node name that holds both. None if there are no documents.
    pub fn after_name(&self, name: &str) -> Option<String> {
        let name = Some(name).filter(|name| name.len() <= KEPT_NAME_BYTES_MAX);
        let mut text = format!("{}{MARK}", name.unwrap_or_default());
        let room = (NODE_NAME_BYTES_MAX - text.len() - 1).checked_div(self.0.len())?;
        let digits = room.min(self.0[0].len());
        text.push_str(&format!("{:x}", digits - 1));
        text.extend(self.0.iter().map(|hash| &hash[..digits]));
        Some(text)
    }

    /// The inverse of `after_name`. Any other text is only a name.
    pub fn split_name(text: &str) -> (&str, Self) {
        let split = || {
            let (name, rest) = text.rsplit_once(MARK)?;
            let (digits, hashes) = rest.split_at_checked(1)?;
            let digits = usize::from_str_radix(digits, HASH_DIGITS as u32).ok()? + 1;
            let count = hashes.len() / digits;
            let is_sound = hashes.len() == count * digits
                && (1..=CHECKED_SIBLINGS_MAX).contains(&count)
                && hashes.bytes().all(|byte| byte.is_ascii_hexdigit());
            let hash = |index| hashes[index * digits..][..digits].to_owned();
            is_sound.then(|| (name, Self((0..count).map(hash).collect())))
        };
        split().unwrap_or_else(|| (text, Self::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::NodeId;

    #[test]
    fn shown_documents_survive_the_trip_in_a_valid_name() {
        let fingerprint = |number: u64| xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes());
        for name in ["", "n1", "value-0123456789abcdef", &"n".repeat(64)] {
            for count in 1..=CHECKED_SIBLINGS_MAX as u64 {
                let shown = ShownDocuments::new((0..count).map(fingerprint));
                let text = shown.after_name(name).unwrap();
                assert!(NodeId::new(&text).is_ok(), "{text}");
                let (kept, read) = ShownDocuments::split_name(&text);
                assert_eq!(kept, if name.len() == 64 { "" } else { name });
                assert!((0..count).all(|it| read.may_include(fingerprint(it))));
                let mistaken = (100..1_100).filter(|it| read.may_include(fingerprint(*it)));
                assert!(
                    mistaken.count() <= if count <= 6 { 0 } else { 80 },
                    "{text}"
                );
            }
        }
        assert!(ShownDocuments::new(0..17).may_include(99));
        for name in ["n1", "a._.", "a._.0", "a._.1abc", "a._.0é"] {
            assert_eq!(ShownDocuments::split_name(name).0, name);
        }
    }
}
