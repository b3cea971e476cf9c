//! Finds where an item was before the application moved it to another movable list.
//!
//! Invariant: the document is searched at most once, and only if a movable list has gained an item with an id.

use crate::pairing::{fields, items, origins};
use rejoin_edits::Layout;
use std::cell::OnceCell;
use std::collections::HashMap;

/// A part of a document as it is stored, and as the type has shown it.
type Shown<'a> = [&'a str; 2];

/// The name of a movable list, and the id of an item in it.
type Key<'a, 'l> = (&'l str, &'a str);

pub struct Moves<'a, 'l> {
    document: Shown<'a>,
    layout: &'l Layout,
    /// By the name of the list, and then by id.
    lists: OnceCell<Lists<'a, 'l>>,
}

type Lists<'a, 'l> = HashMap<&'l str, HashMap<&'a str, Shown<'a>>>;

impl<'a, 'l> Moves<'a, 'l> {
    pub fn new(document: Shown<'a>, layout: &'l Layout) -> Self {
        Self {
            document,
            layout,
            lists: OnceCell::new(),
        }
    }

    /// Takes an item that is new in its list. Returns None if it is also new in the document.
    pub fn predecessor(&self, item: &str, list: &Layout) -> Option<Shown<'a>> {
        let (name, id) = key(item, list)?;
        let lists = self.lists.get_or_init(|| {
            let mut lists = Lists::new();
            collect(self.document, self.layout, &mut lists);
            lists
        });
        lists.get(name)?.get(id).copied()
    }
}

fn collect<'a, 'l>(part: Shown<'a>, layout: &'l Layout, lists: &mut Lists<'a, 'l>) {
    if !layout.has_movable() {
        return;
    }
    if let [Some(stored), Some(seen)] = part.map(fields) {
        for (name, value) in stored {
            if let Some(&shown) = seen.get(&name) {
                collect([value, shown], layout.child(&name), lists);
            }
        }
    } else if let [Some(stored), Some(seen)] = part.map(items)
        && let Some(found) = origins(&stored, &seen, &Vec::from_iter(0..seen.len()))
    {
        for (shown, origin) in seen.into_iter().zip(found.of_seen) {
            let Some(origin) = origin else { continue };
            let item = [stored[origin], shown];
            if let Some((name, id)) = key(shown, layout) {
                lists.entry(name).or_default().insert(id, item);
            }
            collect(item, layout.child("*"), lists);
        }
    }
}

/// None unless the list is movable and the item has an id.
fn key<'a, 'l>(item: &'a str, list: &'l Layout) -> Option<Key<'a, 'l>> {
    let (Layout::Movable(movable), Layout::Keyed(id, _)) = (list, list.unmovable()) else {
        return None;
    };
    let id = fields(item)?.get(&**id).copied()?;
    Some((movable.name(), id))
}
