//! `rejoin deploy`: makes the buckets of a cluster match a file.
//!
//! It keeps no record of its own. Each run compares the file with the cluster, so one that was killed is finished by the next.
//!
//! Invariant: nothing changes before every bucket is planned and every new rule is tested, and no bucket is ever removed.

mod file;
mod plan;
mod print;
mod report;
mod risks;
mod rules;
mod step;
mod trial;

use crate::arguments::Server;
use crate::arguments::deploy::{Deploy, KEYS_DEFAULT};
use crate::bucket::warn_too_few_nodes;
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable::count;
use anyhow::Context as _;
use file::{BucketEntry, BucketFile};
use plan::{BucketPlan, ClusterMeans};
use rejoin_wire::proto::v1 as proto;
use report::{BucketChanges, DeployAction, DeployReport};
use rules::RuleBook;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use step::DeployStep;
use tonic::Code;

/// A second request is needed where the node has decided a default otherwise, or another deploy came between.
const STEPS_MAX: usize = 4;

/// One run on one file.
struct Deployment<'a> {
    file: &'a BucketFile,
    arguments: &'a Deploy,
    book: RuleBook<'a>,
    means: ClusterMeans,
    connection: &'a Connection,
    format: Format,
}

pub async fn run(arguments: Deploy, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let Some(path) = &arguments.file else {
        let connection = Connection::open(server).await?;
        let book = RuleBook::open(Path::new(""), &connection).await?;
        outln!("{}", print::file_of(&book).trim_end());
        return Ok(());
    };
    let file = BucketFile::read(path)?;
    let connection = Connection::open(server).await?;
    let mut deployment = Deployment::open(&file, &arguments, &connection, format).await?;
    let mut report = deployment.plan().await?;
    if format == Format::Text {
        format.print(&report);
    }
    let outcome = deployment.conclude(&mut report).await;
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
        keys: KEYS_DEFAULT,
        without: Vec::new(),
        print: false,
    };
    let file = BucketFile::read(path)?;
    let mut deployment = Deployment::open(&file, &arguments, connection, Format::Text).await?;
    let mut report = deployment.plan().await?;
    errln!("{}", Format::Text.render(&report));
    deployment.conclude(&mut report).await
}

/// The files that a deploy reads, as far as they can be told.
pub fn inputs(path: &Path) -> Vec<PathBuf> {
    let named = BucketFile::read(path).map(|file| file.paths());
    [vec![path.to_owned()], named.unwrap_or_default()].concat()
}

impl<'a> Deployment<'a> {
    async fn open(
        file: &'a BucketFile,
        arguments: &'a Deploy,
        connection: &'a Connection,
        format: Format,
    ) -> anyhow::Result<Self> {
        let mut cluster = connection.cluster();
        let ring = cluster
            .ring(connection.request(proto::RingRequest {}))
            .await?;
        let status = cluster
            .status(connection.request(proto::StatusRequest {}))
            .await?;
        let members = &ring.get_ref().members;
        Ok(Self {
            file,
            arguments,
            book: RuleBook::open(&file.folder, connection).await?,
            means: ClusterMeans {
                nodes: members.len(),
                zones: BTreeSet::from_iter(members.iter().map(|member| &member.zone)).len(),
                is_durable: status.get_ref().durable_available,
            },
            connection,
            format,
        })
    }

    async fn plan(&mut self) -> anyhow::Result<DeployReport> {
        let mut buckets = Vec::new();
        for entry in &self.file.entries {
            let name = &entry.create.bucket;
            let keys = self.arguments.keys;
            let connection = self.connection;
            let mut progress = ProgressLine::new(self.format);
            let testing = async {
                let plan = self.plan_of(entry).await?;
                // A single development node lowers the quorums by itself.
                if !plan.is_done() && self.means.nodes > 1 {
                    warn_too_few_nodes(name, &plan.wanted, self.means.nodes as u32);
                }
                let mut findings = trial::run(&plan, &self.book, keys, connection).await?;
                findings.extend(risks::of(&plan, self.means));
                anyhow::Ok(BucketChanges::new(&plan, findings, &self.book.names()))
            };
            let tested = progress.counting(&format!("testing {name}"), testing).await;
            buckets.push(tested.with_context(|| name.clone())?);
        }
        let is_listed =
            |name: &String| self.file.entries.iter().any(|it| it.create.bucket == *name);
        let names = self.book.buckets.iter().map(|bucket| bucket.bucket.clone());
        let unlisted = names.filter(|name| !is_listed(name)).collect();
        Ok(DeployReport { buckets, unlisted })
    }

    /// Against the bucket as it is now. Unlike a list, a description tells a missing bucket from one that the caller may not see.
    async fn plan_of(&mut self, entry: &BucketEntry) -> anyhow::Result<BucketPlan> {
        let bucket = entry.create.bucket.clone();
        let request = self
            .connection
            .request(proto::DescribeBucketRequest { bucket });
        let found = match self.connection.buckets().describe(request).await {
            Err(status) if status.code() == Code::NotFound => None,
            reply => reply?.into_inner().bucket,
        };
        BucketPlan::new(entry, found, &mut self.book, self.means).await
    }

    /// Applies the changes, unless the options or the findings forbid that.
    async fn conclude(&mut self, report: &mut DeployReport) -> anyhow::Result<()> {
        let Deploy {
            accept,
            dry_run,
            check,
            ..
        } = *self.arguments;
        let findings: usize = report.buckets.iter().map(|it| it.findings.len()).sum();
        let pending = self.file.entries.iter().zip(&mut report.buckets);
        let pending = Vec::from_iter(pending.filter(|(_, it)| it.action != DeployAction::Keep));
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
        let mut steps = Vec::new();
        for (entry, report) in pending {
            let prepared = self.prepare(entry).await;
            let step = prepared
                .with_context(|| format!("no bucket was changed: {}", entry.create.bucket))?;
            steps.push((step.needs_administrator(), entry, report));
        }
        // A caller who is no administrator then fails before anything has changed.
        steps.sort_by_key(|(needs_administrator, ..)| !needs_administrator);
        for (done, (_, entry, report)) in steps.into_iter().enumerate() {
            let name = &entry.create.bucket;
            let progress = ProgressLine::new(self.format);
            let applied = progress
                .during(&format!("deploying {name}"), self.apply(entry))
                .await;
            applied.with_context(|| format!("stopped at {name}, after {done} of {buckets}"))?;
            report.is_applied = true;
        }
        self.format.note(format_args!("deployed {buckets}"));
        Ok(())
    }

    /// Pushes the bucket's new rules, and has the members try them.
    async fn prepare(&mut self, entry: &BucketEntry) -> anyhow::Result<DeployStep> {
        for role in [plan::RESOLVER, plan::VALIDATOR] {
            if let Some(rule) = &self.plan_of(entry).await?.rules[role] {
                self.book.push(rule, self.format).await?;
            }
        }
        let plan = self.plan_of(entry).await?;
        let without = &self.arguments.without;
        let step = DeployStep::of(&plan, without);
        step.rehearse(&plan, without, self.connection).await?;
        Ok(step)
    }

    async fn apply(&mut self, entry: &BucketEntry) -> anyhow::Result<()> {
        let mut plan = self.plan_of(entry).await?;
        let accepted = risks::of(&plan, self.means);
        for _ in 0..STEPS_MAX {
            if plan.is_done() {
                return Ok(());
            }
            let step = DeployStep::of(&plan, &self.arguments.without);
            match step.take(self.connection).await {
                Err(status) if matches!(status.code(), Code::AlreadyExists | Code::Aborted) => {}
                taken => taken?,
            }
            self.book.refresh().await?;
            plan = self.plan_of(entry).await?;
            if risks::of(&plan, self.means)
                .iter()
                .any(|risk| !accepted.contains(risk))
            {
                break;
            }
        }
        anyhow::ensure!(
            plan.is_done(),
            "it still differs in {}, perhaps because someone else is changing it; run the deploy again",
            plan.changed.join(", ")
        );
        Ok(())
    }
}
