//! Text files as people save them: UTF-8 with or without a byte order mark, or UTF-16 as Windows tools write it.
//!
//! Leaves line ends as they are, because the parsers of JSON and TOML and `str::lines` accept both kinds.
//!
//! Invariant: no character is replaced or guessed. Bytes in any other encoding are an error.

use std::borrow::Cow;
use std::io;
use std::path::Path;

/// The encodings that can be recognised from the first bytes of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextEncoding {
    Utf8,
    Utf16Le,
    Utf16Be,
}

/// Bytes that are not text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}; save the file as UTF-8")]
pub struct TextError {
    /// Counted from 1.
    pub line: usize,
    pub encoding: &'static str,
}

impl TextEncoding {
    /// The encoding of a text with these first bytes, and the length of its byte order mark.
    pub fn detect(start: &[u8]) -> (Self, usize) {
        match start {
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            [0xff, 0xfe, ..] => (Self::Utf16Le, 2),
            [0xfe, 0xff, ..] => (Self::Utf16Be, 2),
            _ => (Self::Utf8, 0),
        }
    }

    /// The bytes of a line feed.
    pub fn line_feed(self) -> &'static [u8] {
        match self {
            Self::Utf8 => b"\n",
            Self::Utf16Le => b"\n\0",
            Self::Utf16Be => b"\0\n",
        }
    }

    /// Decodes the bytes that follow the byte order mark.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
        match self {
            Self::Utf8 => std::str::from_utf8(bytes)
                .map(Cow::Borrowed)
                .map_err(|error| TextError::after(&bytes[..error.valid_up_to()], "UTF-8")),
            Self::Utf16Le => decode_utf16(bytes, u16::from_le_bytes).map(Cow::Owned),
            Self::Utf16Be => decode_utf16(bytes, u16::from_be_bytes).map(Cow::Owned),
        }
    }
}

impl TextError {
    fn after(valid: &[u8], encoding: &'static str) -> Self {
        let line = valid.split(|byte| *byte == b'\n').count();
        Self { line, encoding }
    }
}

/// The text of a whole file, without its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (encoding, mark) = TextEncoding::detect(bytes);
    encoding.decode(&bytes[mark..])
}

/// Like `std::fs::read_to_string`, for a file that a person may have saved.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = std::fs::read(path)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        match character {
            Ok(character) => text.push(character),
            Err(_) => return Err(TextError::after(text.as_bytes(), "UTF-16")),
        }
    }
    if !rest.is_empty() {
        return Err(TextError::after(text.as_bytes(), "UTF-16"));
    }
    Ok(text)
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
