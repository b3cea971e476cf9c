//! Writes a change as an operation, and reads the facts in a view, in the formats that the manual gives.

use super::combination::Plugin;
use super::request::{Change, Effect, Fact, Removal, Slot};
use serde_json::{Value, json};

/// The operation; for a resolver, the value.
pub fn operation(plugin: Plugin, change: Change) -> Vec<u8> {
    let mut parts = json!({});
    match (change.removes, plugin) {
        (None, _) => {}
        (Some(Removal::All), Plugin::Counter) => parts["reset"] = json!(true),
        (Some(Removal::All), _) => parts["clear"] = json!(true),
        (Some(Removal::Slot(Slot::Member(member))), Plugin::Set) => {
            parts["remove"] = json!([member])
        }
        (Some(Removal::Slot(Slot::Member(member))), _) => {
            parts["discard"] = json!({"tags": [member]})
        }
        (Some(Removal::Slot(slot)), _) => parts["remove"] = json!([field(slot)]),
    }
    if let Some((effect, Fact(slot, number))) = change.adds {
        let value = match slot {
            Slot::Member(member) if plugin == Plugin::Yjs => return yjs_insertion(member),
            Slot::Member(member) => json!([member]),
            Slot::Count(_) => json!(1u64 << (2 * number)),
            Slot::Text => json!(text(number)),
            Slot::Object => json!({ number.to_string(): true }),
            Slot::Extreme => json!(number),
        };
        let part = match effect {
            Effect::Increment if plugin != Plugin::Cart => "increment",
            Effect::Increment | Effect::Add => "add",
            Effect::Assign => "set",
            Effect::Offer => "offer",
        };
        match plugin {
            Plugin::Resolver => parts = value,
            Plugin::Map | Plugin::LwwMap | Plugin::Cart => {
                parts[part] = json!({ field(slot): value })
            }
            _ => parts[part] = value,
        }
    }
    parts.to_string().into_bytes()
}

/// Each fact as often as the view has it. Panics for a view that no history explains.
pub fn facts(plugin: Plugin, view: &[u8]) -> Vec<Fact> {
    let text = String::from_utf8_lossy(view);
    read(plugin, &text).unwrap_or_else(|| panic!("{text} is no view of {plugin:?}"))
}

/// The value of `Slot::Text`. Its length does not follow its number.
pub fn text(number: u32) -> String {
    format!("{}{number}", "v".repeat(number as usize % 4))
}

fn field(slot: Slot) -> String {
    match slot {
        Slot::Member(_) => "tags".to_owned(),
        Slot::Count(index) => format!("count{index}"),
        other => format!("{other:?}"),
    }
}

fn read(plugin: Plugin, view: &str) -> Option<Vec<Fact>> {
    if plugin == Plugin::Yjs {
        let member =
            |text: &str| Some(Fact(Slot::Member(text.split_once('>')?.0.parse().ok()?), 0));
        return view.split("<member").skip(1).map(member).collect();
    }
    let view: Value = serde_json::from_str(view).ok()?;
    let fields = match plugin {
        Plugin::Counter => return read_field(Slot::Count(0), &view),
        Plugin::Set | Plugin::Resolver => return read_field(Slot::Member(0), &view),
        Plugin::Max | Plugin::Min => return read_field(Slot::Extreme, &view),
        Plugin::Cart => view.get("items")?,
        _ => &view,
    };
    let mut facts = Vec::new();
    for (name, value) in fields.as_object()? {
        let slots = [
            Slot::Member(0),
            Slot::Count(0),
            Slot::Count(1),
            Slot::Text,
            Slot::Object,
        ];
        let slot = slots.into_iter().find(|slot| field(*slot) == *name)?;
        facts.extend(read_field(slot, value).filter(|facts| !facts.is_empty())?);
    }
    Some(facts)
}

fn read_field(slot: Slot, value: &Value) -> Option<Vec<Fact>> {
    let numbered = |text: &str| Some(Fact(slot, text.trim_start_matches('v').parse().ok()?));
    match slot {
        Slot::Member(_) => {
            let member = |member: &Value| Some(Fact(Slot::Member(member.as_u64()? as u32), 0));
            value.as_array()?.iter().map(member).collect()
        }
        Slot::Count(_) => {
            let total = value.as_u64()?;
            let digit = |number| {
                std::iter::repeat_n(Fact(slot, number), (total >> (2 * number)) as usize & 3)
            };
            Some((0..32).flat_map(digit).collect())
        }
        Slot::Text => Some(vec![numbered(value.as_str()?)?]),
        Slot::Object => value
            .as_object()?
            .keys()
            .map(|name| numbered(name))
            .collect(),
        Slot::Extreme => Some(vec![numbered(&value.to_string())?]),
    }
}

/// The first update of a new client: it inserts a word into the text `t`.
fn yjs_insertion(member: u32) -> Vec<u8> {
    let word = format!("<member{member}>");
    let head = [1, 1, member as u8 + 1, 0, 4, 1, 1, b't', word.len() as u8];
    [&head, word.as_bytes(), &[0]].concat()
}
