//! Restores one backup record, or a batch of one partition, to all its owners.
//!
//! Not in the paper. A replica write of the whole object to all N primaries (4.5), which merge it like any other (law 5), and to
//! the pending owners. Uses no fallbacks: a record reported as restored is on the disks of its owners.
//!
//! Invariant: the restore is acknowledged only when all recipients have the record, and no dot is made.

use crate::limits::IN_FLIGHT_MAX;
use crate::names::{BucketName, ClientId, Key, NodeId};
use crate::replica::backup_record::BackupRecord;
use crate::ring::placement::PreferenceList;
use std::collections::BTreeSet;

/// Why a record was not restored. Some of its owners may have it; restoring it again is safe.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    #[error("there is no bucket {0}; create it, or restore the backup that has it")]
    NoSuchBucket(BucketName),
    #[error(
        "{0} was not restored: only one of its bucket and the backup's was created with `--edits`; restore into a cluster without this bucket, and move the data with `rejoin export` and `rejoin import`"
    )]
    OtherKindOfBucket(Key),
    #[error(
        "the node coordinates {IN_FLIGHT_MAX} requests already; retry after a pause, or at another node"
    )]
    Overloaded,
    #[error(
        "{key} was not taken by {node}: {why}; restore again once all owners of the key can be reached"
    )]
    Refused { key: Key, node: NodeId, why: String },
    /// Nothing was sent to any node.
    #[error(
        "{key} was not restored: {node} keeps it and cannot be reached; restore again once all owners of the key can be reached"
    )]
    Unreachable { key: Key, node: NodeId },
    #[error(
        "whether {key} was restored is unknown: the node is going down; restore it again at another node"
    )]
    Stopping { key: Key },
    #[error(
        "{key} is not confirmed by {missing:?} in time; restore again once all owners of the key can be reached"
    )]
    Silent { key: Key, missing: Vec<NodeId> },
}

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreStep {
    Wait,
    Answer,
    Fail(RestoreError),
}

/// The restore of one record or batch. Errors name the first key of a batch.
#[derive(Debug)]
pub struct Restore {
    pub client: ClientId,
    key: Key,
    missing: BTreeSet<NodeId>,
}

impl Restore {
    /// Starts the restore and returns the recipients of the record.
    pub fn start(
        client: ClientId,
        key: Key,
        preference_list: &PreferenceList,
    ) -> (Self, Vec<NodeId>) {
        let owners = preference_list
            .primaries
            .iter()
            .chain(&preference_list.pending);
        let missing: BTreeSet<NodeId> = owners.cloned().collect();
        let asked = missing.iter().cloned().collect();
        let restore = Self {
            client,
            key,
            missing,
        };
        (restore, asked)
    }

    pub fn on_ack(&mut self, from: &NodeId) -> RestoreStep {
        self.missing.remove(from);
        match self.missing.is_empty() {
            true => RestoreStep::Answer,
            false => RestoreStep::Wait,
        }
    }

    pub fn on_failure(&self, from: &NodeId, why: String) -> RestoreStep {
        if !self.missing.contains(from) {
            return RestoreStep::Wait; // It has confirmed already, or was not asked.
        }
        RestoreStep::Fail(RestoreError::Refused {
            key: self.key.clone(),
            node: from.clone(),
            why,
        })
    }

    pub fn on_deadline(&self) -> RestoreStep {
        RestoreStep::Fail(RestoreError::Silent {
            key: self.key.clone(),
            missing: self.missing.iter().cloned().collect(),
        })
    }

    /// The nodes that have not acknowledged yet.
    pub fn missing(&self) -> impl Iterator<Item = &NodeId> {
        self.missing.iter()
    }
}

/// Whether a batch stores a record just as a replica write does. Only a write is sure to keep the latest merge that it brings, and
/// clears an expired value from the receiver's hints.
pub fn fits_in_batch(record: &BackupRecord) -> bool {
    record.replaced.is_empty()
        && record
            .object
            .versions()
            .all(|(_, version)| !version.is_released())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn restore() -> (Restore, Vec<NodeId>) {
        let bucket = BucketName::new("carts").expect("a good name");
        let key = Key::new(bucket, Bytes::from_static(b"k")).expect("a good key");
        let slots = PreferenceList {
            primaries: vec![node("b"), node("a")],
            pending: vec![node("c")],
            heirs: Default::default(),
            fallbacks: vec![node("d")],
        };
        Restore::start(ClientId(1), key, &slots)
    }

    #[test]
    fn a_record_is_restored_once_every_owner_present_and_coming_has_confirmed() {
        let (mut restore, asked) = restore();
        assert_eq!(asked, [node("a"), node("b"), node("c")]);
        assert_eq!(restore.on_ack(&node("a")), RestoreStep::Wait);
        assert_eq!(restore.on_ack(&node("a")), RestoreStep::Wait);
        assert_eq!(
            restore.on_ack(&node("d")),
            RestoreStep::Wait,
            "it was not asked"
        );
        assert_eq!(restore.on_ack(&node("c")), RestoreStep::Wait);
        assert_eq!(restore.on_ack(&node("b")), RestoreStep::Answer);
    }

    #[test]
    fn one_owner_that_does_not_take_it_fails_the_record_by_name() {
        let (restore, _) = restore();
        let failed = restore.on_failure(&node("b"), "its disk is full".to_owned());
        let RestoreStep::Fail(error) = failed else {
            panic!("{failed:?}");
        };
        assert!(error.to_string().contains("was not taken by b"), "{error}");
        let RestoreStep::Fail(RestoreError::Silent { missing, .. }) = restore.on_deadline() else {
            panic!("a deadline fails it");
        };
        assert_eq!(missing, [node("a"), node("b"), node("c")]);
    }
}
