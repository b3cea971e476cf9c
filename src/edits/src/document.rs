//! A document with its stamps, as one replica has it.
//!
//! Invariant: it holds the effect of every save in its clock, so a stamp of such a save that it lacks was replaced or removed.

use crate::cautions::{Caution, CautionKind, Cautions};
use crate::choices;
use crate::defaults::{self, SuppliedField};
use crate::deferral::{Deferral, PendingSaves};
use crate::difference::{DocumentEdit, DocumentError, SaveDifference};
use crate::encoding::{self, Damaged, StampsHeader, StoredDocument};
use crate::join::join;
use crate::layout::Layout;
use crate::losses::{Losses, LostChange};
use crate::node::{
    Addition, FieldNode, FieldValue, GROUND, Stamp, dots, find, has, insert, supports,
};
use crate::ordered::{self, MergeScratch, OrderedEdit};
use crate::overruled::{OverruledSearch, is_old_conflict};
use crate::resplit;
use crate::saved::Saved;
use crate::seen::{SaveActor, SaveDot, SeenSaves};
use crate::undecided::overlooked;
use crate::view::View;
use rejoin_json::Json;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use xxhash_rust::xxh3::xxh3_64;

/// The default has had no save.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Document<'a> {
    header: StampsHeader,
    clock: SeenSaves,
    deferred: BTreeMap<SaveDot, Deferral>,
    root: FieldNode<'a>,
}

/// Who saves, and when.
#[derive(Debug, Clone, Copy)]
pub struct Save<'s> {
    pub dot: SaveDot,
    pub at_ms: u64,
    /// The context of the document that the writer started from.
    pub seen: &'s SeenSaves,
    /// Earlier saves may have had another layout. Otherwise what looks like a conversion has taken the place of `null`.
    pub has_rule_changed: bool,
    /// It follows all other saves of its key, and a validator judges its result.
    pub is_ordered: bool,
}

impl<'a> Document<'a> {
    /// Reads what `store` has made.
    pub fn load(value: Option<&'a [u8]>, stamps: &'a [u8]) -> Result<Self, Damaged> {
        let (header, clock, deferred, root) = encoding::decode(value, stamps)?;
        Ok(Self {
            header,
            clock,
            deferred,
            root,
        })
    }

    /// From now on it is stored in the current format, and not in that of 0.5.0. It goes on showing what it does.
    pub fn renew(&mut self, layout: &Layout) {
        if !self.header.is_renewed {
            self.set_earlier_arrays_aside(layout);
            self.header.is_renewed = true;
        }
    }

    /// Names the rule under which it is read or saved, and forgets the choices of any other. None forgets all, and keeps no new ones.
    pub fn follow_rule(&mut self, rule: Option<u64>) {
        if self.header.rule.is_some() && self.header.rule != rule {
            self.root.visit_mut(&mut |node| node.choice = None);
        }
        self.header.rule = rule;
    }

    /// The plain JSON with each field's chosen or latest value, and the stamps. A document that is too long goes into the stamps.
    pub fn store(&mut self, layout: &Layout, value_bytes_max: usize) -> StoredDocument {
        self.store_shown(&[], layout, value_bytes_max)
    }

    /// The same, with the rule's choices. `shown` is what a reader has got of this very document: one value, or siblings.
    pub fn store_shown(
        &mut self,
        shown: &[Json<'a>],
        layout: &Layout,
        value_bytes_max: usize,
    ) -> StoredDocument {
        self.root.open_concurrent(layout);
        let is_renewed = self.header.is_renewed;
        let keeps_choices = is_renewed && self.header.rule.is_some();
        let shown = if keeps_choices { shown } else { &[] };
        choices::adopt(&mut self.root, &[GROUND], &Vec::from_iter(shown), layout);
        self.root.visit_mut(&mut |node| {
            node.choice
                .take_if(|choice| !keeps_choices || !choice.is_among(&node.values));
            node.moved.take_if(|_| !is_renewed);
        });
        let view = View::new(&self.root, &[GROUND], layout);
        let stored = encoding::encode(
            self.header,
            (&self.clock, &self.deferred, &self.root),
            view.as_ref(),
            shown.first().filter(|_| shown.len() == 1),
            value_bytes_max,
        );
        // Plain stamps do not name the rule.
        if !is_renewed || encoding::is_plain(&stored.stamps) {
            self.header.rule = None;
        }
        stored
    }

    /// None if the document does not exist. Afterwards, the document is only fit for reading.
    pub fn view(&mut self, layout: &Layout) -> Option<View<'_, 'a>> {
        self.renew(layout);
        resplit::unite_remnants(&mut self.root, layout);
        View::new(&self.root, &[GROUND], layout)
    }

    fn set_earlier_arrays_aside(&mut self, layout: &Layout) {
        if layout.has_latest() {
            self.root.open_concurrent(layout);
            choices::set_earlier_arrays_aside(&mut self.root, layout);
        }
    }

    /// The context of its view.
    pub fn clock(&self) -> &SeenSaves {
        &self.clock
    }

    /// Forgets retired actors, and counts as removed what the further saves have written. The clock must cover all stamps.
    pub fn set_clock(&mut self, clock: BTreeMap<SaveActor, u64>) {
        self.clock.clock = clock;
    }

    /// Whether this is still the document that a writer has read, and not a deleted one or its successor.
    pub fn is_known_to(&self, seen: &SeenSaves) -> bool {
        self.root
            .additions
            .iter()
            .any(|addition| seen.covers(addition.dot))
    }

    /// The result follows the rule of `self`, and is stored only as a part of a save. Returns the changes that the join voids.
    pub fn join(&mut self, mut other: Self) -> Vec<LostChange> {
        other.follow_rule(self.header.rule);
        self.header.is_renewed |= other.header.is_renewed;
        let clocks = [&self.clock, &other.clock];
        resplit::unite_diverged(&mut self.root, &mut other.root, clocks);
        join(&mut self.root, other.root, clocks);
        self.join_deferrals(other.deferred, &other.clock);
        for (actor, counter) in other.clock.clock {
            self.clock.advance(SaveDot { actor, counter });
        }
        self.carry_out(.., None);
        let removers = Vec::from_iter(self.deferred.values().map(|it| it.seen.clone()));
        self.prune_noting(|dot| removers.iter().any(|seen| seen.covers(dot)))
            .changes
    }

    /// What one side has found to be a false claim, or has stopped waiting for, the other does not bring back.
    fn join_deferrals(&mut self, mut theirs: BTreeMap<SaveDot, Deferral>, their_clock: &SeenSaves) {
        self.deferred.retain(|dot, mine| match theirs.remove(dot) {
            Some(same) => {
                mine.seen.restrict_to(&same.seen);
                mine.own.take_if(|_| same.own.is_none());
                true
            }
            None => !their_clock.covers(*dot),
        });
        theirs.retain(|dot, _| !self.clock.covers(*dot));
        self.deferred.extend(theirs);
    }

    fn carry_out(&mut self, saves: impl RangeBounds<SaveDot>, ordered: Option<&Layout>) {
        let pending = PendingSaves {
            clock: &self.clock,
            deferred: &self.deferred,
        };
        pending.carry_out(&mut self.root, saves, ordered);
    }

    /// After an error, the document must not be used.
    pub fn save(
        &mut self,
        save: Save,
        edit: DocumentEdit<'_, 'a>,
        layout: &Layout,
    ) -> Result<Saved, DocumentError> {
        let Save {
            dot,
            at_ms,
            seen,
            has_rule_changed,
            is_ordered,
        } = save;
        // These saves came first, so their writers cannot have seen this one, whatever their contexts claim.
        for deferral in self.deferred.values_mut() {
            deferral.seen.end_before(dot);
        }
        let is_current = seen.includes(&self.clock) && self.clock.includes(seen);
        let difference = SaveDifference {
            dot,
            at_ms,
            seen,
            is_current,
            has_rule_changed,
            is_ordered,
            has_moved: Cell::new(false),
        };
        difference.note(&mut self.root, edit, layout)?;
        let [siblings, from] = [edit.siblings, edit.from].map(Vec::from_iter);
        if let Some(path) = overlooked(&self.root, (dot, seen), &siblings, &from) {
            return Err(DocumentError::Undecided { path });
        }
        let has_moved = difference.has_moved.get() && self.header.is_renewed;
        self.clock.advance(dot);
        let cautions = Cautions::new(&self.root, dot, seen, edit.to, layout);
        let mut saved = Saved {
            crowd: has_moved.into(),
            ..Saved::default()
        };
        if has_moved || self.root.intents.contains_key(&dot) {
            self.deferred.insert(
                dot,
                Deferral {
                    at_ms,
                    seen: seen.clone(),
                    own: None,
                },
            );
            self.carry_out(dot..=dot, is_ordered.then_some(layout));
            report(&self.root, dot, "", &mut saved);
        }
        let losses = self.prune_noting(|dot| seen.covers(dot));
        saved.has_dropped_unseen = !losses.saves.is_empty();
        saved.cautions = cautions.finish(&losses.saves);
        saved.lost = losses.changes;
        resplit::adopt_united(&mut self.root, dot, at_ms, layout, false)
            .map_err(|path| DocumentError::Resplit { path })?;
        self.root.drop_spent_additions();
        Ok(saved)
    }

    /// Makes a three-way save, which must follow all other saves of its key. After an error, the document must not be used.
    ///
    /// If both sides have changed a field that only the resolver can decide, the document gets the writer's value. It is then also
    /// returned with the stored values, and `amend` has to follow.
    pub fn save_in_order(
        &mut self,
        save: Save,
        edit: OrderedEdit<'_, 'a>,
        layout: &Layout,
        scratch: &'a MergeScratch,
    ) -> Result<(Saved, Option<Json<'a>>), DocumentError> {
        let is_current = save.seen.includes(&self.clock);
        self.begin_lineage(save.dot);
        let stamp = (save.dot, save.at_ms);
        let seen = (!is_current).then_some(save.seen);
        ordered::save(&mut self.root, stamp, seen, edit, layout, scratch)
    }

    /// Deletes the document in the same order, unless it is a successor of the one that the writer has seen.
    pub fn delete_in_order(&mut self, save: Save) -> Saved {
        let is_known = self.is_known_to(save.seen);
        let has_missed = !save.seen.includes(&self.clock);
        self.begin_lineage(save.dot);
        if is_known {
            self.root = FieldNode::default();
        }
        let caution = Caution {
            kind: CautionKind::TakesAlong,
            paths: Vec::new(),
        };
        Saved {
            has_dropped_unseen: is_known && has_missed,
            cautions: Vec::from_iter((is_known && has_missed).then_some(caution)),
            ..Saved::default()
        }
    }

    /// Changes the result of the three-way save `dot` to what a plugin has made of it.
    pub fn amend(
        &mut self,
        (dot, at_ms): (SaveDot, u64),
        result: &Json<'a>,
        layout: &Layout,
    ) -> Result<(), DocumentError> {
        ordered::amend(&mut self.root, (dot, at_ms), result, layout)
    }

    fn begin_lineage(&mut self, dot: SaveDot) {
        self.abandon(&Vec::from_iter(self.deferred.keys().copied()));
        self.clock.advance(dot);
        let numbers = [dot.actor.0, dot.actor.1, dot.counter].map(u64::to_le_bytes);
        self.header.lineage = Some(xxh3_64(numbers.as_flattened()));
    }

    /// Whether a reader gets a value.
    pub fn exists(&self) -> bool {
        !self.root.values_within(&[GROUND]).is_empty()
    }

    /// Completes the save `dot`, which had no `from`, and whose writer has started from these defaults.
    pub fn set_defaults_aside(&mut self, defaults: &Json, dot: SaveDot, layout: &Layout) {
        defaults::set_aside(&mut self.root, defaults, dot, layout);
        self.prune();
    }

    /// Completes the save `dot`, whose writer's type has filled in these parts of `to`.
    pub fn set_defaults_aside_at(
        &mut self,
        to: &Json,
        fields: &[SuppliedField],
        dot: SaveDot,
        layout: &Layout,
    ) {
        defaults::set_aside_at(&mut self.root, to, fields, dot, layout);
        self.prune();
    }

    /// The context from which a writer can go on with the document that it has saved under `dot`, without seeing the merged one.
    pub fn seen_after(&self, mut seen: SeenSaves, dot: SaveDot) -> SeenSaves {
        seen.insert(dot);
        if seen.dots.len() > 1 {
            let named = encoding::saves(&BTreeMap::new(), &self.root);
            seen.dots
                .retain(|own| *own == dot || named.contains_key(own) || !self.clock.covers(*own));
        }
        seen
    }

    /// Completes a save that has found no document, by keeping the writer's own while all of those fit into `bytes_max`.
    pub fn keep_own(&mut self, save: Save, to: &Json, bytes_max: usize) {
        for (dot, deferral) in &mut self.deferred {
            deferral.own.take_if(|_| save.seen.covers(*dot));
        }
        let own = to.compact();
        if self.header.is_renewed
            && self.own_bytes() + own.len() <= bytes_max
            && let Some(deferral) = self.deferred.get_mut(&save.dot)
        {
            deferral.own = Some(own.into());
        }
    }

    /// The part of the stamps that `keep_own` has filled.
    pub fn own_bytes(&self) -> usize {
        let documents = self.deferred.values().filter_map(|it| it.own.as_deref());
        documents.map(str::len).sum()
    }

    /// The time and the document of each writer whose last save waits for `other`, which it cannot be joined with.
    pub fn waiting_for(&self, other: &Document) -> Vec<(u64, &str)> {
        let is_last = |dot| !self.deferred.values().any(|later| later.seen.covers(dot));
        (self.deferred.iter())
            .filter(|(dot, save)| other.is_known_to(&save.seen) && is_last(**dot))
            .filter_map(|(_, save)| Some((save.at_ms, save.own.as_deref()?)))
            .collect()
    }

    /// When each of the deferred saves was made, the oldest first.
    pub fn deferred(&self) -> Vec<(u64, SaveDot)> {
        let mut saves = Vec::from_iter(
            self.deferred
                .iter()
                .map(|(dot, deferral)| (deferral.at_ms, *dot)),
        );
        saves.sort_unstable();
        saves
    }

    /// Stops waiting for what these saves have seen. What they have done so far stays.
    pub fn abandon(&mut self, saves: &[SaveDot]) {
        self.deferred.retain(|dot, _| !saves.contains(dot));
        self.prune();
    }

    /// Leaves each field only the value that it has in `winner`, as a part of the save that was just made under `dot`.
    pub fn keep_only(&mut self, winner: &Json<'a>, dot: SaveDot, at_ms: u64) {
        keep_only(&mut self.root, winner, dot, at_ms);
        self.prune();
        self.root.drop_spent_additions();
    }

    /// The concurrent values that have lost to `shown`, which a reader has got of this document.
    pub fn overruled(&mut self, shown: &Json, layout: &Layout) -> Vec<LostChange> {
        self.find_overruled(shown, layout, None)
    }

    /// Whether a field has a conflict whose values were all saved before this time.
    pub fn has_old_conflict(&self, before_ms: u64) -> bool {
        let mut is_found = false;
        (self.root).visit(&mut |node| is_found |= is_old_conflict(node, before_ms));
        is_found
    }

    /// Leaves such fields only the value that they have in `shown`, and returns the others. A save has to follow.
    pub fn end_old_conflicts(
        &mut self,
        shown: &Json,
        layout: &Layout,
        before_ms: u64,
    ) -> Vec<LostChange> {
        self.find_overruled(shown, layout, Some(before_ms))
    }

    fn find_overruled(
        &mut self,
        shown: &Json,
        layout: &Layout,
        ends_before_ms: Option<u64>,
    ) -> Vec<LostChange> {
        self.root.open_concurrent(layout);
        let mut search = OverruledSearch {
            ends_before_ms,
            losses: Losses::default(),
        };
        search.visit(&mut self.root, &[GROUND], shown, layout);
        search.losses.changes
    }

    fn prune(&mut self) {
        self.prune_noting(|_| true);
    }

    fn prune_noting(&mut self, is_seen: impl Fn(SaveDot) -> bool) -> Losses {
        self.deferred
            .retain(|_, deferral| !self.clock.includes(&deferral.seen));
        let mut losses = Losses::default();
        (self.root).prune(&[GROUND], &self.deferred, &is_seen, &mut losses);
        losses
    }
}

fn report(node: &FieldNode, dot: SaveDot, path: &str, saved: &mut Saved) {
    let addition = find(&node.additions, dot);
    if let Some(value) = find(&node.values, dot) {
        let rivals = if addition.is_some_and(|addition| addition.content == Addition::Written) {
            node.additions
                .iter()
                .filter(|other| other.content == Addition::Written)
                .count()
        } else if node.is_implied(value) {
            0
        } else {
            node.values
                .iter()
                .filter(|other| !node.is_implied(other))
                .count()
        };
        saved.crowd = saved.crowd.max(rivals);
        if value.rests_on.is_empty()
            || addition.is_some_and(|addition| addition.rests_on.is_empty())
        {
            saved.voided.push(path.to_owned());
        }
    }
    for child in node
        .children
        .iter()
        .filter(|child| child.intents.contains_key(&dot))
    {
        report(
            child,
            dot,
            &format!("{path:.200}/{:.100}", child.name),
            saved,
        );
    }
}

fn keep_only<'a>(node: &mut FieldNode<'a>, winner: &Json<'a>, dot: SaveDot, at_ms: u64) {
    let mut splits = Vec::from_iter(node.values.iter().filter_map(|value| value.content.split()));
    splits.dedup();
    let parts = splits
        .into_iter()
        .filter(|split| {
            let mut values = node.shown_values();
            !values.any(|value| value.content.is_split_otherwise(split))
        })
        .find_map(|split| Some((split, split.members(winner)?)));
    if let Some((split, members)) = parts {
        let needless = node.prefer(&split.clone(), &dots(&node.values));
        node.values.retain(|value| !has(&needless, value.dot));
        let members = BTreeMap::from_iter(members);
        for child in &mut node.children {
            if let Some(member) = members.get(&child.name) {
                keep_only(child, member, dot, at_ms);
            }
        }
    } else if node.values.len() > 1 {
        keep_value(node, FieldValue::Whole(winner.clone()), dot, at_ms);
    }
}

/// Never rests a stored value on more than before: another replica may have replaced it, which would leave an addition without a value.
fn keep_value<'a>(node: &mut FieldNode<'a>, content: FieldValue<'a>, dot: SaveDot, at_ms: u64) {
    // If the field had this value already, a second stamp would conflict with the next edit of whoever has read the first.
    let is_repeated = node
        .values
        .iter()
        .any(|value| value.dot != dot && value.content == content && !value.is_spare());
    let (winners, losers): (Vec<_>, Vec<_>) = node
        .values
        .iter()
        .partition(|value| value.content == content && !(is_repeated && value.dot == dot));
    let is_stored = winners.iter().any(|value| !value.is_spare());
    let rests_on = if is_stored
        && losers
            .iter()
            .all(|loser| loser.dot == dot || loser.is_spare())
    {
        let Some(own) = losers.into_iter().find(|loser| loser.dot == dot) else {
            return;
        };
        let served = supports(winners.into_iter().filter(|value| !value.is_spare()));
        let bare = Vec::from_iter(
            own.rests_on
                .iter()
                .copied()
                .filter(|below| !has(&served, *below) && !node.is_implied(own)),
        );
        node.values.retain(|value| value.dot != dot);
        bare
    } else {
        // Two replicas that each kept another of the stored values would end up with neither, so that choice needs a new stamp.
        let all = supports(
            node.values
                .iter()
                .filter(|value| !(is_stored && node.is_implied(value))),
        );
        node.values.clear();
        all
    };
    insert(
        &mut node.values,
        Stamp {
            dot,
            at_ms,
            rests_on: rests_on.into(),
            is_waiting: false,
            ceded: None,
            content,
        },
    );
}
