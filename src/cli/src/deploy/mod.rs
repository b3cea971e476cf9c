//! `rejoin deploy`: makes the buckets of a cluster match a file.
//!
//! It keeps no record of its own. Each run compares the file with the cluster, so one that was killed is finished by the next.
//!
//! Invariant: nothing changes before a node has planned every bucket and the members have tested every new rule, and no bucket is ever removed.

mod file;
mod print;
mod report;
mod rules;

use crate::arguments::Server;
use crate::arguments::deploy::{Deploy, KeyLimit};
use crate::bucket::warn_too_few_nodes;
use crate::connection::Connection;
use crate::failure::{FailureKind, status_message};
use crate::output::{Format, each, warn_all};
use crate::plugin::plans::PlannedChange;
use crate::plugin_names::PluginNames;
use crate::progress::ProgressLine;
use crate::readable::count;
use anyhow::Context as _;
use file::{BucketEntry, BucketFile};
use report::{BucketChanges, DeployReport};
use rules::RuleBook;
use std::path::{Path, PathBuf};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// One run on one file.
struct Deployment<'a> {
    file: &'a BucketFile,
    arguments: &'a Deploy,
    connection: &'a Connection,
    format: Format,
}

pub async fn run(arguments: Deploy, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let Some(path) = &arguments.file else {
        let connection = Connection::open(server).await?;
        let book = RuleBook::open(&connection).await?;
        outln!("{}", print::file_of(&book).trim_end());
        return Ok(());
    };
    let file = BucketFile::read(path)?;
    let connection = Connection::open(server).await?;
    let deployment = Deployment {
        file: &file,
        arguments: &arguments,
        connection: &connection,
        format,
    };
    let (plans, mut report) = deployment.plan().await?;
    if file.entries.is_empty() && !report.unlisted.is_empty() {
        let kind = if arguments.check {
            FailureKind::Differs
        } else {
            FailureKind::Refused
        };
        return Err(kind.error(format!(
            "{} describes no bucket, but the cluster has {}; `rejoin deploy --print` prints the file for them",
            path.display(),
            count(report.unlisted.len() as u64, "bucket")
        )));
    }
    if format == Format::Text {
        format.print(&report);
    }
    let outcome = deployment.conclude(&plans, &mut report).await;
    if format == Format::Json {
        format.print(&report);
    }
    outcome
}

/// For `rejoin dev`: accepts all findings, and writes only to standard error.
pub async fn for_development(path: &Path, connection: &Connection) -> anyhow::Result<()> {
    let arguments = Deploy {
        file: None,
        dry_run: false,
        check: false,
        accept: true,
        keys: KeyLimit::default(),
        without: Vec::new(),
        print: false,
    };
    let file = BucketFile::read(path)?;
    let deployment = Deployment {
        file: &file,
        arguments: &arguments,
        connection,
        format: Format::Text,
    };
    let (plans, mut report) = deployment.plan().await?;
    errln!("{}", Format::Text.render(&report));
    deployment.conclude(&plans, &mut report).await
}

/// The files that a deploy reads, as far as they can be told.
pub fn inputs(path: &Path) -> Vec<PathBuf> {
    let named = BucketFile::read(path).map(|file| file.paths());
    [vec![path.to_owned()], named.unwrap_or_default()].concat()
}

impl Deployment<'_> {
    async fn plan(&self) -> anyhow::Result<(Vec<PlannedChange>, DeployReport)> {
        let mut book = RuleBook::open(self.connection).await?;
        let names = PluginNames::new(&book.plugins);
        let mut plans = Vec::new();
        let mut buckets = Vec::new();
        for entry in &self.file.entries {
            let name = &entry.create.bucket;
            let planned = self
                .plan_of(entry, &mut book)
                .await
                .with_context(|| name.clone())?;
            let plan = &planned.plan;
            if !planned.changes_nothing() {
                warn_all(&each(&plan.warnings, |warning| {
                    format!("{name}: {warning}")
                }));
                // A single development node lowers the quorums by itself.
                if let Some(after) = plan.after.as_ref().and_then(|it| it.properties.as_ref())
                    && plan.nodes_total > 1
                {
                    warn_too_few_nodes(name, after, plan.nodes_total);
                }
            }
            buckets.push(BucketChanges::new(entry, &planned, &names));
            plans.push(planned);
        }
        let names = book.buckets.into_iter().map(|bucket| bucket.bucket);
        let unlisted = names
            .filter(|name| plans.iter().all(|it| it.bucket != *name))
            .collect();
        Ok((plans, DeployReport { buckets, unlisted }))
    }

    async fn plan_of(
        &self,
        entry: &BucketEntry,
        book: &mut RuleBook,
    ) -> anyhow::Result<PlannedChange> {
        let (mut wanted, files) = book.wanted(entry, &self.file.folder)?;
        wanted.without.clone_from(&self.arguments.without);
        let keys = self.arguments.keys;
        let planned = PlannedChange::request(
            &entry.create.bucket,
            wanted,
            files,
            keys,
            self.connection,
            self.format,
        );
        planned.await.map_err(|error| {
            let Some(status) = error.downcast_ref::<Status>() else {
                return error;
            };
            let info = status.get_details_error_info();
            // A node asks for that role only if the rules differ.
            let lacks_role =
                info.is_some_and(|it| it.metadata.get("role").is_some_and(|it| it == "plugin"));
            match status.code() {
                Code::NotFound => FailureKind::Refused.error(status_message(status)),
                _ if lacks_role && self.arguments.check => {
                    FailureKind::Differs.error("a deploy would change its rules")
                }
                _ => error,
            }
        })
    }

    /// Applies the changes, unless the options or the findings forbid that.
    async fn conclude(
        &self,
        plans: &[PlannedChange],
        report: &mut DeployReport,
    ) -> anyhow::Result<()> {
        let Deploy {
            accept,
            dry_run,
            check,
            ..
        } = *self.arguments;
        let findings: usize = report.buckets.iter().map(|it| it.findings.len()).sum();
        let pending = plans.iter().zip(&mut report.buckets);
        let pending = Vec::from_iter(pending.filter(|(planned, _)| !planned.changes_nothing()));
        let buckets = count(pending.len() as u64, "bucket");
        if check && !pending.is_empty() {
            return Err(FailureKind::Differs.error(format!("a deploy would change {buckets}")));
        } else if findings > 0 && !accept {
            return Err(FailureKind::Findings.error(format!(
                "nothing was changed, because of {}; if you intend this, pass --accept",
                count(findings as u64, "finding")
            )));
        } else if pending.is_empty() {
            return Ok(());
        } else if dry_run {
            self.format.note("dry run: nothing was changed");
            return Ok(());
        }
        let mut pushed = Vec::new();
        for (planned, _) in &pending {
            let prepared = async {
                planned
                    .push(&mut pushed, self.connection, self.format)
                    .await?;
                self.apply(planned, true).await
            };
            prepared
                .await
                .with_context(|| format!("no bucket was changed: {}", planned.bucket))?;
        }
        for (done, (planned, report)) in pending.into_iter().enumerate() {
            let applied = self.apply(planned, false).await;
            applied.with_context(|| {
                format!("stopped at {}, after {done} of {buckets}", planned.bucket)
            })?;
            report.is_applied = true;
        }
        self.format.note(format_args!("deployed {buckets}"));
        Ok(())
    }

    async fn apply(&self, planned: &PlannedChange, dry_run: bool) -> anyhow::Result<()> {
        let what = format!("deploying {}", planned.bucket);
        let applied = planned.apply(dry_run, self.connection);
        ProgressLine::new(self.format).during(&what, applied).await
    }
}
