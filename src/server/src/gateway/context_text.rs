//! Contexts as they come back in text: in JSON, in headers and as entity tags.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;

/// What Apache and Caddy append to the tag of a response that they compress.
const CODING_SUFFIXES: [&str; 3] = ["-gzip", "-br", "-zstd"];

/// A context in any spelling that Rejoin prints: base64url, the base64 of `/v1/rpc`, or the command line's hexadecimal.
pub fn decode(text: &str) -> Option<Bytes> {
    // The first byte is a small format number, which base64 never writes as `0`.
    if text.starts_with('0')
        && let Ok(context) = hex::decode(text)
    {
        return Some(context.into());
    }
    let decoded = STANDARD.decode(text);
    Some(
        decoded
            .or_else(|_| URL_SAFE_NO_PAD.decode(text))
            .ok()?
            .into(),
    )
}

/// The contexts that a member of `If-Match` or `If-None-Match` may stand for.
///
/// A weak tag counts as the strong one. Proxies weaken the tag of whatever they compress, and it still names the same versions.
pub fn of_entity_tag(text: &str) -> impl Iterator<Item = Bytes> {
    let text = text.strip_prefix("W/").unwrap_or(text).trim_matches('"');
    let stripped = CODING_SUFFIXES.map(|suffix| text.strip_suffix(suffix));
    let spellings = [text].into_iter().chain(stripped.into_iter().flatten());
    spellings.filter_map(decode)
}
