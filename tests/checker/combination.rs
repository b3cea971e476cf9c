//! The features that one key's history combines.

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A bucket, and what its clients may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Combination {
    pub plugin: Plugin,
    pub quorums: Quorums,
    pub features: BTreeSet<Feature>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Plugin {
    Counter,
    Set,
    Map,
    LwwMap,
    Cart,
    Max,
    Min,
    Yjs,
    /// No type: `grow-only-set` merges on put.
    Resolver,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quorums {
    /// R = W = 1.
    One,
    /// R = W = 2.
    Sloppy,
    /// PR = PW = 2.
    Strict,
    /// A majority of the replicas of all zones.
    AllZones,
    OwnZone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Feature {
    Exact,
    Ttl,
    BucketTtl,
    /// The bucket's `keep_expiry`.
    KeepExpiry,
    Collections,
    Conditions,
    Validator,
    RequestIds,
    Deletes,
    Clears,
    RawPuts,
    Scans,
    Export,
    /// Not in `ALL`: a workload that has a consumer adds it.
    Feed,
    /// Nor is this. An operator unmerges between equal rules, which no client may notice.
    Unmerge,
}

/// Of a bucket with `Feature::BucketTtl`.
pub const BUCKET_TTL_MS: u64 = 3_000;

impl Plugin {
    pub const ALL: [Self; 9] = [
        Self::Counter,
        Self::Set,
        Self::Map,
        Self::LwwMap,
        Self::Cart,
        Self::Max,
        Self::Min,
        Self::Yjs,
        Self::Resolver,
    ];

    /// Of its file in `plugins/bin`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Set => "set",
            Self::Map => "map",
            Self::LwwMap => "lww-map",
            Self::Cart => "cart",
            Self::Max => "max-type",
            Self::Min => "min",
            Self::Yjs => "yjs",
            Self::Resolver => "grow-only-set",
        }
    }

    pub fn allows(self, feature: Feature) -> bool {
        match feature {
            Feature::Exact | Feature::KeepExpiry => self != Self::Resolver,
            Feature::Clears => !matches!(self, Self::Max | Self::Min | Self::Yjs | Self::Resolver),
            _ => true,
        }
    }
}

impl Quorums {
    pub const ALL: [Self; 5] = [
        Self::One,
        Self::Sloppy,
        Self::Strict,
        Self::AllZones,
        Self::OwnZone,
    ];
}

impl Feature {
    /// With the percentage of combinations that have it. Expiry and deletes excuse a missing value, so they are rarer.
    pub const ALL: [(Self, u32); 13] = [
        (Self::Exact, 50),
        (Self::Ttl, 35),
        (Self::BucketTtl, 20),
        (Self::KeepExpiry, 50),
        (Self::Collections, 30),
        (Self::Conditions, 30),
        (Self::Validator, 20),
        (Self::RequestIds, 80),
        (Self::Deletes, 40),
        (Self::Clears, 50),
        (Self::RawPuts, 35),
        (Self::Scans, 50),
        (Self::Export, 40),
    ];
}

impl Combination {
    pub fn draw(plugin: Plugin, quorums: &[Quorums], rng: &mut impl Rng) -> Self {
        let features = Feature::ALL.into_iter().filter(|(feature, percent)| {
            plugin.allows(*feature) && rng.random_ratio(*percent, 100)
        });
        Self {
            plugin,
            features: features.map(|(feature, _)| feature).collect(),
            quorums: *quorums.choose(rng).expect("a choice"),
        }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn is_typed(&self) -> bool {
        self.plugin != Plugin::Resolver
    }

    pub fn bucket_ttl_ms(&self) -> Option<u64> {
        self.has(Feature::BucketTtl).then_some(BUCKET_TTL_MS)
    }
}
