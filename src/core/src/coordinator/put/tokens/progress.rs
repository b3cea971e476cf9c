//! What a put knows of offers: those of its key that it waits for or builds on, and its own.
//!
//! Invariant: only a write whose outcome depends on no other may build on one that is not decided.

use crate::bucket::Properties;
use crate::causality::object::Object;
use crate::coordinator::put::needs::is_ordered;
use crate::coordinator::put::step::PutOrigin;
use crate::coordinator::request::PutRequest;
use crate::names::Millis;

#[derive(Debug, Clone)]
pub struct TokenProgress {
    pub holdup: Option<Holdup>,
    /// It takes turns with the key's other ordered writes.
    pub is_ordered: bool,
    pub may_build_on_offers: bool,
    pub basis: Basis,
    /// Its writes that repeat an attempt with the same token. Their clients do not know that they were sent twice.
    pub repeats: Vec<PutOrigin>,
    pub is_token_stale: bool,
}

/// Why a put takes no step of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holdup {
    /// It waits for other offers of its key to be decided, and goes on without them at this time.
    Parked(Millis),
    /// Its own offer is open. At this time it makes sure that the deciders still answer.
    Offered(Millis),
}

/// What the put has read of its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Basis {
    Stored,
    /// This object, beside which it must find nothing new when it is offered.
    Exactly(Object),
    /// It includes a write that was not decided.
    Offered,
    /// The undecided write that it included has been given up, so the put must start over.
    Undermined,
}

impl TokenProgress {
    pub fn new(request: &PutRequest, properties: &Properties) -> Self {
        let is_ordered = is_ordered(request, properties);
        Self {
            holdup: None,
            is_ordered,
            may_build_on_offers: request.terms.token.is_some()
                && !is_ordered
                && properties.validator.is_none(),
            basis: Basis::Stored,
            repeats: Vec::new(),
            is_token_stale: false,
        }
    }

    /// An undecided write is part of what it has read, and that write has been given up.
    pub fn undermine(&mut self) {
        if self.basis == Basis::Offered {
            self.basis = Basis::Undermined;
        }
    }
}
