//! The actors that are leaving long clocks on this shard (`docs/design.md#tombstones`).
//!
//! The owners of a key retire them one after the other. Writes in between would bring them back, so each owner keeps them out for a
//! moment. Forgetting a retirement early only costs another proof.
//!
//! Invariant: no actor is taken from a clock before all members have attested it (law 9).

use super::fingerprint::fingerprint;
use super::layout::ReplicaRole;
use super::record::Record;
use crate::causality::context::Context;
use crate::causality::object::Object;
use crate::limits::{ACTORS_RETIRE_FROM, RETIRING_ACTORS_MAX, RETIRING_MS};
use crate::names::{Key, Millis};
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub struct Retirements {
    by_key: BTreeMap<Key, Retirement>,
    /// When each ends, and what it adds to `actors`.
    oldest_first: VecDeque<(Millis, Key, usize)>,
    actors: usize,
}

#[derive(Debug)]
struct Retirement {
    actors: Context,
    is_proven: bool,
}

/// What a proof calls these actors. No stored object has this fingerprint, because each has a version.
pub fn name_of(key: &Key, actors: &Context) -> u128 {
    fingerprint(key, &Object::from_parts(actors, []))
}

impl Retirements {
    pub fn on_attested(&mut self, key: &Key, actors: Context, now: Millis) {
        let count = actors.clock().count().max(ACTORS_RETIRE_FROM);
        self.actors += count;
        self.oldest_first
            .push_back((now.after(RETIRING_MS), key.clone(), count));
        self.by_key.insert(
            key.clone(),
            Retirement {
                actors,
                is_proven: false,
            },
        );
        self.on_time(now);
    }

    /// All members have attested the actors with this name. Returns whether they are known here.
    pub fn on_proven(&mut self, key: &Key, name: u128) -> bool {
        self.by_key.get_mut(key).is_some_and(|known| {
            known.is_proven = name_of(key, &known.actors) == name;
            known.is_proven
        })
    }

    /// Takes the proven actors out of a record.
    pub fn keep_out(&self, place: &ReplicaRole, key: &Key, record: &mut Record) {
        if let Some(known) = self.by_key.get(key)
            && known.is_proven
            && *place == ReplicaRole::Home
        {
            record.object.retire(&known.actors);
            // An actor that is not in the clock would count from 1 again (law 4).
            record.header.take_if(|actor| !record.object.names(*actor));
        }
    }

    pub fn on_time(&mut self, now: Millis) {
        while let Some((until, key, count)) = self.oldest_first.front()
            && (*until <= now || self.actors > RETIRING_ACTORS_MAX)
        {
            self.actors -= count;
            self.by_key.remove(key);
            self.oldest_first.pop_front();
        }
    }
}
