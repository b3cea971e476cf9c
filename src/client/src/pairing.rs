//! Pairs the items of a list as it is stored, as the application's type has seen it, and as the application has edited it.
//!
//! Items are JSON texts. Invariant: the time taken grows with the size of the lists, not with its square.

use rejoin_edits::Layout;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::Hash;

pub type Fields<'a> = BTreeMap<String, &'a str>;

/// For each item of one list, its index in another.
type Pairs = Vec<Option<usize>>;

/// Which seen item each edited one was.
pub struct Predecessors {
    pub of_edited: Pairs,
    /// The seen items that have no successor.
    removed: Vec<usize>,
    /// An item that looks new may be a changed one of those.
    may_hide_change: bool,
    /// The seen items whose successor is elsewhere and merely shares a value with them, so that it may be a new item.
    doubtful: Vec<usize>,
}

/// Which stored item each seen one was.
pub struct Origins {
    pub of_seen: Pairs,
    /// An item that matters was paired by its position alone, although it differs.
    pub is_guess: bool,
}

pub fn fields(json: &str) -> Option<Fields<'_>> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(json).ok()?;
    Some(
        fields
            .into_iter()
            .map(|(name, value)| (name, value.get()))
            .collect(),
    )
}

pub fn items(json: &str) -> Option<Vec<&str>> {
    let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
    Some(items.into_iter().map(RawValue::get).collect())
}

pub fn predecessors(seen: &[&str], edited: &[&str], layout: &Layout) -> Predecessors {
    let mut of_edited = equal_items(seen, edited);
    let mut may_hide_change = false;
    let mut doubtful = Vec::new();
    match layout.unmovable() {
        Layout::Keyed(id, _) => {
            let id_of = |item| fields(item)?.get(&**id).copied();
            pair_by(&mut of_edited, seen, edited, id_of);
        }
        Layout::Set => {}
        _ => {
            let (changed_old, changed) = unpaired(&of_edited, seen.len());
            pair_by_unique_fields(&mut of_edited, seen, edited);
            let guesses = changed
                .iter()
                .filter_map(|new| Some((of_edited[*new]?, *new)));
            if changed_old != changed || guesses.clone().any(|(old, new)| old != new) {
                let guesses = guesses.filter(|(old, new)| !is_same_item(seen[*old], edited[*new]));
                doubtful.extend(guesses.map(|(old, _)| old));
            }
            let (old, new) = unpaired(&of_edited, seen.len());
            if old == new {
                new.into_iter()
                    .for_each(|index| of_edited[index] = Some(index));
            } else {
                may_hide_change = !new.is_empty();
            }
        }
    }
    Predecessors {
        removed: unpaired(&of_edited, seen.len()).0,
        of_edited,
        may_hide_change,
        doubtful,
    }
}

impl Predecessors {
    /// The seen items that the application has changed or removed.
    pub fn touched(&self, seen: &[&str], edited: &[&str]) -> Vec<usize> {
        let pairs = self.of_edited.iter().zip(edited);
        let changed = pairs.filter_map(|(old, item)| old.filter(|old| seen[*old] != *item));
        changed.chain(self.removed.iter().copied()).collect()
    }

    /// Whether another pairing would store something else. `original` gives the stored text of a seen item.
    pub fn is_unclear<'a>(&self, seen: &[&'a str], original: impl Fn(usize) -> &'a str) -> bool {
        let has_hidden_part = |old: &usize| {
            seen[*old].starts_with(['{', '['])
                && !rejoin_json::read_alike(seen[*old].as_bytes(), original(*old).as_bytes())
        };
        if self.doubtful.iter().any(has_hidden_part) {
            return true;
        }
        if self.removed.is_empty() {
            return false;
        }
        if self.may_hide_change && self.removed.iter().any(has_hidden_part) {
            return true;
        }
        // Of two items that look equal to the type, either may be the one that was removed.
        let twins =
            HashMap::<_, _>::from_iter(self.removed.iter().map(|old| (seen[*old], original(*old))));
        let mut kept = self.of_edited.iter().flatten();
        kept.any(|old| {
            twins
                .get(seen[*old])
                .is_some_and(|twin| *twin != original(*old))
        })
    }
}

/// None if the type has both dropped items and altered others, so that one of `touched` cannot be found.
pub fn origins(stored: &[&str], seen: &[&str], touched: &[usize]) -> Option<Origins> {
    if stored.len() == seen.len()
        && touched
            .iter()
            .all(|index| agrees(stored[*index], seen[*index]))
    {
        return Some(Origins {
            of_seen: (0..seen.len()).map(Some).collect(),
            is_guess: false,
        });
    }
    let mut of_seen = equal_items(stored, seen);
    pair_by_unique_fields(&mut of_seen, stored, seen);
    let (old, new) = unpaired(&of_seen, stored.len());
    let is_guess = !old.is_empty() && touched.iter().any(|index| of_seen[*index].is_none());
    if old.len() == new.len() {
        new.into_iter()
            .zip(old)
            .for_each(|(new, old)| of_seen[new] = Some(old));
    } else if !old.is_empty() && !new.is_empty() {
        return None;
    }
    Some(Origins { of_seen, is_guess })
}

/// Whether two objects have the same `id`, or the later has all the values of the earlier apart from booleans.
fn is_same_item(earlier: &str, later: &str) -> bool {
    let [earlier, later] = [earlier, later].map(|item| fields(item).unwrap_or_default());
    match earlier.get("id") {
        Some(id) => later.get("id") == Some(id),
        None => earlier.iter().all(|(name, value)| {
            ["true", "false"].contains(value) || later.get(name) == Some(value)
        }),
    }
}

/// Whether they are equal, or are objects whose common fields are.
fn agrees(stored: &str, seen: &str) -> bool {
    let [Some(stored), Some(seen)] = [stored, seen].map(fields) else {
        return stored == seen;
    };
    let mut common = stored
        .iter()
        .filter_map(|(name, value)| Some((value, seen.get(name)?)));
    common.all(|(stored, seen)| stored == seen)
}

/// Those at the same place are paired first.
fn equal_items(old: &[&str], new: &[&str]) -> Pairs {
    let in_place = |index| (old.get(index) == new.get(index)).then_some(index);
    let mut pairs = Vec::from_iter((0..new.len()).map(in_place));
    pair_by(&mut pairs, old, new, Some);
    pairs
}

/// Pairs the remaining items that have the same key, in their order.
fn pair_by<'a, K: Hash + Eq>(
    pairs: &mut Pairs,
    old: &[&'a str],
    new: &[&'a str],
    key: impl Fn(&'a str) -> Option<K>,
) {
    let (old_left, new_left) = unpaired(pairs, old.len());
    let mut places = HashMap::<K, Vec<usize>>::new();
    for index in old_left.into_iter().rev() {
        if let Some(key) = key(old[index]) {
            places.entry(key).or_default().push(index);
        }
    }
    for index in new_left {
        pairs[index] = key(new[index]).and_then(|key| places.get_mut(&key)?.pop());
    }
}

/// Pairs the remaining objects that share a field's value with each other and with no third one, as they do an id.
fn pair_by_unique_fields(pairs: &mut Pairs, old: &[&str], new: &[&str]) {
    let (old_left, new_left) = unpaired(pairs, old.len());
    let old_owners = owners(old, &old_left);
    let mut votes = BTreeMap::<usize, HashSet<usize>>::new();
    for (field, new) in owners(new, &new_left) {
        if let Some((new, old)) = new.zip(old_owners.get(&field).copied().flatten()) {
            votes.entry(new).or_default().insert(old);
        }
    }
    let mut taken = HashSet::new();
    for (new, candidates) in votes {
        let only = candidates.iter().next().filter(|_| candidates.len() == 1);
        pairs[new] = only.copied().filter(|old| taken.insert(*old));
    }
}

/// For each name and value, the one item that has it. None if several do.
fn owners<'a>(items: &[&'a str], indices: &[usize]) -> HashMap<(String, &'a str), Option<usize>> {
    let mut owners = HashMap::new();
    for index in indices {
        for field in fields(items[*index]).unwrap_or_default() {
            owners
                .entry(field)
                .and_modify(|owner| *owner = None)
                .or_insert(Some(*index));
        }
    }
    owners
}

/// The indices without a partner, in the old list and in the new one.
fn unpaired(pairs: &Pairs, old_count: usize) -> (Vec<usize>, Vec<usize>) {
    let mut is_paired = vec![false; old_count];
    pairs
        .iter()
        .flatten()
        .for_each(|old| is_paired[*old] = true);
    let old = (0..old_count).filter(|index| !is_paired[*index]);
    let new = (0..pairs.len()).filter(|index| pairs[*index].is_none());
    (old.collect(), new.collect())
}
