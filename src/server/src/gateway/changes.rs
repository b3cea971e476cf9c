//! The change feed of a bucket over HTTP, with its options in the URL or in a body.

use super::body::{BodyReader, not_text};
use super::call::{Answered, GrpcCall};
use super::json::{self, JSON, decode_bytes, decode_token, encode_token};
use super::listing::PageItemJson;
use super::problem::Problem;
use super::target::{Addressed, QueryString};
use crate::reason::Reason;
use crate::status;
use axum::response::{IntoResponse as _, Response};
use rejoin_core::limits::feeds::CURSOR_BYTES_MAX;
use rejoin_system::by_name::ByName;
use rejoin_system::units::parse_duration;
use rejoin_wire::proto::v1 as proto;
use serde::{Deserialize, Serialize};
use tonic::Status;
use utoipa::{IntoParams, ToSchema};

#[derive(Default, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ChangesQuery {
    /// The `cursor` of the previous page. Without one, the feed begins with the bucket's present content.
    cursor: Option<String>,
    /// Follow only this collection: its name, without the separator. A cursor remembers it.
    collection: Option<String>,
    /// A name that is not text.
    collection_base64: Option<String>,
    /// How long to wait for a change, as in `5s`; at most 30 s are waited.
    wait: Option<String>,
    /// The most changes of the page, 1 to 1000; by default 1000.
    page_size: Option<u32>,
    /// Which of `slices` equal parts of the bucket to read, counted from 0. A cursor remembers its slice.
    slice: Option<u32>,
    slices: Option<u32>,
    /// In a bucket that has a type: the stored states instead of their views.
    raw: Option<bool>,
}

/// A page of changes.
#[derive(Serialize, ToSchema)]
struct ChangesJson {
    /// Before applying the changes, mark your keys of these partitions as stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    resets: Option<Vec<u32>>,
    changes: Vec<ChangeJson>,
    /// After applying them, drop the keys of these partitions that are still stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    resets_done: Option<Vec<u32>>,
    /// Save it once the page is applied.
    cursor: String,
    /// Nothing is left that was stored when this page began.
    caught_up: bool,
}

/// The present state of one key.
#[derive(Serialize, ToSchema)]
struct ChangeJson {
    #[serde(flatten)]
    item: PageItemJson,
    partition: u32,
    /// Present if the key has no value.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    /// Present if the key's view or merge could not be made.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Get the key again at this time: a sibling expires, and the others may resolve differently.
    #[serde(skip_serializing_if = "Option::is_none")]
    stale_at_ms: Option<u64>,
}

/// Read the changes of a bucket
///
/// Whoever applies every page ends with the bucket's content. Changes may repeat, and intermediate values may be skipped.
#[utoipa::path(get, path = "/v1/buckets/{bucket}/changes", operation_id = "get_changes", tag = "keys", params(ChangesQuery),
    responses((status = 200, description = "A page", body = ChangesJson)),
)]
pub async fn get(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    QueryString(query): QueryString<ChangesQuery>,
) -> Result<Response, Problem> {
    Ok(respond(
        call.ask("Kv/Changes", query.into_request(bucket)?).await?,
    ))
}

/// Read the changes of a bucket, with a cursor that is too long for a URL
#[utoipa::path(post, path = "/v1/buckets/{bucket}/changes", operation_id = "post_changes", tag = "keys",
    request_body(content = ChangesQuery, content_type = "application/json"),
    responses((status = 200, description = "A page", body = ChangesJson)),
)]
pub async fn post(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    QueryString(NoQuery {}): QueryString<NoQuery>,
    body: BodyReader,
) -> Result<Response, Problem> {
    let request = async move {
        let body = body.whole(2 * CURSOR_BYTES_MAX).await?;
        let text = rejoin_system::text::decode(&body).map_err(not_text)?;
        let query = if text.trim_ascii().is_empty() {
            ChangesQuery::default()
        } else {
            let ByName(query) = serde_json::from_str(&text).map_err(json::bad_json)?;
            query
        };
        query.into_request(bucket)
    };
    Ok(respond(call.unary("Kv/Changes", request).await?))
}

/// A cursor in the URL of a POST must not be taken for none.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}

impl ChangesQuery {
    fn into_request(self, bucket: String) -> Result<proto::ChangesRequest, Status> {
        let wait = self
            .wait
            .as_deref()
            .map(parse_duration)
            .transpose()
            .map_err(|error| status::invalid(Reason::BadQuery, format!("`wait`: {error}")))?;
        Ok(proto::ChangesRequest {
            bucket,
            cursor: decode_token(self.cursor.unwrap_or_default(), Reason::BadCursor)?,
            collection: decode_bytes("collection", self.collection, self.collection_base64)?,
            page_size: self.page_size,
            wait_ms: wait
                .unwrap_or_default()
                .as_millis()
                .try_into()
                .unwrap_or(u32::MAX),
            slice: self.slice.unwrap_or_default(),
            slices: self.slices.unwrap_or_default(),
            raw: self.raw.unwrap_or_default(),
        })
    }
}

fn respond(Answered { headers, content }: Answered<proto::ChangesResponse>) -> Response {
    let page = ChangesJson {
        resets: Some(content.resets).filter(|resets| !resets.is_empty()),
        changes: content.changes.into_iter().map(ChangeJson::from).collect(),
        resets_done: Some(content.resets_done).filter(|resets| !resets.is_empty()),
        cursor: encode_token(&content.cursor),
        caught_up: content.caught_up,
    };
    (headers, json::respond(JSON, &page)).into_response()
}

impl From<proto::FeedChange> for ChangeJson {
    fn from(change: proto::FeedChange) -> Self {
        let item = proto::ScanItem {
            key: change.key,
            values: change.values,
            context: change.context,
            resolved: change.resolved,
            is_view: change.is_view,
            ..proto::ScanItem::default()
        };
        Self {
            item: item.into(),
            partition: change.partition,
            deleted: change.deleted.then_some(true),
            error: Some(change.error).filter(|error| !error.is_empty()),
            stale_at_ms: change.stale_at_ms,
        }
    }
}
