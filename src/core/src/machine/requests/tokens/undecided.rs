//! The offers of a shard that are not decided yet (`docs/design-tokens.md`).
//!
//! A key's offers form a line. Each holds the writes of those before it, so that a hot key needs no round trip for each write.
//! Sends and stores nothing.
//!
//! Invariant: if an offer is accepted, so are all before it in its line. If it is lost, so are all after it.

use crate::causality::object::Object;
use crate::causality::trail::RequestTag;
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::step::ClientWrite;
use crate::coordinator::put::tokens::backings::Backings;
use crate::coordinator::put::tokens::ballot::Ballot;
use crate::coordinator::put::tokens::offer::Offer;
use crate::coordinator::request::{PutError, PutRequest};
use crate::names::{Key, NodeId, RequestId};
use crate::replica::record::Record;
use crate::replica::store::Coordinated;
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub struct OpenOffers {
    open: BTreeMap<RequestId, Box<OpenOffer>>,
    lines: BTreeMap<Key, OfferLine>,
}

#[derive(Debug)]
pub struct OpenOffer {
    pub key: Key,
    pub terms: Offer,
    pub ballot: Ballot,
    pub subject: OfferSubject,
    /// The request of a put that has ended at its deadline.
    pub orphan_of: Option<Box<PutRequest>>,
}

#[derive(Debug)]
pub enum OfferSubject {
    /// The object of the put with the offer's id, and the requests that get a receipt.
    Write(Coordinated, Vec<RequestTag>),
    /// A repeated write was refused. Its client is told so once no other attempt can be stored.
    Refusal(Box<(ClientWrite, PutError)>),
}

#[derive(Debug, Default)]
struct OfferLine {
    offers: VecDeque<RequestId>,
    /// No offer may be added until these have ended.
    is_closed: bool,
    /// They have taken so long that writes without a token go on beside them.
    is_stuck: bool,
    /// Writes wait for them in the key's queue.
    has_parked: bool,
    /// A guarded write has the key's next dot, and waits for its vote. Others wait too, to spare the key's clock a new actor.
    is_held: bool,
}

impl OfferLine {
    fn has_ended(&self) -> bool {
        self.offers.is_empty() && !self.is_held
    }
}

impl OpenOffers {
    pub fn get_mut(&mut self, id: RequestId) -> Option<&mut OpenOffer> {
        self.open.get_mut(&id).map(|it| &mut **it)
    }

    pub fn get(&self, id: RequestId) -> Option<&OpenOffer> {
        self.open.get(&id).map(|it| &**it)
    }

    /// Oldest first.
    pub fn awaiting(&self, peer: &NodeId) -> impl Iterator<Item = RequestId> {
        let open = self.open.iter();
        open.filter_map(|(id, offer)| offer.ballot.awaits(peer).then_some(*id))
    }

    /// The key and the object of each offer that has outlived its put.
    pub fn orphans(&self) -> impl Iterator<Item = (&Key, Option<&Object>)> {
        self.open.values().filter_map(|offer| match &offer.subject {
            OfferSubject::Write(offered, _) if offer.orphan_of.is_some() => {
                Some((&offer.key, Some(&offered.object)))
            }
            _ => None,
        })
    }

    pub fn has_ordered(&self, key: &Key) -> bool {
        self.last(key).is_some_and(|(_, it)| it.terms.is_ordered)
    }

    /// Whether a put has to wait before it reads or stores its key.
    pub fn holds_up(&self, put: &PutCoordinator, backings: &Backings) -> bool {
        let Some(line) = self.lines.get(&put.request().key) else {
            return false;
        };
        if put.tokens.may_build_on_offers {
            line.is_closed
                || line.is_held
                || line.has_parked
                || backings.of(put.request()).is_some()
        } else {
            !(line.is_stuck && may_overtake(put))
        }
    }

    pub fn on_parked(&mut self, key: &Key) {
        if let Some(line) = self.lines.get_mut(key) {
            line.has_parked = true;
        }
    }

    /// The offer that a new one would follow.
    pub fn last(&self, key: &Key) -> Option<(RequestId, &OpenOffer)> {
        let id = *self.lines.get(key)?.offers.back()?;
        Some((id, self.get(id)?))
    }

    /// Adds the key's undecided writes to its record. Returns whether there are any.
    pub fn add_undecided(&self, key: &Key, record: &mut Record) -> bool {
        let Some(OfferSubject::Write(last, _)) = self.last(key).map(|(_, it)| &it.subject) else {
            return false;
        };
        record.object.sync(last.object.clone());
        record.header = Some(last.dot.actor);
        true
    }

    pub fn insert(&mut self, id: RequestId, offer: OpenOffer) {
        if let OfferSubject::Write(..) = offer.subject {
            let line = self.lines.entry(offer.key.clone()).or_default();
            line.offers.push_back(id);
        }
        self.open.insert(id, Box::new(offer));
    }

    /// Has the key's writes wait for a proposal, until `release_line`.
    pub fn hold_line(&mut self, key: &Key) {
        self.lines.entry(key.clone()).or_default().is_held = true;
    }

    /// Call `release_parked` afterwards.
    pub fn release_line(&mut self, key: &Key) {
        if let Some(line) = self.lines.get_mut(key) {
            line.is_held = false;
        }
    }

    /// Lets no further offer build on those of this key.
    pub fn close_line(&mut self, key: &Key) {
        if let Some(line) = self.lines.get_mut(key) {
            line.is_closed = true;
        }
    }

    /// The first of the offers that the acceptance of this one decides, which may be itself.
    pub fn take_accepted(&mut self, id: RequestId) -> Option<(RequestId, Box<OpenOffer>)> {
        let offer = self.open.get(&id)?;
        let line = self.lines.get(&offer.key);
        let line = line.filter(|_| offer.terms.dot().is_some());
        let first = line.map_or(id, |line| line.offers[0]);
        if let Some(next) = line.and_then(|line| line.offers.get(1).copied()) {
            self.open.get_mut(&next)?.terms.after = None;
        }
        Some((first, self.take(first)?))
    }

    /// This offer, and those that build on it.
    pub fn take_lost(&mut self, id: RequestId) -> Vec<(RequestId, Box<OpenOffer>)> {
        let line = self.get(id).and_then(|offer| self.lines.get(&offer.key));
        let offers = line.iter().flat_map(|line| &line.offers);
        let later = offers.skip_while(|other| **other != id).skip(1);
        let ids = Vec::from_iter([id].into_iter().chain(later.copied()));
        let taken = ids.into_iter().map(|id| Some((id, self.take(id)?)));
        taken.flatten().collect()
    }

    pub fn take(&mut self, id: RequestId) -> Option<Box<OpenOffer>> {
        let offer = self.open.remove(&id)?;
        if let Some(line) = self.lines.get_mut(&offer.key) {
            line.offers.retain(|other| *other != id);
            if line.has_ended() && !line.has_parked {
                self.lines.remove(&offer.key);
            }
        }
        Some(offer)
    }

    /// Whether the puts that wait for a key go on: if its offers have ended, or `is_stuck`. Those that still have to wait park again.
    pub fn release_parked(&mut self, key: &Key, is_stuck: bool) -> bool {
        match self.lines.get_mut(key) {
            Some(line) if line.has_ended() => self.lines.remove(key).is_some(),
            Some(line) if is_stuck => {
                line.is_stuck = true;
                std::mem::take(&mut line.has_parked)
            }
            _ => false,
        }
    }
}

/// A write that needs no peer's consent must not wait for a silent one (invariant 2).
pub fn may_overtake(put: &PutCoordinator) -> bool {
    put.request().terms.token.is_none() && !put.request().is_exclusive()
}
