//! `rejoin plugin upgrade`: activates the newer versions of shipped plugins that a node reports, and offers to pack scripts again.
//!
//! Invariant: a bucket that cannot be upgraded stops no other, and makes the command fail.

use super::list::fetch_all;
use super::plans::{LocalRule, PlannedChange, finding_line};
use super::source::StoredScript;
use crate::arguments::plugin::UpgradeArgs;
use crate::connection::Connection;
use crate::failure::{CommandEffect, FailureKind, FailureView};
use crate::output::{Format, each, lines, warn_all};
use anyhow::Context as _;
use rejoin_sandbox::script::is_current;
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
    for bucket in &buckets {
        let mut upgrade = BucketUpgrade {
            bucket,
            arguments,
            connection,
            format,
            epoch_before: None,
            has_found_any: false,
        };
        if let Err(error) = upgrade.run().await {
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

/// One plugin of a bucket, and its next version.
struct NextVersion {
    name: String,
    from: String,
    /// For a script, that is known only after its push.
    to: String,
    /// A digest, or the label of the script.
    plugin: String,
    /// As resolver, and as validator.
    roles: [bool; 2],
    script: Option<LocalRule>,
}

impl BucketUpgrade<'_> {
    /// The resolver comes first, and a failure ends the work: upgrading only the validator would resume a paused resolver in its
    /// old version.
    async fn run(&mut self) -> anyhow::Result<()> {
        let bucket = self.bucket;
        let failed = |name: &str| format!("could not upgrade {name} in {}", bucket.bucket);
        for is_validator in [false, true] {
            let shipped = bucket
                .upgrades
                .iter()
                .find(|it| it.is_validator == is_validator);
            let next = if let Some(shipped) = shipped {
                Some(NextVersion {
                    name: shipped.name.clone(),
                    from: shipped.active_version.clone(),
                    to: shipped.shipped_version.clone(),
                    plugin: shipped.digest.clone(),
                    roles: [!is_validator, is_validator],
                    script: None,
                })
            } else if self.arguments.scripts {
                let script = self.outdated_script(is_validator).await;
                script.with_context(|| failed("the scripts"))?
            } else {
                if self.format == Format::Text
                    && let Ok(Some(script)) = self.outdated_script(is_validator).await
                {
                    self.has_found_any = true;
                    self.offer(&script).await;
                }
                None
            };
            if let Some(next) = next {
                self.has_found_any = true;
                let context = failed(&next.name);
                self.upgrade(next).await.context(context)?;
            }
        }
        Ok(())
    }

    /// The plugin in this role, if it is a script with another engine. One that has both roles is found as the resolver only.
    async fn outdated_script(&self, is_validator: bool) -> anyhow::Result<Option<NextVersion>> {
        let properties = self.bucket.properties.clone().unwrap_or_default();
        let bound = [properties.resolver, properties.validator].map(|it| it.map(|it| it.plugin));
        let digest = bound[usize::from(is_validator)].as_ref();
        let Some(digest) = digest.filter(|_| !is_validator || bound[0] != bound[1]) else {
            return Ok(None);
        };
        let stored = StoredScript::download(&self.bucket.bucket, digest, self.connection).await?;
        let Some(stored) = stored.filter(|stored| !is_current(&stored.bytes)) else {
            return Ok(None);
        };
        let mut plugins = fetch_all(self.connection)
            .await?
            .into_iter()
            .filter_map(|it| it.plugin);
        let plugin = plugins.find(|plugin| plugin.digest == *digest);
        let plugin =
            plugin.with_context(|| format!("the plugin {digest} has just been removed"))?;
        let label = format!("{}.js", plugin.name);
        Ok(Some(NextVersion {
            name: plugin.name,
            from: plugin.version,
            to: "the current engine".to_owned(),
            plugin: label.clone(),
            roles: bound.each_ref().map(|it| it.as_ref() == Some(digest)),
            script: Some(LocalRule {
                path: label.clone().into(),
                label,
                bytes: stored.source.into(),
                repack: true,
            }),
        }))
    }

    /// Leaves standard output and the exit status alone, because programs take them for what was upgraded.
    async fn offer(&self, script: &NextVersion) {
        let NextVersion { name, from, .. } = script;
        let bucket = &self.bucket.bucket;
        match self.plan(script).await {
            Ok(planned) => errln!(
                "{bucket}: {name}@{from} has an older JavaScript engine. With the current one:\n    {}\nto pack it again as a new version, and activate that: rejoin plugin upgrade {bucket} --scripts",
                planned.lines().join("\n    ")
            ),
            Err(error) => errln!(
                "warning: {name} in {bucket} has an older engine, and cannot be upgraded: {}",
                FailureView::new(&error, CommandEffect::Reads).text
            ),
        }
    }

    async fn plan(&self, next: &NextVersion) -> anyhow::Result<PlannedChange> {
        let current = self.bucket.properties.clone().unwrap_or_default();
        let binding = proto::Binding {
            plugin: next.plugin.clone(),
            ..Default::default()
        };
        let [resolver, validator] = next.roles.map(|is_bound| is_bound.then(|| binding.clone()));
        // Unless the update names it, a script that validates would get that role too.
        let paths = [
            ("edits", true),
            ("resolver.plugin", resolver.is_some()),
            ("validator.plugin", validator.is_some()),
            ("validator", current.validator.is_none()),
        ];
        let paths = paths
            .into_iter()
            .filter(|it| it.1)
            .map(|it| it.0.to_owned())
            .collect();
        let wanted = proto::WantedBucket {
            properties: Some(proto::Properties {
                resolver,
                validator,
                edits: Some(current.edits()),
                ..Default::default()
            }),
            update_mask: Some(prost_types::FieldMask { paths }),
            rules: String::new(),
            // The bucket keeps its rule, whose grade does not fall.
            allow_unlawful: true,
            without: self.arguments.without.clone(),
        };
        let files = Vec::from_iter(next.script.clone());
        let keys = self.arguments.keys;
        let planned = PlannedChange::request(
            &self.bucket.bucket,
            wanted,
            files,
            keys,
            self.connection,
            self.format,
        )
        .await?;
        if let Some(finding) = planned
            .plan
            .findings
            .iter()
            .find(|it| it.kind == "unlawful")
        {
            return Err(FailureKind::Refused.error(format!(
                "its grade would fall; get the script with `rejoin plugin inspect {}@{} --source`, correct it and push it: {}",
                next.name, next.from, finding.message
            )));
        }
        Ok(planned)
    }

    async fn upgrade(&mut self, mut next: NextVersion) -> anyhow::Result<()> {
        let UpgradeArgs {
            include_paused,
            accept,
            dry_run,
            ..
        } = *self.arguments;
        if self
            .bucket
            .activation
            .as_ref()
            .is_some_and(|it| it.is_paused)
            && !include_paused
        {
            let why = "its resolver is paused, and an upgrade resumes it; if you want that, pass --include-paused";
            return Err(FailureKind::Refused.error(why));
        }
        let planned = self.plan(&next).await?;
        let plan = &planned.plan;
        let stopping = Vec::from_iter(
            plan.findings
                .iter()
                .filter(|it| it.stops_commands)
                .map(finding_line),
        );
        if !accept && !stopping.is_empty() {
            return Err(FailureKind::Findings.error(format!(
                "if you intend what follows, pass --accept: {}",
                stopping.join("; ")
            )));
        }
        warn_all(&plan.warnings);
        if !dry_run {
            let mut pushed = Vec::new();
            planned
                .push(&mut pushed, self.connection, self.format)
                .await?;
            if let Some(plugin) = pushed.pop() {
                errln!(
                    "the name {} now means {}, which has the source of {}",
                    next.name,
                    plugin.version,
                    next.from
                );
                next.to = plugin.version;
            }
            planned.apply(false, self.connection).await?;
            self.epoch_before.get_or_insert(epoch_of(&plan.before));
        }
        self.format
            .print(&UpgradedView::new(&next, &planned, dry_run));
        if !dry_run && plan.findings.iter().any(|it| it.kind == "retained") {
            self.format.note(format_args!(
                "to repeat the stored merges with it: rejoin plugin unmerge {} --from {}@{}",
                planned.bucket, next.name, next.from
            ));
        }
        Ok(())
    }
}

fn epoch_of(bucket: &Option<proto::Bucket>) -> u64 {
    let activation = bucket.as_ref().and_then(|it| it.activation.as_ref());
    activation.map_or(0, |it| it.epoch)
}

/// The plugin that a plan binds in one of these roles.
fn digest_in(plan: &proto::BucketPlan, [is_resolver, _]: [bool; 2]) -> String {
    let after = plan
        .after
        .clone()
        .and_then(|it| it.properties)
        .unwrap_or_default();
    let binding = if is_resolver {
        after.resolver
    } else {
        after.validator
    };
    binding.unwrap_or_default().plugin
}

views! {
    struct UpgradedView from (next: &NextVersion, planned: &PlannedChange, dry_run: bool) {
        bucket: String = planned.bucket.clone(),
        name: String,
        from: String,
        to: String,
        digest: String = digest_in(&planned.plan, next.roles),
        epoch: u64 = epoch_of(if dry_run { &planned.plan.before } else { &planned.plan.after }),
        previous_epoch: u64 = epoch_of(&planned.plan.before),
        dry_run: bool = dry_run,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String> = planned.plan.warnings.clone(),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        findings: Vec<String> = each(&planned.plan.findings, finding_line),
        #[serde(skip)]
        trial: Vec<String> = planned.lines(),
    }
}

impl Display for UpgradedView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            bucket,
            name,
            from,
            to,
            ..
        } = self;
        let verb = if self.dry_run {
            "would upgrade"
        } else {
            "upgraded"
        };
        writeln!(f, "{bucket}: {verb} {name} from {from} to {to}")?;
        lines(f, "    ", &self.trial)
    }
}
