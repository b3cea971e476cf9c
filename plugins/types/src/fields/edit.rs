//! One operation's changes to the fields of a state.
//!
//! The new entries are collected and merged in at the end, so the methods see only what was there before.
//!
//! Invariant: which entries an operation makes does not depend on other actors' entries. So a retry on another replica makes
//! the same ones, and the two results merge to one application.

use super::{Holding, MEMBER, OBJECT, Path, decode, holding};
use crate::codec::incremented;
use crate::entries::{Count, Entries, Entry, Status, Tally, Value};
use crate::operation::{self, quoted};
use crate::{Delta, Dot, Refusal};
use mergeable::json::Json;
use std::ops::Range;

/// More than any key can store; it keeps one operation from using up the plugin's memory.
const ADDED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// An operation in progress.
pub struct Edit<'a> {
    state: Entries<'a>,
    by: Dot<'a>,
    added: Vec<Entry<'a>>,
    added_bytes: usize,
    needs_latest: bool,
}

impl<'a> Edit<'a> {
    /// Makes the changes, unless the state has this operation already. The delta is the whole new state, because a context
    /// speaks for all entries.
    pub fn run(
        kind: u8,
        state: Option<&'a [u8]>,
        by: Dot<'a>,
        changes: impl FnOnce(&mut Self) -> Result<(), Refusal>,
    ) -> Result<Delta, Refusal> {
        let mut edit = Self {
            state: state.map_or(Ok(Entries::default()), |state| decode(kind, state))?,
            by,
            added: Vec::new(),
            added_bytes: 0,
            needs_latest: false,
        };
        if !edit.state.covers(by) {
            changes(&mut edit)?;
            edit.finish();
        }
        Ok(Delta {
            state: edit.state.encode(kind, &edit.added),
            needs_latest: edit.needs_latest,
        })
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
        self.needs_latest = true;
        let range = self.range(&path.key);
        for entry in &mut self.state.entries[range] {
            entry.status = match &mut entry.value {
                Value::Count(count) if entry.dot.actor != self.by.actor => {
                    count.removed = count.latest;
                    Status::Hidden
                }
                _ => Status::Removed,
            };
        }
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
        let range = self.range(&path.key);
        let counter = self.by.counter;
        for entry in &mut self.state.entries[range] {
            let is_own = entry.dot.actor == self.by.actor
                && entry.key.len() == path.key.len()
                && entry.status != Status::Removed;
            if let (true, Value::Count(count)) = (is_own, &mut entry.value) {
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
            let key = self.remove_member(path, member)?;
            self.add(key, Value::Element)?;
        }
        Ok(())
    }

    /// Removes members from the set at a path.
    pub fn remove_members(&mut self, path: &Path, members: &[Json]) -> Result<(), Refusal> {
        for member in members {
            self.needs_latest = true;
            self.remove_member(path, member)?;
        }
        Ok(())
    }

    /// Refuses unless the field `name` is a set or absent.
    pub fn expect_set(&self, path: &Path, name: &str) -> Result<(), Refusal> {
        match self.holding(path) {
            Holding::Nothing | Holding::Set => Ok(()),
            _ => Err(wrong_type(name, "a set that `add` made")),
        }
    }

    /// Refuses unless the field `name` is a map or absent.
    pub fn expect_map(&self, path: &Path, name: &str) -> Result<(), Refusal> {
        match self.holding(path) {
            Holding::Nothing | Holding::Map => Ok(()),
            _ => Err(wrong_type(name, "an object")),
        }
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

    /// Returns the key of the member.
    fn remove_member(&mut self, path: &Path, member: &Json) -> Result<Vec<u8>, Refusal> {
        let key = [&path.key[..], &[MEMBER], &operation::canonical(member)?].concat();
        let start = self.start(&key);
        for entry in self.state.entries[start..]
            .iter_mut()
            .take_while(|entry| *entry.key == *key)
        {
            entry.status = Status::Removed;
        }
        Ok(key)
    }

    fn add(&mut self, key: Vec<u8>, value: Value<'a>) -> Result<(), Refusal> {
        self.added_bytes += key.len();
        if self.added_bytes > ADDED_BYTES_MAX {
            return Err(Refusal::TooLarge(
                "the operation adds more than a key can hold",
            ));
        }
        self.added.push(Entry {
            key: key.into(),
            dot: self.by,
            value,
            status: Status::Visible,
        });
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
        self.state
            .entries
            .partition_point(|entry| *entry.key < *key)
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
