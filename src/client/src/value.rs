//! The results of gets and puts, in plain types.
//!
//! Programs match and build `Read`, `Written` and `Value` exhaustively, so a new field would break them.
//!
//! Invariant: all information that a node returns about siblings reaches the caller.

use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;

/// The versions of a key that a client has seen. Opaque; pass it to the next put or delete of the same key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OpaqueContext(pub Bytes);

/// One value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    pub bytes: Bytes,
    pub content_type: String,
    pub metadata: BTreeMap<String, String>,
    /// Milliseconds since 1970 by the clock of its coordinator.
    pub written_at_ms: u64,
}

/// The values of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    Nothing,
    /// The only value, or the result of resolving siblings by the bucket's policy.
    One(Value),
    /// Two or more unresolved values, and the reason why they were not resolved.
    Siblings {
        values: Vec<Value>,
        reason: String,
    },
}

/// The answer to a get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    pub found: Found,
    /// Covers all versions found, including tombstones.
    pub context: OpaqueContext,
    pub replicas_answered: u32,
    /// The address that was asked.
    pub asked: String,
}

/// A [`Read`] or a [`Written`], with the zones that answered.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Zoned<T> {
    pub reply: T,
    /// The zones of the replicas that answered; empty in a cluster without zones.
    pub zones: Vec<String>,
}

/// A [`Read`], with all that is known of who answered.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DetailedRead {
    pub read: Read,
    /// Empty in a cluster without zones.
    pub zones: Vec<String>,
    /// Nothing was found, but no owner with the whole partition answered, so the key may exist. Only with `allow_partial`.
    pub is_unconfirmed: bool,
}

/// A `Read`, and the parts of the reply that it has no field for.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub read: Read,
    pub is_unconfirmed: bool,
    pub zones: Vec<String>,
    /// The value is the view of a data type, which cannot be put back.
    pub is_view: bool,
    /// When the last of the values expires; `None` if one never does, or there is none.
    pub expires_at_ms: Option<u64>,
    pub warnings: Vec<String>,
}

/// The answer to a put or a delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// Covers this write and the versions that the client had seen, never siblings that it has not seen.
    pub context: OpaqueContext,
    /// The number of live versions that the key has now.
    pub siblings: u32,
    /// The value stored instead, if a merge on put produced one.
    pub merged: Option<Value>,
    pub replicas_answered: u32,
    /// The node that made the write's dot.
    pub coordinator: String,
    pub dot: String,
    /// The address that was asked.
    pub asked: String,
}

/// A [`Written`], with the zones that acknowledged and the node's warnings.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DetailedWrite {
    pub written: Written,
    /// Empty in a cluster without zones.
    pub zones: Vec<String>,
    /// For people: the value is large, the resolver cannot merge it, or the key has many siblings.
    pub warnings: Vec<String>,
}

impl DetailedWrite {
    /// Logs the warnings, for which a `Zoned` has no field.
    pub(crate) fn into_zoned(self) -> Zoned<Written> {
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
        Zoned {
            reply: self.written,
            zones: self.zones,
        }
    }
}

impl Found {
    pub(crate) fn new(values: Vec<proto::Value>, resolved: Option<proto::Resolved>) -> Self {
        let mut values: Vec<Value> = values.into_iter().map(Value::from).collect();
        match values.len() {
            0 => Self::Nothing,
            1 => Self::One(values.remove(0)),
            _ => Self::Siblings {
                values,
                reason: resolved.unwrap_or_default().reason,
            },
        }
    }

    /// The value, if there is exactly one.
    pub fn one(&self) -> Option<&Value> {
        match self {
            Self::One(value) => Some(value),
            Self::Nothing | Self::Siblings { .. } => None,
        }
    }

    /// All values, however many there are.
    pub fn values(&self) -> &[Value] {
        match self {
            Self::Nothing => &[],
            Self::One(value) => std::slice::from_ref(value),
            Self::Siblings { values, .. } => values,
        }
    }
}

impl From<proto::Value> for Value {
    fn from(value: proto::Value) -> Self {
        Self {
            bytes: value.value,
            content_type: value.content_type,
            metadata: value.metadata.into_iter().collect(),
            written_at_ms: value.written_at_ms,
        }
    }
}

impl Fetched {
    pub fn new(mut reply: proto::GetResponse, asked: &str) -> Self {
        let times = reply.values.iter().map(|value| value.expires_at_ms);
        let times: Option<Vec<u64>> = times.collect();
        Self {
            expires_at_ms: times.and_then(|times| times.into_iter().max()),
            is_view: reply.is_view,
            is_unconfirmed: reply.is_unconfirmed,
            zones: std::mem::take(&mut reply.zones),
            warnings: std::mem::take(&mut reply.warnings),
            read: Read::of(reply, asked),
        }
    }
}

impl Read {
    fn of(reply: proto::GetResponse, asked: &str) -> Self {
        Self {
            found: Found::new(reply.values, reply.resolved),
            context: OpaqueContext(reply.context),
            replicas_answered: reply.replicas_answered,
            asked: asked.to_owned(),
        }
    }
}

impl Written {
    pub(super) fn of_put(reply: proto::PutResponse, asked: &str) -> Self {
        Self {
            context: OpaqueContext(reply.context),
            siblings: reply.siblings,
            merged: reply.merged.map(Value::from),
            replicas_answered: reply.replicas_answered,
            coordinator: reply.coordinator,
            dot: reply.dot,
            asked: asked.to_owned(),
        }
    }

    pub(super) fn of_delete(reply: proto::DeleteResponse, asked: &str) -> Self {
        Self {
            context: OpaqueContext(reply.context),
            siblings: reply.siblings,
            merged: None,
            replicas_answered: reply.replicas_answered,
            coordinator: reply.coordinator,
            dot: reply.dot,
            asked: asked.to_owned(),
        }
    }
}
