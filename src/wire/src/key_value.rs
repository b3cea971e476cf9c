//! Gets, puts and deletes as clients say them, in protobuf.

use crate::bucket::{PropertiesDecodeError, decode_quorum, number};
use crate::proto::v1 as proto;
use crate::write_options::WriteMessage as _;
use bytes::Bytes;
use rejoin_core::causality::ancestry::common_ancestor;
use rejoin_core::causality::context::{Context, ContextError};
use rejoin_core::causality::dot::Dot;
use rejoin_core::causality::version::{Content, Version, VersionError};
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{
    GetReply, GetRequest, PutReply, PutRequest, ReadOptions, Resolved, Ttl, TtlError, WriteKind,
    WriteTerms,
};
use rejoin_core::coordinator::token::{TokenLengthError, TokenUse};
use rejoin_core::coordinator::warning::Warning;
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::limits::edits::{SAVE_BASE_BYTES_MAX, SAVE_DEFAULTS_BYTES_MAX};
use rejoin_core::limits::writes::REQUEST_ID_BYTES_MAX;
use rejoin_core::names::{BucketName, Key, NameError};
use rejoin_core::owned_bytes::OwnedBytes;
use std::fmt::Display;

/// Begins the request ids that clients add by themselves. Otherwise every operation and save would need a majority.
pub const AUTOMATIC_ID_PREFIX: &str = "auto:";

/// Why a client's request was refused before anything was asked.
#[derive(Debug, thiserror::Error)]
pub enum RequestDecodeError {
    #[error(transparent)]
    Name(#[from] NameError),
    #[error(transparent)]
    Version(#[from] VersionError),
    #[error(transparent)]
    Context(#[from] ContextError),
    #[error(transparent)]
    Number(#[from] PropertiesDecodeError),
    #[error(transparent)]
    Ttl(#[from] TtlError),
    #[error(
        "condition is {found}, which this release does not know; give 1 (if absent), 2 (if context), 3 (if present), or none"
    )]
    Condition { found: i32 },
    #[error("a delete cannot require that its key is absent; use if-context or if-present")]
    DeleteIfAbsent,
    #[error("the request id has {found} bytes, the limit is {REQUEST_ID_BYTES_MAX}")]
    RequestId { found: usize },
    #[error(transparent)]
    Token(#[from] TokenLengthError),
}

type Decoded<T> = Result<T, RequestDecodeError>;

/// A key of a bucket, both checked.
pub fn decode_key(bucket: &str, key: Bytes) -> Decoded<Key> {
    Ok(Key::of_client(BucketName::new(bucket)?, key)?)
}

pub fn decode_get(request: proto::GetRequest) -> Decoded<GetRequest> {
    Ok(GetRequest {
        key: decode_key(&request.bucket, request.key)?,
        options: ReadOptions {
            r: number("r", request.r)?,
            pr: number("pr", request.pr)?,
            quorum: decode_quorum(request.quorum)?,
            allows_partial: request.allow_partial,
        },
    })
}

pub fn decode_put(mut request: proto::PutRequest) -> Decoded<PutRequest> {
    let long_document = take_long_document(&mut request.value, request.force);
    let options = request.options();
    let key = decode_key(&request.bucket, request.key)?;
    let mut version = Version {
        // The rest of the request goes while the put goes on.
        content: Content::Value(OwnedBytes::from(request.value).into()),
        content_type: request.content_type,
        metadata: request.metadata.into_iter().collect(),
        expires_at_ms: request.expires_at_ms,
        ..Version::value(Bytes::new(), 0)
    };
    version.check(VALUE_BYTES_MAX)?;
    if let Some(document) = long_document {
        version.content = Content::Value(decode_save_part(document, SAVE_BASE_BYTES_MAX)?);
    }
    Ok(PutRequest {
        context: Context::decode(request.context, &key)?,
        key,
        version,
        options: options.decode()?,
        ttl: Ttl::of(request.ttl_ms)?.or_kept(request.keep_expiry),
        terms: WriteTerms {
            kind: WriteKind::Version,
            is_forced: request.force,
            condition: decode_condition(request.condition)?,
            request_id: decode_request_id(&request.request_id)?,
            is_id_automatic: request
                .request_id
                .starts_with(AUTOMATIC_ID_PREFIX.as_bytes()),
            token: decode_token(&request.write_token, request.is_sole_attempt)?,
            ..WriteTerms::default()
        },
    })
}

/// Takes a value that only a bucket that merges edits can accept, if it may be that long.
fn take_long_document(value: &mut Bytes, may_be_long: bool) -> Option<Bytes> {
    (may_be_long && value.len() > VALUE_BYTES_MAX).then(|| std::mem::take(value))
}

/// A save, whose operation has been taken apart. Its context counts without a condition.
pub fn decode_save(
    request: proto::ApplyRequest,
    from: Bytes,
    mut to: Bytes,
    defaults: Bytes,
) -> Decoded<PutRequest> {
    let context = request.context.clone();
    let is_shorter = to.len() < from.len();
    let long_document = take_long_document(&mut to, is_shorter);
    let mut save = decode_apply(proto::ApplyRequest {
        operation: to,
        ..request
    })?;
    save.context = Context::decode(context, &save.key)?;
    save.terms.base = decode_save_part(from, SAVE_BASE_BYTES_MAX)?;
    if let Some(document) = long_document {
        save.version.content = Content::Value(decode_save_part(document, SAVE_BASE_BYTES_MAX)?);
    }
    save.terms.defaults = decode_save_part(defaults, SAVE_DEFAULTS_BYTES_MAX)?;
    Ok(save)
}

pub(crate) fn decode_save_part(part: Bytes, limit: usize) -> Decoded<Bytes> {
    if part.len() > limit {
        let found = part.len();
        return Err(VersionError::Value { found, limit }.into());
    }
    Ok(OwnedBytes::from(part).into())
}

/// An operation travels through the core as a put whose value is the operation.
pub fn decode_apply(request: proto::ApplyRequest) -> Decoded<PutRequest> {
    let options = request.options();
    let has_context = request.condition() == proto::Condition::IfContext;
    let put = proto::PutRequest {
        condition: request.condition,
        context: if has_context {
            request.context
        } else {
            Bytes::new()
        },
        bucket: request.bucket,
        key: request.key,
        value: request.operation,
        request_id: request.request_id,
        write_token: request.write_token,
        is_sole_attempt: request.is_sole_attempt,
        ttl_ms: request.ttl_ms,
        ..proto::PutRequest::default()
    };
    let mut put = decode_put(put.with_options(options))?;
    put.terms.kind = WriteKind::Operation;
    put.terms.omits_view = request.omit_value;
    if request.is_repeat {
        put.terms.repeats_since_ms = made_at_ms(&put.terms.request_id);
    }
    Ok(put)
}

/// None: the write is unconditional. What a later release may mean by another number is not guessed.
pub(crate) fn decode_condition(condition: i32) -> Decoded<Option<WriteCondition>> {
    match proto::Condition::try_from(condition) {
        Ok(proto::Condition::Unspecified) => Ok(None),
        Ok(proto::Condition::IfAbsent) => Ok(Some(WriteCondition::IfAbsent)),
        Ok(proto::Condition::IfContext) => Ok(Some(WriteCondition::IfContext)),
        Ok(proto::Condition::IfPresent) => Ok(Some(WriteCondition::IfPresent)),
        Err(_) => Err(RequestDecodeError::Condition { found: condition }),
    }
}

pub(crate) fn encode_condition(condition: Option<WriteCondition>) -> proto::Condition {
    match condition {
        None => proto::Condition::Unspecified,
        Some(WriteCondition::IfAbsent) => proto::Condition::IfAbsent,
        Some(WriteCondition::IfContext) => proto::Condition::IfContext,
        Some(WriteCondition::IfPresent) => proto::Condition::IfPresent,
    }
}

/// A request id that a client makes up. It is printable, so that a user can pass it to a retry.
pub fn automatic_request_id(unique: impl Display) -> Bytes {
    format!("{AUTOMATIC_ID_PREFIX}{unique}").into()
}

/// The time in an id of the form `auto:MILLISECONDS:UNIQUE`.
pub fn made_at_ms(id: &[u8]) -> Option<u64> {
    let rest = str::from_utf8(id).ok()?.strip_prefix(AUTOMATIC_ID_PREFIX)?;
    // An application's own `auto:17:cart` names no time.
    let time = rest.split_once(':')?.0;
    time.parse().ok().filter(|_| time.len() == 13)
}

/// A copy, so that it does not keep the buffer that it came in.
pub(crate) fn decode_request_id(id: &[u8]) -> Decoded<Bytes> {
    if id.len() > REQUEST_ID_BYTES_MAX {
        return Err(RequestDecodeError::RequestId { found: id.len() });
    }
    Ok(Bytes::copy_from_slice(id))
}

pub(crate) fn decode_token(token: &[u8], is_sole: bool) -> Decoded<Option<TokenUse>> {
    Ok(TokenUse::decode(token, is_sole)?)
}

pub fn decode_delete(request: proto::DeleteRequest) -> Decoded<PutRequest> {
    let condition = decode_condition(request.condition)?;
    if condition == Some(WriteCondition::IfAbsent) {
        return Err(RequestDecodeError::DeleteIfAbsent);
    }
    let options = request.options();
    let key = decode_key(&request.bucket, request.key)?;
    Ok(PutRequest {
        context: Context::decode(request.context, &key)?,
        key,
        version: Version::tombstone(0),
        options: options.decode()?,
        ttl: Ttl::default(),
        terms: WriteTerms {
            condition,
            token: decode_token(&request.write_token, request.is_sole_attempt)?,
            ..WriteTerms::default()
        },
    })
}

/// The reply to a get of `key`.
pub fn encode_get(key: &Key, reply: GetReply, with_siblings: bool) -> proto::GetResponse {
    let siblings = if with_siblings {
        reply.siblings
    } else {
        Vec::new()
    };
    let values = siblings
        .iter()
        .map(|(_, version)| version)
        .filter(|version| !version.is_tombstone());
    let values: Vec<Version> = values.cloned().collect();
    proto::GetResponse {
        is_unconfirmed: reply.is_unconfirmed,
        ancestor: common_ancestor(&values)
            .filter(|_| values.len() > 1)
            .cloned(),
        values: reply.versions.into_iter().map(encode_value).collect(),
        context: reply.context.encode(key),
        resolved: Some(encode_resolved(reply.resolved)),
        siblings: siblings
            .into_iter()
            .map(|(dot, version)| encode_sibling(dot.to_string(), version))
            .collect(),
        replicas_answered: reply.replicas_answered as u32,
        primaries_answered: reply.primaries_answered as u32,
        zones: reply.zones,
        ring_hash: 0, // The service knows its ring.
        is_view: false,
        is_query_answer: false,
        warnings: Vec::new(),
    }
}

/// The reply to a put of `key`.
pub fn encode_put(key: &Key, reply: PutReply) -> proto::PutResponse {
    let warnings = encode_warnings(&reply.warnings, &reply.resolved);
    proto::PutResponse {
        context: reply.context.encode(key),
        siblings: u32::try_from(reply.siblings).unwrap_or(u32::MAX),
        merged: reply.merged.map(encode_value),
        resolved: Some(encode_resolved(reply.resolved)),
        replicas_answered: reply.replicas_answered as u32,
        primaries_answered: reply.primaries_answered as u32,
        zones: reply.zones,
        durable_answered: reply.durable_answered as u32,
        coordinator: reply.coordinator.as_str().to_owned(),
        dot: reply.dot.to_string(),
        replayed: reply.is_replayed,
        ring_hash: 0,
        warnings,
    }
}

/// The reply to an operation on `key`.
pub fn encode_apply(key: &Key, mut reply: PutReply) -> proto::ApplyResponse {
    let view = reply.view.take().map(encode_value);
    let changed = reply.changed.filter(|_| view.is_some());
    let put = encode_put(key, reply);
    proto::ApplyResponse {
        is_save: false,
        siblings: if put.siblings > 1 { put.siblings } else { 0 },
        changed,
        view_is_later: view.is_some() && changed.is_none(),
        view,
        context: put.context,
        replayed: put.replayed,
        replicas_answered: put.replicas_answered,
        primaries_answered: put.primaries_answered,
        zones: put.zones,
        durable_answered: put.durable_answered,
        coordinator: put.coordinator,
        dot: put.dot,
        warnings: put.warnings,
        ring_hash: 0,
    }
}

/// The reply to a delete of `key`.
pub fn encode_delete(key: &Key, mut reply: PutReply) -> proto::DeleteResponse {
    if reply.siblings == 0 {
        reply.context.note_no_value();
    }
    let put = encode_put(key, reply);
    proto::DeleteResponse {
        context: put.context,
        siblings: put.siblings,
        survivors: put.siblings,
        warnings: Vec::new(),
        replicas_answered: put.replicas_answered,
        primaries_answered: put.primaries_answered,
        zones: put.zones,
        durable_answered: put.durable_answered,
        coordinator: put.coordinator,
        dot: put.dot,
        ring_hash: 0,
    }
}

/// A stored version under the name of its dot.
pub fn encode_stored(dot: Dot, version: Version) -> proto::Sibling {
    encode_sibling(dot.to_string(), version)
}

/// A stored version; one that a merge took in has lost its dot.
pub fn encode_sibling(dot: String, version: Version) -> proto::Sibling {
    proto::Sibling {
        dot,
        tombstone: version.is_tombstone(),
        merged_by: version
            .merged_by
            .map(|digest| digest.to_string())
            .unwrap_or_default(),
        value: Some(encode_value(version)),
        is_withheld: false,
    }
}

/// A version as clients see it.
pub fn encode_value(version: Version) -> proto::Value {
    proto::Value {
        value: version.bytes().cloned().unwrap_or_default(),
        content_type: version.content_type,
        metadata: version.metadata.into_iter().collect(),
        written_at_ms: version.written_at_ms,
        expires_at_ms: version.expires_at_ms,
    }
}

/// How a result came about.
pub fn encode_resolved(resolved: Resolved) -> proto::Resolved {
    match resolved {
        Resolved::Single => proto::Resolved {
            resolution: proto::Resolution::Single.into(),
            ..proto::Resolved::default()
        },
        Resolved::Merged { by, fuel } => proto::Resolved {
            resolution: proto::Resolution::Merged.into(),
            plugin: by.map(|digest| digest.to_string()).unwrap_or_default(),
            fuel,
            reason: String::new(),
        },
        Resolved::Siblings { reason } => proto::Resolved {
            resolution: proto::Resolution::Siblings.into(),
            reason,
            ..proto::Resolved::default()
        },
    }
}

/// The messages of a put's warnings, whose advice depends on whether the bucket tried to merge.
pub fn encode_warnings(warnings: &[Warning], resolved: &Resolved) -> Vec<String> {
    let message = |warning: &Warning| match resolved {
        Resolved::Siblings { .. } => warning.after_failed_merge(),
        Resolved::Single | Resolved::Merged { .. } => warning.to_string(),
    };
    warnings.iter().map(message).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn siblings_of_a_failed_merge_get_no_advice_to_bind_a_resolver() {
        let many = [Warning::ManySiblings { found: 17 }];
        let unmerged = encode_warnings(&many, &Resolved::Single).concat();
        assert!(unmerged.contains("bind a resolver"), "{unmerged}");

        let reason = "R004".to_owned();
        let failed = encode_warnings(&many, &Resolved::Siblings { reason }).concat();
        assert!(failed.contains("17 siblings"), "{failed}");
        assert!(failed.contains("value limit"), "{failed}");
        assert!(!failed.contains("bind a resolver"), "{failed}");
    }
}
