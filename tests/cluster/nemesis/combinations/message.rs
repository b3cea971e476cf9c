//! The call of `Kv` that a request of the checker stands for.
//!
//! Invariant: `calls` sends every field that is set here, so `undrawn` learns from this file what the checker covers.

use crate::checker::combination::Plugin;
use crate::checker::formats::operation;
use crate::checker::request::{Action, Condition, Request};
use crate::harness::{getting, putting};
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;

pub enum Message {
    Apply(proto::ApplyRequest),
    /// In a typed bucket, its value is still the operation from which the state is made.
    Put(proto::PutRequest),
    Delete(proto::DeleteRequest),
    Get(proto::GetRequest),
    Scan(proto::ScanRequest),
}

impl Message {
    /// None for an export, which is a command.
    pub fn new(
        plugin: Plugin,
        bucket: &str,
        key: &str,
        request: &Request,
        context: Bytes,
    ) -> Option<Self> {
        let condition = condition(request).into();
        Some(match request.action {
            Action::Apply => Self::Apply(proto::ApplyRequest {
                bucket: bucket.to_owned(),
                key: key.to_owned().into(),
                operation: operation(plugin, request.change).into(),
                request_id: request.id().into(),
                ttl_ms: request.ttl_ms,
                omit_value: request.omits_view,
                condition,
                context,
                ..proto::ApplyRequest::default()
            }),
            Action::Put => Self::Put(proto::PutRequest {
                value: operation(plugin, request.change).into(),
                request_id: request.id().into(),
                ttl_ms: request.ttl_ms,
                keep_expiry: request.keeps_expiry,
                condition,
                context,
                ..putting(bucket, key, "")
            }),
            Action::Delete | Action::BlindDelete => Self::Delete(proto::DeleteRequest {
                bucket: bucket.to_owned(),
                key: key.to_owned().into(),
                condition,
                context,
                ..proto::DeleteRequest::default()
            }),
            Action::Get => Self::Get(getting(bucket, key)),
            Action::Scan => Self::Scan(proto::ScanRequest {
                bucket: bucket.to_owned(),
                prefix: key.to_owned().into(),
                ..proto::ScanRequest::default()
            }),
            Action::Export => return None,
        })
    }
}

fn condition(request: &Request) -> proto::Condition {
    match request.condition {
        None => proto::Condition::Unspecified,
        Some(Condition::Absent) => proto::Condition::IfAbsent,
        Some(Condition::Present) => proto::Condition::IfPresent,
        Some(Condition::Unchanged) => proto::Condition::IfContext,
    }
}
