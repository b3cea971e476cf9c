//! The bucket of a list: its rule, and each property that changes how values are merged.

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    pub rule: ListRule,
    pub ancestors: u8,
    pub merges_on_put: bool,
    pub retained_merges: u32,
    pub retained_ms: u64,
    pub retained_bytes: u64,
    /// The smaller one refuses some merges.
    pub value_bytes_max: u64,
    /// The same, as a limit of the resolver.
    pub output_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListRule {
    Union,
    Edited,
}

impl Setting {
    pub fn draw(rule: ListRule, rng: &mut impl Rng) -> Self {
        let mut one_of = |choices: &[u64]| *choices.choose(rng).expect("a choice");
        Self {
            rule,
            ancestors: match rule {
                ListRule::Union => one_of(&[0, 0, 0, 2]) as u8,
                ListRule::Edited => one_of(&[1, 2, 4]) as u8,
            },
            retained_merges: one_of(&[1, 4, 4, 16]) as u32,
            retained_ms: one_of(&[5_000, 86_400_000, 86_400_000]),
            retained_bytes: one_of(&[4_096, 1 << 20, 1 << 20]),
            value_bytes_max: one_of(&[120, 1 << 20, 1 << 20, 1 << 20]),
            output_bytes: one_of(&[120, 1 << 20, 1 << 20, 1 << 20]),
            merges_on_put: rng.random_ratio(4, 5),
        }
    }
}

impl ListRule {
    pub const ALL: [Self; 2] = [Self::Union, Self::Edited];

    /// The name and the source of its script.
    pub fn script(self) -> (&'static str, &'static str) {
        match self {
            Self::Union => ("list-union.js", include_str!("union.js")),
            Self::Edited => ("list-edited.js", include_str!("edited.js")),
        }
    }
}
