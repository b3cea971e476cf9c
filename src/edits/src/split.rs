//! Takes a JSON value apart into named members, and puts it together again.

use rejoin_json::Json;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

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
        self.id_of(item).map(name)
    }

    pub fn id_of<'j, 'a>(&self, item: &'j Json<'a>) -> Option<&'j Json<'a>> {
        match self {
            Self::Fields => None,
            Self::Set => Some(item),
            Self::Keyed(id) => field(item, id),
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
