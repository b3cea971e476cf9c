//! What the writer and the reader of stamps agree on.

use crate::deferral::Deferral;
use crate::node::FieldNode;
use crate::seen::{SaveActor, SaveDot};
use crate::split::Members;
use rejoin_json::Json;
use std::collections::BTreeMap;

/// It has no moves and no choices, and its `latest` chooses between arrays.
pub const FIRST_FORMAT: u8 = 1;
pub const FORMAT: u8 = 2;

// The flags of a document.
pub const IS_PLAIN: u8 = 1;
pub const HAS_CONFLICT: u8 = 2;
/// The number of a rule follows.
pub const HAS_RULE: u8 = 4;
pub const IS_DECIDED: u8 = 8;
/// The fingerprint of the stored JSON follows, after the rule.
pub const HAS_FINGERPRINT: u8 = 16;
/// The number of a lineage follows, after the fingerprint.
pub const HAS_LINEAGE: u8 = 32;
/// Each deferred save ends in its writer's document, or in an empty text.
pub const HAS_OWN_DOCUMENTS: u8 = 64;

// The flags of a node.
/// It is the next member of its container's JSON. Otherwise its name follows.
pub const IS_SHOWN: u8 = 1;
/// It was added by the save that wrote its container's first value, and only by that.
pub const INHERITS_ADDITION: u8 = 2;
/// Its only value is the one in the JSON, and came with its first addition.
pub const INHERITS_VALUE: u8 = 4;
pub const HAS_INTENTS: u8 = 8;
pub const HAS_CHILDREN: u8 = 16;
pub const HAS_MOVE: u8 = 32;
pub const HAS_CHOICE: u8 = 64;

// What a stamp rests on, in the two lowest bits of its save's number.
pub const ON_OWN_SAVE: u64 = 0;
pub const ON_ALL: u64 = 1;
pub const ON_LISTED: u64 = 2;
/// The list follows a byte with the next two flags.
pub const ON_LISTED_WITH_FLAGS: u64 = 3;
pub const IS_WAITING: u8 = 1;
/// A second list has what it has ceded.
pub const IS_SPARE: u8 = 2;

// A value, or an intent.
pub const FIELDS: u8 = 0;
pub const SET: u8 = 1;
pub const KEYED: u8 = 2;
pub const AS_SHOWN: u8 = 3;
pub const AS_TEXT: u8 = 4;
pub const REMOVE: u8 = 5;
pub const REPLACE: u8 = 6;
pub const ADD: u8 = 7;

/// The default is the first format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StampsHeader {
    pub is_renewed: bool,
    /// Whose choices the document has.
    pub rule: Option<u64>,
    pub lineage: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredDocument {
    /// None if the document does not exist.
    pub value: Option<String>,
    pub stamps: Vec<u8>,
    /// The length of the document, even if it was too long for `value`.
    pub document_bytes: usize,
    /// How many variants a reader has to build.
    pub variants: usize,
    /// The same under a rule that has chosen nothing yet, at most.
    pub unchosen_variants: usize,
}

/// What stamps say about their document before they are decoded.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Summary {
    /// The stored JSON is what a reader sees, under any layout.
    pub is_plain: bool,
    /// It needed the resolver when it was stored.
    pub has_conflict: bool,
    /// The rule under which the stored JSON is what a reader sees, although a field has concurrent values.
    pub decided_by: Option<u64>,
    /// That of the stored JSON. The first format has none.
    pub fingerprint: Option<u64>,
    /// Names the last three-way save in its history. Only versions with the same one can be joined.
    pub lineage: Option<u64>,
    /// The actors of its stamps and deferred saves, in ascending order. No clock may forget them.
    pub actors: Vec<SaveActor>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the document's stamps are damaged")]
pub struct Damaged;

pub fn is_plain(stamps: &[u8]) -> bool {
    stamps.get(1).is_some_and(|flags| flags & IS_PLAIN != 0)
}

/// The time of each save that the document names.
pub fn saves(deferred: &BTreeMap<SaveDot, Deferral>, root: &FieldNode) -> BTreeMap<SaveDot, u64> {
    let mut saves = Vec::from_iter(
        deferred
            .iter()
            .map(|(dot, deferral)| (*dot, deferral.at_ms)),
    );
    root.visit(&mut |node| {
        saves.extend(node.additions.iter().map(|stamp| (stamp.dot, stamp.at_ms)));
        saves.extend(node.values.iter().map(|stamp| (stamp.dot, stamp.at_ms)));
        saves.extend(node.moved.map(|moved| (moved.dot, moved.at_ms)));
    });
    saves.into_iter().collect()
}

/// The parts of a node's JSON that its children refer to.
pub fn shown_members<'j, 'a>(node: &FieldNode, shown: Option<&'j Json<'a>>) -> Members<'j, 'a> {
    let split = node.values.iter().find_map(|value| value.content.split());
    split
        .zip(shown)
        .and_then(|(split, shown)| split.members(shown))
        .unwrap_or_default()
}
