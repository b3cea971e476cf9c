//! What a write needs before it can be decided: which node coordinates it, which replicas it reads, and whether it waits for its key.
//!
//! Invariant: all of it follows from the request and its bucket, so every node comes to the same result.

use super::step::{ClientWrite, PutOrigin, ReadPurpose};
use crate::bucket::{BucketKind, Properties};
use crate::causality::object::Object;
use crate::coordinator::request::{PutRequest, WriteKind};
use crate::limits::writes::UNORDERED_STATE_BYTES_MAX;
use crate::limits::{ACTORS_RETIRE_FROM, VALUE_BYTES_MAX};

/// How a write computes its key's next version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteMethod {
    /// A put or a delete of a whole value, or of a type's state.
    Value,
    /// Any write to a bucket that merges edits.
    Save,
    /// Operations of the bucket's type.
    Operations,
    /// An operator undoes the merges of a bad resolver.
    Unmerge,
}

/// Whether a write waits until the writes ahead of it at this node have been stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TurnNeed {
    None,
    /// It would like to merge with their result. If they take too long, it is stored as a sibling.
    Wanted,
    Required,
}

#[derive(Debug, Clone, Copy)]
pub struct WriteNeeds {
    pub method: WriteMethod,
    /// Why it first reads other replicas. A plain put reads none.
    pub read: Option<ReadPurpose>,
    /// It would go wrong if it took an unreachable key for an absent one (invariant 17).
    pub must_know_key: bool,
    pub turn: TurnNeed,
}

impl WriteNeeds {
    pub fn of(write: &ClientWrite, bucket: &Properties) -> Self {
        let request = &write.request;
        let method = match (&write.origin, &bucket.kind, request.terms.kind) {
            (PutOrigin::Unmerge { .. }, ..) => WriteMethod::Unmerge,
            (_, BucketKind::Edits(_), _) => WriteMethod::Save,
            (.., WriteKind::Operation) => WriteMethod::Operations,
            (.., WriteKind::Version) => WriteMethod::Value,
        };
        let is_delete = request.version.is_tombstone();
        let is_blind_delete = is_delete && request.context.is_absent();
        let is_reviewed = is_reviewed(request, bucket);
        let may_merge = bucket.merge_on_put
            && bucket.policy.resolver().is_some()
            && bucket.paused().is_none()
            && !is_delete;

        let read = if method == WriteMethod::Unmerge {
            Some(ReadPurpose::Unmerge)
        } else if is_guarded(request, bucket) {
            Some(ReadPurpose::Vote)
        } else if bucket.needs_previous() {
            Some(ReadPurpose::Previous)
        } else if request.terms.condition.is_some() {
            Some(ReadPurpose::Condition)
        } else if bucket.has_one_state()
            || is_reviewed
            || is_blind_delete
            || !request.terms.request_id.is_empty()
            || request.context.clock().count() > ACTORS_RETIRE_FROM
        {
            Some(ReadPurpose::Latest)
        } else {
            may_merge.then_some(ReadPurpose::Merge)
        };

        // A put that has seen no document may only create one.
        let creates_document = method == WriteMethod::Save
            && request.terms.kind == WriteKind::Version
            && !is_delete
            && (request.context.is_absent() || request.context.saw_no_value);
        // A forced delete is the way to remove a damaged last copy.
        let must_know_key = creates_document
            || (is_blind_delete && !request.terms.is_forced)
            || bucket.needs_previous()
            || (bucket.ordered_rule().is_some() && !(is_delete && request.terms.is_forced))
            || method == WriteMethod::Unmerge;

        // The delete of a typed key waits for the write in progress, which would otherwise store the deleted state again.
        let turn = if method != WriteMethod::Value
            || request.asks_for_order()
            || is_reviewed
            || (is_delete && bucket.is_typed())
        {
            TurnNeed::Required
        } else if may_merge {
            TurnNeed::Wanted
        } else {
            TurnNeed::None
        };
        Self {
            method,
            read,
            must_know_key,
            turn,
        }
    }

    /// Puts of large states, or to a large one, could overfill a typed key together if they did not take turns.
    pub fn on_typed_key(&mut self, request: &PutRequest, found: &Object) {
        if request.version.size_bytes() > UNORDERED_STATE_BYTES_MAX
            || found.size_bytes() > VALUE_BYTES_MAX
        {
            self.turn = TurnNeed::Required;
        }
    }
}

/// Whether the key's first reachable primary coordinates the write, so that it meets the key's other ordered writes at one node.
///
/// That is so for all writes to a key with one state. An operation that had not yet heard of an acknowledged delete would bring
/// the old state back.
pub fn is_ordered(request: &PutRequest, bucket: &Properties) -> bool {
    request.asks_for_order() || bucket.has_one_state()
}

/// Whether the write depends on what is stored, and so succeeds only by a vote of the key's primaries (invariant 21).
pub fn is_guarded(request: &PutRequest, bucket: &Properties) -> bool {
    let terms = &request.terms;
    let is_forced_delete = terms.is_forced && request.version.is_tombstone();
    let is_judged = bucket.guards_writes() && !is_forced_delete;
    (terms.condition.is_some() || counts_on_id(request, bucket) || is_judged)
        && !bucket.previous_release.has_no_votes()
}

/// Whether only its request id keeps the write from counting twice. The state of an exact bucket does that by itself.
pub fn counts_on_id(request: &PutRequest, bucket: &Properties) -> bool {
    let terms = &request.terms;
    let is_exact = bucket.is_exact() && terms.kind == WriteKind::Operation;
    let is_first_attempt = terms.is_id_automatic && terms.repeats_since_ms.is_none();
    !terms.request_id.is_empty() && !is_first_attempt && !is_exact
}

/// Whether the validator can judge a put or a delete only once its key has been read.
pub fn is_reviewed(request: &PutRequest, bucket: &Properties) -> bool {
    bucket.sees_writes() || (bucket.sees_views() && !request.version.is_tombstone())
}
