//! A hash of a value, as opposed to its text.
//!
//! Invariant: equal values have the same hash, and so have fractions that are the same double, because readers rewrite one as the
//! other. Stamps and contexts hold it, so it must never change.

use crate::Json;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A longer integer may have an exponent in its canonical form.
const PLAIN_INTEGER_BYTES_MAX: usize = 20;

impl Json<'_> {
    pub fn fingerprint(&self) -> u64 {
        let mix = |part: u64, seed: u64| xxh3_64_with_seed(&part.to_le_bytes(), seed);
        match self {
            Self::Scalar(text) if is_canonical(text) => xxh3_64(text.as_bytes()),
            Self::Scalar(_) => {
                let text = self.canonical();
                match text.parse::<f64>() {
                    Ok(double) if text.contains('e') => mix(double.to_bits(), 3),
                    _ => xxh3_64(text.as_bytes()),
                }
            }
            Self::Array(items) => {
                (items.iter()).fold(1, |hash, item| mix(item.fingerprint(), hash))
            }
            // A sum does not depend on the order of the fields.
            Self::Object(fields) => {
                let fields = fields
                    .iter()
                    .map(|(name, value)| xxh3_64_with_seed(name.as_bytes(), value.fingerprint()));
                mix(fields.fold(0, u64::wrapping_add), 2)
            }
        }
    }
}

fn is_canonical(scalar: &str) -> bool {
    match scalar.as_bytes() {
        [b'"', text @ ..] => !text.contains(&b'\\'),
        [b't' | b'f' | b'n', ..] => true,
        digits => digits.len() <= PLAIN_INTEGER_BYTES_MAX && digits.iter().all(u8::is_ascii_digit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fraction_has_the_hash_of_its_double() {
        let hash = |text: &str| Json::parse(text.as_bytes()).unwrap().fingerprint();
        assert_eq!(hash("0.10000000000000001"), hash("0.1"));
        assert_ne!(hash("0.1000000000000001"), hash("0.1"));
    }

    #[test]
    fn hashes_are_equal_exactly_if_the_values_are() {
        let texts = [
            r#"{"a":1,"b":[10,"é"]}"#,
            r#"{ "b": [1e1, "\u00e9"], "\u0061": 1.0 }"#,
            r#"{"a":[10,"é"],"b":1}"#,
            r#"{"a":1,"b":["é",10]}"#,
            "0",
            "-0",
            "\"0\"",
            "[]",
            "[[]]",
            "{}",
            "null",
            "9007199254740993",
            "9007199254740992",
            "10000000000000000000",
            "1e19",
            "1000000000000000000000000",
            "1e24",
        ];
        let values = texts.map(|text| Json::parse(text.as_bytes()).unwrap());
        for one in &values {
            for other in &values {
                let is_same = one.fingerprint() == other.fingerprint();
                assert_eq!(is_same, one == other, "{one:?} and {other:?}");
            }
        }
    }
}
