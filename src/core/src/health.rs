//! What can be wrong with a node that is up, and which work each ailment rules out (invariant 19).
//!
//! Health decides who is asked first and who is waited for. It never decides whose copies count: a sick member still has to
//! answer a proof, and may hold the last copy of a key.

/// One thing that is wrong with a node. The numbers are sent between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ailment {
    /// Its disk takes deletes, but no new values.
    NearlyFull = 0,
    /// Its disk takes no writes.
    Full = 1,
    /// Reads of its disk hang, or keep failing.
    FailingReads = 2,
    /// Syncs of its disk take seconds.
    SlowSyncs = 3,
    /// It has damaged records that it has not got back yet. Its other records are good.
    Damaged = 4,
    /// Exchanges with it get nowhere. Its peers infer this; a node never says it of itself.
    NoProgress = 5,
    /// Hints take much of its free space, so it gets only those that a quorum needs.
    Crowded = 6,
}

impl Ailment {
    pub const ALL: [Self; 7] = [
        Self::NearlyFull,
        Self::Full,
        Self::FailingReads,
        Self::SlowSyncs,
        Self::Damaged,
        Self::NoProgress,
        Self::Crowded,
    ];

    fn rules_out(self, ability: Ability) -> bool {
        match self {
            Self::NearlyFull => matches!(ability, Ability::Store | Ability::Upkeep),
            Self::Full | Self::SlowSyncs => ability != Ability::Read,
            Self::FailingReads => true,
            Self::Damaged | Self::Crowded => false,
            Self::NoProgress => ability == Ability::Upkeep,
        }
    }
}

/// A kind of work that is expected of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ability {
    /// To answer gets, scans and feeds.
    Read,
    /// To take writes that add no values.
    Delete,
    /// To take new values.
    Store,
    /// To do background work that others wait for.
    Upkeep,
}

/// All that is wrong with a node; by default, nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Health(u32);

impl Health {
    /// Drops the ailments that only a later release knows.
    pub fn from_bits(bits: u32) -> Self {
        Self(bits).ailments().collect()
    }

    pub fn bits(self) -> u32 {
        self.0
    }

    pub fn is_sound(self) -> bool {
        self.0 == 0
    }

    pub fn has(self, ailment: Ailment) -> bool {
        self.0 & Self::from(ailment).0 != 0
    }

    pub fn ailments(self) -> impl Iterator<Item = Ailment> {
        Ailment::ALL.into_iter().filter(move |one| self.has(*one))
    }

    /// The ailments of both.
    pub fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub fn can(self, ability: Ability) -> bool {
        self.is_sound() || !self.ailments().any(|ailment| ailment.rules_out(ability))
    }

    /// Whether its answers may take seconds. A node that only lacks room refuses at once.
    pub fn is_slow(self) -> bool {
        self.has(Ailment::FailingReads) || self.has(Ailment::SlowSyncs)
    }

    pub fn lacks_room(self) -> bool {
        self.has(Ailment::NearlyFull) || self.has(Ailment::Full)
    }
}

impl From<Ailment> for Health {
    fn from(ailment: Ailment) -> Self {
        Self(1 << ailment as u32)
    }
}

impl FromIterator<Ailment> for Health {
    fn from_iter<I: IntoIterator<Item = Ailment>>(ailments: I) -> Self {
        let each = ailments.into_iter().map(Self::from);
        each.fold(Self::default(), Self::and)
    }
}
