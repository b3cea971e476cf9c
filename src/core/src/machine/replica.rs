//! The shard as a replica: serves the reads, writes, listings and scans of coordinators (Dynamo 4.5, 4.6).
//!
//! Keeps no state between requests.
//!
//! Invariant: only a node that would have the key answers that there is none, unless it says that it is unfilled or
//! behind.

use super::context::ShardContext;
use super::context::view::ShardView;
use super::message::{Message, ReplicaFailure, ReplicaWrite};
use crate::bucket::Properties;
use crate::causality::object::Object;
use crate::coordinator::replica_slot::Standing;
use crate::coordinator::scan::query::{PartAnswer, ScanAnswer, ScanQuery};
use crate::names::{BucketName, Key, NodeId, RequestId};
use crate::replica::key_range::{KeyRange, Listed};
use crate::replica::layout::{ReplicaRole, object_key};
use crate::replica::span_read::SpanRead;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Answers a `Read`, `Write`, `List` or `Scan`; ignores other messages. Returns a stored write that is to be passed on.
pub fn serve(cx: &mut ShardContext, from: NodeId, message: Message) -> Option<ReplicaWrite> {
    match message {
        Message::Read { request_id, .. } if is_known_match(cx, &from, &message) => {
            cx.outbox.send(from, Message::ReadMatch { request_id });
        }
        Message::Read {
            request_id,
            key,
            hint_for,
            placement_version,
            known,
        } => {
            let call = ReplicaCall::new(cx, &from, hint_for, placement_version);
            let partition = cx.view.partition_of(&key);
            let standing = call.standing(cx, partition, key.bucket());
            let reply = match (call.read(cx, &key, standing), standing, known) {
                (Ok(object), Standing::Asked, Some(known)) if object.clock_hash() == known => {
                    if call.role == ReplicaRole::Home {
                        let place = object_key(partition, &key);
                        cx.store.disk_mut().remember_clock(&place, known);
                    }
                    Message::ReadMatch { request_id }
                }
                (outcome, ..) => Message::ReadReply {
                    request_id,
                    outcome,
                    standing,
                },
            };
            cx.outbox.send(from, reply);
        }
        Message::Write {
            request_id,
            key,
            object,
            replaced,
            ack,
            hint_for,
            placement_version,
            is_new,
            passes_on,
            is_from_hint,
            offer: None,
        } => {
            if is_from_hint {
                cx.hint_inflow.on_hint(cx.now.monotonic);
                cx.vitals.on_hint(cx.now.monotonic);
            }
            let copy = passes_on.then(|| object.clone());
            let call = ReplicaCall::new(cx, &from, hint_for, placement_version);
            let outcome = call.check_writable(cx, &key, is_new).and_then(|()| {
                cx.write(&call.role, &key, object, &replaced)
                    .map_err(storage_failure)
            });
            let copy = copy.filter(|_| outcome.is_ok());
            cx.outbox.acknowledge(
                from,
                Message::WriteReply {
                    request_id,
                    outcome,
                },
                ack,
            );
            return copy.map(|object| ReplicaWrite {
                key,
                object,
                replaced,
                ack,
                is_new,
            });
        }
        Message::List {
            request_id,
            key_range,
            hint_for,
            placement_version,
        } => {
            let call = ReplicaCall::new(cx, &from, hint_for, placement_version);
            let standing = call.standing(cx, key_range.partition, &key_range.bucket);
            let (outcome, standing) = call.list_checked(cx, &key_range, standing);
            cx.outbox.send(
                from,
                Message::ListReply {
                    request_id,
                    outcome,
                    standing,
                },
            );
        }
        Message::Scan { request_id, query } => {
            let message = Message::ScanReply {
                request_id,
                outcome: scan(cx, &from, request_id, &query).map(Box::new),
            };
            reply(cx, from, message);
        }
        _ => {}
    }
    None
}

/// Whether this node would take a write for its own copy of a key.
pub fn takes_write(
    cx: &ShardContext,
    from: &NodeId,
    key: &Key,
    placement_version: u64,
    is_new: bool,
) -> bool {
    let call = ReplicaCall::new(cx, from, None, placement_version);
    call.check_writable(cx, key, is_new).is_ok()
}

/// Fails unless this node has a vote on a key.
///
/// After the loss of a disk it has none until it has caught up with every other owner. Until then, it may lack a write that only one
/// of them has, and that was chosen with its earlier vote.
pub fn check_voter(
    cx: &ShardContext,
    from: &NodeId,
    key: &Key,
    placement_version: u64,
) -> Result<(), ReplicaFailure> {
    let call = ReplicaCall::new(cx, from, None, placement_version);
    call.check_readable(cx, key.bucket())?;
    let standing = call.standing(cx, cx.view.partition_of(key), key.bucket());
    let has_vote = matches!(standing, Standing::Asked | Standing::Behind)
        && !cx
            .view
            .placement()
            .open_refills()
            .contains_key(cx.view.me());
    has_vote.then_some(()).ok_or(ReplicaFailure::NotKept)
}

/// What a voter has of a key.
pub fn read_as_voter(cx: &mut ShardContext, key: &Key) -> Result<Object, ReplicaFailure> {
    let standing = if cx.is_behind(cx.view.partition_of(key)) {
        Standing::Behind
    } else {
        Standing::Asked
    };
    ReplicaCall::new(cx, cx.view.me(), None, 0).read(cx, key, standing)
}

pub fn reply(cx: &mut ShardContext, to: NodeId, message: Message) {
    let is_own_shard = message.request_id().life == cx.store.incarnation().0;
    cx.outbox.send_to_shards(to, message, is_own_shard);
}

/// Whether this shard has all of a bucket's keys in a partition, and the coordinator may count it as a primary.
pub fn is_whole_owner(
    cx: &ShardContext,
    from: &NodeId,
    partition: PartitionId,
    bucket: &BucketName,
    placement_version: u64,
) -> bool {
    partition.0 < cx.view.placement().partitions().count()
        && cx.view.holds(partition)
        && cx.view.keeps(partition, bucket)
        && matches!(
            ReplicaCall::new(cx, from, None, placement_version).standing(cx, partition, bucket),
            Standing::Asked | Standing::Behind
        )
}

/// Tries the reads of `serve`.
pub fn probe(cx: &ShardContext, from: &NodeId, message: &Message) {
    let role = |hint_for: &Option<NodeId>| ReplicaCall::new(cx, from, hint_for.clone(), 0).role;
    match message {
        _ if is_shed(cx, from) || is_known_match(cx, from, message) => {}
        Message::Read { key, hint_for, .. } => {
            let partition = cx.view.partition_of(key);
            cx.store.probe_record(partition, key);
            if hint_for.is_some() || cx.is_behind(partition) {
                cx.store.probe_hints(partition, key);
            }
        }
        Message::Vote { key, request, .. } => {
            let partition = cx.view.partition_of(key);
            let receipts = request.ids().iter().map(|id| key.receipt(*id));
            for key in receipts.chain([key.clone()]) {
                cx.store.probe_record(partition, &key);
                if cx.is_behind(partition) {
                    cx.store.probe_hints(partition, &key);
                }
            }
        }
        Message::Write {
            key,
            object,
            replaced,
            hint_for,
            ..
        } => {
            cx.store.probe_write(
                &role(hint_for),
                cx.view.partition_of(key),
                key,
                object,
                !replaced.is_empty(),
            );
        }
        Message::List {
            key_range,
            hint_for,
            ..
        } => cx.store.probe_listing(
            key_range,
            hint_for.is_some() || cx.is_behind(key_range.partition),
        ),
        Message::Scan { request_id, query } => drop(scan(cx, from, *request_id, query)),
        _ => {}
    }
}

/// Whether this is a read that names the clock of this node's own record, as far as that is known without the record.
fn is_known_match(cx: &ShardContext, from: &NodeId, message: &Message) -> bool {
    let Message::Read {
        key,
        hint_for: None,
        placement_version,
        known: Some(known),
        ..
    } = message
    else {
        return false;
    };
    let call = ReplicaCall::new(cx, from, None, *placement_version);
    let partition = cx.view.partition_of(key);
    let place = object_key(partition, key);
    cx.store.disk().has_clock(&place, *known)
        && call.standing(cx, partition, key.bucket()) == Standing::Asked
        && call.check_readable(cx, key.bucket()).is_ok()
        && cx.store.check_intact(partition, key).is_ok()
}

pub fn is_shed(cx: &ShardContext, from: &NodeId) -> bool {
    from != cx.view.me() && cx.in_flight.is_backlogged()
}

/// Reads those partitions of a query that this shard has not given away.
fn scan(
    cx: &ShardContext,
    from: &NodeId,
    request_id: RequestId,
    query: &ScanQuery,
) -> Result<ScanAnswer, ReplicaFailure> {
    let limit = query.limit();
    let mut answers = Vec::new();
    let mut parts = Vec::new();
    for mut part in query.parts.iter().cloned() {
        let partition = part.partition;
        if partition.0 >= cx.view.placement().partitions().count() || !cx.view.holds(partition) {
            return Err(ReplicaFailure::NotKept);
        }
        part.hint_for.take_if(|home| home == cx.view.me());
        let call = ReplicaCall::new(cx, from, part.hint_for.clone(), query.placement_version);
        call.check_readable(cx, &query.bucket)?;
        let standing = call.standing(cx, partition, &query.bucket);
        // What a stale fallback has of some keys says nothing of the others.
        let is_read =
            may_list(&cx.view, partition, &query.bucket, standing) && !call.is_stale_fallback();
        answers.push(PartAnswer {
            partition,
            standing,
            is_read,
        });
        if standing == Standing::Behind {
            part.hint_for.get_or_insert_with(|| cx.view.me().clone()); // Its hints are read too.
        }
        parts.extend(is_read.then_some(part));
    }
    let standings = Vec::from_iter(answers.iter().map(|answer| answer.standing as u8));
    let purpose = (
        request_id,
        xxh3_64_with_seed(&standings, cx.view.placement().precedence()),
    );
    let read = SpanRead::new(
        purpose,
        &query.bucket,
        &parts,
        cx.store.hint_index(),
        query.span.clone(),
        limit,
    );
    let mut found = cx.store.disk().read_span(&read).map_err(storage_failure)?;
    for (partition, key) in found.damaged.drain(..) {
        if let Ok(key) = Key::new(query.bucket.clone(), key) {
            cx.store.damage().report_key(partition, key);
        }
        match answers.iter_mut().find(|part| part.partition == partition) {
            Some(part) if part.standing.is_as_asked() => part.standing = Standing::Unfilled,
            Some(part) => part.is_read = false,
            None => {}
        }
    }
    Ok(ScanAnswer {
        parts: answers,
        found,
    })
}

/// An owner that has released a partition drops nothing of it until the partition has switched.
fn may_list(
    view: &ShardView,
    partition: PartitionId,
    bucket: &BucketName,
    standing: Standing,
) -> bool {
    standing.is_as_asked()
        || (standing == Standing::GaveAway
            && !view.placement().is_switched(partition)
            && is_filled(view, partition, view.buckets().get(bucket)))
}

/// A node that does not know the bucket may have lost its disk, and not have found out yet.
fn is_filled(view: &ShardView, partition: PartitionId, bucket: Option<&Properties>) -> bool {
    bucket.is_some_and(|bucket| {
        view.placement()
            .holding(partition, bucket.replicas(), view.me())
            == Holding::Whole
    })
}

/// The circumstances of one request.
struct ReplicaCall {
    from: NodeId,
    role: ReplicaRole,
    /// The coordinator's placement compared with this node's.
    their_view: std::cmp::Ordering,
    /// The shard has too much to do. It never refuses its own requests, which belong to work that has started.
    is_shed: bool,
}

impl ReplicaCall {
    fn new(
        cx: &ShardContext,
        from: &NodeId,
        hint_for: Option<NodeId>,
        placement_version: u64,
    ) -> Self {
        let home = hint_for.filter(|home| home != cx.view.me());
        Self {
            from: from.clone(),
            role: home.map_or(ReplicaRole::Home, ReplicaRole::Hint),
            their_view: placement_version.cmp(&cx.view.placement().precedence()),
            is_shed: is_shed(cx, from),
        }
    }

    /// This node's replica of a key; as a fallback, all that the node has of it.
    fn read(
        &self,
        cx: &mut ShardContext,
        key: &Key,
        standing: Standing,
    ) -> Result<Object, ReplicaFailure> {
        self.check_readable(cx, key.bucket())?;
        // Its value would count at once, although it may be stale.
        if standing == Standing::Unfilled && cx.health().lacks_room() {
            return Err(ReplicaFailure::Full);
        }
        let partition = cx.view.partition_of(key);
        let object = match self.role {
            // It may have been a fallback before it became an owner.
            ReplicaRole::Home if standing == Standing::Behind => {
                cx.store.known(partition, key).map_err(storage_failure)?
            }
            ReplicaRole::Hint(_) => cx.store.known(partition, key).map_err(storage_failure)?,
            ReplicaRole::Home => {
                cx.store
                    .record(partition, key)
                    .map_err(storage_failure)?
                    .object
            }
        };
        if self.role == ReplicaRole::Home {
            cx.store
                .check_intact(partition, key)
                .map_err(storage_failure)?;
        }
        if object.is_empty() && (!standing.is_as_asked() || self.is_stale_fallback()) {
            return Err(ReplicaFailure::NotKept);
        }
        Ok(object)
    }

    /// A replica that meets a damaged record does not count as whole for this range.
    fn list_checked(
        &self,
        cx: &mut ShardContext,
        range: &KeyRange,
        standing: Standing,
    ) -> (Result<Listed, ReplicaFailure>, Standing) {
        let sightings = cx.store.damage().sightings();
        let listed = self.list(cx, range, standing);
        if cx.store.damage().sightings() == sightings {
            (listed, standing)
        } else if standing.is_as_asked() {
            (listed, Standing::Unfilled)
        } else {
            (Err(ReplicaFailure::NotKept), standing)
        }
    }

    fn list(
        &self,
        cx: &mut ShardContext,
        range: &KeyRange,
        standing: Standing,
    ) -> Result<Listed, ReplicaFailure> {
        self.check_readable(cx, &range.bucket)?;
        let is_complete = may_list(&cx.view, range.partition, &range.bucket, standing);
        let listed = match self.role {
            _ if !is_complete => return Err(ReplicaFailure::NotKept),
            ReplicaRole::Home if standing == Standing::Behind => {
                cx.store.list_known(range, cx.now.wall_ms)
            }
            ReplicaRole::Hint(_) => cx.store.list_known(range, cx.now.wall_ms),
            ReplicaRole::Home => cx.store.list(range, cx.now.wall_ms),
        };
        let listed = listed.map_err(storage_failure)?;
        if listed.keys.is_empty() && self.is_stale_fallback() {
            return Err(ReplicaFailure::NotKept);
        }
        Ok(listed)
    }

    fn check_writable(
        &self,
        cx: &ShardContext,
        key: &Key,
        is_new: bool,
    ) -> Result<(), ReplicaFailure> {
        if self.is_shed {
            return Err(ReplicaFailure::Overloaded);
        }
        if !cx.store.room().takes(!is_new) {
            return Err(ReplicaFailure::Full);
        }
        let is_kept = match self.role {
            ReplicaRole::Home => {
                let (partition, bucket) = (cx.view.partition_of(key), key.bucket());
                self.is_owner(&cx.view, partition, bucket)
                    && !self.is_former_owner(&cx.view, partition, bucket)
            }
            ReplicaRole::Hint(_) => {
                !cx.view.has_left() && (cx.view.takes_part() || self.their_view.is_gt())
            }
        };
        is_kept.then_some(()).ok_or(ReplicaFailure::NotKept)
    }

    fn check_readable(&self, cx: &ShardContext, bucket: &BucketName) -> Result<(), ReplicaFailure> {
        if self.is_shed {
            return Err(ReplicaFailure::Overloaded);
        }
        if cx.store.removed().contains(bucket) {
            return Err(ReplicaFailure::NotKept);
        }
        Ok(())
    }

    /// How the coordinator may count this node's answer about a bucket in a partition.
    fn standing(&self, cx: &ShardContext, partition: PartitionId, bucket: &BucketName) -> Standing {
        let (view, placement) = (&cx.view, cx.view.placement());
        let properties = view.buckets().get(bucket);
        let is_home = self.role == ReplicaRole::Home;
        if !cx.store.removed().contains(bucket)
            && (!is_home || self.is_owner(view, partition, bucket))
        {
            // A later change may have been committed by a node that did not know that this one had given the partition away.
            let has_no_copy = || {
                self.their_view.is_gt()
                    && !view.keeps(partition, bucket)
                    && properties.is_some_and(|known| !has_never_kept(view, partition, known))
            };
            return match is_home && (self.is_former_owner(view, partition, bucket) || has_no_copy())
            {
                true => Standing::Outsider,
                false if !is_filled(view, partition, properties) => Standing::Unfilled,
                false if cx.is_behind(partition) => Standing::Behind,
                false => Standing::Asked,
            };
        }
        if self.their_view.is_ne() {
            Standing::Outsider
        } else if properties.is_some_and(|known| has_never_kept(view, partition, known)) {
            Standing::Asked
        } else if placement.has_released(view.me(), partition) || placement.is_switched(partition) {
            Standing::GaveAway
        } else {
            Standing::Outsider
        }
    }

    /// Whether this node keeps the keys, or the coordinator knows of a change that this node has not heard of yet. A node that
    /// has left takes nobody's word: if the coordinator is wrong, nothing would hand the write over (law 1).
    fn is_owner(&self, view: &ShardView, partition: PartitionId, bucket: &BucketName) -> bool {
        (self.their_view.is_gt() && !view.has_left())
            || (view.keeps(partition, bucket) && !self.may_miss_handover(view, partition, bucket))
    }

    /// Whether this node has handed the keys over and keeps them again only because N grew, while the coordinator may have heard of
    /// neither. It would take this node for a primary that has missed no write.
    fn may_miss_handover(
        &self,
        view: &ShardView,
        partition: PartitionId,
        bucket: &BucketName,
    ) -> bool {
        let placement = view.placement();
        if self.from == *view.me() || (placement.is_agreed() && placement.is_switched(partition)) {
            return false;
        }
        let properties = view.buckets().get(bucket);
        properties
            .and_then(Properties::open_transition)
            .is_some_and(|open| {
                open.report_of(&self.from).is_none()
                    && placement.was_primary(partition, open.settled(), view.me())
                    && !placement.keeps(partition, open.settled(), view.me())
            })
    }

    /// Whether an earlier view may take this node for a primary, while it has given the partition away since and is only getting
    /// it back. It has missed writes, and current readers do not ask it, so it must count for no quorum.
    fn is_former_owner(
        &self,
        view: &ShardView,
        partition: PartitionId,
        bucket: &BucketName,
    ) -> bool {
        let is_pending = |known: &Properties| {
            let list = view.preference_list(partition, known.replicas());
            list.pending.contains(view.me())
        };
        self.their_view.is_lt() && view.buckets().get(bucket).is_some_and(is_pending)
    }

    /// Whether this node is asked as a fallback for owners that have been replaced. The new ones may have the key.
    fn is_stale_fallback(&self) -> bool {
        self.role != ReplicaRole::Home && self.their_view.is_lt()
    }
}

/// Whether this node would keep a bucket's keys under a larger N, and has never dropped any of them. A coordinator that asks it
/// has heard of the larger N, and an empty answer is true.
fn has_never_kept(view: &ShardView, partition: PartitionId, properties: &Properties) -> bool {
    let placement = view.placement();
    !properties.has_given_up_replicas()
        && placement.is_switched(partition)
        && placement.is_holder(partition, view.me())
        && !placement.was_primary(partition, properties.replicas(), view.me())
}

pub fn storage_failure(error: impl std::fmt::Display) -> ReplicaFailure {
    ReplicaFailure::Storage(error.to_string())
}
