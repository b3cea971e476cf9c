//! A JSON object whose fields merge each by its own rule.
//!
//! A product of lawful merges is lawful: the joined document has in each field the join of that field, and a field
//! that is missing is the least value of its rule. The write times of `lww` fields lie inside the document, since the
//! time of a sibling is one for all fields, and after a merge would claim for each what was true of one. Values of `lww`
//! fields without a time have no order: objects are joined by their members, and where values differ no document is
//! given, so that the siblings stay. A common ancestor orders them in part: unchanged, then removed, then changed.
//!
//! Invariant: each field is held in the shape of its rule, so two documents of one schema always fit each other.

use std::borrow::Cow;
use std::cell::Cell;

use mergeable::dots::COUNT_MAX;
use mergeable::grow_only_set::GrowOnlySet;
use mergeable::json::{Json, Members, join_members};
use mergeable::observed_remove_set::ObservedRemoveSet;
use mergeable::pn_counter::PnCounter;
use mergeable::{siblings, three_way};

use crate::rule::{Rule, Schema};

/// The field that holds, by name, when the `lww` fields beside it were written. It is no field of the user's.
pub const STAMPS: &str = "$at";

/// Of a field's name, this much is quoted in a reason.
const QUOTED_CHARACTERS_MAX: usize = 60;

/// Merges the values by the rules, or says why they have to stay side by side.
pub fn merge(schema: &Schema, values: &[&[u8]]) -> Result<Vec<u8>, String> {
    merge_since(schema, None, values)
}

/// As [`merge`], but an untimed `lww` field that is as in the ancestor gives way to a change or a removal.
///
/// An ancestor that is not a document of the schema is ignored.
pub fn merge_three_way(
    schema: &Schema,
    ancestor: &[u8],
    values: &[&[u8]],
) -> Result<Vec<u8>, String> {
    let json = Json::parse(ancestor).ok();
    let ancestor = json.and_then(|json| Document::read(schema, json).ok());
    merge_since(schema, ancestor, values)
}

fn merge_since<'a>(
    schema: &Schema,
    ancestor: Option<Document<'a>>,
    values: &[&'a [u8]],
) -> Result<Vec<u8>, String> {
    let undecided = Cell::new(None);
    let rule = siblings::Rule {
        kind: "a document of this schema",
        read: |json| Document::read(schema, json),
        join: |one, other| match &ancestor {
            Some(ancestor) => Document::join_three_way(ancestor, one, other),
            None => Document::join(one, other),
        },
        give: |document| give(document, &undecided),
    };
    let merged = siblings::merge(values, rule).map_err(|unfit| unfit.to_string())?;
    match undecided.take() {
        None => Ok(merged),
        Some(why) => Err(why),
    }
}

fn give<'a>(document: Document<'a>, undecided: &Cell<Option<String>>) -> Json<'a> {
    undecided.set(document.undecided());
    document.into_json()
}

/// In ascending order of the names.
#[derive(Debug)]
struct Document<'a>(Vec<(Cow<'a, str>, Field<'a>)>);

#[derive(Debug)]
enum Field<'a> {
    /// The write time, which is not zero, comes first, so that it decides. Without a value the field was deleted then.
    LastWrite(u64, Option<Json<'a>>),
    /// Of the same rule, without a write time.
    Untimed(Untimed<'a>),
    Max(Json<'a>),
    Min(Json<'a>),
    /// `max` or `min` has met a number and a string.
    Mixed,
    Union(GrowOnlySet<'a>),
    Counter(PnCounter<'a>),
    ObservedRemoveSet(ObservedRemoveSet<'a>),
    Document(Document<'a>),
}

/// What is known of a value that has no write time: the least upper bound of all that was written.
#[derive(Debug, PartialEq)]
enum Untimed<'a> {
    Value(Json<'a>),
    /// An object, whose members are joined each by itself.
    Object(Vec<(Cow<'a, str>, Untimed<'a>)>),
    /// Values that differ, of which none is before another.
    Undecided,
}

impl<'a> Document<'a> {
    fn read(schema: &Schema, json: Json<'a>) -> Result<Self, String> {
        let mut members = json.into_members()?;
        let mut stamps = take_stamps(&mut members)?;
        let mut fields = Vec::with_capacity(members.len());
        for (name, value) in members {
            let rule = schema.rule(&name);
            let field = match rule {
                Rule::LastWriteWins => match take_stamp(&mut stamps, &name) {
                    0 => Field::Untimed(Untimed::read(value)),
                    stamp => Field::LastWrite(stamp, Some(value)),
                },
                _ => Field::read(rule, value).map_err(|why| format!("field {name:?}: {why}"))?,
            };
            fields.push((name, field));
        }
        for (name, stamp) in stamps {
            if *schema.rule(&name) != Rule::LastWriteWins {
                return Err(format!(
                    "`{STAMPS}` has a time for {name:?}, whose rule knows no times"
                ));
            }
            // A field that was deleted, unless its time was taken above or nothing was ever said of it.
            if stamp > 0 {
                fields.push((name, Field::LastWrite(stamp, None)));
            }
        }
        fields.sort_by(|(name, _), (other, _)| name.cmp(other));
        Ok(Document(fields))
    }

    fn join(self, other: Self) -> Self {
        Document(join_members(self.0, other.0, Field::join))
    }

    fn join_three_way(ancestor: &Self, one: Self, other: Self) -> Self {
        Document(three_way::join_members(
            &ancestor.0,
            one.0,
            other.0,
            Field::join_three_way,
        ))
    }

    /// What stays of a nested document that the other side removed. The removal counts for each field by itself,
    /// because only untimed fields can be removed.
    fn after_removal(self, ancestor: &Self) -> Option<Self> {
        let rest = Document::join_three_way(ancestor, self, Document(Vec::new()));
        (!rest.0.is_empty()).then_some(rest)
    }

    /// The first field of which no value can be chosen, in words.
    fn undecided(&self) -> Option<String> {
        first_undecided(&self.0, |field| match field {
            Field::Untimed(value) => value.undecided(),
            Field::Document(document) => document.undecided(),
            Field::Mixed => Some(
                "a number and a string cannot be compared; put a value that replaces them"
                    .to_owned(),
            ),
            _ => None,
        })
    }

    fn into_json(self) -> Json<'a> {
        let (mut members, mut stamps) = (Members::new(), Members::new());
        for (name, field) in self.0 {
            match field {
                Field::LastWrite(stamp, _) => {
                    stamps.push((name.clone(), Json::integer(stamp)));
                }
                _ => {}
            }
            members.extend(field.into_json().map(|value| (name, value)));
        }
        if !stamps.is_empty() {
            let place = members.partition_point(|(name, _)| name.as_ref() < STAMPS);
            members.insert(place, (STAMPS.into(), Json::Object(stamps)));
        }
        Json::Object(members)
    }
}

impl<'a> Field<'a> {
    fn read(rule: &Rule, value: Json<'a>) -> Result<Self, String> {
        Ok(match rule {
            Rule::LastWriteWins => Field::Untimed(Untimed::read(value)),
            Rule::Max => Field::Max(comparable(value)?),
            Rule::Min => Field::Min(comparable(value)?),
            Rule::Union => Field::Union(GrowOnlySet::read(value)?),
            Rule::Counter => Field::Counter(PnCounter::read(value)?),
            Rule::ObservedRemoveSet => Field::ObservedRemoveSet(ObservedRemoveSet::read(value)?),
            Rule::Document(schema) => Field::Document(Document::read(schema, value)?),
        })
    }

    fn join(self, other: Self) -> Self {
        match (self, other) {
            (Field::LastWrite(at, value), Field::LastWrite(other_at, other)) => {
                let (at, value) = (at, value).max((other_at, other));
                Field::LastWrite(at, value)
            }
            (Field::Untimed(_), timed @ Field::LastWrite(..))
            | (timed @ Field::LastWrite(..), Field::Untimed(_)) => timed,
            (Field::Untimed(one), Field::Untimed(other)) => Field::Untimed(one.join(other)),
            (Field::Mixed, _) | (_, Field::Mixed) => Field::Mixed,
            (Field::Max(one), Field::Max(other)) | (Field::Min(one), Field::Min(other))
                if one.kind() != other.kind() =>
            {
                Field::Mixed
            }
            (Field::Max(one), Field::Max(other)) => Field::Max(one.max(other)),
            (Field::Min(one), Field::Min(other)) => Field::Min(one.min(other)),
            (Field::Union(one), Field::Union(other)) => Field::Union(one.join(other)),
            (Field::Counter(one), Field::Counter(other)) => Field::Counter(one.join(other)),
            (Field::ObservedRemoveSet(one), Field::ObservedRemoveSet(other)) => {
                Field::ObservedRemoveSet(one.join(other))
            }
            (Field::Document(one), Field::Document(other)) => Field::Document(one.join(other)),
            (one, other) => unreachable!("one schema gave {one:?} and {other:?} to one field"),
        }
    }

    fn join_three_way(
        ancestor: Option<&Self>,
        one: Option<Self>,
        other: Option<Self>,
    ) -> Option<Self> {
        match (ancestor, one, other) {
            (Some(ancestor), Some(one), Some(other)) => Field::join_present(ancestor, one, other),
            (Some(ancestor), one, other) => one.or(other)?.after_removal(ancestor),
            (None, Some(one), Some(other)) => Some(one.join(other)),
            (None, one, other) => one.or(other),
        }
    }

    /// Joins a field that the ancestor and both sides have.
    fn join_present(ancestor: &Self, one: Self, other: Self) -> Option<Self> {
        match (ancestor, one, other) {
            (Field::Untimed(old), Field::Untimed(one), Field::Untimed(other)) => {
                Untimed::join_three_way(Some(old), Some(one), Some(other)).map(Field::Untimed)
            }
            (Field::Document(old), Field::Document(one), Field::Document(other)) => {
                Some(Field::Document(Document::join_three_way(old, one, other)))
            }
            (_, one, other) => Some(one.join(other)),
        }
    }

    /// What stays of a field that the ancestor has and the other side left out.
    fn after_removal(self, ancestor: &Self) -> Option<Self> {
        match (ancestor, self) {
            (Field::Untimed(old), Field::Untimed(value)) if value == *old => None,
            (Field::Document(old), Field::Document(document)) => {
                document.after_removal(old).map(Field::Document)
            }
            (_, field) => Some(field),
        }
    }

    /// Nothing for a field that was deleted.
    fn into_json(self) -> Option<Json<'a>> {
        match self {
            Field::LastWrite(_, value) => value,
            Field::Mixed => None,
            Field::Untimed(value) => Some(value.into_json()),
            Field::Max(value) | Field::Min(value) => Some(value),
            Field::Union(set) => Some(set.into_json()),
            Field::Counter(counter) => Some(counter.into_json()),
            Field::ObservedRemoveSet(set) => Some(set.into_json()),
            Field::Document(document) => Some(document.into_json()),
        }
    }
}

impl<'a> Untimed<'a> {
    fn read(value: Json<'a>) -> Self {
        match value {
            Json::Object(members) => {
                let read = |(name, value)| (name, Self::read(value));
                Untimed::Object(members.into_iter().map(read).collect())
            }
            other => Untimed::Value(other),
        }
    }

    fn join(self, other: Self) -> Self {
        match (self, other) {
            (Untimed::Value(one), Untimed::Value(other)) if one == other => Untimed::Value(one),
            (Untimed::Object(one), Untimed::Object(other)) => {
                Untimed::Object(join_members(one, other, Untimed::join))
            }
            _ => Untimed::Undecided,
        }
    }

    fn join_three_way(
        ancestor: Option<&Self>,
        one: Option<Self>,
        other: Option<Self>,
    ) -> Option<Self> {
        let both_changed = |one, other| match (ancestor, one, other) {
            (Some(Untimed::Object(old)), Untimed::Object(one), Untimed::Object(other)) => {
                let members = three_way::join_members(old, one, other, Untimed::join_three_way);
                Untimed::Object(members)
            }
            (_, one, other) => Untimed::join(one, other),
        };
        three_way::join(ancestor, one, other, both_changed)
    }

    fn undecided(&self) -> Option<String> {
        match self {
            Untimed::Value(_) => None,
            Untimed::Object(members) => first_undecided(members, Untimed::undecided),
            Untimed::Undecided => Some(format!(
                "the siblings differ and have no time in `{STAMPS}`, so none is the last; put a value that replaces them"
            )),
        }
    }

    /// `merge` gives no document that holds something undecided.
    fn into_json(self) -> Json<'a> {
        match self {
            Untimed::Value(value) => value,
            Untimed::Object(members) => {
                let give = |(name, value): (_, Self)| (name, value.into_json());
                Json::Object(members.into_iter().map(give).collect())
            }
            Untimed::Undecided => Json::Null,
        }
    }
}

fn first_undecided<T>(
    members: &[(Cow<'_, str>, T)],
    undecided: impl Fn(&T) -> Option<String>,
) -> Option<String> {
    members.iter().find_map(|(name, value)| {
        let name: String = name.chars().take(QUOTED_CHARACTERS_MAX).collect();
        undecided(value).map(|why| format!("field {name:?}: {why}"))
    })
}

fn comparable(value: Json) -> Result<Json, String> {
    match value {
        Json::Number(_) | Json::String(_) => Ok(value),
        other => Err(format!("{}, expected a number or a string", other.kind())),
    }
}

type Stamps<'a> = Vec<(Cow<'a, str>, u64)>;

fn take_stamps<'a>(members: &mut Members<'a>) -> Result<Stamps<'a>, String> {
    let Ok(place) = members.binary_search_by(|(name, _)| name.as_ref().cmp(STAMPS)) else {
        return Ok(Vec::new());
    };
    let (_, stamps) = members.remove(place);
    let stamps = stamps
        .into_members()
        .map_err(|why| format!("`{STAMPS}` is {why}"))?;
    let read = |(name, stamp): (Cow<'a, str>, Json)| match stamp.as_integer(COUNT_MAX) {
        Some(stamp) => Ok((name, stamp)),
        None => Err(format!(
            "`{STAMPS}` of {name:?} needs an integer from 0 to 2^53-1, the write time in milliseconds"
        )),
    };
    stamps.into_iter().map(read).collect()
}

/// Zero if there is none: any write with a time wins over it.
///
/// Leaves a zero behind, because removing the entry would make reading a document quadratic in its fields.
fn take_stamp(stamps: &mut Stamps, name: &str) -> u64 {
    match stamps.binary_search_by(|(stamped, _)| stamped.as_ref().cmp(name)) {
        Ok(place) => std::mem::take(&mut stamps[place].1),
        Err(_) => 0,
    }
}

#[cfg(test)]
mod tests;
