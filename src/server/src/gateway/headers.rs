//! The headers that carry the parts of a value or a write: content type, metadata, context and request id.
//!
//! Invariant: no stored text can end a header or add one.

use super::entity_tag::quoted;
use super::json::encode_token;
use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, HashMap};
use tonic::Status;

pub const CONTEXT: &str = "rejoin-context";
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
pub const WRITE_TOKEN: &str = "rejoin-write-token";
const METADATA: &str = "rejoin-metadata";
/// What the header of metadata escapes: all but the unreserved characters of a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// Proxies refuse a response whose headers exceed a few kilobytes.
const WARNINGS_MAX: usize = 4;
const WARNING_BYTES_MAX: usize = 200;

/// The headers that describe a value.
pub fn of_value(value: &proto::Value) -> HeaderMap {
    let mut headers = HeaderMap::new();
    add(&mut headers, "content-type", "application/octet-stream");
    add(&mut headers, "content-type", &value.content_type);
    add(&mut headers, METADATA, &encode_metadata(&value.metadata));
    headers.insert("rejoin-written-at-ms", value.written_at_ms.into());
    if let Some(at_ms) = value.expires_at_ms {
        headers.insert("rejoin-expires-at-ms", at_ms.into());
    }
    headers
}

/// Sets a header, unless the text is empty or no header can hold it.
pub fn add(headers: &mut HeaderMap, name: &'static str, text: &str) {
    if let Ok(value) = HeaderValue::from_str(text)
        && !value.is_empty()
    {
        headers.insert(name, value);
    }
}

/// Sends a tag as `ETag` and as `Rejoin-Context`.
pub fn add_tag(headers: &mut HeaderMap, tag: &[u8]) {
    if !tag.is_empty() {
        add(headers, CONTEXT, &encode_token(tag));
        add(headers, "etag", &quoted(tag));
    }
}

/// Marks the response to a request whose `Idempotency-Key` was known.
pub fn add_replayed(headers: &mut HeaderMap, is_replayed: bool) {
    if is_replayed {
        add(headers, "idempotent-replayed", "true");
    }
}

/// Names the zones that answered, each percent-encoded.
pub fn add_zones(headers: &mut HeaderMap, zones: &[String]) {
    let escaped = zones
        .iter()
        .map(|zone| utf8_percent_encode(zone, ESCAPED).to_string());
    add(headers, "rejoin-zones", &Vec::from_iter(escaped).join(", "));
}

/// Adds a line `Rejoin-Warning` for each of the first few warnings.
pub fn add_warnings(headers: &mut HeaderMap, warnings: &[String]) {
    for warning in warnings.iter().take(WARNINGS_MAX) {
        let mut text = utf8_percent_encode(warning, CONTROLS).to_string();
        text.truncate(WARNING_BYTES_MAX);
        if let Ok(value) = HeaderValue::from_str(&text) {
            headers.append("rejoin-warning", value);
        }
    }
}

/// The text of a header; empty if the request lacks it.
pub fn text_of<'a>(headers: &'a HeaderMap, name: &str) -> Result<&'a str, Status> {
    let bytes = headers.get(name).map(HeaderValue::as_bytes);
    let error = |_| status::invalid(Reason::BadHeader, format!("the header {name} is not UTF-8"));
    str::from_utf8(bytes.unwrap_or_default()).map_err(error)
}

/// The request id that `Idempotency-Key` gives, with or without quotes; empty if there is none.
pub fn request_id(headers: &HeaderMap) -> Result<Bytes, Status> {
    let text = text_of(headers, IDEMPOTENCY_KEY)?;
    let unquoted = text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    let id = unquoted.unwrap_or(text);
    if id.is_empty() && headers.contains_key(IDEMPOTENCY_KEY) {
        let error = "Idempotency-Key is empty; send a text that is unique to this write, or omit the header";
        return Err(status::invalid(Reason::BadHeader, error));
    }
    Ok(Bytes::copy_from_slice(id.as_bytes()))
}

/// The metadata that a request gives its value.
pub fn decode_metadata(headers: &HeaderMap) -> Result<HashMap<String, String>, Status> {
    let text = |escaped: &str| {
        let decoded = percent_decode(escaped.as_bytes()).decode_utf8().ok()?;
        Some(decoded.into_owned())
    };
    let entry = |entry: &str| {
        let (name, value) = entry.split_once('=')?;
        text(name).zip(text(value))
    };
    let entries = text_of(headers, METADATA)?.split_terminator('&').map(entry);
    let error = "write Rejoin-Metadata as `name=value&name=value`, each percent-encoded UTF-8";
    let metadata = entries.collect::<Option<_>>();
    metadata.ok_or_else(|| status::invalid(Reason::BadHeader, error))
}

fn encode_metadata(metadata: &HashMap<String, String>) -> String {
    let escaped = |text| utf8_percent_encode(text, ESCAPED);
    let entries = BTreeMap::from_iter(metadata).into_iter();
    let entries = entries.map(|(name, value)| format!("{}={}", escaped(name), escaped(value)));
    entries.collect::<Vec<_>>().join("&")
}
