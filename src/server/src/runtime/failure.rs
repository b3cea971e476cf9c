//! Why a node must stop, and whether the failure is temporary.
//!
//! Stops nothing: the code that runs the node does.
//!
//! Invariant: a full disk is never reported in place of a permanent failure.

use rejoin_core::replica::storage::StorageError;
use tokio::sync::watch;

/// What ended the work of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeFailure {
    /// There was no disk space for a write. The node still serves reads, and can restart when space returns.
    Full(String),
    /// Anything else; nothing is tried again.
    Disk(String),
    /// A thread or task of the node ended unexpectedly.
    Ended(String),
    /// The disk went backwards, and its database is marked to be put aside. The node can restart at once.
    Stale(String),
}

impl NodeFailure {
    /// Classifies an error of the node's own engine.
    pub fn of(error: StorageError) -> Self {
        match error {
            // An engine is read-only for one reason: it ran out of space earlier.
            StorageError::Full(why) | StorageError::ReadOnly(why) => Self::Full(why),
            error => Self::Disk(error.to_string()),
        }
    }

    /// A readable reason, for the log and the peers.
    pub fn reason(&self) -> &str {
        let (Self::Full(why) | Self::Disk(why) | Self::Ended(why) | Self::Stale(why)) = self;
        why
    }

    /// Publishes the failure. A permanent failure is never replaced.
    pub fn tell(self, failing: &watch::Sender<Option<Self>>) {
        failing.send_if_modified(|told| match (&told, &self) {
            (Some(Self::Disk(_) | Self::Ended(_) | Self::Stale(_)), _)
            | (Some(Self::Full(_)), Self::Full(_)) => false,
            _ => {
                *told = Some(self);
                true
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_disk_is_told_over_a_full_one_and_not_the_other_way_round() {
        let full = || NodeFailure::of(StorageError::Full("no space".to_owned()));
        let failed = || NodeFailure::of(StorageError::Failed("broken".to_owned()));
        let (failing, told) = watch::channel(None);
        full().tell(&failing);
        assert!(matches!(*told.borrow(), Some(NodeFailure::Full(_))));
        failed().tell(&failing);
        full().tell(&failing);
        assert!(matches!(*told.borrow(), Some(NodeFailure::Disk(_))));
    }
}
