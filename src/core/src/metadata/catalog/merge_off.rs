//! Whether it was the law check that turned a bucket's merge on put off, also for rows that record no cause.
//!
//! Invariant: a row without a cause counts as the operator's choice, unless the grades of its resolvers explain it.

use super::Catalog;
use crate::bucket::{Binding, MergeOff, Properties};
use crate::metadata::grade::Action;
use std::iter::once;

impl Catalog {
    /// Whether the bucket would merge on put if its binding passed the law check.
    pub fn withholds_merging(&self, bucket: &Properties) -> bool {
        if bucket.merge_on_put || bucket.policy.resolver().is_none() {
            return false;
        }
        if let Some(cause) = bucket.merge_off {
            return cause == MergeOff::Withheld;
        }
        // In a row without a cause, only the first of a series of resolvers can have lost merge on put without the operator's word.
        let past = bucket.activation.past.iter();
        once((&bucket.policy, false))
            .chain(past.map(|past| (&past.policy, past.merge_on_put)))
            .map_while(|(policy, merged)| Some((policy.resolver()?, merged)))
            .all(|(resolver, merged)| !merged && self.upload_finding(resolver).is_some())
    }

    /// Why a resolver failed the law check at its upload, if it did.
    pub fn upload_finding(&self, resolver: &Binding) -> Option<&str> {
        let graded = self.plugin(resolver.digest)?.graded.as_ref()?;
        (!graded.grade.allows(Action::MergeOnPut)).then_some(graded.finding.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::{Policy, ValidatorLevel};
    use crate::limits::FUEL_DEFAULT;
    use crate::metadata::grade::{Grade, Graded};
    use crate::metadata::row::{Fact, PluginFacts, Subject};
    use crate::names::{Digest, NodeId};

    /// A bucket whose row has no cause, with merge on put off and a resolver of this grade.
    fn bound(catalog: &mut Catalog, grade: Grade) -> Properties {
        let digest = Digest([grade.number(); 32]);
        let facts = PluginFacts {
            name: grade.name().to_owned(),
            version: "1.0.0".to_owned(),
            size_bytes: 1,
            is_resolver: true,
            is_validator: false,
            laws: Vec::new(),
            graded: Some(Graded {
                grade,
                cases: 1,
                fuel_median: 1,
                fuel_most: 1,
                finding: String::new(),
            }),
            fuel: FUEL_DEFAULT,
            is_editor: false,
            sight: ValidatorLevel::Bytes,
        };
        let by = NodeId::new("a").unwrap();
        catalog
            .edit(Subject::Plugin(digest), Fact::Plugin(facts), by)
            .unwrap();
        Properties {
            policy: Policy::Resolver(Binding::new(digest)),
            ..Properties::default()
        }
    }

    #[test]
    fn row_without_a_cause_is_judged_by_the_grades_of_its_resolvers() {
        let mut catalog = Catalog::default();
        let faulty = bound(&mut catalog, Grade::Commutative);
        let lawful = bound(&mut catalog, Grade::Lawful);
        assert!(catalog.withholds_merging(&faulty));
        assert!(catalog.withholds_merging(&faulty.clone().after(&Properties::default())));
        assert!(!catalog.withholds_merging(&lawful));
        assert!(!catalog.withholds_merging(&faulty.after(&lawful)));
    }
}
