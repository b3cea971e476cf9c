//! Asks a node for the plan of a change of a bucket, and has it carried out. `rejoin deploy` and `rejoin plugin upgrade` do that.
//!
//! Invariant: the bytes that are pushed are those that were planned with.

use super::upload::{self, CHUNK_BYTES, SEND_TIMEOUT, SILENCE_TIMEOUT};
use crate::arguments::deploy::KeyLimit;
use crate::connection::Connection;
use crate::output::{Format, warn_all, warn_unreached};
use crate::progress::ProgressLine;
use crate::readable::count;
use crate::staging::when_staged;
use anyhow::Context as _;
use bytes::Bytes;
use proto::bucket_plan_request::Part;
use rejoin_core::escape::{escape, one_line};
use rejoin_wire::proto::v1 as proto;
use std::path::PathBuf;
use tonic::Request;

/// A script or a compiled plugin that the cluster need not have.
#[derive(Clone)]
pub struct LocalRule {
    /// By which the wanted properties name it.
    pub label: String,
    pub path: PathBuf,
    pub bytes: Bytes,
    /// It is to be packed again with the node's engine.
    pub repack: bool,
}

/// A plan, with what it takes to carry it out.
pub struct PlannedChange {
    pub bucket: String,
    pub plan: proto::BucketPlan,
    files: Vec<LocalRule>,
}

impl PlannedChange {
    pub async fn request(
        bucket: &str,
        wanted: proto::WantedBucket,
        files: Vec<LocalRule>,
        keys: KeyLimit,
        connection: &Connection,
        format: Format,
    ) -> anyhow::Result<Self> {
        let mut parts = vec![Part::Start(proto::BucketPlanStart {
            bucket: bucket.to_owned(),
            wanted: Some(wanted),
            keys_max: keys.0,
        })];
        for file in &files {
            // An empty file has one chunk too.
            parts.extend(
                (0..file.bytes.len().max(1))
                    .step_by(CHUNK_BYTES)
                    .map(|start| {
                        Part::File(proto::RuleFile {
                            name: file.label.clone(),
                            chunk: file
                                .bytes
                                .slice(start..file.bytes.len().min(start + CHUNK_BYTES)),
                            repack: file.repack,
                        })
                    }),
            );
        }
        let messages = parts
            .into_iter()
            .map(|part| proto::BucketPlanRequest { part: Some(part) });
        let mut request = Request::new(tokio_stream::iter(messages));
        request.set_timeout(SEND_TIMEOUT);
        let mut updates = connection.buckets().plan(request).await?.into_inner();
        let mut progress = ProgressLine::new(format);
        loop {
            let waited = tokio::time::timeout(SILENCE_TIMEOUT, updates.message()).await;
            let update = waited.context("the node stopped responding")??;
            let update = update.context("the node ended without a plan")?;
            if let Some(plan) = update.plan {
                return Ok(Self {
                    bucket: bucket.to_owned(),
                    plan,
                    files,
                });
            }
            match update.keys_tried {
                0 => progress.show(&format!("testing {bucket}")),
                tried => progress.show_share(
                    &format!("trying the keys of {bucket}"),
                    tried,
                    update.keys_expected,
                ),
            }
        }
    }

    pub fn changes_nothing(&self) -> bool {
        self.plan.id.is_empty()
    }

    /// The findings with their examples, and how many keys were tried.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for finding in &self.plan.findings {
            lines.push(finding_line(finding));
            lines.extend(
                finding
                    .examples
                    .iter()
                    .skip(1)
                    .map(|it| format!("    {}", example_text(it))),
            );
        }
        if let Some(tried) = self.plan.keys_tried {
            let extent = if self.plan.has_tried_all {
                ", the whole bucket"
            } else {
                ", which may not be all; see `--keys all`"
            };
            lines.push(format!("tried {}{extent}", count(tried, "key")));
        }
        lines
    }

    /// Uploads the files that the cluster lacks, unless they are among those `done`.
    pub async fn push(
        &self,
        done: &mut Vec<proto::Plugin>,
        connection: &Connection,
        format: Format,
    ) -> anyhow::Result<()> {
        for LocalRule {
            label,
            path,
            bytes,
            repack,
        } in &self.files
        {
            let digest = self.plan.new_files.get(label);
            let Some(digest) = digest.filter(|digest| done.iter().all(|it| it.digest != **digest))
            else {
                continue;
            };
            let pushed = if *repack {
                upload::repack(bytes.clone(), label, connection).await
            } else {
                upload::send(path, bytes.clone(), connection, format).await
            };
            let plugin = pushed
                .with_context(|| format!("pushing {label}"))?
                .plugin
                .unwrap_or_default();
            anyhow::ensure!(
                plugin.digest == *digest,
                "someone else has pushed another version of {label} meanwhile; run the command again"
            );
            done.push(plugin);
        }
        Ok(())
    }

    /// With `dry_run`, the members only test the new rules. Prints the warnings that the plan did not have.
    pub async fn apply(&self, dry_run: bool, connection: &Connection) -> anyhow::Result<()> {
        let attempt = || async {
            let request = connection.binding_request(proto::ApplyPlanRequest {
                bucket: self.bucket.clone(),
                id: self.plan.id.clone(),
                wanted: self.plan.wanted.clone(),
                dry_run,
            });
            connection.buckets().apply_plan(request).await
        };
        let mut reply = when_staged(attempt, |_| ()).await?.into_inner();
        reply.warnings.retain(|it| !self.plan.warnings.contains(it));
        warn_all(&reply.warnings);
        warn_unreached(reply.nodes_reached, reply.nodes_total);
        Ok(())
    }
}

/// With its first example.
pub fn finding_line(finding: &proto::Finding) -> String {
    let message = one_line(&finding.message);
    match finding.examples.first() {
        Some(example) => format!("{message}: {}", example_text(example)),
        None => message.into_owned(),
    }
}

fn example_text(example: &proto::FindingExample) -> String {
    format!("{}: {}", escape(&example.key), one_line(&example.detail))
}
