//! Builds saves: the writes of a bucket that merges edits, which name the document that they started from.
//!
//! Invariant: a context is sent only with the documents that came with it.

use crate::automatic_ids;
use crate::value::Read;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;

/// A node gives these only if it has no receipt for the save. Other refusals say nothing about an earlier attempt.
pub(crate) const FINAL_REFUSALS: [&str; 10] = [
    "BAD_CONTEXT",
    "BASE_REQUIRED",
    "CONDITION_FAILED",
    "DOCUMENT_GONE",
    "KEY_FULL",
    "OPERATION_REFUSED",
    "REFUSED_BY_VALIDATOR",
    "TYPE_FAILED",
    "VALIDATOR_FAILED",
    "WRITE_CONFLICT",
];

/// What a writer has read or written last: no document, one, or siblings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaveBase {
    pub context: Bytes,
    pub documents: Vec<Bytes>,
    /// That of the save from here, so that repeating it after an unknown outcome counts once.
    pub request_id: Bytes,
}

impl SaveBase {
    pub fn new(context: Bytes, documents: Vec<Bytes>) -> Self {
        Self {
            context,
            documents,
            request_id: automatic_ids::make(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.documents.iter().map(Bytes::len).sum()
    }

    pub fn operation(&self, to: &[u8]) -> Bytes {
        self.operation_with(to, None)
    }

    /// `defaults` has the paths in `to` that the writer's type has filled in.
    pub(crate) fn operation_with(&self, to: &[u8], defaults: Option<&str>) -> Bytes {
        let end = defaults.map_or("}".to_owned(), |paths| format!(r#","defaults":{paths}}}"#));
        let from = match &self.documents[..] {
            [] => b"null".to_vec(),
            [only] => only.to_vec(),
            siblings => [b"[", &siblings.join(&b',')[..], b"]"].concat(),
        };
        [br#"{"from":"#, &from[..], br#","to":"#, to, end.as_bytes()]
            .concat()
            .into()
    }

    /// The save that stands for a put. None if the put starts elsewhere, or asks for what only a put does.
    pub fn save_for(&self, put: &proto::PutRequest) -> Option<proto::ApplyRequest> {
        let has_labels = !put.metadata.is_empty()
            || !["", "application/json"].contains(&put.content_type.as_str());
        if put.context != self.context
            || has_labels
            || put.condition() == proto::Condition::IfPresent
        {
            return None;
        }
        let request_id = if put.request_id.is_empty() {
            &self.request_id
        } else {
            &put.request_id
        };
        let operation = if self.documents.is_empty() {
            // Without `from`, the save could not merge with that of another creator.
            let start = Self {
                documents: vec![Bytes::from_static(b"{}")],
                ..self.clone()
            };
            start.operation(&put.value)
        } else {
            self.operation(&put.value)
        };
        Some(proto::ApplyRequest {
            bucket: put.bucket.clone(),
            key: put.key.clone(),
            operation,
            context: self.context.clone(),
            request_id: request_id.clone(),
            condition: put.condition,
            ttl_ms: put.ttl_ms,
            // The caller goes on from its own value, so it needs the context of that.
            omit_value: true,
            ..proto::ApplyRequest::default().with_options(put.options())
        })
    }
}

impl From<&Read> for SaveBase {
    /// The latest sibling comes first.
    fn from(read: &Read) -> Self {
        let mut values = Vec::from_iter(read.found.values());
        values.sort_by_key(|value| std::cmp::Reverse(value.written_at_ms));
        let documents = values.iter().map(|value| value.bytes.clone());
        Self::new(read.context.0.clone(), documents.collect())
    }
}

/// The reply to a save, as that to the put that it stood for.
pub fn as_put_reply(reply: proto::ApplyResponse) -> proto::PutResponse {
    proto::PutResponse {
        context: reply.context,
        siblings: reply.siblings.max(1),
        replayed: reply.replayed,
        replicas_answered: reply.replicas_answered,
        primaries_answered: reply.primaries_answered,
        durable_answered: reply.durable_answered,
        coordinator: reply.coordinator,
        dot: reply.dot,
        warnings: reply.warnings,
        zones: reply.zones,
        ..proto::PutResponse::default()
    }
}
