//! Why a node must not go on, and whether waiting helps.
//!
//! Ends nothing: who runs the node does.
//!
//! Invariant: a disk that is full is never told in place of anything that waiting does not help against.

use rejoin_core::replica::storage::StorageError;
use tokio::sync::watch;

/// What ended the work of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeFailure {
    /// There was no room for a write. The node reads on, and can start over once there is some.
    Full(String),
    /// Anything else; nothing is tried again.
    Disk(String),
    /// A thread or task of the node ended that nobody had asked to.
    Ended(String),
}

impl NodeFailure {
    /// What the node's own engine said.
    pub fn of(error: StorageError) -> Self {
        match error {
            // An engine is read-only for one reason: it had no room before.
            StorageError::Full(why) | StorageError::ReadOnly(why) => Self::Full(why),
            error => Self::Disk(error.to_string()),
        }
    }

    /// For people: the log, and the peers.
    pub fn reason(&self) -> &str {
        let (Self::Full(why) | Self::Disk(why) | Self::Ended(why)) = self;
        why
    }

    /// Makes it known. What waiting does not help against stays.
    pub fn tell(self, failing: &watch::Sender<Option<Self>>) {
        failing.send_if_modified(|told| match (&told, &self) {
            (Some(Self::Disk(_) | Self::Ended(_)), _) | (Some(Self::Full(_)), Self::Full(_)) => {
                false
            }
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
