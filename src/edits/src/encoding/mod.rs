//! The stored form of a document: its plain JSON, and stamps that refer to it (`docs/formats.md`).
//!
//! Invariant: the stamps repeat no name and no value that the JSON has.

mod reader;
mod writer;

pub use reader::decode;
pub use writer::encode;

use crate::deferral::Deferral;
use crate::layout::Members;
use crate::node::Node;
use crate::seen::{Actor, Dot};
use rejoin_json::Json;
use std::collections::BTreeMap;

const FORMAT: u8 = 1;

// The flags of a document.
const IS_PLAIN: u8 = 1;
const HAS_CONFLICT: u8 = 2;

// The flags of a node.
/// It is the next member of its container's JSON. Otherwise its name follows.
const IS_SHOWN: u8 = 1;
/// It was added by the save that wrote its container's first value, and only by that.
const INHERITS_ADDITION: u8 = 2;
/// Its only value is the one in the JSON, and came with its first addition.
const INHERITS_VALUE: u8 = 4;
const HAS_INTENTS: u8 = 8;
const HAS_CHILDREN: u8 = 16;

// What a stamp rests on, in the two lowest bits of its save's number.
const ON_OWN_SAVE: u64 = 0;
const ON_ALL: u64 = 1;
const ON_LISTED: u64 = 2;
/// The list follows a byte with the next two flags.
const ON_LISTED_WITH_FLAGS: u64 = 3;
const IS_WAITING: u8 = 1;
/// A second list has what it has ceded.
const IS_SPARE: u8 = 2;

// A value, or an intent.
const FIELDS: u8 = 0;
const SET: u8 = 1;
const KEYED: u8 = 2;
const AS_SHOWN: u8 = 3;
const AS_TEXT: u8 = 4;
const REMOVE: u8 = 5;
const REPLACE: u8 = 6;
const ADD: u8 = 7;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// None if the document does not exist.
    pub value: Option<String>,
    pub stamps: Vec<u8>,
    /// The length of the document, even if it was too long for `value`.
    pub document_bytes: usize,
    /// How many variants a reader has to build.
    pub variants: usize,
}

/// What stamps say about their document before they are decoded.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Summary {
    /// The stored JSON is what a reader sees, under any layout.
    pub is_plain: bool,
    /// It needed the resolver when it was stored.
    pub has_conflict: bool,
    /// The actors of its stamps and deferred saves, in ascending order. No clock may forget them.
    pub actors: Vec<Actor>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the document's stamps are damaged")]
pub struct Damaged;

impl Summary {
    pub fn read(stamps: &[u8]) -> Result<Self, Damaged> {
        reader::summary(stamps)
    }
}

/// The time of each save that the document names.
pub fn saves(deferred: &BTreeMap<Dot, Deferral>, root: &Node) -> BTreeMap<Dot, u64> {
    let mut saves = Vec::from_iter(
        deferred
            .iter()
            .map(|(dot, deferral)| (*dot, deferral.at_ms)),
    );
    root.visit(&mut |node| {
        saves.extend(node.additions.iter().map(|stamp| (stamp.dot, stamp.at_ms)));
        saves.extend(node.values.iter().map(|stamp| (stamp.dot, stamp.at_ms)));
    });
    saves.into_iter().collect()
}

/// The parts of a node's JSON that its children refer to.
fn shown_members<'j, 'a>(node: &Node, shown: Option<&'j Json<'a>>) -> Members<'j, 'a> {
    let split = node.values.iter().find_map(|value| value.content.split());
    split
        .zip(shown)
        .and_then(|(split, shown)| split.members(shown))
        .unwrap_or_default()
}
