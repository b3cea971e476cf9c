//! The `Prefer` header (RFC 7240): `return=minimal` asks a write not to send the stored value back.
//!
//! Invariant: a preference never fails a request; one that is unknown or malformed is ignored.

use super::headers;
use http::HeaderMap;

/// Whether the request prefers `return=minimal`. Only the first `return` counts (RFC 7240, 2).
pub fn is_minimal(asked: &HeaderMap) -> bool {
    let lines = asked.get_all("prefer").iter();
    let value = lines
        .flat_map(|line| split_unquoted(line.as_bytes(), b','))
        .find_map(return_value);
    matches!(value, Some(b"minimal" | b"\"minimal\""))
}

/// Tells the client that `return=minimal` was honoured.
pub fn add_applied(response: &mut HeaderMap, is_minimal: bool) {
    if is_minimal {
        headers::add(response, "preference-applied", "return=minimal");
    }
}

/// The value of a preference named `return`, without its parameters.
fn return_value(preference: &[u8]) -> Option<&[u8]> {
    let pair = split_unquoted(preference, b';').next()?;
    let mut parts = pair.splitn(2, |byte| *byte == b'=').map(<[u8]>::trim_ascii);
    let is_return = parts.next()?.eq_ignore_ascii_case(b"return");
    is_return.then(|| parts.next().unwrap_or_default())
}

/// Splits at each separator that is outside a quoted string.
fn split_unquoted(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    text.split(move |byte| {
        if is_escaped {
            is_escaped = false;
        } else if *byte == b'"' {
            is_quoted = !is_quoted;
        } else {
            is_escaped = is_quoted && *byte == b'\\';
        }
        !is_quoted && *byte == separator
    })
}
