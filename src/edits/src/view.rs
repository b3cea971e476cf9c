//! What a document shows: one JSON value, or several that differ only in the fields with concurrent values.
//!
//! Invariant: each concurrent value is in some variant, unless its field takes the latest.

use crate::layout::{Layout, Name, Split};
use crate::node::{FieldNode, FieldValue, dots, find};
use crate::seen::SaveDot;
use rejoin_json::Json;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The different values of one field, the latest first. There is at least one.
#[derive(Debug)]
pub struct View<'d, 'a> {
    choices: Vec<Choice<'d, 'a>>,
    /// Here or further in, a field has different values, even if the layout decides between them.
    pub(crate) has_rivals: bool,
}

#[derive(Debug)]
struct Choice<'d, 'a> {
    at_ms: u64,
    variants: usize,
    shape: Shape<'d, 'a>,
}

#[derive(Debug)]
enum Shape<'d, 'a> {
    Whole(&'d Json<'a>),
    Parts(&'d Split, Vec<(&'d Name<'a>, View<'d, 'a>)>),
}

impl<'d, 'a> View<'d, 'a> {
    pub(crate) fn new(
        node: &'d FieldNode<'a>,
        containers: &[SaveDot],
        layout: &Layout,
    ) -> Option<Self> {
        let is_shown = |dot: &SaveDot| {
            find(&node.additions, *dot).is_some_and(|addition| addition.rests_on_any(containers))
        };
        let mut values = Vec::from_iter(
            node.values
                .iter()
                .filter(|value| value.serves().any(is_shown)),
        );
        if values.iter().any(|value| !value.is_spare()) {
            values.retain(|value| !value.is_spare());
        }
        values.sort_by_key(|value| Reverse((value.at_ms, value.dot)));
        let mut view = Self {
            choices: Vec::with_capacity(1),
            has_rivals: false,
        };
        let mut texts = BTreeSet::new();
        let mut splits = Vec::new();
        for value in &values {
            let (variants, shape) = match &value.content {
                FieldValue::Whole(json) if values.len() == 1 || texts.insert(json.canonical()) => {
                    (1, Shape::Whole(json))
                }
                FieldValue::Parts(split) if !splits.contains(&split) => {
                    splits.push(split);
                    let mut alike = dots(
                        values
                            .iter()
                            .copied()
                            .filter(|other| other.content.split() == Some(split)),
                    );
                    alike.sort_unstable();
                    let part = |child: &'d FieldNode<'a>| {
                        Some((
                            &child.name,
                            Self::new(child, &alike, layout.child(&child.name))?,
                        ))
                    };
                    let parts = Vec::from_iter(node.children.iter().filter_map(part));
                    view.has_rivals |= parts.iter().any(|(_, part)| part.has_rivals);
                    (
                        parts
                            .iter()
                            .map(|(_, part)| part.variants())
                            .max()
                            .unwrap_or(1),
                        Shape::Parts(split, parts),
                    )
                }
                _ => continue,
            };
            view.choices.push(Choice {
                at_ms: value.at_ms,
                variants,
                shape,
            });
        }
        view.has_rivals |= view.choices.len() > 1;
        if *layout == Layout::Latest {
            view.choices.truncate(1);
        }
        (!view.choices.is_empty()).then_some(view)
    }

    /// More than one means that the resolver has to decide.
    pub fn variants(&self) -> usize {
        self.choices.iter().map(|choice| choice.variants).sum()
    }

    /// The first has each field's latest value, the second the one before, and so on. A field with fewer values repeats its oldest.
    /// Also returns when the latest of its conflicting values was saved, or 0.
    pub fn variant(&self, mut index: usize) -> (Json<'a>, u64) {
        let mut choice = &self.choices[0];
        for next in &self.choices[1..] {
            let Some(rest) = index.checked_sub(choice.variants) else {
                break;
            };
            index = rest;
            choice = next;
        }
        let mut at_ms = if self.choices.len() > 1 && index < choice.variants {
            choice.at_ms
        } else {
            0
        };
        let json = match &choice.shape {
            Shape::Whole(json) => (*json).clone(),
            Shape::Parts(split, parts) => split.assemble(parts.iter().map(|(name, part)| {
                let (json, part_ms) = part.variant(index);
                at_ms = at_ms.max(part_ms);
                ((*name).clone(), json)
            })),
        };
        (json, at_ms)
    }
}
