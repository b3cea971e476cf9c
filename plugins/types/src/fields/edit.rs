//! One operation's changes to the fields of a state.
//!
//! The new entries are collected and merged in at the end, so the methods see only what was there before.
//!
//! Invariant: which entries an operation makes does not depend on other actors' entries. So a retry on another replica makes
//! the same ones, and the two results merge to one application.

use super::{
    FIELD, Holding, MEMBER, OBJECT, Path, Scope, array, hide_outdated, holding, member_key,
};
use crate::codec::{Format, incremented};
use crate::entries::{Count, Entries, Entry, Excerpt, Status, Tally, Value};
use crate::operation::{self, quoted};
use crate::{Delta, Dot, Refusal, Writer};
use mergeable::json::Json;
use std::ops::Range;

/// More than any key can store; it keeps one operation from using up the plugin's memory.
const ADDED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// An operation in progress.
pub struct Edit<'a> {
    /// Has only the entries of `scope`.
    state: Entries<'a>,
    scope: Scope,
    by: Dot<'a>,
    /// Of the values that it sets; 0 unless `time_values` was called.
    set_at_ms: u64,
    has_added: bool,
    added: Vec<Entry<'a>>,
    added_bytes: usize,
    needs_latest: bool,
}

impl<'a> Edit<'a> {
    /// Makes the changes, unless the state has this operation already. The delta is the whole new state, because a context
    /// speaks for all entries. The changes must stay within `scope`.
    pub fn run(
        kind: u8,
        state: Option<&'a [u8]>,
        by: Writer<'a>,
        scope: Scope,
        changes: impl FnOnce(&mut Self) -> Result<(), Refusal>,
    ) -> Result<Delta, Refusal> {
        let read = |state| Excerpt::read(kind, state, scope.ranges(), Some(by.dot.actor));
        let mut excerpt = state.map(read).transpose()?.unwrap_or_default();
        hide_outdated(&mut excerpt.state.entries);
        let mut edit = Self {
            state: std::mem::take(&mut excerpt.state),
            scope,
            by: by.dot,
            set_at_ms: 0,
            has_added: false,
            added: Vec::new(),
            added_bytes: 0,
            needs_latest: false,
        };
        if !edit.state.covers(by.dot) {
            changes(&mut edit)?;
            if edit.needs_latest && edit.has_added {
                edit.state.record_replacement(by);
            }
            edit.finish();
        }
        excerpt.state = edit.state;
        Ok(Delta {
            state: excerpt.encode(kind, &edit.added)?,
            needs_latest: edit.needs_latest,
        })
    }

    /// Lets the values that are set from now on win over concurrent ones with an earlier time.
    pub fn time_values(&mut self, now_ms: u64) {
        self.set_at_ms = now_ms;
        self.state.format = Format::Second;
    }

    /// Removes the fields that the part `remove` of an operation names.
    pub fn remove_fields(&mut self, map: &Path, names: Option<Json>) -> Result<(), Refusal> {
        for name in operation::elements("remove", names)? {
            let Json::String(name) = name else {
                return Err(operation::needs("remove", "an array of strings"));
            };
            self.remove(&map.field(&name)?);
        }
        Ok(())
    }

    /// Removes everything that the state holds at a path.
    pub fn remove(&mut self, path: &Path) {
        self.remove_range(self.range(&path.key));
    }

    /// Removes the members or fields inside a path.
    pub fn clear(&mut self, path: &Path) {
        self.remove_range(self.exactly(&path.key).end..self.range(&path.key).end);
    }

    /// Replaces a field. An object becomes a map, so that later operations can change its fields.
    pub fn set(&mut self, path: &Path, value: &Json) -> Result<(), Refusal> {
        self.remove(path);
        self.add_value(path, value)
    }

    /// Adds to the number in the field `name`, which starts from zero.
    pub fn increment(&mut self, path: &Path, name: &str, amount: i64) -> Result<(), Refusal> {
        let shown = match self.holding(path) {
            Holding::Nothing => 0,
            Holding::Integer(shown) => shown,
            _ => return Err(wrong_type(name, "an integer")),
        };
        let counter = self.by.counter;
        self.has_added = true;
        for index in self.exactly(&path.key) {
            let entry = &self.state.entries[index];
            let is_own = entry.dot.actor == self.by.actor
                && entry.status != Status::Removed
                && self.state.stamp(entry.dot).is_none();
            if let (true, Value::Count(count)) = (is_own, &mut self.state.entries[index].value) {
                let total = incremented(count.latest.total, shown, amount)?;
                count.latest = Tally { counter, total };
                return Ok(());
            }
        }
        let total = incremented(0, shown, amount)?;
        let count = Count {
            latest: Tally { counter, total },
            removed: Tally::default(),
        };
        self.add(path.key.clone(), Value::Count(Box::new(count)))
    }

    /// Adds members to the set at a path. Each gets a new entry, which a concurrent removal has not seen.
    pub fn add_members(&mut self, path: &Path, members: &[Json]) -> Result<(), Refusal> {
        for member in members {
            let key = member_key(path, member)?;
            for index in self.exactly(&key) {
                if self
                    .state
                    .supersedes(self.by, self.state.entries[index].dot)
                {
                    self.state.entries[index].status = Status::Removed;
                }
            }
            self.add(key, Value::Element)?;
        }
        Ok(())
    }

    /// Removes members from the set at a path.
    pub fn remove_members(&mut self, path: &Path, members: &[Json]) -> Result<(), Refusal> {
        for member in members {
            self.remove_range(self.exactly(&member_key(path, member)?));
        }
        Ok(())
    }

    /// Adds members to the set or the array in the field `name`.
    pub fn add_to_field(
        &mut self,
        path: &Path,
        name: &str,
        members: &[Json],
    ) -> Result<(), Refusal> {
        self.expect_set(path, name)?;
        if !members.is_empty() {
            self.change_arrays(path, array::mark_as_set)?;
        }
        self.add_members(path, members)
    }

    /// Removes members from the set or the array in the field `name`.
    pub fn discard_from_field(
        &mut self,
        path: &Path,
        name: &str,
        mut members: Vec<Json>,
    ) -> Result<(), Refusal> {
        self.expect_set(path, name)?;
        if members.is_empty() {
            return Ok(());
        }
        self.remove_members(path, &members)?;
        self.remove_other_kinds(path, FIELD);
        members.sort_unstable();
        self.change_arrays(path, |entry| array::discard(entry, &members))?;
        // A retry elsewhere may see other concurrent values, which an emptied array has to keep hidden.
        let own = self.exactly(&path.key);
        if !self.by.is_repeatable()
            && !self.state.entries[own.clone()]
                .iter()
                .any(Entry::is_visible)
        {
            self.remove_range(own);
        }
        Ok(())
    }

    /// Makes changes inside the map in the field `name`.
    pub fn update_field(
        &mut self,
        path: &Path,
        name: &str,
        changes: impl FnOnce(&mut Self) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        if !matches!(self.holding(path), Holding::Nothing | Holding::Map) {
            return Err(wrong_type(name, "an object"));
        }
        changes(self)?;
        if self.needs_latest {
            self.remove_other_kinds(path, MEMBER);
        }
        Ok(())
    }

    /// Refuses unless the field `name` is a set, an array or absent.
    fn expect_set(&self, path: &Path, name: &str) -> Result<(), Refusal> {
        match self.holding(path) {
            Holding::Nothing | Holding::Set | Holding::Plain([b'[', ..]) => Ok(()),
            _ => Err(wrong_type(name, "a set or an array")),
        }
    }

    /// Changes every array at a path, including those that lost to a concurrent one.
    fn change_arrays(
        &mut self,
        path: &Path,
        change: impl Fn(&mut Entry) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        for index in self.exactly(&path.key) {
            let entry = &mut self.state.entries[index];
            if entry.status != Status::Removed && array::is_array(entry) {
                change(entry)?;
                self.state.format = Format::Second;
                if array::is_emptied(entry) {
                    entry.status = Status::Hidden;
                }
            }
        }
        Ok(())
    }

    /// Removes a field's counts, and its members or fields as `separator` says. Concurrent operations can leave them behind the
    /// set or map that the field shows, and they would appear once that is empty.
    fn remove_other_kinds(&mut self, path: &Path, separator: u8) {
        for index in self.exactly(&path.key) {
            if let Value::Count(_) = self.state.entries[index].value {
                self.remove_range(index..index + 1);
            }
        }
        self.remove_range(self.inside(path, separator));
    }

    fn add_value(&mut self, path: &Path, value: &Json) -> Result<(), Refusal> {
        let Json::Object(members) = value else {
            return self.add(
                path.key.clone(),
                Value::Plain(operation::canonical(value)?.into()),
            );
        };
        for (name, member) in members {
            self.add_value(&path.field(name)?, member)?;
        }
        self.add(path.key.clone(), Value::Plain(OBJECT.into()))
    }

    fn remove_range(&mut self, range: Range<usize>) {
        self.needs_latest = true;
        for index in range {
            let dot = self.state.entries[index].dot;
            let may_grow = dot.actor != self.by.actor && self.state.stamp(dot).is_none();
            let entry = &mut self.state.entries[index];
            entry.status = match &mut entry.value {
                Value::Count(count) if may_grow => {
                    count.removed = count.latest;
                    self.state.format = Format::Second;
                    Status::Hidden
                }
                _ => Status::Removed,
            };
        }
    }

    fn add(&mut self, key: Vec<u8>, value: Value<'a>) -> Result<(), Refusal> {
        self.added_bytes += key.len();
        if self.added_bytes > ADDED_BYTES_MAX {
            return Err(Refusal::TooLarge(
                "the operation adds more than a key can hold",
            ));
        }
        let mut entry = Entry::new(key.into(), self.by, value);
        if let Value::Plain(_) = entry.value {
            entry.set_at_ms = self.set_at_ms;
        }
        self.added.push(entry);
        self.has_added = true;
        Ok(())
    }

    fn finish(&mut self) {
        self.state.record(self.by);
        self.added
            .sort_unstable_by(|one, other| one.key.cmp(&other.key));
        self.added.dedup_by(|one, other| one.key == other.key);
        // Only its own actor knows that no increment of a removed count is still on its way.
        for entry in &mut self.state.entries {
            if entry.dot.actor == self.by.actor
                && matches!(&entry.value, Value::Count(count) if count.is_removed())
            {
                entry.status = Status::Removed;
            }
        }
    }

    fn holding(&self, path: &Path) -> Holding<'_> {
        holding(&self.state.entries[self.range(&path.key)], path.key.len())
    }

    fn start(&self, key: &[u8]) -> usize {
        debug_assert!(
            self.scope
                .ranges()
                .iter()
                .any(|range| range.contains(&key.to_vec())),
            "the key is outside the operation's scope"
        );
        self.state
            .entries
            .partition_point(|entry| *entry.key < *key)
    }

    /// The entries with this key.
    fn exactly(&self, key: &[u8]) -> Range<usize> {
        let start = self.start(key);
        start
            ..start
                + self.state.entries[start..]
                    .iter()
                    .take_while(|entry| *entry.key == *key)
                    .count()
    }

    /// The members or the fields at a path, as `separator` says.
    fn inside(&self, path: &Path, separator: u8) -> Range<usize> {
        self.range(&[&path.key[..], &[separator]].concat())
    }

    /// The entries whose keys begin with this path.
    fn range(&self, path: &[u8]) -> Range<usize> {
        let start = self.start(path);
        start
            ..start
                + self.state.entries[start..].partition_point(|entry| entry.key.starts_with(path))
    }
}

fn wrong_type(name: &str, wanted: &str) -> Refusal {
    Refusal::WrongType([&quoted(name), " does not hold ", wanted].concat())
}
