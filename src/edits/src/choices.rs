//! Keeps what a rule has chosen among a field's concurrent values, so that it is not asked again.
//!
//! Invariant: a choice removes no value, so another rule can choose anew.

use crate::layout::Layout;
use crate::node::{FieldNode, FieldValue, RuleChoice, Stamp, dots};
use crate::seen::SaveDot;
use rejoin_json::Json;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Notes a choice wherever `shown`, the field in each document that a reader gets, is one value although there are several.
///
/// A choice between a container and something else is not kept, because it also depends on all that is inside.
pub fn adopt<'a>(
    node: &mut FieldNode<'a>,
    containers: &[SaveDot],
    shown: &[&Json<'a>],
    layout: &Layout,
) {
    let values = node.values_within(containers);
    let (Some(first), Some(chosen)) = (values.first(), shown.first()) else {
        return;
    };
    let split = first.content.split().cloned();
    if (values.iter()).any(|value| value.content.split() != split.as_ref()) {
        return;
    }
    let has_rivals = values[1..].iter().any(|it| it.content != first.content);
    let among = dots(values);
    let Some(split) = split else {
        let is_decided = has_rivals
            && !layout.takes_latest()
            && shown.iter().all(|other| other.is_identical(chosen));
        if is_decided {
            let value = (*chosen).clone();
            node.choice = Some(Box::new(RuleChoice { value, among }));
        }
        return;
    };
    let members = Vec::from_iter(
        (shown.iter()).map(|json| BTreeMap::from_iter(split.members(json).unwrap_or_default())),
    );
    for child in &mut node.children {
        if child.values.len() < 2 && child.children.is_empty() {
            continue;
        }
        let inner = members.iter().map(|all| all.get(&child.name).copied());
        if let Some(inner) = inner.collect::<Option<Vec<_>>>() {
            adopt(child, &among, &inner, layout.child(&child.name));
        }
    }
}

/// Under `latest`, the first format of stamps has chosen between arrays too. This makes spares of those that have lost.
pub fn set_earlier_arrays_aside(node: &mut FieldNode, layout: &Layout) {
    let is_array =
        |value: &Stamp<FieldValue>| matches!(value.content, FieldValue::Whole(Json::Array(_)));
    // A reader may unite a list that has parts with the others, which then have not lost.
    if *layout == Layout::Latest
        && (node.values.iter()).all(|value| is_array(value) || !value.content.is_list())
        && let Some(latest) = node.shown_values().max_by_key(|it| (it.at_ms, it.dot))
        && is_array(latest)
    {
        let winner = latest.dot;
        for value in &mut node.values {
            if value.dot != winner && is_array(value) {
                value.ceded.get_or_insert_with(Rc::default);
            }
        }
    }
    for child in &mut node.children {
        set_earlier_arrays_aside(child, layout.child(&child.name));
    }
}
