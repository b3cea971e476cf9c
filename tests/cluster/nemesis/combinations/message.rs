//! The call of `Kv` that a request of the checker stands for.
//!
//! Invariant: `calls` and `guarded` send every field that is set here, so `undrawn` learns from this file what the checker covers.

use crate::checker::combination::{Combination, Feature, Plugin};
use crate::checker::formats::operation;
use crate::checker::guarded_write::{Verb, Write};
use crate::checker::request::{Action, Condition, Request};
use crate::harness::{getting, putting};
use bytes::Bytes;
use rand::{Rng, RngExt as _};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;

pub enum Message {
    Apply(proto::ApplyRequest),
    /// In a typed bucket, its value is still the operation from which the state is made.
    Put(proto::PutRequest),
    Delete(proto::DeleteRequest),
    Get(proto::GetRequest),
    Scan(proto::ScanRequest),
}

/// How a guarded write gets its token, and what it says of earlier attempts. There never is one.
pub struct TokenPlan {
    pub request: proto::IssueWriteTokenRequest,
    pub is_sole_attempt: bool,
}

impl TokenPlan {
    /// For half of the writes that wait for more than one replica.
    pub fn draw(bucket: &str, key: &str, write: &Write, rng: &mut impl Rng) -> Option<Self> {
        (write.w != Some(1) && rng.random_bool(0.5)).then(|| Self {
            request: proto::IssueWriteTokenRequest {
                bucket: bucket.to_owned(),
                key: key.to_owned().into(),
                quorum: quorum(write).into(),
            },
            is_sole_attempt: rng.random_bool(0.5),
        })
    }
}

impl Message {
    /// None for an export, which is a command, and for the pages of a feed, which `changes` asks for.
    pub fn new(
        plugin: Plugin,
        bucket: &str,
        key: &str,
        request: &Request,
        context: Bytes,
    ) -> Option<Self> {
        let condition = condition(request.condition).into();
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
            Action::Export | Action::Follow => return None,
        })
    }

    /// `gets` has the members and the context of each get so far. The token is empty if the write has none.
    pub fn guarded(
        bucket: &str,
        key: &str,
        write: &Write,
        gets: &[(BTreeSet<u32>, Bytes)],
        wall_ms: u64,
        (write_token, is_sole_attempt): (Bytes, bool),
    ) -> Self {
        let (members, context) = write.basis(gets);
        let ack = match write.is_durable {
            None => proto::Ack::Unspecified,
            Some(false) => proto::Ack::Buffered,
            Some(true) => proto::Ack::Durable,
        };
        macro_rules! with_options {
            ($request:ident { $($field:ident: $value:expr,)* }) => {
                proto::$request {
                    bucket: bucket.to_owned(),
                    key: key.to_owned().into(),
                    context,
                    condition: condition(write.condition).into(),
                    w: write.w.map(u32::from),
                    pw: write.pw.map(u32::from),
                    dw: write.dw.map(u32::from),
                    ack: ack.into(),
                    quorum: quorum(write).into(),
                    write_zones: write.write_zones.map(u32::from),
                    require_first_primary: write.requires_first_primary,
                    write_token,
                    is_sole_attempt,
                    $($field: $value,)*
                }
            };
        }
        match write.verb {
            Verb::Put | Verb::PutState => Self::Put(with_options!(PutRequest {
                value: write.body(members).into(),
                request_id: write.request_id().into(),
                ttl_ms: write.ttl_ms,
                expires_at_ms: write.expires_in_ms.map(|ms| wall_ms + ms),
                keep_expiry: write.keeps_expiry,
                force: false,
                omit_value: write.omits_value,
                content_type: write.content_type.clone(),
                metadata: write.metadata.clone().into_iter().collect(),
            })),
            Verb::Apply => Self::Apply(with_options!(ApplyRequest {
                operation: write.body(members).into(),
                request_id: write.request_id().into(),
                ttl_ms: write.ttl_ms,
                omit_value: write.omits_value,
                is_repeat: false,
            })),
            Verb::Delete | Verb::ForcedDelete => Self::Delete(with_options!(DeleteRequest {
                force: write.verb == Verb::ForcedDelete,
            })),
        }
    }
}

/// The first request of a key's consumer, for its collection if the bucket has any.
pub fn changes(combination: &Combination, bucket: &str, key: &str) -> proto::ChangesRequest {
    let collection = key
        .split('/')
        .next()
        .filter(|_| combination.has(Feature::Collections));
    proto::ChangesRequest {
        bucket: bucket.to_owned(),
        collection: collection.map(|name| name.to_owned().into()),
        ..proto::ChangesRequest::default()
    }
}

fn quorum(write: &Write) -> proto::Quorum {
    match write.is_local {
        None => proto::Quorum::Unspecified,
        Some(false) => proto::Quorum::Global,
        Some(true) => proto::Quorum::Local,
    }
}

pub fn condition(condition: Option<Condition>) -> proto::Condition {
    match condition {
        None => proto::Condition::Unspecified,
        Some(Condition::Absent) => proto::Condition::IfAbsent,
        Some(Condition::Present) => proto::Condition::IfPresent,
        Some(Condition::Unchanged) => proto::Condition::IfContext,
    }
}
