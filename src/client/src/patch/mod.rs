//! Applies an application's changes to the stored document, without those that its type makes by itself: rounded numbers,
//! respelled times, dropped fields and added defaults.
//!
//! In this file, `seen` is `stored` after decoding and encoding, and `edited` is the same after the application's changes.
//!
//! Invariant: where `seen` and `edited` are equal, the result has what is stored.

mod moves;

use crate::pairing::{Fields, Origins, fields, items, origins, predecessors};
use moves::Moves;
use rejoin_edits::Layout;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The JSON pointer of a part for which it is unclear what the application's change means for what is stored.
#[derive(Debug, PartialEq, Eq)]
pub struct UnclearPart(pub String);

/// One application of changes.
#[derive(Debug, Default)]
pub struct Patch {
    path: String,
    /// A changed object also gets the fields that only the type has supplied, because it could not be read without them.
    pub adds_defaults: bool,
    /// The parts that may not read back as they were edited, such as lists whose items were paired by position alone.
    pub guesses: Vec<String>,
    /// Those that did not in an earlier application.
    pub wrong: BTreeSet<String>,
    /// For a result that nobody reads back.
    never_guesses: bool,
}

type Patched<'a> = Result<Cow<'a, str>, UnclearPart>;

impl Patch {
    pub fn without_guesses() -> Self {
        Self {
            never_guesses: true,
            ..Self::default()
        }
    }

    pub fn apply<'a>(&mut self, texts: [&'a str; 3], layout: &Layout) -> Patched<'a> {
        let [stored, seen, _] = texts;
        self.apply_to_part(texts, layout, &Moves::new([stored, seen], layout))
    }

    fn apply_to_part<'a>(
        &mut self,
        [stored, seen, edited]: [&'a str; 3],
        layout: &Layout,
        moves: &Moves<'a, '_>,
    ) -> Patched<'a> {
        if seen == edited {
            return Ok(stored.into());
        }
        // Inside an object, the type may have left out one that has become empty. An item that has moved here may have hidden fields.
        if stored == seen && !seen.starts_with('{') && !layout.has_movable() {
            return Ok(edited.into());
        }
        // The type may have filled in an object that is not stored.
        let is_filled = stored == "null" && seen.starts_with('{') && self.may_guess("");
        let object = if is_filled { "{}" } else { stored };
        let seen_fields = fields(seen);
        let stored_fields = if object == seen {
            seen_fields.clone()
        } else {
            fields(object)
        };
        if let [Some(stored), Some(seen), Some(edited)] =
            [stored_fields, seen_fields, fields(edited)]
        {
            self.apply_to_fields(stored, &seen, edited, layout, moves)
        } else if let [Some(stored), Some(seen), Some(edited)] = [stored, seen, edited].map(items) {
            self.apply_to_items(&stored, &seen, &edited, layout, moves)
        } else {
            self.apply_to_new(edited, layout, moves)
        }
    }

    /// A part without a predecessor is stored as the type writes it, except for the items that have moved into it.
    fn apply_to_new<'a>(
        &mut self,
        edited: &'a str,
        layout: &Layout,
        moves: &Moves<'a, '_>,
    ) -> Patched<'a> {
        if !layout.has_movable() {
            Ok(edited.into())
        } else if let Some(edited) = fields(edited) {
            self.apply_to_fields(Fields::new(), &Fields::new(), edited, layout, moves)
        } else if let Some(edited) = items(edited) {
            self.apply_to_items(&[], &[], &edited, layout, moves)
        } else {
            Ok(edited.into())
        }
    }

    /// Has the part at this step from here read back. Returns false if a guess for it has proved wrong before.
    fn may_guess(&mut self, step: &str) -> bool {
        let path = self.path.clone() + step;
        let is_open = !self.never_guesses && !self.wrong.contains(&path);
        self.guesses.push(path);
        is_open
    }

    fn apply_within<'a>(
        &mut self,
        name: &str,
        texts: [&'a str; 3],
        layout: &Layout,
        moves: &Moves<'a, '_>,
    ) -> Patched<'a> {
        let length = self.path.len();
        self.path += &step(name);
        let patched = self.apply_to_part(texts, layout.child(name), moves);
        self.path.truncate(length);
        patched
    }

    fn apply_to_fields<'a>(
        &mut self,
        mut stored: Fields<'a>,
        seen: &Fields<'a>,
        mut edited: Fields<'a>,
        layout: &Layout,
        moves: &Moves<'a, '_>,
    ) -> Patched<'a> {
        let mut changed = Vec::new();
        for (name, &was) in seen {
            let now = edited.remove(name);
            if now == Some(was) && !self.adds_defaults {
                continue;
            }
            // The type may have read it from another name, such as an alias or a key that it respells.
            let is_twin =
                |(other, text): &(&String, &&str)| **text == was && !seen.contains_key(*other);
            let twin = || stored.iter().find(is_twin).map(|(other, _)| other.clone());
            let stored_name = match (!stored.contains_key(name)).then(twin) {
                Some(twin) if (twin.is_some() || now.is_none()) && self.may_guess(&step(name)) => {
                    twin
                }
                _ => None,
            };
            let stored_name = stored_name.unwrap_or_else(|| name.clone());
            let text = match (stored.remove(&stored_name), now) {
                (None, Some(now)) if now == was => now.into(),
                (old, Some(now)) => {
                    self.apply_within(name, [old.unwrap_or("null"), was, now], layout, moves)?
                }
                // The type may leave out an object that it finds empty, although other writers have, or will have, fields in it.
                (Some(old), None)
                    if old.starts_with('{')
                        && stored_name == *name
                        && self.may_guess(&step(name)) =>
                {
                    self.apply_within(name, [old, was, "{}"], layout, moves)?
                }
                (_, None) => continue,
            };
            changed.push((stored_name, text));
        }
        for (name, now) in edited {
            stored.remove(&name);
            let text = self.apply_within(&name, ["null", "null", now], layout, moves)?;
            changed.push((name, text));
        }
        changed.extend(stored.into_iter().map(|(name, text)| (name, text.into())));
        changed.sort_unstable();
        let members = changed
            .into_iter()
            .map(|(name, text)| format!("{}:{text}", serde_json::Value::String(name)));
        Ok(format!("{{{}}}", Vec::from_iter(members).join(",")).into())
    }

    fn apply_to_items<'a>(
        &mut self,
        stored: &[&'a str],
        seen: &[&'a str],
        edited: &[&'a str],
        layout: &Layout,
        moves: &Moves<'a, '_>,
    ) -> Patched<'a> {
        let predecessors = predecessors(seen, edited, layout);
        let touched = predecessors.touched(seen, edited);
        let unclear = || UnclearPart(self.path.clone());
        let Origins { of_seen, is_guess } = origins(stored, seen, &touched).ok_or_else(unclear)?;
        let original = |index: usize| of_seen[index].map_or(seen[index], |origin| stored[origin]);
        if predecessors.is_unclear(seen, original) {
            return Err(unclear());
        }
        if is_guess {
            self.guesses.push(self.path.clone());
        }

        // Each item of the result, with its index among the stored ones.
        let mut result = Vec::with_capacity(edited.len());
        for (index, (item, predecessor)) in edited.iter().zip(&predecessors.of_edited).enumerate() {
            match *predecessor {
                Some(old) if seen[old] == *item => {
                    result.extend(of_seen[old].map(|origin| (Some(origin), stored[origin].into())));
                }
                Some(old) => {
                    let texts = [original(old), seen[old], item];
                    result.push((
                        of_seen[old],
                        self.apply_within(&index.to_string(), texts, layout, moves)?,
                    ));
                }
                None if layout.has_movable() => {
                    let [stored, seen] = moves.predecessor(item, layout).unwrap_or(["null"; 2]);
                    let texts = [stored, seen, *item];
                    let text = self.apply_within(&index.to_string(), texts, layout, moves)?;
                    result.push((None, text));
                }
                None => result.push((None, (*item).into())),
            }
        }
        if predecessors.of_edited.iter().flatten().is_sorted() {
            restore_order(&mut result);
        }

        // A repeat that the type has dropped goes with the item that the application has changed or removed.
        let gone = std::collections::HashSet::<&str>::from_iter(touched.into_iter().map(original));
        let mut is_seen = vec![false; stored.len()];
        of_seen
            .iter()
            .flatten()
            .for_each(|origin| is_seen[*origin] = true);
        let mut unseen = (0..stored.len())
            .filter(|index| !is_seen[*index] && !gone.contains(stored[*index]))
            .peekable();
        let mut texts = Vec::with_capacity(result.len());
        for (origin, text) in &result {
            while let Some(index) = unseen.next_if(|index| Some(*index) < *origin) {
                texts.push(stored[index]);
            }
            texts.push(text);
        }
        texts.extend(unseen.map(|index| stored[index]));
        Ok(format!("[{}]", texts.join(",")).into())
    }
}

/// One step of a JSON pointer.
pub fn step(name: &str) -> String {
    format!("/{}", name.replace('~', "~0").replace('/', "~1"))
}

/// Undoes the sorting of a type, in a list whose items the application has not moved.
fn restore_order(items: &mut [(Option<usize>, Cow<str>)]) {
    let places = Vec::from_iter((0..items.len()).filter(|place| items[*place].0.is_some()));
    let mut old = Vec::from_iter(
        places
            .iter()
            .map(|place| std::mem::take(&mut items[*place])),
    );
    old.sort_by_key(|(origin, _)| *origin);
    for (place, item) in places.into_iter().zip(old) {
        items[place] = item;
    }
}

#[cfg(test)]
mod tests;
