//! Keeps a list whole when the layout changes under it.
//!
//! A document stores each list as it was split when someone first edited it, for example by `name`. A later layout may split it by `id`,
//! or not at all. The names of its members then mean nothing to a save, which has to *convert* the list by replacing it.
//!
//! Invariant: under any sequence of layouts, a save removes only members that its `from` has and its `to` lacks.

use crate::conflicts::is_outcome;
use crate::layout::Layout;
use crate::node::{FieldNode, FieldValue, Intent, Stamp, dots, find, has, insert, supports};
use crate::seen::{SaveActor, SaveDot, SeenSaves};
use crate::split::{Name, Split};
use crate::view::View;
use rejoin_json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// The stamp of a list that a join or a reader has put together. No clock covers it, and the next save puts its own dot in its place.
const UNITED: SaveDot = SaveDot {
    actor: SaveActor(0, 0),
    counter: u64::MAX,
};

/// One member of a list, as a reader sees it.
struct Member<'a> {
    json: Json<'a>,
    /// It has a stamp that the other side of a join does not know.
    is_changed: bool,
}

/// Whether the field holds a container of the kind of `to` that cannot be edited by the layout's split.
pub fn needs_conversion(node: &FieldNode, to: &Json, split: Option<&Split>) -> bool {
    node.shown_values().any(|value| match &value.content {
        _ if value.dot == UNITED => matches!(to, Json::Array(_)),
        FieldValue::Parts(stored) => stored.has_kind_of(to) && Some(stored) != split,
        FieldValue::Whole(json) => split.is_some_and(|split| {
            matches!(split, Split::Keyed(_))
                && split.has_kind_of(json)
                && split.members(json).is_none()
        }),
    })
}

/// Whether a writer can replace the field without undoing anything. A removal leaves no stamp, so only `from` shows that it was missed.
pub fn has_seen_all<'a>(
    node: &FieldNode<'a>,
    from: &Json<'a>,
    seen: &SeenSaves,
    layout: &Layout,
) -> bool {
    if has_stamp(node, |dot| dot != UNITED && !seen.covers(dot)) {
        return false;
    }
    let mut node = node.clone();
    unite_remnants(&mut node, layout);
    let Some(view) = View::new(&node, &supports(&node.additions), layout) else {
        return true;
    };
    // Two variants differ in every field that the resolver has decided for the writer.
    let variants = Vec::from_iter((0..view.variants().min(2)).map(|index| view.variant(index).0));
    is_outcome(&variants, from, layout)
}

/// Makes way for the value with which a save converts the field.
///
/// That value replaces what deferred saves have added to the list. Their removals alone would take a changed member out of a list
/// that has yet to arrive.
pub fn begin_conversion(node: &mut FieldNode) {
    drop_united(node);
    for member in &mut node.children {
        member.visit_mut(&mut |part| part.intents.clear());
    }
}

fn drop_united(node: &mut FieldNode) {
    node.values.retain(|value| value.dot != UNITED);
}

/// Whether the save edits a list inside an object that an unseen save has replaced as a whole. The edit would have no effect.
///
/// Stamps do not tell that from an object that was set to `null` and written anew, where voiding the edit is right.
pub fn misses_replaced_object(node: &FieldNode, dot: SaveDot, seen: &SeenSaves) -> bool {
    let is_object = |value: &&Stamp<FieldValue>| match &value.content {
        FieldValue::Whole(json) => Split::Fields.has_kind_of(json),
        FieldValue::Parts(split) => *split == Split::Fields,
    };
    !node.shown_values().any(|value| seen.covers(value.dot))
        && replacements(node, dot, seen).iter().any(is_object)
        && enters_list(node, dot)
}

/// Whether the save removes or changes a member of a list that an unseen conversion has written anew. That would have no effect.
pub fn misses_conversion(node: &FieldNode, split: &Split, dot: SaveDot, seen: &SeenSaves) -> bool {
    let conversions = replacements(node, dot, seen);
    if conversions.is_empty() {
        return false;
    }
    let unopened = conversions.iter().filter_map(|value| match &value.content {
        FieldValue::Whole(json) => split.members(json),
        FieldValue::Parts(_) => None,
    });
    let names = BTreeSet::from_iter(unopened.flatten().map(|(name, _)| name));
    let conversions = dots(conversions);
    node.children
        .iter()
        .filter(|child| child.intents.get(&dot).is_some_and(|it| *it != Intent::Add))
        .any(|child| {
            names.contains(&child.name)
                || child.additions.iter().any(|it| has(&conversions, it.dot))
        })
}

/// Opens concurrent values for a reader, and gives a converted container the members that were added to it concurrently.
///
/// Those rest on an implied value with the old split. As a sibling of its own, that *remnant* could win, and hide all other members.
pub fn unite_remnants(node: &mut FieldNode, layout: &Layout) {
    if node.values.len() > 1 {
        if let Some(split) = layout.split() {
            node.open(&split, |_| true);
        }
        if remnants(node).contains(&&Split::Fields) {
            node.open(&Split::Fields, |_| true);
        }
    }
    for child in &mut node.children {
        unite_remnants(child, layout.child(&child.name));
    }
    if node.values.len() > 1 && remnants(node).iter().any(|it| **it != Split::Fields) {
        let members = members(node, &SeenSaves::default());
        let lists = take_lists(node);
        put_united(node, members, &lists);
    }
}

/// Merges the lists that two sides have split in different ways. Otherwise each side would seem to have removed all of the other's members.
pub fn unite_diverged<'a>(
    mine: &mut FieldNode<'a>,
    theirs: &mut FieldNode<'a>,
    [my_clock, their_clock]: [&SeenSaves; 2],
) {
    let splits = mine.values.iter().find_map(|value| {
        let own = value.content.split()?;
        let other = find(&theirs.values, value.dot)?.content.split()?;
        (own != other).then(|| (own.clone(), other.clone()))
    });
    if let Some((my_split, their_split)) = splits {
        share_supports(mine, theirs);
        share_supports(theirs, mine);
        for child in mine.children.iter_mut().chain(&mut theirs.children) {
            unite_remnants(child, &Layout::Auto);
        }
        let merged = merge_members(
            (members(mine, their_clock), &my_split),
            (members(theirs, my_clock), &their_split),
        );
        let mut lists = take_lists(mine);
        lists.extend(take_lists(theirs));
        return put_united(mine, merged, &lists);
    }
    let containers = theirs.children.iter_mut();
    let mut containers = BTreeMap::from_iter(
        containers
            .filter(|child| is_opened(child))
            .map(|child| (child.name.clone(), child)),
    );
    for child in mine.children.iter_mut().filter(|child| is_opened(child)) {
        if let Some(other) = containers.get_mut(&child.name) {
            unite_diverged(child, other, [my_clock, their_clock]);
        }
    }
}

/// A list that still waits for its document on one side is not shown there, and would seem to have lost all its members.
fn share_supports(node: &mut FieldNode, other: &FieldNode) {
    for value in node.values.iter_mut().filter(|value| value.is_waiting) {
        if let Some(same) = find(&other.values, value.dot) {
            value.also_rest_on(&same.rests_on);
        }
    }
}

/// Gives the lists that a join has united to the save that stores them. Fails with the path of one that the save also writes as a whole.
///
/// They are stored in parts. The writer's context will cover them although it has not seen them, and must not replace them unchecked.
pub fn adopt_united(
    node: &mut FieldNode,
    dot: SaveDot,
    at_ms: u64,
    layout: &Layout,
    mut is_written: bool,
) -> Result<(), String> {
    is_written |= find(&node.values, dot).is_some_and(|own| own.content.split().is_none());
    if let Some(united) = find(&node.values, UNITED).cloned() {
        if is_written {
            return Err(String::new());
        }
        drop_united(node);
        insert(
            &mut node.values,
            Stamp {
                dot,
                at_ms,
                ..united
            },
        );
        for split in layout.split().into_iter().chain([Split::Set]) {
            node.open(&split, |value| value == dot);
        }
    }
    for child in &mut node.children {
        adopt_united(child, dot, at_ms, layout.child(&child.name), is_written)
            .map_err(|path| format!("/{}{path}", child.name))?;
    }
    Ok(())
}

/// The values that other saves have put in the place of earlier ones, unseen by this one.
fn replacements<'n, 'a>(
    node: &'n FieldNode<'a>,
    dot: SaveDot,
    seen: &SeenSaves,
) -> Vec<&'n Stamp<FieldValue<'a>>> {
    Vec::from_iter(node.shown_values().filter(|value| {
        value.dot != dot && !seen.covers(value.dot) && find(&node.additions, value.dot).is_none()
    }))
}

fn enters_list(node: &FieldNode, dot: SaveDot) -> bool {
    let enters = |child: &FieldNode| match child.intents.get(&dot) {
        Some(Intent::Enter(split)) => *split != Split::Fields || enters_list(child, dot),
        _ => false,
    };
    node.children.iter().any(enters)
}

fn is_opened(node: &FieldNode) -> bool {
    node.values.iter().any(|it| it.content.split().is_some())
}

fn has_stamp(node: &FieldNode, is_wanted: impl Fn(SaveDot) -> bool) -> bool {
    let mut is_found = false;
    node.visit(&mut |part| {
        is_found |= part.additions.iter().any(|stamp| is_wanted(stamp.dot))
            || part.values.iter().any(|stamp| is_wanted(stamp.dot));
    });
    is_found
}

fn splits<'n>(node: &'n FieldNode) -> BTreeSet<&'n Split> {
    let values = node.shown_values();
    values.filter_map(|value| value.content.split()).collect()
}

/// The splits that only implied values have, beside a container of the same kind.
fn remnants<'n>(node: &'n FieldNode) -> Vec<&'n Split> {
    let is_remnant = |split: &&Split| {
        node.shown_values()
            .any(|value| value.content.is_split_otherwise(split))
            && node
                .shown_values()
                .all(|value| value.content.split() != Some(split) || node.is_implied(value))
    };
    splits(node).into_iter().filter(is_remnant).collect()
}

/// The members of all the field's lists, those of remnants last. Of concurrent values in a member, the latest is taken.
fn members<'a>(node: &FieldNode<'a>, known: &SeenSaves) -> Vec<Member<'a>> {
    let mut members = Vec::new();
    for value in node.shown_values() {
        if let FieldValue::Whole(Json::Array(items)) = &value.content {
            members.extend(items.iter().map(|item| Member {
                json: item.clone(),
                is_changed: !known.covers(value.dot),
            }));
        }
    }
    let remnants = remnants(node);
    let mut splits = Vec::from_iter(splits(node).into_iter().filter(|it| **it != Split::Fields));
    splits.sort_by_key(|split| remnants.contains(split));
    for split in splits {
        let values = node.shown_values();
        let lists = dots(values.filter(|value| value.content.split() == Some(split)));
        members.extend(node.children.iter().filter_map(|child| {
            Some(Member {
                json: View::new(child, &lists, &Layout::Auto)?.variant(0).0,
                is_changed: has_stamp(child, |dot| !known.covers(dot)),
            })
        }));
    }
    members
}

/// Keeps what either side has changed, and what neither has removed. A member that both have changed is kept twice.
fn merge_members<'a>(
    (mine, my_split): (Vec<Member<'a>>, &Split),
    (theirs, their_split): (Vec<Member<'a>>, &Split),
) -> Vec<Member<'a>> {
    let unchanged = |members: &[Member<'a>], split: &Split| -> BTreeSet<Name<'a>> {
        let members = members.iter().filter(|member| !member.is_changed);
        members.filter_map(|it| split.name_of(&it.json)).collect()
    };
    // A side's own split names a member for good, whatever that side has done to it.
    let stays = |member: &Member<'a>, split: &Split, names: &BTreeSet<Name<'a>>| {
        let name = split.name_of(&member.json);
        member.is_changed || name.is_none_or(|name| names.contains(&name))
    };
    let my_names = unchanged(&mine, my_split);
    let their_names = unchanged(&theirs, their_split);
    let mut merged = mine;
    merged.retain(|member| stays(member, their_split, &their_names));
    let missing = &my_names - &unchanged(&merged, my_split);
    merged.extend(
        theirs
            .into_iter()
            .filter(|member| stays(member, my_split, &missing)),
    );
    merged
}

/// Takes the lists that a reader would see out of the field. Their members rest on nothing afterwards.
fn take_lists<'a>(node: &mut FieldNode<'a>) -> Vec<Stamp<FieldValue<'a>>> {
    let lists = dots(node.shown_values().filter(|value| value.content.is_list()));
    node.values
        .extract_if(.., |value| has(&lists, value.dot))
        .collect()
}

fn put_united<'a>(
    node: &mut FieldNode<'a>,
    members: Vec<Member<'a>>,
    lists: &[Stamp<FieldValue<'a>>],
) {
    let mut texts = BTreeSet::new();
    let items = members.into_iter().map(|member| member.json);
    let items = items.filter(|item| texts.insert(item.canonical()));
    insert(
        &mut node.values,
        Stamp {
            dot: UNITED,
            at_ms: lists.iter().map(|list| list.at_ms).max().unwrap_or(0),
            rests_on: supports(lists).into(),
            is_waiting: false,
            ceded: None,
            content: FieldValue::Whole(Json::Array(items.collect())),
        },
    );
}
