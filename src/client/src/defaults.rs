//! Finds what an application's type has filled into the objects that a save adds, so that it beats no other writer's value.
//!
//! A value is a default if the type reads it back when its field is left out. That is tried on an outline of the document,
//! which has all that the save adds and little else.
//!
//! Invariant: the type reads at most `TRIAL_BYTES_MAX` for one save.

use crate::pairing::{fields, items};
use crate::patch::step;
use rejoin_edits::Layout;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

const TRIAL_BYTES_MAX: usize = 128 * 1024;
/// An outline shortens only longer parts.
const SHORT_BYTES: usize = 1024;
/// An object with more fields is taken for a map, none of whose members is required.
const RECORD_FIELDS_MAX: usize = 32;

#[derive(Clone)]
struct Place<'l> {
    layout: &'l Layout,
    /// Into the outline.
    pointer: String,
    /// The names and ids that lead to it in the document, as JSON.
    steps: Vec<String>,
}

/// By the name of each field that may have a default, the objects that have it.
#[derive(Default)]
struct Candidates<'l>(BTreeMap<String, Vec<Place<'l>>>);

/// The `defaults` of a save, or None if it has none. `show` decodes a document, and encodes it again.
pub fn find(
    from: Option<&str>,
    to: &str,
    layout: &Layout,
    show: impl Fn(&Value) -> Option<Value>,
) -> Option<String> {
    if to.len() > from.map_or(0, str::len) + TRIAL_BYTES_MAX
        || from.is_some_and(|from| !may_add_fields(from.as_bytes(), to.as_bytes()))
    {
        return None;
    }
    let mut candidates = Candidates::default();
    let root = Place {
        layout,
        pointer: String::new(),
        steps: Vec::new(),
    };
    let outline = candidates.outline(from, to, &root)?;
    let trials = TRIAL_BYTES_MAX / outline.to_string().len();
    if candidates.0.is_empty() || trials < 2 {
        return None;
    }
    let whole = show(&outline)?;
    let mut paths = BTreeSet::new();
    for (name, owners) in candidates.0.iter().take(trials - 1) {
        let mut trial = outline.clone();
        for owner in owners {
            if let Some(Value::Object(fields)) = trial.pointer_mut(&owner.pointer) {
                fields.remove(name);
            }
        }
        let shown = show(&trial).unwrap_or_default();
        for owner in owners {
            note_defaults([&outline, &whole, &shown], &owner.field(name), &mut paths);
        }
    }
    (!paths.is_empty()).then(|| format!("[{}]", Vec::from_iter(paths).join(",")))
}

/// Most saves change one number or text, which shows without taking the documents apart.
fn may_add_fields(from: &[u8], to: &[u8]) -> bool {
    let is_equal = |(one, other): &(&u8, &u8)| one == other;
    let start = from.iter().zip(to).take_while(is_equal).count();
    let ends = from[start..].iter().rev().zip(to[start..].iter().rev());
    to[start..to.len() - ends.take_while(is_equal).count()].contains(&b':')
}

/// Takes the outline as it is saved, as the type reads it, and as the type reads it without the field.
fn note_defaults(documents: [&Value; 3], at: &Place, entries: &mut BTreeSet<String>) {
    let [saved, read, Some(trial)] = documents.map(|document| document.pointer(&at.pointer)) else {
        return;
    };
    let path = format!("[{}]", at.steps.join(","));
    if read == Some(trial) {
        entries.insert(path);
    } else if let Some(default) = saved.and_then(|saved| members(trial, saved, read, at.layout)) {
        entries.insert(format!(r#"{{"path":{path},"default":{default}}}"#));
    } else if let (Some(Value::Object(fields)), Value::Object(_)) = (read, trial) {
        for name in fields.keys() {
            note_defaults(documents, &at.field(name), entries);
        }
    }
}

/// The default of a list or a map, unless it is empty. A member that is not saved but still read was not removed.
fn members(trial: &Value, saved: &Value, read: Option<&Value>, layout: &Layout) -> Option<Value> {
    match (trial, saved, layout.unmovable()) {
        (Value::Array(items), Value::Array(_), Layout::Set | Layout::Keyed(..)) => {
            (!items.is_empty()).then(|| trial.clone())
        }
        (Value::Object(fields), Value::Object(saved), Layout::Each(_)) => {
            let is_read = |name| read.is_some_and(|read: &Value| read.get(name).is_some());
            let mut fields = fields.clone();
            fields.retain(|name, _| saved.contains_key(name) || !is_read(name.clone()));
            (!fields.is_empty()).then(|| fields.into())
        }
        _ => None,
    }
}

impl<'l> Candidates<'l> {
    fn outline(&mut self, from: Option<&str>, to: &str, at: &Place<'l>) -> Option<Value> {
        match (at.layout.unmovable(), from) {
            _ if from == Some(to) => shortened(to),
            _ if to.starts_with('{') => self.outline_fields(from, to, at),
            (Layout::Keyed(id, _), _) if to.starts_with('[') => {
                self.outline_items(from, to, id, at)
            }
            (_, Some(_)) => shortened(to),
            (_, None) => serde_json::from_str(to).ok(),
        }
    }

    fn outline_fields(&mut self, from: Option<&str>, to: &str, at: &Place<'l>) -> Option<Value> {
        let old = from.and_then(fields);
        let new = fields(to)?;
        let mut outline = Map::new();
        for (name, value) in &new {
            let before = old.as_ref().and_then(|old| old.get(name).copied());
            if before == Some(value) && new.len() > RECORD_FIELDS_MAX {
                continue;
            }
            if before.is_none_or(|before| before == "null" && value.starts_with('{')) {
                self.0.entry(name.clone()).or_default().push(at.clone());
            }
            let part = self.outline(before, value, &at.field(name))?;
            outline.insert(name.clone(), part);
        }
        Some(outline.into())
    }

    fn outline_items(
        &mut self,
        from: Option<&str>,
        to: &str,
        id: &str,
        at: &Place<'l>,
    ) -> Option<Value> {
        let old = HashSet::<&str>::from_iter(from.and_then(items).unwrap_or_default());
        let new = items(to)?;
        let id_of = |item| fields(item)?.get(id).copied();
        let kept = HashSet::from_iter(new.iter().copied());
        let changed = old.difference(&kept).map(|item| (id_of(item), *item));
        let changed = HashMap::<_, _>::from_iter(changed);
        let mut outline = Vec::new();
        for item in new.iter().filter(|item| !old.contains(*item)) {
            let id = id_of(item)?;
            let place = at.within(&outline.len().to_string(), id.to_owned());
            outline.push(self.outline(changed.get(&Some(id)).copied(), item, &place)?);
        }
        if outline.is_empty() {
            return shortened(to);
        }
        Some(outline.into())
    }
}

impl Place<'_> {
    fn field(&self, name: &str) -> Self {
        self.within(name, Value::from(name).to_string())
    }

    fn within(&self, name: &str, json: String) -> Self {
        Self {
            layout: self.layout.child(name),
            pointer: self.pointer.clone() + &step(name),
            steps: [&self.steps[..], &[json]].concat(),
        }
    }
}

/// A value that the type is likely to take in place of this one. A list keeps one item, in case it must not be empty.
fn shortened(json: &str) -> Option<Value> {
    if json.len() <= SHORT_BYTES {
        serde_json::from_str(json).ok()
    } else if json.starts_with('[') {
        items(json)?.into_iter().take(1).map(shortened).collect()
    } else if json.starts_with('{') {
        let fields = fields(json).filter(|fields| fields.len() <= RECORD_FIELDS_MAX);
        let fields = fields.unwrap_or_default().into_iter();
        fields
            .map(|(name, value)| Some((name, shortened(value)?)))
            .collect()
    } else {
        let text: String = serde_json::from_str(json).ok()?;
        Some(String::from_iter(text.chars().take(SHORT_BYTES)).into())
    }
}

#[cfg(test)]
mod tests {
    use crate::codec::defaults;
    use rejoin_edits::Layout;
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    #[derive(Default, Serialize, Deserialize)]
    struct Address {
        city: String,
        zip: String,
    }

    #[derive(Serialize, Deserialize)]
    struct Item {
        id: u64,
        name: String,
        note: Option<String>,
        #[serde(default)]
        is_done: bool,
    }

    #[derive(Serialize, Deserialize)]
    struct Order {
        title: String,
        #[serde(default)]
        address: Address,
        items: Vec<Item>,
    }

    fn found(from: &serde_json::Value, to: &serde_json::Value) -> Option<String> {
        let layout = Layout::parse(br#"{"fields":{"items":{"by":"id"}}}"#).unwrap();
        defaults::<Order>(Some(&from.to_string()), &to.to_string(), &layout)
    }

    #[test]
    fn object_that_is_stored_whole_names_what_its_type_has_filled_in() {
        let from = json!({ "title": "t", "items": [] });
        let to = json!({ "title": "t", "items": [], "address": { "city": "Oslo", "zip": "" } });
        assert_eq!(found(&from, &to).unwrap(), r#"[["address","zip"]]"#);
    }

    #[test]
    fn changed_collection_is_named_with_the_default_that_it_started_from() {
        #[derive(Serialize, Deserialize)]
        struct Mail {
            #[serde(default = "inbox", skip_serializing_if = "Vec::is_empty")]
            tags: Vec<String>,
        }
        fn inbox() -> Vec<String> {
            vec!["inbox".to_owned()]
        }
        let layout = Layout::parse(br#"{"fields":{"tags":"set"}}"#).unwrap();
        for to in [r#"{"tags":["done"]}"#, r#"{"tags":[]}"#] {
            assert_eq!(
                defaults::<Mail>(Some("{}"), to, &layout).unwrap(),
                r#"[{"path":["tags"],"default":["inbox"]}]"#
            );
        }
    }

    #[test]
    fn new_item_of_a_long_list_is_named_by_its_id() {
        let item = |id: u64| json!({ "id": id, "name": "milk", "note": null, "is_done": id > 0 });
        let from = json!({ "title": "t", "items": Vec::from_iter((0..9_000).map(item)) });
        let mut to = from.clone();
        to["items"][7]["is_done"] = false.into();
        assert_eq!(found(&from, &to), None);
        to["items"][8] = item(u64::MAX);
        let expected = r#"[["items",18446744073709551615,"note"]]"#;
        assert_eq!(found(&from, &to).unwrap(), expected);
    }
}
