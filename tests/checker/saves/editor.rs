//! One client: its copy of the list, and what it does next. `C` is a context.
//!
//! Invariant: it relies on its context to cover its own save, unless the reply to that save reports another value.

use super::history::{Fate, Lifetime, List, Numbers, Save};
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

/// Few, so that they meet.
pub const EDITORS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    Get,
    Put {
        adds: bool,
        /// Which of its items it removes, counted round.
        removes: Option<usize>,
        lifetime: Lifetime,
        is_conditional: bool,
    },
    /// A list of one item, without a context.
    PutAnew(Lifetime),
    Delete,
}

#[derive(Default)]
pub struct Editor<C> {
    list: List,
    /// None before the first reply.
    context: Option<C>,
    /// The read from which it has its context.
    read: Option<usize>,
}

impl Intent {
    pub fn draw(has_expiries: bool, rng: &mut impl Rng) -> Self {
        let lifetimes = [Lifetime::Ms(400), Lifetime::Ms(2_500), Lifetime::Over];
        let lifetime = if has_expiries && rng.random_ratio(1, 3) {
            *lifetimes.choose(rng).expect("a choice")
        } else {
            Lifetime::Endless
        };
        match rng.random_range(0..20) {
            0..6 => Self::Get,
            6..9 => Self::PutAnew(lifetime),
            9..11 => Self::Delete,
            _ => Self::Put {
                adds: rng.random_ratio(2, 3),
                removes: rng.random_ratio(2, 3).then(|| rng.random_range(0..8)),
                lifetime,
                is_conditional: rng.random_ratio(1, 6),
            },
        }
    }
}

impl<C: Clone + Default> Editor<C> {
    pub fn on_read(&mut self, index: usize, list: List, context: C) {
        *self = Self {
            list,
            context: Some(context),
            read: Some(index),
        };
    }

    /// The save that will have this index in the history, and its context. None if the client has to get the key.
    pub fn prepare(&self, intent: Intent, index: usize) -> Option<(Save, C)> {
        let mut save = Save {
            time: 0..0,
            list: None,
            seen: self.list.saves.clone(),
            removed: Numbers::new(),
            lifetime: Lifetime::Endless,
            if_unchanged_since: None,
            is_calm: false,
            fate: Fate::Unknown,
        };
        match intent {
            Intent::Get => return None,
            Intent::Delete => save.removed.clone_from(&self.list.items),
            Intent::PutAnew(lifetime) => {
                save.list = Some(List {
                    items: [index].into(),
                    saves: [index].into(),
                });
                save.seen.clear();
                save.lifetime = lifetime;
                return Some((save, C::default()));
            }
            Intent::Put {
                adds,
                removes,
                lifetime,
                is_conditional,
            } => {
                let mut list = self.list.clone();
                save.removed
                    .extend(removes.and_then(|nth| list.items.iter().cycle().nth(nth)));
                list.items = &list.items - &save.removed;
                list.items.extend(adds.then_some(index));
                list.saves.insert(index);
                save.list = Some(list);
                save.lifetime = lifetime;
                save.if_unchanged_since = self.read.filter(|_| is_conditional);
            }
        }
        Some((save, self.context.clone()?))
    }

    /// Takes the reply to a save. After an unknown outcome the client gets the key again, as the manual advises.
    pub fn on_saved(&mut self, index: usize, save: &Save, context: Option<C>) {
        if save.fate == Fate::Unknown {
            *self = Self::default();
        } else if save.fate.is_acknowledged() {
            let mut saves = save.seen.clone();
            saves.extend((save.fate == Fate::Alone).then_some(index));
            let items = save.list.iter().flat_map(|list| &list.items).copied();
            *self = Self {
                list: List {
                    items: items.collect(),
                    saves,
                },
                context,
                read: None,
            };
        }
    }
}
