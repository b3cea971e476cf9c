//! `rejoin plugin upgrade`: activates the newer versions of shipped plugins that a node reports, and offers to pack scripts again.
//!
//! Invariant: a bucket that cannot be upgraded stops no other, and makes the command fail.

use super::activation;
use super::repack::{OutdatedScript, Repacker};
use crate::arguments::plugin::UpgradeArgs;
use crate::connection::Connection;
use crate::failure::{CommandEffect, FailureKind, FailureView};
use crate::output::{Format, warn_unreached};
use anyhow::Context as _;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use tonic::Status;

pub async fn run(
    arguments: &UpgradeArgs,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let buckets = chosen_buckets(arguments, connection).await?;
    let mut failures = Vec::new();
    let mut first_kind = None;
    let mut has_found_any = false;
    let repacker = Repacker::new(connection);
    for bucket in &buckets {
        let mut upgrade = BucketUpgrade {
            bucket,
            arguments,
            connection,
            format,
            epoch_before: None,
            has_found_any: false,
        };
        if let Err(error) = upgrade.run(&repacker).await {
            let failure = FailureView::new(&error, CommandEffect::Writes);
            first_kind.get_or_insert(failure.kind);
            failures.push(failure.message);
        }
        has_found_any |= upgrade.has_found_any;
        if let Some(epoch) = upgrade.epoch_before {
            format.note(format_args!(
                "to undo it: rejoin plugin rollback {} --to {epoch}",
                bucket.bucket
            ));
        }
    }
    if !has_found_any && failures.is_empty() {
        format.note("nothing to upgrade: this node ships no newer version");
    }
    first_kind.map_or(Ok(()), |kind| Err(kind.error(failures.join("\n"))))
}

async fn chosen_buckets(
    arguments: &UpgradeArgs,
    connection: &Connection,
) -> Result<Vec<proto::Bucket>, Status> {
    let Some(bucket) = arguments.bucket.clone() else {
        let request = connection.request(proto::ListBucketsRequest {});
        return Ok(connection
            .buckets()
            .list(request)
            .await?
            .into_inner()
            .buckets);
    };
    let request = connection.request(proto::DescribeBucketRequest { bucket });
    let described = connection.buckets().describe(request).await?;
    Ok(Vec::from_iter(described.into_inner().bucket))
}

/// The work on one bucket.
struct BucketUpgrade<'a> {
    bucket: &'a proto::Bucket,
    arguments: &'a UpgradeArgs,
    connection: &'a Connection,
    format: Format,
    /// Set by the first activation.
    epoch_before: Option<u64>,
    has_found_any: bool,
}

impl BucketUpgrade<'_> {
    /// The resolver comes first, and a failure ends the work: upgrading only the validator would resume a paused resolver in its
    /// old version.
    async fn run(&mut self, repacker: &Repacker<'_>) -> anyhow::Result<()> {
        let bucket = self.bucket;
        for role in [proto::PluginRole::Resolver, proto::PluginRole::Validator] {
            let is_validator = role == proto::PluginRole::Validator;
            let shipped = bucket
                .upgrades
                .iter()
                .find(|upgrade| upgrade.is_validator == is_validator);
            let failed = |name: &str| format!("could not upgrade {name} in {}", bucket.bucket);
            if let Some(upgrade) = shipped {
                self.has_found_any = true;
                self.activate(upgrade, role)
                    .await
                    .with_context(|| failed(&upgrade.name))?;
            } else if self.arguments.scripts {
                let script = repacker.outdated(bucket, role).await;
                if let Some(script) = script.with_context(|| failed("the scripts"))? {
                    self.has_found_any = true;
                    self.repack(&script, repacker)
                        .await
                        .with_context(|| failed(&script.plugin.name))?;
                }
            } else if self.format == Format::Text
                && let Ok(Some(script)) = repacker.outdated(bucket, role).await
            {
                self.has_found_any = true;
                self.offer(&script, repacker).await;
            }
        }
        Ok(())
    }

    /// Leaves standard output and the exit status alone, because programs take them for what was upgraded.
    async fn offer(&self, script: &OutdatedScript, repacker: &Repacker<'_>) {
        let bucket = &self.bucket.bucket;
        let outcome = repacker
            .compare(script, self.arguments.keys, self.format)
            .await
            .and_then(|comparison| {
                errln!("{}", self.format.render(&comparison));
                comparison.check_grade()
            });
        match outcome {
            Ok(()) => errln!(
                "to pack it again as a new version, and activate that: rejoin plugin upgrade {bucket} --scripts"
            ),
            Err(error) => errln!(
                "warning: {} in {bucket} has an older engine, and cannot be upgraded: {}",
                script.plugin.name,
                FailureView::new(&error, CommandEffect::Reads).text
            ),
        }
    }

    async fn repack(
        &mut self,
        script: &OutdatedScript,
        repacker: &Repacker<'_>,
    ) -> anyhow::Result<()> {
        self.check_paused()?;
        let comparison = repacker
            .compare(script, self.arguments.keys, self.format)
            .await?;
        self.format.print(&comparison);
        comparison.check_grade()?;
        if self.arguments.dry_run {
            self.format.note("dry run: the script was not changed");
            return Ok(());
        }
        let upgrade = repacker.push(script, self.format).await?;
        self.activate(&upgrade, script.role).await?;
        if comparison.changes_retained_merges() {
            self.format.note(format_args!(
                "to repeat the stored merges with it: rejoin plugin unmerge {} --from {}@{}",
                self.bucket.bucket, upgrade.name, upgrade.active_version
            ));
        }
        Ok(())
    }

    fn check_paused(&self) -> anyhow::Result<()> {
        let is_paused = self
            .bucket
            .activation
            .as_ref()
            .is_some_and(|activation| activation.is_paused);
        if is_paused && !self.arguments.include_paused {
            let why = "its resolver is paused, and an upgrade resumes it; if you want that, pass --include-paused";
            return Err(FailureKind::Refused.error(why));
        }
        Ok(())
    }

    async fn activate(
        &mut self,
        upgrade: &proto::PluginUpgrade,
        role: proto::PluginRole,
    ) -> anyhow::Result<()> {
        self.check_paused()?;
        let request = proto::ActivateRequest {
            bucket: self.bucket.bucket.clone(),
            plugin: upgrade.digest.clone(),
            role: role.into(),
            without: self.arguments.without.clone(),
            dry_run: self.arguments.dry_run,
            // The bucket keeps its rule, whose grade does not fall.
            allow_unlawful: true,
            edits: self
                .bucket
                .properties
                .as_ref()
                .map(proto::Properties::edits),
            ..proto::ActivateRequest::default()
        };
        let reply = activation::send(&request, self.connection, self.format).await?;
        self.format
            .print(&UpgradedView::new(upgrade, &request.bucket, &reply));
        if !reply.dry_run {
            self.epoch_before.get_or_insert(reply.previous_epoch);
            warn_unreached(reply.nodes_reached, reply.nodes_total);
        }
        Ok(())
    }
}

views! {
    struct UpgradedView from (upgrade: &proto::PluginUpgrade, bucket: &str, reply: &proto::ActivateResponse) {
        bucket: String = bucket.to_owned(),
        name: String,
        from: String = upgrade.active_version.clone(),
        to: String = upgrade.shipped_version.clone(),
        digest: String,
        epoch: u64 = reply.epoch,
        previous_epoch: u64 = reply.previous_epoch,
        dry_run: bool = reply.dry_run,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String> = reply.warnings.clone(),
    }
}

impl Display for UpgradedView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verb = if self.dry_run {
            "would upgrade"
        } else {
            "upgraded"
        };
        write!(
            f,
            "{}: {verb} {} from {} to {}",
            self.bucket, self.name, self.from, self.to
        )
    }
}
