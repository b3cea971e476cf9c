//! The keys of a bucket over HTTP: unordered, or as a scan in byte order with their values.
//!
//! Invariant: a request with no option of a scan gets the unordered listing, whose page tokens are of another kind.

use super::call::{Answered, GrpcCall};
use super::json::{
    self, JSON, KeyJson, QuorumJson, ResolvedJson, ValueJson, decode_bytes, decode_token,
    encode_token, quorum_number,
};
use super::problem::Problem;
use super::target::{Addressed, QueryString};
use crate::reason::Reason;
use crate::status;
use axum::response::{IntoResponse as _, Response};
use rejoin_wire::proto::v1 as proto;
use serde::{Deserialize, Serialize};
use tonic::Status;
use utoipa::{IntoParams, ToSchema};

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
    /// Return what can be found even if a partition has no whole replica or no quorum, instead of failing.
    allow_partial: Option<bool>,
    /// By the bytes of the keys. This option and each of the following make the request a scan, which is ascending by default.
    #[param(inline)]
    order: Option<OrderJson>,
    /// Return the value or view of each key, with its context.
    values: Option<bool>,
    /// The lower bound, inclusive, in either order.
    start: Option<String>,
    start_base64: Option<String>,
    /// The upper bound, exclusive, in either order.
    end: Option<String>,
    end_base64: Option<String>,
    /// With `values`, in a bucket that has a type: the stored states instead of their views.
    raw: Option<bool>,
    /// With `values`: return a key whose view cannot be made with `error`, instead of failing.
    allow_failed_views: Option<bool>,
    /// Replicas to wait for, in place of the bucket's R.
    r: Option<u32>,
    /// How many of them must be primaries.
    pr: Option<u32>,
    #[param(inline)]
    quorum: Option<QuorumJson>,
}

#[derive(Clone, Copy, PartialEq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum OrderJson {
    Asc,
    Desc,
}

/// A page of keys.
#[derive(Serialize, ToSchema)]
struct PageJson {
    /// In no order, except in a scan. A page may be short or empty while more pages follow.
    keys: Vec<PageItemJson>,
    /// Missing on the last page.
    #[serde(skip_serializing_if = "String::is_empty")]
    next_page_token: String,
    /// Present if keys may be missing or stale; only with `allow_partial`.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_partial: Option<bool>,
}

/// A key, alone or with what a get would return.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub enum PageItemJson {
    Value {
        #[serde(flatten)]
        key: KeyJson,
        #[serde(flatten)]
        value: ValueJson,
        #[serde(flatten)]
        result: ScanResultJson,
    },
    Siblings {
        #[serde(flatten)]
        key: KeyJson,
        values: Vec<ValueJson>,
        #[serde(flatten)]
        result: ScanResultJson,
    },
    Failed {
        #[serde(flatten)]
        key: KeyJson,
        /// Why the key's view could not be made.
        error: String,
    },
    Key(KeyJson),
}

#[derive(Serialize, ToSchema)]
pub struct ScanResultJson {
    /// For the put or delete that follows.
    context: String,
    #[serde(flatten)]
    resolved: ResolvedJson,
    /// Present if the value is the view of a data type.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_view: Option<bool>,
}

/// List or scan the keys of a bucket
///
/// With `order` or `values`, keys come in byte order. A key with siblings has `values` in place of `value`.
#[utoipa::path(get, path = "/v1/buckets/{bucket}/keys", operation_id = "list_keys", tag = "keys", params(ListQuery),
    responses((status = 200, description = "A page", body = PageJson)),
)]
pub async fn list(
    call: GrpcCall,
    Addressed { bucket, .. }: Addressed,
    QueryString(query): QueryString<ListQuery>,
) -> Result<Response, Problem> {
    let is_scan = query.is_scan();
    let request = query.into_request(bucket)?;
    let page = if is_scan {
        scan(&call, request).await?
    } else {
        list_keys(&call, request).await?
    };
    Ok((page.headers, json::respond(JSON, &page.content)).into_response())
}

async fn scan(call: &GrpcCall, request: proto::ScanRequest) -> Result<Answered<PageJson>, Status> {
    let answered: Answered<proto::ScanResponse> = call.ask("Kv/Scan", request).await?;
    Ok(answered.map(|page| PageJson {
        keys: page.items.into_iter().map(PageItemJson::from).collect(),
        next_page_token: encode_token(&page.next_page_token),
        is_partial: page.is_partial.then_some(true),
    }))
}

async fn list_keys(
    call: &GrpcCall,
    range: proto::ScanRequest,
) -> Result<Answered<PageJson>, Status> {
    let request = proto::ListKeysRequest {
        bucket: range.bucket,
        prefix: range.prefix,
        page_size: range.page_size,
        page_token: range.page_token,
        allow_partial: range.allow_partial,
    };
    let answered: Answered<proto::ListKeysResponse> = call.ask("Kv/ListKeys", request).await?;
    Ok(answered.map(|page| PageJson {
        keys: page
            .keys
            .iter()
            .map(|key| PageItemJson::Key(KeyJson::of(key)))
            .collect(),
        next_page_token: encode_token(&page.next_page_token),
        is_partial: page.is_partial.then_some(true),
    }))
}

impl ListQuery {
    fn is_scan(&self) -> bool {
        let bounds = [&self.start, &self.start_base64, &self.end, &self.end_base64];
        self.order.is_some()
            || self.values.or(self.raw).is_some()
            || self.r.or(self.pr).is_some()
            || self.quorum.is_some()
            || bounds.iter().any(|bound| bound.is_some())
    }

    fn into_request(self, bucket: String) -> Result<proto::ScanRequest, Status> {
        let keys_only = self.values != Some(true);
        let raw = self.raw.unwrap_or_default();
        if raw && keys_only {
            return Err(status::invalid(
                Reason::BadQuery,
                "`raw` needs `values=true`",
            ));
        }
        Ok(proto::ScanRequest {
            bucket,
            prefix: decode_bytes("prefix", self.prefix, self.prefix_base64)?.unwrap_or_default(),
            start: decode_bytes("start", self.start, self.start_base64)?.unwrap_or_default(),
            end: decode_bytes("end", self.end, self.end_base64)?.unwrap_or_default(),
            descending: self.order == Some(OrderJson::Desc),
            page_size: self.page_size,
            page_token: decode_token(self.page_token.unwrap_or_default(), Reason::BadPageToken)?,
            keys_only,
            raw,
            r: self.r,
            pr: self.pr,
            allow_partial: self.allow_partial.unwrap_or_default(),
            allow_failed_views: self.allow_failed_views.unwrap_or_default(),
            quorum: quorum_number(self.quorum),
        })
    }
}

impl From<proto::ScanItem> for PageItemJson {
    fn from(mut item: proto::ScanItem) -> Self {
        let key = KeyJson::of(&item.key);
        let result = ScanResultJson {
            context: encode_token(&item.context),
            resolved: item.resolved.into(),
            is_view: item.is_view.then_some(true),
        };
        match item.values.len() {
            0 if !item.error.is_empty() => Self::Failed {
                key,
                error: item.error,
            },
            0 => Self::Key(key),
            1 => Self::Value {
                key,
                value: item.values.remove(0).into(),
                result,
            },
            _ => {
                let values = item.values.into_iter().map(ValueJson::from).collect();
                Self::Siblings {
                    key,
                    values,
                    result,
                }
            }
        }
    }
}
