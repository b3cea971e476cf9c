//! `rejoin plugin upgrade`: activates the newer versions of shipped plugins that a node reports.
//!
//! Invariant: a bucket that cannot be upgraded stops no other, and makes the command fail.

use super::activation;
use crate::arguments::plugin::UpgradeArgs;
use crate::connection::Connection;
use crate::failure::{CommandEffect, FailureKind, kind_of_status};
use crate::output::{Format, warn_unreached};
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
    for bucket in &buckets {
        let mut epoch_before = None;
        for upgrade in &bucket.upgrades {
            match activate(bucket, upgrade, arguments, connection, format).await {
                Ok(reply) => {
                    format.print(&UpgradedView::new(upgrade, &bucket.bucket, &reply));
                    if !reply.dry_run {
                        epoch_before.get_or_insert(reply.previous_epoch);
                        warn_unreached(reply.nodes_reached, reply.nodes_total);
                    }
                }
                Err((kind, why)) => {
                    first_kind.get_or_insert(kind);
                    failures.push(format!(
                        "could not upgrade {} in {}: {why}",
                        upgrade.name, bucket.bucket
                    ));
                    // The resolver comes first. Upgrading only the validator would resume a paused one in its old version.
                    break;
                }
            }
        }
        if let Some(epoch) = epoch_before {
            format.note(format_args!(
                "to undo it: rejoin plugin rollback {} --to {epoch}",
                bucket.bucket
            ));
        }
    }
    if buckets.iter().all(|bucket| bucket.upgrades.is_empty()) {
        check_reports_upgrades(connection).await?;
        format.note("nothing to upgrade: this node ships no newer version");
    }
    first_kind.map_or(Ok(()), |kind| Err(kind.error(failures.join("\n"))))
}

/// A node before 0.3.0 reports no upgrades, whatever the other nodes ship. Not every caller may ask for its release.
async fn check_reports_upgrades(connection: &Connection) -> anyhow::Result<()> {
    let request = connection.request(proto::StatusRequest::default());
    if let Ok(status) = connection.cluster().status(request).await
        && let version @ ("0.1.0" | "0.2.0") = status.get_ref().version.as_str()
    {
        let error = format!("this node runs Rejoin {version}; upgrade the nodes first");
        return Err(FailureKind::Refused.error(error));
    }
    Ok(())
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

async fn activate(
    bucket: &proto::Bucket,
    upgrade: &proto::PluginUpgrade,
    arguments: &UpgradeArgs,
    connection: &Connection,
    format: Format,
) -> Result<proto::ActivateResponse, (FailureKind, String)> {
    let is_paused = bucket
        .activation
        .as_ref()
        .is_some_and(|activation| activation.is_paused);
    if is_paused && !arguments.include_paused {
        let why = "its resolver is paused, and an upgrade resumes it; if you want that, pass --include-paused";
        return Err((FailureKind::Refused, why.to_owned()));
    }
    let role = if upgrade.is_validator {
        proto::PluginRole::Validator
    } else {
        proto::PluginRole::Resolver
    };
    let request = proto::ActivateRequest {
        bucket: bucket.bucket.clone(),
        plugin: upgrade.digest.clone(),
        role: role.into(),
        without: arguments.without.clone(),
        dry_run: arguments.dry_run,
        ..proto::ActivateRequest::default()
    };
    activation::send(&request, connection, format)
        .await
        .map_err(|status| {
            (
                kind_of_status(&status, CommandEffect::Writes),
                status.message().to_owned(),
            )
        })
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
