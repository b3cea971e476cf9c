//! What nodes do as 0.5.0 does until all of them have been upgraded. The next release deletes this module, with its callers.
//!
//! Invariant: no other code asks whether the cluster is mixed.

/// The peer protocol of 0.5.0.
const PROTOCOL: u32 = 10;

/// Whether the cluster has a node of the previous release. By default it has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PreviousRelease {
    is_present: bool,
}

impl PreviousRelease {
    /// From the versions that the nodes have reported. A founder that has yet to start must not hold a new cluster back.
    pub fn new(mut versions: impl Iterator<Item = u32>) -> Self {
        Self {
            is_present: versions.any(|version| version == PROTOCOL),
        }
    }

    /// Whether faulty plugins keep their versions. Such a node would call a newer script as it calls its own.
    pub fn holds_plugin_upgrades(self) -> bool {
        self.is_present
    }

    /// Whether new receipts leave a save's `from` out of their hash. Otherwise such a node would take a retry for a reused id.
    pub fn hashes_only_values(self) -> bool {
        self.is_present
    }

    /// Whether guarded writes go without a vote, in which such a node could take no part. They then read R replicas instead.
    pub fn has_no_votes(self) -> bool {
        self.is_present
    }

    /// Whether an operation survives a concurrent delete of its key. Such a node would drop the marks that tell a key's lives apart.
    pub fn marks_no_lives(self) -> bool {
        self.is_present
    }

    /// Whether documents keep the first format of stamps, without moves and choices, and no layout may say `whole`.
    pub fn reads_first_stamps(self) -> bool {
        self.is_present
    }

    /// Whether buckets have only the properties that such a node knows, and write tokens only if they ask for them.
    pub fn reads_no_tagged_rows(self) -> bool {
        self.is_present
    }

    /// Whether a validator that has declared `writes` or `outcomes` still has that level, instead of `stored`. Otherwise a write's
    /// verdict would depend on the release of its coordinator.
    pub fn keeps_validator_levels(self) -> bool {
        self.is_present
    }
}
