//! The plugins of a cluster: which there are, which buckets use them, and which were removed.
//!
//! Not in the paper. Knows nothing of their bytes.
//!
//! Invariant: a plugin that a bucket uses exists, even if a node that did not know of that use removed it.

use super::Catalog;
use crate::bucket::{Binding, Properties, Scaling, ValidatorLevel};
use crate::limits::{FUEL_DEFAULT, PLUGINS_REMOVED_MAX};
use crate::metadata::row::{Fact, PluginFacts, RemovedPlugin, Subject};
use crate::names::{BucketName, Digest};
use std::collections::BTreeSet;
use std::fmt;

/// What a bucket needs a plugin for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Resolver,
    Validator,
    Shadow,
    /// It was bound in this epoch, and can be again.
    Rollback(u64),
}

/// A bucket that needs a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginUse {
    pub bucket: BucketName,
    pub purpose: Purpose,
}

impl fmt::Display for PluginUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bucket = &self.bucket;
        match self.purpose {
            Purpose::Resolver => write!(f, "it is the resolver of bucket {bucket}"),
            Purpose::Validator => write!(f, "it is the validator of bucket {bucket}"),
            Purpose::Shadow => write!(f, "it is tried as a shadow in bucket {bucket}"),
            Purpose::Rollback(epoch) => {
                write!(
                    f,
                    "bucket {bucket} can be rolled back to it (epoch {epoch})"
                )
            }
        }
    }
}

/// All plugins that a bucket's properties name, each with its purpose.
fn needed(properties: &Properties) -> impl Iterator<Item = (Digest, Purpose)> {
    let bound = properties.policy.resolver().map(|b| (b, Purpose::Resolver));
    let validator = properties.validator.iter();
    let validator = validator.map(|b| (b, Purpose::Validator));
    let shadow = properties.activation.shadow.iter();
    let shadow = shadow.map(|shadow| (&shadow.binding, Purpose::Shadow));
    let past = properties.activation.past.iter().flat_map(|past| {
        let bound = past.policy.resolver().into_iter().chain(&past.validator);
        bound.map(|binding| (binding, Purpose::Rollback(past.epoch)))
    });
    let all = bound.into_iter().chain(validator).chain(shadow).chain(past);
    all.map(|(binding, purpose)| (binding.digest, purpose))
}

/// Whether a bucket of these properties needs a plugin.
pub fn needs(properties: &Properties, digest: Digest) -> bool {
    needed(properties).any(|(named, _)| named == digest)
}

impl Catalog {
    /// The resolvers, types and validators that requests need now.
    pub fn bound_plugins(&self) -> BTreeSet<Digest> {
        let buckets = self.buckets();
        buckets.flat_map(|(_, bucket)| bucket.plugins()).collect()
    }

    pub fn plugins(&self) -> impl Iterator<Item = (Digest, &PluginFacts)> {
        let used = match self.removals().next() {
            Some(_) => self.used_plugins(),
            None => BTreeSet::new(),
        };
        self.rows
            .iter()
            .filter_map(move |(subject, row)| match (subject, &row.fact) {
                (Subject::Plugin(digest), Fact::Plugin(facts)) => Some((*digest, facts)),
                (Subject::Plugin(digest), Fact::RemovedPlugin(removed)) => {
                    used.contains(digest).then_some((*digest, &removed.facts))
                }
                _ => None,
            })
    }

    pub fn plugin(&self, digest: Digest) -> Option<&PluginFacts> {
        match &self.rows.get(&Subject::Plugin(digest))?.fact {
            Fact::Plugin(facts) => Some(facts),
            Fact::RemovedPlugin(removed) if !self.uses_of(digest).is_empty() => {
                Some(&removed.facts)
            }
            _ => None,
        }
    }

    /// The default fuel of a call: what the plugin was measured to need. Fuel set explicitly in the replaced binding is kept.
    pub fn fuel_for(&self, digest: Digest, before: Option<&Binding>) -> u64 {
        let measured = |digest| self.plugin(digest).map_or(FUEL_DEFAULT, |facts| facts.fuel);
        match before {
            Some(before) if before.fuel != measured(before.digest) => before.fuel,
            _ => measured(digest),
        }
    }

    /// Which limits of a binding are defaults, and grow with the input. A binding does not record who chose its fuel: as in
    /// `fuel_for`, the amount that the plugin was measured to need counts as the default.
    pub fn scaling_of(&self, binding: &Binding) -> Scaling {
        if binding.fuel == self.fuel_for(binding.digest, None) {
            Scaling::FuelAndMemory
        } else {
            Scaling::Memory
        }
    }

    /// Whether the bucket's resolver has to parse each value that a client puts.
    pub fn parses_puts(&self, bucket: &Properties) -> bool {
        let resolver = bucket.policy.resolver();
        resolver
            .and_then(|resolver| self.plugin(resolver.digest))
            .is_some_and(|facts| facts.is_editor)
    }

    pub fn validator_level(&self, bucket: &Properties) -> ValidatorLevel {
        let validator = bucket.validator.as_ref();
        let facts = validator.and_then(|validator| self.plugin(validator.digest));
        facts.map(|facts| facts.sight).unwrap_or_default()
    }

    /// Whether the plugin was removed, and no bucket uses it.
    pub fn has_removed_plugin(&self, digest: Digest) -> bool {
        let fact = self.fact(&Subject::Plugin(digest));
        matches!(fact, Some(Fact::RemovedPlugin(_))) && self.plugin(digest).is_none()
    }

    /// The buckets that need a plugin, each with its purpose.
    pub fn uses_of(&self, digest: Digest) -> Vec<PluginUse> {
        let mut uses = Vec::new();
        for (bucket, properties) in self.buckets() {
            let named = needed(properties).filter(|(named, _)| *named == digest);
            uses.extend(named.map(|(_, purpose)| PluginUse {
                bucket: bucket.clone(),
                purpose,
            }));
        }
        uses
    }

    /// The rows of these buckets, and of the plugins that they use or have used.
    pub fn of_buckets(&self, names: &[BucketName]) -> Self {
        let used = names.iter().filter_map(|name| self.bucket(name));
        let plugins = used
            .flat_map(needed)
            .flat_map(|(digest, _)| self.rows_about(digest));
        let buckets = names.iter().cloned().map(Subject::Bucket);
        let subjects: Vec<Subject> = plugins.chain(buckets).collect();
        self.only(&subjects)
    }

    fn used_plugins(&self) -> BTreeSet<Digest> {
        let needed = self
            .buckets()
            .flat_map(|(_, properties)| needed(properties));
        needed.map(|(digest, _)| digest).collect()
    }

    /// Plugins that were removed, used or not.
    pub(in crate::metadata) fn removals(&self) -> impl Iterator<Item = (Digest, &RemovedPlugin)> {
        let rows = self.rows.iter();
        rows.filter_map(|(subject, row)| match (subject, &row.fact) {
            (Subject::Plugin(digest), Fact::RemovedPlugin(removed)) => Some((*digest, removed)),
            _ => None,
        })
    }

    pub(super) fn next_removal(&self) -> u64 {
        let numbers = self.removals().map(|(_, removed)| removed.number);
        numbers.max().unwrap_or(0).saturating_add(1)
    }

    /// Forgets the oldest removals beyond the bound. The rows alone decide which, so all nodes forget the same; where a node
    /// comes back that still has such a plugin, the plugin reappears, which is harmless.
    pub(super) fn keep_latest_removals(&mut self) {
        if self.removals().count() <= PLUGINS_REMOVED_MAX {
            return;
        }
        let used = self.used_plugins();
        let removals = self.removals();
        let removals = removals.map(|(digest, removed)| (removed.number, digest));
        let mut unused: Vec<_> = removals.filter(|(_, d)| !used.contains(d)).collect();
        unused.sort_unstable();
        let excess = unused.len().saturating_sub(PLUGINS_REMOVED_MAX);
        for (_, digest) in unused.into_iter().take(excess) {
            for subject in Vec::from_iter(self.rows_about(digest)) {
                self.rows.remove(&subject);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::Policy;
    use crate::bucket::activation::Shadow;
    use crate::limits::PLUGINS_MAX;
    use crate::metadata::catalog::EditError;
    use crate::names::NodeId;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn digest(number: usize) -> Digest {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        Digest(digest)
    }

    fn facts(number: usize) -> PluginFacts {
        PluginFacts {
            name: format!("plugin-{number}"),
            version: "1.0.0".to_owned(),
            size_bytes: 1,
            is_resolver: true,
            is_validator: false,
            laws: Vec::new(),
            graded: None,
            fuel: FUEL_DEFAULT,
            is_editor: false,
            sight: Default::default(),
        }
    }

    fn push(catalog: &mut Catalog, number: usize, by: &str) -> Result<(), EditError> {
        let fact = Fact::Plugin(facts(number));
        catalog.edit(Subject::Plugin(digest(number)), fact, node(by))
    }

    fn remove(catalog: &mut Catalog, number: usize, by: &str) {
        let removed = RemovedPlugin {
            number: 0,
            facts: facts(number),
        };
        let subject = Subject::Plugin(digest(number));
        let edited = catalog.edit(subject, Fact::RemovedPlugin(removed), node(by));
        edited.expect("it takes no room");
    }

    fn bind(catalog: &mut Catalog, properties: Properties, by: &str) {
        let subject = Subject::Bucket(BucketName::new("carts").expect("a good name"));
        let edited = catalog.edit(subject, Fact::Bucket(properties), node(by));
        edited.expect("in bounds");
    }

    fn resolved_by(number: usize) -> Properties {
        Properties {
            policy: Policy::Resolver(Binding::new(digest(number))),
            ..Properties::default()
        }
    }

    #[test]
    fn a_removed_plugin_makes_room_is_known_nowhere_and_can_be_uploaded_again() {
        let mut catalog = Catalog::default();
        for number in 0..PLUGINS_MAX {
            push(&mut catalog, number, "a").expect("there is room");
        }
        let late = catalog.clone();
        let refused = push(&mut catalog, PLUGINS_MAX, "a");
        assert_eq!(refused, Err(EditError::Plugins));
        remove(&mut catalog, 7, "a");
        assert!(catalog.plugin(digest(7)).is_none() && catalog.has_removed_plugin(digest(7)));
        assert_eq!(catalog.plugins().count(), PLUGINS_MAX - 1);
        assert_eq!(
            catalog.merge(late),
            Ok(false),
            "who was away brings nothing back"
        );
        assert_eq!(Catalog::decode(catalog.encode()).as_ref(), Ok(&catalog));
        push(&mut catalog, 7, "b").expect("there is room");
        assert_eq!(catalog.plugin(digest(7)), Some(&facts(7)));
    }

    #[test]
    fn every_bucket_that_needs_a_plugin_is_named_with_what_for() {
        let mut properties = resolved_by(2).after(&resolved_by(1).after(&Properties::default()));
        properties.validator = Some(Binding::new(digest(3)));
        properties.activation.shadow = Some(Shadow {
            binding: Binding::new(digest(4)),
            percent: 100,
        });
        let mut catalog = Catalog::default();
        bind(&mut catalog, properties, "a");
        let purposes = |number| {
            let uses = catalog.uses_of(digest(number)).into_iter();
            uses.map(|found| found.purpose).collect::<Vec<_>>()
        };
        assert_eq!(purposes(1), [Purpose::Rollback(1)]);
        assert_eq!(purposes(2), [Purpose::Resolver]);
        assert_eq!(purposes(3), [Purpose::Validator]);
        assert_eq!(purposes(4), [Purpose::Shadow]);
        assert_eq!(purposes(5), []);
    }

    #[test]
    fn a_plugin_is_granted_what_it_needs_unless_somebody_chose() {
        let mut catalog = Catalog::default();
        push(&mut catalog, 1, "a").expect("there is room");
        let dear = PluginFacts {
            fuel: 9 * FUEL_DEFAULT,
            ..facts(2)
        };
        let edited = catalog.edit(Subject::Plugin(digest(2)), Fact::Plugin(dear), node("a"));
        edited.expect("there is room");
        let bound = |number, fuel| Binding {
            fuel,
            ..Binding::new(digest(number))
        };
        let rows = [
            (None, 1, FUEL_DEFAULT),
            (None, 2, 9 * FUEL_DEFAULT),
            (Some(bound(1, FUEL_DEFAULT)), 2, 9 * FUEL_DEFAULT),
            (Some(bound(2, 9 * FUEL_DEFAULT)), 1, FUEL_DEFAULT),
            (Some(bound(1, 77)), 2, 77),
        ];
        for (before, next, fuel) in rows {
            let found = catalog.fuel_for(digest(next), before.as_ref());
            assert_eq!(found, fuel, "{next} after {before:?}");
        }
    }

    #[test]
    fn a_plugin_that_is_bound_while_it_is_removed_elsewhere_stays() {
        let mut left = Catalog::default();
        push(&mut left, 1, "a").expect("there is room");
        let mut right = left.clone();
        remove(&mut left, 1, "a");
        bind(&mut right, resolved_by(1), "b");
        assert_eq!(left.merge(right.clone()), Ok(true));
        assert_eq!(right.merge(left.clone()), Ok(true));
        assert_eq!(left.hash(), right.hash());
        assert_eq!(left.plugin(digest(1)), Some(&facts(1)));
        assert_eq!(left.plugins().count(), 1);
        bind(&mut left, Properties::default(), "a");
        assert!(
            left.has_removed_plugin(digest(1)),
            "nobody uses it any more"
        );
    }

    #[test]
    fn the_latest_removals_are_remembered_and_by_all_nodes_the_same() {
        let (mut left, mut right) = (Catalog::default(), Catalog::default());
        for number in 0..2 * PLUGINS_REMOVED_MAX {
            let (catalog, by) = match number % 3 {
                0 => (&mut left, "a"),
                _ => (&mut right, "b"),
            };
            push(catalog, number, by).expect("there is room");
            remove(catalog, number, by);
        }
        let before = left.clone();
        left.merge(right.clone()).expect("in bounds");
        right.merge(before).expect("in bounds");
        assert_eq!(left.hash(), right.hash());
        assert_eq!(left.removals().count(), PLUGINS_REMOVED_MAX);
        assert!(left.has_removed_plugin(digest(2 * PLUGINS_REMOVED_MAX - 1)));
    }
}
