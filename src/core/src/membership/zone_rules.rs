//! What the buckets that use zones ask of a membership change.
//!
//! Invariant: a rule refuses only a change that breaks it, so a cluster that already breaks it can still be repaired.

use crate::bucket::zones::{ZoneError, zone_sizes};
use crate::metadata::catalog::Catalog;
use crate::names::BucketName;
use crate::ring::member::Member;
use crate::ring::placement::Placement;
use crate::ring::zone_holders::ZonedBefore;

/// Why a bucket could not be kept after a change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ZonePlanError {
    #[error(
        "the zone {zone:?} looks like a misspelling of {known:?}; correct it, or ask with `force` if they are two zones"
    )]
    Misspelt { zone: String, known: String },
    #[error("the bucket {bucket} would not fit the new members: {error}")]
    Settings {
        bucket: BucketName,
        error: ZoneError,
    },
    #[error(
        "{left} members would be left in the zone {zone}, and the bucket {bucket} keeps {n} copies there; join another node first, drain the whole zone, or ask with `force`"
    )]
    TooFew {
        zone: String,
        left: usize,
        bucket: BucketName,
        n: u8,
    },
}

pub(super) fn check(
    catalog: &Catalog,
    before: &[Member],
    after: &[Member],
) -> Result<(), ZonePlanError> {
    let sizes = zone_sizes(before);
    for zone in zone_sizes(after)
        .into_keys()
        .filter(|zone| !sizes.contains_key(zone))
    {
        check_spelling(zone, after)?;
    }
    let shrunk = zone_sizes(after)
        .into_iter()
        .filter(|(zone, left)| sizes.get(zone).is_some_and(|size| left < size));
    let smallest = shrunk
        .filter(|(zone, _)| !zone.is_empty())
        .min_by_key(|(_, left)| *left);
    for (bucket, properties) in catalog.buckets() {
        let bucket = bucket.clone();
        if let (Ok(()), Err(error)) = (
            properties.check_members(before),
            properties.check_members(after),
        ) {
            return Err(ZonePlanError::Settings { bucket, error });
        }
        let n = properties.chosen_replicas().per_zone;
        if let Some((zone, left)) = smallest.filter(|(_, left)| *left < usize::from(n)) {
            return Err(ZonePlanError::TooFew {
                zone: zone.to_owned(),
                left,
                bucket,
                n,
            });
        }
    }
    Ok(())
}

/// Refuses a new zone that differs from a member's only in case or punctuation.
pub(super) fn check_spelling(zone: &str, members: &[Member]) -> Result<(), ZonePlanError> {
    let letters = |zone: &str| {
        zone.to_lowercase()
            .replace(|letter: char| !letter.is_alphanumeric(), "")
    };
    match zone_sizes(members)
        .into_keys()
        .find(|known| *known != zone && letters(known) == letters(zone))
    {
        Some(known) => Err(ZonePlanError::Misspelt {
            zone: zone.to_owned(),
            known: known.to_owned(),
        }),
        None => Ok(()),
    }
}

/// A change moves replicas per zone if a bucket has them, or could get them meanwhile.
pub(super) fn zoned_before(
    catalog: &Catalog,
    placement: &Placement,
    members: &[Member],
) -> ZonedBefore {
    let has_zones = members.iter().any(|member| !member.zone.is_empty());
    let continues = !placement.is_switched_everywhere()
        && catalog
            .change()
            .is_some_and(|last| last.zoned_before.is_tracked());
    if continues
        || has_zones
        || catalog
            .buckets()
            .any(|(_, bucket)| bucket.replicas().per_zone > 0)
    {
        ZonedBefore::Derived
    } else {
        ZonedBefore::Untracked
    }
}
