//! What an operator is shown of a document, beyond its view.
//!
//! Invariant: no save or read depends on it.

use crate::layout::Layout;
use rejoin_json::Json;
use std::collections::BTreeMap;

/// Visits the path and value of the outermost parts of `earlier` that `current` lacks.
pub fn removed<'a>(
    earlier: &Json<'a>,
    current: Option<&Json<'a>>,
    layout: &Layout,
    path: &str,
    visit: &mut impl FnMut(&str, &Json<'a>),
) {
    let Some(current) = current else {
        return visit(if path.is_empty() { "/" } else { path }, earlier);
    };
    if let Some(split) = layout.split()
        && let Some(members) = split.members(earlier)
    {
        let kept = BTreeMap::from_iter(split.members(current).unwrap_or_default());
        for (name, member) in members {
            removed(
                member,
                kept.get(&name).copied(),
                layout.child(&name),
                &format!("{path:.200}/{name:.100}"),
                visit,
            );
        }
    }
}

/// The same layout, but its variants also have the values that `latest` passes over.
pub fn without_latest(layout: &Layout) -> Layout {
    let inner = |layout: &Layout| Box::new(without_latest(layout));
    match layout {
        Layout::Latest | Layout::LastWrite => Layout::Auto,
        Layout::Whole => Layout::Single,
        Layout::Keyed(id, items) => Layout::Keyed(id.clone(), inner(items)),
        Layout::Each(members) => Layout::Each(inner(members)),
        Layout::Record(fields, others) => Layout::Record(
            fields
                .iter()
                .map(|(name, field)| (name.clone(), without_latest(field)))
                .collect(),
            inner(others),
        ),
        Layout::Auto | Layout::Single | Layout::Set => layout.clone(),
    }
}
