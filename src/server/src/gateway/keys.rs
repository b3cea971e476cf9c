//! Get, put, delete and list over HTTP: values as raw bodies, contexts in headers, siblings as status 300.
//!
//! Invariant: status 200 of a get is always exactly one value.

use super::body::BodyReader;
use super::call::{Answered, GrpcCall};
use super::json::{
    self, AckJson, GetJson, JSON, KeyJson, PutJson, ResolvedJson, ack_number, decode_bytes,
    decode_token, encode_token,
};
use super::problem::Problem;
use super::target::{Addressed, QueryString};
use crate::reason::Reason;
use crate::status;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::StatusCode;
use http::header::{self, HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use rejoin_core::escape::escape;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_system::units::parse_duration;
use rejoin_wire::proto::v1 as proto;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use tonic::Status;
use utoipa::{IntoParams, ToSchema};

/// The media type of a get's result with its context and all its values.
const RESULT_JSON: &str = "application/vnd.rejoin+json";
const MULTIPART: &str = "multipart/mixed";
const CONTEXT: &str = "rejoin-context";
const METADATA: &str = "rejoin-metadata";
/// What the header of metadata escapes: all but the unreserved characters of a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ReadQuery {
    /// Replicas to wait for, in place of the bucket's R.
    r: Option<u32>,
    /// How many of them must be primaries.
    pr: Option<u32>,
}

/// Get the value of a key
///
/// One value is the raw body, with its content type. Siblings that the bucket's policy does not merge have status 300.
#[utoipa::path(get, path = "/v1/buckets/{bucket}/keys/{*key}", operation_id = "get", tag = "keys", params(ReadQuery), responses(
    (status = 200, description = "One value, stored or merged", headers(
        ("Rejoin-Context" = String, description = "For the put or delete that follows; also the `ETag`"),
        ("Rejoin-Resolution" = String, description = "`single` or `merged`"),
    ), content((GetJson = "application/vnd.rejoin+json"), ("*/*"))),
    (status = 300, description = "Siblings; a put with the context replaces them all",
        content((GetJson = "application/vnd.rejoin+json"), ("multipart/mixed"))),
))]
pub async fn get(
    call: GrpcCall,
    Addressed { bucket, key }: Addressed,
    QueryString(ReadQuery { r, pr }): QueryString<ReadQuery>,
    asked: HeaderMap,
) -> Result<Response, Problem> {
    let request = proto::GetRequest {
        bucket,
        key: key.clone(),
        r,
        pr,
        with_siblings: false,
    };
    let answered: Answered<proto::GetResponse> = call.ask("Kv/Get", request).await?;
    let (mut headers, mut got) = (answered.headers, answered.content);
    add_context(&mut headers, &got.context);
    if got.values.is_empty() {
        let error = format!("the key `{}` has no value", escape(&key));
        return Err(Problem::from(status::missing(Reason::NoSuchKey, error)).with(headers));
    }
    let resolved = ResolvedJson::from(got.resolved.clone());
    add(&mut headers, "rejoin-resolution", resolved.resolution);
    add(&mut headers, "rejoin-plugin", &resolved.plugin);
    add(&mut headers, "vary", "accept");
    let (status, body) = match got.values.len() {
        1 if json::accepts(&asked, RESULT_JSON) => (StatusCode::OK, as_json(got)),
        1 => (StatusCode::OK, raw(got.values.remove(0))),
        _ if json::accepts(&asked, MULTIPART) => (StatusCode::MULTIPLE_CHOICES, multipart(&got)),
        _ => (StatusCode::MULTIPLE_CHOICES, as_json(got)),
    };
    Ok((status, headers, body).into_response())
}

fn as_json(got: proto::GetResponse) -> Response {
    json::respond(RESULT_JSON, &GetJson::from(got))
}

fn raw(value: proto::Value) -> Response {
    (headers_of(&value), Body::from(value.value)).into_response()
}

/// Each value as a part, with the headers that it would have alone (RFC 2046, 5.1).
fn multipart(got: &proto::GetResponse) -> Response {
    // Random, so that no writer can put it into a value.
    let boundary = hex::encode(rand::random::<[u8; 16]>());
    let mut body = Vec::new();
    for value in &got.values {
        body.extend([b"--", boundary.as_bytes(), b"\r\n"].concat());
        for (name, text) in &headers_of(value) {
            body.extend([name.as_ref(), &b": "[..], text.as_bytes(), b"\r\n"].concat());
        }
        for piece in [&b"\r\n"[..], &value.value, b"\r\n"] {
            body.extend_from_slice(piece);
        }
    }
    body.extend([b"--", boundary.as_bytes(), b"--\r\n"].concat());
    let content_type = format!("{MULTIPART}; boundary={boundary}");
    ([(header::CONTENT_TYPE, content_type)], body).into_response()
}

fn headers_of(value: &proto::Value) -> HeaderMap {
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
fn add(headers: &mut HeaderMap, name: &'static str, text: &str) {
    if let Ok(value) = HeaderValue::from_str(text)
        && !value.is_empty()
    {
        headers.insert(name, value);
    }
}

fn add_context(headers: &mut HeaderMap, context: &[u8]) {
    let context = encode_token(context);
    add(headers, CONTEXT, &context);
    add(headers, "etag", &format!("\"{context}\""));
}

fn encode_metadata(metadata: &HashMap<String, String>) -> String {
    let escaped = |text| utf8_percent_encode(text, ESCAPED);
    let entries = BTreeMap::from_iter(metadata).into_iter();
    let entries = entries.map(|(name, value)| format!("{}={}", escaped(name), escaped(value)));
    entries.collect::<Vec<_>>().join("&")
}

fn decode_metadata(headers: &HeaderMap) -> Result<HashMap<String, String>, Status> {
    let text = |escaped: &str| {
        Some(
            percent_decode(escaped.as_bytes())
                .decode_utf8()
                .ok()?
                .into(),
        )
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

/// The text of a header; empty if the request lacks it.
fn text_of<'a>(headers: &'a HeaderMap, name: &str) -> Result<&'a str, Status> {
    let bytes = headers.get(name).map(HeaderValue::as_bytes);
    let error = |_| status::invalid(Reason::BadHeader, format!("the header {name} is not UTF-8"));
    str::from_utf8(bytes.unwrap_or_default()).map_err(error)
}

/// The context of a write, and the condition that `If-Match` or `If-None-Match` sets.
fn causality(headers: &HeaderMap) -> Result<(Bytes, proto::Condition), Status> {
    let [context, if_match, if_none_match] =
        [CONTEXT, "if-match", "if-none-match"].map(|name| text_of(headers, name));
    // An empty If-Match is still a condition: it matches no stored version.
    let has_if_match = headers.contains_key(header::IF_MATCH);
    let (context, condition) = match (context?, if_match?, if_none_match?) {
        (context, "", "") if !has_if_match => (context, proto::Condition::Unspecified),
        ("", "", "*") if !has_if_match => ("", proto::Condition::IfAbsent),
        ("", tag, "") if tag != "*" => (tag.trim_matches('"'), proto::Condition::IfContext),
        _ => {
            let error = "send one of Rejoin-Context, If-Match with the ETag of a get, and `If-None-Match: *`";
            return Err(status::invalid(Reason::BadCondition, error));
        }
    };
    Ok((decode_token(context, Reason::BadContext)?, condition))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PutQuery {
    /// Acknowledgements to wait for, in place of the bucket's W.
    w: Option<u32>,
    /// How many of them must come from primaries.
    pw: Option<u32>,
    /// How many of them must be durable.
    dw: Option<u32>,
    #[param(inline)]
    ack: Option<AckJson>,
    /// The time to live, as in `90s` or `7d`; `0`: no expiry.
    ttl: Option<String>,
}

/// Store a value
///
/// With the context of a get it replaces what that get saw. Without a context it replaces nothing, and may become a sibling.
#[utoipa::path(put, path = "/v1/buckets/{bucket}/keys/{*key}", operation_id = "put", tag = "keys",
    params(
        PutQuery,
        ("Rejoin-Context" = Option<String>, Header, nullable = false, description = "The context of the previous get or put"),
        ("If-Match" = Option<String>, Header, nullable = false, description = "The same as an ETag; fails with 412 if a get finds versions that it does not cover"),
        ("If-None-Match" = Option<String>, Header, nullable = false, description = "`*`: fails with 412 if a get finds a value"),
        ("Rejoin-Metadata" = Option<String>, Header, nullable = false, description = "`name=value&name=value`, percent-encoded"),
    ),
    request_body(content = String, content_type = "application/octet-stream", description = "The value, of any content type"),
    responses((status = 200, description = "W replicas have the value", body = PutJson)),
)]
pub async fn put(
    call: GrpcCall,
    Addressed { bucket, key }: Addressed,
    QueryString(query): QueryString<PutQuery>,
    asked: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let (context, condition) = causality(&asked)?;
    let ttl = query.ttl.as_deref().map(parse_duration).transpose();
    let ttl = ttl.map_err(|error| status::invalid(Reason::BadTtl, error))?;
    // Rounded up: 0 would mean for ever.
    let ttl_ms =
        ttl.map(|ttl| u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX));
    let request = proto::PutRequest {
        bucket,
        key,
        value: Bytes::new(),
        context,
        content_type: text_of(&asked, "content-type")?.to_owned(),
        metadata: decode_metadata(&asked)?,
        w: query.w,
        pw: query.pw,
        dw: query.dw,
        ack: ack_number(query.ack),
        ttl_ms,
        expires_at_ms: None,
        condition: condition.into(),
    };
    let body = BodyReader::new(body, call.account());
    let request = async move {
        let value = body.whole(VALUE_BYTES_MAX).await?;
        Ok(proto::PutRequest { value, ..request })
    };
    let answered: Answered<proto::PutResponse> = call.unary("Kv/Put", request).await?;
    let (mut headers, put) = (answered.headers, answered.content);
    add_context(&mut headers, &put.context);
    Ok((headers, json::respond(JSON, &PutJson::from(put))).into_response())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct DeleteQuery {
    /// Acknowledgements to wait for, in place of the bucket's W.
    w: Option<u32>,
    /// How many of them must come from primaries.
    pw: Option<u32>,
    /// How many of them must be durable.
    dw: Option<u32>,
    #[param(inline)]
    ack: Option<AckJson>,
}

/// The result of a delete.
#[derive(Serialize, ToSchema)]
struct DeleteJson {
    context: String,
    /// Live versions that remain: writes that the context did not cover.
    siblings: u32,
}

/// Delete a key
///
/// Deletes the versions that the context covers; a concurrent write survives. Without a context it deletes what one replica holds.
#[utoipa::path(delete, path = "/v1/buckets/{bucket}/keys/{*key}", operation_id = "delete", tag = "keys",
    params(
        DeleteQuery,
        ("Rejoin-Context" = Option<String>, Header, nullable = false, description = "The context of the previous get or put"),
        ("If-Match" = Option<String>, Header, nullable = false, description = "The same as an ETag"),
    ),
    responses((status = 200, description = "W replicas have the delete", body = DeleteJson)),
)]
pub async fn delete(
    call: GrpcCall,
    Addressed { bucket, key }: Addressed,
    QueryString(DeleteQuery { w, pw, dw, ack }): QueryString<DeleteQuery>,
    asked: HeaderMap,
) -> Result<Response, Problem> {
    let (context, condition) = causality(&asked)?;
    if context.is_empty() {
        check_blind_delete(&asked, condition)?;
    }
    let request = proto::DeleteRequest {
        bucket,
        key,
        context,
        w,
        pw,
        dw,
        ack: ack_number(ack),
    };
    let answered: Answered<proto::DeleteResponse> = call.ask("Kv/Delete", request).await?;
    let (mut headers, deleted) = (answered.headers, answered.content);
    add_context(&mut headers, &deleted.context);
    let deleted = DeleteJson {
        context: encode_token(&deleted.context),
        siblings: deleted.siblings,
    };
    Ok((headers, json::respond(JSON, &deleted)).into_response())
}

/// A delete without a context removes every value, which is not what the sender of a condition or of an empty header asks for.
fn check_blind_delete(headers: &HeaderMap, condition: proto::Condition) -> Result<(), Status> {
    let if_match = headers.get(header::IF_MATCH);
    if if_match.is_some_and(HeaderValue::is_empty) {
        let error = "nothing was deleted: If-Match is empty; send the ETag of a get";
        return Err(status::condition_failed(error, []));
    }
    if condition != proto::Condition::Unspecified {
        let error = "a delete takes no condition but If-Match with the ETag of a get";
        return Err(status::invalid(Reason::BadCondition, error));
    }
    if headers.contains_key(CONTEXT) {
        let error = "Rejoin-Context is empty; send the context of a get, or omit the header to delete every value";
        return Err(status::invalid(Reason::BadContext, error));
    }
    Ok(())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ListQuery {
    /// Only keys that begin with it.
    prefix: Option<String>,
    /// A prefix that is not text.
    prefix_base64: Option<String>,
    /// The most keys of the page, 1 to 1000; by default 100.
    page_size: Option<u32>,
    /// `next_page_token` of the previous page.
    page_token: Option<String>,
}

/// A page of keys.
#[derive(Serialize, ToSchema)]
struct PageJson {
    /// In no order. A page may be short or empty while more pages follow.
    keys: Vec<KeyJson>,
    /// Missing on the last page.
    #[serde(skip_serializing_if = "String::is_empty")]
    next_page_token: String,
}

/// List the keys of a bucket
#[utoipa::path(get, path = "/v1/buckets/{bucket}/keys", operation_id = "list_keys", tag = "keys", params(ListQuery),
    responses((status = 200, description = "A page", body = PageJson)),
)]
pub async fn list(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    QueryString(query): QueryString<ListQuery>,
) -> Result<Response, Problem> {
    let request = proto::ListKeysRequest {
        bucket,
        prefix: decode_bytes("prefix", query.prefix, query.prefix_base64)?.unwrap_or_default(),
        page_size: query.page_size,
        page_token: decode_token(query.page_token.unwrap_or_default(), Reason::BadPageToken)?,
    };
    let answered: Answered<proto::ListKeysResponse> = call.ask("Kv/ListKeys", request).await?;
    let keys = answered.content.keys.iter();
    let page = PageJson {
        keys: keys.map(|key| KeyJson::of(key)).collect(),
        next_page_token: encode_token(&answered.content.next_page_token),
    };
    Ok((answered.headers, json::respond(JSON, &page)).into_response())
}
