//! Takes the items of movable lists out of a document, so that each merges with itself wherever it is, and puts them back.
//!
//! Invariant: no item is put back twice.

use crate::difference::DocumentError;
use crate::layout::{Layout, MovableList};
use crate::split::{Name, Split};
use rejoin_json::{DEPTH_MAX, Json};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The name of the movable list, and that of the item.
pub type ItemKey<'l, 'a> = (&'l str, Name<'a>);

/// One list of a document, in a form that no move of an item around it changes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ListPlace<'l, 'a> {
    /// The innermost movable item around it.
    owner: Option<ItemKey<'l, 'a>>,
    steps: Vec<Name<'a>>,
}

#[derive(Debug, Clone)]
pub struct LiftedItem<'l, 'a> {
    pub value: Json<'a>,
    pub layout: &'l Layout,
    pub place: Rc<ListPlace<'l, 'a>>,
    /// Of its list, from the top of the document.
    pub path: Rc<[Name<'a>]>,
}

/// A document whose movable lists hold only ids, and so are sets.
#[derive(Debug)]
pub struct Lifted<'l, 'a> {
    pub root: Json<'a>,
    pub items: LiftedItems<'l, 'a>,
}

pub type LiftedItems<'l, 'a> = BTreeMap<ItemKey<'l, 'a>, LiftedItem<'l, 'a>>;

struct ItemWalk<'i, 'l, 'a> {
    items: &'i mut LiftedItems<'l, 'a>,
    place: ListPlace<'l, 'a>,
    path: Vec<Name<'a>>,
}

impl<'a> LiftedItem<'_, 'a> {
    /// The paths from the innermost movable item around it down to its list.
    pub fn containers(&self) -> impl Iterator<Item = &[Name<'a>]> {
        let owner = self.path.len() - self.place.steps.len();
        (owner..=self.path.len()).map(|length| &self.path[..length])
    }
}

impl<'l, 'a> Lifted<'l, 'a> {
    pub fn new(document: &Json<'a>, layout: &'l Layout) -> Result<Self, DocumentError> {
        let mut items = LiftedItems::new();
        let root = ItemWalk::new(&mut items).lift(document, layout)?;
        Ok(Self { root, items })
    }

    /// Returns the document, and leaves the items that are in none of its lists.
    pub fn lower(&mut self, layout: &'l Layout) -> Result<Json<'a>, DocumentError> {
        ItemWalk::new(&mut self.items).lower(&self.root, layout)
    }
}

impl<'i, 'l, 'a> ItemWalk<'i, 'l, 'a> {
    fn new(items: &'i mut LiftedItems<'l, 'a>) -> Self {
        Self {
            items,
            place: ListPlace::default(),
            path: Vec::new(),
        }
    }

    fn lift(&mut self, value: &Json<'a>, layout: &'l Layout) -> Result<Json<'a>, DocumentError> {
        let (Layout::Movable(movable), Json::Array(_)) = (layout, value) else {
            return self.map_members(value, layout, Self::lift);
        };
        let split = layout.split().expect("it is a list");
        let Some(members) = split.members(value) else {
            let why = "has items that its rule cannot tell apart";
            return Err(clash(&self.path, why));
        };
        let place = Rc::new(self.place.clone());
        let path = Rc::from(&self.path[..]);
        let mut ids = Vec::with_capacity(members.len());
        for (name, member) in members {
            let inner = layout.child(&name);
            let item = LiftedItem {
                value: self.within_item(movable, &name, |walk| walk.lift(member, inner))?,
                layout: inner,
                place: Rc::clone(&place),
                path: Rc::clone(&path),
            };
            if (self.items.insert((&movable.name, name.clone()), item)).is_some() {
                return Err(DocumentError::RepeatedId {
                    path: path_text(&self.path),
                    id: name.into_owned(),
                });
            }
            ids.extend(split.id_of(member).cloned());
        }
        Ok(Json::Array(ids))
    }

    fn lower(&mut self, value: &Json<'a>, layout: &'l Layout) -> Result<Json<'a>, DocumentError> {
        let (Layout::Movable(movable), Some(ids)) = (layout, Split::Set.members(value)) else {
            return self.map_members(value, layout, Self::lower);
        };
        if self.path.len() > DEPTH_MAX {
            return Err(too_deep());
        }
        let mut members = Vec::with_capacity(ids.len());
        for (name, _) in ids {
            let key = (&*movable.name, name);
            if (self.items.get(&key)).is_some_and(|item| *item.place == self.place)
                && let Some(item) = self.items.remove(&key)
            {
                let lower = |walk: &mut Self| walk.lower(&item.value, item.layout);
                members.push(self.within_item(movable, &key.1, lower)?);
            }
        }
        Ok(Json::Array(members))
    }

    fn map_members(
        &mut self,
        value: &Json<'a>,
        layout: &'l Layout,
        change: fn(&mut Self, &Json<'a>, &'l Layout) -> Result<Json<'a>, DocumentError>,
    ) -> Result<Json<'a>, DocumentError> {
        let split = layout.split().filter(|_| !layout.is_undeclared());
        let Some((members, split)) = split.and_then(|it| Some((it.members(value)?, it))) else {
            return Ok(value.clone());
        };
        let mut changed = Vec::with_capacity(members.len());
        for (name, member) in members {
            self.place.steps.push(name.clone());
            self.path.push(name.clone());
            let member = change(self, member, layout.child(&name))?;
            self.place.steps.pop();
            self.path.pop();
            changed.push((name, member));
        }
        Ok(split.assemble(changed))
    }

    fn within_item<T>(
        &mut self,
        movable: &'l MovableList,
        name: &Name<'a>,
        work: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let inner = ListPlace {
            owner: Some((&movable.name, name.clone())),
            steps: Vec::new(),
        };
        let outer = std::mem::replace(&mut self.place, inner);
        self.path.push(name.clone());
        let result = work(self);
        self.path.pop();
        self.place = outer;
        result
    }
}

pub fn path_text(path: &[Name]) -> String {
    (path.iter()).fold(String::new(), |path, name| {
        format!("{path:.400}/{name:.100}")
    })
}

pub fn clash(path: &[Name], why: &'static str) -> DocumentError {
    let path = path_text(path);
    DocumentError::Clash { path, why }
}

pub fn too_deep() -> DocumentError {
    DocumentError::Clash {
        path: "the document".to_owned(),
        why: "would be nested too deeply after the moves of both saves",
    }
}
