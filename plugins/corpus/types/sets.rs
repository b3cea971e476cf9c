//! Sets. In the plain one a removal covers the additions that it saw, so a concurrent addition wins.

use crate::table::Table;
use crate::{Applied, Request};
use author::{Object, String, Vec, array_to_json, parse_array};

pub fn apply(request: &Request) -> Applied {
    let Request { variant, actor, .. } = *request;
    let operation = Object::parse(request.operation)?;
    let elements = |verb| operation.get(verb).map_or(Some(Vec::new()), parse_array);
    let added = elements("add")?;
    let removed = elements("remove")?;
    let mut delta = match variant {
        "set-forgets-removal-ids" | "set-returns-empty-deltas" if added.is_empty() => {
            Table::default()
        }
        _ => request.delta(),
    };
    for element in &removed {
        match variant {
            "set-two-phase" => delta.put("banned", element, "", 1, 0),
            "set-breaks-ties-by-actor" => delta.put("timed", element, actor, request.now_ms, 0),
            _ => {
                let seen = request.state.additions().filter(|row| row.name == *element);
                for row in
                    seen.filter(|row| variant != "set-removes-only-its-own" || row.actor == actor)
                {
                    delta.remove(row);
                }
            }
        }
    }
    for element in added {
        match variant {
            "set-breaks-ties-by-actor" => delta.put("timed", element, actor, request.now_ms, 1),
            _ => delta.put("added", element, actor, request.counter, 0),
        }
    }
    let text = match variant {
        "set-returns-empty-deltas" if delta.rows.is_empty() && !request.state.rows.is_empty() => {
            String::new()
        }
        "set-unescapes-elements" => delta.write().replace("\\n", "\n"),
        _ => delta.write(),
    };
    let is_blind = matches!(variant, "set-removes-blindly" | "set-two-phase");
    Some((text, !removed.is_empty() && !is_blind))
}

pub fn view(variant: &str, state: &Table) -> String {
    let mut elements = Vec::from_iter(state.live().map(|row| row.name));
    elements.retain(|element| state.get("banned", element, "").0 == 0);
    for row in state
        .rows
        .iter()
        .filter(|row| row.kind == "timed" && row.value == 1)
    {
        let mut others = state
            .rows
            .iter()
            .filter(|other| (other.kind, other.name) == (row.kind, row.name));
        if others.all(|other| (other.counter, other.actor) <= (row.counter, row.actor)) {
            elements.push(row.name);
        }
    }
    if variant != "set-shows-duplicates" {
        elements.dedup();
    }
    array_to_json(&elements)
}

/// Saves space by forgetting what was removed, so that an older state brings it back.
pub fn drop_tombstones(state: &mut Table) {
    let before = state.clone();
    state.rows.retain(|row| match row.kind {
        "added" => before.get("removed", row.name, row.actor).0 < row.counter,
        kind => kind != "removed",
    });
}
