//! Says which parts of a document merge separately. A resolver declares it in the extra `fields` (`docs/plugin-contract.md`).

use rejoin_json::Json;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The layout of one value. A value of another kind than its layout expects is a single value.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Layout {
    /// Objects merge by field, and anything else is a single value.
    #[default]
    Auto,
    /// The same, but of concurrent values the later one wins, without the resolver. It does not choose between arrays.
    Latest,
    /// That of a bucket whose last write wins, even if it is an array. It is written as `Latest`.
    LastWrite,
    Single,
    /// A single value, of which the later one wins.
    Whole,
    Set,
    /// An array of objects that this field tells apart.
    Keyed(Arc<str>, Box<Layout>),
    /// An object whose fields are members, like those of a set.
    Each(Box<Layout>),
    /// The named fields, and all others.
    Record(BTreeMap<String, Layout>, Box<Layout>),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(r#"{0:.200}; a layout is "auto", "latest", "single", "whole", "set", {{"each": LAYOUT}}, {{"by": FIELD, "items": LAYOUT}} or {{"fields": {{NAME: LAYOUT}}, "others": LAYOUT}}"#)]
pub struct LayoutError(String);

/// How a value is taken apart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Split {
    Fields,
    Set,
    Keyed(Arc<str>),
}

/// The name of a field, or the canonical text of a member or of its id.
pub(crate) type Name<'a> = Cow<'a, str>;
pub(crate) type Members<'j, 'a> = Vec<(Name<'a>, &'j Json<'a>)>;

impl Layout {
    pub fn parse(json: &[u8]) -> Result<Self, LayoutError> {
        Self::from_json(
            &serde_json::from_slice(json).map_err(|error| LayoutError(error.to_string()))?,
        )
    }

    /// The first path that this layout declares, and that `next` splits in another way.
    pub fn changed_path(&self, next: &Self) -> Option<String> {
        let within =
            |name: &str, old: &Self, new: &Self| Some(format!("/{name}{}", old.changed_path(new)?));
        match (self, next) {
            (Self::Auto | Self::Latest | Self::LastWrite, _) | (Self::Set, Self::Set) => None,
            // Most single values are numbers or strings, for which all these are the same.
            (Self::Single | Self::Whole, _) if next.is_undeclared() || next.split().is_none() => {
                None
            }
            (Self::Keyed(id, old), Self::Keyed(other, new)) if id == other => within("*", old, new),
            (Self::Each(old), Self::Each(new)) => within("*", old, new),
            (Self::Record(fields, _), _)
                if next.is_undeclared() || matches!(next, Self::Record(..)) =>
            {
                let mut names = fields.keys().map(String::as_str).chain(["*"]);
                names.find_map(|name| within(name, self.child(name), next.child(name)))
            }
            _ => Some(String::new()),
        }
    }

    /// The paths that are sets or keyed lists.
    pub fn lists(&self) -> BTreeSet<String> {
        let within = |name: &str, inner: &Self| {
            Vec::from_iter(inner.lists().iter().map(|path| format!("/{name}{path}")))
        };
        match self {
            Self::Auto | Self::Latest | Self::LastWrite | Self::Single | Self::Whole => {
                BTreeSet::new()
            }
            Self::Set => [String::new()].into(),
            Self::Keyed(_, items) => within("*", items)
                .into_iter()
                .chain([String::new()])
                .collect(),
            Self::Each(inner) => within("*", inner).into_iter().collect(),
            Self::Record(fields, others) => fields
                .iter()
                .flat_map(|(name, field)| within(name, field))
                .chain(within("*", others))
                .collect(),
        }
    }

    /// Whether the node picks the later of two values anywhere in it.
    pub fn has_latest(&self) -> bool {
        self.has(Self::takes_latest)
    }

    pub fn has_whole(&self) -> bool {
        self.has(|part| *part == Self::Whole)
    }

    fn has(&self, is_wanted: fn(&Self) -> bool) -> bool {
        match self {
            Self::Keyed(_, inner) | Self::Each(inner) => inner.has(is_wanted),
            Self::Record(fields, others) => {
                others.has(is_wanted) || fields.values().any(|field| field.has(is_wanted))
            }
            other => is_wanted(other),
        }
    }

    pub(crate) fn takes_latest(&self) -> bool {
        matches!(self, Self::Latest | Self::LastWrite | Self::Whole)
    }

    /// Whether it says nothing about the parts of a value.
    pub(crate) fn is_undeclared(&self) -> bool {
        matches!(self, Self::Auto | Self::Latest | Self::LastWrite)
    }

    pub(crate) fn split(&self) -> Option<Split> {
        match self {
            Self::Single | Self::Whole => None,
            Self::Set => Some(Split::Set),
            Self::Keyed(id, _) => Some(Split::Keyed(Arc::clone(id))),
            Self::Auto | Self::Latest | Self::LastWrite | Self::Each(_) | Self::Record(..) => {
                Some(Split::Fields)
            }
        }
    }

    /// The layout of a field, or of the members of a collection.
    pub fn child(&self, name: &str) -> &Self {
        match self {
            Self::Auto | Self::Latest | Self::LastWrite => self,
            Self::Single | Self::Whole | Self::Set => &Self::Single,
            Self::Keyed(_, inner) | Self::Each(inner) => inner,
            Self::Record(fields, others) => fields.get(name).unwrap_or(others),
        }
    }

    /// Whether a new member of this child outlives the concurrent removal of the child. An item would come back without its id.
    pub(crate) fn has_collection(&self, name: &str) -> bool {
        !matches!(self, Self::Keyed(..))
            && matches!(
                self.child(name),
                Self::Set | Self::Keyed(..) | Self::Each(_)
            )
    }

    fn from_json(json: &Value) -> Result<Self, LayoutError> {
        let inner = |name| {
            json.get(name)
                .map_or(Ok(Self::Auto), Self::from_json)
                .map(Box::new)
        };
        let has_only = |names: &[&str]| {
            json.as_object()
                .is_some_and(|object| object.keys().all(|name| names.contains(&name.as_str())))
        };
        Ok(match (json.as_str(), &json["by"], &json["fields"]) {
            (Some("auto"), ..) => Self::Auto,
            (Some("latest"), ..) => Self::Latest,
            (Some("single"), ..) => Self::Single,
            (Some("whole"), ..) => Self::Whole,
            (Some("set"), ..) => Self::Set,
            (_, Value::String(id), _) if has_only(&["by", "items"]) => {
                Self::Keyed(id.as_str().into(), inner("items")?)
            }
            (.., Value::Object(fields)) if has_only(&["fields", "others"]) => {
                let fields = fields
                    .iter()
                    .map(|(name, field)| Ok((name.clone(), Self::from_json(field)?)));
                Self::Record(fields.collect::<Result<_, _>>()?, inner("others")?)
            }
            _ if has_only(&["each"]) && json.get("each").is_some() => Self::Each(inner("each")?),
            _ => return Err(LayoutError(format!("{json} is not a layout"))),
        })
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Auto => json!("auto"),
            Self::Latest | Self::LastWrite => json!("latest"),
            Self::Whole => json!("whole"),
            Self::Single => json!("single"),
            Self::Set => json!("set"),
            Self::Keyed(id, items) => json!({ "by": **id, "items": items.to_json() }),
            Self::Each(inner) => json!({ "each": inner.to_json() }),
            Self::Record(fields, others) => {
                let fields = Value::from_iter(
                    fields
                        .iter()
                        .map(|(name, field)| (name.clone(), field.to_json())),
                );
                json!({ "fields": fields, "others": others.to_json() })
            }
        }
    }
}

/// As `parse` reads it.
impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_json().fmt(f)
    }
}

impl Split {
    /// None for a value of another kind, and for a list in which an id is missing or repeated.
    pub fn members<'j, 'a>(&self, value: &'j Json<'a>) -> Option<Members<'j, 'a>> {
        match (self, value) {
            (Self::Fields, Json::Object(fields)) => Some(
                fields
                    .iter()
                    .map(|(name, field)| (name.clone(), field))
                    .collect(),
            ),
            (Self::Set, Json::Array(items)) => {
                let mut members = Vec::from_iter(items.iter().map(|item| (name(item), item)));
                if has_repeats(&members) {
                    let mut known = BTreeSet::new();
                    members.retain(|(name, _)| known.insert(name.clone()));
                }
                Some(members)
            }
            (Self::Keyed(_), Json::Array(items)) => items
                .iter()
                .map(|item| Some((self.name_of(item)?, item)))
                .collect::<Option<_>>()
                .filter(|members| !has_repeats(members)),
            _ => None,
        }
    }

    /// Like `members`, but moves the fields out of an object. Copying them at each level of a deep document would multiply its cost.
    pub fn take_members<'a>(&self, value: &mut Json<'a>) -> Option<Vec<(Name<'a>, Json<'a>)>> {
        if let (Self::Fields, Json::Object(fields)) = (self, &mut *value) {
            return Some(std::mem::take(fields));
        }
        let members = self.members(value)?.into_iter();
        Some(members.map(|(name, item)| (name, item.clone())).collect())
    }

    /// The name that an item would have in a list with this split.
    pub fn name_of<'a>(&self, item: &Json<'a>) -> Option<Name<'a>> {
        match self {
            Self::Fields => None,
            Self::Set => Some(name(item)),
            Self::Keyed(id) => field(item, id).map(name),
        }
    }

    /// The name of the member that one step of a path leads to. The step is the name of a field, or the id of an item.
    pub fn name_of_step<'a>(&self, step: &Json<'a>) -> Option<Name<'a>> {
        match self {
            Self::Fields => serde_json::from_str(&step.compact()).ok().map(Cow::Owned),
            Self::Set | Self::Keyed(_) => Some(name(step)),
        }
    }

    /// Whether it is for objects and this is one, or likewise for arrays.
    pub fn has_kind_of(&self, value: &Json) -> bool {
        match self {
            Self::Fields => matches!(value, Json::Object(_)),
            Self::Set | Self::Keyed(_) => matches!(value, Json::Array(_)),
        }
    }

    /// The inverse of `members`.
    pub fn assemble<'a>(
        &self,
        members: impl IntoIterator<Item = (Name<'a>, Json<'a>)>,
    ) -> Json<'a> {
        match self {
            Self::Fields => Json::Object(members.into_iter().collect()),
            Self::Set | Self::Keyed(_) => {
                Json::Array(members.into_iter().map(|(_, item)| item).collect())
            }
        }
    }
}

/// Whether this canonical JSON is what programs write for an id that they do not have yet.
pub fn is_blank_id(id: &str) -> bool {
    matches!(id, "null" | r#""""# | "[]" | "{}")
}

fn name<'a>(id: &Json<'a>) -> Name<'a> {
    match id {
        Json::Scalar(text) if text.starts_with('"') && !text.contains('\\') => Cow::Borrowed(text),
        _ => Cow::Owned(id.canonical()),
    }
}

fn has_repeats(members: &Members) -> bool {
    let mut names = Vec::from_iter(members.iter().map(|(name, _)| &name[..]));
    names.sort();
    names.windows(2).any(|pair| pair[0] == pair[1])
}

fn field<'j, 'a>(object: &'j Json<'a>, wanted: &str) -> Option<&'j Json<'a>> {
    let Json::Object(fields) = object else {
        return None;
    };
    fields
        .iter()
        .find_map(|(name, field)| (name == wanted).then_some(field))
}
