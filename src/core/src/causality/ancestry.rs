//! Finds the ancestors of a write and the common ancestor of siblings, for three-way merges (`docs/design.md#ancestors`).
//!
//! Not in the paper, whose carts bring deleted items back (4.4). Data for resolvers: `Object::sync` never looks at it.
//!
//! Invariant: the common ancestor is exactly the history that every two siblings share, or there is none. An older one would make
//! "removed, then added again" look like "untouched".

use super::context::Context;
use super::dot::Dot;
use super::lineage::{Ancestor, Lineage, VersionVector};
use super::object::Object;
use super::version::Version;
use crate::limits::resolving::{ANCESTOR_BYTES_MAX, LINEAGE_ACTORS_MAX};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The value that all these siblings were made from, if one of them has retained it.
pub fn common_ancestor(siblings: &[Version]) -> Option<&Bytes> {
    let lineages = siblings.iter().map(|sibling| sibling.lineage.as_deref());
    let lineages: Vec<&Lineage> = lineages.collect::<Option<_>>()?;
    let shared = lineages
        .iter()
        .map(|lineage| lineage.seen.clone())
        .reduce(|a, b| a.meet(&b))?;
    // Two siblings that are both ahead for one actor have more in common than the rest.
    let mut ahead = BTreeSet::new();
    for (actor, count) in lineages.iter().flat_map(|lineage| &lineage.seen.0) {
        if *count > shared.count_of(*actor) && !ahead.insert(*actor) {
            return None;
        }
    }
    let mut ancestors = lineages.iter().flat_map(|lineage| &lineage.ancestors);
    Some(&ancestors.find(|ancestor| ancestor.clock == shared)?.value)
}

/// Whether these siblings differ and are known to share a history, but a resolver would get no ancestor.
pub fn lacks_ancestor(siblings: &[Version]) -> bool {
    let mut actors = BTreeSet::new();
    let mut lineages = siblings
        .iter()
        .filter_map(|sibling| sibling.lineage.as_deref());
    let share_history = lineages.any(|lineage| {
        lineage.is_untraced() || lineage.seen.0.keys().any(|actor| !actors.insert(actor))
    });
    share_history
        && common_ancestor(siblings).is_none()
        && siblings
            .iter()
            .any(|sibling| sibling.content != siblings[0].content)
}

/// The lineage of a write with this context, with at most `depth` ancestors from the coordinator's object.
pub fn lineage_of(context: &Context, local: &Object, depth: u8) -> Option<Arc<Lineage>> {
    if depth == 0 {
        return None;
    }
    if context.omits_own_write || context.clock().count() > LINEAGE_ACTORS_MAX {
        return Some(Arc::new(Lineage::untraced()));
    }
    if context.is_empty() {
        return None;
    }
    let seen = VersionVector::of(context);
    let mut ancestors = Vec::new();
    for (dot, version) in local.versions() {
        let earlier = version
            .lineage
            .iter()
            .flat_map(|lineage| lineage.ancestors.iter().cloned());
        let chain = as_ancestor(dot, version, local).into_iter().chain(earlier);
        // Behind a gap, actors may have been retired, and clocks cannot be compared any more.
        let is_seen = |ancestor: &Ancestor| seen.covers(&ancestor.clock);
        ancestors.extend(
            chain
                .skip_while(|ancestor| !is_seen(ancestor))
                .take_while(is_seen),
        );
    }
    ancestors.sort_by(|a, b| (b.clock.writes(), &b.clock).cmp(&(a.clock.writes(), &a.clock)));
    ancestors.dedup_by(|a, b| a.clock == b.clock);
    ancestors.truncate(usize::from(depth));
    let mut bytes = 0;
    ancestors.retain(|ancestor| {
        bytes += ancestor.value.len();
        bytes <= ANCESTOR_BYTES_MAX
    });
    Some(Arc::new(Lineage { seen, ancestors }))
}

/// Gives siblings a common ancestor, or none. For calls outside a cluster, which have no clocks.
pub fn assume_ancestor(siblings: &mut [Version], ancestor: Option<&Bytes>) {
    let lineage = ancestor.map(|value| {
        let ancestors = vec![Ancestor {
            clock: VersionVector::default(),
            value: value.clone(),
        }];
        Arc::new(Lineage {
            seen: VersionVector::default(),
            ancestors,
        })
    });
    for sibling in siblings {
        sibling.lineage.clone_from(&lineage);
    }
}

/// `None` unless a reader can have seen this version alone. One that expires may have been hidden from that reader.
fn as_ancestor(dot: Dot, version: &Version, object: &Object) -> Option<Ancestor> {
    let value = version
        .bytes()
        .filter(|_| version.expires_at_ms.is_none())?
        .clone();
    if object.versions().nth(1).is_none() {
        return Some(Ancestor {
            clock: VersionVector::of(&object.context()),
            value,
        });
    }
    let lineage = version
        .lineage
        .as_ref()
        .filter(|lineage| !lineage.is_untraced())?;
    let mut clock = lineage.seen.clone();
    let before = clock.0.insert(dot.actor, dot.counter).unwrap_or(0);
    (before == dot.counter - 1).then_some(Ancestor { clock, value })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{Actor, ActorSource, Incarnation};
    use proptest::prelude::*;

    /// Three replicas. Each value is the set of all writes that it descends from, as bits: an explicit causal history.
    struct World {
        replicas: Vec<(Actor, Object)>,
        writes: u32,
    }

    fn history(value: &Bytes) -> u64 {
        u64::from_le_bytes(value[..].try_into().unwrap())
    }

    impl World {
        fn new() -> Self {
            let replica = |id| (ActorSource::new(Incarnation(id)).fresh(), Object::default());
            Self {
                replicas: (0..3).map(replica).collect(),
                writes: 0,
            }
        }

        fn read(&self, at: usize) -> (Context, u64) {
            let object = &self.replicas[at].1;
            (
                object.context(),
                object
                    .values()
                    .filter_map(Version::bytes)
                    .fold(0, |all, value| all | history(value)),
            )
        }

        fn put(&mut self, at: usize, (context, seen): &(Context, u64), depth: u8) {
            let (actor, object) = &mut self.replicas[at];
            let mut version = Version::value((seen | 1 << self.writes).to_le_bytes().to_vec(), 0);
            self.writes += 1;
            version.lineage = lineage_of(context, object, depth);
            object.discard(context);
            object.event(*actor, version);
            *object = Object::decode(object.encode()).unwrap();
        }

        fn sync(&mut self, from: usize, to: usize) {
            let object = self.replicas[from].1.clone();
            self.replicas[to].1.sync(object);
        }

        fn siblings(&self, at: usize) -> Vec<Version> {
            self.replicas[at].1.values().cloned().collect()
        }
    }

    #[test]
    fn the_ancestor_is_found_while_one_side_has_retained_it() {
        for (ahead, expected) in [(1, Some(1)), (2, Some(1)), (3, None)] {
            let mut world = World::new();
            world.put(0, &world.read(0), 2);
            let stale = world.read(0);
            for _ in 0..ahead {
                world.put(0, &world.read(0), 2);
            }
            world.put(0, &stale, 2);
            assert_eq!(common_ancestor(&world.siblings(0)).map(history), expected);
            assert_eq!(lacks_ancestor(&world.siblings(0)), expected.is_none());
        }
    }

    #[test]
    fn only_values_with_a_history_lack_an_ancestor() {
        for omits_own_write in [false, true] {
            let mut world = World::new();
            let mut unread = world.read(0);
            world.put(0, &unread, 2);
            unread.0.omits_own_write = omits_own_write;
            world.put(0, &unread, 2);
            assert_eq!(lacks_ancestor(&world.siblings(0)), omits_own_write);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn an_ancestor_is_exactly_what_every_two_siblings_share(
            steps in prop::collection::vec((0..5, 0..3usize, 0..3usize), 0..60),
        ) {
            let mut world = World::new();
            world.put(0, &world.read(0), 4);
            let mut clients = vec![world.read(0); 3];
            for (kind, at, other) in steps {
                match kind {
                    0 => world.put(at, &clients[other], 4),
                    1 | 2 => clients[other] = world.read(at),
                    _ => world.sync(other, at),
                }
                let siblings = world.siblings(at);
                let Some(ancestor) = common_ancestor(&siblings) else { continue };
                let mut rest = siblings.iter().filter_map(Version::bytes).map(history);
                while let Some(one) = rest.next() {
                    prop_assert!(rest.clone().all(|other| one & other == history(ancestor)));
                }
            }
        }
    }
}
