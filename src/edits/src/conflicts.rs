//! Finds the fields in which the variants of a document differ, and takes a resolver's choice for them.
//!
//! Invariant: nothing else of a resolver's answer is used, so no resolver can undo an edit of another field.

use crate::layout::Layout;
use crate::split::{Members, Split};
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

/// Each variant with only its conflicting fields, and the ids that lead to them. Also returns the number of values in those fields.
pub fn without_agreed_parts<'a>(variants: &[Json<'a>], layout: &Layout) -> (Vec<Json<'a>>, usize) {
    let mut values = 0;
    let parts = prune(&Vec::from_iter(variants), layout, None, &mut values);
    (parts, values)
}

/// The answer about such variants, with all that they agree on. It still lacks the fields that it has left out.
pub fn with_agreed_parts<'a>(
    variants: &[Json<'a>],
    answer: &Json<'a>,
    layout: &Layout,
) -> Json<'a> {
    fill(&Vec::from_iter(variants), Some(answer), layout).unwrap_or_else(|| answer.clone())
}

fn prune<'a>(
    variants: &[&Json<'a>],
    layout: &Layout,
    id: Option<&str>,
    values: &mut usize,
) -> Vec<Json<'a>> {
    let Some((split, all)) = aligned(variants, layout) else {
        *values += variants.len();
        return variants.iter().copied().cloned().collect();
    };
    let inner_id = match &split {
        Split::Keyed(id) => Some(&id[..]),
        Split::Fields | Split::Set => None,
    };
    let mut results = vec![Vec::new(); all.len()];
    for (index, (name, first)) in all[0].iter().enumerate() {
        let column = Vec::from_iter(all.iter().map(|members| members[index].1));
        let parts = if !agree(&column) {
            prune(&column, layout.child(name), inner_id, values)
        } else if id == Some(name) {
            vec![(*first).clone(); all.len()]
        } else {
            continue;
        };
        for (result, part) in results.iter_mut().zip(parts) {
            result.push((name.clone(), part));
        }
    }
    Vec::from_iter(results.into_iter().map(|parts| split.assemble(parts)))
}

fn fill<'a>(
    variants: &[&Json<'a>],
    answer: Option<&Json<'a>>,
    layout: &Layout,
) -> Option<Json<'a>> {
    if agree(variants) {
        return variants.first().copied().cloned();
    }
    let Some((split, all)) = aligned(variants, layout) else {
        return answer.cloned();
    };
    let answers = BTreeMap::from_iter(split.members(answer?)?);
    Some(
        split.assemble(all[0].iter().enumerate().filter_map(|(index, (name, _))| {
            let column = Vec::from_iter(all.iter().map(|members| members[index].1));
            let part = fill(&column, answers.get(name).copied(), layout.child(name))?;
            Some((name.clone(), part))
        })),
    )
}

fn agree(variants: &[&Json]) -> bool {
    (variants.iter().skip(1)).all(|variant| variant.is_identical(variants[0]))
}

/// The members of each variant, if all have the same names. Otherwise the variants conflict as a whole.
fn aligned<'j, 'a>(
    variants: &[&'j Json<'a>],
    layout: &Layout,
) -> Option<(Split, Vec<Members<'j, 'a>>)> {
    let split = layout.split()?;
    let all = variants.iter().map(|variant| split.members(variant));
    let all = all.collect::<Option<Vec<_>>>()?;
    let first = all.first()?.iter().map(|(name, _)| name);
    let is_alike = |members: &Members| members.iter().map(|(name, _)| name).eq(first.clone());
    all.iter().all(is_alike).then_some((split, all))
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
    if agree(variants) {
        return variants.iter().copied().cloned().collect();
    }
    if let Some((split, all)) = aligned(variants, layout) {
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
    // A script cannot keep the spelling of the value that it picks, such as `2.50`.
    let picked = |answer| variants.iter().copied().find(|variant| *variant == answer);
    let answer = answer.map(|answer| picked(answer).unwrap_or(answer));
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
