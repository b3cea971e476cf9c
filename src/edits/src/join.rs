//! Joins the stamps of one field, as two versions of a document have them.
//!
//! Invariant: a stamp survives unless the other side knows its save and lacks it. No field loses all its values that way.

use crate::node::{FieldNode, FieldValue, Stamp, find, insert};
use crate::order;
use crate::seen::SeenSaves;
use std::collections::BTreeMap;

/// The order of `mine` prevails, apart from the moves that it does not know.
pub fn join<'a>(mine: &mut FieldNode<'a>, mut theirs: FieldNode<'a>, clocks: [&SeenSaves; 2]) {
    open_like(mine, &theirs);
    open_like(&mut theirs, mine);
    let mut indices = mine.place(&Vec::from_iter(
        theirs.children.iter().map(|child| &child.name),
    ));
    order::follow_join(mine, &theirs, &mut indices, clocks);
    join_stamps(&mut mine.additions, theirs.additions, clocks);
    if have_kept_different_winners([&mine.values, &theirs.values], clocks) {
        (theirs.values.into_iter()).for_each(|value| insert(&mut mine.values, value));
    } else {
        join_stamps(&mut mine.values, theirs.values, clocks);
    }
    mine.intents.extend(theirs.intents);
    let choices = theirs.choice.into_iter().chain(mine.choice.take());
    mine.choice = choices
        .filter(|choice| choice.is_among(&mine.values))
        .max_by_key(|choice| choice.among.len());
    let mut others = BTreeMap::from_iter(indices.into_iter().zip(theirs.children));
    for (index, child) in mine.children.iter_mut().enumerate() {
        join(child, others.remove(&index).unwrap_or_default(), clocks);
    }
}

/// Each side has ended the same conflict, under another rule. The field would have no value left, so the conflict is open again.
fn have_kept_different_winners(
    [mine, theirs]: [&[Stamp<FieldValue>]; 2],
    [my_clock, their_clock]: [&SeenSaves; 2],
) -> bool {
    let loses_all = |own: &[Stamp<FieldValue>], others: &[Stamp<FieldValue>], clock: &SeenSaves| {
        let mut shown = own.iter().filter(|value| !value.is_spare()).peekable();
        shown.peek().is_some()
            && shown.all(|value| {
                find(others, value.dot).is_none()
                    && clock.covers(value.dot)
                    && value.content.split().is_none()
            })
    };
    loses_all(mine, theirs, their_clock) && loses_all(theirs, mine, my_clock)
}

fn open_like(node: &mut FieldNode, other: &FieldNode) {
    let mut splits = Vec::from_iter(
        other
            .values
            .iter()
            .filter_map(|value| value.content.split()),
    );
    splits.dedup();
    for split in splits {
        node.open(split, |dot| {
            find(&other.values, dot).is_some_and(|theirs| theirs.content.split() == Some(split))
        });
    }
}

fn join_stamps<T>(
    mine: &mut Vec<Stamp<T>>,
    mut theirs: Vec<Stamp<T>>,
    [my_clock, their_clock]: [&SeenSaves; 2],
) {
    mine.retain(|stamp| find(&theirs, stamp.dot).is_some() || !their_clock.covers(stamp.dot));
    theirs.retain(|stamp| find(mine, stamp.dot).is_some() || !my_clock.covers(stamp.dot));
    theirs.into_iter().for_each(|stamp| insert(mine, stamp));
}
