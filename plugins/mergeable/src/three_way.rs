//! Joins values whose common ancestor is known, so that a removal can be told from an addition.
//!
//! The states of a member are ordered: unchanged, then removed, then changed. Does not decide between two changes.
//!
//! Invariant: for a fixed ancestor the joins are commutative, associative and idempotent, if the join of two changed
//! values is, and never gives the ancestor's value.

use std::borrow::Cow;

use crate::json;

/// Joins two states of one member, where `None` is absent. `both_changed` decides between two changed values.
pub fn join<T: PartialEq>(
    ancestor: Option<&T>,
    one: Option<T>,
    other: Option<T>,
    both_changed: impl FnOnce(T, T) -> T,
) -> Option<T> {
    match (one, other) {
        (one, other) if one.as_ref() == ancestor => other,
        (one, other) if other.as_ref() == ancestor => one,
        (Some(one), Some(other)) => Some(both_changed(one, other)),
        (one, other) => one.or(other),
    }
}

/// Joins two lists of members. All three lists are in strictly ascending order of the names.
///
/// `member` gets the states of a name in the ancestor and on both sides, and answers `None` to leave it out.
pub fn join_members<'a, T>(
    ancestor: &[(Cow<'a, str>, T)],
    one: Vec<(Cow<'a, str>, T)>,
    other: Vec<(Cow<'a, str>, T)>,
    member: impl Fn(Option<&T>, Option<T>, Option<T>) -> Option<T>,
) -> Vec<(Cow<'a, str>, T)> {
    let as_first = |(name, value)| (name, (Some(value), None));
    let as_second = |(name, value)| (name, (None, Some(value)));
    let pairs = json::join_members(
        one.into_iter().map(as_first).collect(),
        other.into_iter().map(as_second).collect(),
        |(one, _), (_, other)| (one, other),
    );
    let mut ancestor = ancestor.iter().peekable();
    let mut joined = Vec::with_capacity(pairs.len());
    for (name, (one, other)) in pairs {
        while ancestor.next_if(|(old, _)| *old < name).is_some() {}
        let old = ancestor.next_if(|(old, _)| *old == name);
        if let Some(value) = member(old.map(|(_, value)| value), one, other) {
            joined.push((name, value));
        }
    }
    joined
}
