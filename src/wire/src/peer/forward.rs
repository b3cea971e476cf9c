//! A client's write that one node passes on to another, and the outcome that comes back.

use super::parts::{Decoded, PeerDecodeError, decode_key, encode_key};
use crate::key_value::{
    decode_condition, decode_request_id, decode_save_part, decode_token, encode_condition,
};
use crate::objects::decode_version;
use crate::proto::peer as proto;
use crate::{put_error, resolved, warning};
use bytes::Bytes;
use rejoin_core::bucket::Ack;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::{Actor, Dot, Incarnation};
use rejoin_core::causality::shown_documents::ShownDocuments;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::codec::{Reader, Writer};
use rejoin_core::coordinator::request::{
    PutError, PutReply, PutRequest, Ttl, WriteKind, WriteOptions, WriteTerms, ZoneTerms,
};
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_core::limits::edits::{SAVE_BASE_BYTES_MAX, SAVE_DEFAULTS_BYTES_MAX};
use rejoin_core::limits::{N_MAX, ZONE_BYTES_MAX};
use rejoin_core::machine::message::Message;
use rejoin_core::names::{NodeId, RequestId};
use rejoin_core::owned_bytes::OwnedBytes;

fn encode_version(version: &Version) -> Bytes {
    let mut writer = Writer::with_capacity(version.size_bytes());
    version.encode(&mut writer);
    writer.finish()
}

pub(super) fn encode_forward(request: &PutRequest, timeout_ms: u64) -> proto::Forward {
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
    let long_document = (request.version.bytes()).filter(|value| value.len() > VALUE_BYTES_MAX);
    proto::Forward {
        key: Some(encode_key(&request.key)),
        version: match long_document {
            Some(_) => encode_labels(&request.version),
            None => encode_version(&request.version),
        },
        long_document: long_document.cloned().unwrap_or_default(),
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

pub(super) fn decode_forward(request_id: RequestId, forward: proto::Forward) -> Decoded<Message> {
    let key = decode_key(forward.key)?;
    let mut version = decode_version(forward.version)?;
    if !forward.long_document.is_empty() {
        let document = decode_save_part(forward.long_document, SAVE_BASE_BYTES_MAX)?;
        version.content = Content::Value(document);
    }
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

pub(super) fn encode_stored(reply: &PutReply) -> proto::Stored {
    proto::Stored {
        incarnation: reply.dot.actor.incarnation.0,
        epoch: reply.dot.actor.epoch,
        counter: reply.dot.counter,
        context: encode_clock(&reply.context),
        documents: reply.context.documents.after_name("").unwrap_or_default(),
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
        view: reply.view.as_ref().map(encode_labels).unwrap_or_default(),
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
fn encode_labels(view: &Version) -> Bytes {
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

pub(super) fn decode_forward_reply(
    request_id: RequestId,
    reply: proto::ForwardReply,
) -> Decoded<Message> {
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
    context.documents = ShownDocuments::split_name(&stored.documents).1;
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
