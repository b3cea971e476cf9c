//! The order of a list's members, in saves and in joins.
//!
//! Invariant: only the members that one side has moved or added are placed. All others keep their order.

use crate::node::{FieldNode, MemberMove, find};
use crate::seen::SeenSaves;
use crate::split::Members;
use std::collections::BTreeMap;

/// For each member of `new`, whether it is among the fewest whose moves explain that order.
pub fn moved_members(old: &Members, new: &Members) -> Vec<bool> {
    let mut moved = vec![false; new.len()];
    if old.iter().zip(new).all(|(old, new)| old.0 == new.0) {
        return moved;
    }
    let before = BTreeMap::from_iter(old.iter().map(|(name, _)| &name[..]).zip(0_usize..));
    // For each length, the ascending run that ends lowest: its last rank, and where that member is in `new`.
    let mut runs: Vec<(usize, usize)> = Vec::new();
    let mut predecessors = vec![None; new.len()];
    for (index, (name, _)) in new.iter().enumerate() {
        let Some(&rank) = before.get(&name[..]) else {
            continue;
        };
        moved[index] = true;
        let length = runs.partition_point(|(last, _)| *last < rank);
        predecessors[index] = runs[..length].last().map(|(_, index)| *index);
        match runs.get_mut(length) {
            Some(run) => *run = (rank, index),
            None => runs.push((rank, index)),
        }
    }
    let mut staying = runs.last().map(|(_, index)| *index);
    while let Some(index) = staying {
        moved[index] = false;
        staying = predecessors[index];
    }
    moved
}

/// Applies a writer's order, which `indices` has, and updates them. What the writer has put last also follows what others have appended.
pub fn follow_save(list: &mut FieldNode, indices: &mut [usize], moved: &[bool], seen: &SeenSaves) {
    let movers = Vec::from_iter(
        (indices.iter().zip(moved))
            .map(|(index, moved)| *moved || list.children[*index].additions.is_empty()),
    );
    arrange(list, indices, &movers, tail_of(&movers), seen);
}

/// Applies the moves of `theirs` that `mine` does not know. `indices` has the place of each of their members, and is updated.
pub fn follow_join(
    mine: &mut FieldNode,
    theirs: &FieldNode,
    indices: &mut [usize],
    [my_clock, their_clock]: [&SeenSaves; 2],
) {
    if !(mine.values.iter().chain(&theirs.values)).any(|value| value.content.is_list()) {
        return;
    }
    let mut movers = Vec::with_capacity(indices.len());
    let mut has_steady = false;
    for (index, other) in indices.iter().zip(&theirs.children) {
        let own = &mut mine.children[*index];
        let rival = unseen_move(other, my_clock);
        let is_mover = match unseen_move(own, their_clock) {
            Some(known) => rival > Some(known),
            None => rival.is_some() || is_replaced(own, other, their_clock),
        };
        if is_mover {
            own.moved = other.moved;
        }
        has_steady |= !is_mover;
        movers.push(is_mover);
    }
    // Two lists that have no member in common follow each other.
    let tail = if has_steady { movers.len() } else { 0 };
    arrange(mine, indices, &movers, tail, their_clock);
}

/// Whether the member stays only by the other side's addition, if at all.
fn is_replaced(own: &FieldNode, other: &FieldNode, their_clock: &SeenSaves) -> bool {
    (own.additions.iter())
        .all(|stamp| their_clock.covers(stamp.dot) && find(&other.additions, stamp.dot).is_none())
}

fn unseen_move(member: &FieldNode, seen: &SeenSaves) -> Option<MemberMove> {
    member.moved.filter(|moved| !seen.covers(moved.dot))
}

/// Whether it is where those who have seen these saves know it to be.
fn is_steady(member: &FieldNode, seen: &SeenSaves) -> bool {
    unseen_move(member, seen).is_none()
        && member.additions.iter().any(|stamp| seen.covers(stamp.dot))
}

/// Sorts each mover after its nearest anchor in `indices`, and those from `tail` on to the end of all `count` members.
pub fn ranks(
    count: usize,
    indices: &[usize],
    movers: &[bool],
    tail: usize,
    is_anchor: impl Fn(usize) -> bool,
) -> Vec<(Option<usize>, Option<usize>)> {
    let mut ranks = Vec::from_iter((0..count).map(|index| (Some(index), None)));
    let mut anchor = None;
    for (step, (&index, is_mover)) in indices.iter().zip(movers).enumerate() {
        if *is_mover {
            ranks[index] = (if step < tail { anchor } else { Some(count) }, Some(step));
        } else if is_anchor(index) {
            anchor = Some(index);
        }
    }
    ranks
}

/// Where the movers begin that no other member follows.
pub fn tail_of(movers: &[bool]) -> usize {
    let last = movers.iter().rposition(|is_mover| !is_mover);
    last.map_or(0, |last| last + 1)
}

fn arrange(
    list: &mut FieldNode,
    indices: &mut [usize],
    movers: &[bool],
    tail: usize,
    seen: &SeenSaves,
) {
    if !movers.contains(&true) {
        return;
    }
    let count = list.children.len();
    let is_anchor = |index: usize| is_steady(&list.children[index], seen);
    let ranks = ranks(count, indices, movers, tail, is_anchor);
    if ranks.is_sorted() {
        return;
    }
    let mut order = Vec::from_iter(0..count);
    order.sort_by_key(|index| ranks[*index]);
    let mut places = vec![0; count];
    for (place, index) in order.iter().enumerate() {
        places[*index] = place;
    }
    list.reorder(&mut order);
    for index in indices {
        *index = places[*index];
    }
}
