//! What an operator is shown of a document, beyond its view.
//!
//! Invariant: no save or read depends on it.

use crate::layout::Layout;
use crate::ordered::lifted::{Lifted, LiftedItems};
use rejoin_json::Json;
use std::collections::BTreeMap;

/// Visits the path and value of the outermost parts of `earlier` that `current` lacks. A moved item is not among them.
pub fn removed<'a>(
    earlier: &Json<'a>,
    current: Option<&Json<'a>>,
    layout: &Layout,
    visit: &mut impl FnMut(&str, &Json<'a>),
) {
    let lifted = current.and_then(|current| Lifted::new(current, layout).ok());
    let items = lifted.map(|it| it.items).unwrap_or_default();
    removed_within((earlier, current), layout, &items, "", visit);
}

fn removed_within<'a>(
    (earlier, current): (&Json<'a>, Option<&Json<'a>>),
    layout: &Layout,
    items: &LiftedItems,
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
            let kept = kept.get(&name).copied();
            let is_movable = matches!(layout, Layout::Movable(list) if items.contains_key(&(&*list.name, name.clone())));
            if kept.is_some() || !is_movable {
                let path = format!("{path:.200}/{name:.100}");
                removed_within((member, kept), layout.child(&name), items, &path, visit);
            }
        }
    }
}

/// The same layout, but its variants also have the values that `latest` passes over.
pub fn without_latest(layout: &Layout) -> Layout {
    match layout {
        Layout::Latest | Layout::LastWrite => Layout::Auto,
        Layout::Whole => Layout::Single,
        _ => layout.map_children(without_latest),
    }
}
