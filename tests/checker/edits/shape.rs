//! Describes documents, and draws them and their edits.
//!
//! Invariant: names and ids are few, so that they are added twice and added back.

use rand::{Rng, RngExt};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const ID: &str = "id";
const NAMES: [&str; 3] = ["a", "b", "c"];

#[derive(Debug, Clone, Copy)]
pub enum Shape {
    Number,
    /// An object that is one value.
    Single,
    Set,
    /// Records that their field `id` tells apart.
    Keyed(&'static Shape),
    Each(&'static Shape),
    /// No edit removes the first field.
    Record(&'static [(&'static str, Shape)]),
}

impl Shape {
    pub const ITEM: Self = Self::Record(&[
        (
            "size",
            Self::Record(&[("width", Self::Number), ("height", Self::Number)]),
        ),
        ("qty", Self::Number),
        ("labels", Self::Set),
    ]);
    pub const DOCUMENT: Self = Self::Record(&[
        ("title", Self::Number),
        ("items", Self::Keyed(&Self::ITEM)),
        ("tags", Self::Set),
        ("groups", Self::Each(&Self::Set)),
        ("stock", Self::Each(&Self::Number)),
        ("favourite", Self::ITEM),
        ("position", Self::Single),
    ]);

    /// As a resolver declares it in `fields`.
    pub fn layout(self) -> Value {
        match self {
            Self::Number => json!("auto"),
            Self::Single => json!("single"),
            Self::Set => json!("set"),
            Self::Keyed(items) => json!({ "by": ID, "items": items.layout() }),
            Self::Each(members) => json!({ "each": members.layout() }),
            Self::Record(fields) => {
                let fields = fields.iter().map(|(name, field)| (*name, field.layout()));
                json!({ "fields": Value::from_iter(fields) })
            }
        }
    }

    pub fn draw(self, rng: &mut impl Rng) -> Value {
        match self {
            Self::Number => json!(rng.random_range(0..1_000_000)),
            Self::Single => json!({ "x": Self::Number.draw(rng), "y": Self::Number.draw(rng) }),
            Self::Record(fields) => fields
                .iter()
                .map(|(name, field)| (*name, field.draw(rng)))
                .collect(),
            Self::Set | Self::Keyed(_) | Self::Each(_) => {
                let mut value = if matches!(self, Self::Each(_)) {
                    json!({})
                } else {
                    json!([])
                };
                for _ in 0..rng.random_range(0..3) {
                    self.edit(&mut value, 0.0, rng);
                }
                value
            }
        }
    }

    /// Makes one edit. With the chance `other_kind`, a field on its way becomes null or a plain array.
    pub fn edit(self, value: &mut Value, other_kind: f64, rng: &mut impl Rng) {
        let mut name = NAMES[rng.random_range(0..NAMES.len())];
        match (self, value) {
            (Self::Set | Self::Keyed(_), Value::Array(items)) => {
                let found = items
                    .iter()
                    .position(|item| item == name || item[ID] == name);
                let item = match (found, self) {
                    (Some(index), Self::Keyed(inner)) if rng.random_bool(0.6) => {
                        return inner.edit(&mut items[index], other_kind, rng);
                    }
                    (Some(index), _) => {
                        let item = items.remove(index);
                        rng.random_bool(0.25).then_some(item)
                    }
                    (None, Self::Keyed(inner)) => {
                        let mut item = inner.draw(rng);
                        item[ID] = json!(name);
                        Some(item)
                    }
                    (None, _) => Some(json!(name)),
                };
                if let Some(item) = item {
                    items.insert(rng.random_range(0..=items.len()), item);
                }
            }
            (Self::Each(_) | Self::Record(_), Value::Object(object)) => {
                let mut removal = 0.3;
                if let Self::Record(fields) = self {
                    let index = rng.random_range(0..fields.len());
                    name = fields[index].0;
                    removal = if index == 0 { 0.0 } else { 0.15 };
                }
                let inner = self.part(name);
                if rng.random_bool(other_kind) {
                    let is_null = inner.is_collection() || rng.random();
                    object.insert(
                        name.to_owned(),
                        if is_null {
                            Value::Null
                        } else {
                            json!([Self::Number.draw(rng)])
                        },
                    );
                } else if !rng.random_bool(removal) || object.remove(name).is_none() {
                    inner.edit(object.entry(name).or_insert(Value::Null), other_kind, rng);
                }
            }
            (_, value) => *value = self.draw(rng),
        }
    }

    /// None for a single value.
    pub fn parts(self, value: &Value) -> Option<BTreeMap<&str, &Value>> {
        match (self, value) {
            (Self::Set | Self::Keyed(_), Value::Array(items)) => Some(
                items
                    .iter()
                    .map(|item| {
                        (
                            item.get(ID).unwrap_or(item).as_str().unwrap_or_default(),
                            item,
                        )
                    })
                    .collect(),
            ),
            (Self::Each(_) | Self::Record(_), Value::Object(fields)) => Some(
                fields
                    .iter()
                    .map(|(name, field)| (name.as_str(), field))
                    .collect(),
            ),
            _ => None,
        }
    }

    pub fn part(self, name: &str) -> Self {
        match self {
            Self::Keyed(inner) | Self::Each(inner) => *inner,
            Self::Record(fields) => fields
                .iter()
                .find(|field| field.0 == name)
                .map_or(Self::Single, |field| field.1),
            _ => Self::Single,
        }
    }

    pub fn is_collection(self) -> bool {
        matches!(self, Self::Set | Self::Keyed(_) | Self::Each(_))
    }
}
