//! The changes of a bucket as server-sent events.
//!
//! Invariant: the id of an event is its position, so a browser's `EventSource` resumes where it was cut off.

use super::call::{Answered, GrpcCall, decoded};
use super::json::{KeyJson, decode_bytes, decode_token, encode_token};
use super::problem::Problem;
use super::streams;
use super::target::{Addressed, QueryString};
use crate::reason::Reason;
use axum::response::sse::Event;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use http::header::{HeaderMap, HeaderValue};
use rejoin_wire::proto::v1::{self as proto, watch_response};
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

/// Unknown parameters only get a warning: `EventSource` polyfills add their own.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct WatchQuery {
    /// Only changes of keys that begin with it.
    prefix: Option<String>,
    /// A prefix that is not text.
    prefix_base64: Option<String>,
}

/// The data of an event `changed`.
#[derive(Serialize)]
struct ChangedJson {
    #[serde(flatten)]
    key: KeyJson,
    is_live: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    live_until_ms: Option<u64>,
}

/// Watch the keys that this node keeps
///
/// Events: `changed` with `key` or `key_base64` and `is_live`; `resync`, after which changes were missed; `reached`, which only moves
/// the position; `error`, with a problem. With more nodes than N, watch every node.
#[utoipa::path(get, path = "/v1/buckets/{bucket}/watch", tag = "keys",
    params(WatchQuery, ("Last-Event-ID" = Option<String>, Header, nullable = false, description = "Resume after this event of the same node")),
    responses((status = 200, description = "Server-sent events", content_type = "text/event-stream")),
)]
pub async fn watch(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    QueryString(query): QueryString<WatchQuery>,
    asked: HeaderMap,
) -> Result<Response, Problem> {
    let position = asked.get("last-event-id").map(HeaderValue::as_bytes);
    let position = decode_token(position.unwrap_or_default(), Reason::BadPosition)?;
    let prefix = decode_bytes("prefix", query.prefix, query.prefix_base64)?.unwrap_or_default();
    let request = stream::iter([Ok(proto::WatchRequest {
        bucket,
        position,
        prefix,
    })]);
    let Answered { headers, content } = call.open("Kv/Watch", request).await?;
    let events = content.map(|message| decoded(message?).map(event));
    Ok((headers, streams::events(events)).into_response())
}

fn event(response: proto::WatchResponse) -> Event {
    // A browser drops an event without data.
    let nothing = || streams::event(&serde_json::Map::new());
    let event = match response.event {
        Some(watch_response::Event::Changed(changed)) => {
            let changed = ChangedJson {
                key: KeyJson::of(&changed.key),
                is_live: changed.is_live,
                live_until_ms: changed.live_until_ms,
            };
            streams::event(&changed).event("changed")
        }
        Some(watch_response::Event::Resync(_)) => nothing().event("resync"),
        Some(watch_response::Event::Reached(_)) | None => nothing().event("reached"),
    };
    event.id(encode_token(&response.position))
}
