//! The escaping syntax in which keys and values are shown and typed, and text that is safe to show on a terminal.
//!
//! Not in the paper. Produces no output itself: code that displays text calls it.
//!
//! `\xHH` is one byte, `\\` is a backslash. Everything else stands for itself, in UTF-8. Control characters, bytes that
//! are not UTF-8 and characters that change the direction of text are printed as `\xHH`.
//!
//! Invariant: `unescape(escape(bytes))` is `bytes`, and no output contains a character that a terminal interprets.

use bytes::Bytes;
use std::borrow::Cow;

/// Any bytes in one line. The commands accept this syntax wherever a key is given.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str(r"\\"),
                character if is_obeyed(character) => push_bytes(&mut text, character),
                character => text.push(character),
            }
        }
        for byte in chunk.invalid() {
            push_byte(&mut text, *byte);
        }
    }
    text
}

/// The bytes that a text in this syntax stands for.
pub fn unescape(text: &str) -> Result<Bytes, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        bytes.extend_from_slice(&rest.as_bytes()[..at]);
        let escaped = &rest.as_bytes()[at + 1..];
        let digits = escaped.get(1..3).unwrap_or_default();
        let (byte, length) = match (escaped.first(), hex::decode(digits).as_deref()) {
            (Some(b'\\'), _) => (b'\\', 2),
            (Some(b'x'), Ok([byte])) => (*byte, 4),
            _ => {
                return Err(format!(
                    r"the backslash at byte {} begins no escape; write \\ for a backslash and \xHH for a byte",
                    text.len() - rest.len() + at
                ));
            }
        };
        bytes.push(byte);
        rest = &rest[at + length..];
    }
    bytes.extend_from_slice(rest.as_bytes());
    Ok(bytes.into())
}

/// Untrusted text in one line: line feeds and tabs are escaped as well, backslashes are not.
pub fn one_line(text: &str) -> Cow<'_, str> {
    replaced(text, is_obeyed)
}

/// Text of one or several lines: only what a terminal interprets is escaped.
pub fn printable(text: &str) -> Cow<'_, str> {
    replaced(text, |character| {
        !matches!(character, '\n' | '\t') && is_obeyed(character)
    })
}

/// Bytes of one or several lines, for a person; what is not text is escaped.
pub fn printable_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(&printable(chunk.valid()));
        for byte in chunk.invalid() {
            push_byte(&mut text, *byte);
        }
    }
    text
}

/// JSON in which the same characters are escaped, as JSON does it. They occur in strings only.
pub fn printable_json(json: &str) -> Cow<'_, str> {
    if !json.contains(is_obeyed) {
        return Cow::Borrowed(json);
    }
    let mut text = String::with_capacity(json.len());
    for character in json.chars() {
        match is_obeyed(character) {
            true => text.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => text.push(character),
        }
    }
    Cow::Owned(text)
}

fn replaced(text: &str, is_unsafe: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match is_unsafe(character) {
            true => push_bytes(&mut safe, character),
            false => safe.push(character),
        }
    }
    Cow::Owned(safe)
}

/// Controls of Unicode's C0 and C1, line and paragraph separators, and the controls of bidirectional text.
fn is_obeyed(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

fn push_bytes(text: &mut String, character: char) {
    for byte in character.encode_utf8(&mut [0; 4]).bytes() {
        push_byte(text, byte);
    }
}

fn push_byte(text: &mut String, byte: u8) {
    text.push_str(&format!("\\x{byte:02x}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn text_stands_for_itself_and_everything_else_is_escaped() {
        assert_eq!(escape("anna/ö".as_bytes()), "anna/ö");
        assert_eq!(escape(b"a\0b\xff\\"), r"a\x00b\xff\\");
        assert_eq!(
            escape("\u{9b}31m\u{202e}".as_bytes()),
            r"\xc2\x9b31m\xe2\x80\xae"
        );
        assert_eq!(unescape(r"a\x00b\xFF\\").as_deref(), Ok(&b"a\0b\xff\\"[..]));
        for wrong in [r"\", r"a\q", r"\x", r"\x4", r"\xg0", r"\x4ö", r"\n"] {
            let refused = unescape(wrong).expect_err(wrong);
            assert!(refused.contains(r"\xHH"), "{refused}");
        }
    }

    #[test]
    fn text_for_terminals_keeps_its_lines_and_loses_its_controls() {
        assert_eq!(printable("a\tb\nc\\"), "a\tb\nc\\");
        assert_eq!(printable("\x1b[2Ja\r"), r"\x1b[2Ja\x0d");
        assert_eq!(one_line("a\nb"), r"a\x0ab");
        assert_eq!(printable_bytes(b"a\n\xff\x07"), "a\n\\xff\\x07");
        assert_eq!(printable_json("\"\u{9b}\u{7f}\""), "\"\\u009b\\u007f\"");
    }

    proptest! {
        #[test]
        fn any_bytes_come_back_and_show_no_control(bytes: Vec<u8>) {
            let text = escape(&bytes);
            prop_assert!(!text.contains(is_obeyed), "{text:?}");
            prop_assert_eq!(unescape(&text).expect("its own syntax"), bytes);
        }

        #[test]
        fn any_text_is_an_argument_or_an_error(text: String) {
            if let Ok(bytes) = unescape(&text) {
                let again = unescape(&escape(&bytes));
                prop_assert_eq!(again.expect("its own syntax"), bytes);
            }
        }
    }
}
