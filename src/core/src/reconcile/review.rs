//! A write as it is shown to a validator that has asked for more than the new value (`docs/validators.md`).
//!
//! Data only.

use crate::causality::version::Version;
use bytes::Bytes;
use std::sync::Arc;

/// One write, beside one value that the key has had until now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReviewedWrite {
    pub action: WriteAction,
    /// Of a client's write; empty without authentication.
    pub caller: Option<Arc<str>>,
    pub operation: Option<Bytes>,
    /// In a typed bucket this is a view, and so is `next`.
    pub previous: Option<Version>,
    /// An empty value for a delete.
    pub next: Version,
    /// The values and the operation are those of a document type, and so not JSON.
    pub is_document: bool,
    /// Whether JSON is refused unless the validator can read it exactly. False only beside the previous release.
    pub checks_unseen: bool,
}

/// How a value comes to be judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteAction {
    Put,
    Delete,
    Apply,
    /// The result of a merge or an unmerge.
    Merge,
    /// Nothing is written: the law check, or a dry run.
    Check,
}

impl ReviewedWrite {
    /// A value that no client has sent.
    pub fn new(action: WriteAction, next: Version) -> Self {
        Self {
            action,
            caller: None,
            operation: None,
            previous: None,
            next,
            is_document: false,
            checks_unseen: true,
        }
    }

    pub fn size_bytes(&self) -> usize {
        let others = self
            .operation
            .iter()
            .chain(self.previous.as_ref().and_then(Version::bytes));
        self.next.size_bytes() + others.map(Bytes::len).sum::<usize>()
    }
}

impl WriteAction {
    pub const ALL: [Self; 5] = [
        Self::Put,
        Self::Delete,
        Self::Apply,
        Self::Merge,
        Self::Check,
    ];

    /// As plugins see it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Apply => "apply",
            Self::Merge => "merge",
            Self::Check => "check",
        }
    }
}
