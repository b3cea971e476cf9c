//! Many gets, puts or operations in one HTTP request: the requests, one JSON object on each line.
//!
//! `batch_replies` sends the replies and chooses the status.
//!
//! Invariant: a line that cannot be read ends the batch after all earlier lines are answered; no later line is taken up.

use super::batch_replies::{BatchReply, LineNumbers, ReplyLine, respond};
use super::body::{BodyLine, BodyReader};
use super::call::GrpcCall;
use super::json::{self, QuorumJson, decode_bytes, decode_context, quorum_number};
use super::prefer;
use super::problem::Problem;
use super::target::Addressed;
use super::write_options::{AckJson, with_write_options};
use crate::reason::Reason;
use crate::status;
use axum::response::Response;
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::HeaderMap;
use prost::Message;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::HashMap;
use tonic::Status;
use utoipa::ToSchema;

/// A line of a batch.
trait RequestLine: DeserializeOwned + 'static {
    const METHOD: &'static str;
    type Request: Message + 'static;
    type Reply: BatchReply;

    /// `is_minimal`: the batch prefers replies without values.
    fn into_request(self, bucket: String, is_minimal: bool) -> Result<Self::Request, Status>;
}

/// A line of a batch of gets: one of `key` and `key_base64`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct GetLine {
    key: Option<String>,
    key_base64: Option<String>,
    r: Option<u32>,
    pr: Option<u32>,
    quorum: Option<QuorumJson>,
    /// In a bucket that has a type: the stored state instead of its view.
    #[serde(default)]
    raw: bool,
    /// In a bucket that has a type: a query, as in `{"size": true}`, whose answer replaces the view.
    #[schema(value_type = Option<Object>)]
    query: Option<Box<RawValue>>,
    /// A query that is not JSON.
    query_base64: Option<String>,
    /// Answer with `is_unconfirmed`, instead of failing, if no owner can confirm that the key is absent.
    #[serde(default)]
    allow_partial: bool,
}

with_write_options! {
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
        /// The same as the `Idempotency-Key` of a single put.
        request_id: Option<String>,
        request_id_base64: Option<String>,
        /// Leave `merged` out of the reply. Overrides the header `Prefer`.
        omit_value: Option<bool>,
    }
}

with_write_options! {
    /// A line of a batch of operations: one of `key` and `key_base64`, and one of `operation` and `operation_base64`.
    #[derive(Deserialize, ToSchema)]
    #[serde(deny_unknown_fields)]
    struct ApplyLine {
        key: Option<String>,
        key_base64: Option<String>,
        /// The operation itself, as in `{"increment": 1}`.
        #[schema(value_type = Option<Object>)]
        operation: Option<Box<RawValue>>,
        /// An operation that is not JSON.
        operation_base64: Option<String>,
        /// The same as the `Idempotency-Key` of a single operation.
        request_id: Option<String>,
        request_id_base64: Option<String>,
        ttl_ms: Option<u64>,
        /// Leave `view` out of the reply, whose context then covers nothing, or the `to` of a save. Overrides the header `Prefer`.
        omit_value: Option<bool>,
        condition: Option<ConditionJson>,
        /// For `if-context`, or the one that came with the `from` of a save.
        #[serde(default)]
        context: String,
    }
}

/// What has to be true of the key.
#[derive(Clone, Copy, Deserialize, ToSchema)]
enum ConditionJson {
    #[serde(rename = "if-absent")]
    Absent,
    #[serde(rename = "if-present")]
    Present,
    #[serde(rename = "if-context")]
    Context,
}

/// Get many keys
///
/// Each line of the body is a request, each line of the answer a reply. A last line with `error` and no `index` ends a batch that failed.
#[utoipa::path(post, path = "/v1/buckets/{bucket}/batch/get", operation_id = "batch_get", tag = "keys",
    request_body(content = GetLine, content_type = "application/x-ndjson"),
    responses(
        (status = 200, description = "A line for each request", body = ReplyLine, content_type = "application/x-ndjson"),
        (status = 207, description = "The same, but no request succeeded", body = ReplyLine, content_type = "application/x-ndjson"),
    ),
)]
pub async fn get(
    call: GrpcCall,
    addressed: Addressed,
    asked: HeaderMap,
    body: BodyReader,
) -> Result<Response, Problem> {
    run::<GetLine>(call, addressed, asked, body).await
}

/// Store many values
///
/// The puts are independent, and made in any order. A put without a reply may be stored.
#[utoipa::path(post, path = "/v1/buckets/{bucket}/batch/put", operation_id = "batch_put", tag = "keys",
    params(("Prefer" = Option<String>, Header, nullable = false, description = "`return=minimal` sets `omit_value` for every line")),
    request_body(content = PutLine, content_type = "application/x-ndjson"),
    responses(
        (status = 200, description = "A line for each request", body = ReplyLine, content_type = "application/x-ndjson"),
        (status = 207, description = "The same, but no request succeeded", body = ReplyLine, content_type = "application/x-ndjson"),
    ),
)]
pub async fn put(
    call: GrpcCall,
    addressed: Addressed,
    asked: HeaderMap,
    body: BodyReader,
) -> Result<Response, Problem> {
    run::<PutLine>(call, addressed, asked, body).await
}

/// Apply many operations
///
/// The operations are independent, and applied in any order. One without a reply may have been applied.
#[utoipa::path(post, path = "/v1/buckets/{bucket}/batch/apply", operation_id = "batch_apply", tag = "keys",
    params(("Prefer" = Option<String>, Header, nullable = false, description = "`return=minimal` sets `omit_value` for every line")),
    request_body(content = ApplyLine, content_type = "application/x-ndjson"),
    responses(
        (status = 200, description = "A line for each request", body = ReplyLine, content_type = "application/x-ndjson"),
        (status = 207, description = "The same, but no request succeeded", body = ReplyLine, content_type = "application/x-ndjson"),
    ),
)]
pub async fn apply(
    call: GrpcCall,
    addressed: Addressed,
    asked: HeaderMap,
    body: BodyReader,
) -> Result<Response, Problem> {
    run::<ApplyLine>(call, addressed, asked, body).await
}

async fn run<L: RequestLine>(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    asked: HeaderMap,
    body: BodyReader,
) -> Result<Response, Problem> {
    let numbers = LineNumbers::default();
    let taken = numbers.clone();
    let is_streamed = body.length().is_none();
    let is_minimal = L::Reply::IS_WRITE && prefer::is_minimal(&asked);
    let requests = body.lines().enumerate().map(move |(index, line)| {
        let line = line?;
        let request = parse::<L>(&line, &bucket, is_minimal)?;
        taken.insert(index as u64, line.number);
        Ok(request)
    });
    let mut answered = call.open(L::METHOD, requests).await?;
    prefer::add_applied(&mut answered.headers, is_minimal);
    respond::<L::Reply>(answered, numbers, &asked, is_streamed).await
}

fn parse<L: RequestLine>(
    line: &BodyLine,
    bucket: &str,
    is_minimal: bool,
) -> Result<L::Request, Status> {
    let parsed: L = json::parse_line(line.number, &line.text)?;
    parsed
        .into_request(bucket.to_owned(), is_minimal)
        .map_err(|error| {
            let message = format!("line {}: {}", line.number, error.message());
            let reason = Reason::from_name(&status::of_item(&error).reason);
            status::invalid(reason.unwrap_or(Reason::BadJson), message)
        })
}

impl RequestLine for GetLine {
    const METHOD: &'static str = "Kv/BatchGet";
    type Request = proto::GetRequest;
    type Reply = proto::BatchGetResponse;

    fn into_request(self, bucket: String, _: bool) -> Result<proto::GetRequest, Status> {
        let query = self.query.map(|query| query.get().to_owned());
        Ok(proto::GetRequest {
            bucket,
            key: required("key", self.key, self.key_base64)?,
            r: self.r,
            pr: self.pr,
            quorum: quorum_number(self.quorum),
            with_siblings: false,
            raw: self.raw,
            allow_partial: self.allow_partial,
            query: decode_bytes("query", query, self.query_base64)?,
        })
    }
}

impl RequestLine for PutLine {
    const METHOD: &'static str = "Kv/BatchPut";
    type Request = proto::PutRequest;
    type Reply = proto::BatchPutResponse;

    fn into_request(self, bucket: String, is_minimal: bool) -> Result<proto::PutRequest, Status> {
        let options = self.options();
        let request_id = decode_bytes("request_id", self.request_id, self.request_id_base64)?;
        Ok(proto::PutRequest {
            bucket,
            key: required("key", self.key, self.key_base64)?,
            value: required("value", self.value, self.value_base64)?,
            context: decode_context(&self.context)?,
            content_type: self.content_type,
            metadata: self.metadata,
            ttl_ms: self.ttl_ms,
            request_id: request_id.unwrap_or_default(),
            omit_value: self.omit_value.unwrap_or(is_minimal),
            ..proto::PutRequest::default().with_options(options)
        })
    }
}

impl RequestLine for ApplyLine {
    const METHOD: &'static str = "Kv/BatchApply";
    type Request = proto::ApplyRequest;
    type Reply = proto::BatchApplyResponse;

    fn into_request(self, bucket: String, is_minimal: bool) -> Result<proto::ApplyRequest, Status> {
        let options = self.options();
        // The text as it was sent, so that no number is rounded.
        let operation = self.operation.map(|json| json.get().to_owned());
        let request_id = decode_bytes("request_id", self.request_id, self.request_id_base64)?;
        let condition = match self.condition {
            None => proto::Condition::Unspecified,
            Some(ConditionJson::Absent) => proto::Condition::IfAbsent,
            Some(ConditionJson::Present) => proto::Condition::IfPresent,
            Some(ConditionJson::Context) => proto::Condition::IfContext,
        };
        Ok(proto::ApplyRequest {
            condition: condition.into(),
            context: decode_context(&self.context)?,
            bucket,
            key: required("key", self.key, self.key_base64)?,
            operation: required("operation", operation, self.operation_base64)?,
            request_id: request_id.unwrap_or_default(),
            ttl_ms: self.ttl_ms,
            omit_value: self.omit_value.unwrap_or(is_minimal),
            ..proto::ApplyRequest::default().with_options(options)
        })
    }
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
