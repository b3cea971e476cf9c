//! Get, put and delete over HTTP: values as raw bodies, contexts in headers, siblings as status 300.
//!
//! Invariant: status 200 of a get is always exactly one value.

use super::body::BodyReader;
use super::call::{Answered, GrpcCall};
use super::entity_tag::Representation;
use super::headers;
use super::json::{
    self, GetJson, JSON, PutJson, QuorumJson, RESULT_JSON, ResolvedJson, encode_token,
    quorum_number,
};
use super::preconditions::Preconditions;
use super::prefer;
use super::problem::Problem;
use super::target::{Addressed, QueryString};
use super::write_options::{AckJson, with_write_options};
use super::write_token;
use crate::reason::Reason;
use crate::status;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::{self, HeaderMap};
use rejoin_core::escape::escape;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_system::units::parse_duration;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tonic::Status;
use utoipa::{IntoParams, ToSchema};

const MULTIPART: &str = "multipart/mixed";

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ReadQuery {
    /// Replicas to wait for, in place of the bucket's R.
    r: Option<u32>,
    /// How many of them must be primaries.
    pr: Option<u32>,
    #[param(inline)]
    quorum: Option<QuorumJson>,
    /// In a bucket that has a type: the stored state instead of its view.
    raw: Option<bool>,
    /// In a bucket that has a type: a query, as in `{"size": true}`, whose answer replaces the view.
    query: Option<String>,
    /// Answer 404 with `Rejoin-Unconfirmed: true`, instead of 503, if no owner can confirm that the key is absent.
    allow_partial: Option<bool>,
}

/// Get the value of a key
///
/// One value, or the view of a data type, is the raw body, with its content type. Siblings that the bucket's policy does not merge
/// have status 300.
#[utoipa::path(get, path = "/v1/buckets/{bucket}/keys/{*key}", operation_id = "get", tag = "keys",
    params(
        ReadQuery,
        ("If-Match" = Option<String>, Header, nullable = false, description = "ETags; fails with 412 if the value has none of them"),
        ("If-None-Match" = Option<String>, Header, nullable = false, description = "ETags; status 304 if the value has one of them"),
    ),
    responses(
        (status = 200, description = "One value, stored or merged", headers(
            ("Rejoin-Context" = String, description = "For the put or delete that follows; also the `ETag`"),
            ("Rejoin-Resolution" = String, description = "`single` or `merged`"),
            ("Rejoin-Zones" = String, description = "The zones that answered, with commas; missing in a cluster without zones"),
            ("Rejoin-View" = String, description = "`true` if the body is the view of a data type, which cannot be put back"),
        ), content((GetJson = "application/vnd.rejoin+json"), ("*/*"))),
        (status = 300, description = "Siblings; a put with the context replaces them all",
            content((GetJson = "application/vnd.rejoin+json"), ("multipart/mixed"))),
        (status = 304, description = "The value is the one that `If-None-Match` names"),
    ),
)]
pub async fn get(
    call: GrpcCall,
    addressed: Addressed,
    QueryString(query): QueryString<ReadQuery>,
    asked: HeaderMap,
) -> Result<Response, Problem> {
    let request = proto::GetRequest {
        bucket: addressed.bucket.clone(),
        key: addressed.key.clone(),
        r: query.r,
        pr: query.pr,
        quorum: quorum_number(query.quorum),
        with_siblings: false,
        raw: query.raw.unwrap_or_default(),
        query: query.query.map(Into::into),
        allow_partial: query.allow_partial.unwrap_or_default(),
    };
    let answered: Answered<proto::GetResponse> = call.ask("Kv/Get", request).await?;
    let Answered {
        mut headers,
        content: mut got,
    } = answered;
    let has_siblings = got.values.len() > 1;
    let is_json_form = if has_siblings {
        !json::accepts(&asked, MULTIPART)
    } else {
        json::accepts(&asked, RESULT_JSON)
    };
    got.context = Representation::new(&got.values, is_json_form).tag(got.context, &addressed);
    headers::add_tag(&mut headers, &got.context);
    // Only in a header: one ETag stands for one body, whichever zones answer.
    headers::add_zones(&mut headers, &std::mem::take(&mut got.zones));
    headers::add_warnings(&mut headers, &std::mem::take(&mut got.warnings));
    if got.is_unconfirmed {
        headers::add(&mut headers, "rejoin-unconfirmed", "true");
    }
    if got.values.is_empty() {
        let mut error = format!("the key `{}` has no value", escape(&addressed.key));
        if got.is_unconfirmed {
            error += " on the nodes that answered, but no owner confirmed that, so it may exist";
        }
        return Err(Problem::from(status::missing(Reason::NoSuchKey, error)).with(headers));
    }
    let resolved = ResolvedJson::from(got.resolved.clone());
    headers::add(&mut headers, "rejoin-resolution", resolved.resolution);
    headers::add(&mut headers, "rejoin-plugin", &resolved.plugin);
    headers::add(&mut headers, "vary", "accept");
    if got.is_view {
        headers::add(&mut headers, "rejoin-view", "true");
    }
    // Conditions apply only where the status would be 2xx (RFC 9110, 13.2.1).
    if has_siblings {
        let body = if is_json_form {
            as_json(got)
        } else {
            multipart(&got)
        };
        return Ok((StatusCode::MULTIPLE_CHOICES, headers, body).into_response());
    }
    match Preconditions::new(&asked, &addressed).is_not_modified(&got.context) {
        Err(unmet) => Err(Problem::from(unmet).with(headers)),
        Ok(true) => Ok((StatusCode::NOT_MODIFIED, headers).into_response()),
        Ok(false) if is_json_form => Ok((headers, as_json(got)).into_response()),
        Ok(false) => Ok((headers, raw(got.values.remove(0))).into_response()),
    }
}

fn as_json(got: proto::GetResponse) -> Response {
    json::respond(RESULT_JSON, &GetJson::from(got))
}

/// A value as the body of a response.
pub fn raw(value: proto::Value) -> Response {
    (headers::of_value(&value), Body::from(value.value)).into_response()
}

/// Each value as a part, with the headers that it would have alone (RFC 2046, 5.1).
fn multipart(got: &proto::GetResponse) -> Response {
    // Random, so that no writer can put it into a value.
    let boundary = hex::encode(rand::random::<[u8; 16]>());
    let mut body = Vec::new();
    for value in &got.values {
        body.extend([b"--", boundary.as_bytes(), b"\r\n"].concat());
        for (name, text) in &headers::of_value(value) {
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

with_write_options! {
    /// The options of a put or an operation.
    #[derive(Deserialize, IntoParams)]
    #[into_params(parameter_in = Query)]
    #[serde(deny_unknown_fields)]
    pub struct WriteQuery {
        /// The time to live, as in `90s` or `7d`; `0`: no expiry.
        ttl: Option<String>,
    }
    #[param(inline)]
}

impl WriteQuery {
    pub fn ttl_ms(&self) -> Result<Option<u64>, Status> {
        let ttl = self.ttl.as_deref().map(parse_duration).transpose();
        let ttl = ttl.map_err(|error| status::invalid(Reason::BadTtl, error))?;
        // Rounded up: 0 would mean for ever.
        Ok(ttl.map(|ttl| u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)))
    }
}

/// Store a value
///
/// With the context of a get it replaces what that get saw. Without a context it replaces nothing, and may become a sibling.
#[utoipa::path(put, path = "/v1/buckets/{bucket}/keys/{*key}", operation_id = "put", tag = "keys",
    params(
        WriteQuery,
        ("Rejoin-Context" = Option<String>, Header, nullable = false, description = "The context of the previous get or put"),
        ("If-Match" = Option<String>, Header, nullable = false, description = "ETags, or `*` for any value; fails with 412 if none of them is current"),
        ("If-None-Match" = Option<String>, Header, nullable = false, description = "`*`, or ETags; fails with 412 if the key has such a value"),
        ("Idempotency-Key" = Option<String>, Header, nullable = false, description = "Up to 128 bytes that name this put, so that a repetition stores nothing new"),
        ("Rejoin-Metadata" = Option<String>, Header, nullable = false, description = "`name=value&name=value`, percent-encoded"),
        ("Prefer" = Option<String>, Header, nullable = false, description = "`return=minimal` leaves `merged` out of the response"),
        ("Rejoin-Write-Token" = Option<String>, Header, nullable = false, description = "A token from `write-tokens`. Of all requests with it, at most one is stored"),
    ),
    request_body(content = String, content_type = "application/octet-stream", description = "The value, of any content type"),
    responses((status = 200, description = "W replicas have the value", body = PutJson, headers(
        ("Idempotent-Replayed" = String, description = "`true` if the `Idempotency-Key` was known, and nothing new was stored"),
        ("Preference-Applied" = String, description = "`return=minimal` if the request preferred that"),
    ))),
)]
pub async fn put(
    mut call: GrpcCall,
    addressed: Addressed,
    QueryString(query): QueryString<WriteQuery>,
    asked: HeaderMap,
    body: BodyReader,
) -> Result<Response, Problem> {
    let mut value = proto::Value {
        content_type: headers::text_of(&asked, "content-type")?.to_owned(),
        metadata: headers::decode_metadata(&asked)?,
        ..Default::default()
    };
    let ttl_ms = query.ttl_ms()?;
    let request_id = headers::request_id(&asked)?;
    let is_minimal = prefer::is_minimal(&asked);
    if let Some(length) = body.awaiting_continue() {
        check_length(&mut call, &addressed.bucket, length).await?;
    }
    let preconditions = Preconditions::new(&asked, &addressed).with_quorum(query.quorum);
    let guard = preconditions
        .for_put(&mut call, &asked, &addressed)
        .await
        .map_err(|error| write_token::unsettled(&asked, error))?;
    let request = proto::PutRequest {
        bucket: addressed.bucket.clone(),
        key: addressed.key.clone(),
        context: guard.context,
        content_type: value.content_type.clone(),
        metadata: value.metadata.clone(),
        ttl_ms,
        condition: guard.condition.into(),
        request_id,
        omit_value: is_minimal,
        write_token: write_token::of(&asked)?,
        ..proto::PutRequest::default().with_options(query.options())
    };
    let (report, reported) = oneshot::channel();
    let request = async move {
        let bytes = body.whole(VALUE_BYTES_MAX).await?;
        value.value = bytes.clone();
        // The receiver is gone only if the request was cancelled.
        let _ = report.send(Representation::new(&[value], false));
        Ok(proto::PutRequest {
            value: bytes,
            ..request
        })
    };
    let answered: Answered<proto::PutResponse> = call.unary("Kv/Put", request).await?;
    let Answered {
        mut headers,
        content: mut put,
    } = answered;
    let stored = reported.await.map_err(status::broken)?;
    put.context = stored.tag(put.context, &addressed);
    headers::add_tag(&mut headers, &put.context);
    headers::add_zones(&mut headers, &put.zones);
    headers::add_replayed(&mut headers, put.replayed);
    prefer::add_applied(&mut headers, is_minimal);
    Ok((headers, json::respond(JSON, &PutJson::from(put))).into_response())
}

/// Refuses a value that its bucket would refuse, before the client sends it.
async fn check_length(call: &mut GrpcCall, bucket: &str, length: usize) -> Result<(), Status> {
    let request = proto::DescribeBucketRequest {
        bucket: bucket.to_owned(),
    };
    let described: proto::DescribeBucketResponse =
        call.read_before_write("Buckets/Describe", request).await?;
    let properties = described.bucket.and_then(|bucket| bucket.properties);
    match properties.and_then(|properties| properties.value_bytes_max) {
        Some(bytes_max) if length as u64 > bytes_max && length <= VALUE_BYTES_MAX => {
            let error = format!("the value has {length} bytes, and its bucket allows {bytes_max}");
            Err(status::invalid(Reason::BadValue, error))
        }
        _ => Ok(()),
    }
}

with_write_options! {
    #[derive(Deserialize, IntoParams)]
    #[into_params(parameter_in = Query)]
    #[serde(deny_unknown_fields)]
    pub struct DeleteQuery {
        /// Fail with 412, and change nothing, unless the ETag or context is current. The default is true with `If-Match`.
        strict: Option<bool>,
        /// Skip the bucket's validator. Only for administrators, and written to the audit log.
        force: Option<bool>,
    }
    #[param(inline)]
}

/// The result of a delete.
#[derive(Serialize, ToSchema)]
struct DeleteJson {
    context: String,
    /// Live versions that remain: writes that the context did not cover. In a typed bucket they hold the whole state.
    survivors: u32,
    /// The same as `survivors`.
    siblings: u32,
    /// The zones that acknowledged; missing in a cluster without zones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    zones: Vec<String>,
}

/// Delete a key
///
/// Deletes the versions that the context covers; a concurrent write survives, with a `Rejoin-Warning`. Without a context it deletes
/// what a majority of the replicas holds.
#[utoipa::path(delete, path = "/v1/buckets/{bucket}/keys/{*key}", operation_id = "delete", tag = "keys",
    params(
        DeleteQuery,
        ("Rejoin-Context" = Option<String>, Header, nullable = false, description = "The context of the previous get or put"),
        ("If-Match" = Option<String>, Header, nullable = false, description = "ETags, or `*` for any value; fails with 412 if none of them is current. With `strict=false`, one ETag is the same as a context"),
        ("If-None-Match" = Option<String>, Header, nullable = false, description = "ETags; fails with 412 if the value has one of them"),
        ("Rejoin-Write-Token" = Option<String>, Header, nullable = false, description = "A token from `write-tokens`. Of all requests with it, at most one is stored"),
    ),
    responses((status = 200, description = "W replicas have the delete", body = DeleteJson)),
)]
pub async fn delete(
    mut call: GrpcCall,
    addressed: Addressed,
    QueryString(query): QueryString<DeleteQuery>,
    asked: HeaderMap,
) -> Result<Response, Problem> {
    let is_strict = query.strict.unwrap_or(asked.contains_key(header::IF_MATCH));
    let guard = Preconditions::new(&asked, &addressed)
        .with_quorum(query.quorum)
        .for_delete(&mut call, &asked, &addressed, is_strict)
        .await
        .map_err(|error| write_token::unsettled(&asked, error))?;
    let request = proto::DeleteRequest {
        bucket: addressed.bucket.clone(),
        key: addressed.key.clone(),
        context: guard.context,
        condition: guard.condition.into(),
        force: query.force.unwrap_or_default(),
        write_token: write_token::of(&asked)?,
        ..proto::DeleteRequest::default().with_options(query.options())
    };
    let answered: Answered<proto::DeleteResponse> = call.ask("Kv/Delete", request).await?;
    let Answered {
        mut headers,
        content: deleted,
    } = answered;
    let tag = Representation::NoValue.tag(deleted.context, &addressed);
    headers::add_tag(&mut headers, &tag);
    headers::add_zones(&mut headers, &deleted.zones);
    headers::add_warnings(&mut headers, &deleted.warnings);
    let deleted = DeleteJson {
        context: encode_token(&tag),
        survivors: deleted.survivors,
        siblings: deleted.siblings,
        zones: deleted.zones,
    };
    Ok((headers, json::respond(JSON, &deleted)).into_response())
}
