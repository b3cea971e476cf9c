//! An editing history: what clients do, and how their updates reach the replicas.
//!
//! Makes and shrinks histories, and calls no plugin.
//!
//! Invariant: every history can be run. An edit that was dropped, or could not be made, is left out of a delivery.

use crate::guest::call_types::EditKind;
use crate::laws::rng::SplitMix64;
use serde::{Deserialize, Serialize};

/// Formats often encode an actor in a varying number of bytes, and order concurrent edits by it.
const ACTORS: [[u32; 3]; 3] = [[1, 2, 3], [3, 1, 2], [200, 7, 40_000]];
/// Every so many histories, one is long.
const LONG_ONE_IN: u64 = 16;
/// Edits that a long history has in addition.
const LONG_EDITS: u32 = 16;

/// What the clients do, and one way in which replicas merge it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EditHistory {
    pub(super) steps: Vec<EditStep>,
    pub(super) delivery: Delivery,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum EditStep {
    /// The id is also the write time, so ids ascend.
    Edit {
        id: u32,
        actor: u32,
        kind: EditKind,
        seed: u64,
    },
    /// One actor gets all that another has.
    Sync { from: u32, to: u32 },
}

/// An expression over `resolve`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Delivery {
    /// What the edit with this id puts.
    Update(u32),
    /// The whole state of its actor after that edit.
    State(u32),
    Merge(Vec<Delivery>),
}

/// The steps of the history with this number. The first histories are short.
pub(super) fn steps(number: u64, rng: &mut SplitMix64) -> Vec<EditStep> {
    use EditKind::{Add, Remove, Replace};
    let actors = rng.pick(&ACTORS);
    let is_long = (number + 1).is_multiple_of(LONG_ONE_IN);
    let edits = 4 + (number % 8) as u32 + if is_long { LONG_EDITS } else { 0 };
    let mut steps = Vec::new();
    let mut actor = actors[0];
    for id in 0..edits {
        // Runs of one actor give the ranges that libraries join and split.
        if rng.one_in(2) {
            actor = rng.pick(&actors);
        }
        let from = rng.pick(&actors);
        if id > 0 && from != actor && rng.one_in(2) {
            steps.push(EditStep::Sync { from, to: actor });
        }
        let has_state = steps.iter().any(|step| match *step {
            EditStep::Edit { actor: owner, .. } | EditStep::Sync { to: owner, .. } => {
                owner == actor
            }
        });
        let kind = if has_state {
            rng.pick(&[Add, Add, Remove, Replace])
        } else {
            Add
        };
        let seed = rng.number();
        steps.push(EditStep::Edit {
            id,
            actor,
            kind,
            seed,
        });
    }
    steps
}

/// Ways to deliver all edits of these steps.
pub(super) fn deliveries(steps: &[EditStep], rng: &mut SplitMix64) -> Vec<Delivery> {
    let mut updates = Vec::new();
    let mut by_actor = std::collections::BTreeMap::<u32, Vec<u32>>::new();
    for step in steps {
        if let EditStep::Edit { id, actor, .. } = *step {
            updates.push(id);
            by_actor.entry(actor).or_default().push(id);
        }
    }
    let last_states = by_actor
        .values()
        .filter_map(|ids| ids.last())
        .map(|id| Delivery::State(*id));
    vec![
        Delivery::Merge(last_states.collect()),
        Delivery::Merge(
            by_actor
                .values()
                .map(|ids| Delivery::in_order(ids))
                .collect(),
        ),
        overlapping_ranges(&updates, rng),
        scattered(&updates, rng),
        Delivery::in_order(&shuffled_with_repeats(&updates, rng)),
        any_grouping(&updates, rng),
    ]
}

/// One replica has the beginning, another the end, and both the middle.
fn overlapping_ranges(updates: &[u32], rng: &mut SplitMix64) -> Delivery {
    let start = rng.below(updates.len());
    let end = start + 1 + rng.below(updates.len() - start);
    Delivery::Merge(vec![
        Delivery::in_order(&updates[..end]),
        Delivery::in_order(&updates[start..]),
    ])
}

/// Each update reaches one or two of three replicas, so each has gaps that the others fill.
fn scattered(updates: &[u32], rng: &mut SplitMix64) -> Delivery {
    let mut replicas = [const { Vec::new() }; 3];
    for id in updates {
        let first = rng.below(3);
        replicas[first].push(*id);
        if rng.one_in(3) {
            replicas[(first + 1) % 3].push(*id);
        }
    }
    Delivery::chain(replicas.iter().map(|ids| Delivery::in_order(ids)))
}

fn shuffled_with_repeats(updates: &[u32], rng: &mut SplitMix64) -> Vec<u32> {
    let mut ids = updates.to_vec();
    ids.extend([rng.pick(updates), rng.pick(updates)]);
    rng.shuffle(&mut ids);
    ids
}

/// Merges two to four values at a time, and a whole state among the updates.
fn any_grouping(updates: &[u32], rng: &mut SplitMix64) -> Delivery {
    let ids = shuffled_with_repeats(updates, rng);
    let mut parts: Vec<Delivery> = ids.into_iter().map(Delivery::Update).collect();
    parts.push(Delivery::State(updates[rng.small(updates.len())]));
    while parts.len() > 2 {
        rng.shuffle(&mut parts);
        let group = parts.split_off(parts.len().saturating_sub(2 + rng.small(3)));
        parts.push(Delivery::Merge(group));
    }
    Delivery::Merge(parts)
}

impl EditHistory {
    /// Histories with one step, one value or one level of grouping less.
    pub(super) fn smaller(&self) -> Vec<Self> {
        let fewer_steps = (0..self.steps.len()).rev().map(|index| {
            let mut smaller = self.clone();
            smaller.steps.remove(index);
            smaller
        });
        let simpler = self.delivery.smaller().into_iter().map(|delivery| Self {
            steps: self.steps.clone(),
            delivery,
        });
        fewer_steps.chain(simpler).collect()
    }
}

impl Delivery {
    /// As one replica that merges on put gets these updates.
    pub(super) fn in_order(ids: &[u32]) -> Self {
        Self::chain(ids.iter().copied().map(Self::Update))
    }

    pub(super) fn nothing() -> Self {
        Self::Merge(Vec::new())
    }

    fn chain(parts: impl Iterator<Item = Self>) -> Self {
        parts
            .reduce(|held, next| Self::Merge(vec![held, next]))
            .unwrap_or_else(Self::nothing)
    }

    fn smaller(&self) -> Vec<Self> {
        let Self::Merge(parts) = self else {
            return Vec::new();
        };
        let mut all = Vec::new();
        for (index, part) in parts.iter().enumerate() {
            let replaced =
                |with: &[Self]| Self::Merge([&parts[..index], with, &parts[index + 1..]].concat());
            all.push(replaced(&[]));
            if let Self::Merge(inner) = part {
                all.push(replaced(inner));
            }
            all.extend(
                part.smaller()
                    .into_iter()
                    .map(|smaller| replaced(&[smaller])),
            );
        }
        all
    }
}
