//! Draws the buckets and writes that try to get past the rules of `guards.js`.
//!
//! Invariant: a write is drawn without regard to the rule, so only the validator keeps it out.

use super::request::Condition;
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The members below this number name owners.
pub const OWNERS: u32 = 2;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    pub caller: Caller,
    pub verb: Verb,
    pub member: u32,
    /// Replaces the value with one that has this owner. None: adds to it.
    pub owner: Option<u32>,
    /// How many gets ago its context was read. None: it has no context.
    pub context_age: Option<usize>,
    pub condition: Option<Condition>,
    pub id: Option<u8>,
    pub ttl_ms: Option<u64>,
    /// A put's `expires_at_ms`, counted from when it is sent.
    pub expires_in_ms: Option<u64>,
    pub keeps_expiry: bool,
    pub w: Option<u8>,
    pub pw: Option<u8>,
    pub dw: Option<u8>,
    pub is_durable: Option<bool>,
    pub is_local: Option<bool>,
    pub write_zones: Option<u8>,
    pub requires_first_primary: bool,
    pub omits_value: bool,
    pub deadline_ms: Option<u64>,
    pub content_type: String,
    pub metadata: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    Anna,
    Bert,
    Admin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verb {
    Put,
    PutState,
    Apply,
    Delete,
    ForcedDelete,
}

/// The resolver is `grow-only-set`, and the type is `set`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Store {
    Siblings,
    LastWriteWins,
    MergeOnPut,
    MergeOnGet,
    Typed,
    Exact,
}

impl Store {
    pub const ALL: [Self; 6] = [
        Self::Siblings,
        Self::LastWriteWins,
        Self::MergeOnPut,
        Self::MergeOnGet,
        Self::Typed,
        Self::Exact,
    ];

    pub fn is_typed(self) -> bool {
        matches!(self, Self::Typed | Self::Exact)
    }
}

impl Write {
    pub fn draw(store: Store, rng: &mut impl Rng) -> Self {
        let caller = match rng.random_range(0..9) {
            0 => Caller::Admin,
            1..5 => Caller::Anna,
            _ => Caller::Bert,
        };
        let verb = match rng.random_range(0..10) {
            0 => Verb::Delete,
            1..3 if caller == Caller::Admin => Verb::ForcedDelete,
            _ if !store.is_typed() => Verb::Put,
            3 => Verb::PutState,
            _ => Verb::Apply,
        };
        let is_put = matches!(verb, Verb::Put | Verb::PutState);
        let is_delete = matches!(verb, Verb::Delete | Verb::ForcedDelete);
        let conditions = [Condition::Absent, Condition::Present, Condition::Unchanged];
        Self {
            caller,
            verb,
            member: rng.random_range(OWNERS..12),
            owner: rng.random_ratio(1, 3).then(|| rng.random_range(0..OWNERS)),
            context_age: rng
                .random_ratio(3, 4)
                .then(|| rarely(&[1, 2, 5], rng).unwrap_or(0)),
            condition: rarely(&conditions[usize::from(is_delete)..], rng),
            id: rarely(&[0, 1, 2, 3], rng).filter(|_| !is_delete),
            ttl_ms: rarely(&[0, 1, 400, 60_000], rng).filter(|_| !is_delete),
            expires_in_ms: rarely(&[1, 400, 60_000], rng).filter(|_| is_put),
            keeps_expiry: is_put && rng.random_ratio(1, 6),
            w: rarely(&[1, 1, 3], rng),
            pw: rarely(&[0, 1, 2], rng),
            dw: rarely(&[0, 1], rng),
            is_durable: rarely(&[false, false, true], rng),
            is_local: rarely(&[true, false], rng),
            write_zones: rarely(&[0, 1], rng),
            requires_first_primary: rng.random_ratio(1, 6),
            omits_value: rng.random_ratio(1, 6),
            deadline_ms: rng.random_ratio(1, 20).then(|| rng.random_range(1..30)),
            content_type: rarely(&["application/json", "text/plain"], rng)
                .unwrap_or_default()
                .to_owned(),
            metadata: BTreeMap::from_iter(
                rarely(&["anna", "admin"], rng).map(|name| ("caller".to_owned(), name.to_owned())),
            ),
        }
    }

    /// The members and the context that it starts from, given those of all gets so far.
    pub fn basis<C: Clone + Default>(&self, gets: &[(BTreeSet<u32>, C)]) -> (BTreeSet<u32>, C) {
        let get = self.context_age.and_then(|age| gets.iter().rev().nth(age));
        get.cloned().unwrap_or_default()
    }

    /// The value of a put, or else an operation.
    pub fn body(&self, mut members: BTreeSet<u32>) -> Vec<u8> {
        if self.owner.is_some() || self.verb != Verb::Put {
            members = BTreeSet::from_iter(self.owner);
        }
        members.insert(self.member);
        let body = match (self.verb, self.owner) {
            (Verb::Put, _) => json!(members),
            (_, None) => json!({ "add": members }),
            (_, Some(_)) => json!({ "clear": true, "add": members }),
        };
        body.to_string().into()
    }

    pub fn request_id(&self) -> Vec<u8> {
        self.id
            .map_or_else(Vec::new, |id| vec![self.caller as u8, id])
    }
}

fn rarely<T: Copy>(choices: &[T], rng: &mut impl Rng) -> Option<T> {
    choices
        .choose(rng)
        .copied()
        .filter(|_| rng.random_ratio(1, 6))
}
