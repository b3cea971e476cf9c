//! Tells the history what each batch has stored, and for which put.

use super::history::{Check, Stored};
use super::requests::named;
use super::world::World;
use bytes::Bytes;
use rejoin_core::causality::dot::Dot;
use rejoin_core::causality::object::Object;
use rejoin_core::replica::layout::{decode_hint_key, hints_range, is_checkpoint_item};
use rejoin_core::replica::record::{MergeLogEntry, Record};
use rejoin_core::replica::storage::{Mutation, Storage as _};
use rejoin_sim::disk::Applied;

impl World {
    pub fn on_applied(
        &mut self,
        node: usize,
        (applied, later): (&Applied, &[Applied]),
        attempt: Option<usize>,
    ) {
        self.on_removed(node, applied);
        let mut object = None;
        let mut replaced = None;
        for change in &applied.batch.changes {
            let Mutation::Put { key, value } = change else {
                self.note_deleted(node, change);
                continue;
            };
            match self.setup.stored_at.get(key) {
                Some(place) => object = Some((*place, key, value)),
                None => match self.hinted_key(key) {
                    Some(place) => object = Some((place, key, value)),
                    None if is_checkpoint_item(key) => {}
                    None => replaced = MergeLogEntry::decode(value.clone()).ok(),
                },
            }
        }
        let Some((key, place, bytes)) = object else {
            return;
        };
        self.cluster.trace.note(self.cluster.now_ms, bytes, || {
            format!(
                "n{node} stores key {key}: {:?}",
                Record::decode(bytes.clone())
            )
        });
        let Ok(after) = Record::decode(bytes.clone()) else {
            let what = format!("n{node} stores a record of key {key} that cannot be read");
            return self.history.accuse(Check::Lost, what);
        };
        self.register_offers(node, key, &after.object);
        let before = applied.before.get(place).cloned();
        let before = before.and_then(|bytes| Record::decode(bytes).ok());
        let mut before = before.unwrap_or_default().object;
        let is_new = |(dot, _): (Dot, _)| !self.history.knows(key, dot);
        let is_fallback = self.hinted_key(place).is_some();
        if is_fallback && after.object.versions().any(is_new) {
            // Who stands in makes a dot from all that it knows.
            before.sync(self.known_elsewhere(node, key, place, later));
        }
        // A blind delete covers the record that its node still had in memory.
        if let Some(forgotten) = self.cluster.nodes[node].notes.process.forgotten.get(&key)
            && after
                .object
                .versions()
                .any(|new| new.1.is_tombstone() && is_new(new))
            && after.object.descends(forgotten)
        {
            before.sync(forgotten.clone());
        }
        // A put that waited for another's merge may go on in that one's step: what is stored names its put.
        let merged = replaced.iter().flat_map(|replaced| &replaced.inputs);
        let merged = merged
            .filter_map(named)
            .find(|put| self.history.is_unstored(*put));
        let plain = match replaced {
            Some(_) => None,
            None => self.newest_named(key, &after.object),
        };
        self.history.on_stored(&Stored {
            node,
            key,
            before: &before,
            after: &after.object,
            replaced: replaced.as_ref(),
            attempt: merged
                .or(plain)
                .or(attempt)
                .or_else(|| self.newest_named(key, &after.object)),
        });
        let unsynced = &mut self.cluster.nodes[node].notes.process.unsynced;
        unsynced.push((applied.number, key, after.object));
    }

    fn note_deleted(&mut self, node: usize, change: &Mutation) {
        if let Mutation::Delete { key: place } = change
            && let Some(key) = self.setup.stored_at.get(place).copied()
        {
            self.cluster
                .trace
                .note(self.cluster.now_ms, &[b'D', node as u8, key as u8], || {
                    format!("n{node} deletes key {key}")
                });
        }
    }

    /// The key that a hint stored here is about.
    pub fn hinted_key(&self, place: &Bytes) -> Option<usize> {
        let (_, _, key) = decode_hint_key(place).ok()?;
        let mut keys = self.setup.plan.keys.iter();
        keys.position(|planned| *planned == key)
    }

    /// What a node's disk held of a key before these batches, but for one record.
    fn known_elsewhere(
        &self,
        node: usize,
        key: usize,
        besides: &Bytes,
        later: &[Applied],
    ) -> Object {
        let disk = self.cluster.nodes[node].disk.clone();
        let mut known = Object::default();
        let hints = disk.scan(hints_range(), usize::MAX).expect("scans work");
        let hints = hints
            .into_iter()
            .filter(|(place, _)| place != besides && self.hinted_key(place) == Some(key));
        let homes = self.setup.stored_at.iter();
        let homes = homes.filter(|(place, found)| **found == key && *place != besides);
        let homes =
            homes.filter_map(|(place, _)| Some((place.clone(), disk.get(place).ok().flatten()?)));
        for (place, now) in hints.chain(homes) {
            let is_there = |change: &Mutation| match change {
                Mutation::Put { key, .. } | Mutation::Delete { key } => *key == place,
            };
            // One step may store two puts of a key, each in the place of another primary.
            let overwritten = later.iter().find(|l| l.batch.changes.iter().any(is_there));
            let then = match overwritten {
                Some(overwritten) => overwritten.before.get(&place).cloned(),
                None => Some(now),
            };
            let record = then.and_then(|bytes| Record::decode(bytes).ok());
            known.sync(record.unwrap_or_default().object);
        }
        known
    }

    /// On a timer's turn the put is known by what it stores.
    fn newest_named(&self, key: usize, object: &Object) -> Option<usize> {
        let fresh = object
            .versions()
            .find(|(dot, _)| !self.history.knows(key, *dot));
        fresh.and_then(|(_, version)| named(version))
    }
}
