//! The kinds of bucket and of document that are drawn.

use crate::checker::edits::{Rule, Shape};
use rand::{Rng, RngExt as _};
use serde::{Deserialize, Serialize};

/// A file's name, and its source.
pub const RULE: (&str, &str) = ("document.js", include_str!("document.js"));
pub const VALIDATOR: (&str, &str) = ("lucky.js", include_str!("lucky.js"));

/// In the small ones, edits meet more often.
const DECLARED: [Shape; 4] = [
    Shape::DOCUMENT,
    Shape::Record(&[("items", Shape::Keyed(&Shape::ITEM))]),
    Shape::Record(&[
        ("title", Shape::Number),
        ("groups", Shape::Each(&Shape::Set)),
    ]),
    Shape::Record(&[("tags", Shape::Set), ("favourite", Shape::ITEM)]),
];
const PAIR: Shape = Shape::Record(&[("left", Shape::Number), ("right", Shape::Number)]);
/// Without a resolver there are no collections.
const UNDECLARED: Shape = Shape::Record(&[
    ("title", Shape::Number),
    ("pair", PAIR),
    (
        "box",
        Shape::Record(&[("qty", Shape::Number), ("pair", PAIR)]),
    ),
]);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    pub resolver: Resolver,
    /// Its validator sees whole writes.
    pub is_guarded: bool,
    /// Fields also become null or arrays, which the script may be unable to merge.
    pub mixes_kinds: bool,
    pub shape: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolver {
    Script,
    None,
    LastWriteWins,
}

impl Setting {
    pub fn draw(resolver: Resolver, is_guarded: bool, rng: &mut impl Rng) -> Self {
        Self {
            resolver,
            is_guarded,
            mixes_kinds: rng.random_ratio(1, 3),
            shape: rng.random_range(0..DECLARED.len()),
        }
    }

    pub fn shape(self) -> Shape {
        match self.resolver {
            Resolver::Script => DECLARED[self.shape],
            Resolver::None | Resolver::LastWriteWins => UNDECLARED,
        }
    }

    pub fn rule(self) -> Rule {
        match self.resolver {
            Resolver::None => Rule::Siblings,
            _ if self.is_guarded => Rule::WinnerOnly,
            Resolver::Script => Rule::Max,
            Resolver::LastWriteWins => Rule::Any,
        }
    }

    pub fn may_have_siblings(self) -> bool {
        self.resolver == Resolver::None || self.resolver == Resolver::Script && self.mixes_kinds
    }
}
