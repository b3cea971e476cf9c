//! Checks whether a bucket may use its plugins with the settings that an operator asks for.
//!
//! Invariant: a resolver is checked with the bucket's params and fuel, and on the bucket's stored values.

use super::distribution::Plugins;
use super::shipped::ShippedPlugin;
use super::stored_sample::StoredSample;
use super::upload::drafts::Drafts;
use crate::node::{Node, lookup};
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::{Binding, Policy, Properties, ValidatorLevel};
use rejoin_core::limits::versions::STAGE_TIMEOUT_MS;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::grade::Action;
use rejoin_core::metadata::row::PluginFacts;
use rejoin_core::names::{BucketName, Digest};
use rejoin_core::reconcile::answer::GuestFailure;
use rejoin_sandbox::guest::ParamsError;
use rejoin_sandbox::laws::admission::Terms;
use rejoin_sandbox::laws::report::LawReport;
use rejoin_sandbox::upload_error::UploadError;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// The checks of a bucket's properties on one node.
pub struct BindingChecks<'a> {
    pub(super) node: &'a Node,
    pub(super) plugins: &'a Arc<Plugins>,
    pub(super) is_restored: bool,
    pub(super) allows_unlawful: bool,
    /// With these, the checks add no plugin to the cluster.
    pub(super) drafts: Option<&'a Drafts<'a>>,
}

impl<'a> BindingChecks<'a> {
    /// For a plan, whose plugins the cluster need not have.
    pub fn drafting(self, drafts: &'a Drafts<'a>) -> Self {
        Self {
            drafts: Some(drafts),
            ..self
        }
    }

    /// What this node knows of the cluster, as if the drafts had been pushed.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        let drafted = self.drafts.and_then(Drafts::snapshot);
        drafted.unwrap_or_else(|| self.node.snapshot())
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.snapshot().catalog)
    }

    /// For a bucket that may come from a backup.
    pub fn restoring(self, is_restored: bool) -> Self {
        Self {
            is_restored,
            ..self
        }
    }

    /// For a request that may override the law check.
    pub fn allowing_unlawful(self, allows_unlawful: bool) -> Self {
        Self {
            allows_unlawful,
            ..self
        }
    }

    /// Operations are merges on put, so a type has to be lawful.
    pub(super) async fn check_type_laws(
        &self,
        bucket: &BucketName,
        is_turned_off: bool,
        properties: &mut Properties,
    ) -> Result<(), Status> {
        let Some(resolver) = properties.policy.resolver().filter(|_| !is_turned_off) else {
            let error = "a bucket with a type always merges on put; to stop operations, use `rejoin plugin pause`";
            return Err(status::invalid(Reason::BadProperties, error));
        };
        let unfit = |finding: &str| {
            let error =
                format!("this plugin cannot be the type of this bucket. Law check: {finding}");
            status::not_now(Reason::UnlawfulResolver, error)
        };
        let catalog = self.catalog();
        if let Some((_, incident)) = catalog.incident_of(resolver) {
            return Err(unfit(&incident.finding));
        }
        let is_as_shipped = ShippedPlugin::by_any_version(resolver.digest).is_some_and(|shipped| {
            shipped.type_name.is_some() && resolver.fuel >= catalog.fuel_for(resolver.digest, None)
        }) && resolver.params.is_empty();
        if !is_as_shipped {
            let report = match self.check_resolver(bucket, properties).await {
                Ok(report) => report,
                Err(error @ UploadError::LawsUnchecked { .. }) => {
                    return Err(status::unchecked(&error));
                }
                Err(error) if error.is_hosts_fault() => return Err(status::of_upload(error)),
                Err(error) => return Err(unfit(&error.to_string())),
            };
            let refusal = report.and_then(|report| {
                if self.is_in_use(bucket, resolver)
                    && report
                        .grade()
                        .is_some_and(|grade| grade.allows(Action::MergeOnPut))
                {
                    return None;
                }
                report.type_refusal(properties.is_exact())
            });
            if let Some(finding) = refusal {
                return Err(unfit(&finding));
            }
        }
        properties.merge_on_put = true;
        Ok(())
    }

    /// Whether a type has been accepted for this bucket before, perhaps under laws that were less strict (invariant 10).
    fn is_in_use(&self, bucket: &BucketName, wanted: &Binding) -> bool {
        let catalog = self.catalog();
        let known = catalog.bucket(bucket).filter(|known| known.merge_on_put);
        let is_same = |bound: &Binding| {
            bound.digest == wanted.digest
                && bound.params == wanted.params
                && bound.fuel <= wanted.fuel
        };
        self.is_restored
            || known
                .and_then(|known| known.policy.resolver())
                .is_some_and(is_same)
    }

    /// Adds a shipped plugin to the cluster, and waits until the reachable nodes can run it. Does nothing for an uploaded one.
    pub async fn provide(&self, digest: Digest) -> Result<(), Status> {
        let is_listed = || self.catalog().plugin(digest).is_some();
        let is_uploaded = is_listed() && !self.catalog().is_shipped(digest);
        let Some(shipped) = ShippedPlugin::by_digest(digest).filter(|_| !is_uploaded) else {
            return Ok(());
        };
        lookup::check_editable(self.node)?;
        if let Some(drafts) = self.drafts {
            return Ok(drafts.add_shipped(shipped).await?);
        }
        let limit = Duration::from_millis(STAGE_TIMEOUT_MS);
        match tokio::time::timeout(limit, self.plugins.install(shipped)).await {
            Ok(Ok(installed)) => Ok(installed?),
            Ok(Err(error)) => Err(status::internal(error.to_string())),
            // Only other nodes are late, and they go on by themselves.
            Err(_) if is_listed() => Ok(()),
            Err(_) => Err(still_compiling()),
        }
    }

    /// Makes a plugin of the cluster ready on this node.
    pub async fn stage(&self, digest: Digest) -> Result<(), Status> {
        let limit = Duration::from_millis(STAGE_TIMEOUT_MS);
        let stage = tokio::time::timeout(limit, self.plugins.stage(digest)).await;
        let stage = stage.map_err(|_| still_compiling())?;
        stage.map_err(|error| status::internal(format!("{error:#}")))
    }

    /// Returns the plugin's warnings about its params.
    pub async fn check_binding(
        &self,
        role: &str,
        binding: &Binding,
    ) -> Result<Vec<String>, Status> {
        let digest = binding.digest;
        let catalog = self.catalog();
        let Some(facts) = catalog.plugin(digest) else {
            let error = format!("there is no plugin {digest}; upload it with `rejoin plugin push`");
            return Err(status::missing(Reason::NoSuchPlugin, error));
        };
        let fits = if role == "resolver" {
            facts.is_resolver
        } else {
            facts.is_validator
        };
        if !fits {
            let error = format!(
                "the plugin {} exports no {role}; an operator must bind one that does",
                facts.name
            );
            return Err(status::invalid(Reason::WrongRole, error));
        }
        self.stage(digest).await?;
        let library = self.plugins.library();
        if let Ok(admitted) = library.admitted(digest) {
            // Its row decides whether puts are parsed, and the law check relies on that.
            if admitted.is_editor && !facts.is_editor {
                let error = format!(
                    "the plugin {} was recorded without its `editor`; push it again",
                    facts.name
                );
                return Err(status::invalid(Reason::WrongRole, error));
            }
            // A stored row may lack the level.
            let sight = admitted.description.sight;
            if sight != facts.sight && facts.sight == ValidatorLevel::Bytes {
                let facts = PluginFacts {
                    sight,
                    ..facts.clone()
                };
                self.node.membership.set_plugin(digest, facts).await?;
            }
        }
        self.check_params(role, binding.clone()).await
    }

    /// Asks the plugin itself, away from the asynchronous threads.
    async fn check_params(&self, role: &str, binding: Binding) -> Result<Vec<String>, Status> {
        let law_checks = self.plugins.law_checks();
        let asked = law_checks
            .in_turn(move |library| library.review_params(binding.digest, &binding.params));
        match asked.await {
            Ok(Ok(mut warnings)) => {
                warnings.retain(|warning| concerns_role(warning, role));
                // Not every reply has a field for them.
                for warning in &warnings {
                    tracing::warn!(role, ?warning, "a plugin has a warning about its params");
                }
                Ok(warnings)
            }
            // Its fuel lasts for a small part of that time.
            Ok(Err(ParamsError::Failed(GuestFailure::OutOfTime { limit_ms, .. }))) => {
                Err(status::of_upload(UploadError::Busy { limit_ms }))
            }
            Ok(Err(error)) => {
                let error = format!("the params of the {role} were not accepted: {error}");
                Err(status::invalid(Reason::BadParams, error))
            }
            Err(error) => Err(status::internal(error.to_string())),
        }
    }

    /// Grades the resolver of a bucket under its terms; none without a resolver. The plugins have to be ready here.
    pub(super) async fn check_resolver(
        &self,
        bucket: &BucketName,
        properties: &Properties,
    ) -> Result<Option<LawReport>, UploadError> {
        let Policy::Resolver(resolver) = properties.policy.clone() else {
            return Ok(None);
        };
        let catalog = self.catalog();
        let graded = catalog
            .plugin(resolver.digest)
            .and_then(|facts| facts.graded.as_ref());
        let is_typed = properties.is_typed();
        // A data type is graded on the states that its `view` accepts, and its finding says if that mattered. Without a type
        // the bucket stores any bytes.
        let admitted = self.plugins.library().admitted(resolver.digest);
        let is_untyped_use = !is_typed && admitted.is_ok_and(|admitted| admitted.is_updater);
        let graded = graded.filter(|graded| !is_untyped_use || graded.finding.is_empty());
        let terms = Terms {
            grade_at_upload: graded.map(|graded| graded.grade),
            is_typed,
            resolver,
            value_bytes_max: properties.value_bytes_max,
        };
        let stored = StoredSample::new(self.node, bucket);
        let live = move || {
            stored
                .conflicts()
                .map_err(|error| UploadError::LawsUnchecked {
                    message: error.to_string(),
                })
        };
        let checked = self.plugins.law_checks().check_binding(terms, live).await;
        checked.map(Some)
    }
}

fn still_compiling() -> Status {
    let error = "this node is still compiling the plugin; try again shortly";
    status::not_now(Reason::Staging, error)
}

/// `check-params` is not told the role, so a script warns about all its functions, and names the function first.
fn concerns_role(warning: &str, role: &str) -> bool {
    match warning.split_once(" reads `params") {
        Some(("`validate`", _)) => role == "validator",
        Some(("`merge`" | "`apply`" | "`view`", _)) => role == "resolver",
        _ => true,
    }
}
