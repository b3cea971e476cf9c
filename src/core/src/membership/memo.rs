//! Lets many nodes in one process share what each would compute alike, so that a simulation of thousands fits its memory.
//!
//! Invariant: a key is a hash of all inputs of its computation, so a memo changes no result.

use crate::codec::DecodeError;
use crate::metadata::catalog::Catalog;
use crate::ring::placement::Placement;

/// Returns the result of `compute`, or of an earlier call with the same key.
pub trait MembershipMemo: std::fmt::Debug + Send + Sync {
    fn placement(&self, key: u64, compute: &dyn Fn() -> Placement) -> Placement;

    fn rows(&self, key: u64, compute: &dyn Fn() -> DecodedRows) -> DecodedRows;
}

/// Rows that were rebuilt from their short form.
pub type DecodedRows = Result<Catalog, DecodeError>;

/// For a node that has its process to itself.
#[derive(Debug)]
pub struct NoMemo;

impl MembershipMemo for NoMemo {
    fn placement(&self, _key: u64, compute: &dyn Fn() -> Placement) -> Placement {
        compute()
    }

    fn rows(&self, _key: u64, compute: &dyn Fn() -> DecodedRows) -> DecodedRows {
        compute()
    }
}
