//! Messages between nodes, in protobuf.
//!
//! Objects, versions and contexts travel in the core's canonical bytes.

mod forward;
mod parts;

pub use parts::PeerDecodeError;

use crate::fingerprints::encode_fingerprints;
use crate::objects::{decode_object, decode_replaced};
use crate::proto::peer as proto;
use crate::scan_query::{self, decode_standing, encode_standing};
use crate::{feed_query, keys, put_error, repair};
use forward::{decode_forward, decode_forward_reply, encode_forward, encode_stored};
use parts::{Decoded, decode_key, encode_key};
use proto::envelope::Body;
use rejoin_core::bucket::Ack;
use rejoin_core::causality::object::{ClockHash, Object};
use rejoin_core::codec::DecodeError;
use rejoin_core::coordinator::put::tokens::offer::{Offer, OfferRefusal};
use rejoin_core::coordinator::put::votes::exchange::{VoteAnswer, VoteRequest};
use rejoin_core::coordinator::replica_slot::Standing;
use rejoin_core::health::Health;
use rejoin_core::limits::versions::RETAINED_MERGES_READ_MAX;
use rejoin_core::machine::message::{Message, ReplicaFailure};
use rejoin_core::names::{BucketName, Key, NodeId, RequestId};
use rejoin_core::owned_bytes::OwnedBytes;
use rejoin_core::replica::change_journal::topic::FeedTopic;
use rejoin_core::replica::key_range::Listed;
use rejoin_core::replica::record::MergeLogEntry;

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
