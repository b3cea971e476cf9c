//! How the HTTP API writes bytes, values and answers as JSON, and reads bytes and JSON.
//!
//! Keys and values are text where they are text, and base64 in a field of another name where they are not.
//!
//! Invariant: no byte is lost or changed in either direction.

use super::context_text;
use crate::reason::Reason;
use crate::status;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::header::{self, HeaderMap};
use rejoin_system::by_name::ByName;
use rejoin_wire::proto::v1 as proto;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tonic::Status;
use utoipa::ToSchema;

pub const JSON: &str = "application/json";
/// The media type of a result with its context and all its values.
pub const RESULT_JSON: &str = "application/vnd.rejoin+json";

/// A JSON response that ends in a line break, for terminals.
pub fn respond(content_type: &'static str, content: &impl Serialize) -> Response {
    ([(header::CONTENT_TYPE, content_type)], line(content)).into_response()
}

/// One line of JSON.
pub fn line(content: &impl Serialize) -> String {
    serde_json::to_string(content).expect("our own types have a JSON form") + "\n"
}

/// Parses a line of a batch.
pub fn parse_line<T: DeserializeOwned>(number: usize, text: &str) -> Result<T, Status> {
    let parsed = serde_json::from_str(text).map(|ByName(line)| line);
    parsed.map_err(|error| {
        let message = error.to_string();
        // The parser has seen only this line, so its own position always says line 1.
        let position = format!(" at line {} column {}", error.line(), error.column());
        let cause = message.strip_suffix(&position).unwrap_or(&message);
        let advice = if error.is_data() {
            "see /v1/openapi.json"
        } else {
            "write one JSON object on each line, and with curl use --data-binary, which keeps line breaks"
        };
        let error = format!("line {number}, column {}: {cause}; {advice}", error.column());
        status::invalid(Reason::BadJson, error)
    })
}

pub fn bad_json(error: serde_json::Error) -> Status {
    let error = format!("the JSON does not fit this request: {error}; see /v1/openapi.json");
    status::invalid(Reason::BadJson, error)
}

/// Whether the header `Accept` names a media type, and does not exclude it with `q=0`.
pub fn accepts(headers: &HeaderMap, media_type: &str) -> bool {
    let is_zero_weight = |parameter: &str| {
        let (name, weight) = parameter.split_once('=').unwrap_or_default();
        name.eq_ignore_ascii_case("q") && weight.parse::<f32>() == Ok(0.0)
    };
    let values = headers.get_all(header::ACCEPT).iter();
    let mut ranges = values.flat_map(|value| value.to_str().unwrap_or_default().split(','));
    ranges.any(|range| {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        name.eq_ignore_ascii_case(media_type) && !parts.any(is_zero_weight)
    })
}

/// A context, page token or position, in a form that fits a header and a URL: base64url without padding.
pub fn encode_token(token: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(token)
}

/// The reverse; `reason` is that of the status if the text is no token.
pub fn decode_token(text: impl AsRef<[u8]>, reason: Reason) -> Result<Bytes, Status> {
    let token = URL_SAFE_NO_PAD.decode(text);
    Ok(token.map_err(|_| not_as_sent(reason))?.into())
}

/// A context in any spelling that Rejoin prints.
pub fn decode_context(text: &str) -> Result<Bytes, Status> {
    context_text::decode(text).ok_or_else(|| not_as_sent(Reason::BadContext))
}

fn not_as_sent(reason: Reason) -> Status {
    let error =
        "this is not what the node sent; pass it back unchanged, as base64url without padding";
    status::invalid(reason, error)
}

/// The bytes of a field that is given as `name` or as `name_base64`; none if neither is.
pub fn decode_bytes(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, Status> {
    let error = match (text, base64.map(|base64| STANDARD.decode(base64))) {
        (None, None) => return Ok(None),
        (Some(text), None) => return Ok(Some(text.into())),
        (None, Some(Ok(bytes))) => return Ok(Some(bytes.into())),
        (None, Some(Err(error))) => format!("`{name}_base64` is not base64: {error}"),
        (Some(_), Some(_)) => format!("give `{name}` or `{name}_base64`, not both"),
    };
    Err(status::invalid(Reason::BadBytes, error))
}

/// Bytes as text or else as base64. Control characters count as binary: JSON would write six bytes for each.
fn encode_bytes(bytes: &[u8]) -> (Option<String>, Option<String>) {
    let is_binary = |byte: &u8| *byte < b' ' && !byte.is_ascii_whitespace();
    match str::from_utf8(bytes) {
        Ok(text) if !bytes.iter().any(is_binary) => (Some(text.to_owned()), None),
        _ => (None, Some(STANDARD.encode(bytes))),
    }
}

/// A key: exactly one of the two fields.
#[derive(Serialize, ToSchema)]
pub struct KeyJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// A key that is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
}

impl KeyJson {
    pub fn of(key: &[u8]) -> Self {
        let (key, key_base64) = encode_bytes(key);
        Self { key, key_base64 }
    }
}

/// A value: exactly one of `value` and `value_base64`.
#[derive(Serialize, ToSchema)]
pub struct ValueJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// A value that is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    content_type: String,
    metadata: BTreeMap<String, String>,
    /// The coordinator's clock at the write, in milliseconds since 1970.
    written_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
}

impl From<proto::Value> for ValueJson {
    fn from(stored: proto::Value) -> Self {
        let (value, value_base64) = encode_bytes(&stored.value);
        Self {
            value,
            value_base64,
            content_type: stored.content_type,
            metadata: stored.metadata.into_iter().collect(),
            written_at_ms: stored.written_at_ms,
            expires_at_ms: stored.expires_at_ms,
        }
    }
}

/// How a result was produced.
#[derive(Serialize, ToSchema)]
pub struct ResolvedJson {
    /// `single`: there was at most one version. `merged`: the bucket's policy merged several. `siblings`: several remain.
    pub resolution: &'static str,
    /// The digest of the resolver that answered.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub plugin: String,
    /// Why the siblings were not merged.
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
}

impl From<Option<proto::Resolved>> for ResolvedJson {
    fn from(resolved: Option<proto::Resolved>) -> Self {
        let resolved = resolved.unwrap_or_default();
        Self {
            resolution: match resolved.resolution() {
                proto::Resolution::Unspecified | proto::Resolution::Single => "single",
                proto::Resolution::Merged => "merged",
                proto::Resolution::Siblings => "siblings",
            },
            plugin: resolved.plugin,
            reason: resolved.reason,
        }
    }
}

/// The result of a get.
#[derive(Serialize, ToSchema)]
pub struct GetJson {
    /// None: the key has no value. Several: siblings.
    values: Vec<ValueJson>,
    /// For the put or delete that follows.
    context: String,
    #[serde(flatten)]
    resolved: ResolvedJson,
    /// Present if the value is the view of a data type.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_view: Option<bool>,
    /// In a batch: present if no value was found, and no owner with the whole partition confirmed that.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_unconfirmed: Option<bool>,
    /// In a batch: why the value may not be what its writers meant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// In a batch: the zones that answered.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    zones: Vec<String>,
}

impl From<proto::GetResponse> for GetJson {
    fn from(got: proto::GetResponse) -> Self {
        Self {
            values: got.values.into_iter().map(ValueJson::from).collect(),
            context: encode_token(&got.context),
            resolved: got.resolved.into(),
            zones: got.zones,
            warnings: got.warnings,
            is_unconfirmed: got.is_unconfirmed.then_some(true),
            is_view: got.is_view.then_some(true),
        }
    }
}

/// The result of a put.
#[derive(Serialize, ToSchema)]
pub struct PutJson {
    /// For the next put. It covers this write, and never a sibling that the client has not seen.
    context: String,
    /// Live versions under the key now; above 1, the write has siblings.
    siblings: u32,
    #[serde(flatten)]
    resolved: ResolvedJson,
    /// The value that a merge on put has stored in place of the one that was put.
    #[serde(skip_serializing_if = "Option::is_none")]
    merged: Option<ValueJson>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// Present if the request id was known, and nothing new was stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    replayed: Option<bool>,
    /// The zones that acknowledged; missing in a cluster without zones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    zones: Vec<String>,
}

impl From<proto::PutResponse> for PutJson {
    fn from(put: proto::PutResponse) -> Self {
        Self {
            context: encode_token(&put.context),
            siblings: put.siblings,
            resolved: put.resolved.into(),
            merged: put.merged.map(ValueJson::from),
            warnings: put.warnings,
            zones: put.zones,
            replayed: put.replayed.then_some(true),
        }
    }
}

/// The result of an operation.
#[derive(Serialize, ToSchema)]
pub struct ApplyJson {
    /// The view after the operation; missing if the caller may not read, or asked for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    view: Option<ValueJson>,
    /// For a delete of what the view shows. Without a view, it covers nothing, or the `to` of a save.
    context: String,
    /// After a save that leaves a field undecided: how many siblings a get returns.
    #[serde(skip_serializing_if = "Option::is_none")]
    siblings: Option<u32>,
    /// The request id was known, and nothing new was applied.
    replayed: bool,
    /// Whether the operation changed the view; missing without a view, and with `view_is_later`.
    #[serde(skip_serializing_if = "Option::is_none")]
    changed: Option<bool>,
    /// A replay cannot give its first answer, and has the current view.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    view_is_later: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// The zones that acknowledged; missing in a cluster without zones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    zones: Vec<String>,
}

impl From<proto::ApplyResponse> for ApplyJson {
    fn from(applied: proto::ApplyResponse) -> Self {
        Self {
            view: applied.view.map(ValueJson::from),
            context: encode_token(&applied.context),
            siblings: (applied.siblings > 0).then_some(applied.siblings),
            replayed: applied.replayed,
            changed: applied.changed,
            view_is_later: applied.view_is_later,
            warnings: applied.warnings,
            zones: applied.zones,
        }
    }
}

/// Which replicas count towards R and W: those of all zones, or those in the zone of the queried node.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum QuorumJson {
    Global,
    Local,
}

/// The number of a quorum in the protos; none is the bucket's.
pub fn quorum_number(quorum: Option<QuorumJson>) -> i32 {
    let quorum = match quorum {
        None => proto::Quorum::Unspecified,
        Some(QuorumJson::Global) => proto::Quorum::Global,
        Some(QuorumJson::Local) => proto::Quorum::Local,
    };
    quorum.into()
}
