//! Undoes what editors and `cat` do to PEM files, for nodes and clients alike.
//!
//! Parses nothing. The parser accepts CRLF, but silently skips a section whose first line does not begin with its boundary:
//! after a byte order mark, or after a file without a last line feed.
//!
//! Invariant: no copy of the input is left in freed memory, because it may be a private key.

const BEGIN: &[u8] = b"-----BEGIN ";
const BEGIN_AFTER_END: &[u8] = b"----------BEGIN ";

/// The same sections as ASCII, each beginning on a line of its own. The input may be UTF-8 or UTF-16.
pub fn normalized(saved: &[u8]) -> Vec<u8> {
    let mut pem = Vec::with_capacity(saved.len() + saved.len() / BEGIN.len());
    // Sections are ASCII, so in UTF-16 every other byte is zero, and all else belongs to marks and comments.
    for &byte in saved.iter().filter(|byte| **byte != 0) {
        if byte.is_ascii() {
            pem.push(byte);
        } else if pem.last().is_some_and(|last| *last != b'\n') {
            pem.push(b'\n');
        }
        if pem.ends_with(BEGIN_AFTER_END) {
            pem.insert(pem.len() - BEGIN.len(), b'\n');
        }
    }
    pem
}
