//! What the law check passes to a data type or a wrapped library, and gets back; and the laws that a resolver claims.
//!
//! Invariant: nothing here needs Wasmtime, because `fuzz/decoders.rs` compiles the law check without it.

use bytes::Bytes;
use rejoin_core::reconcile::answer::GuestFailure;
use serde::{Deserialize, Serialize};

/// What `apply` made of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateDelta {
    pub delta: Bytes,
    pub needs_latest: bool,
}

/// The result of one function of a data type, with its cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeCall<R> {
    pub result: Result<R, GuestFailure>,
    /// Fuel of the call, also of one that failed.
    pub fuel: u64,
    /// Fuel of starting the instance.
    pub start_fuel: u64,
    pub memory_bytes: usize,
}

impl<R> TypeCall<R> {
    /// A call that was not made.
    pub(crate) fn failed(failure: GuestFailure) -> Self {
        Self {
            result: Err(failure),
            fuel: 0,
            start_fuel: 0,
            memory_bytes: 0,
        }
    }
}

/// The choices of one call of `edit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EditRequest {
    pub actor: u32,
    pub kind: EditKind,
    pub seed: u64,
}

/// The kind of an edit that a plugin's `editor` makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EditKind {
    Add,
    Remove,
    Replace,
}

/// Laws of a resolver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Laws {
    pub commutative: bool,
    pub associative: bool,
    pub idempotent: bool,
}

impl Laws {
    /// Those that hold, or are claimed.
    pub fn names(&self) -> Vec<String> {
        let named = [
            (self.commutative, "commutative"),
            (self.associative, "associative"),
            (self.idempotent, "idempotent"),
        ];
        let claimed = named.into_iter().filter(|(claimed, _)| *claimed);
        claimed.map(|(_, name)| name.to_owned()).collect()
    }
}
