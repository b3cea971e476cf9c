//! Applies an application's changes to the stored document, without those that its type makes by itself: rounded numbers,
//! respelled times, dropped fields and added defaults.
//!
//! In this file, `seen` is `stored` after decoding and encoding, and `edited` is the same after the application's changes.
//!
//! Invariant: where `seen` and `edited` are equal, the result has what is stored.

use crate::pairing::{Fields, Origins, fields, items, origins, predecessors};
use rejoin_edits::Layout;
use std::borrow::Cow;

/// The JSON pointer of a part for which it is unclear what the application's change means for what is stored.
#[derive(Debug, PartialEq, Eq)]
pub struct UnclearPart(pub String);

/// One application of changes.
#[derive(Debug, Default)]
pub struct Patch {
    path: String,
    /// An object that the type has filled in is stored with all its fields, and not only with the changed ones.
    fills_whole: bool,
    /// The parts that may not read back as they were edited, such as lists whose items were paired by position alone.
    pub guesses: Vec<String>,
}

type Patched<'a> = Result<Cow<'a, str>, UnclearPart>;

impl Patch {
    pub fn filling_whole() -> Self {
        Self {
            fills_whole: true,
            ..Self::default()
        }
    }

    pub fn apply<'a>(
        &mut self,
        [stored, seen, edited]: [&'a str; 3],
        layout: &Layout,
    ) -> Patched<'a> {
        if seen == edited {
            return Ok(stored.into());
        }
        if stored == seen {
            return Ok(edited.into());
        }
        // The type may have filled in an object that is not stored.
        let is_filled = stored == "null" && seen.starts_with('{') && !self.fills_whole;
        self.guesses.extend(is_filled.then(|| self.path.clone()));
        let object = if is_filled { "{}" } else { stored };
        if let [Some(stored), Some(seen), Some(edited)] = [object, seen, edited].map(fields) {
            self.apply_to_fields(stored, &seen, edited, layout)
        } else if let [Some(stored), Some(seen), Some(edited)] = [stored, seen, edited].map(items) {
            self.apply_to_items(&stored, &seen, &edited, layout)
        } else {
            Ok(edited.into())
        }
    }

    fn apply_within<'a>(
        &mut self,
        name: &str,
        texts: [&'a str; 3],
        layout: &Layout,
    ) -> Patched<'a> {
        let length = self.path.len();
        self.path += &step(name);
        let patched = self.apply(texts, layout.child(name));
        self.path.truncate(length);
        patched
    }

    fn apply_to_fields<'a>(
        &mut self,
        mut stored: Fields<'a>,
        seen: &Fields<'a>,
        mut edited: Fields<'a>,
        layout: &Layout,
    ) -> Patched<'a> {
        let mut changed = Vec::new();
        for (name, seen) in seen {
            match edited.remove(name) {
                Some(edited) if edited == *seen => {}
                Some(edited) => {
                    let texts = [stored.remove(name).unwrap_or("null"), seen, edited];
                    changed.push((name.clone(), self.apply_within(name, texts, layout)?));
                }
                None if stored.remove(name).is_some() => {}
                // The type may have respelled the name.
                None => self.guesses.push(format!("{}{}", self.path, step(name))),
            }
        }
        stored.extend(edited);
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
                        self.apply_within(&index.to_string(), texts, layout)?,
                    ));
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
