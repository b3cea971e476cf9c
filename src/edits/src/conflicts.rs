//! Finds the fields in which the variants of a document differ, and takes a resolver's choice for them.
//!
//! Invariant: nothing else of a resolver's answer is used, so no resolver can undo an edit of another field.

use crate::layout::Layout;
use rejoin_json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// One field with concurrent values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// Such as `/items/"milk"/qty`, where an item is named by its id.
    pub path: String,
    /// As JSON, in the order of the variants.
    pub values: Vec<String>,
    /// None if the answer lacks the field.
    pub chosen: Option<String>,
}

pub fn conflicts<'a>(
    variants: &[Json<'a>],
    answer: Option<&Json<'a>>,
    layout: &Layout,
) -> Vec<Conflict> {
    let mut found = Vec::new();
    choose(&Vec::from_iter(variants), answer, layout, "", &mut found);
    found
}

/// The document with the answer's value in each conflicting field, or else the path of one that the answer lacks.
pub fn decide<'a>(
    variants: &[Json<'a>],
    answer: &Json<'a>,
    layout: &Layout,
) -> Result<Json<'a>, String> {
    let mut found = Vec::new();
    let decided = choose(
        &Vec::from_iter(variants),
        Some(answer),
        layout,
        "",
        &mut found,
    )
    .pop();
    match found.into_iter().find(|conflict| conflict.chosen.is_none()) {
        Some(open) => Err(open.path),
        None => decided
            .filter(|document| matches!(document, Json::Object(_)))
            .ok_or_else(|| "/".to_owned()),
    }
}

/// Each variant, with the answer's value in those conflicting fields for which it has one.
pub fn narrow<'a>(variants: &[Json<'a>], answer: &Json<'a>, layout: &Layout) -> Vec<Json<'a>> {
    let answer = Some(answer).filter(|answer| matches!(answer, Json::Object(_)));
    choose(
        &Vec::from_iter(variants),
        answer,
        layout,
        "",
        &mut Vec::new(),
    )
}

/// Whether a reader may have been shown this value, whatever the resolver has chosen.
pub(crate) fn is_outcome<'a>(variants: &[Json<'a>], value: &Json<'a>, layout: &Layout) -> bool {
    let variants = Vec::from_iter(variants);
    choose(&variants, Some(value), layout, "", &mut Vec::new()).contains(value)
}

/// Returns a value for each variant.
fn choose<'a>(
    variants: &[&Json<'a>],
    answer: Option<&Json<'a>>,
    layout: &Layout,
    path: &str,
    found: &mut Vec<Conflict>,
) -> Vec<Json<'a>> {
    if variants
        .iter()
        .all(|variant| variant.is_identical(variants[0]))
    {
        return variants.iter().copied().cloned().collect();
    }
    if let Some(split) = layout.split()
        && let Some(all) = variants
            .iter()
            .map(|variant| split.members(variant))
            .collect::<Option<Vec<_>>>()
        && all.iter().all(|members| {
            members
                .iter()
                .map(|(name, _)| name)
                .eq(all[0].iter().map(|(name, _)| name))
        })
    {
        let answers = BTreeMap::from_iter(
            answer
                .and_then(|answer| split.members(answer))
                .unwrap_or_default(),
        );
        let mut results = vec![Vec::new(); all.len()];
        for (index, (name, _)) in all[0].iter().enumerate() {
            let variants = Vec::from_iter(all.iter().map(|members| members[index].1));
            let parts = choose(
                &variants,
                answers.get(name).copied(),
                layout.child(name),
                &format!("{path}/{name:.100}"),
                found,
            );
            for (result, part) in results.iter_mut().zip(parts) {
                result.push((name.clone(), part));
            }
        }
        return results
            .into_iter()
            .map(|parts| split.assemble(parts))
            .collect();
    }
    let mut known = BTreeSet::new();
    found.push(Conflict {
        path: if path.is_empty() { "/" } else { path }.to_owned(),
        values: variants
            .iter()
            .map(|variant| variant.compact())
            .filter(|text| known.insert(text.clone()))
            .collect(),
        chosen: answer.map(Json::compact),
    });
    variants
        .iter()
        .map(|variant| answer.unwrap_or(variant).clone())
        .collect()
}
