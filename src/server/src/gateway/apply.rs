//! Operations of data types, and saves, over HTTP: `PATCH` with the operation as its body, answered with the view.
//!
//! Invariant: the gateway changes no operation, and never pairs the context of a save with another document.

use super::body::BodyReader;
use super::call::{Answered, GrpcCall};
use super::entity_tag::Representation;
use super::headers;
use super::json::{self, ApplyJson, RESULT_JSON, encode_token};
use super::keys::{self, WriteQuery};
use super::preconditions::Preconditions;
use super::prefer;
use super::problem::Problem;
use super::target::{Addressed, QueryString};
use super::write_token;
use crate::reason::Reason;
use crate::status;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::limits::edits::SAVE_BYTES_MAX;
use rejoin_system::by_name::ByName;
use rejoin_system::text;
use rejoin_wire::key_value::AUTOMATIC_ID_PREFIX;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;
use serde::de::IgnoredAny;
use tonic::Status;

/// Standard patch formats, which a plugin could mistake for its own operations.
const FOREIGN_FORMATS: [&str; 2] = [
    "application/json-patch+json",
    "application/merge-patch+json",
];

/// Only a body of this shape may be larger than a value.
#[derive(serde::Deserialize)]
struct SaveShape {
    #[serde(rename = "to")]
    _to: IgnoredAny,
}

/// Apply an operation
///
/// For a bucket that has a type, as in `{"increment": 1}` for a counter. It needs no context, and loses no concurrent operation.
///
/// In a bucket that merges edits, the operation is the save `{"from": OLD, "to": NEW}`, and the view is the merged document.
#[utoipa::path(patch, path = "/v1/buckets/{bucket}/keys/{*key}", operation_id = "apply", tag = "keys",
    params(
        WriteQuery,
        ("Rejoin-Context" = Option<String>, Header, nullable = false, description = "For a save: the context that came with `from`"),
        ("Idempotency-Key" = Option<String>, Header, nullable = false, description = "Up to 128 bytes that name this operation, so that a repetition is not applied again"),
        ("Prefer" = Option<String>, Header, nullable = false, description = "`return=minimal` leaves the view out of the response, whose context then covers nothing, or the `to` of a save"),
        ("If-Match" = Option<String>, Header, nullable = false, description = "Fails with 412 unless the key is as this ETag says; `*`: unless it has a value"),
        ("If-None-Match" = Option<String>, Header, nullable = false, description = "`*`: fails with 412 if the key has a value"),
        ("Rejoin-Write-Token" = Option<String>, Header, nullable = false, description = "A token from `write-tokens`. Of all requests with it, at most one is stored"),
    ),
    request_body(content = Object, content_type = "application/json", description = "The operation, in the format of the bucket's type"),
    responses(
        (status = 200, description = "The view right after the operation", headers(
            ("Rejoin-Context" = String, description = "For a save from the view, or a delete of what it shows; also the `ETag`"),
            ("Rejoin-Changed" = String, description = "`true` or `false`: whether the operation changed the view"),
            ("Rejoin-View-Is-Later" = String, description = "`true` if a replay cannot give its first answer, and shows the current view"),
            ("Rejoin-Zones" = String, description = "The zones that answered, with commas; missing in a cluster without zones"),
            ("Idempotent-Replayed" = String, description = "`true` if the `Idempotency-Key` was known, and nothing new was applied"),
        ), content((ApplyJson = "application/vnd.rejoin+json"), ("*/*"))),
        (status = 204, description = "It was applied, and the caller may not read the view or preferred none, or a save has no merged document to show", headers(
            ("Rejoin-Context" = String, description = "After a save: the context of `to`, from which the writer can save again"),
            ("Rejoin-Siblings" = String, description = "After a save that leaves a field undecided: how many siblings a get returns"),
            ("Preference-Applied" = String, description = "`return=minimal` if the request preferred that"),
        )),
    ),
)]
pub async fn apply(
    mut call: GrpcCall,
    addressed: Addressed,
    QueryString(query): QueryString<WriteQuery>,
    asked: HeaderMap,
    body: BodyReader,
) -> Result<Response, Problem> {
    check_content_type(&asked)?;
    let guard = Preconditions::new(&asked, &addressed)
        .with_quorum(query.quorum)
        .for_operation(&mut call, &asked, &addressed)
        .await
        .map_err(|error| write_token::unsettled(&asked, error))?;
    let is_minimal = prefer::is_minimal(&asked);
    let request_id = headers::request_id(&asked)?;
    let request = proto::ApplyRequest {
        bucket: addressed.bucket.clone(),
        key: addressed.key.clone(),
        // Such an id comes from the error of a client or a command.
        is_repeat: request_id.starts_with(AUTOMATIC_ID_PREFIX.as_bytes()),
        request_id,
        ttl_ms: query.ttl_ms()?,
        omit_value: is_minimal,
        write_token: write_token::of(&asked)?,
        condition: guard.condition.into(),
        context: guard.context,
        ..proto::ApplyRequest::default().with_options(query.options())
    };
    let request = async move {
        let operation = without_byte_order_mark(body.whole(SAVE_BYTES_MAX).await?);
        if operation.len() > VALUE_BYTES_MAX
            && serde_json::from_slice::<ByName<SaveShape>>(&operation).is_err()
        {
            return Err(status::body_too_large("the body", VALUE_BYTES_MAX));
        }
        Ok(proto::ApplyRequest {
            operation,
            ..request
        })
    };
    let answered: Answered<proto::ApplyResponse> = call.unary("Kv/Apply", request).await?;
    let Answered {
        mut headers,
        content: mut applied,
    } = answered;
    let is_json_form = json::accepts(&asked, RESULT_JSON);
    if is_minimal || (applied.is_save && applied.view.is_none()) {
        // No `ETag`: it would name a representation, and the caller was shown none.
        headers::add(
            &mut headers,
            headers::CONTEXT,
            &encode_token(&applied.context),
        );
    } else {
        let shown = Representation::new(applied.view.as_slice(), is_json_form);
        applied.context = shown.tag(applied.context, &addressed);
        headers::add_tag(&mut headers, &applied.context);
    }
    prefer::add_applied(&mut headers, is_minimal);
    headers::add_replayed(&mut headers, applied.replayed);
    if let Some(changed) = applied.changed {
        headers::add(&mut headers, "rejoin-changed", &changed.to_string());
    }
    if applied.view_is_later {
        headers::add(&mut headers, "rejoin-view-is-later", "true");
    }
    if applied.siblings > 0 {
        headers::add(
            &mut headers,
            "rejoin-siblings",
            &applied.siblings.to_string(),
        );
    }
    headers::add_zones(&mut headers, &applied.zones);
    headers::add_warnings(&mut headers, &applied.warnings);
    let body = if is_json_form {
        json::respond(RESULT_JSON, &ApplyJson::from(applied))
    } else {
        applied
            .view
            .map_or_else(|| StatusCode::NO_CONTENT.into_response(), keys::raw)
    };
    Ok((headers, body).into_response())
}

fn check_content_type(asked: &HeaderMap) -> Result<(), Status> {
    let content_type = headers::text_of(asked, "content-type")?;
    let media_type = content_type.split(';').next().unwrap_or_default().trim();
    if FOREIGN_FORMATS
        .iter()
        .any(|format| format.eq_ignore_ascii_case(media_type))
    {
        let error = format!(
            "{media_type} is not supported; send an operation of the bucket's type, such as {{\"increment\": 1}}, as application/json"
        );
        return Err(status::invalid(Reason::UnsupportedBody, error));
    }
    Ok(())
}

/// JSON that an editor has saved with a mark, as plain UTF-8. Other bytes may be a binary format, and stay as they are.
fn without_byte_order_mark(operation: Bytes) -> Bytes {
    if encoding_rs::Encoding::for_bom(&operation).is_some()
        && let Ok(text) = text::decode(&operation)
        && serde_json::from_str::<IgnoredAny>(&text).is_ok()
    {
        return text.into_owned().into();
    }
    operation
}
