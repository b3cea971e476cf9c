//! What a document shows: one JSON value, or several that differ only in the fields with concurrent values.
//!
//! Invariant: each concurrent value is in some variant, unless its field takes the latest, or the rule's choice stands for it.

use crate::layout::Layout;
use crate::node::{FieldNode, FieldValue, dots, has};
use crate::seen::SaveDot;
use crate::split::{Name, Split};
use rejoin_json::Json;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The different values of one field, the latest first. There is at least one.
#[derive(Debug)]
pub struct View<'d, 'a> {
    choices: Vec<Choice<'d, 'a>>,
    /// Here or further in, a field has different values, even if the layout decides between them.
    pub(crate) has_rivals: bool,
    /// One of those values has parts. A reader may unite them with another, so only a reader can tell what the field shows.
    pub(crate) has_rival_parts: bool,
    has_choices: bool,
    /// How many more variants it may have under another rule.
    pub(crate) chosen_away: usize,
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

impl Shape<'_, '_> {
    fn is_list(&self) -> bool {
        match self {
            Self::Whole(json) => matches!(json, Json::Array(_)),
            Self::Parts(split, _) => **split != Split::Fields,
        }
    }
}

impl<'d, 'a> View<'d, 'a> {
    pub(crate) fn new(
        node: &'d FieldNode<'a>,
        containers: &[SaveDot],
        layout: &Layout,
    ) -> Option<Self> {
        let mut values = node.values_within(containers);
        values.sort_by_key(|value| Reverse((value.at_ms, value.dot)));
        let choice = node.choice.as_deref();
        let choice = choice.filter(|choice| choice.is_among(values.iter().copied()));
        // A choice takes the place of the value that has won, or else of the latest.
        let chosen = choice.and_then(|choice| {
            let mut among = values.iter().filter(|value| has(&choice.among, value.dot));
            let latest = among.clone().next();
            let winner = among.find(|value| matches!(&value.content, FieldValue::Whole(json) if json.is_identical(&choice.value)));
            Some((winner.or(latest)?.dot, choice))
        });
        if let Some((winner, choice)) = chosen {
            values.retain(|value| value.dot == winner || !has(&choice.among, value.dot));
        }
        let mut view = Self {
            choices: Vec::with_capacity(1),
            has_rivals: chosen.is_some(),
            has_rival_parts: false,
            has_choices: chosen.is_some(),
            chosen_away: chosen.map_or(0, |(_, choice)| choice.among.len() - 1),
        };
        let mut texts = BTreeSet::new();
        let mut splits = Vec::new();
        for value in &values {
            let (variants, shape) = match &value.content {
                FieldValue::Whole(own) => {
                    let chosen = chosen.filter(|(winner, _)| *winner == value.dot);
                    let json = chosen.map_or(own, |(_, choice)| &choice.value);
                    if values.len() > 1 && !texts.insert(json.canonical()) {
                        continue;
                    }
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
                    for (_, part) in &parts {
                        view.has_rivals |= part.has_rivals;
                        view.has_rival_parts |= part.has_rival_parts;
                        view.has_choices |= part.has_choices;
                        view.chosen_away = view.chosen_away.max(part.chosen_away);
                    }
                    (
                        parts
                            .iter()
                            .map(|(_, part)| part.variants())
                            .max()
                            .unwrap_or(1),
                        Shape::Parts(split, parts),
                    )
                }
                FieldValue::Parts(_) => continue,
            };
            view.choices.push(Choice {
                at_ms: value.at_ms,
                variants,
                shape,
            });
        }
        if view.choices.len() > 1 {
            view.has_rivals = true;
            view.has_rival_parts |= !splits.is_empty();
            if *layout == Layout::Latest && view.choices[0].shape.is_list() {
                view.choices.retain(|choice| choice.shape.is_list());
            } else if layout.takes_latest() {
                view.choices.truncate(1);
            }
        }
        (!view.choices.is_empty()).then_some(view)
    }

    /// Whether it shows something that the resolver has chosen.
    pub fn has_choices(&self) -> bool {
        self.has_choices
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
