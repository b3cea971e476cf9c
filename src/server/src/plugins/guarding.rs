//! The settings under which a validator could not guard all that is stored (`docs/validators.md`).
//!
//! Invariant: the level `stored` is refused beside each of them, whichever of the two is set last.

use super::binding::BindingChecks;
use super::shipped::ShippedPlugin;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{Properties, ValidatorMode, ValidatorSight};
use rejoin_core::names::Digest;
use rejoin_sandbox::guest::Admitted;
use tonic::Status;

impl BindingChecks<'_> {
    pub(super) async fn check_guarded(&self, properties: &Properties) -> Result<(), Status> {
        let sight = self.node.membership.catalog().validator_sight(properties);
        if sight != ValidatorSight::Stored
            || properties.validator_mode == ValidatorMode::Warn
            || self.is_restored
        {
            return Ok(());
        }
        for digest in Vec::from_iter(properties.plugins()) {
            self.stage(digest).await?;
        }
        let is_alone = self.node.config.development && self.node.nodes_total() == 1;
        let replicas = if is_alone { 1 } else { properties.n };
        match unguarded_setting(properties, replicas).or_else(|| self.unguarded_plugin(properties))
        {
            None => Ok(()),
            Some(pair) => Err(status::invalid(
                Reason::BadProperties,
                format!("a validator of the level `stored` cannot be combined with {pair}"),
            )),
        }
    }

    /// What a bucket can store without its validator of `outcomes` or `stored` having seen it.
    pub(super) fn gap_warning(
        &self,
        properties: &Properties,
        sight: ValidatorSight,
    ) -> Option<String> {
        let resolver = properties.policy.resolver()?.digest;
        let is_typed = properties.data_type.is_some();
        let is_own_type = is_typed && ShippedPlugin::by_any_version(resolver).is_none();
        if sight == ValidatorSight::Stored && properties.ancestors > 0 {
            return Some("cannot see that each accepted put pushes out an ancestor, without which another caller's removal is undone; use a bucket with `--edits` instead of `--ancestors`".to_owned());
        }
        if sight == ValidatorSight::Stored {
            return is_own_type.then(|| "sees the type's view, not its state; if one operation can change both the view and something that the view hides, check `operation` too".to_owned());
        }
        let gap = if is_own_type || ShippedPlugin::hides_state(resolver) {
            "an operation that leaves the view unchanged, but makes later ones fail"
        } else if is_typed {
            return None;
        } else if self
            .loaded(resolver)
            .is_some_and(|plugin| plugin.upgrades())
        {
            "a value that the resolver later upgrades to a forbidden one, or cannot merge"
        } else {
            "a value that the resolver cannot merge, after which other clients' puts fail"
        };
        Some(format!(
            "has the level `outcomes`, so it can accept {gap}; declare `validates = \"stored\"` to prevent that"
        ))
    }

    /// None unless it is ready without compiling.
    pub(super) fn loaded(&self, digest: Digest) -> Option<Admitted> {
        let library = self.plugins.library();
        library
            .is_loaded(digest)
            .then(|| library.admitted(digest))?
            .ok()
    }

    fn unguarded_plugin(&self, properties: &Properties) -> Option<&'static str> {
        let library = self.plugins.library();
        let validator = library
            .admitted(properties.validator.as_ref()?.digest)
            .ok()?;
        let resolver = properties
            .policy
            .resolver()
            .and_then(|bound| library.admitted(bound.digest).ok());
        let upgrader = resolver.as_ref().filter(|_| properties.data_type.is_none());
        if upgrader.is_some_and(|it| {
            it.description.script.is_some() && it.description.script_upgrades.is_none()
        }) {
            Some(
                "a resolver that was packed with an older engine, which cannot show a value in its current format; run `rejoin plugin upgrade BUCKET --scripts`, or push a changed version of it",
            )
        } else if validator.upgrades()
            && !validator.is_updater
            && !upgrader.is_some_and(Admitted::upgrades)
        {
            Some(
                "an `upgrade` that the bucket's resolver lacks, because another format would be stored than was judged; bind the plugin as the resolver too, or stop exporting `upgrade`",
            )
        } else if resolver.is_some_and(|it| ShippedPlugin::hides_state(it.digest)) {
            Some(
                "this version of the bucket's type, whose states hold more than their views show; run `rejoin plugin upgrade` first",
            )
        } else {
            None
        }
    }
}

fn unguarded_setting(properties: &Properties, replicas: u8) -> Option<&'static str> {
    if properties.is_exact() {
        Some(
            "`exact`, because operations that change no view would still fill the key; use a bucket that is not exact",
        )
    } else if properties.zoning.quorum == QuorumScope::Local {
        Some(
            "local quorums, because it would not see the writes of other zones; use the global quorum",
        )
    } else if !properties.zoning.is_per_zone
        && properties.r.saturating_add(properties.w) <= replicas
    {
        Some(
            "an R + W that does not exceed N, because it could miss an acknowledged write; raise R or W, or lower N",
        )
    } else {
        None
    }
}
