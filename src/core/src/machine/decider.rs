//! The shard as a decider: stores the writes that other coordinators offer, or refuses them (`docs/design-tokens.md`).
//!
//! Invariant: it backs every offer that it may have stored, and answers a duplicate as it answered the first copy.

use super::context::ShardContext;
use super::message::{Message, ReplicaFailure};
use super::replica;
use crate::bucket::Ack;
use crate::causality::object::Object;
use crate::coordinator::put::tokens::offer::{Offer, OfferRefusal, RefusalCause};
use crate::names::{Key, NodeId, RequestId};
use crate::replica::layout::ReplicaRole;
use crate::replica::store::WriteError;

/// Answers a `Write` that has an offer. `has_own_offer`: this node has an ordered one open for the key.
pub fn serve(cx: &mut ShardContext, from: NodeId, message: Message, has_own_offer: bool) {
    let Message::Write {
        request_id,
        key,
        object,
        replaced,
        ack,
        placement_version,
        is_new,
        offer: Some(offer),
        ..
    } = message
    else {
        return;
    };
    let is_duplicate = offer
        .claims
        .iter()
        .any(|claim| cx.backings.backs(claim.id, request_id));
    if !is_duplicate
        && let Err(refusal) = judge(cx, request_id, (&key, &object), &offer, has_own_offer)
    {
        return refuse(cx, from, (request_id, offer.round), refusal);
    }
    // The error says whether the object may be stored.
    let stored = if offer.dot().is_none() {
        Ok(())
    } else if replica::takes_write(cx, &from, &key, placement_version, is_new) {
        cx.write(&ReplicaRole::Home, &key, object, &replaced)
            .map_err(|error| matches!(error, WriteError::Storage(it) if it.is_in_doubt()))
    } else {
        Err(false)
    };
    if stored == Err(false) && !is_duplicate {
        return refuse(
            cx,
            from,
            (request_id, offer.round),
            RefusalCause::Unfit.into(),
        );
    }
    if stored.is_ok() && offer.reports_early && ack == Ack::Durable {
        let accepted = Message::OfferReply {
            request_id,
            refusal: None,
        };
        cx.outbox.send(from.clone(), accepted);
    }
    for claim in offer.claims {
        cx.backings.accept(Some(request_id), claim);
    }
    let failure = |_| ReplicaFailure::Storage("an offer could not be stored".to_owned());
    let reply = Message::WriteReply {
        request_id,
        outcome: stored.map_err(failure),
    };
    cx.outbox.acknowledge(from, reply, ack);
}

fn judge(
    cx: &mut ShardContext,
    attempt: RequestId,
    (key, offered): (&Key, &Object),
    offer: &Offer,
    has_own_offer: bool,
) -> Result<(), OfferRefusal> {
    if !cx.is_named(&offer.deciders) {
        return Err(RefusalCause::NotNamed.into());
    }
    let ids = || offer.claims.iter().map(|claim| claim.id);
    if ids().any(|id| cx.backings.get(id).is_some()) {
        let object = own_copy(cx, key)?;
        let backed = ids().filter_map(|id| cx.backings.get(id));
        let spent = backed.filter(|it| it.is_shown_by(&object));
        return Err(OfferRefusal {
            spent: spent.map(|it| it.claim.clone()).collect(),
            object,
            ..RefusalCause::Contended.into()
        });
    }
    if !ids().all(|id| cx.backings.is_in_time(id, cx.now.wall_ms)) {
        // It may have accepted and forgotten this very offer, which its copy then shows.
        return Err(OfferRefusal {
            object: own_copy(cx, key)?,
            ..RefusalCause::OutOfTime.into()
        });
    }
    if cx.backings.has_refused(attempt, offer.round) || (offer.is_ordered && has_own_offer) {
        return Err(RefusalCause::Contended.into());
    }
    if offer
        .after
        .is_some_and(|(id, earlier)| !cx.backings.backs(id, earlier))
    {
        return Err(RefusalCause::Outdated.into());
    }
    if offer.is_ordered
        && let object = own_copy(cx, key)?
        && !offered.has_seen(&object)
    {
        return Err(OfferRefusal {
            object,
            ..RefusalCause::Outdated.into()
        });
    }
    Ok(())
}

fn own_copy(cx: &mut ShardContext, key: &Key) -> Result<Object, OfferRefusal> {
    let record = cx.store.record(cx.view.partition_of(key), key);
    Ok(record.map_err(|_| RefusalCause::Unfit)?.object)
}

fn refuse(
    cx: &mut ShardContext,
    to: NodeId,
    (request_id, round): (RequestId, u8),
    refusal: OfferRefusal,
) {
    cx.backings.on_refused(request_id, round);
    let refusal = Some(Box::new(OfferRefusal { round, ..refusal }));
    let reply = Message::OfferReply {
        request_id,
        refusal,
    };
    cx.outbox.send(to, reply);
}
