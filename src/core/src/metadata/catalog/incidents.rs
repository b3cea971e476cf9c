//! Applies the incidents of resolvers to the buckets that use them.
//!
//! Invariant: a bucket's own row is not changed, so a fixed resolver inherits the operator's settings.

use super::Catalog;
use crate::bucket::Properties;
use crate::bucket::binding::Binding;
use crate::limits::resolving::PLUGIN_ROWS_MAX;
use crate::metadata::incident::{Incident, IncidentScope};
use crate::metadata::row::{Fact, Subject};
use crate::names::Digest;

impl Catalog {
    /// The open incident of a plugin with this scope.
    pub fn incident(&self, plugin: Digest, scope: IncidentScope) -> Option<&Incident> {
        match self.fact(&Subject::Incident(plugin, scope))? {
            Fact::Incident(incident) if incident.is_open => Some(incident),
            _ => None,
        }
    }

    /// All open incidents of a plugin.
    pub fn incidents(&self, plugin: Digest) -> impl Iterator<Item = (IncidentScope, &Incident)> {
        self.rows_about(plugin)
            .filter_map(move |subject| match subject {
                Subject::Incident(_, scope) => Some((scope, self.incident(plugin, scope)?)),
                _ => None,
            })
    }

    /// The most severe open incident of a resolver under these params.
    pub fn incident_of(&self, resolver: &Binding) -> Option<(IncidentScope, &Incident)> {
        let scopes = [
            IncidentScope::Quarantine,
            IncidentScope::AllParams,
            IncidentScope::of(resolver),
        ];
        scopes
            .into_iter()
            .find_map(|scope| Some((scope, self.incident(resolver.digest, scope)?)))
    }

    /// The scope for a law that a resolver has broken. It widens so that the rows of a plugin stay bounded.
    pub fn violation_scope(&self, resolver: &Binding) -> IncidentScope {
        match self.rows_about(resolver.digest).count() < PLUGIN_ROWS_MAX - 3 {
            true => IncidentScope::of(resolver),
            false => IncidentScope::AllParams,
        }
    }

    /// A bucket's properties without what an incident has taken away.
    pub fn restricted(&self, properties: &Properties) -> Properties {
        let mut restricted = properties.clone();
        if let Some((scope, _)) = properties
            .policy
            .resolver()
            .and_then(|resolver| self.incident_of(resolver))
        {
            restricted.merge_on_put = false;
            restricted.activation.is_quarantined = scope == IncidentScope::Quarantine;
            // Edits need no laws, and the states of a type are nothing that a reader could merge.
            restricted.activation.has_broken_law = !properties.has_one_state();
        }
        restricted
    }

    /// A plugin's own row, its author and its incidents.
    pub(super) fn rows_about(&self, plugin: Digest) -> impl Iterator<Item = Subject> {
        let subjects = self.rows.iter().map(|(subject, _)| subject);
        subjects.filter(move |subject| matches!(subject, Subject::Plugin(of) | Subject::Author(of) | Subject::Incident(of, _) if *of == plugin)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::binding::Policy;
    use crate::metadata::grade::Grade;
    use crate::names::{BucketName, NodeId};

    const PLUGIN: Digest = Digest([1; 32]);

    fn resolver(params: &str) -> Binding {
        Binding {
            params: params.to_owned().into(),
            ..Binding::new(PLUGIN)
        }
    }

    fn merging(params: &str) -> Properties {
        Properties {
            policy: Policy::Resolver(resolver(params)),
            merge_on_put: true,
            ..Properties::default()
        }
    }

    fn report(catalog: &mut Catalog, scope: IncidentScope, by: &str) {
        let node = NodeId::new(by).unwrap();
        let incident = Incident {
            is_open: true,
            grade: Grade::Commutative,
            finding: "a".into(),
            node: node.clone(),
            evidence: "b".into(),
        };
        catalog
            .edit(
                Subject::Incident(PLUGIN, scope),
                Fact::Incident(incident),
                node,
            )
            .unwrap();
    }

    #[test]
    fn a_violation_survives_a_concurrent_edit_of_its_bucket_and_spares_other_params() {
        let (mut left, mut right) = (Catalog::default(), Catalog::default());
        report(&mut left, IncidentScope::of(&resolver("a")), "n1");
        for name in ["a", "b"] {
            let subject = Subject::Bucket(BucketName::new(name).unwrap());
            right
                .edit(
                    subject,
                    Fact::Bucket(merging(name)),
                    NodeId::new("n2").unwrap(),
                )
                .unwrap();
        }
        right
            .merge(Catalog::decode(left.encode()).unwrap())
            .unwrap();
        let table = right.bucket_table();
        let states: Vec<_> = table
            .values()
            .map(|bucket| (bucket.merge_on_put, bucket.paused()))
            .collect();
        assert_eq!(states, [(false, None), (true, None)]);
    }

    #[test]
    fn violations_under_many_params_take_a_bounded_number_of_rows() {
        let mut catalog = Catalog::default();
        for params in 0..100 {
            let scope = catalog.violation_scope(&resolver(&params.to_string()));
            report(&mut catalog, scope, "n1");
        }
        assert!(catalog.rows_about(PLUGIN).count() <= PLUGIN_ROWS_MAX);
        assert!(!catalog.restricted(&merging("untried")).merge_on_put);
    }
}
