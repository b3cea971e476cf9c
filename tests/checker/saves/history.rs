//! What the clients of one list saved and read, in the order in which they did.
//!
//! Times are milliseconds on the test's clock. A save is named by its index in the history, and so is the item that it adds.

use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;
use std::ops::Range;

pub type Numbers = BTreeSet<usize>;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ListHistory {
    pub entries: Vec<Entry>,
    /// How far a node's clock may be from the test's.
    pub skew_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    Save(Save),
    Read(Read),
    /// From here on, a resolver that drops items has been bound, or its merges may have been undone.
    BadRule,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct List {
    pub items: Numbers,
    pub saves: Numbers,
}

/// A put or a delete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Save {
    pub time: Range<u64>,
    /// None for a delete.
    pub list: Option<List>,
    /// The saves that its context must cover.
    pub seen: Numbers,
    /// The items that its author had, and has left out.
    pub removed: Numbers,
    pub lifetime: Lifetime,
    /// It must fail if the key has changed since this read.
    pub if_unchanged_since: Option<usize>,
    /// No fault was present.
    pub is_calm: bool,
    pub fate: Fate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lifetime {
    Endless,
    Ms(u64),
    /// It names an expiry that has passed.
    Over,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// The reply says nothing of other values.
    Alone,
    /// The reply reports siblings or survivors.
    Beside,
    /// The reply shows what was stored in place of the list.
    Merged(List),
    Unknown,
    NotStored,
    ConditionFailed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    pub time: Range<u64>,
    /// All that its values hold.
    pub list: List,
    /// The replicas agreed, and no write was on its way.
    pub is_settled: bool,
}

impl List {
    pub fn encode(&self) -> Vec<u8> {
        let items = Vec::from_iter(self.items.iter().map(|id| json!({ "id": id })));
        json!({ "items": items, "saves": self.saves })
            .to_string()
            .into_bytes()
    }

    /// Joins the values of a reply, as a client does with siblings.
    pub fn decode<'a>(values: impl IntoIterator<Item = &'a [u8]>) -> Self {
        #[derive(Deserialize)]
        struct Item {
            id: usize,
        }
        #[derive(Deserialize)]
        struct Stored {
            items: Vec<Item>,
            saves: Numbers,
        }
        let mut list = Self::default();
        for value in values {
            let stored: Stored = serde_json::from_slice(value)
                .unwrap_or_else(|_| panic!("{} is no list", value.escape_ascii()));
            list.items.extend(stored.items.iter().map(|item| item.id));
            list.saves.extend(stored.saves);
        }
        list
    }
}

impl Save {
    /// After a reply with this merged value, and so many live siblings. A put that has expired is not among them.
    pub fn fate_of(&self, merged: Option<List>, siblings: usize) -> Fate {
        let own = usize::from(self.list.is_some() && self.lifetime != Lifetime::Over);
        match merged {
            Some(list) => Fate::Merged(list),
            None if siblings > own => Fate::Beside,
            None => Fate::Alone,
        }
    }
}

impl Fate {
    pub fn is_acknowledged(&self) -> bool {
        matches!(self, Self::Alone | Self::Beside | Self::Merged(_))
    }

    pub fn may_be_stored(&self) -> bool {
        self.is_acknowledged() || *self == Self::Unknown
    }
}
