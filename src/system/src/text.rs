//! Text files as people save them: UTF-8 with or without a byte order mark, or UTF-16 as Windows tools write it.
//!
//! Leaves line ends as they are, because the parsers of JSON and TOML and `str::lines` accept both kinds.
//!
//! Invariant: no character is replaced or guessed. Bytes in any other encoding are an error.

use encoding_rs::UTF_8;
use std::borrow::Cow;
use std::io;
use std::path::Path;

/// Bytes that are not text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}; save the file as UTF-8")]
pub struct TextError {
    /// Counted from 1.
    pub line: usize,
    pub encoding: &'static str,
}

/// The text of a whole file, without its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if !is_malformed {
        return Ok(text);
    }
    let valid = text.split(char::REPLACEMENT_CHARACTER).next();
    Err(TextError {
        line: valid.unwrap_or_default().split('\n').count(),
        encoding: encoding.name(),
    })
}

/// Like `std::fs::read_to_string`, for a file that a person may have saved.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_marked_encoding_gives_the_same_text() {
        let text = "a = \"é🛒\"\r\n";
        let marked = format!("\u{feff}{text}");
        let little = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));
        for bytes in [text.as_bytes(), marked.as_bytes(), &little[..], &big[..]] {
            assert_eq!(decode(bytes).unwrap(), text);
        }
    }

    #[test]
    fn other_bytes_are_refused_with_their_line() {
        let line = |bytes: &[u8]| decode(bytes).unwrap_err().line;
        assert_eq!(line(b"a\nb\ncaf\xe9\n"), 3);
        assert_eq!(line(b"\xff\xfe\n\0a"), 2);
        assert_eq!(line(b"\xff\xfe\x00\xd8a\0"), 1);
    }
}
