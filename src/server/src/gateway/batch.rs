//! Many gets or puts in one HTTP request, as JSON lines in both directions.
//!
//! Invariant: a line that cannot be read ends the batch after all earlier lines are answered; no later line is taken up.

use super::body::BodyReader;
use super::call::{Answered, GrpcCall, decoded};
use super::json::{self, AckJson, GetJson, PutJson, ack_number, decode_bytes, decode_token};
use super::problem::Problem;
use super::streams::{self, FailureJson};
use super::target::Addressed;
use crate::reason::Reason;
use crate::status;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::StreamExt as _;
use rejoin_wire::proto::v1::{self as proto, batch_get_response, batch_put_response};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use tonic::Status;
use utoipa::ToSchema;

/// A line of a batch of gets: one of `key` and `key_base64`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct GetLine {
    key: Option<String>,
    key_base64: Option<String>,
    r: Option<u32>,
    pr: Option<u32>,
}

/// A line of a batch of puts: one of `key` and `key_base64`, and one of `value` and `value_base64`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PutLine {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    #[serde(default)]
    context: String,
    #[serde(default)]
    content_type: String,
    #[serde(default)]
    metadata: HashMap<String, String>,
    ttl_ms: Option<u64>,
    w: Option<u32>,
    pw: Option<u32>,
    dw: Option<u32>,
    ack: Option<AckJson>,
}

/// The answer to one line.
#[derive(Serialize, ToSchema)]
struct ReplyLine {
    /// The number of the request, from 0; blank lines do not count. Replies come in any order.
    index: u64,
    #[serde(flatten)]
    outcome: LineOutcome,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum LineOutcome {
    Got(GetJson),
    Put(PutJson),
    Failed(FailureJson),
}

/// Get many keys
///
/// Each line of the body is a request, each line of the answer a reply. A last line with `error` and no `index` ends a batch that failed.
#[utoipa::path(post, path = "/v1/buckets/{bucket}/batch/get", operation_id = "batch_get", tag = "keys",
    request_body(content = GetLine, content_type = "application/x-ndjson"),
    responses((status = 200, description = "A line for each request", body = ReplyLine, content_type = "application/x-ndjson")),
)]
pub async fn get(call: GrpcCall, addressed: Addressed, body: Body) -> Result<Response, Problem> {
    let lines = BodyReader::new(body, call.account()).lines();
    let requests = lines.map(move |line| get_request(&addressed.bucket, json::parse(&line?)?));
    let Answered { headers, content } = call.open("Kv/BatchGet", requests).await?;
    let replies = content.map(|message| {
        let proto::BatchGetResponse { index, outcome } = decoded(message?)?;
        let outcome = match outcome.ok_or_else(no_outcome)? {
            batch_get_response::Outcome::Response(got) => LineOutcome::Got(got.into()),
            batch_get_response::Outcome::Error(error) => failed(error),
        };
        Ok(ReplyLine { index, outcome })
    });
    Ok((headers, streams::lines(replies)).into_response())
}

/// Store many values
///
/// The puts are independent, and made in any order. A put without a reply may be stored.
#[utoipa::path(post, path = "/v1/buckets/{bucket}/batch/put", operation_id = "batch_put", tag = "keys",
    request_body(content = PutLine, content_type = "application/x-ndjson"),
    responses((status = 200, description = "A line for each request", body = ReplyLine, content_type = "application/x-ndjson")),
)]
pub async fn put(call: GrpcCall, addressed: Addressed, body: Body) -> Result<Response, Problem> {
    let lines = BodyReader::new(body, call.account()).lines();
    let requests = lines.map(move |line| put_request(&addressed.bucket, json::parse(&line?)?));
    let Answered { headers, content } = call.open("Kv/BatchPut", requests).await?;
    let replies = content.map(|message| {
        let proto::BatchPutResponse { index, outcome } = decoded(message?)?;
        let outcome = match outcome.ok_or_else(no_outcome)? {
            batch_put_response::Outcome::Response(put) => LineOutcome::Put(put.into()),
            batch_put_response::Outcome::Error(error) => failed(error),
        };
        Ok(ReplyLine { index, outcome })
    });
    Ok((headers, streams::lines(replies)).into_response())
}

fn get_request(bucket: &str, line: GetLine) -> Result<proto::GetRequest, Status> {
    Ok(proto::GetRequest {
        bucket: bucket.to_owned(),
        key: required("key", line.key, line.key_base64)?,
        r: line.r,
        pr: line.pr,
        with_siblings: false,
    })
}

fn put_request(bucket: &str, line: PutLine) -> Result<proto::PutRequest, Status> {
    Ok(proto::PutRequest {
        bucket: bucket.to_owned(),
        key: required("key", line.key, line.key_base64)?,
        value: required("value", line.value, line.value_base64)?,
        context: decode_token(line.context, Reason::BadContext)?,
        content_type: line.content_type,
        metadata: line.metadata,
        ttl_ms: line.ttl_ms,
        expires_at_ms: None,
        w: line.w,
        pw: line.pw,
        dw: line.dw,
        ack: ack_number(line.ack),
        condition: proto::Condition::Unspecified.into(),
    })
}

fn required(name: &str, text: Option<String>, base64: Option<String>) -> Result<Bytes, Status> {
    let missing = || {
        status::invalid(
            Reason::BadBytes,
            format!("give `{name}` or `{name}_base64`"),
        )
    };
    decode_bytes(name, text, base64)?.ok_or_else(missing)
}

fn failed(error: proto::ItemError) -> LineOutcome {
    let error = error.into();
    LineOutcome::Failed(FailureJson { error })
}

fn no_outcome() -> Status {
    status::broken("a reply of the batch has no outcome")
}
