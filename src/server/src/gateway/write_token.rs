//! Write tokens over HTTP: the route that issues one, and the header that carries it.
//!
//! Invariant: every request with a token counts as a possible repeat, because a proxy may have made it one.

use super::call::{Answered, GrpcCall};
use super::headers;
use super::json::{self, JSON, QuorumJson, decode_token, encode_token, quorum_number};
use super::problem::Problem;
use super::target::{Addressed, QueryString};
use crate::reason::Reason;
use crate::status;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::HeaderMap;
use rejoin_wire::proto::v1 as proto;
use serde::{Deserialize, Serialize};
use tonic::Status;
use utoipa::{IntoParams, ToSchema};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct TokenQuery {
    #[param(inline)]
    quorum: Option<QuorumJson>,
}

/// A new write token.
#[derive(Serialize, ToSchema)]
struct WriteTokenJson {
    /// For the header `Rejoin-Write-Token`.
    write_token: String,
}

/// Get a token for one write
///
/// With it, a put, an operation or a delete of this key can be repeated at any node, and is stored at most once.
#[utoipa::path(post, path = "/v1/buckets/{bucket}/write-tokens/{*key}", operation_id = "issue_write_token", tag = "keys",
    params(TokenQuery),
    responses((status = 200, description = "Use it at once", body = WriteTokenJson)),
)]
pub async fn issue(
    call: GrpcCall,
    addressed: Addressed,
    QueryString(query): QueryString<TokenQuery>,
) -> Result<Response, Problem> {
    let request = proto::IssueWriteTokenRequest {
        bucket: addressed.bucket,
        key: addressed.key,
        quorum: quorum_number(query.quorum),
    };
    let Answered::<proto::IssueWriteTokenResponse> { headers, content } =
        call.ask("Kv/IssueWriteToken", request).await?;
    let write_token = encode_token(&content.write_token);
    Ok((
        headers,
        json::respond(JSON, &WriteTokenJson { write_token }),
    )
        .into_response())
}

/// The token of a request; empty if it has none.
pub fn of(asked: &HeaderMap) -> Result<Bytes, Status> {
    let Some(text) = asked.get(headers::WRITE_TOKEN) else {
        return Ok(Bytes::new());
    };
    if text.is_empty() {
        let error = "Rejoin-Write-Token is empty; pass the `write_token` that a node has issued, or omit the header";
        return Err(status::invalid(Reason::BadWriteToken, error));
    }
    decode_token(text, Reason::BadWriteToken)
}

/// The error of a precondition that the gateway has checked itself. The write's own first attempt may be its cause.
pub fn unsettled(asked: &HeaderMap, error: Status) -> Status {
    if asked.contains_key(headers::WRITE_TOKEN) {
        status::of_repeat(error)
    } else {
        error
    }
}
