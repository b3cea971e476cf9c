//! Merges one value of the stored document, `from` and `to`, and all that it contains.
//!
//! Three values cannot tell an item from its namesake that was added later. The stored item's additions can.
//!
//! Invariant: where `from` and `to` are equal, the stored value stays.

use super::lifted::{clash, path_text};
use super::restamp::new_stamp;
use super::{sum, text};
use crate::cautions::{Caution, CautionKind};
use crate::difference::DocumentError;
use crate::layout::Layout;
use crate::losses::{LossCause, Losses};
use crate::node::{Addition, FieldNode, find, insert};
use crate::order::{moved_members, ranks, tail_of};
use crate::saved::Saved;
use crate::seen::{SaveDot, SeenSaves};
use crate::split::{Members, Name, Split};
use rejoin_json::{Json, unquote, write_string};
use std::collections::{BTreeMap, BTreeSet};

/// More than a warning names, because `finish` may yet recompute some of them.
const PATHS_NOTED_MAX: usize = 100;

/// Holds the numbers and texts that a merge makes, which its result borrows.
#[derive(Debug, Default)]
pub struct MergeScratch(bumpalo::Bump);

/// The stored value, `from` and `to`.
pub type Sides<'j, 'a> = [Option<&'j Json<'a>>; 3];
type Merged<'a> = Result<Option<Json<'a>>, DocumentError>;

pub struct ThreeWay<'m, 'a> {
    /// The save, and its time.
    pub stamp: (SaveDot, u64),
    /// None: the writer has seen all that is stored, or has started from defaults, which apply to whatever it finds.
    pub seen: Option<&'m SeenSaves>,
    /// The fields that the writer's type has filled in, by path. Without a default, the writer has left the field as it was.
    pub supplied: &'m BTreeMap<Vec<Name<'a>>, Option<&'m Json<'a>>>,
    pub scratch: &'a MergeScratch,
    /// Which value a field gets that only the resolver can decide.
    pub prefers_stored: bool,
    pub has_open_field: bool,
    pub path: Vec<Name<'a>>,
    /// The paths at which the writer's changes have no effect.
    pub voided: BTreeSet<Vec<Name<'a>>>,
    pub saved: Saved,
    pub losses: Losses,
}

impl<'a> ThreeWay<'_, 'a> {
    /// `node` has the stamps of the stored value.
    pub fn merge(
        &mut self,
        node: &mut FieldNode<'a>,
        sides: Sides<'_, 'a>,
        layout: &Layout,
        is_collection: bool,
    ) -> Merged<'a> {
        let [stored, from, to] = sides;
        if is_unchanged(from, to) {
            return Ok(stored.cloned());
        }
        if let [Some(_), None, Some(to)] = sides {
            self.claim(node);
            if let Some(default) = self.supplied.get(&self.path) {
                self.claim_all(node, to, layout);
                let sides = [stored, Some(default.unwrap_or(to)), Some(to)];
                let seen = self.seen.take();
                let merged = self.merge(node, sides, layout, is_collection);
                self.seen = seen;
                return merged;
            }
        }
        if *layout == Layout::Sum
            && let [Some(stored), Some(from), Some(to)] = sides.map(count)
        {
            return self.add([stored, from, to], sides);
        }
        // A collection that is missing is empty, so a new member outlives its removal.
        if !is_collection {
            if from.is_some() && (stored.is_none() || !self.knows(node)) {
                if from != to && (stored.is_some() || to.is_some()) {
                    self.void(to);
                }
                return Ok(stored.cloned());
            }
            if stored.is_none() || (to.is_none() && *layout != Layout::First) {
                self.note_removal(node, sides);
                return Ok(to.cloned());
            }
        }
        let split = match layout {
            Layout::Movable(_) => Some(Split::Set),
            _ => layout.split(),
        };
        let members = |side: Option<_>, may_be_null: bool| match side {
            Some(json) if !(may_be_null && Json::is_null(json)) => split.as_ref()?.members(json),
            _ => Some(Members::new()),
        };
        let parts = [(stored, is_collection), (from, true), (to, is_collection)];
        let (Some(split), [Some(old), Some(start), Some(new)]) = (
            &split,
            parts.map(|(side, may_be_null)| members(side, may_be_null)),
        ) else {
            return self.choose(node, sides, layout);
        };
        let members = self.merge_members(node, [old, start, new], layout, split)?;
        let is_there = |side: Option<&Json>| side.is_some_and(|json| !json.is_null());
        Ok(match sides.map(is_there) {
            _ if !members.is_empty() => Some(split.assemble(members)),
            [_, true, false] | [false, false, false] => to.cloned(),
            [false, true, true] | [true, false, false] => stored.cloned(),
            [.., true] => Some(split.assemble(members)),
        })
    }

    pub fn knows(&self, node: &FieldNode) -> bool {
        (self.seen).is_none_or(|seen| node.additions.iter().any(|it| seen.covers(it.dot)))
    }

    /// Lets the writer go on to change all of this value, although it has not seen who added it first.
    pub fn claim_all(&mut self, node: &mut FieldNode<'a>, value: &Json, layout: &Layout) {
        self.claim(node);
        let Some((members, split)) = layout.split().and_then(|it| Some((it.members(value)?, it)))
        else {
            return;
        };
        node.open(&split, |_| true);
        let members = BTreeMap::from_iter(members);
        for child in &mut node.children {
            if let Some(member) = members.get(&child.name[..]) {
                self.claim_all(child, member, layout.child(&child.name));
            }
        }
    }

    fn claim(&mut self, node: &mut FieldNode) {
        if !node.additions.is_empty() && find(&node.additions, self.stamp.0).is_none() {
            insert(
                &mut node.additions,
                new_stamp(self.stamp, Addition::Written),
            );
        }
        self.saved.crowd = self.saved.crowd.max(node.additions.len());
    }

    fn merge_members(
        &mut self,
        node: &mut FieldNode<'a>,
        members: [Members<'_, 'a>; 3],
        layout: &Layout,
        split: &Split,
    ) -> Result<Vec<(Name<'a>, Json<'a>)>, DocumentError> {
        let rows = arrange(&members, *split != Split::Fields);
        if let Layout::Movable(_) = layout {
            // Each item's place decides whether it is here.
            let id = |(name, [stored, _, to]): (&Name<'a>, Sides<'_, 'a>)| {
                Some((name.clone(), stored.or(to)?.clone()))
            };
            return Ok(rows.into_iter().filter_map(id).collect());
        }
        node.open(split, |_| true);
        let changed = rows.iter().filter(|(_, it)| !is_unchanged(it[1], it[2]));
        let mut nodes = BTreeMap::from_iter(changed.map(|(name, _)| (&name[..], None)));
        for child in &mut node.children {
            if let Some(slot) = nodes.get_mut(&child.name[..]) {
                *slot = Some(child);
            }
        }
        let mut merged = Vec::with_capacity(rows.len());
        for (name, sides) in rows.iter().copied() {
            let mut missing = FieldNode::default();
            let child = nodes.remove(&name[..]).flatten().unwrap_or(&mut missing);
            self.path.push(name.clone());
            if matches!(split, Split::Keyed(_)) {
                self.note_twin(sides);
            }
            let value = self.merge(
                child,
                sides,
                layout.child(name),
                layout.has_collection(name),
            )?;
            self.path.pop();
            merged.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(merged)
    }

    fn add(&mut self, numbers: [Option<&str>; 3], sides: Sides<'_, 'a>) -> Merged<'a> {
        let [stored, from, to] = sides;
        if stored == from {
            return Ok(to.cloned());
        }
        let sum = sum::add(numbers).map_err(|why| clash(&self.path, why))?;
        let absent = if numbers[2].is_none() { to } else { stored };
        let result = match sum {
            Some(sum) if numbers[0].or(numbers[2]).is_some() => {
                Some(Json::Scalar(self.scratch.0.alloc_str(&sum)))
            }
            _ => absent.cloned(),
        };
        Ok(self.step("sum", sides, result))
    }

    fn step(
        &mut self,
        by: &str,
        [stored, from, to]: Sides,
        result: Option<Json<'a>>,
    ) -> Option<Json<'a>> {
        let values = [
            ("stored", stored),
            ("from", from),
            ("to", to),
            ("result", result.as_ref()),
        ];
        self.saved.steps.note(path_text(&self.path), by, &values);
        result
    }

    /// For a value without parts, or one whose sides have different kinds.
    fn choose(&mut self, node: &FieldNode, sides: Sides<'_, 'a>, layout: &Layout) -> Merged<'a> {
        let [stored, from, to] = sides;
        if from == to {
            return Ok(stored.cloned());
        }
        if stored == from {
            return Ok(to.cloned());
        }
        if stored == to && *layout != Layout::Sum {
            if from.and(to).and_then(Json::number).is_some()
                && !matches!(layout, Layout::First | Layout::Whole)
            {
                self.caution(CautionKind::SameNumber);
            }
            return Ok(stored.cloned());
        }
        let is_array = |side| matches!(side, Some(&Json::Array(_)));
        let kind = match layout {
            Layout::Sum => {
                return Err(clash(
                    &self.path,
                    "was changed by another save too, and `sum` adds only numbers",
                ));
            }
            Layout::Text => return self.merge_text(sides),
            Layout::First => {
                self.caution(CautionKind::RivalFirst);
                self.lose(to, self.stamp.1, LossCause::Overruled);
                return Ok(self.step("first", sides, stored.cloned()));
            }
            Layout::Whole | Layout::LastWrite => CautionKind::RivalWhole,
            Layout::Latest if !(is_array(stored) && is_array(to)) => CautionKind::RivalValue,
            _ if stored.is_none() || to.is_none() => CautionKind::TakesAlong,
            _ => {
                self.has_open_field = true;
                return Ok(if self.prefers_stored { stored } else { to }.cloned());
            }
        };
        self.caution(kind);
        self.lose(stored, saved_at_ms(node), LossCause::Overruled);
        Ok(self.step("the later save", sides, to.cloned()))
    }

    fn merge_text(&mut self, sides: Sides) -> Merged<'a> {
        let texts = sides.map(|side| match side {
            None | Some(Json::Scalar("null")) => Some("".into()),
            Some(Json::Scalar(quoted)) if quoted.starts_with('"') => unquote(quoted).ok(),
            Some(_) => None,
        });
        let [Some(stored), Some(from), Some(to)] = &texts else {
            let why = "was changed by another save too, and `text` merges only strings";
            return Err(clash(&self.path, why));
        };
        let why = "has a passage that another save has changed, moved or reformatted";
        let merged = text::merge([stored, from, to]).ok_or_else(|| clash(&self.path, why))?;
        let mut quoted = String::new();
        write_string(&merged, &mut quoted);
        let merged = Json::Scalar(self.scratch.0.alloc_str(&quoted));
        Ok(self.step("text", sides, Some(merged)))
    }

    /// Two writers may have given one id to different things.
    pub fn note_twin(&mut self, sides: Sides) {
        if matches!(sides, [Some(stored), None, Some(to)] if stored != to) {
            self.caution(CautionKind::AddedTwice);
        }
    }

    fn note_removal(&mut self, node: &FieldNode, [stored, from, to]: Sides) {
        if to.is_none() && stored.is_some() && stored != from {
            self.take_along(node, stored);
        }
    }

    /// Notes that the writer removes a value which another save has changed or moved.
    pub fn take_along(&mut self, node: &FieldNode, stored: Option<&Json>) {
        self.caution(CautionKind::TakesAlong);
        self.lose(stored, saved_at_ms(node), LossCause::Voided);
    }

    /// Notes that the writer's change here has no effect.
    pub fn void(&mut self, to: Option<&Json>) {
        self.voided.insert(self.path.clone());
        if self.saved.voided.len() < PATHS_NOTED_MAX {
            self.saved.voided.push(path_text(&self.path));
        }
        self.lose(to, self.stamp.1, LossCause::Voided);
    }

    fn lose(&mut self, value: Option<&Json>, at_ms: u64, cause: LossCause) {
        self.saved.has_dropped_unseen = true;
        let first = self.losses.changes.len();
        if let Some(value) = value {
            self.losses.note(value, at_ms, cause);
        }
        if let Some(change) = self.losses.changes.get_mut(first) {
            change.path = path_text(&self.path);
        }
    }

    fn caution(&mut self, kind: CautionKind) {
        let cautions = &mut self.saved.cautions;
        if cautions.iter().all(|it| it.kind != kind) {
            let paths = Vec::new();
            cautions.push(Caution { kind, paths });
        }
        let known = cautions.iter_mut().find(|it| it.kind == kind);
        if let Some(caution) = known.filter(|it| it.paths.len() < PATHS_NOTED_MAX) {
            caution.paths.push(path_text(&self.path));
        }
    }
}

fn is_unchanged(from: Option<&Json>, to: Option<&Json>) -> bool {
    match (from, to) {
        (Some(from), Some(to)) => from.is_identical(to),
        _ => from.is_none() && to.is_none(),
    }
}

/// None for another kind of value. Null counts as a missing number.
fn count<'a>(side: Option<&Json<'a>>) -> Option<Option<&'a str>> {
    match side {
        Some(json) if !json.is_null() => json.number().map(Some),
        _ => Some(None),
    }
}

fn saved_at_ms(node: &FieldNode) -> u64 {
    let mut latest = 0;
    node.visit(&mut |node| latest = (node.values.iter()).fold(latest, |ms, it| ms.max(it.at_ms)));
    latest
}

/// Every member of any side, in the stored order, with the writer's new and moved ones after their predecessors.
fn arrange<'m, 'j, 'a>(
    [stored, from, to]: &'m [Members<'j, 'a>; 3],
    has_order: bool,
) -> Vec<(&'m Name<'a>, Sides<'j, 'a>)> {
    let mut rows =
        Vec::from_iter((stored.iter()).map(|(name, it)| (name, [Some(*it), None, None])));
    let mut known: Option<BTreeMap<&Name, usize>> = None;
    let mut indices = Vec::with_capacity(to.len());
    for (side, members) in [(2, to), (1, from)] {
        for (index, (name, member)) in members.iter().enumerate() {
            let index = if stored.get(index).is_some_and(|(own, _)| own == name) {
                index
            } else {
                let names = || stored.iter().map(|(name, _)| name).zip(0..).collect();
                *known
                    .get_or_insert_with(names)
                    .entry(name)
                    .or_insert(rows.len())
            };
            if index == rows.len() {
                rows.push((name, [None; 3]));
            }
            rows[index].1[side] = Some(*member);
            indices.extend((side == 2).then_some(index));
        }
    }
    let moved = |new: &Members| moved_members(if has_order { from } else { new }, new);
    let (unsteady, mut movers) = (moved(stored), moved(to));
    for (is_mover, index) in movers.iter_mut().zip(&indices) {
        *is_mover |= *index >= stored.len();
    }
    let is_anchor = |index: usize| !unsteady[index];
    let ranks = ranks(rows.len(), &indices, &movers, tail_of(&movers), is_anchor);
    let mut ranked = Vec::from_iter(ranks.into_iter().zip(rows));
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, row)| row).collect()
}
