//! Keeps the defaults of a writer who creates a document, or a part of one, from competing with what other writers have set.
//!
//! Two writers open settings that do not exist yet. One chooses a theme and the other a size, but each saves the whole of its
//! type. A value that equals its default is stored as a spare one, which shows only while the field has no other.
//!
//! Invariant: a value that differs from its default is left as the save has stamped it.

use crate::layout::Layout;
use crate::node::{Addition, FieldNode, FieldValue, find};
use crate::seen::SaveDot;
use crate::split::Split;
use rejoin_json::Json;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A field that its writer's type has filled in.
#[derive(Debug, Clone, Copy)]
pub struct SuppliedField<'j, 'a> {
    /// The names of the fields and the ids of the items that lead to it.
    pub path: &'j [Json<'a>],
    /// What the type supplied, if the writer has changed it since.
    pub default: Option<&'j Json<'a>>,
}

impl<'j, 'a> SuppliedField<'j, 'a> {
    /// Reads the `defaults` of a save. Each is a path, or `{"path": PATH, "default": VALUE}`.
    pub fn parse_all(defaults: &'j Json<'a>) -> Option<Vec<Self>> {
        let Json::Array(entries) = defaults else {
            return None;
        };
        entries.iter().map(Self::parse).collect()
    }

    fn parse(entry: &'j Json<'a>) -> Option<Self> {
        match entry {
            Json::Array(path) if !path.is_empty() => Some(Self {
                path,
                default: None,
            }),
            Json::Object(fields) if fields.len() == 2 => {
                let field = |wanted| fields.iter().find(|(name, _)| name == wanted);
                let path @ Json::Array(_) = &field("path")?.1 else {
                    return None;
                };
                Some(Self {
                    default: Some(&field("default")?.1),
                    ..Self::parse(path)?
                })
            }
            _ => None,
        }
    }
}

/// For these parts of `to`. One counts only if the save `dot` has added it: any other value there is one that the writer has set.
pub fn set_aside_at(
    node: &mut FieldNode,
    to: &Json,
    fields: &[SuppliedField],
    dot: SaveDot,
    layout: &Layout,
) {
    if let Some(field) = fields.iter().find(|field| field.path.is_empty()) {
        if find(&node.additions, dot).is_some_and(|own| own.content == Addition::Written) {
            set_aside(node, field.default.unwrap_or(to), dot, layout);
        }
        return;
    }
    let Some(split) = layout.split().filter(|split| *split != Split::Set) else {
        return;
    };
    let mut onward = BTreeMap::<_, Vec<_>>::new();
    for field in fields {
        if let [step, path @ ..] = field.path
            && let Some(name) = split.name_of_step(step)
        {
            let rest = SuppliedField { path, ..*field };
            onward.entry(name).or_default().push(rest);
        }
    }
    node.open(&split, |other| other == dot);
    let members = BTreeMap::from_iter(split.members(to).unwrap_or_default());
    for child in &mut node.children {
        if let Some((fields, member)) = onward.get(&child.name).zip(members.get(&child.name)) {
            let inner = layout.child(&child.name);
            set_aside_at(child, member, fields, dot, inner);
        }
    }
}

/// For a field that the save `dot` has just added as a whole.
pub fn set_aside(node: &mut FieldNode, default: &Json, dot: SaveDot, layout: &Layout) {
    let Some((split, members)) = layout
        .split()
        .and_then(|split| split.members(default).map(|members| (split, members)))
    else {
        if has_value(node, default, dot) {
            let own = node.values.iter_mut().filter(|value| value.dot == dot);
            own.for_each(|value| value.ceded = Some(Rc::default()));
        }
        return;
    };
    node.open(&split, |other| other == dot);
    if find(&node.values, dot).is_none_or(|own| own.content.split() != Some(&split)) {
        return;
    }
    let is_collection = split != Split::Fields || matches!(layout, Layout::Each(_));
    let is_known_collection = is_collection && node.values.len() > 1;
    let defaults = BTreeMap::from_iter(members);
    for child in &mut node.children {
        let Some(default) = defaults.get(&child.name) else {
            continue;
        };
        if find(&child.values, dot).is_none() {
            // The writer has removed it.
            if has_only_defaults(child) {
                child.additions.clear();
            }
        } else if is_known_collection && child.values.len() == 1 && has_value(child, default, dot) {
            // An earlier creator has removed it.
            child.additions.clear();
        } else {
            let inner = layout.child(&child.name);
            set_aside(child, default, dot, inner);
        }
    }
}

fn has_value(node: &FieldNode, json: &Json, dot: SaveDot) -> bool {
    find(&node.values, dot)
        .is_some_and(|own| matches!(&own.content, FieldValue::Whole(own) if own == json))
}

fn has_only_defaults(node: &FieldNode) -> bool {
    let mut values = node.values.iter();
    values.all(|value| value.is_spare() || value.content.split().is_some())
        && node.children.iter().all(has_only_defaults)
}
