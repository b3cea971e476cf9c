//! What `rejoin bucket` prints of buckets and their properties.

use crate::output::{UsageView, each, to_json};
use crate::plugin_names::{PluginLabel, PluginNames, short};
use crate::readable::size;
use crate::table::{Table, fields};
use rejoin_core::escape::one_line;
use rejoin_sandbox::library::digest_of;
use rejoin_system::units::{format_bytes, format_duration};
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

views! {
    pub(super) struct BucketView from (bucket: &proto::Bucket, names: &PluginNames) {
        bucket: String,
        #[serde(flatten)]
        properties: PropertiesView = PropertiesView::of(Some(bucket), names),
        validator_level: Option<String> = non_empty(&bucket.validator_level),
        ordered_rule: Option<String> = non_empty(&bucket.ordered_rule),
        transition: Option<TransitionView> = bucket.transition.as_ref().map(TransitionView::new),
        incident: Option<IncidentView> = bucket.incident.as_ref().map(IncidentView::new),
        usage: Option<UsageView> = bucket.usage.as_ref().map(UsageView::new),
        upgrades: Vec<UpgradeView> = each(&bucket.upgrades, UpgradeView::new),
    }

    struct UpgradeView from (upgrade: &proto::PluginUpgrade) {
        name: String,
        is_validator: bool,
        active_version: String,
        shipped_version: String,
        digest: String,
        warning: Option<String> = non_empty(&upgrade.warning),
    } => "{name} {shipped_version} is shipped, and this bucket uses {active_version}"

    pub(super) struct ChangesView from (reply: &proto::UpdateBucketResponse, bucket: String, names: &PluginNames) {
        bucket: String = bucket,
        changed: BTreeMap<String, Change> = changes(reply),
        #[serde(skip)]
        before: PropertiesView = PropertiesView::of(reply.before.as_ref(), names),
        #[serde(skip)]
        after: PropertiesView = PropertiesView::of(reply.after.as_ref(), names),
    }

    pub(super) struct RemovalView from (reply: &proto::RemoveBucketResponse, bucket: String) {
        bucket: String = bucket,
        removed: bool = true,
        nodes_reached: u32,
        nodes_total: u32,
    } => "removed {bucket}; its data is deleted in the background"

    struct PropertiesView from (properties: &proto::Properties, names: &PluginNames) {
        #[serde(rename = "type")]
        data_type: Option<String> = non_empty(&properties.r#type),
        edits: bool = properties.edits(),
        exact: bool = properties.exact(),
        collection_separator: Option<String> = non_empty(&properties.collection_separator),
        request_ids: Option<String> = non_empty(&properties.request_ids),
        n: u32 = properties.n(),
        r: u32 = properties.r(),
        w: u32 = properties.w(),
        pr: u32 = properties.pr(),
        pw: u32 = properties.pw(),
        ack: &'static str = ack_name(properties.ack()),
        dw: Option<u32>,
        replicas_per_zone: u32 = properties.replicas_per_zone(),
        quorum: &'static str = if properties.quorum() == proto::Quorum::Local { "local" } else { "global" },
        write_zones: u32 = properties.write_zones(),
        policy: &'static str = policy_name(properties.policy()),
        resolver: Option<BindingView> = properties.resolver.as_ref().map(|binding| BindingView::new(binding, names)),
        validator: Option<BindingView> = properties.validator.as_ref().map(|binding| BindingView::new(binding, names)),
        merge_on_put: bool = properties.merge_on_put(),
        value_bytes_max: u64 = properties.value_bytes_max(),
        value_bytes_warn: u64 = properties.value_bytes_warn(),
        ttl_ms: u64 = properties.ttl_ms(),
        keep_expiry: bool = properties.keep_expiry(),
        write_tokens: bool = properties.write_tokens.unwrap_or(true),
        #[serde(skip)]
        chosen_tokens: Option<bool> = properties.write_tokens,
        keep_request_ids_ms: Option<u64>,
        retain_merges: u32 = properties.retain_merges(),
        retain_ms: u64 = properties.retain_ms(),
        retain_bytes: u64 = properties.retain_bytes(),
        ancestors: u32 = properties.ancestors(),
        changes_ms: u64 = properties.changes_ms(),
        changes_bytes: Option<u64>,
        resolver_limits: Option<LimitsView> = properties.resolver_limits.as_ref().map(LimitsView::new),
        validator_limits: Option<LimitsView> = properties.validator_limits.as_ref().map(LimitsView::new),
        validator_warns: bool = properties.validator_mode() == proto::ValidatorMode::Warn,
    }

    struct BindingView from (binding: &proto::Binding, names: &PluginNames) {
        plugin: PluginLabel = names.label(&binding.plugin),
        #[serde(skip)]
        params: Option<String> = params_summary(&binding.params),
        params_hex: String = hex::encode(&binding.params),
        fuel: u64,
    }

    struct LimitsView from (limits: &proto::GuestLimits) {
        memory_bytes: u64 = limits.memory_bytes(),
        wall_ms: u64 = limits.wall_ms(),
        output_bytes: u64 = limits.output_bytes(),
        log_lines: u64 = limits.log_lines(),
        fuel_per_second: u64 = limits.fuel_per_second(),
    }

    struct TransitionView from (transition: &proto::QuorumTransition) {
        replicas: u32,
        answers: u32,
        nodes_adopted: u32,
        nodes_complete: u32,
        nodes_total: u32,
    }

    struct IncidentView from (incident: &proto::ResolverIncident) {
        is_quarantine: bool,
        grade: u32,
        node: String,
        evidence: String,
        message: String,
    }
}

#[derive(Serialize)]
struct Change {
    old: Value,
    new: Value,
}

impl BucketView {
    /// One row for each bucket, with its main properties.
    pub(super) fn table(buckets: &[Self]) -> Table {
        let headings = [
            "BUCKET",
            "TYPE",
            "N/R/W",
            "ACK",
            "POLICY",
            "MERGE ON PUT",
            "VALIDATOR",
            "TTL",
            "KEYS",
            "SIZE",
            "NOTE",
        ];
        Table::new(headings, buckets.iter().map(Self::row))
    }

    fn row(&self) -> [String; 11] {
        let properties = &self.properties;
        let PropertiesView { r, w, .. } = properties;
        let n = properties.replicas();
        let (resolver, validator) = (properties.resolver.as_ref(), properties.validator.as_ref());
        let name = |binding: &BindingView| binding.plugin.to_string();
        let ttl = (properties.ttl_ms > 0).then(|| millis(properties.ttl_ms));
        let usage = self.usage.as_ref().filter(|usage| usage.keys > 0);
        let note = match (&self.incident, &self.transition) {
            (Some(_), _) => "incident; see `bucket describe`".to_owned(),
            (None, Some(open)) => format!(
                "changing quorums, {} of {} nodes done",
                open.nodes_complete, open.nodes_total
            ),
            (None, None)
                if self
                    .upgrades
                    .iter()
                    .any(|upgrade| upgrade.warning.is_some()) =>
            {
                "faulty plugin, upgrade available".to_owned()
            }
            (None, None) if !self.upgrades.is_empty() => "plugin upgrade available".to_owned(),
            (None, None) => String::new(),
        };
        [
            self.bucket.clone(),
            properties.type_label().unwrap_or_default(),
            format!("{n}/{r}/{w}"),
            properties.ack.to_owned(),
            resolver.map_or(properties.policy.to_owned(), name),
            if properties.edits {
                "edits"
            } else if properties.merge_on_put {
                "yes"
            } else {
                "no"
            }
            .to_owned(),
            validator.map(name).unwrap_or_default(),
            ttl.unwrap_or_default(),
            usage
                .map(|usage| usage.keys.to_string())
                .unwrap_or_default(),
            usage.map(|usage| size(usage.bytes)).unwrap_or_default(),
            note,
        ]
    }
}

impl Display for BucketView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "bucket {}", self.bucket)?;
        let settings = self.properties.settings().into_iter();
        let settings = settings.filter_map(|(option, value)| Some((option, value?)));
        fields(f, &settings.collect::<Vec<_>>())?;
        if let Some(level) = &self.validator_level {
            let limit = match level.as_str() {
                "bytes" | "views" => " (sees no caller, previous value or deletes)",
                _ => "",
            };
            writeln!(f, "validator level: {}{limit}", one_line(level))?;
        }
        if let Some(rule) = &self.ordered_rule {
            writeln!(f, "saves need a majority, because of `{}`", one_line(rule))?;
        }
        if let Some(usage) = &self.usage {
            writeln!(f, "usage: {usage}")?;
        }
        if let Some(incident) = &self.incident {
            writeln!(f, "warning: {}", one_line(&incident.message))?;
        }
        for upgrade in &self.upgrades {
            if let Some(warning) = &upgrade.warning {
                writeln!(f, "warning: {}", one_line(warning))?;
            }
            writeln!(
                f,
                "note: {upgrade}; to activate it: rejoin plugin upgrade {}",
                self.bucket
            )?;
        }
        if let Some(open) = &self.transition {
            writeln!(
                f,
                "n, r or w changed: {} of {} nodes have copied what they lack; until all have, reads wait for {} of {} replicas",
                open.nodes_complete, open.nodes_total, open.answers, open.replicas,
            )?;
        }
        Ok(())
    }
}

/// A new bucket. The text is one line.
#[derive(Serialize)]
#[serde(transparent)]
pub(super) struct CreationView(pub BucketView);

impl Display for CreationView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (bucket, properties) = (&self.0.bucket, &self.0.properties);
        let PropertiesView { r, w, ack, .. } = properties;
        let n = properties.replicas();
        write!(f, "created {bucket}: n={n} r={r} w={w}, {ack}, ")?;
        if let Some(data_type) = properties.type_label() {
            write!(f, "type {data_type}")?;
        } else {
            f.write_str(properties.policy)?;
            if let Some(resolver) = &properties.resolver {
                write!(f, " {}", resolver.plugin)?;
            }
            if properties.edits {
                write!(f, ", merges edits")?;
            } else if properties.merge_on_put {
                write!(f, ", merges on put")?;
            }
        }
        if let Some(separator) = &properties.collection_separator {
            write!(f, ", collection separator {}", one_line(separator))?;
        }
        if let Some(validator) = &properties.validator {
            write!(f, ", validator {}", validator.plugin)?;
        }
        Ok(())
    }
}

impl Display for ChangesView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.changed.is_empty() {
            return write!(
                f,
                "{} has these properties already; nothing has changed",
                self.bucket
            );
        }
        for SettingChange { property, old, new } in self.before.changes_to(&self.after) {
            let [old, new] = [old, new].map(|value| value.unwrap_or_else(|| "none".to_owned()));
            writeln!(f, "{property}: {old} -> {new}")?;
        }
        Ok(())
    }
}

/// A property under the name of its option, with its values in that option's syntax.
#[derive(Serialize)]
pub struct SettingChange {
    pub property: String,
    pub old: Option<String>,
    pub new: Option<String>,
}

pub fn changed_settings(
    before: &proto::Properties,
    after: &proto::Properties,
) -> Vec<SettingChange> {
    let names = PluginNames::default();
    PropertiesView::new(before, &names).changes_to(&PropertiesView::new(after, &names))
}

impl PropertiesView {
    fn changes_to(&self, after: &Self) -> Vec<SettingChange> {
        let settings = self.settings().into_iter().zip(after.settings());
        let changed = settings.filter(|(old, new)| old != new);
        changed
            .map(|((property, old), (_, new))| SettingChange { property, old, new })
            .collect()
    }

    fn of(bucket: Option<&proto::Bucket>, names: &PluginNames) -> Self {
        let properties = bucket.and_then(|bucket| bucket.properties.clone());
        Self::new(&properties.unwrap_or_default(), names)
    }

    fn type_label(&self) -> Option<String> {
        let exact = if self.exact { " (exact)" } else { "" };
        Some(format!("{}{exact}", self.data_type.as_ref()?))
    }

    fn replicas(&self) -> String {
        match self.replicas_per_zone {
            0 => self.n.to_string(),
            n => format!("{n} per zone"),
        }
    }

    /// Every property under the name of its option, and in its syntax; none for one that is not in use.
    fn settings(&self) -> Vec<(String, Option<String>)> {
        let text = |value: &dyn Display| Some(value.to_string());
        let unless_zero = |value: u64, write: fn(u64) -> String| (value > 0).then(|| write(value));
        let (resolver, validator) = (self.resolver.as_ref(), self.validator.as_ref());
        let plugin = |binding: &BindingView| format!("{:#}", binding.plugin);
        let params = |binding: &BindingView| binding.params.clone();
        let fuel = |binding: &BindingView| binding.fuel.to_string();
        let settings = [
            ("type", self.data_type.clone()),
            ("exact", self.data_type.as_ref().and(text(&self.exact))),
            ("edits", text(&true).filter(|_| self.edits)),
            ("collection-separator", self.collection_separator.clone()),
            (
                "request-ids",
                self.request_ids
                    .clone()
                    .filter(|ids| ids != rejoin_wire::bucket::CALLER_IDS),
            ),
            ("n", text(&self.n)),
            (
                "replicas-per-zone",
                unless_zero(self.replicas_per_zone.into(), |n| n.to_string()),
            ),
            (
                "quorum",
                text(&self.quorum).filter(|_| self.replicas_per_zone > 0),
            ),
            (
                "write-zones",
                unless_zero(self.write_zones.into(), |zones| zones.to_string()),
            ),
            ("r", text(&self.r)),
            ("w", text(&self.w)),
            ("pr", unless_zero(self.pr.into(), |pr| pr.to_string())),
            ("pw", unless_zero(self.pw.into(), |pw| pw.to_string())),
            ("dw", self.dw.map(|dw| dw.to_string())),
            ("ack", text(&self.ack)),
            ("policy", text(&self.policy)),
            (
                "merge-on-put",
                text(&self.merge_on_put).filter(|_| !self.edits),
            ),
            ("resolver", resolver.map(plugin)),
            ("resolver-params", resolver.and_then(params)),
            ("resolver-fuel", resolver.map(fuel)),
            ("validator", validator.map(plugin)),
            ("validator-params", validator.and_then(params)),
            ("validator-fuel", validator.map(fuel)),
            (
                "validator-warns",
                validator.and(text(&self.validator_warns)),
            ),
            ("value-bytes-max", Some(format_bytes(self.value_bytes_max))),
            (
                "value-bytes-warn",
                unless_zero(self.value_bytes_warn, format_bytes),
            ),
            ("ttl", unless_zero(self.ttl_ms, millis)),
            ("keep-expiry", text(&true).filter(|_| self.keep_expiry)),
            (
                "write-tokens",
                self.chosen_tokens.map(|is_on| is_on.to_string()),
            ),
            ("keep-request-ids", self.keep_request_ids_ms.map(millis)),
            ("retain", Some(millis(self.retain_ms))),
            ("retain-merges", text(&self.retain_merges)),
            ("retain-bytes", Some(format_bytes(self.retain_bytes))),
            ("ancestors", text(&self.ancestors)),
            ("changes", unless_zero(self.changes_ms, millis)),
            ("changes-bytes", self.changes_bytes.map(format_bytes)),
        ];
        let settings = settings.map(|(option, value)| (option.to_owned(), value));
        let settings = settings
            .into_iter()
            .chain(limits("resolver-limit", self.resolver_limits.as_ref()));
        settings
            .chain(limits("validator-limit", self.validator_limits.as_ref()))
            .collect()
    }
}

fn limits(option: &str, limits: Option<&LimitsView>) -> [(String, Option<String>); 5] {
    let values = [
        ("wall", limits.map(|limits| millis(limits.wall_ms))),
        (
            "memory_bytes",
            limits.map(|limits| format_bytes(limits.memory_bytes)),
        ),
        (
            "output_bytes",
            limits.map(|limits| format_bytes(limits.output_bytes)),
        ),
        (
            "log_lines",
            limits.map(|limits| limits.log_lines.to_string()),
        ),
        (
            "fuel_per_second",
            limits.map(|limits| limits.fuel_per_second.to_string()),
        ),
    ];
    values.map(|(name, value)| (format!("{option} {name}"), value))
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

fn millis(ms: u64) -> String {
    format_duration(Duration::from_millis(ms))
}

/// Enough to tell one file of params from another.
fn params_summary(params: &[u8]) -> Option<String> {
    let (size, digest) = (size(params.len() as u64), digest_of(params).to_string());
    (!params.is_empty()).then(|| format!("{size}, sha256 {}", short(&digest)))
}

/// The properties that an update has changed, by their names in JSON.
fn changes(reply: &proto::UpdateBucketResponse) -> BTreeMap<String, Change> {
    let names = PluginNames::default();
    let before = to_json(&PropertiesView::of(reply.before.as_ref(), &names));
    let after = to_json(&PropertiesView::of(reply.after.as_ref(), &names));
    let mut changes = BTreeMap::new();
    for (name, new) in after.as_object().into_iter().flatten() {
        let (old, new) = (before[name].clone(), new.clone());
        if old != new {
            changes.insert(name.clone(), Change { old, new });
        }
    }
    changes
}

fn policy_name(policy: proto::Policy) -> &'static str {
    match policy {
        proto::Policy::LastWriteWins => "last-write-wins",
        proto::Policy::Resolver => "resolver",
        proto::Policy::Siblings | proto::Policy::Unspecified => "siblings",
    }
}

fn ack_name(ack: proto::Ack) -> &'static str {
    match ack {
        proto::Ack::Buffered => "buffered",
        proto::Ack::Durable | proto::Ack::Unspecified => "durable",
    }
}
