//! What a deploy prints: the changes of each bucket, and what speaks against them.

use super::file::{BucketEntry, RESOLVER, ROLES, RULES, VALIDATOR, binding, binding_mut};
use crate::bucket::views::{SettingChange, changed_settings};
use crate::output::each;
use crate::plugin::plans::{PlannedChange, finding_line};
use crate::plugin_names::PluginNames;
use rejoin_core::bucket::{GuestLimits, Properties};
use rejoin_core::escape::one_line;
use rejoin_core::limits::feeds::FEED_BYTES_DEFAULT;
use rejoin_wire::bucket::encode;
use rejoin_wire::guests::encode_limits;
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};

#[derive(Serialize)]
pub struct DeployReport {
    pub buckets: Vec<BucketChanges>,
    /// The cluster has them, and the file does not.
    pub unlisted: Vec<String>,
}

#[derive(Serialize)]
pub struct BucketChanges {
    bucket: String,
    pub action: DeployAction,
    changes: Vec<SettingChange>,
    pub findings: Vec<String>,
    pub is_applied: bool,
    is_paused: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    keys_tried: Option<u64>,
    #[serde(skip)]
    trial: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeployAction {
    Create,
    Change,
    Keep,
}

impl BucketChanges {
    pub fn new(entry: &BucketEntry, planned: &PlannedChange, names: &PluginNames) -> Self {
        let plan = &planned.plan;
        let action = match &plan.before {
            None => DeployAction::Create,
            Some(_) if planned.changes_nothing() => DeployAction::Keep,
            Some(_) => DeployAction::Change,
        };
        let [current, wanted] = &[&plan.before, &plan.after].map(|bucket| {
            let properties = bucket.as_ref().and_then(|it| it.properties.clone());
            properties.unwrap_or_else(|| encode(&Properties::default()))
        });
        let given = &entry.create.properties;
        let mut changes = rule_changes(entry, [current, wanted], names);
        let has_chosen_fuel =
            |role: usize| [given.resolver_fuel, given.validator_fuel][role].is_some();
        let mut before = rebound(current, wanted, has_chosen_fuel);
        if given.merge_on_put.is_none() && current.policy != wanted.policy {
            before.merge_on_put = wanted.merge_on_put;
        }
        changes.extend(changed_settings(&before, wanted));
        changes.retain(|change| action != DeployAction::Create || change.new.is_some());
        // Where that is set, `n` only repeats it.
        if current.replicas_per_zone() + wanted.replicas_per_zone() > 0 && given.n.is_none() {
            changes.retain(|change| change.property != "n");
        }
        let activation = plan.before.as_ref().and_then(|it| it.activation.as_ref());
        Self {
            bucket: planned.bucket.clone(),
            action,
            changes,
            findings: each(&plan.findings, finding_line),
            is_applied: false,
            is_paused: activation.is_some_and(|it| it.is_paused),
            keys_tried: plan.keys_tried,
            trial: planned.lines(),
        }
    }

    fn summary(&self) -> String {
        let text =
            |value: &Option<String>| one_line(value.as_deref().unwrap_or("none")).into_owned();
        let changes = self.changes.iter().map(|change| {
            let SettingChange { property, old, new } = change;
            match self.action {
                DeployAction::Create if new.as_deref() == Some("true") => property.clone(),
                DeployAction::Create => format!("{property} {}", text(new)),
                _ if property == RULES => format!("{} -> {}", text(old), text(new)),
                _ => format!("{property} {} -> {}", text(old), text(new)),
            }
        });
        Vec::from_iter(changes).join(", ")
    }
}

fn rule_changes(
    entry: &BucketEntry,
    [current, wanted]: [&proto::Properties; 2],
    names: &PluginNames,
) -> Vec<SettingChange> {
    let change = |role: usize| {
        let [old, new] = [current, wanted].map(|it| binding(it, role).map(|it| &it.plugin));
        let is_type = role == RESOLVER && !wanted.r#type.is_empty();
        (old != new).then(|| SettingChange {
            property: if is_type { "type" } else { ROLES[role] }.to_owned(),
            old: old.map(|digest| names.label(digest).to_string()),
            new: new.and(entry.label(role)).cloned(),
        })
    };
    match [RESOLVER, VALIDATOR].map(change) {
        [Some(one), Some(other)]
            if one.property != "type" && (&one.old, &one.new) == (&other.old, &other.new) =>
        {
            let property = RULES.to_owned();
            vec![SettingChange { property, ..one }]
        }
        changes => changes.into_iter().flatten().collect(),
    }
}

/// The properties `before` with the plugins of `after`, and with the defaults that they and a feed bring. What still differs was chosen.
pub fn rebound(
    before: &proto::Properties,
    after: &proto::Properties,
    has_chosen_fuel: impl Fn(usize) -> bool,
) -> proto::Properties {
    let mut rebound = before.clone();
    for role in [RESOLVER, VALIDATOR] {
        let old = binding(before, role).cloned().unwrap_or_default();
        *binding_mut(&mut rebound, role) = binding(after, role).map(|new| proto::Binding {
            plugin: new.plugin.clone(),
            fuel: if old.plugin == new.plugin || has_chosen_fuel(role) {
                old.fuel
            } else {
                new.fuel
            },
            params: old.params.clone(),
        });
    }
    let usual = encode_limits(&GuestLimits::default());
    rebound.resolver_limits = after
        .resolver_limits
        .map(|_| before.resolver_limits.unwrap_or(usual));
    rebound.validator_limits = after
        .validator_limits
        .map(|_| before.validator_limits.unwrap_or(usual));
    rebound.changes_bytes = after
        .changes_bytes
        .map(|_| before.changes_bytes.unwrap_or(FEED_BYTES_DEFAULT));
    rebound.r#type.clone_from(&after.r#type);
    rebound.exact = after.exact.map(|_| before.exact());
    if after.resolver.is_some()
        || after.policy() == proto::Policy::Siblings && before.resolver.is_some()
    {
        rebound.policy = after.policy;
    }
    rebound
}

impl Display for DeployReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut rows = Vec::new();
        for it in &self.buckets {
            let (sign, summary) = match it.action {
                DeployAction::Create => ('+', it.summary()),
                DeployAction::Change => ('~', it.summary()),
                DeployAction::Keep if it.is_paused => ('=', "its resolver stays paused".to_owned()),
                DeployAction::Keep => continue,
            };
            rows.push((sign, &it.bucket, summary, &it.trial[..]));
        }
        for bucket in &self.unlisted {
            rows.push(('?', bucket, "is not in the file, and stays".to_owned(), &[]));
        }
        let width = rows.iter().map(|row| row.1.len()).max().unwrap_or(0);
        for (sign, bucket, summary, trial) in rows {
            writeln!(
                f,
                "{}",
                format!("{sign} {bucket:width$}  {summary}").trim_end()
            )?;
            for line in trial {
                writeln!(f, "    {line}")?;
            }
        }
        if self
            .buckets
            .iter()
            .all(|it| it.action == DeployAction::Keep)
        {
            writeln!(f, "nothing to change")?;
        }
        Ok(())
    }
}
