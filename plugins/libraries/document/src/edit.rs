//! The edits that the law check plays, on a document with a text, a list and a map.
//!
//! Chooses an edit, and leaves making it to the library.
//!
//! Invariant: the same seed and shape give the same edit.

use crate::plugin::Change;

/// The names of the document's three parts.
pub const TEXT: &str = "text";
pub const LIST: &str = "list";
pub const MAP: &str = "map";
/// The keys of the map. They are few, so that clients often set the same one.
pub const KEYS: [&str; 3] = ["title", "owner", "größe"];
/// Characters of one to four bytes, and of one or two UTF-16 units.
const WORDS: [&str; 6] = ["a", "hello ", "ü", "日本", "🙂", "x𝄞y\n"];

/// How much a document holds.
pub struct Shape {
    /// Unicode scalar values in the text.
    pub chars: usize,
    pub items: usize,
    /// Those of [`KEYS`] that are set.
    pub keys: Vec<&'static str>,
}

pub enum Edit {
    /// Positions count Unicode scalar values.
    Text {
        at: usize,
        remove: usize,
        insert: &'static str,
    },
    List {
        at: usize,
        remove: usize,
        insert: Option<Item>,
    },
    /// Sets or removes a key.
    Map {
        key: &'static str,
        value: Option<Item>,
    },
}

/// A value in the list or the map.
pub enum Item {
    Number(i64),
    /// A shared text of its own.
    Text(&'static str),
}

/// What the law check asked for.
pub struct Choices {
    kind: Change,
    seed: u64,
}

impl Choices {
    pub fn new(kind: Change, seed: u64) -> Self {
        Self { kind, seed }
    }

    /// Whether the client puts its whole document instead of the update.
    pub fn is_whole(&mut self) -> bool {
        self.below(4) == 0
    }

    /// None if there is nothing to remove or replace.
    pub fn edit(&mut self, shape: &Shape) -> Option<Edit> {
        let removes = !matches!(self.kind, Change::Add);
        let inserts = !matches!(self.kind, Change::Remove);
        let sizes = [shape.chars, shape.items, shape.keys.len()];
        // The text is edited twice as often as each other part.
        let mut parts = vec![0, 0, 1, 2];
        parts.retain(|&part| !removes || sizes[part] > 0);
        let part = self.pick(&parts)?;
        let size = sizes[part];
        let remove = if removes {
            1 + self.below(size.min(3))
        } else {
            0
        };
        let at = self.below(size - remove + 1);
        let word = self.pick(&WORDS)?;
        let item = inserts.then(|| self.item(word));
        Some(match part {
            0 => Edit::Text {
                at,
                remove,
                insert: if inserts { word } else { "" },
            },
            1 => Edit::List {
                at,
                remove,
                insert: item,
            },
            _ => Edit::Map {
                key: self.pick(if removes { &shape.keys } else { &KEYS })?,
                value: item,
            },
        })
    }

    fn item(&mut self, word: &'static str) -> Item {
        if self.below(3) == 0 {
            Item::Text(word)
        } else {
            Item::Number(self.below(1 << 30) as i64)
        }
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> Option<T> {
        options.get(self.below(options.len().max(1))).copied()
    }

    /// SplitMix64, because seeds may be consecutive numbers.
    fn below(&mut self, bound: usize) -> usize {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.seed;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }
}
