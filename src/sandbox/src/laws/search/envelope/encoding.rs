//! Finds a part of a value that holds another value as base64, hexadecimal digits or an escaped JSON string.
//!
//! Invariant: an encoding is accepted only if it writes every sample exactly as the sample is written.

use crate::laws::search::syntax::{is_binary, replace};
use base64::Engine as _;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use std::ops::Range;

/// The encoded part is one of the first so many parts of its kind.
const RANK_MAX: usize = 12;
/// Short words are often valid base64 by chance.
const ENCODED_BYTES_MIN: usize = 8;

/// Hexadecimal first, because it is valid base64 too.
static ENCODINGS: [Encoding; 7] = [
    Encoding::LowerHex,
    Encoding::UpperHex,
    Encoding::Base64(&STANDARD, b"+/"),
    Encoding::Base64(&URL_SAFE_NO_PAD, b"-_"),
    Encoding::Base64(&URL_SAFE, b"-_"),
    Encoding::Base64(&STANDARD_NO_PAD, b"+/"),
    Encoding::JsonString,
];

/// The part of a value that has this rank among those that look like the encoding.
pub struct EncodedField {
    encoding: &'static Encoding,
    rank: usize,
}

impl EncodedField {
    pub fn detect(values: &[Vec<u8>]) -> Option<Self> {
        let mut guesses = ENCODINGS
            .iter()
            .flat_map(|encoding| (0..RANK_MAX).map(move |rank| Self { encoding, rank }));
        guesses.find(|guess| guess.fits(values))
    }

    pub fn decode(&self, value: &[u8]) -> Option<Vec<u8>> {
        self.encoding.decode(&value[self.span(value)?])
    }

    /// The template with other contents in this field.
    pub fn encode(&self, template: &[u8], contents: &[u8]) -> Option<Vec<u8>> {
        let mut value = template.to_vec();
        let encoded = self.encoding.encode(contents)?;
        replace(&mut value, self.span(template)?, &encoded);
        Some(value)
    }

    fn span(&self, value: &[u8]) -> Option<Range<usize>> {
        self.encoding.spans(value).into_iter().nth(self.rank)
    }

    fn fits(&self, values: &[Vec<u8>]) -> bool {
        let holds_a_value = |value: &Vec<u8>| {
            let Some((span, contents)) = self.span(value).zip(self.decode(value)) else {
                return false;
            };
            // Binary contents count only as the bulk of a value: otherwise they are an id or a hash.
            let is_bulk =
                2 * span.len() > value.len() && self.encoding.is_typical(&value[span.clone()]);
            span.len() >= ENCODED_BYTES_MIN
                && (is_bulk || !is_binary(&contents))
                && self.encode(value, &contents).as_ref() == Some(value)
        };
        values.iter().all(holds_a_value)
            && values
                .iter()
                .any(|value| self.decode(value) != self.decode(&values[0]))
    }
}

enum Encoding {
    LowerHex,
    UpperHex,
    /// With the two symbols of its alphabet.
    Base64(&'static GeneralPurpose, &'static [u8; 2]),
    /// A string with escaped quotes, as JSON inside JSON has.
    JsonString,
}

impl Encoding {
    fn spans(&self, value: &[u8]) -> Vec<Range<usize>> {
        let symbols: &[u8] = match self {
            Self::JsonString => return strings_with_quotes(value),
            Self::Base64(_, symbols) => &symbols[..],
            Self::LowerHex | Self::UpperHex => &[],
        };
        let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() || symbols.contains(byte);
        let is_padding = |byte: &u8| *byte == b'=' && !symbols.is_empty();
        let mut spans = Vec::new();
        let mut start = 0;
        for run in value.chunk_by(|a, b| (is_digit(a) && is_digit(b)) || is_padding(b)) {
            if is_digit(&run[0]) {
                spans.push(start..start + run.len());
            }
            start += run.len();
        }
        spans
    }

    /// Whether text looks like encoded bytes rather than a word or a number.
    fn is_typical(&self, text: &[u8]) -> bool {
        let has = |class: fn(&u8) -> bool| text.iter().skip(1).any(class);
        match self {
            Self::LowerHex | Self::UpperHex => {
                has(u8::is_ascii_digit) && has(u8::is_ascii_alphabetic)
            }
            Self::Base64(..) => has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase),
            Self::JsonString => true,
        }
    }

    fn decode(&self, text: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::LowerHex | Self::UpperHex => hex::decode(text).ok(),
            Self::Base64(engine, _) => engine.decode(text).ok(),
            Self::JsonString => serde_json::from_slice(text).ok().map(String::into_bytes),
        }
    }

    fn encode(&self, contents: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::LowerHex => Some(hex::encode(contents).into_bytes()),
            Self::UpperHex => Some(hex::encode_upper(contents).into_bytes()),
            Self::Base64(engine, _) => Some(engine.encode(contents).into_bytes()),
            Self::JsonString => serde_json::to_vec(str::from_utf8(contents).ok()?).ok(),
        }
    }
}

/// The spans include the outer quotes.
fn strings_with_quotes(value: &[u8]) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    let mut start: Option<usize> = None;
    let mut bytes = value.iter().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => match start.take() {
                Some(start) if value[start + 1..at].contains(&b'"') => spans.push(start..at + 1),
                Some(_) => {}
                None => start = Some(at),
            },
            _ => {}
        }
    }
    spans
}
