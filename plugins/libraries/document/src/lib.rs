//! What the types `yjs`, `automerge` and `loro` share: the plugin contract, and the edits that the law check plays.
//!
//! A type implements [`Library`] with its crate, and knows nothing of plugins.
//!
//! Invariant: an update, a whole document and a stored state are all values in the library's own format.

pub mod edit;
pub mod plugin;

use edit::Choices;

/// A node stores no larger value.
const VALUE_BYTES_MAX: usize = 1024 * 1024;
/// The contract lets a merged value have so many times the bytes of its inputs, and the slack on top.
const GROWTH_TIMES_MAX: usize = 4;
const GROWTH_SLACK_BYTES: usize = 64 * 1024;

/// A CRDT library. Errors are for people, and continue the sentence "the value is not [`Library::VALUE`]: ".
pub trait Library {
    const NAME: &'static str;
    /// Ends in `+shipped`, which keeps a user's own plugin of this name and version from colliding with the shipped one.
    const VERSION: &'static str;
    /// What clients put, with its article.
    const VALUE: &'static str;
    /// The fuel of a call with a small input.
    const FUEL: u64;
    /// The memory of a call with a small input.
    const MEMORY_BYTES: u64;

    /// Returns one value with every change of `values`, also with those whose predecessors are missing. The longest value
    /// comes first.
    fn merge(values: &[&[u8]]) -> Result<Vec<u8>, String>;

    /// Judges what a client sends. It may refuse more than `merge`, which must go on reading all that was ever stored.
    fn check(value: &[u8]) -> Result<(), String>;

    /// Returns what a client loads. Every get calls it, so it does not load the document.
    fn view(state: Vec<u8>) -> Result<Vec<u8>, String>;

    /// Names the changes that a value holds, whatever their order and grouping.
    fn fingerprint(value: &[u8]) -> Result<Vec<u8>, String>;

    /// Makes one edit as the client `actor`, and returns what that client would put.
    fn edit(state: Option<&[u8]>, actor: u32, choices: Choices) -> Option<Vec<u8>>;
}

/// The largest merge of these values that a node stores. Compressed values can hold much more.
pub fn merged_bytes_max(values: &[&[u8]]) -> usize {
    let given: usize = values.iter().map(|value| value.len()).sum();
    let grown = given.saturating_mul(GROWTH_TIMES_MAX);
    VALUE_BYTES_MAX.min(grown.saturating_add(GROWTH_SLACK_BYTES))
}

/// Takes a LEB128 length and that many bytes from the front of `bytes`.
pub fn take_prefixed<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_length(bytes)?;
    bytes.split_off(..length)
}

/// Takes a LEB128 length or count from the front of `bytes`.
pub fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    let mut length = 0;
    // Four digits are enough for 256 MiB.
    for shift in [0, 7, 14, 21] {
        let digit = bytes.split_off_first()?;
        length |= usize::from(digit & 0x7f) << shift;
        if digit & 0x80 == 0 {
            return Some(length);
        }
    }
    None
}
