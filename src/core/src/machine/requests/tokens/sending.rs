//! The steps of a put with a token: checks that the token can be used, offers the write, and stores it once a peer has.
//!
//! Invariant: the coordinator backs its own attempt before it offers it, and never stores it first.

use crate::bucket::Ack;
use crate::causality::object::Object;
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::receipts::RecentReceipts;
use crate::coordinator::put::step::{ClientWrite, PutStep};
use crate::coordinator::put::tokens::ballot::Ballot;
use crate::coordinator::put::tokens::offer::{Offer, TokenClaim};
use crate::coordinator::put::tokens::progress::{Basis, Holdup};
use crate::coordinator::request::{PutError, PutRequest};
use crate::coordinator::token::TokenUse;
use crate::limits::tokens::{OFFER_PROBE_MS, ORDERED_TRIES_MAX};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::message::Message;
use crate::machine::requests::put_plan::PutPlan;
use crate::machine::requests::put_store::{obstacle, refusal_step, replicate};
use crate::machine::requests::relay::Relays;
use crate::machine::requests::tokens::undecided::{OfferSubject, OpenOffer, OpenOffers};
use crate::names::{NodeId, RequestId};
use crate::replica::disk::waiter::{DiskWaiter, ReadClass};
use crate::replica::layout::ReplicaRole;
use crate::replica::record::Record;
use crate::replica::storage::StorageError;
use crate::replica::store::{Coordinated, PendingWrite};

/// Whether a write has to wait for news of its peers before its token can be used, or be given up.
pub fn doubts_deciders(cx: &mut ShardContext, request: &PutRequest) -> Result<bool, PutError> {
    let Some(used) = request.terms.token else {
        return Ok(false);
    };
    if cx.backings.of(request).is_some() {
        return Ok(false); // Another attempt is found, not offered again.
    }
    let plan = PutPlan::new(cx, request)?;
    if plan.is_guarded() {
        return Ok(false); // Its voters decide.
    }
    let needed = plan.needed();
    let Some(deciders) = plan.deciders().filter(|_| needed.answers > 1) else {
        let why = "it needs three primaries, and a w of 2 or more";
        return Err(PutError::token_unusable(why));
    };
    if deciders.contains(cx.view.me()) {
        check_backable(cx, request, used)?;
    }
    if plan.other_deciders().next().is_some() {
        let mut others = plan.other_deciders();
        return Ok(cx.view.settings().sign_of_life_ms > 0
            && others.all(|it| cx.peers.state(it).is_doubted()));
    }
    // A node that is cut off must not have its client give the token up: the others can still use it.
    plan.check_reachable(needed)?;
    let is_quiet = |node: &NodeId| !cx.peers.is_lively(&cx.view, node, cx.now.monotonic);
    if plan.check_without(needed, is_quiet).is_ok() {
        let why = "too few of the key's first three primaries can store the write";
        return Err(PutError::token_unusable(why));
    }
    let reachable = plan.nodes().filter(|it| cx.peers.state(it).can_receive());
    for node in Vec::from_iter(reachable.take(2 * usize::from(needed.answers)).cloned()) {
        cx.probe(&node);
    }
    Ok(true)
}

fn check_backable(cx: &ShardContext, request: &PutRequest, used: TokenUse) -> Result<(), PutError> {
    let id = used.token.id(&request.key);
    let why = if !cx.is_named(&used.token.deciders) {
        "it was not made for this key, or was made before this node started"
    } else if !cx.backings.is_in_time(id, cx.now.wall_ms) {
        "it is too old, or ahead of this node's clock"
    } else {
        return Ok(());
    };
    Err(PutError::token_unusable(why))
}

/// Makes the put's object, and offers it.
pub fn offer(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    write: PendingWrite,
    record: Option<Record>,
    offers: &mut OpenOffers,
) -> Result<PutStep, StorageError> {
    if let Some(error) = obstacle(cx, put)? {
        return Ok(PutStep::Fail(error));
    }
    let request = put.request();
    let key = request.key.clone();
    let partition = cx.view.partition_of(&key);
    let record = match record {
        Some(record) => record,
        None => {
            let mut record = cx.store.record(partition, &key)?;
            offers.add_undecided(&key, &mut record);
            record
        }
    };
    let (Some(used), Ok(plan)) = (request.terms.token, PutPlan::new(cx, request)) else {
        return Ok(PutStep::StartOver);
    };
    let is_ordered = put.tokens.is_ordered
        && (request.is_exclusive() || (!plan.is_local() && used.tries < ORDERED_TRIES_MAX));
    let is_outdated = match &put.tokens.basis {
        Basis::Exactly(seen) => is_ordered && !seen.has_seen(&record.object),
        Basis::Undermined => true,
        Basis::Stored | Basis::Offered => false,
    };
    let others = plan.other_deciders();
    let others = Vec::from_iter(others.filter(|it| put.replication.includes(it)).cloned());
    let mut claims = put.claims();
    let is_free = |claim: &TokenClaim| {
        cx.backings.get(claim.id).is_none() && cx.backings.is_in_time(claim.id, cx.now.wall_ms)
    };
    if is_outdated
        || others.is_empty()
        || *put.replication.role() != ReplicaRole::Home
        || !cx.is_named(&used.token.deciders)
        || !claims.iter().all(is_free)
    {
        return Ok(PutStep::StartOver);
    }
    if let Err(error) = put.check_judged(&record.object, &write) {
        return Ok(PutStep::Fail(error));
    }
    let requests = write.requests.clone();
    let written = match cx.store.begin_offer(partition, &key, record, write) {
        Ok(written) => written,
        Err(error) => return refusal_step(put, error),
    };
    for claim in &mut claims {
        claim.dot = Some(written.dot);
    }
    cx.in_flight.hold(id, written.object.size_bytes());
    put.tokens.holdup = Some(Holdup::Offered(cx.now.monotonic.after(OFFER_PROBE_MS)));
    let last = offers.last(&key);
    let terms = Offer {
        deciders: used.token.deciders,
        claims,
        after: last.map(|(attempt, last)| (last.terms.claims[0].id, attempt)),
        is_ordered,
        reports_early: false,
        round: 0,
    };
    let offer = OpenOffer {
        key,
        terms,
        ballot: Ballot::new(others),
        subject: OfferSubject::Write(written, requests),
        orphan_of: None,
    };
    open(cx, id, offer, Some(put), offers);
    if !put.tokens.may_build_on_offers {
        offers.close_line(&put.request().key);
    }
    Ok(PutStep::Wait)
}

/// Offers to spend the token of a refused write. Returns the write and its error if that is needless or cannot be done.
pub fn offer_refusal(
    cx: &mut ShardContext,
    write: ClientWrite,
    error: PutError,
    offers: &mut OpenOffers,
) -> Option<(ClientWrite, PutError)> {
    let request = &write.request;
    let used = request.terms.token.filter(|it| !it.is_sole);
    let Some(used) = used.filter(|_| error.is_verdict()) else {
        return Some((write, error));
    };
    if let Some(backing) = cx.backings.of(request) {
        if backing.is_shown_by(&Object::default()) {
            return Some((write, PutError::Final(Box::new(error))));
        }
        return Some((write, error));
    }
    let others = PutPlan::new(cx, request).map(|it| Vec::from_iter(it.other_deciders().cloned()));
    let others = others.unwrap_or_default();
    if others.is_empty() || check_backable(cx, request, used).is_err() {
        return Some((write, error));
    }
    let id = cx.in_flight.open(InFlightKind::Put, write.deadline);
    cx.in_flight.hold(id, request.version.size_bytes());
    // A decider's refusal may bring a copy of the key.
    cx.store
        .disk()
        .is_loaded(&DiskWaiter::Put(id), ReadClass::Key, || {
            cx.probe_put(&request.key, &ReplicaRole::Home)
        });
    let offer = OpenOffer {
        key: request.key.clone(),
        terms: Offer {
            deciders: used.token.deciders,
            claims: Vec::from_iter(TokenClaim::of(request)),
            after: None,
            is_ordered: false,
            reports_early: false,
            round: 0,
        },
        ballot: Ballot::new(others),
        subject: OfferSubject::Refusal(Box::new((write, error))),
        orphan_of: None,
    };
    open(cx, id, offer, None, offers);
    None
}

fn open(
    cx: &mut ShardContext,
    id: RequestId,
    mut offer: OpenOffer,
    put: Option<&PutCoordinator>,
    offers: &mut OpenOffers,
) {
    for claim in &offer.terms.claims {
        cx.backings.back_own(id, claim.clone());
    }
    send_offer(cx, id, &mut offer, put);
    offers.insert(id, offer);
}

/// Sends an offer to the deciders that should have it by now. The first of them reports early, so that this node's sync overlaps theirs.
pub fn send_offer(
    cx: &mut ShardContext,
    request_id: RequestId,
    offer: &mut OpenOffer,
    put: Option<&PutCoordinator>,
) {
    let (recipients, round) = offer
        .ballot
        .take_unasked(|node| cx.peers.state(node).is_doubted());
    let partition = cx.view.partition_of(&offer.key);
    for (index, to) in recipients.into_iter().enumerate() {
        let (object, replaced) = match &offer.subject {
            OfferSubject::Write(written, _) => (written.object.clone(), written.replaced.clone()),
            OfferSubject::Refusal(_) => Default::default(),
        };
        let message = Message::Write {
            request_id,
            key: offer.key.clone(),
            object,
            replaced,
            ack: put.map_or(Ack::Buffered, |put| put.replication.ack_of(&to)),
            hint_for: None,
            placement_version: cx.view.placement().precedence_in([partition]),
            is_new: put.is_some_and(PutCoordinator::is_new_value),
            passes_on: false,
            is_from_hint: false,
            offer: Some(Box::new(Offer {
                reports_early: index == 0,
                round,
                ..offer.terms.clone()
            })),
        };
        cx.outbox.send(to, message);
    }
}

/// Stores a write that a peer has accepted, and replicates it to those that lack it.
pub fn commit(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    offer: OpenOffer,
    recent: &mut RecentReceipts,
    relays: &mut Relays,
) -> PutStep {
    put.tokens.holdup = None;
    put.tokens.is_token_stale = offer.ballot.is_token_stale;
    let Some(written) = store_accepted(cx, put.request(), offer.subject, recent) else {
        return PutStep::Fail(PutError::Unheard {
            reason: "another primary has stored the write, and this one cannot".to_owned(),
        });
    };
    put.keep_answers(recent, written.dot);
    put.replication
        .on_offered(offer.ballot.awaited().cloned().collect());
    replicate(cx, id, put, written, relays);
    PutStep::Wait
}

/// Stores this node's copy of a write that a peer has accepted. None if it cannot.
pub fn store_accepted(
    cx: &mut ShardContext,
    request: &PutRequest,
    subject: OfferSubject,
    recent: &mut RecentReceipts,
) -> Option<Coordinated> {
    let OfferSubject::Write(written, requests) = subject else {
        unreachable!("a put offers its write");
    };
    let is_owner = PutPlan::new(cx, request).is_ok_and(|plan| plan.is_primary());
    let partition = cx.view.partition_of(&request.key);
    let is_stored = is_owner
        && cx
            .store
            .commit_offer(partition, &request.key, &written)
            .is_ok();
    cx.store.end_offer(written.dot.actor, !is_stored);
    is_stored.then(|| {
        recent.remember(&requests, written.dot);
        written
    })
}
