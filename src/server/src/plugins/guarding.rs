//! The checks of the level `stored` that a bucket's other settings prevent (`docs/reference/validators.md`).
//!
//! Invariant: such a setting costs only that check, never the bucket's writes, and the operator is told the remedy.

use super::binding::BindingChecks;
use super::shipped::ShippedPlugin;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{Properties, ValidatorLevel, ValidatorMode};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::BucketName;
use rejoin_sandbox::guest::Admitted;

impl BindingChecks<'_> {
    /// What the bucket's validator cannot guard, each with its remedy. Runs and compiles no plugin.
    pub fn skipped_checks(&self, bucket: &BucketName, properties: &Properties) -> Vec<String> {
        let catalog = self.catalog();
        let Some(validator) = properties.validator.as_ref().filter(|_| {
            properties.validator_mode == ValidatorMode::Enforce
                && catalog.validator_level(properties).sees_writes()
        }) else {
            return Vec::new();
        };
        let mut effective = catalog.restricted(properties);
        self.snapshot().apply_plugin_facts(&mut effective);
        let mut gaps = self.setting_gaps(bucket, &effective);
        gaps.extend(self.plugin_gap(bucket, properties));
        if !has_caller_ids(&catalog, properties) {
            let remedy = if properties.is_exact() {
                "use a bucket with `--request-ids per-caller`"
            } else {
                "activate a version that declares the level `stored`"
            };
            gaps.push(format!(
                "cannot keep one caller from using up another's request id; {remedy}"
            ));
        }
        let plugin = self.label(validator.digest);
        Vec::from_iter(
            gaps.iter()
                .map(|gap| format!("the validator {plugin} {gap}")),
        )
    }

    fn setting_gaps(&self, bucket: &BucketName, properties: &Properties) -> Vec<String> {
        let mut gaps = Vec::new();
        let is_alone = self.node.config.development && self.node.nodes_total() == 1;
        let replicas = if is_alone { 1 } else { properties.n };
        if properties.zoning.quorum == QuorumScope::Local {
            gaps.push(format!("may miss the writes of other zones, because the quorums are local; run `rejoin bucket set {bucket} --quorum global`"));
        } else if properties.previous_release.has_no_votes()
            && !properties.zoning.is_per_zone
            && properties.r.saturating_add(properties.w) <= replicas
        {
            gaps.push(
                "may miss an acknowledged write, because R + W does not exceed N; raise R or W"
                    .to_owned(),
            );
        }
        if properties.is_exact() {
            gaps.push("cannot see that operations which change no view still fill the key; use a bucket that is not `exact`".to_owned());
        }
        if properties.ancestors > 0 {
            gaps.push("cannot see that each accepted put pushes out an ancestor; use a bucket with `--edits` instead of `--ancestors`".to_owned());
        }
        if properties.has_unguarded_siblings() {
            gaps.push("lets a put leave siblings, because it has the former level `writes`; have your clients put with the context of a get, and activate a version that declares the level `stored`".to_owned());
            return gaps;
        }
        if properties.is_typed() || properties.policy.resolver().is_none() {
            return gaps;
        }
        if let Some(reason) = properties.paused() {
            gaps.push(format!("gets values without the resolver's checks of their format, and concurrent puts fail with WRITE_CONFLICT: {reason}"));
        } else if !properties.merge_on_put && !properties.merges_edits() {
            gaps.push(format!("cannot judge merges while merge on put is off, so concurrent puts fail with WRITE_CONFLICT; run `rejoin bucket set {bucket} --merge-on-put true`"));
        }
        gaps
    }

    fn plugin_gap(&self, bucket: &BucketName, properties: &Properties) -> Option<String> {
        let validator = self.loaded(properties.validator.as_ref()?.digest)?;
        let resolver = match properties.policy.resolver() {
            Some(bound) => Some(self.loaded(bound.digest)?),
            None => None,
        };
        let upgrader = resolver.as_ref().filter(|_| !properties.is_typed());
        if upgrader.is_some_and(|it| {
            it.description.script.is_some() && it.description.script_upgrades.is_none()
        }) {
            Some(format!(
                "may be shown old formats, because the resolver was packed with an older engine; run `rejoin plugin upgrade {bucket} --scripts`"
            ))
        } else if validator.upgrades()
            && !validator.is_updater
            && !upgrader.is_some_and(Admitted::upgrades)
        {
            Some("judges values after its `upgrade`, but they are stored without it; bind the plugin as the resolver too, or stop exporting `upgrade`".to_owned())
        } else if resolver.is_some_and(|it| ShippedPlugin::hides_state(it.digest)) {
            Some(format!(
                "cannot see all that this version of the type stores; run `rejoin plugin upgrade {bucket}`"
            ))
        } else {
            None
        }
    }
}

/// Whether each caller has request ids of its own. Under a validator of the level `stored`, a stranger's receipt would otherwise
/// have the owner's write acknowledged and dropped.
///
/// Receipts hold the result, so it follows what the validator has declared: an upgrade of the nodes must not hide them from retries.
pub fn has_caller_ids(catalog: &Catalog, bucket: &Properties) -> bool {
    bucket.has_caller_ids
        || (catalog.validator_level(bucket) == ValidatorLevel::Stored && !bucket.is_exact())
}
