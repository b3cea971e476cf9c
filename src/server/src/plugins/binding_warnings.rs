//! The warnings in every reply that binds a plugin: what is wrong with the bucket's rules, and what follows from it.
//!
//! Invariant: no plugin runs or is compiled for a warning.

use super::binding::BindingChecks;
use super::merging::LawVerdict;
use super::shipped::ShippedPlugin;
use rejoin_core::bucket::{Binding, MergeOff, Properties, ValidatorLevel, ValidatorMode};
use rejoin_core::metadata::incident::IncidentScope;
use rejoin_core::names::{BucketName, Digest};
use rejoin_sandbox::guest::{Admitted, Description};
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
        warnings.extend(majority_notice(before, after));
        warnings.extend(self.ancestors_warning(bucket, after));
        warnings.extend(expiry_warning(after));
        warnings.extend(self.roles_warning(bucket, after));
        warnings.extend(self.validator_warnings(bucket, after));
        if let Some(before) = before {
            warnings.extend(self.change_warnings(bucket, before, after));
        }
        for digest in BTreeSet::from_iter(after.plugins()) {
            if let Some(description) = self.description(digest) {
                let plugin = self.label(digest);
                let own = description.warnings.iter().filter(|warning| {
                    !after.merges_edits() || !warning.starts_with("without `--edits`")
                });
                warnings.extend(own.map(|warning| format!("{plugin}: {warning}")));
            }
        }
        warnings
    }

    /// What a rollback that names no role did to each. Without a validator it can only have meant the resolver.
    pub fn rollback_warning(
        &self,
        bucket: &BucketName,
        before: &Properties,
        after: &Properties,
    ) -> Option<String> {
        before.validator.as_ref().or(after.validator.as_ref())?;
        let resolver = self.change_text(
            "resolver",
            before.policy.resolver(),
            after.policy.resolver(),
        );
        let validator = self.change_text(
            "validator",
            before.validator.as_ref(),
            after.validator.as_ref(),
        );
        Some(format!(
            "the rollback {resolver} and {validator}; to roll back one of them alone, use `rejoin plugin rollback {bucket} --role resolver` or `--role validator`"
        ))
    }

    /// For requests that can unbind a plugin without naming it.
    pub fn removal_warnings(&self, before: &Properties, after: &Properties) -> Vec<String> {
        let mut warnings = Vec::new();
        if let (Some(old), None) = (before.policy.resolver(), after.policy.resolver()) {
            let plugin = self.label(old.digest);
            warnings.push(format!(
                "{plugin} no longer merges: the bucket has no resolver now"
            ));
        }
        if let (Some(old), None) = (&before.validator, &after.validator) {
            let plugin = self.label(old.digest);
            let mode = match before.validator_mode {
                ValidatorMode::Warn => ", and the next one will refuse writes instead of warning",
                ValidatorMode::Enforce => "",
            };
            warnings.push(format!(
                "{plugin} no longer checks writes: the bucket has no validator now{mode}"
            ));
        }
        warnings
    }

    /// The side effects of going from one binding to another.
    pub fn change_warnings(
        &self,
        bucket: &BucketName,
        before: &Properties,
        after: &Properties,
    ) -> Vec<String> {
        let catalog = self.catalog();
        let mut warnings = Vec::new();
        if before.merges_edits()
            && (catalog.validator_level(before).sees_writes() || before.ordered_rule().is_some())
            && let Some((old, new)) = before.policy.resolver().zip(after.policy.resolver())
            && (old.digest != new.digest || old.params != new.params)
        {
            warnings.push(format!(
                "what {} chose between concurrent values stays, because each save in this bucket stores one value for each field; to correct a document, find the other value with `rejoin explain {bucket} KEY`, and save it again",
                self.label(old.digest)
            ));
        }
        if let (Some(old), Some(new)) = (&before.validator, &after.validator) {
            let earlier = self.label(old.digest);
            let plugin = self.label(new.digest);
            if !self.is_same_plugin(old, new) {
                warnings.push(format!(
                    "{earlier} no longer checks writes: {plugin} replaces it as the validator"
                ));
            }
            let old_sight = catalog.validator_level(before);
            let new_sight = catalog.validator_level(after);
            let loss = if old_sight.sees_writes() && !new_sight.sees_writes() {
                Some("deletes, callers or previous values")
            } else {
                let reads_states = new_sight == ValidatorLevel::Bytes && after.is_typed();
                (reads_states && old_sight != new_sight).then_some("views")
            };
            let mut effective = before.clone();
            effective.validator_level = old_sight;
            if effective.has_unguarded_siblings()
                && new_sight.sees_writes()
                && new_sight != old_sight
            {
                warnings.push(format!("unlike {earlier}, {plugin} refuses a put that would leave siblings; have your clients put with the context of a get"));
            }
            if let Some(loss) = loss {
                warnings.push(format!("unlike {earlier}, {plugin} does not see {loss}; check what it declares as `validates`"));
            }
        }
        if let Some(resolver) = after.policy.resolver()
            && before
                .policy
                .resolver()
                .is_some_and(|old| old.digest == resolver.digest)
            && before.activation.is_paused
            && !after.activation.is_paused
        {
            let plugin = self.label(resolver.digest);
            warnings.push(format!("this change resumes the paused resolver {plugin}; `rejoin plugin pause {bucket}` pauses it again"));
        }
        if let Some((resolver, validator)) = after.policy.resolver().zip(after.validator.as_ref())
            && catalog.validator_level(after).sees_writes()
            && before.policy.resolver() != Some(resolver)
            && self
                .loaded(resolver.digest)
                .is_some_and(|plugin| plugin.upgrades())
        {
            let plugin = self.label(validator.digest);
            warnings.push(format!("the stored values were not judged as this resolver upgrades them; check them with `rejoin bucket validate {bucket} --plugin {plugin}`"));
        }
        if let (Some(shadow), None) = (&before.activation.shadow, after.policy.resolver()) {
            let plugin = self.label(shadow.binding.digest);
            warnings.push(format!(
                "the shadow {plugin} is removed together with the resolver"
            ));
        }
        warnings
    }

    /// For a change that binds nothing: only the warnings that it causes.
    pub fn setting_warnings(
        &self,
        bucket: &BucketName,
        before: &Properties,
        after: &Properties,
    ) -> Vec<String> {
        let known = self.validator_warnings(bucket, before);
        let mut warnings = self.validator_warnings(bucket, after);
        warnings.retain(|warning| !known.contains(warning));
        warnings.extend(expiry_warning(after).filter(|_| expiry_warning(before).is_none()));
        warnings
    }

    /// The settings under which the validator refuses less, or more, than its author expects.
    fn validator_warnings(&self, bucket: &BucketName, after: &Properties) -> Vec<String> {
        let Some(validator) = &after.validator else {
            return Vec::new();
        };
        let plugin = self.label(validator.digest);
        if after.validator_mode == ValidatorMode::Warn {
            return vec![format!(
                "the validator {plugin} only warns, so writes that it refuses are stored; `rejoin bucket set {bucket} --reset validator-warns` enforces it"
            )];
        }
        let catalog = self.catalog();
        if !catalog.validator_level(after).sees_writes() {
            return Vec::new();
        }
        let mut warnings = self.skipped_checks(bucket, after);
        let resolver = after.policy.resolver();
        if after.is_typed()
            && resolver.is_some_and(|bound| ShippedPlugin::by_any_version(bound.digest).is_none())
        {
            warnings.push(format!("{plugin} sees the type's view, not its state; if one operation can change both the view and something that the view hides, check `operation` too"));
        }
        if after.ttl_ms.is_some() && !after.has_one_state() {
            warnings.push(format!("a put that gives the bucket's time to live to a longer-lived key must also pass {plugin} as a delete; such a put can name its own time to live"));
        }
        warnings
    }

    /// For a plugin that has both roles, of which one is unbound or has another version.
    fn roles_warning(&self, bucket: &BucketName, after: &Properties) -> Option<String> {
        let catalog = self.catalog();
        let resolver = after.policy.resolver()?;
        let plugin = self.label(resolver.digest);
        let validates = catalog.plugin(resolver.digest)?.is_validator;
        let Some(validator) = after
            .validator
            .as_ref()
            .filter(|validator| self.is_same_plugin(resolver, validator))
        else {
            let is_uploaded = ShippedPlugin::by_any_version(resolver.digest).is_none();
            return (validates && is_uploaded).then(|| {
                format!("{plugin} exports `validate`, which is not called because it is not the bucket's validator; `rejoin plugin activate {bucket} {plugin} --role both` binds it")
            });
        };
        if validator.digest == resolver.digest {
            return None;
        }
        let other = self.label(validator.digest);
        Some(if validates {
            format!(
                "the resolver is {plugin}, but the validator is {other}; to use one version for both, activate it with `--role both`"
            )
        } else {
            format!(
                "{plugin} does not export `validate`, and {other} is still the validator; `rejoin bucket set {bucket} --unbind-validator` removes it"
            )
        })
    }

    fn law_warning(
        &self,
        bucket: &BucketName,
        after: &Properties,
        verdict: &LawVerdict,
    ) -> Option<String> {
        let catalog = self.catalog();
        let resolver = after.policy.resolver()?;
        let plugin = self.label(resolver.digest);
        if let Some((scope, incident)) = catalog.incident_of(resolver)
            && (!after.merges_edits() || scope == IncidentScope::Quarantine)
        {
            return Some(incident.advice(scope, bucket, resolver.digest));
        }
        let check_again = format!("`rejoin bucket set {bucket} --merge-on-put true`");
        let is_withheld = !after.merges_edits() && catalog.withholds_merging(after);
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
        let consequence = if after.merges_edits() {
            "so it may choose wrongly between concurrent values of a field, although all replicas will agree"
        } else if after.merge_on_put {
            "so the bucket may refuse operations or keep siblings"
        } else if after.is_typed() {
            "so the bucket refuses operations until a corrected version is activated"
        } else if is_withheld {
            "so merge on put is off until a corrected version is activated: concurrent puts pile up as siblings, and gets may show a wrong merge"
        } else {
            "so gets may show a wrong merge; merge on put is off, and every sibling stays stored"
        };
        Some(format!(
            "{plugin} fails the law check, {consequence}. Law check: {finding}"
        ))
    }

    /// For a lawful resolver that replaces a faulty one, where merge on put may not be what the operator expects.
    fn correction_warning(
        &self,
        bucket: &BucketName,
        before: &Properties,
        after: &Properties,
    ) -> Option<String> {
        let catalog = self.catalog();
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
        let is_uploaded = ShippedPlugin::by_any_version(digest).is_none();
        match (description.is_three_way, after.ancestors) {
            (true, _) if after.merges_edits() => description.script.is_some().then(|| format!(
                "{plugin} uses the ancestor, but gets none in a bucket that merges edits; removals hold without it, and the rule `latest` decides between two changes of one field"
            )),
            // Built-in resolvers such as `shopping-cart` are meant to be used both ways.
            (true, 0) if is_uploaded && !after.merges_edits() => Some(format!(
                "{plugin} uses the ancestor, but the bucket retains none, so every merge runs without one; retain some with `rejoin bucket set {bucket} --ancestors 2`"
            )),
            (false, 1..) => Some(format!(
                "the bucket retains ancestors, but {plugin} ignores them, so its merges cannot tell which side changed; activate a three-way resolver, or save the space with `rejoin bucket set {bucket} --ancestors 0`"
            )),
            _ => None,
        }
    }

    fn change_text(&self, role: &str, before: Option<&Binding>, after: Option<&Binding>) -> String {
        let label = |binding: &Binding| self.label(binding.digest);
        match (before.map(label), after.map(label)) {
            (None, None) => format!("bound no {role}"),
            (None, Some(new)) => format!("bound the {role} {new}"),
            (Some(old), None) => format!("removed the {role} {old}"),
            (Some(old), Some(_)) if before == after => format!("kept the {role} {old}"),
            (Some(old), Some(new)) if old == new => {
                format!("changed the params or limits of the {role} {old}")
            }
            (Some(old), Some(new)) => format!("changed the {role} from {old} to {new}"),
        }
    }

    /// Whether both are versions of one plugin.
    fn is_same_plugin(&self, one: &Binding, other: &Binding) -> bool {
        let catalog = self.catalog();
        let name = |digest| catalog.plugin(digest).map(|facts| &facts.name);
        name(one.digest) == name(other.digest)
    }

    /// None unless it is ready without compiling.
    pub(super) fn loaded(&self, digest: Digest) -> Option<Admitted> {
        let library = self.plugins.library();
        library
            .is_loaded(digest)
            .then(|| library.admitted(digest))?
            .ok()
    }

    fn description(&self, digest: Digest) -> Option<Description> {
        Some(self.loaded(digest)?.description)
    }

    pub fn label(&self, digest: Digest) -> String {
        match self.catalog().plugin(digest) {
            Some(facts) => format!("{}@{}", facts.name, facts.version),
            None => digest.to_string(),
        }
    }
}

/// For a bucket whose rule makes its writes guarded ones.
pub fn majority_notice(before: Option<&Properties>, after: &Properties) -> Option<String> {
    let rule = after.ordered_rule()?;
    (!before.is_some_and(Properties::guards_writes)).then(|| format!(
        "because of `{rule}`, each save needs a majority of its key's replicas; on the small side of a partition, saves fail as unavailable"
    ))
}

fn expiry_warning(bucket: &Properties) -> Option<String> {
    (bucket.ancestors > 0 && bucket.ttl_ms.is_some()).then(|| "a value that expires is never an ancestor, so with a time to live concurrent values stay siblings despite `--ancestors`; create a bucket with `--edits` instead".to_owned())
}
