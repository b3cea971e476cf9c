//! Finds a save that would replace a sibling's value which its writer has not looked at.
//!
//! A context covers all siblings, even if the application has shown only one. This looks at the save's intents before they are carried
//! out, and changes nothing.

use crate::node::{FieldNode, FieldValue, Intent};
use crate::seen::{SaveDot, SeenSaves};
use rejoin_json::Json;
use std::collections::BTreeMap;

/// One field in several documents.
type Column<'j, 'a> = Vec<&'j Json<'a>>;

/// The path of such a field. `siblings` has the field as a reader gets it now, and `from` as the writer had it.
pub fn overlooked<'a>(
    node: &FieldNode<'a>,
    (dot, seen): (SaveDot, &SeenSaves),
    siblings: &[&Json<'a>],
    from: &[&Json<'a>],
) -> Option<String> {
    let first = siblings.first()?;
    if siblings.iter().all(|other| other.is_identical(first)) {
        return None;
    }
    let entered = match node.intents.get(&dot)? {
        Intent::Add | Intent::Remove => return None,
        Intent::Replace => None,
        Intent::Enter(split) => Some(split),
    };
    let covered = Vec::from_iter(
        (node.values.iter())
            .filter(|value| value.dot != dot && !value.is_spare() && seen.covers(value.dot))
            .map(|value| &value.content),
    );
    let is_overlooked = |value: &&FieldValue| {
        let is_in = |documents: &[&Json]| {
            documents.iter().any(|json| match value {
                FieldValue::Whole(own) => own == *json,
                FieldValue::Parts(split) => split.has_kind_of(json),
            })
        };
        let is_kept = entered
            .is_some_and(|split| value.split() == Some(split) || value.is_split_otherwise(split));
        !is_kept && is_in(siblings) && !is_in(from)
    };
    if covered.len() > 1 && covered.iter().any(is_overlooked) {
        return Some(String::new());
    }
    let split = entered?;
    let [siblings, from] = [siblings, from].map(|documents| {
        let mut columns = BTreeMap::<_, Column>::new();
        for (name, member) in documents
            .iter()
            .filter_map(|it| split.members(it))
            .flatten()
        {
            columns.entry(name).or_default().push(member);
        }
        columns
    });
    node.children.iter().find_map(|child| {
        let path = overlooked(
            child,
            (dot, seen),
            siblings.get(&child.name)?,
            from.get(&child.name)?,
        )?;
        Some(format!("/{}{path}", child.name))
    })
}
