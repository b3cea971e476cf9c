//! Makes the params of a request fit their limit, if only the white space of their JSON is in the way.
//!
//! Invariant: params within the limit, and params that are not JSON, keep their bytes.

use bytes::Bytes;
use rejoin_core::limits::PARAMS_BYTES_MAX;
use serde::de::IgnoredAny;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The result may still be too large, which the check of the binding reports.
pub fn compact_if_oversized(params: &Bytes) -> Bytes {
    match params.len() <= PARAMS_BYTES_MAX {
        true => params.clone(),
        false => compact(params),
    }
}

/// JSON without the white space between its tokens. Anything else stays as it is.
pub fn compact(params: &Bytes) -> Bytes {
    let json = params.strip_prefix(BYTE_ORDER_MARK).unwrap_or(params);
    if serde_json::from_slice::<IgnoredAny>(json).is_err() {
        return params.clone();
    }
    // Parsing and writing it again would reorder members and round numbers.
    let mut compact = Vec::new();
    let (mut is_in_string, mut is_escaped) = (false, false);
    for &byte in json {
        if is_in_string || !byte.is_ascii_whitespace() {
            compact.push(byte);
        }
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
    }
    compact.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn padded(text: &str, bytes: usize) -> Bytes {
        (text.to_owned() + &" ".repeat(bytes - text.len())).into()
    }

    #[test]
    fn oversized_json_loses_only_the_white_space_between_its_tokens() {
        let text =
            "\u{feff}{\r\n\t\"z \\\" \\\\\" : [ 1.10 , 9007199254740993 ],\n \"a\": \" é \" }";
        assert_eq!(
            compact_if_oversized(&padded(text, PARAMS_BYTES_MAX + 1)),
            r#"{"z \" \\":[1.10,9007199254740993],"a":" é "}"#
        );
    }

    #[test]
    fn params_that_fit_or_are_not_json_keep_their_bytes() {
        for params in [
            padded("{ }", PARAMS_BYTES_MAX),
            padded("1 2", PARAMS_BYTES_MAX + 1),
        ] {
            assert_eq!(compact_if_oversized(&params), params);
        }
    }
}
