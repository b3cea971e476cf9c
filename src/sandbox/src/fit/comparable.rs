//! Spares a validator's script the search for values that its rules could not compare with ordinary ones.
//!
//! `plugins/script/runtime/comparable.js` has that search, and gets only what is in doubt here.
//!
//! Invariant: a part is left out only if the write has not changed it, or if the script would find nothing in it.

use super::rule::FitRule;
use super::scalar::{ScriptScalar, part};
use super::timestamp::{is_iso_time, ticks_per_second};
use rejoin_json::Json;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// No Unix time in any unit stands for fewer seconds.
const TIME_SECONDS_MIN: f64 = 1e8;
/// The years 2001 to 2096.
const RECENT_SECONDS: std::ops::Range<f64> = 1e9..4e9;

/// The doubtful parts of a value, and the same parts of the previous one.
type Doubts<'a> = (Json<'a>, Option<Json<'a>>);

/// None if nothing is in doubt.
pub fn doubts<'a>(
    rule: &FitRule,
    value: &Json<'a>,
    previous: Option<&Json<'a>>,
    examples: &[&Json],
) -> Option<Doubts<'a>> {
    let previous = previous.filter(|old| !is_null(old));
    if is_null(value) || previous.map_or(examples.is_empty(), |old| old.is_identical(value)) {
        return None;
    }
    let as_given = || Some((value.clone(), previous.cloned()));
    match (rule, value) {
        (FitRule::Extreme | FitRule::Newest { .. }, _) => {
            let compares = |other: &Json| surely_compares(rule, value, other);
            let is_sure = if examples.iter().all(|example| is_null(example)) {
                previous.is_none_or(compares)
            } else {
                examples.iter().copied().any(compares)
            };
            if is_sure { None } else { as_given() }
        }
        (FitRule::Record { fields, inner }, Json::Object(_)) => {
            in_fields((fields, inner), value, previous, examples)
        }
        (FitRule::ById { field, inner }, Json::Array(_)) => {
            in_items((field, inner), value, previous, examples)
        }
        // A value of the wrong kind fails the test of whether it merges with itself.
        _ => None,
    }
}

fn in_fields<'a>(
    (rules, others): (&BTreeMap<String, FitRule>, &FitRule),
    object: &Json<'a>,
    previous: Option<&Json<'a>>,
    examples: &[&Json],
) -> Option<Doubts<'a>> {
    let before = BTreeMap::from_iter(previous.into_iter().flat_map(fields));
    let known = Vec::from_iter(examples.iter().flat_map(|example| fields(example)));
    let unnamed = known.iter().filter(|(name, _)| !rules.contains_key(*name));
    let unnamed = Vec::from_iter(unnamed.map(|(_, example)| *example));
    let (mut new, mut old) = (Vec::new(), Vec::new());
    for (name, field) in fields(object) {
        let rule = rules.get(name);
        let named = Vec::from_iter(known.iter().filter(|it| it.0 == name).map(|it| it.1));
        let typical = if named.is_empty() && rule.is_none() {
            &unnamed
        } else {
            &named
        };
        let earlier = before.get(name).copied();
        if let Some((field, earlier)) = doubts(rule.unwrap_or(others), field, earlier, typical) {
            let name = Cow::<str>::Owned(name.to_owned());
            old.extend(earlier.map(|earlier| (name.clone(), earlier)));
            new.push((name, field));
        }
    }
    (!new.is_empty()).then_some((Json::Object(new), Some(Json::Object(old))))
}

fn in_items<'a>(
    (id, rule): (&str, &FitRule),
    list: &Json<'a>,
    previous: Option<&Json<'a>>,
    examples: &[&Json],
) -> Option<Doubts<'a>> {
    let name = |item| part(item, id).map(Json::canonical);
    let earlier = previous.map_or(&[][..], items);
    let mut by_name = None;
    let typical = Vec::from_iter(examples.iter().flat_map(|example| items(example)));
    let (mut new, mut old) = (Vec::new(), Vec::new());
    for (index, item) in items(list).iter().enumerate() {
        if earlier.get(index).is_some_and(|old| old.is_identical(item)) {
            continue;
        }
        let before = by_name
            .get_or_insert_with(|| BTreeMap::from_iter(earlier.iter().map(|it| (name(it), it))))
            .get(&name(item))
            .copied();
        // Whole items, because the script pairs them by their ids.
        if doubts(rule, item, before, &typical).is_some() {
            new.push(item.clone());
            old.extend(before.cloned());
        }
    }
    (!new.is_empty()).then_some((Json::Array(new), Some(Json::Array(old))))
}

fn surely_compares(rule: &FitRule, one: &Json, other: &Json) -> bool {
    let (is_time, pair) = match rule {
        FitRule::Newest { field } => (true, [part(one, field), part(other, field)]),
        _ => (false, [Some(one), Some(other)]),
    };
    match pair.map(|value| ScriptScalar::of(value?)) {
        [
            Some(ScriptScalar::Number(a) | ScriptScalar::BigInt(a)),
            Some(ScriptScalar::Number(b) | ScriptScalar::BigInt(b)),
        ] => have_one_unit(a, b),
        [Some(ScriptScalar::Text(a)), Some(ScriptScalar::Text(b))] => {
            !is_time || is_iso_time(&a) && is_iso_time(&b)
        }
        [
            Some(ScriptScalar::Boolean(_)),
            Some(ScriptScalar::Boolean(_)),
        ] => !is_time,
        _ => false,
    }
}

/// Whether their order as Unix times is surely that of their sizes.
fn have_one_unit(a: f64, b: f64) -> bool {
    let ticks = ticks_per_second(a).filter(|_| ticks_per_second(a) == ticks_per_second(b));
    let are_recent = |ticks: f64| {
        [a, b]
            .iter()
            .all(|it| RECENT_SECONDS.contains(&(it / ticks)))
    };
    a.min(b) < TIME_SECONDS_MIN || ticks.is_some_and(|ticks| ticks <= 1e3 || are_recent(ticks))
}

fn is_null(value: &Json) -> bool {
    matches!(value, Json::Scalar("null"))
}

fn fields<'j, 'a>(value: &'j Json<'a>) -> impl Iterator<Item = (&'j str, &'j Json<'a>)> {
    let all = match value {
        Json::Object(fields) => &fields[..],
        Json::Scalar(_) | Json::Array(_) => &[],
    };
    all.iter().map(|(name, field)| (&name[..], field))
}

fn items<'j, 'a>(value: &'j Json<'a>) -> &'j [Json<'a>] {
    match value {
        Json::Array(items) => items,
        Json::Scalar(_) | Json::Object(_) => &[],
    }
}
