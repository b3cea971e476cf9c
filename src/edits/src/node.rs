//! The stamps of one field, and of all that it contains.
//!
//! A value rests on the additions of its field that its writer saw, and an addition rests on the values of its container.
//!
//! Invariant: after `prune`, each stamp rests on one that is still there, or its save is deferred.

use crate::layout::Layout;
use crate::losses::{LossCause, Losses};
use crate::seen::{SaveActor, SaveDot};
use crate::split::{Name, Split};
use rejoin_json::Json;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// What the additions of the whole document rest on.
pub const GROUND: SaveDot = SaveDot {
    actor: SaveActor(0, 0),
    counter: 0,
};

/// Most saves leave few names out of sequence, and scanning for these is cheaper than sorting all.
const SCANS_MAX: usize = 8;

/// A field, a member, or the whole document. Lists of stamps and of dots are sorted by dot.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct FieldNode<'a> {
    pub name: Name<'a>,
    pub additions: Vec<Stamp<Addition>>,
    pub values: Vec<Stamp<FieldValue<'a>>>,
    /// What deferred saves do here to the stamps that they have seen.
    pub intents: BTreeMap<SaveDot, Intent>,
    /// In the order in which they are shown.
    pub children: Vec<FieldNode<'a>>,
    /// Of a list's member: the save that has last moved it.
    pub moved: Option<MemberMove>,
    pub choice: Option<Box<RuleChoice<'a>>>,
}

/// Of two concurrent moves, the greater holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberMove {
    pub at_ms: u64,
    pub dot: SaveDot,
}

/// What the rule has made of some of a field's values. It stands for them as long as they are all shown.
#[derive(Debug, Clone, PartialEq)]
pub struct RuleChoice<'a> {
    pub value: Json<'a>,
    pub among: Vec<SaveDot>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Stamp<T> {
    pub dot: SaveDot,
    /// Orders concurrent values, and says nothing about causality (invariant 3).
    pub at_ms: u64,
    pub rests_on: Rc<[SaveDot]>,
    /// It will also rest on whatever arrives that its deferred save has seen.
    pub is_waiting: bool,
    /// Of a spare value: those of its additions that a successor serves. For the others it is shown, if the field has no better value.
    pub ceded: Option<Rc<[SaveDot]>>,
    pub content: T,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addition {
    Written,
    /// Of a collection, made with a new member so that the member outlives a concurrent removal of the collection.
    Implied,
}

#[derive(Debug, Clone, PartialEq)]
pub enum FieldValue<'a> {
    /// All its parts have this stamp.
    Whole(Json<'a>),
    /// Its parts are the children that rest on it.
    Parts(Split),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Intent {
    /// Its writer found nothing here, so it also drops what must have been removed before.
    Add,
    Remove,
    Replace,
    /// Changes something inside.
    Enter(Split),
}

impl<T> Stamp<T> {
    pub fn rests_on_any(&self, dots: &[SaveDot]) -> bool {
        self.rests_on.iter().any(|dot| has(dots, *dot))
    }

    pub fn also_rest_on(&mut self, dots: &Rc<[SaveDot]>) {
        if self.rests_on.is_empty() {
            self.rests_on = Rc::clone(dots);
        } else if self.rests_on != *dots {
            self.rests_on = union(&self.rests_on, dots).into();
        }
    }

    pub fn is_spare(&self) -> bool {
        self.ceded.is_some()
    }

    /// What it rests on and has not ceded.
    pub fn serves(&self) -> impl Iterator<Item = &SaveDot> {
        self.rests_on
            .iter()
            .filter(|dot| self.ceded.as_ref().is_none_or(|ceded| !has(ceded, **dot)))
    }

    fn cede(&mut self, served: &[SaveDot]) {
        let before = self.ceded.take().unwrap_or_default();
        self.ceded = Some(
            self.rests_on
                .iter()
                .copied()
                .filter(|dot| has(served, *dot) || has(&before, *dot))
                .collect(),
        );
    }

    /// A stamp of the same save that rests on this one.
    pub fn carrying<U>(&self, content: U) -> Stamp<U> {
        Stamp {
            dot: self.dot,
            at_ms: self.at_ms,
            rests_on: Rc::new([self.dot]),
            is_waiting: false,
            ceded: None,
            content,
        }
    }
}

impl FieldValue<'_> {
    pub fn split(&self) -> Option<&Split> {
        match self {
            Self::Whole(_) => None,
            Self::Parts(split) => Some(split),
        }
    }

    pub fn is_list(&self) -> bool {
        match self {
            Self::Whole(json) => matches!(json, Json::Array(_)),
            Self::Parts(split) => *split != Split::Fields,
        }
    }

    /// Whether it is a container of the kind that `split` is for, but is not split that way.
    pub fn is_split_otherwise(&self, split: &Split) -> bool {
        match self {
            Self::Whole(json) => split.has_kind_of(json),
            Self::Parts(own) => own != split && self.is_list() && *split != Split::Fields,
        }
    }
}

impl RuleChoice<'_> {
    /// Whether all the values that it stands for are here, and whole.
    pub fn is_among<'s, 'a: 's>(
        &self,
        values: impl IntoIterator<Item = &'s Stamp<FieldValue<'a>>>,
    ) -> bool {
        let own = values.into_iter().filter(|it| has(&self.among, it.dot));
        own.filter(|it| it.content.split().is_none()).count() == self.among.len()
    }
}

impl<'a> FieldNode<'a> {
    /// The values that a reader gets inside these values of the container.
    pub fn values_within(&self, containers: &[SaveDot]) -> Vec<&Stamp<FieldValue<'a>>> {
        let is_shown = |dot: &SaveDot| {
            find(&self.additions, *dot).is_some_and(|addition| addition.rests_on_any(containers))
        };
        let serving = self.values.iter();
        without_superseded(serving.filter(|value| value.serves().any(is_shown)))
    }

    /// The values that a reader gets if all the field's additions are shown.
    pub fn shown_values(&self) -> impl Iterator<Item = &Stamp<FieldValue<'a>>> + Clone {
        let serving = self.values.iter();
        without_superseded(serving.filter(|value| value.serves().next().is_some())).into_iter()
    }

    /// The index of the child for each of these distinct names. A missing one is made right after its predecessor.
    pub fn place(&mut self, names: &[&Name<'a>]) -> Vec<usize> {
        let found = self.look_up(names);
        if found.iter().all(Option::is_some) {
            return found.into_iter().flatten().collect();
        }
        let old = std::mem::take(&mut self.children);
        let mut predecessor = found.iter().all(Option::is_none).then_some(old.len());
        let mut slots = Vec::from_iter(
            old.into_iter()
                .enumerate()
                .map(|(index, child)| (Some(index), None, child)),
        );
        for (wanted, (name, index)) in names.iter().zip(found).enumerate() {
            match index {
                Some(index) => slots[index].1 = Some(wanted),
                None => slots.push((
                    predecessor,
                    Some(wanted),
                    FieldNode {
                        name: (*name).clone(),
                        ..FieldNode::default()
                    },
                )),
            }
            predecessor = index.or(predecessor);
        }
        slots.sort_by_key(|(rank, ..)| *rank);
        let mut indices = vec![0; names.len()];
        self.children.reserve_exact(slots.len());
        for (_, wanted, child) in slots {
            if let Some(wanted) = wanted {
                indices[wanted] = self.children.len();
            }
            self.children.push(child);
        }
        indices
    }

    /// Puts these children in this order, in the positions that they have between them, and updates the indices.
    pub fn reorder(&mut self, indices: &mut [usize]) {
        let moved = Vec::from_iter(
            indices
                .iter()
                .map(|index| std::mem::take(&mut self.children[*index])),
        );
        indices.sort_unstable();
        for (index, child) in indices.iter().zip(moved) {
            self.children[*index] = child;
        }
    }

    /// Gives the parts of the chosen whole values stamps of their own. The order of the latest prevails.
    pub fn open(&mut self, split: &Split, is_chosen: impl Fn(SaveDot) -> bool) {
        let mut values = std::mem::take(&mut self.values);
        let mut chosen = Vec::from_iter(
            values
                .iter_mut()
                .filter(|value| value.content.split().is_none() && is_chosen(value.dot)),
        );
        chosen.sort_by_key(|value| value.at_ms);
        for value in chosen {
            let FieldValue::Whole(json) = &mut value.content else {
                continue;
            };
            let Some(members) = split.take_members(json) else {
                continue;
            };
            value.content = FieldValue::Parts(split.clone());
            let mut indices = self.place(&Vec::from_iter(members.iter().map(|(name, _)| name)));
            if !indices.is_sorted() {
                self.reorder(&mut indices);
            }
            for (index, (_, member)) in indices.into_iter().zip(members) {
                let child = &mut self.children[index];
                insert(&mut child.additions, value.carrying(Addition::Written));
                insert(&mut child.values, value.carrying(FieldValue::Whole(member)));
            }
        }
        self.values = values;
    }

    /// Opens concurrent values, so that only their differing parts conflict.
    pub fn open_concurrent(&mut self, layout: &Layout) {
        if self.values.len() > 1
            && let Some(split) = layout.split()
        {
            self.open(&split, |_| true);
        }
        for child in &mut self.children {
            child.open_concurrent(layout.child(&child.name));
        }
    }

    /// Drops what rests on nothing, and the traces of saves that are no longer deferred. Notes the values that went unseen.
    pub fn prune(
        &mut self,
        containers: &[SaveDot],
        deferred: &BTreeMap<SaveDot, impl Sized>,
        is_seen: &impl Fn(SaveDot) -> bool,
        losses: &mut Losses,
    ) {
        let is_deferred = |dot: &SaveDot| deferred.contains_key(dot);
        self.intents.retain(|dot, _| is_deferred(dot));
        self.additions
            .retain_mut(|stamp| still_rests(stamp, |dot| has(containers, dot), is_deferred));
        self.values.retain_mut(|stamp| {
            let stays = still_rests(
                stamp,
                |dot| find(&self.additions, dot).is_some(),
                is_deferred,
            );
            if !stays && !stamp.is_spare() && !is_seen(stamp.dot) {
                losses.saves.insert(stamp.dot);
                if let FieldValue::Whole(json) = &stamp.content {
                    losses.note(json, stamp.at_ms, LossCause::Voided);
                }
            }
            stays
        });
        if !self.children.is_empty() {
            let values = dots(
                self.values
                    .iter()
                    .filter(|value| value.content.split().is_some()),
            );
            // A move that waits for its member needs the neighbours too.
            let awaits_move = (self.children.iter())
                .any(|child| child.moved.is_some_and(|moved| is_deferred(&moved.dot)));
            self.children.retain_mut(|child| {
                let first = losses.changes.len();
                child.prune(&values, deferred, is_seen, losses);
                losses.nest(first, &child.name);
                awaits_move
                    || !(child.additions.is_empty()
                        && child.values.is_empty()
                        && child.intents.is_empty()
                        && child.children.is_empty())
            });
        }
    }

    /// This node and all below it.
    pub fn visit(&self, visit: &mut impl FnMut(&Self)) {
        visit(self);
        self.children.iter().for_each(|child| child.visit(visit));
    }

    pub fn visit_mut(&mut self, visit: &mut impl FnMut(&mut Self)) {
        visit(self);
        for child in &mut self.children {
            child.visit_mut(visit);
        }
    }

    /// Makes the losers spare. Returns those that can go, because their successors serve all the additions that they do or will.
    ///
    /// A successor cannot take over further additions: another replica may have dropped it already, and their join would have no value.
    pub fn set_aside(
        &mut self,
        losers: &[SaveDot],
        served: &[SaveDot],
        will_serve: impl Fn(SaveDot) -> bool,
    ) -> Vec<SaveDot> {
        let mut needless = Vec::new();
        for value in self
            .values
            .iter_mut()
            .filter(|value| has(losers, value.dot))
        {
            value.cede(served);
            if value.serves().next().is_none() && (!value.is_waiting || will_serve(value.dot)) {
                needless.push(value.dot);
            }
        }
        needless
    }

    /// Sets aside those of `rivals` that are of another kind than the container, and returns those that can go.
    ///
    /// A list with another split is no rival: it may be the very list that the writer has edited.
    pub fn prefer(&mut self, split: &Split, rivals: &[SaveDot]) -> Vec<SaveDot> {
        if self
            .values
            .iter()
            .all(|value| value.content.split() == Some(split))
        {
            return Vec::new();
        }
        let (winners, losers): (Vec<_>, Vec<_>) = self
            .values
            .iter()
            .filter(|value| has(rivals, value.dot))
            .filter(|value| value.is_spare() || !value.content.is_split_otherwise(split))
            .partition(|value| value.content.split() == Some(split));
        let served = supports(winners.into_iter().filter(|value| !value.is_spare()));
        self.set_aside(&dots(losers), &served, |_| false)
    }

    /// Whether this value is there only to hold the members that its save has added.
    pub fn is_implied(&self, value: &Stamp<FieldValue>) -> bool {
        value.content.split().is_some()
            && *value.rests_on == [value.dot]
            && find(&self.additions, value.dot)
                .is_some_and(|addition| addition.content == Addition::Implied)
    }

    /// An implied addition goes with its last member, unless the collection or another value would go with it.
    ///
    /// Only a save does this. In a join, the result would depend on the order.
    pub fn drop_spent_additions(&mut self) {
        self.children
            .iter_mut()
            .for_each(Self::drop_spent_additions);
        if self.additions.len() < 2 {
            return;
        }
        let rank = |stamp: &&Stamp<Addition>| {
            (
                !stamp.rests_on.is_empty(),
                stamp.content == Addition::Written,
                stamp.at_ms,
            )
        };
        let best = |value: &Stamp<FieldValue>| {
            value
                .serves()
                .filter_map(|dot| find(&self.additions, *dot))
                .max_by_key(rank)
        };
        let mut needed = supports(self.children.iter().flat_map(|child| &child.additions));
        let shown = self.values.iter().filter(|value| !value.is_spare());
        needed.extend(dots(shown.filter_map(best).max_by_key(rank)));
        for value in self.values.iter().filter(|value| !self.is_implied(value)) {
            needed.extend(dots(best(value)));
            needed.extend(value.content.split().is_none().then_some(value.dot));
        }
        needed.sort();
        self.additions
            .retain(|stamp| stamp.content == Addition::Written || has(&needed, stamp.dot));
        self.values.retain_mut(|stamp| {
            still_rests(stamp, |dot| find(&self.additions, dot).is_some(), |_| true)
        });
    }

    fn look_up(&self, names: &[&Name<'a>]) -> Vec<Option<usize>> {
        let own = || self.children.iter().map(|child| &child.name);
        let mut sorted = None;
        let mut next = 0;
        let mut scans = 0;
        let index_of = |name: &&Name<'a>| {
            let index = if self
                .children
                .get(next)
                .is_some_and(|child| child.name == **name)
            {
                next
            } else if scans < SCANS_MAX {
                scans += 1;
                own().position(|own| own == *name)?
            } else {
                *sorted
                    .get_or_insert_with(|| BTreeMap::from_iter(own().zip(0..)))
                    .get(name)?
            };
            next = index + 1;
            Some(index)
        };
        names.iter().map(index_of).collect()
    }
}

/// Spares are shown only if there is no other value. A successor that has become spare itself still hides the spare that it replaced.
fn without_superseded<'s, T>(values: impl Iterator<Item = &'s Stamp<T>>) -> Vec<&'s Stamp<T>> {
    let mut values = Vec::from_iter(values);
    if values.iter().any(|value| !value.is_spare()) {
        values.retain(|value| !value.is_spare());
        return values;
    }
    let served = BTreeSet::from_iter(values.iter().flat_map(|value| value.serves()));
    let has_successor = |value: &&Stamp<T>| {
        let mut ceded = value.ceded.iter().flat_map(|ceded| ceded.iter());
        ceded.any(|dot| served.contains(dot))
    };
    if !values.iter().all(has_successor) {
        values.retain(|value| !has_successor(value));
    }
    values
}

pub fn has(dots: &[SaveDot], dot: SaveDot) -> bool {
    dots.binary_search(&dot).is_ok()
}

pub fn dots<'s, T: 's>(stamps: impl IntoIterator<Item = &'s Stamp<T>>) -> Vec<SaveDot> {
    stamps.into_iter().map(|stamp| stamp.dot).collect()
}

/// All that these stamps rest on.
pub fn supports<'s, T: 's>(stamps: impl IntoIterator<Item = &'s Stamp<T>>) -> Vec<SaveDot> {
    let mut all = Vec::new();
    for stamp in stamps {
        if !all.ends_with(&stamp.rests_on) {
            all.extend_from_slice(&stamp.rests_on);
        }
    }
    all.sort();
    all.dedup();
    all
}

pub fn find<T>(stamps: &[Stamp<T>], dot: SaveDot) -> Option<&Stamp<T>> {
    stamps
        .binary_search_by_key(&dot, |stamp| stamp.dot)
        .ok()
        .map(|index| &stamps[index])
}

pub fn insert<T>(stamps: &mut Vec<Stamp<T>>, stamp: Stamp<T>) {
    match stamps.binary_search_by_key(&stamp.dot, |known| known.dot) {
        Ok(index) => {
            stamps[index].also_rest_on(&stamp.rests_on);
            stamps[index].is_waiting |= stamp.is_waiting;
            if let Some(ceded) = &stamp.ceded {
                stamps[index].cede(ceded);
            }
        }
        Err(index) => {
            stamps.reserve_exact(usize::from(stamps.is_empty())); // Most fields have one stamp.
            stamps.insert(index, stamp);
        }
    }
}

fn union(one: &[SaveDot], other: &[SaveDot]) -> Vec<SaveDot> {
    let mut all = [one, other].concat();
    all.sort();
    all.dedup();
    all
}

fn still_rests<T>(
    stamp: &mut Stamp<T>,
    exists: impl Fn(SaveDot) -> bool,
    is_deferred: impl Fn(&SaveDot) -> bool,
) -> bool {
    if !stamp.rests_on.iter().all(|dot| exists(*dot)) {
        stamp.rests_on = stamp
            .rests_on
            .iter()
            .copied()
            .filter(|dot| exists(*dot))
            .collect();
        if stamp.is_spare() {
            stamp.cede(&[]);
        }
    }
    stamp.is_waiting = stamp.is_waiting && is_deferred(&stamp.dot);
    stamp.is_waiting || stamp.serves().next().is_some()
}
