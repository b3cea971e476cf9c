//! The entries of the index of removable records, and their stored form.

use super::layout::{candidate_at, candidate_key, candidate_prefix};
use crate::causality::object::Object;
use crate::limits::ACTORS_RETIRE_FROM;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

/// What can be removed of an object. It depends only on the object, so all nodes agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removable {
    /// All of it: only tombstones are left, and states that they have voided. The time of the last only orders the index.
    Deleted(u64),
    /// Actors without a version, when there are too many.
    IdleActors,
    /// All of it, once this time has passed.
    Expiring(u64),
}

/// An entry of the index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovalCandidate {
    pub partition: PartitionId,
    pub key: Key,
    pub removable: Removable,
}

/// Consecutive entries, with their stamps.
#[derive(Debug, Default)]
pub struct CandidatePage {
    pub entries: Vec<(RemovalCandidate, Bytes)>,
    /// Where to continue; none at the end.
    pub next: Option<Bytes>,
}

impl Removable {
    pub fn of(object: &Object) -> Option<Self> {
        if object.is_empty() {
            return None;
        }
        // First, because a key that is deleted and written in turn is never removed as a whole.
        if is_worn(object) && object.idle_actors().next().is_some() {
            return Some(Self::IdleActors);
        }
        if let Some(until_ms) = object.kept_until_ms() {
            return Some(Self::Expiring(until_ms));
        }
        if object.unended_values().next().is_none() {
            let times = object.versions().map(|(_, version)| version.written_at_ms);
            return Some(Self::Deleted(times.max().unwrap_or(0)));
        }
        object
            .values()
            .try_fold(0, |last, version| Some(version.expires_at_ms?.max(last)))
            .map(Self::Expiring)
    }

    /// When the key was deleted, or expires.
    pub fn dead_since_ms(self) -> Option<u64> {
        match self {
            Self::Deleted(time) | Self::Expiring(time) => Some(time),
            Self::IdleActors => None,
        }
    }

    /// Where the entries from this one on begin.
    pub fn start(self, partition: PartitionId) -> Bytes {
        candidate_prefix(partition, self.rank()).into()
    }

    fn rank(self) -> (u8, u64) {
        match self {
            Self::Deleted(time) => (0, time),
            Self::IdleActors => (1, 0),
            Self::Expiring(time) => (2, time),
        }
    }
}

impl RemovalCandidate {
    pub fn of(partition: PartitionId, key: &Key, object: &Object) -> Option<Self> {
        Removable::of(object).map(|removable| Self {
            partition,
            key: key.clone(),
            removable,
        })
    }

    /// The entry with this storage key.
    pub fn at(place: &Bytes) -> Option<Self> {
        let (partition, rank, key) = candidate_at(place)?;
        let removable = match rank {
            (0, time) => Removable::Deleted(time),
            (1, 0) => Removable::IdleActors,
            (2, time) => Removable::Expiring(time),
            _ => return None,
        };
        Some(Self {
            partition,
            key,
            removable,
        })
    }

    pub fn place(&self) -> Bytes {
        candidate_key(self.partition, self.removable.rank(), &self.key)
    }
}

/// Whether its clock is so long that actors are to be retired from it.
pub fn is_worn(object: &Object) -> bool {
    object.actors() > ACTORS_RETIRE_FROM
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;

    #[test]
    fn stored_form_stays_as_it_is() {
        let key = Key::new(BucketName::new("b").unwrap(), "key".into()).unwrap();
        for (removable, golden) in [
            (
                Removable::Deleted(7),
                b"x\0\x05\0\0\0\0\0\0\0\0\x07\x01bkey",
            ),
            (
                Removable::IdleActors,
                b"x\0\x05\x01\0\0\0\0\0\0\0\0\x01bkey",
            ),
            (
                Removable::Expiring(258),
                b"x\0\x05\x02\0\0\0\0\0\0\x01\x02\x01bkey",
            ),
        ] {
            let candidate = RemovalCandidate {
                partition: PartitionId(5),
                key: key.clone(),
                removable,
            };
            let place = candidate.place();
            assert_eq!(place, golden[..]);
            assert_eq!(RemovalCandidate::at(&place), Some(candidate));
            assert!((0..15).all(|end| RemovalCandidate::at(&place.slice(..end)).is_none()));
        }
    }
}
