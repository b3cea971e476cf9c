//! The laws of a data type's operations.
//!
//! Names and explanations only; `trial` tries them. They compare views with each other, so they need no specification of the type.

use serde::{Deserialize, Serialize};

/// What is asked of `apply` and `view`, in addition to the laws of `resolve`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OperationLaw {
    /// No call fails, all states merge, and every delta and state has a view.
    Total,
    /// Merging a delta into its state gives the delta. Only for a type that claims it, because a node then skips that merge.
    WholeState,
    /// Operations give the same state in one instance as in a fresh instance each.
    Deterministic,
    /// A sequence of operations shows the same under one actor as under a new actor for each.
    Anonymous,
    /// Two concurrent operations, merged, show as in some order of them or of their parts. A type may disclaim it.
    Serial,
    /// An operation that does not ask for the latest state has the same effect without it.
    NeedsLatest,
    /// Replicas show the same in whichever order they merge, and an earlier state of their own changes nothing.
    Convergent,
    /// No query fails, and states that show the same give the same answers. Only for a type that has queries.
    Query,
    /// An operation that is applied again by the same writer shows as applied once. Only `exact` needs it.
    Replay,
}

impl OperationLaw {
    /// In the order in which they are tried.
    pub const ALL: [Self; 9] = [
        Self::Total,
        Self::WholeState,
        Self::Deterministic,
        Self::Anonymous,
        Self::Serial,
        Self::NeedsLatest,
        Self::Convergent,
        Self::Query,
        Self::Replay,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Total => "total",
            Self::Deterministic => "deterministic",
            Self::Anonymous => "anonymous",
            Self::Serial => "serial",
            Self::NeedsLatest => "needs-latest",
            Self::Convergent => "convergent",
            Self::WholeState => "whole-state",
            Self::Query => "query",
            Self::Replay => "replay",
        }
    }

    /// What went wrong.
    pub fn broken(self) -> &'static str {
        match self {
            Self::Total => "an operation, a merge or a view fails",
            Self::Deterministic => "the result depends on earlier calls in the same instance",
            Self::Anonymous => "the result depends on which actors applied the operations",
            Self::Serial => "two concurrent operations have a result that neither order has",
            Self::NeedsLatest => {
                "an operation does not ask for the latest state, but has another effect without it"
            }
            Self::Convergent => {
                "replicas that have merged the same operations show different values"
            }
            Self::WholeState => "a delta is not the whole new state",
            Self::Query => "a query fails, or its answer does not follow from the view",
            Self::Replay => "a retry does not count as the same operation",
        }
    }

    /// What its author can do about it.
    pub fn fix(self) -> &'static str {
        match self {
            Self::Total => {
                "refuse bad operations instead of trapping, and let `resolve` and `view` accept all that `apply` and `resolve` return"
            }
            Self::Deterministic => "keep nothing in global variables between calls",
            Self::Anonymous => {
                "build on the actor's earlier entry, and order operations by what the state holds, not by actor or counter"
            }
            Self::Serial => {
                "record each actor's operations separately, or add the extra `not-serial` to `describe` if this result is intended (a script exports `serial = false`)"
            }
            Self::NeedsLatest => "set `needs-latest` for this operation",
            Self::Convergent => {
                "let `resolve` forget nothing that an older state could bring back, however large or old the state is"
            }
            Self::WholeState => {
                "return the bytes that `resolve` makes of the state and the delta, or remove the extra `whole-state` from `describe`"
            }
            Self::Query => {
                "list typical queries, refuse bad ones instead of trapping, and ignore what `view` ignores, such as removed and repeated entries"
            }
            Self::Replay => {
                "record the writer of every operation in the state, and change nothing if it is already there; two operations must not be able to remove each other"
            }
        }
    }
}
