//! Carries out the intents of saves on the stamps that their writers have seen.
//!
//! Every save takes this path. One whose writer has seen more than the document stays deferred, and takes it again after each join.
//!
//! Invariant: a save undoes a stamp only if its writer has also seen one that the stamp rests on, because its context may cover a stamp
//! that was not shown yet. What its own stamps rest on follows from the context alone, so that all replicas agree on it.

use crate::layout::Layout;
use crate::node::{FieldNode, GROUND, Intent, Stamp, dots, has};
use crate::seen::{SaveDot, SeenSaves};
use crate::twins::{self, FieldKind};
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::rc::Rc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deferral {
    pub at_ms: u64,
    pub seen: SeenSaves,
    /// The writer's whole document, if the replica had none to apply the save to.
    pub own: Option<Rc<str>>,
}

/// One save on its way down the document.
#[derive(Clone)]
struct Descent<'d> {
    seen: &'d SeenSaves,
    /// The stamps of the level above that its context covers.
    covered: Rc<[SaveDot]>,
    /// Those of them that its writer has seen.
    shown: Rc<[SaveDot]>,
    /// Those that rest on nothing unknown to its writer, and so cannot have been hidden from it.
    known: Rc<[SaveDot]>,
}

pub struct PendingSaves<'d> {
    pub clock: &'d SeenSaves,
    pub deferred: &'d BTreeMap<SaveDot, Deferral>,
}

impl PendingSaves<'_> {
    /// Carries out the deferred saves whose dots are in `range`. A single save that follows all others of its key passes its layout as `ordered`.
    pub fn carry_out(
        &self,
        root: &mut FieldNode,
        range: impl RangeBounds<SaveDot>,
        ordered: Option<&Layout>,
    ) {
        let ground: Rc<[SaveDot]> = [GROUND].into();
        let saves = self.deferred.range(range).map(|(dot, deferral)| {
            let descent = Descent {
                seen: &deferral.seen,
                covered: Rc::clone(&ground),
                shown: Rc::clone(&ground),
                known: Rc::clone(&ground),
            };
            (*dot, descent)
        });
        self.descend(root, &saves.collect(), ordered.map(FieldKind::of_document));
    }

    /// All saves find what they have seen before any of it goes, so their order does not matter.
    fn descend(
        &self,
        node: &mut FieldNode,
        saves: &BTreeMap<SaveDot, Descent>,
        ordered: Option<FieldKind>,
    ) {
        let mut saves = BTreeMap::from_iter(
            node.intents
                .keys()
                .filter_map(|dot| Some((*dot, saves.get(dot)?.clone()))),
        );
        if saves.is_empty() {
            return;
        }
        rest(&mut node.additions, &saves);
        for (dot, save) in &mut saves {
            save.step(*dot, &node.additions);
        }
        rest(&mut node.values, &saves);
        let mut removed = Vec::new();
        let mut replaced = Vec::new();
        saves.retain(|dot, save| match node.intents[dot].clone() {
            Intent::Add if ordered.is_some() => false,
            Intent::Remove if let Some(kind) = ordered.filter(|_| !save.shown.is_empty()) => {
                twins::remove(node, kind, save.seen);
                false
            }
            Intent::Add => {
                removed.extend_from_slice(&save.known);
                false
            }
            Intent::Remove => {
                removed.extend_from_slice(&save.shown);
                false
            }
            Intent::Replace => {
                let served = Rc::clone(&save.covered);
                save.step(*dot, &node.values);
                if let Some(kind) = ordered {
                    save.shown = twins::replace(node, kind, (*dot, save.seen), &save.shown).into();
                }
                replaced.extend(
                    node.set_aside(&save.shown, &served, |old| self.awaits_only(old, save.seen)),
                );
                false
            }
            Intent::Enter(split) => {
                save.step(*dot, &node.values);
                node.open(&split, |dot| has(&save.covered, dot));
                // Whoever edits a container prefers it to a concurrent value of another kind.
                replaced.extend(node.prefer(&split, &save.shown));
                let others = dots(
                    node.values
                        .iter()
                        .filter(|value| value.content.split() != Some(&split)),
                );
                if !others.is_empty() {
                    for dots in [&mut save.covered, &mut save.shown] {
                        *dots = dots
                            .iter()
                            .copied()
                            .filter(|dot| !has(&others, *dot))
                            .collect();
                    }
                }
                true
            }
        });
        for child in node
            .children
            .iter_mut()
            .filter(|child| !child.intents.is_empty())
        {
            self.descend(child, &saves, ordered.map(|kind| kind.child(&child.name)));
        }
        removed.sort();
        replaced.sort();
        node.additions.retain(|stamp| !has(&removed, stamp.dot));
        node.values.retain(|stamp| !has(&replaced, stamp.dot));
    }

    /// Whether `seen` covers all that this save still waits for.
    fn awaits_only(&self, save: SaveDot, seen: &SeenSaves) -> bool {
        self.deferred
            .get(&save)
            .is_none_or(|Deferral { seen: awaited, .. }| {
                awaited.clock.iter().all(|(actor, count)| {
                    *count <= seen.count_of(*actor).max(self.clock.count_of(*actor))
                }) && awaited
                    .dots
                    .iter()
                    .all(|dot| seen.covers(*dot) || self.clock.covers(*dot))
            })
    }
}

impl Descent<'_> {
    fn step<T>(&mut self, own: SaveDot, stamps: &[Stamp<T>]) {
        let covered = Vec::from_iter(
            stamps
                .iter()
                .filter(|stamp| stamp.dot != own && self.seen.covers(stamp.dot)),
        );
        self.shown = dots(
            covered
                .iter()
                .copied()
                .filter(|stamp| stamp.rests_on_any(&self.shown)),
        )
        .into();
        let is_known = |stamp: &&Stamp<T>| {
            *stamp.rests_on == [GROUND]
                || !stamp.is_waiting && stamp.rests_on.iter().all(|dot| has(&self.known, *dot))
        };
        self.known = dots(covered.iter().copied().filter(is_known)).into();
        self.covered = covered.iter().map(|stamp| stamp.dot).collect();
    }
}

/// Rests the saves' own stamps on the level above.
fn rest<T>(stamps: &mut [Stamp<T>], saves: &BTreeMap<SaveDot, Descent>) {
    for stamp in stamps.iter_mut().filter(|stamp| stamp.is_waiting) {
        if let Some(save) = saves.get(&stamp.dot) {
            stamp.also_rest_on(&save.covered);
        }
    }
}
