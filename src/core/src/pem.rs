//! What nodes and clients do before and after rustls parses a PEM file.
//!
//! Invariant: no section is skipped unnoticed, and a file with one private key leaves no copy of it in freed memory.

use encoding_rs::UTF_8;

/// Where `cat` joins a file that has a byte order mark, or one that lacks its last line feed.
const JOINTS: [(&str, &str); 2] = [
    ("\u{feff}", "\n"),
    ("----------BEGIN ", "-----\n-----BEGIN "),
];
/// Two dashes in ASCII, read as UTF-16.
const DASHES_AS_UTF16: char = '\u{2d2d}';

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "a section is damaged; each needs its -----BEGIN and -----END lines, not indented, and the file must have one encoding"
)]
pub struct DamagedPem;

/// The file as UTF-8, with a line break between the files that it was joined from.
pub fn decoded(saved: &[u8]) -> Vec<u8> {
    let mut text = UTF_8.decode(saved).0.into_owned();
    for (joint, apart) in JOINTS {
        if text.contains(joint) {
            text = text.replace(joint, apart);
        }
    }
    text.into_bytes()
}

/// Fails if the file has more sections with this label than the parser has found, since it takes a damaged one for a comment.
pub fn check_found(pem: &[u8], label: &str, found: usize) -> Result<(), DamagedPem> {
    let text = String::from_utf8_lossy(pem).replace('\0', "");
    let is_missed = |boundary: String| {
        let lines = text.split(['\n', '\r']);
        let lines = lines.filter(|line| !line.starts_with('#') && line.contains(&boundary));
        lines.count() > found
    };
    let boundaries = [format!("BEGIN {label}-"), format!("END {label}-")];
    if text.contains(DASHES_AS_UTF16) || boundaries.into_iter().any(is_missed) {
        return Err(DamagedPem);
    }
    Ok(())
}
