//! The one expiry of a typed key (`docs/data-types.md#expiry`).
//!
//! Each version stores an expiry, and the time at which its key began. Concurrent versions whose lives overlap are parts of one
//! state, so all of them last as long as the longest. A version that had expired before another began stays expired.
//!
//! Invariant: the shared expiry follows from the stored versions alone, and never replaces theirs on a disk (law 4).

use super::object::Object;
use super::version::Version;
use std::borrow::Cow;
use std::cmp::Reverse;

/// When a key began and when it ends, by wall clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// 0 if the key has no mark of its beginning.
    pub since_ms: u64,
    pub expires_at_ms: Option<u64>,
}

impl Lifetime {
    /// The one that includes those of all these values; none without any.
    pub fn of<'a>(values: impl Iterator<Item = &'a Version>) -> Option<Self> {
        values.map(Self::own).reduce(Self::join)
    }

    /// The one that lasts at least until this time.
    pub fn extended_to(self, at_ms: u64) -> Self {
        Self {
            expires_at_ms: self.expires_at_ms.map(|own_ms| own_ms.max(at_ms)),
            ..self
        }
    }

    fn own(value: &Version) -> Self {
        Self {
            since_ms: value.trail.as_ref().map_or(0, |trail| trail.since_ms()),
            expires_at_ms: value.expires_at_ms,
        }
    }

    fn join(self, other: Self) -> Self {
        let both = self.expires_at_ms.zip(other.expires_at_ms);
        Self {
            since_ms: self.since_ms.min(other.since_ms),
            expires_at_ms: both.map(|(one, other)| one.max(other)),
        }
    }

    fn end_ms(self) -> u64 {
        self.expires_at_ms.unwrap_or(u64::MAX)
    }
}

/// The object in which each value has the expiry of the life that it belongs to. One that a delete has voided has always been expired.
pub fn with_shared_expiry(object: &Object) -> Cow<'_, Object> {
    let has_ended = object.ended_lives();
    if !object.values().any(&has_ended) {
        return with_joined_lives(object);
    }
    let expiry = |value: &Version| has_ended(value).then_some(0).or(value.expires_at_ms);
    Cow::Owned(with_joined_lives(&with_expiries(object, expiry)).into_owned())
}

fn with_joined_lives(object: &Object) -> Cow<'_, Object> {
    let mut expiries = object.values().map(|value| value.expires_at_ms);
    let first = expiries.next();
    if expiries.all(|expiry| Some(expiry) == first) {
        return Cow::Borrowed(object);
    }
    let mut lives = Vec::from_iter(object.values().map(Lifetime::own));
    lives.sort_by_key(|life| Reverse(life.end_ms()));
    lives.dedup_by(|shorter, longer| {
        let overlaps = shorter.end_ms() > longer.since_ms;
        if overlaps {
            *longer = longer.join(*shorter);
        }
        overlaps
    });
    Cow::Owned(with_expiries(object, |value| {
        let lasting = lives.partition_point(|life| life.end_ms() >= Lifetime::own(value).end_ms());
        lives[lasting - 1].expires_at_ms
    }))
}

/// A copy for a reader or a resolver, in which the values have other expiries.
pub fn with_expiries(object: &Object, expiry: impl Fn(&Version) -> Option<u64>) -> Object {
    let versions = object.versions().map(|(dot, version)| {
        let expires_at_ms = if version.is_tombstone() {
            None
        } else {
            expiry(version)
        };
        (
            dot,
            Version {
                expires_at_ms,
                ..version.clone()
            },
        )
    });
    Object::from_parts(&object.context(), versions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{ActorSource, Incarnation};
    use crate::causality::trail::Trail;

    fn shared(lives: &[(u64, Option<u64>)]) -> Vec<Option<u64>> {
        let (mut object, mut actors) = (Object::default(), ActorSource::new(Incarnation(1)));
        for &(since_ms, expires_at_ms) in lives {
            let trail = Trail::since(since_ms).shared();
            object.event(
                actors.fresh(),
                Version {
                    expires_at_ms,
                    trail,
                    ..Version::value("v", 0)
                },
            );
        }
        let object = Object::decode(object.encode()).expect("it can be read");
        with_shared_expiry(&object)
            .values()
            .map(|value| value.expires_at_ms)
            .collect()
    }

    #[test]
    fn lives_that_overlap_end_together_and_others_apart() {
        assert_eq!(shared(&[(1, Some(10)), (1, Some(20))]), [Some(20); 2]);
        assert_eq!(shared(&[(1, Some(10)), (10, None)]), [Some(10), None]);
        assert_eq!(
            shared(&[(1, Some(10)), (15, None), (9, Some(16))]),
            [None; 3]
        );
        assert_eq!(shared(&[(1, Some(10)), (0, Some(99))]), [Some(99); 2]);
    }
}
