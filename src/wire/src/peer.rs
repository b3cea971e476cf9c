//! Messages between nodes, in protobuf.
//!
//! Objects, versions and contexts travel in the core's canonical bytes.

use crate::fingerprints::{RepairDecodeError, encode_fingerprints};
use crate::key_value::{
    RequestDecodeError, decode_condition, decode_request_id, decode_save_part, decode_token,
    encode_condition,
};
use crate::objects::{decode_object, decode_replaced, decode_version};
use crate::proto::peer as proto;
use crate::scan_query::{self, decode_standing, encode_standing};
use crate::{feed_query, keys, put_error, repair, resolved, warning};
use bytes::Bytes;
use proto::envelope::Body;
use rejoin_core::bucket::Ack;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::causality::context::{Context, ContextError};
use rejoin_core::causality::dot::{Actor, Dot, Incarnation};
use rejoin_core::causality::object::{ClockHash, Object};
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::codec::{DecodeError, Reader, Writer};
use rejoin_core::coordinator::put::tokens::offer::{Offer, OfferRefusal};
use rejoin_core::coordinator::put::votes::exchange::{VoteAnswer, VoteRequest};
use rejoin_core::coordinator::replica_slot::Standing;
use rejoin_core::coordinator::request::{
    PutError, PutReply, PutRequest, Ttl, TtlError, WriteKind, WriteOptions, WriteTerms, ZoneTerms,
};
use rejoin_core::health::Health;
use rejoin_core::limits::edits::{SAVE_BASE_BYTES_MAX, SAVE_DEFAULTS_BYTES_MAX};
use rejoin_core::limits::versions::RETAINED_MERGES_READ_MAX;
use rejoin_core::limits::{N_MAX, ZONE_BYTES_MAX};
use rejoin_core::machine::message::{Message, ReplicaFailure};
use rejoin_core::names::{BucketName, Key, NameError, NodeId, RequestId};
use rejoin_core::owned_bytes::OwnedBytes;
use rejoin_core::replica::change_journal::topic::FeedTopic;
use rejoin_core::replica::key_range::Listed;
use rejoin_core::replica::record::MergeLogEntry;

/// Why a peer's message was not believed. It is dropped; the request runs into its deadline.
#[derive(Debug, thiserror::Error)]
pub enum PeerDecodeError {
    #[error("a message lacks its {0}")]
    Missing(&'static str),
    #[error("a message has too many {0}")]
    TooMany(&'static str),
    #[error("a name in a message was refused: {0}")]
    Name(#[from] NameError),
    #[error("an object in a message {0}")]
    Bytes(#[from] DecodeError),
    #[error("a put in a message was refused: {0}")]
    Ttl(#[from] TtlError),
    #[error("a write in a message was refused: {0}")]
    Terms(#[from] RequestDecodeError),
    #[error("a listing in a message was refused: {0}")]
    KeyRange(#[from] keys::KeyRangeDecodeError),
    #[error("a comparison {0}")]
    Repair(#[from] RepairDecodeError),
    #[error("a context in a message was refused: {0}")]
    Context(#[from] ContextError),
}

type Decoded<T> = Result<T, PeerDecodeError>;

/// One message as it travels.
pub fn encode(message: &Message) -> proto::Envelope {
    let request_id = message.request_id();
    proto::Envelope {
        request_id: Some(proto::RequestId {
            life: request_id.life,
            count: request_id.count,
        }),
        body: Some(encode_body(message)),
    }
}

/// The message that a peer meant.
pub fn decode(envelope: proto::Envelope) -> Decoded<Message> {
    let request_id = envelope
        .request_id
        .ok_or(PeerDecodeError::Missing("request id"))?;
    let request_id = RequestId {
        life: request_id.life,
        count: request_id.count,
    };
    match envelope.body.ok_or(PeerDecodeError::Missing("body"))? {
        Body::Read(read) => Ok(Message::Read {
            request_id,
            key: Key::new(BucketName::stored(&read.bucket)?, read.key)?,
            hint_for: decode_home(&read.hint_for)?,
            placement_version: read.placement_version,
            known: decode_known(&read.known),
        }),
        Body::ReadMatch(_) => Ok(Message::ReadMatch { request_id }),
        Body::ReadReply(reply) => Ok(Message::ReadReply {
            request_id,
            outcome: match reply.failure {
                Some(failure) => Err(decode_failure(failure)),
                None => Ok(decode_object(reply.object)?),
            },
            standing: decode_standing(reply.standing, reply.is_unfilled, reply.is_behind),
        }),
        Body::Write(write) => decode_write(request_id, write),
        Body::WriteReply(reply) => Ok(Message::WriteReply {
            request_id,
            outcome: reply.failure.map(decode_failure).map_or(Ok(()), Err),
        }),
        Body::OfferReply(reply) => Ok(Message::OfferReply {
            request_id,
            refusal: decode_refusal(reply)?,
        }),
        Body::Vote(vote) => Ok(Message::Vote {
            request_id,
            key: decode_key(vote.key)?,
            placement_version: vote.placement_version,
            request: Box::new(VoteRequest::decode(OwnedBytes::from(vote.request).into())?),
        }),
        Body::VoteReply(reply) => Ok(Message::VoteReply {
            request_id,
            outcome: match reply.failure {
                Some(failure) => Err(decode_failure(failure)),
                None => Ok(Box::new(VoteAnswer::decode(
                    OwnedBytes::from(reply.answer).into(),
                )?)),
            },
        }),
        Body::Forward(forward) => decode_forward(request_id, forward),
        Body::ForwardReply(reply) => decode_forward_reply(request_id, reply),
        Body::List(list) => Ok(Message::List {
            request_id,
            hint_for: decode_home(&list.hint_for)?,
            placement_version: list.placement_version,
            key_range: keys::decode_key_range(list)?,
        }),
        Body::ListReply(reply) => decode_list_reply(request_id, reply),
        Body::Scan(scan) => Ok(Message::Scan {
            request_id,
            query: Box::new(scan_query::decode_query(scan)?),
        }),
        Body::ScanReply(mut reply) => Ok(Message::ScanReply {
            request_id,
            outcome: match reply.failure.take() {
                Some(failure) => Err(decode_failure(failure)),
                None => Ok(Box::new(scan_query::decode_answer(reply)?)),
            },
        }),
        Body::Feed(query) => Ok(Message::Feed {
            request_id,
            query: Box::new(feed_query::decode_query(query)?),
        }),
        Body::FeedReply(reply) => Ok(Message::FeedReply {
            request_id,
            outcome: match reply.failure {
                Some(failure) => Err(decode_failure(failure)),
                None => Ok(feed_query::decode_answers(reply.parts)?),
            },
        }),
        Body::FeedChanged(bucket) => Ok(Message::FeedChanged {
            request_id,
            topic: BucketName::stored(&bucket)?.into(),
        }),
        Body::CollectionChanged(changed) => Ok(Message::FeedChanged {
            request_id,
            topic: FeedTopic {
                bucket: BucketName::stored(&changed.bucket)?,
                collection: Some(changed.collection),
            },
        }),
        Body::Repair(repair) => Ok(repair::decode_ask(request_id, repair)?),
        Body::Repaired(repaired) => Ok(repair::decode_answer(request_id, repaired)?),
        Body::Ping(_) => Ok(Message::Ping { request_id }),
        Body::Pong(pong) => Ok(Message::Pong {
            request_id,
            health: Health::from_bits(pong.health),
        }),
    }
}

fn encode_body(message: &Message) -> Body {
    match message {
        Message::Read {
            key,
            hint_for,
            placement_version,
            known,
            ..
        } => Body::Read(proto::Read {
            bucket: key.bucket().as_str().to_owned(),
            key: key.bytes().clone(),
            hint_for: encode_home(hint_for),
            placement_version: *placement_version,
            known: encode_fingerprints(known.iter().map(|known| &known.0)),
        }),
        Message::ReadMatch { .. } => Body::ReadMatch(proto::ReadMatch {}),
        Message::ReadReply {
            outcome, standing, ..
        } => Body::ReadReply(proto::ReadReply {
            object: outcome.as_ref().map(Object::encode).unwrap_or_default(),
            failure: outcome.as_ref().err().map(encode_failure),
            standing: encode_standing(*standing),
            is_unfilled: *standing == Standing::Unfilled,
            is_behind: *standing == Standing::Behind,
        }),
        Message::Write {
            key,
            object,
            replaced,
            ack,
            hint_for,
            placement_version,
            is_new,
            passes_on,
            is_from_hint,
            offer,
            ..
        } => Body::Write(proto::Write {
            key: Some(encode_key(key)),
            object: object.encode(),
            replaced: replaced.iter().map(MergeLogEntry::encode).collect(),
            durable: *ack == Ack::Durable,
            hint_for: encode_home(hint_for),
            placement_version: *placement_version,
            is_new: *is_new,
            passes_on: *passes_on,
            is_from_hint: *is_from_hint,
            offer: offer.as_deref().map(Offer::encode).unwrap_or_default(),
        }),
        Message::OfferReply { refusal, .. } => {
            Body::OfferReply(refusal.as_deref().map(encode_refusal).unwrap_or_default())
        }
        Message::Vote {
            key,
            placement_version,
            request,
            ..
        } => Body::Vote(proto::Vote {
            key: Some(encode_key(key)),
            placement_version: *placement_version,
            request: request.encode(),
        }),
        Message::VoteReply { outcome, .. } => Body::VoteReply(proto::VoteReply {
            answer: outcome
                .as_deref()
                .map(VoteAnswer::encode)
                .unwrap_or_default(),
            failure: outcome.as_ref().err().map(encode_failure),
        }),
        Message::WriteReply { outcome, .. } => Body::WriteReply(proto::WriteReply {
            failure: outcome.as_ref().err().map(encode_failure),
        }),
        Message::Forward {
            request,
            timeout_ms,
            is_fallback,
            ..
        } => Body::Forward(proto::Forward {
            is_fallback: *is_fallback,
            ..encode_forward(request, *timeout_ms)
        }),
        Message::List {
            key_range,
            hint_for,
            placement_version,
            ..
        } => Body::List(proto::List {
            hint_for: encode_home(hint_for),
            placement_version: *placement_version,
            ..keys::encode_key_range(key_range)
        }),
        Message::ListReply {
            outcome, standing, ..
        } => Body::ListReply(proto::ListReply {
            standing: encode_standing(*standing),
            is_unfilled: *standing == Standing::Unfilled,
            is_behind: *standing == Standing::Behind,
            ..encode_list_reply(outcome)
        }),
        Message::Scan { query, .. } => Body::Scan(scan_query::encode_query(query)),
        Message::ScanReply { outcome, .. } => Body::ScanReply(match outcome {
            Ok(answer) => scan_query::encode_answer(answer),
            Err(failure) => proto::ScanReply {
                failure: Some(encode_failure(failure)),
                ..proto::ScanReply::default()
            },
        }),
        Message::Feed { query, .. } => Body::Feed(feed_query::encode_query(query)),
        Message::FeedReply { outcome, .. } => Body::FeedReply(proto::FeedReply {
            parts: outcome
                .as_deref()
                .map(feed_query::encode_answers)
                .unwrap_or_default(),
            failure: outcome.as_ref().err().map(encode_failure),
        }),
        Message::FeedChanged { topic, .. } => {
            let bucket = topic.bucket.as_str().to_owned();
            match topic.collection.clone() {
                None => Body::FeedChanged(bucket),
                Some(collection) => {
                    Body::CollectionChanged(proto::CollectionChanged { bucket, collection })
                }
            }
        }
        Message::Repair {
            partition, n, ask, ..
        } => Body::Repair(repair::encode_ask(*partition, *n, ask)),
        Message::Repaired {
            answer, holding, ..
        } => Body::Repaired(repair::encode_answer(answer, *holding)),
        Message::ForwardReply { outcome, .. } => Body::ForwardReply(proto::ForwardReply {
            outcome: Some(match outcome {
                Ok(reply) => proto::forward_reply::Outcome::Stored(encode_stored(reply)),
                Err(error) => proto::forward_reply::Outcome::Error(put_error::encode(error)),
            }),
        }),
        Message::Ping { .. } => Body::Ping(proto::Ping {}),
        Message::Pong { health, .. } => Body::Pong(proto::Pong {
            health: health.bits(),
        }),
    }
}

/// Anything but a hash matches nothing, so the object is sent.
fn decode_known(known: &[u8]) -> Option<ClockHash> {
    Some(ClockHash(u128::from_be_bytes(known.try_into().ok()?)))
}

fn encode_list_reply(outcome: &Result<Listed, ReplicaFailure>) -> proto::ListReply {
    match outcome {
        Ok(listed) => keys::encode_listed(listed),
        Err(failure) => proto::ListReply {
            failure: Some(encode_failure(failure)),
            ..proto::ListReply::default()
        },
    }
}

fn decode_list_reply(request_id: RequestId, mut reply: proto::ListReply) -> Decoded<Message> {
    let standing = decode_standing(reply.standing, reply.is_unfilled, reply.is_behind);
    let outcome = match reply.failure.take() {
        Some(failure) => Err(decode_failure(failure)),
        None => Ok(keys::decode_listed(reply)?),
    };
    Ok(Message::ListReply {
        request_id,
        outcome,
        standing,
    })
}

fn encode_key(key: &Key) -> proto::Key {
    proto::Key {
        bucket: key.bucket().as_str().to_owned(),
        key: key.bytes().clone(),
    }
}

fn decode_key(key: Option<proto::Key>) -> Decoded<Key> {
    let key = key.ok_or(PeerDecodeError::Missing("key"))?;
    Ok(Key::new(BucketName::stored(&key.bucket)?, key.key)?)
}

fn encode_home(home: &Option<NodeId>) -> String {
    home.as_ref().map_or("", NodeId::as_str).to_owned()
}

fn decode_home(name: &str) -> Decoded<Option<NodeId>> {
    let home = (!name.is_empty()).then(|| NodeId::new(name));
    Ok(home.transpose()?)
}

fn encode_failure(failure: &ReplicaFailure) -> proto::Failure {
    proto::Failure {
        unreachable: *failure == ReplicaFailure::Unreachable,
        not_kept: *failure == ReplicaFailure::NotKept,
        overloaded: *failure == ReplicaFailure::Overloaded,
        full: *failure == ReplicaFailure::Full,
        message: match failure {
            ReplicaFailure::Storage(message) => message.clone(),
            failure => failure.to_string(), // For a node that does not know the reason.
        },
    }
}

fn decode_failure(failure: proto::Failure) -> ReplicaFailure {
    match failure {
        failure if failure.unreachable => ReplicaFailure::Unreachable,
        failure if failure.not_kept => ReplicaFailure::NotKept,
        failure if failure.overloaded => ReplicaFailure::Overloaded,
        failure if failure.full => ReplicaFailure::Full,
        failure => ReplicaFailure::Storage(failure.message),
    }
}

fn decode_write(request_id: RequestId, write: proto::Write) -> Decoded<Message> {
    if write.replaced.len() > RETAINED_MERGES_READ_MAX {
        return Err(PeerDecodeError::TooMany("merges"));
    }
    let replaced = write.replaced.into_iter().map(decode_replaced);
    let replaced = replaced.collect::<Result<Vec<MergeLogEntry>, DecodeError>>()?;
    let offer = (!write.offer.is_empty()).then(|| Offer::decode(write.offer));
    Ok(Message::Write {
        request_id,
        key: decode_key(write.key)?,
        object: decode_object(write.object)?,
        replaced,
        ack: if write.durable {
            Ack::Durable
        } else {
            Ack::Buffered
        },
        hint_for: decode_home(&write.hint_for)?,
        placement_version: write.placement_version,
        is_new: write.is_new,
        passes_on: write.passes_on,
        is_from_hint: write.is_from_hint,
        offer: offer.transpose()?.map(Box::new),
    })
}

fn encode_refusal(refusal: &OfferRefusal) -> proto::OfferReply {
    proto::OfferReply {
        refusal: refusal.encode(),
        object: refusal.object.encode(),
    }
}

fn decode_refusal(reply: proto::OfferReply) -> Decoded<Option<Box<OfferRefusal>>> {
    if reply.refusal.is_empty() {
        return Ok(None);
    }
    let refusal = OfferRefusal::decode(reply.refusal, decode_object(reply.object)?)?;
    Ok(Some(Box::new(refusal)))
}

fn encode_version(version: &Version) -> Bytes {
    let mut writer = Writer::with_capacity(version.size_bytes());
    version.encode(&mut writer);
    writer.finish()
}

fn encode_forward(request: &PutRequest, timeout_ms: u64) -> proto::Forward {
    // Without `..`, so that a new option cannot be lost on the way to the coordinator.
    let WriteOptions {
        w,
        pw,
        dw,
        ack,
        zones,
        require_first_primary,
    } = request.options;
    let token = request.terms.token;
    proto::Forward {
        key: Some(encode_key(&request.key)),
        version: encode_version(&request.version),
        context: request.context.encode(&request.key),
        w: w.map(u32::from),
        pw: pw.map(u32::from),
        dw: dw.map(u32::from),
        ack: match ack {
            None => 0,
            Some(Ack::Buffered) => 1,
            Some(Ack::Durable) => 2,
        },
        timeout_ms,
        ttl_ms: request.ttl.as_ms(),
        keep_expiry: request.ttl == Ttl::Kept,
        is_fallback: false,
        is_operation: request.terms.kind == WriteKind::Operation,
        condition: encode_condition(request.terms.condition).into(),
        request_id: request.terms.request_id.clone(),
        is_id_automatic: request.terms.is_id_automatic,
        repeats_since_ms: request.terms.repeats_since_ms,
        omits_view: request.terms.omits_view,
        caller: request.terms.caller.as_deref().map(str::to_owned),
        is_admin: request.terms.is_admin,
        is_forced: request.terms.is_forced,
        base: request.terms.base.clone(),
        defaults: request.terms.defaults.clone(),
        sender: request.terms.sender.as_deref().map(str::to_owned),
        write_token: token.map(|it| it.token.encode()).unwrap_or_default(),
        is_sole_attempt: token.is_some_and(|it| it.is_sole),
        require_first_primary,
        is_local: zones.quorum.map(|scope| scope == QuorumScope::Local),
        write_zones: zones.write_zones.map(u32::from),
    }
}

fn decode_forward(request_id: RequestId, forward: proto::Forward) -> Decoded<Message> {
    let key = decode_key(forward.key)?;
    let version = decode_version(forward.version)?;
    let options = WriteOptions {
        w: forward.w.and_then(|w| u8::try_from(w).ok()),
        pw: forward.pw.and_then(|pw| u8::try_from(pw).ok()),
        dw: forward.dw.and_then(|dw| u8::try_from(dw).ok()),
        ack: match forward.ack {
            1 => Some(Ack::Buffered),
            2 => Some(Ack::Durable),
            _ => None,
        },
        zones: ZoneTerms {
            quorum: forward.is_local.map(|is_local| {
                if is_local {
                    QuorumScope::Local
                } else {
                    QuorumScope::Global
                }
            }),
            write_zones: forward
                .write_zones
                .map(|zones| u8::try_from(zones).unwrap_or(u8::MAX)),
        },
        require_first_primary: forward.require_first_primary,
    };
    let request = PutRequest {
        context: Context::decode(forward.context, &key)?,
        key,
        version,
        ttl: Ttl::of(forward.ttl_ms)?.or_kept(forward.keep_expiry),
        terms: WriteTerms {
            omits_view: forward.omits_view,
            caller: forward.caller.map(Into::into),
            is_admin: forward.is_admin,
            is_forced: forward.is_forced,
            base: decode_save_part(forward.base, SAVE_BASE_BYTES_MAX)?,
            defaults: decode_save_part(forward.defaults, SAVE_DEFAULTS_BYTES_MAX)?,
            sender: forward.sender.map(Into::into),
            kind: if forward.is_operation {
                WriteKind::Operation
            } else {
                WriteKind::Version
            },
            condition: decode_condition(forward.condition)?,
            request_id: decode_request_id(&forward.request_id)?,
            is_id_automatic: forward.is_id_automatic,
            repeats_since_ms: forward.repeats_since_ms,
            token: decode_token(&forward.write_token, forward.is_sole_attempt)?,
            ..WriteTerms::default()
        },
        options,
    };
    Ok(Message::Forward {
        request_id,
        request: Box::new(request),
        timeout_ms: forward.timeout_ms,
        is_fallback: forward.is_fallback,
    })
}

fn encode_stored(reply: &PutReply) -> proto::Stored {
    proto::Stored {
        incarnation: reply.dot.actor.incarnation.0,
        epoch: reply.dot.actor.epoch,
        counter: reply.dot.counter,
        context: encode_clock(&reply.context),
        omits_own_write: reply.context.omits_own_write,
        siblings: reply.siblings as u64,
        resolved: Some(resolved::encode(&reply.resolved)),
        replicas_answered: reply.replicas_answered as u32,
        primaries_answered: reply.primaries_answered as u32,
        durable_answered: reply.durable_answered as u32,
        coordinator: reply.coordinator.as_str().to_owned(),
        merged: reply
            .merged
            .as_ref()
            .map(encode_version)
            .unwrap_or_default(),
        view: reply.view.as_ref().map(encode_view).unwrap_or_default(),
        view_value: reply
            .view
            .as_ref()
            .and_then(Version::bytes)
            .cloned()
            .unwrap_or_default(),
        changed: reply.changed,
        is_replayed: reply.is_replayed,
        is_token_stale: reply.is_token_stale,
        zones: reply.zones.clone(),
        warnings: reply.warnings.iter().map(warning::encode).collect(),
    }
}

/// Without its value, which may exceed the limit of a stored one.
fn encode_view(view: &Version) -> Bytes {
    encode_version(&Version {
        content: Content::Value(Bytes::new()),
        ..view.clone()
    })
}

fn decode_view(view: Bytes, value: Bytes) -> Decoded<Option<Version>> {
    if view.is_empty() {
        return Ok(None);
    }
    Ok(Some(Version {
        content: Content::Value(OwnedBytes::from(value).into()),
        ..decode_version(view)?
    }))
}

/// A context between nodes is its clock: the coordinator's name stands beside it. No entry has the count 0, so that marks one of a
/// writer's own saves, whose counter follows.
fn encode_clock(context: &Context) -> Bytes {
    let mut writer = Writer::default();
    for (actor, n) in context.clock() {
        actor.encode(&mut writer);
        writer.number(n);
    }
    for save in &context.own_saves {
        save.actor.encode(&mut writer);
        writer.number(0);
        writer.number(save.counter);
    }
    writer.finish()
}

fn decode_clock(bytes: Bytes) -> Decoded<Context> {
    let mut reader = Reader::new(bytes);
    let mut clock = Vec::new();
    let mut own_saves = Vec::new();
    while reader.remaining() > 0 {
        match (Actor::decode(&mut reader)?, reader.number()?) {
            (actor, 0) => own_saves.push(Dot {
                actor,
                counter: reader.number()?,
            }),
            entry => clock.push(entry),
        }
    }
    let mut context = Context::from_clock(clock.into_iter());
    context.own_saves.extend(own_saves);
    Ok(context)
}

fn decode_forward_reply(request_id: RequestId, reply: proto::ForwardReply) -> Decoded<Message> {
    use proto::forward_reply::Outcome;
    let outcome = match reply.outcome.ok_or(PeerDecodeError::Missing("outcome"))? {
        Outcome::Stored(stored) => Ok(Box::new(decode_stored(stored)?)),
        Outcome::Error(error) => {
            let kind = error.kind.ok_or(PeerDecodeError::Missing("error"))?;
            let cause = put_error::decode(kind, error.disk_full)?;
            Err(if error.is_token_spent {
                PutError::Final(Box::new(cause))
            } else {
                cause
            })
        }
    };
    Ok(Message::ForwardReply {
        request_id,
        outcome,
    })
}

fn decode_stored(stored: proto::Stored) -> Decoded<PutReply> {
    // A bucket that moves has replicas of both kinds.
    if stored.zones.len() > 2 * usize::from(N_MAX)
        || stored.zones.iter().any(|zone| zone.len() > ZONE_BYTES_MAX)
    {
        return Err(PeerDecodeError::TooMany("zones"));
    }
    let coordinator = NodeId::new(&stored.coordinator)?;
    let mut context = decode_clock(stored.context)?;
    context.fastest = Some(coordinator.clone());
    context.omits_own_write = stored.omits_own_write;
    Ok(PutReply {
        dot: Dot {
            actor: Actor {
                incarnation: Incarnation(stored.incarnation),
                epoch: stored.epoch,
            },
            counter: stored.counter,
        },
        context,
        siblings: stored.siblings as usize,
        merged: match stored.merged.is_empty() {
            true => None,
            false => Some(decode_version(stored.merged)?),
        },
        view: decode_view(stored.view, stored.view_value)?,
        changed: stored.changed,
        is_replayed: stored.is_replayed,
        is_token_stale: stored.is_token_stale,
        zones: stored.zones,
        resolved: resolved::decode(stored.resolved.unwrap_or_default())?,
        replicas_answered: stored.replicas_answered as usize,
        primaries_answered: stored.primaries_answered as usize,
        durable_answered: stored.durable_answered as usize,
        coordinator,
        warnings: warning::decode(stored.warnings),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_to_a_forwarded_save_keeps_the_writers_own_saves() {
        let actor = Actor {
            incarnation: Incarnation(7),
            epoch: 1,
        };
        let mut context = Context::from_clock([(actor, 2)].into_iter());
        context.own_saves = [4, 9].map(|counter| Dot { actor, counter }).into();
        assert_eq!(decode_clock(encode_clock(&context)).ok(), Some(context));
    }

    #[test]
    fn start_of_a_save_is_bounded() {
        let is_read =
            |bytes| decode_save_part(vec![b' '; bytes].into(), SAVE_BASE_BYTES_MAX).is_ok();
        assert!(is_read(SAVE_BASE_BYTES_MAX));
        assert!(!is_read(SAVE_BASE_BYTES_MAX + 1));
    }
}
