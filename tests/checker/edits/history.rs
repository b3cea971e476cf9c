//! Records what each save did to each path.
//!
//! Invariant: a save leaves nothing at a path where its two documents are equal.

use super::Shape;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Saves, by the numbers that `History::note` has given them.
pub type Saves = BTreeSet<usize>;

#[derive(Debug)]
pub struct History {
    pub(super) shape: Shape,
    pub(super) pasts: Vec<Past>,
    pub(super) root: Path,
    /// As under a validator: whoever has seen one of two concurrent additions acts on both.
    pub unites_twins: bool,
}

#[derive(Debug)]
pub(super) struct Past {
    pub shown: Saves,
    /// The save itself, those that were shown, those that their writers were shown, and so on.
    pub causes: Saves,
}

#[derive(Debug, Default)]
pub(super) struct Path {
    pub additions: Vec<Act>,
    pub removers: Vec<usize>,
    pub writes: Vec<Act>,
    pub changers: Vec<usize>,
    /// Those who changed something inside, or chose the container among siblings.
    pub visitors: Vec<usize>,
    pub parts: BTreeMap<String, Path>,
}

#[derive(Debug)]
pub(super) struct Act {
    pub save: usize,
    /// None for an addition or a container.
    pub value: Option<Value>,
    /// The same save brought what this belongs to.
    pub is_brought: bool,
    /// A collection that only has to be there for a new member.
    pub is_for_member: bool,
}

impl History {
    pub fn new(shape: Shape) -> Self {
        Self {
            shape,
            pasts: Vec::new(),
            root: Path::default(),
            unites_twins: false,
        }
    }

    /// Notes a save that may take effect. `shown` has the saves in the writer's last read, and its own since. Without `to`, it deletes.
    pub fn note(&mut self, from: &[Value], to: Option<&Value>, shown: &Saves) -> usize {
        let save = self.pasts.len();
        let mut causes = Saves::from([save]);
        for earlier in shown.iter().rev() {
            if !causes.contains(earlier) {
                causes.extend(&self.pasts[*earlier].causes);
            }
        }
        self.pasts.push(Past {
            shown: shown.clone(),
            causes,
        });
        self.root
            .note(save, self.shape, &Vec::from_iter(from), to, false);
        save
    }

    /// Not so a side that has a save, but lacks what its writer had been shown.
    pub fn has_all_causes(&self, saves: &Saves) -> bool {
        saves
            .iter()
            .all(|save| self.pasts[*save].shown.is_subset(saves))
    }

    /// Whether one of these saves has created the document, and no delete has seen it.
    pub fn has_intact_creation(&self, saves: &Saves) -> bool {
        let intact = self.unseen(saves, &self.root.removers);
        let Path {
            additions,
            removers,
            ..
        } = &self.root;
        additions
            .iter()
            .any(|act| intact.contains(&act.save) && !self.is_twin_undone(act, additions, removers))
    }

    /// Whether one of the `undoers` has seen another of `all` that the writer of `act` has not.
    pub(super) fn is_twin_undone(&self, act: &Act, all: &[Act], undoers: &[usize]) -> bool {
        let has_seen = |save: usize, other: &Act| self.pasts[save].shown.contains(&other.save);
        let mut twins = all.iter().filter(|other| !has_seen(act.save, other));
        self.unites_twins && twins.any(|twin| undoers.iter().any(|undoer| has_seen(*undoer, twin)))
    }

    /// The numbers that these saves have written, and that nobody who knew of them has replaced or removed.
    pub fn unreplaced_numbers(&self, saves: &Saves) -> Vec<u64> {
        let mut numbers = Vec::new();
        let mut paths = vec![(&self.root, saves.clone())];
        while let Some((path, saves)) = paths.pop() {
            let saves = self.unseen(&self.unseen(&saves, &path.removers), &path.changers);
            let writes = path.writes.iter().filter(|act| saves.contains(&act.save));
            numbers.extend(writes.filter_map(|act| act.value.as_ref()?.as_u64()));
            paths.extend(path.parts.values().map(|part| (part, saves.clone())));
        }
        numbers
    }

    fn unseen(&self, saves: &Saves, by: &[usize]) -> Saves {
        let is_unseen = |save: &usize| {
            by.iter()
                .all(|other| !self.pasts[*other].shown.contains(save))
        };
        saves.iter().copied().filter(is_unseen).collect()
    }
}

impl Path {
    /// Returns whether the save adds this path, or a member of it.
    fn note(
        &mut self,
        save: usize,
        shape: Shape,
        from: &[&Value],
        to: Option<&Value>,
        is_brought: bool,
    ) -> bool {
        let Some(to) = to else {
            self.removers.push(save);
            return false;
        };
        let is_new = from.is_empty();
        if !is_new && from.iter().all(|old| *old == to) {
            return false;
        }
        let old = Vec::from_iter(from.iter().filter_map(|old| shape.parts(old)));
        let new = shape.parts(to);
        let is_written = old.is_empty() || new.is_none();
        let mut has_new_member = false;
        if let Some(new) = &new {
            for name in BTreeSet::from_iter(old.iter().chain([new]).flat_map(BTreeMap::keys)) {
                let from = Vec::from_iter(old.iter().filter_map(|old| old.get(name).copied()));
                let part = self.parts.entry((*name).to_owned()).or_default();
                let is_brought = is_written || shape.is_collection();
                let is_added = part.note(
                    save,
                    shape.part(name),
                    &from,
                    new.get(name).copied(),
                    is_brought,
                );
                has_new_member |= is_added && shape.is_collection();
            }
        }
        let is_added = is_new || has_new_member;
        let is_for_member = has_new_member && !is_new;
        if is_added {
            self.additions.push(Act {
                save,
                value: None,
                is_brought,
                is_for_member,
            });
        }
        if is_written {
            let value = new.is_none().then(|| to.clone());
            self.writes.push(Act {
                save,
                value,
                is_brought: is_new,
                is_for_member: false,
            });
        }
        if is_for_member {
            self.writes.push(Act {
                save,
                value: None,
                is_brought: true,
                is_for_member,
            });
        }
        if !is_written {
            self.visitors.push(save);
        } else if !is_new {
            self.changers.push(save);
        }
        is_added
    }
}
