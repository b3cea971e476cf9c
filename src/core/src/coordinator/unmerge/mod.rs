//! Undoes a bad resolver's merges in one key: the current policy is applied to their inputs (`docs/design.md#undoing-merges`).
//!
//! Here are the request and its outcomes. `plan` finds the inputs, `doubt` the reasons not to trust them, and `put::decide::unmerge`
//! makes the write.
//!
//! Invariant: an unmerge stores what the current policy would have stored, or nothing.

pub mod doubt;
pub mod plan;

use super::request::PutError;
use crate::bucket::activation::Blame;
use crate::names::Key;
use doubt::Doubt;

/// Why a bucket that merges edits refuses it.
pub const NO_UNMERGE_OF_EDITS: &str = "a bucket that merges edits has no `unmerge`: each get applies the current rule to the concurrent values, so `rejoin plugin rollback` is the undo, unless a validator sees whole writes; then each save has stored what the rule chose, and `rejoin explain` shows the values that it dropped";

/// A key in which bad merges are to be undone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnmergeRequest {
    pub key: Key,
    pub blame: Blame,
    pub effort: Effort,
}

/// How far an unmerge goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    /// Says what would be done.
    Look,
    /// Puts back only what is retained here down to the last input: another replica may have more.
    Whole,
    /// Restores the retained inputs, and keeps bad versions whose inputs are missing.
    Best,
}

/// The result for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unmerged {
    /// No version comes from a bad merge, or the current policy gives the same value.
    Unchanged,
    /// Nothing is known to be wrong, but this node's merge log lacks a recent merge that another primary may have.
    Unlogged,
    /// The wrong versions are replaced. Some inputs may be bad merges themselves, whose inputs are not retained.
    Rewritten { is_whole: bool },
    /// `Look`: that is what would be done.
    WouldRewrite { is_whole: bool },
    /// A version comes from a bad merge whose inputs are not all retained, or later merges may have displaced one.
    NotRetained,
    /// The merges cannot be repeated exactly, so the key is left as it is.
    Inexact(Doubt),
    /// This node does not keep the key.
    Elsewhere,
    /// Clients come first; ask again after this many milliseconds.
    Later { ms: u64 },
}

/// Why bad merges of a key were not undone; the key is unchanged, except after `PutError::Unknown`.
pub type UnmergeError = PutError;
