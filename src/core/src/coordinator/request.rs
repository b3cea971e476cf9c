//! Client requests to a coordinator, and their replies (Dynamo 4.1).
//!
//! Invariant: an error says whether the write may have been stored: `NotStored` means it was not, `Unknown`
//! means that it may be, now or later (law 8).

use super::condition::{ConditionFailure, WriteCondition};
use super::quorum_tracker::QuorumTracker;
use super::token::{TokenId, TokenUse};
use super::warning::Warning;
use crate::bucket::zones::QuorumScope;
use crate::bucket::{Ack, Properties, PropertiesError};
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::trail::RequestTag;
use crate::causality::version::{Version, VersionError};
use crate::limits::{SHARD_WAITING_MAX, TTL_MS_MAX};
use crate::names::{BucketName, Digest, Key, NodeId};
use crate::previous_release::PreviousRelease;
use crate::reconcile::question::Sender;
use bytes::Bytes;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// `get(key)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetRequest {
    pub key: Key,
    pub options: ReadOptions,
}

/// What a get waits for, or a scan or a listing in each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReadOptions {
    /// Answers to wait for, in place of the bucket's R.
    pub r: Option<u8>,
    /// Of those, answers of primaries, in place of the bucket's PR.
    pub pr: Option<u8>,
    /// Which replicas count, in place of the bucket's setting.
    pub quorum: Option<QuorumScope>,
    /// A scan or a listing goes on without the partitions that lack their quorum, and a get may end unconfirmed.
    pub allows_partial: bool,
}

/// `put(key, context, object)`, and delete, which the paper does not have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRequest {
    pub key: Key,
    pub context: Context,
    /// The client's value or operation, or a tombstone. Its write time is set by the coordinator, and so is its expiry unless it
    /// has one.
    pub version: Version,
    pub ttl: Ttl,
    pub terms: WriteTerms,
    pub options: WriteOptions,
}

/// Who coordinates a write, and what it waits for. Operations share a batch only if these are equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WriteOptions {
    /// Acknowledgements to wait for, in place of the bucket's W.
    pub w: Option<u8>,
    /// Of those, acknowledgements of primaries, in place of the bucket's PW.
    pub pw: Option<u8>,
    /// Overrides the bucket's acknowledgement mode.
    pub ack: Option<Ack>,
    /// How many of the acknowledgements must be durable, whatever `ack` says.
    pub dw: Option<u8>,
    pub zones: ZoneTerms,
    /// No other node may coordinate it in place of the first primary.
    pub require_first_primary: bool,
}

/// What a write asks for in place of its bucket's zone settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ZoneTerms {
    pub quorum: Option<QuorumScope>,
    pub write_zones: Option<u8>,
}

/// How a write depends on what its key holds. Each operation of a batch has its own terms.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WriteTerms {
    pub kind: WriteKind,
    pub condition: Option<WriteCondition>,
    /// Makes a repetition harmless. Empty: none.
    pub request_id: Bytes,
    /// A client library has made the id up, so its application does not count on it. Such an id does not guard its first write.
    pub is_id_automatic: bool,
    /// It repeats a write with such an id, which may be stored. The id was made at this time of the client's clock.
    pub repeats_since_ms: Option<u64>,
    /// The `from` of a save, whose `to` is the request's value: a document, or an array of siblings. Empty: none.
    pub base: Bytes,
    /// The `defaults` of a save: the paths in `to` that the writer's type has filled in. A repetition may lack them. Empty: none.
    pub defaults: Bytes,
    /// Nobody will see the view of this operation.
    pub omits_view: bool,
    /// The authenticated writer, for the validator. Set only if that has the level `stored`, and then the write is ordered.
    pub caller: Option<Arc<str>>,
    /// Whether `caller` is an admin, whose writes the validator's checks of side effects leave alone.
    pub is_admin: bool,
    /// An admin's delete that skips the validator.
    pub is_forced: bool,
    /// The authenticated writer in any bucket. Unlike `caller`, it does not make the write an ordered one.
    pub sender: Option<Arc<str>>,
    /// A write with a token is stored by a peer before its coordinator stores it, so that only one of its attempts is.
    pub token: Option<TokenUse>,
    /// Whether a node of the previous release may have to recognise this write's receipt. The coordinator copies it from the bucket.
    pub previous_release: PreviousRelease,
}

/// What the coordinator does with a request's version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum WriteKind {
    /// Stores it: a value, or a tombstone.
    #[default]
    Version,
    /// Passes its bytes to the bucket's type, and stores the resulting state. In a bucket that merges edits, it is a save.
    Operation,
}

impl PutRequest {
    /// A put or a delete with the bucket's settings.
    pub fn new(key: Key, context: Context, version: Version) -> Self {
        Self {
            key,
            context,
            version,
            ttl: Ttl::Bucket,
            terms: WriteTerms::default(),
            options: WriteOptions::default(),
        }
    }

    /// Whether it is ordered in any bucket. `put::needs::is_ordered` also knows the buckets in which every write is.
    pub fn asks_for_order(&self) -> bool {
        let terms = &self.terms;
        terms.kind == WriteKind::Operation
            || terms.condition.is_some()
            || !terms.request_id.is_empty()
            || terms.caller.is_some()
            || self.options.require_first_primary
    }

    pub fn sender(&self) -> Sender {
        Sender {
            name: self.terms.sender.clone(),
            input_bytes: self.version.bytes().map_or(0, Bytes::len),
        }
    }

    /// Which replicas count, unless that is left to the bucket. A key has one first primary, whichever zone asks.
    pub fn scope(&self) -> Option<QuorumScope> {
        if self.options.require_first_primary {
            Some(QuorumScope::Global)
        } else {
            self.options.zones.quorum
        }
    }

    /// A partition can overfill a document. A save that shortens it passes here, and its draft is refused if it does more than remove.
    pub fn check_version(&self, bucket: &Properties) -> Result<(), VersionError> {
        let bytes = self.version.bytes().map_or(0, Bytes::len);
        if bucket.merges_edits() && (self.terms.is_forced || bytes < self.terms.base.len()) {
            return self.version.check_labels();
        }
        self.version.check(bucket.value_bytes_max)
    }

    /// What its receipt says; none without a request id. Contexts, quorums and times may differ between attempts.
    pub fn tag(&self) -> Option<RequestTag> {
        let id = &self.terms.request_id;
        (!id.is_empty()).then(|| RequestTag {
            id: xxh3_64_with_seed(id, xxh3_64(self.key.bytes())),
            content: self.content_hash(),
        })
    }

    /// The same if its application chose the id.
    pub fn chosen_tag(&self) -> Option<RequestTag> {
        (!self.terms.is_id_automatic).then(|| self.tag()).flatten()
    }

    /// Tells a repetition from another write with the same request id or token.
    pub fn content_hash(&self) -> u32 {
        if self.terms.previous_release.hashes_only_values() {
            self.value_hash() as u32
        } else {
            self.whole_hash()
        }
    }

    /// Whether a receipt or a token with this hash is for the same write.
    pub fn has_content(&self, hash: u32) -> bool {
        hash == self.whole_hash() || hash == self.value_hash() as u32
    }

    /// It also tells saves apart by their `from`, and a delete from an empty value. Receipts are stored, so it must not change.
    fn whole_hash(&self) -> u32 {
        let seed = self.value_hash() ^ u64::from(self.version.is_tombstone());
        xxh3_64_with_seed(&self.terms.base, seed) as u32
    }

    /// What the receipts of peer protocol 10 and earlier have.
    fn value_hash(&self) -> u64 {
        let value = self.version.bytes().map_or(&[][..], |bytes| bytes);
        let seed = match self.terms.kind {
            WriteKind::Version => 0,
            WriteKind::Operation => 1,
        };
        xxh3_64_with_seed(value, seed)
    }

    pub fn token_id(&self) -> Option<TokenId> {
        self.terms.token.map(|used| used.token.id(&self.key))
    }

    /// Whether it must not be stored beside a write that it has not seen.
    pub fn is_exclusive(&self) -> bool {
        self.terms.condition.is_some() || self.terms.caller.is_some()
    }

    /// Whether the client has said when the value expires, or that it does not.
    pub fn names_expiry(&self, bucket_ttl_ms: Option<u64>) -> bool {
        self.ttl.is_named() || self.given_expiry(bucket_ttl_ms).is_some()
    }

    fn given_expiry(&self, bucket_ttl_ms: Option<u64>) -> Option<u64> {
        let Version {
            written_at_ms,
            expires_at_ms,
            ..
        } = self.version;
        let is_stamped = written_at_ms != 0
            && expires_at_ms == self.ttl.expires_at_ms(written_at_ms, bucket_ttl_ms);
        expires_at_ms.filter(|_| !is_stamped)
    }

    /// Sets the write time and the expiry, by the coordinator's clock and the bucket's time to live.
    ///
    /// An expiry that the client gave is kept. One that an earlier coordinator stamped is not: this node may remove the version
    /// once it has expired by this clock, which is safe only if this clock set the time.
    pub fn stamp(&mut self, wall_ms: u64, bucket_ttl_ms: Option<u64>) {
        let given = self.given_expiry(bucket_ttl_ms);
        self.version.written_at_ms = wall_ms;
        self.version.expires_at_ms = given
            .map(|at_ms| at_ms.min(wall_ms.saturating_add(TTL_MS_MAX)))
            .or(self.ttl.expires_at_ms(wall_ms, bucket_ttl_ms))
            .filter(|_| !self.version.is_tombstone());
    }
}

/// Why a time to live was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the time to live is {0} ms; give 1 to {TTL_MS_MAX}, 0 for no expiry, or none for the \
     bucket's default"
)]
pub struct TtlError(pub u64);

/// How long a value is to live. The coordinator makes an absolute time of it, once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Ttl {
    /// As long as the bucket says.
    #[default]
    Bucket,
    /// The same, but a typed key that exists keeps its expiry in any bucket.
    Kept,
    /// No expiry, whatever the bucket says.
    Never,
    /// Milliseconds from the coordinator's acceptance on.
    Of(u64),
}

impl Ttl {
    /// Parses the wire form: none is the bucket's setting, 0 is no expiry.
    pub fn of(ttl_ms: Option<u64>) -> Result<Self, TtlError> {
        match ttl_ms {
            None => Ok(Self::Bucket),
            Some(0) => Ok(Self::Never),
            Some(ms @ 1..=TTL_MS_MAX) => Ok(Self::Of(ms)),
            Some(found) => Err(TtlError(found)),
        }
    }

    /// Applies a put's `keep_expiry`, which gives way to a time to live.
    pub fn or_kept(self, keeps_expiry: bool) -> Self {
        match self {
            Self::Bucket if keeps_expiry => Self::Kept,
            other => other,
        }
    }

    /// Whether the client has chosen it.
    pub fn is_named(self) -> bool {
        self.as_ms().is_some()
    }

    /// The inverse of `of`.
    pub fn as_ms(self) -> Option<u64> {
        match self {
            Self::Bucket | Self::Kept => None,
            Self::Never => Some(0),
            Self::Of(ms) => Some(ms),
        }
    }

    /// When a value that is accepted at `wall_ms` expires; `bucket_ms` is the bucket's time to live.
    pub fn expires_at_ms(self, wall_ms: u64, bucket_ms: Option<u64>) -> Option<u64> {
        let ttl_ms = match self {
            Self::Bucket | Self::Kept => bucket_ms,
            Self::Never => None,
            Self::Of(ms) => Some(ms),
        };
        ttl_ms.map(|ms| wall_ms.saturating_add(ms))
    }
}

/// How the versions of a reply came about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resolved {
    /// There was at most one live version.
    Single,
    /// The bucket's policy merged several versions into one; no digest for the built-in one.
    Merged { by: Option<Digest>, fuel: u64 },
    /// There are several, for this reason.
    Siblings { reason: String },
}

/// What a get found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetReply {
    /// None: not found. Several: siblings.
    pub versions: Vec<Version>,
    pub resolved: Resolved,
    /// Covers every version that went in; for the put that follows.
    pub context: Context,
    /// All stored versions with their dots, tombstones included, before any policy.
    pub siblings: Vec<(Dot, Version)>,
    pub replicas_answered: usize,
    pub primaries_answered: usize,
    /// The zones that answered, in ascending order.
    pub zones: Vec<String>,
    /// No replica with the whole partition has answered, and there is no value or it is the state of a type. Only with `allows_partial`.
    pub is_unconfirmed: bool,
}

/// The result of a put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutReply {
    pub dot: Dot,
    /// Covers what the client had seen, and this write if the key has no other value or it follows what the client had seen. Never
    /// a live sibling that the client was not shown, nor a resolver's merge.
    pub context: Context,
    /// The number of the key's live versions at the coordinator.
    pub siblings: usize,
    /// How the stored value came about.
    pub resolved: Resolved,
    /// The value stored in place of the client's value, if a merge on put made it.
    pub merged: Option<Version>,
    /// Of an operation: what a reader sees of the key. `context` covers no more than it shows.
    pub view: Option<Version>,
    /// Whether the operation changed the view. Set exactly if `view` is the one right after it.
    pub changed: Option<bool>,
    /// The request id was known, and nothing new was written.
    pub is_replayed: bool,
    pub replicas_answered: usize,
    pub primaries_answered: usize,
    /// The zones that answered, in ascending order.
    pub zones: Vec<String>,
    /// Acknowledgements that were durable.
    pub durable_answered: usize,
    pub coordinator: NodeId,
    /// Warnings for the client; the write is stored regardless.
    pub warnings: Vec<Warning>,
    /// One of the key's deciders is not named in the write's token.
    pub is_token_stale: bool,
}

/// The parts of a [`PutReply`] that do not depend on replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewReply {
    /// The key has a live value that the put's context does not cover.
    pub is_concurrent: bool,
    /// The client's value, or the result of a merge on put.
    pub stored: Version,
    pub resolved: Resolved,
    /// The key's live versions afterwards.
    pub siblings: usize,
    pub warnings: Vec<Warning>,
}

/// Why a get has no answer. Nothing was changed; a retry is always safe.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GetError {
    #[error(
        "there is no bucket {0}; create it with `rejoin bucket create {0}`, or retry if that was just done"
    )]
    NoSuchBucket(BucketName),
    #[error(transparent)]
    Quorum(#[from] PropertiesError),
    #[error("{answered} of {asked} replicas answered, {needed} are needed; retry, or lower r")]
    TooFewReplicas {
        answered: usize,
        asked: usize,
        needed: usize,
    },
    #[error("{answered} of {asked} primaries answered, {needed} are needed; retry, or lower pr")]
    TooFewPrimaries {
        answered: usize,
        asked: usize,
        needed: usize,
    },
    #[error(
        "{answered} of {needed} needed replicas answered before the deadline; retry, or lower r"
    )]
    Deadline { answered: usize, needed: usize },
    #[error(
        "no replica with the whole partition answered, so keys may exist that cannot be seen; `rejoin cluster members` shows which nodes are down or being refilled, and `rejoin cluster scrub --now` finds damaged records"
    )]
    NoWholeReplica,
    #[error(
        "this node's record of {0} is damaged, and too few other replicas answered; retry, or if there is no other copy, restore the key from a backup, write it, or remove it with `rejoin delete --force`"
    )]
    Damaged(Key),
    /// The deadline passed, and the answers were not counted.
    #[error("the node did not answer before the deadline; retry, or allow more time")]
    NoAnswer,
    #[error(
        "this node, or too many of the key's replicas, already have {limit} requests queued; \
         retry after a pause, or at another node"
    )]
    Overloaded { limit: usize },
    #[error("the document has a conflict that could not be decided just now: {0}")]
    ResolverBusy(String),
    #[error("this node is going down; ask another node")]
    Stopping,
}

impl GetError {
    /// Too few replicas, or too few primaries, answered.
    pub(super) fn too_few(tracker: &QuorumTracker) -> Self {
        if tracker.was_turned_away() {
            let limit = SHARD_WAITING_MAX;
            return Self::Overloaded { limit };
        }
        if tracker.lacks_confirmation()
            && tracker.answered() >= usize::from(tracker.needed().answers)
        {
            return Self::NoWholeReplica;
        }
        if let Some((group, answered)) = tracker.unmet_group() {
            return Self::TooFewReplicas {
                answered,
                asked: group.slots.count_ones() as usize,
                needed: usize::from(group.answers.max(group.primaries)),
            };
        }
        let needed = tracker.needed();
        let asked = tracker.slots();
        let primaries = usize::from(needed.primaries);
        if tracker.primaries_answered() < primaries && asked >= usize::from(needed.answers) {
            return Self::TooFewPrimaries {
                answered: tracker.primaries_answered(),
                asked,
                needed: primaries,
            };
        }
        Self::TooFewReplicas {
            answered: tracker.answered(),
            asked,
            needed: usize::from(needed.answers),
        }
    }

    /// The deadline passed before enough replicas answered.
    pub(super) fn deadline(tracker: &QuorumTracker) -> Self {
        Self::Deadline {
            answered: tracker.answered(),
            needed: usize::from(tracker.needed().answers),
        }
    }
}

/// Why a write was turned down for good. Nothing was stored, and no other node is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    OperationRefused,
    BucketNotTyped,
    /// The value of a put is not a state of the bucket's type, or the bucket's resolver cannot parse it.
    InvalidState,
    RequestIdReused,
    /// An earlier write with this automatic id may be stored, without a receipt.
    RequestIdForgotten,
    KeyFull,
    /// The bucket merges edits, and cannot tell what this write has changed.
    BaseRequired,
    /// The `from` of a save is not what its context came with, or the context names a save that nobody has made.
    BadContext,
    /// A save started from a document that has been deleted, or has expired.
    DocumentGone,
    /// The validator has the level `stored`, and the write would leave siblings.
    Conflict,
    /// The plugin of the bucket's type fails on this input, or may not be run.
    TypeFailed,
    /// A type, validator or resolver that the write needs did not answer on this node; a retry is safe.
    PluginUnavailable,
    FirstPrimaryUnreachable,
    /// This node cannot store the write under its token. Without one it may.
    TokenUnusable,
    TokenReused,
    /// This and the next two: the read for a condition failed; a retry is safe.
    TooFewReplicas,
    TooFewPrimaries,
    ReadDeadline,
}

impl Rejection {
    pub fn error(self, message: impl Into<String>) -> PutError {
        PutError::Rejected {
            kind: self,
            message: message.into(),
        }
    }
}

/// Why a put was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PutError {
    #[error(
        "there is no bucket {0}; create it with `rejoin bucket create {0}`, or retry if that was just done"
    )]
    NoSuchBucket(BucketName),
    #[error(transparent)]
    Quorum(#[from] PropertiesError),
    #[error(transparent)]
    Version(#[from] VersionError),
    #[error("the bucket's validator refused the value: {code}: {message}")]
    Refused { code: String, message: String },
    #[error(transparent)]
    Condition(#[from] ConditionFailure),
    #[error("{message}")]
    Rejected { kind: Rejection, message: String },
    /// The validator fails on this write, and would do so again. Nothing was stored.
    #[error("the bucket's validator did not judge the value, and nothing was stored: {0}")]
    Unvalidated(String),
    /// Nothing was stored; the request as it is will not succeed.
    #[error("{0}")]
    TooLarge(String),
    /// Nothing was stored; a retry is safe.
    #[error("nothing was stored: {0}; a retry is safe")]
    NotStored(String),
    #[error(
        "this node, or too many of the key's replicas, already have {limit} requests queued, and \
         nothing was stored; retry after a pause, or at another node"
    )]
    Overloaded { limit: usize },
    /// Nothing was stored because a disk is full; a retry is safe.
    #[error("nothing was stored: {0}; free some space there, or retry once there is some")]
    DiskFull(String),
    /// It may be stored, now or later.
    #[error(
        "the outcome is unknown: {acknowledged} of {needed} needed replicas acknowledged, {reason}; the write may be stored, even after a get has missed it: repeat it only with the same request id, or if a second write does no harm"
    )]
    Unknown {
        acknowledged: usize,
        needed: usize,
        reason: String,
    },
    /// It may be stored, now or later, and the coordinator that counts the acknowledgements did not reply.
    #[error(
        "the outcome is unknown: {reason}; the write may be stored, even after a get has missed it: repeat it only with the same request id, or if a second write does no harm"
    )]
    Unheard { reason: String },
    /// No other attempt with the write's token is or will be stored either.
    #[error(transparent)]
    Final(Box<PutError>),
}

/// The read for a condition or a validator failed.
impl From<GetError> for PutError {
    fn from(error: GetError) -> Self {
        let kind = match error {
            GetError::NoSuchBucket(name) => return Self::NoSuchBucket(name),
            GetError::Quorum(error) => return Self::Quorum(error),
            GetError::Overloaded { limit } => return Self::Overloaded { limit },
            GetError::TooFewPrimaries { .. } => Rejection::TooFewPrimaries,
            GetError::Deadline { .. } | GetError::NoAnswer => Rejection::ReadDeadline,
            _ => Rejection::TooFewReplicas,
        };
        kind.error(format!(
            "nothing was stored, because this write depends on what the key holds, which could not be read: {error}"
        ))
    }
}

impl PutError {
    /// The deadline passed before anything was stored.
    pub fn too_late() -> Self {
        Self::NotStored("the deadline passed".to_owned())
    }

    pub fn token_unusable(why: &str) -> Self {
        Rejection::TokenUnusable.error(format!(
            "this attempt has stored nothing: its write token cannot be used, because {why}"
        ))
    }

    /// Whether it judges the write itself, so that a client takes it for the outcome.
    pub fn is_verdict(&self) -> bool {
        match self {
            Self::Refused { .. } | Self::Condition(_) => true,
            Self::Unvalidated(_) | Self::TooLarge(_) => true,
            Self::Rejected { kind, .. } => !matches!(
                kind,
                Rejection::PluginUnavailable
                    | Rejection::FirstPrimaryUnreachable
                    | Rejection::TokenUnusable
                    | Rejection::TokenReused
                    | Rejection::TooFewReplicas
                    | Rejection::TooFewPrimaries
                    | Rejection::ReadDeadline
            ),
            _ => false,
        }
    }
}
