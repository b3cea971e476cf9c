//! The warnings in every reply that binds a plugin: what is wrong with the bucket's rules, and what follows from it.
//!
//! Invariant: no plugin runs or is compiled for a warning, so a rollback never waits for one.

use super::binding::BindingChecks;
use super::merging::LawVerdict;
use rejoin_core::bucket::{MergeOff, Properties};
use rejoin_core::names::{BucketName, Digest};
use rejoin_sandbox::guest::Description;
use std::collections::BTreeSet;

impl BindingChecks<'_> {
    /// The warnings about the plugins of `after`. A new bucket has no `before`.
    pub fn warnings(
        &self,
        bucket: &BucketName,
        before: Option<&Properties>,
        after: &Properties,
        verdict: &LawVerdict,
    ) -> Vec<String> {
        let mut warnings = Vec::from_iter(
            self.law_warning(bucket, after, verdict)
                .or_else(|| self.correction_warning(bucket, before?, after)),
        );
        warnings.extend(self.ancestors_warning(bucket, after));
        for digest in BTreeSet::from_iter(after.plugins()) {
            if let Some(description) = self.description(digest) {
                let plugin = self.label(digest);
                let own = description.warnings.iter();
                warnings.extend(own.map(|warning| format!("{plugin}: {warning}")));
            }
        }
        warnings
    }

    fn law_warning(
        &self,
        bucket: &BucketName,
        after: &Properties,
        verdict: &LawVerdict,
    ) -> Option<String> {
        let catalog = self.node.membership.catalog();
        let resolver = after.policy.resolver()?;
        let plugin = self.label(resolver.digest);
        if let Some((scope, incident)) = catalog.incident_of(resolver) {
            return Some(incident.advice(scope, bucket, resolver.digest));
        }
        let check_again = format!("`rejoin bucket set {bucket} --merge-on-put true`");
        let is_withheld = catalog.withholds_merging(after);
        let finding = match verdict {
            LawVerdict::Passed => return None,
            LawVerdict::Failed(finding) => finding.as_str(),
            LawVerdict::Unfinished(why) => {
                let state = if after.merge_on_put { "on" } else { "off" };
                return Some(format!(
                    "{plugin} could not be checked, so merge on put stays {state}; {check_again} tries again: {why}"
                ));
            }
            LawVerdict::NotChecked if after.merge_on_put => return None,
            LawVerdict::NotChecked => match catalog.upload_finding(resolver) {
                Some(finding) => finding,
                None if is_withheld => &format!("{check_again} repeats it, and shows the finding"),
                None => return None,
            },
        };
        let consequence = if after.merge_on_put {
            "so the bucket may refuse operations or keep siblings; correct its validator"
        } else if after.data_type.is_some() {
            "so the bucket refuses operations until a corrected version is activated"
        } else if is_withheld {
            "so merge on put is off until a corrected version is activated: concurrent puts pile up as siblings, and gets may show a wrong merge"
        } else {
            "so gets may show a wrong merge; merge on put is off, and every sibling stays stored"
        };
        let validator = self
            .validator_of_states(after)
            .filter(|_| catalog.upload_finding(resolver).is_none())
            .map(|validator| format!(" with the validator {}", self.label(validator.digest)))
            .unwrap_or_default();
        Some(format!(
            "{plugin} fails the law check{validator}, {consequence}. Law check: {finding}"
        ))
    }

    /// For a lawful resolver that replaces a faulty one, where merge on put may not be what the operator expects.
    fn correction_warning(
        &self,
        bucket: &BucketName,
        before: &Properties,
        after: &Properties,
    ) -> Option<String> {
        let catalog = self.node.membership.catalog();
        catalog.upload_finding(before.policy.resolver()?)?;
        (after.merge_off == Some(MergeOff::Chosen) && !catalog.withholds_merging(before)).then(|| {
            format!(
                "merge on put stays off, because an operator turned it off; `rejoin bucket set {bucket} --merge-on-put true` turns it on"
            )
        })
    }

    fn ancestors_warning(&self, bucket: &BucketName, after: &Properties) -> Option<String> {
        let digest = after.policy.resolver()?.digest;
        let description = self.description(digest)?;
        let plugin = self.label(digest);
        match (description.is_three_way, after.ancestors) {
            // Compiled resolvers such as `shopping-cart` are meant to be used both ways.
            (true, 0) if description.script.is_some() => Some(format!(
                "{plugin} uses the ancestor, but the bucket retains none, so every merge runs without one; retain some with `rejoin bucket set {bucket} --ancestors 2`"
            )),
            (false, 1..) => Some(format!(
                "the bucket retains ancestors, but {plugin} ignores them, so its merges cannot tell which side changed; activate a three-way resolver, or save the space with `rejoin bucket set {bucket} --ancestors 0`"
            )),
            _ => None,
        }
    }

    fn description(&self, digest: Digest) -> Option<Description> {
        let library = self.plugins.library();
        let admitted = library
            .is_loaded(digest)
            .then(|| library.admitted(digest))?;
        Some(admitted.ok()?.description)
    }

    fn label(&self, digest: Digest) -> String {
        match self.node.membership.catalog().plugin(digest) {
            Some(facts) => format!("{}@{}", facts.name, facts.version),
            None => digest.to_string(),
        }
    }
}
