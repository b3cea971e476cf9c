//! Says which parts of a document merge separately. A resolver declares it in the extra `fields` (`docs/plugin-contract.md`).

use crate::split::Split;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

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
    /// A single value, of which the stored one wins.
    First,
    /// A number, to which each save adds its difference.
    Sum,
    /// A string that merges by words.
    Text,
    Set,
    /// An array of objects that this field tells apart.
    Keyed(Arc<str>, Box<Layout>),
    /// An object whose fields are members, like those of a set.
    Each(Box<Layout>),
    /// The named fields, and all others.
    Record(BTreeMap<String, Layout>, Box<Layout>),
    /// A list whose members can move to all other lists of its name.
    Movable(MovableList),
}

/// One place that uses a movable list. Its items may use it again, so each level of such a tree is parsed when it is first needed.
#[derive(Debug, Clone)]
pub struct MovableList {
    pub(crate) name: Arc<str>,
    /// This is the place that has the `list`. A walk through a layout enters only that one, and so ends.
    is_definition: bool,
    level: Arc<MovableLevel>,
}

#[derive(Debug, Default)]
struct MovableLevel {
    sources: Arc<BTreeMap<String, Value>>,
    lists: OnceLock<BTreeMap<String, Layout>>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(r#"{0:.200}; a layout is "auto", "latest", "single", "whole", "first", "sum", "text", "set", {{"movable": NAME, "list": LAYOUT}}, {{"each": LAYOUT}}, {{"by": FIELD, "items": LAYOUT}} or {{"fields": {{NAME: LAYOUT}}, "others": LAYOUT}}"#)]
pub struct LayoutError(String);

impl Layout {
    pub fn parse(json: &[u8]) -> Result<Self, LayoutError> {
        let json = serde_json::from_slice(json).map_err(|error| LayoutError(error.to_string()))?;
        let mut sources = BTreeMap::new();
        find_movable_lists(&json, &mut sources)?;
        let level = Arc::new(MovableLevel {
            sources: sources.into(),
            ..MovableLevel::default()
        });
        for (name, source) in &*level.sources {
            if !matches!(
                Self::from_json(source, &level)?,
                Self::Set | Self::Keyed(..)
            ) {
                return Err(LayoutError(format!("the movable {name:?} is not a list")));
            }
        }
        Self::from_json(&json, &level)
    }

    /// The name of a rule in it that needs a key's saves in one order.
    pub fn ordered_rule(&self) -> Option<&'static str> {
        match self {
            Self::First => Some("first"),
            Self::Sum => Some("sum"),
            Self::Text => Some("text"),
            Self::Movable(_) => Some("movable"),
            Self::Keyed(_, inner) | Self::Each(inner) => inner.ordered_rule(),
            Self::Record(fields, others) => {
                (fields.values().chain([&**others])).find_map(Self::ordered_rule)
            }
            _ => None,
        }
    }

    /// Does not enter a movable list.
    pub(crate) fn map_children(&self, mut change: impl FnMut(&Self) -> Self) -> Self {
        match self {
            Self::Keyed(id, items) => Self::Keyed(id.clone(), change(items).into()),
            Self::Each(members) => Self::Each(change(members).into()),
            Self::Record(fields, others) => {
                let fields = fields.iter().map(|(name, it)| (name.clone(), change(it)));
                Self::Record(fields.collect(), change(others).into())
            }
            _ => self.clone(),
        }
    }

    /// The list itself, if this is a movable one.
    pub fn unmovable(&self) -> &Self {
        match self {
            Self::Movable(movable) => movable.list(),
            _ => self,
        }
    }

    /// The first path that this layout declares, and that `next` splits in another way.
    pub fn changed_path(&self, next: &Self) -> Option<String> {
        let within =
            |name: &str, old: &Self, new: &Self| Some(format!("/{name}{}", old.changed_path(new)?));
        match (self, next) {
            (Self::Movable(old), Self::Movable(new)) if !old.is_definition => {
                (old.list().split() != new.list().split()).then(String::new)
            }
            (Self::Movable(_), _) | (_, Self::Movable(_)) => {
                self.unmovable().changed_path(next.unmovable())
            }
            (Self::Auto | Self::Latest | Self::LastWrite, _) | (Self::Set, Self::Set) => None,
            // Most single values are numbers or strings, for which all these are the same.
            _ if self.split().is_none() && (next.is_undeclared() || next.split().is_none()) => None,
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
            Self::Auto | Self::Latest | Self::LastWrite => BTreeSet::new(),
            Self::Single | Self::Whole | Self::First | Self::Sum | Self::Text => BTreeSet::new(),
            Self::Movable(movable) if movable.is_definition => movable.list().lists(),
            Self::Set | Self::Movable(_) => [String::new()].into(),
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

    pub fn has_sum(&self) -> bool {
        self.has(|part| *part == Self::Sum)
    }

    pub fn has_whole(&self) -> bool {
        self.has(|part| *part == Self::Whole)
    }

    /// Whether there is a movable list here or further in.
    pub fn has_movable(&self) -> bool {
        self.has(|part| matches!(part, Self::Movable(_)))
    }

    fn has(&self, is_wanted: fn(&Self) -> bool) -> bool {
        match self {
            Self::Movable(movable) if movable.is_definition => {
                is_wanted(self) || movable.list().has(is_wanted)
            }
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
            Self::Single | Self::Whole | Self::First | Self::Sum | Self::Text => None,
            Self::Movable(movable) => movable.list().split(),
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
            Self::Single | Self::Whole | Self::First | Self::Sum | Self::Text | Self::Set => {
                &Self::Single
            }
            Self::Movable(movable) => movable.list().child(name),
            Self::Keyed(_, inner) | Self::Each(inner) => inner,
            Self::Record(fields, others) => fields.get(name).unwrap_or(others),
        }
    }

    /// Whether a new member of this child outlives the concurrent removal of the child. An item would come back without its id.
    pub(crate) fn has_collection(&self, name: &str) -> bool {
        !matches!(self.unmovable(), Self::Keyed(..))
            && matches!(
                self.child(name),
                Self::Set | Self::Keyed(..) | Self::Each(_) | Self::Movable(_)
            )
    }

    fn from_json(json: &Value, level: &Arc<MovableLevel>) -> Result<Self, LayoutError> {
        let inner = |name| {
            json.get(name)
                .map_or(Ok(Self::Auto), |json| Self::from_json(json, level))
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
            (Some("first"), ..) => Self::First,
            (Some("sum"), ..) => Self::Sum,
            (Some("text"), ..) => Self::Text,
            (Some("set"), ..) => Self::Set,
            _ if let Some(name) = json["movable"].as_str()
                && has_only(&["movable", "list"]) =>
            {
                if !level.sources.contains_key(name) {
                    return Err(LayoutError(format!("no movable {name:?} has a `list`")));
                }
                Self::Movable(MovableList {
                    name: name.into(),
                    is_definition: json.get("list").is_some(),
                    level: Arc::clone(level),
                })
            }
            (_, Value::String(id), _) if has_only(&["by", "items"]) => {
                Self::Keyed(id.as_str().into(), inner("items")?)
            }
            (.., Value::Object(fields)) if has_only(&["fields", "others"]) => {
                let fields = fields
                    .iter()
                    .map(|(name, field)| Ok((name.clone(), Self::from_json(field, level)?)));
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
            Self::First => json!("first"),
            Self::Sum => json!("sum"),
            Self::Text => json!("text"),
            Self::Movable(movable) if movable.is_definition => {
                json!({ "movable": *movable.name, "list": movable.list().to_json() })
            }
            Self::Movable(movable) => json!({ "movable": *movable.name }),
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

impl MovableList {
    /// The same at all places between which its members can move.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn list(&self) -> &Layout {
        let MovableLevel { sources, lists } = &*self.level;
        let lists = lists.get_or_init(|| {
            let next = Arc::new(MovableLevel {
                sources: Arc::clone(sources),
                ..MovableLevel::default()
            });
            let parse = |source| Layout::from_json(source, &next).expect("`parse` has checked it");
            (sources.iter().map(|(name, it)| (name.clone(), parse(it)))).collect()
        });
        &lists[&*self.name]
    }
}

impl PartialEq for MovableList {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, self.is_definition) == (&other.name, other.is_definition)
            && (!self.is_definition || self.list() == other.list())
    }
}

impl Eq for MovableList {}

fn find_movable_lists(
    json: &Value,
    found: &mut BTreeMap<String, Value>,
) -> Result<(), LayoutError> {
    if let Some((name, list)) = json["movable"].as_str().zip(json.get("list"))
        && found.insert(name.to_owned(), list.clone()).is_some()
    {
        return Err(LayoutError(format!(
            "the movable {name:?} has a `list` twice"
        )));
    }
    let fields = json["fields"]
        .as_object()
        .into_iter()
        .flat_map(|it| it.values());
    let others = ["list", "items", "each", "others"].map(|name| json.get(name));
    (fields.chain(others.into_iter().flatten())).try_for_each(|it| find_movable_lists(it, found))
}

/// As `parse` reads it.
impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_json().fmt(f)
    }
}
