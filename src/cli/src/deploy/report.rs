//! What a deploy prints: the changes of each bucket, and what speaks against them.

use super::file::RULES;
use super::plan::{BucketPlan, RESOLVER, ROLES, VALIDATOR, binding, binding_mut};
use crate::bucket::views::{SettingChange, changed_settings};
use crate::plugin_names::PluginNames;
use rejoin_core::bucket::GuestLimits;
use rejoin_core::escape::one_line;
use rejoin_core::limits::feeds::FEED_BYTES_DEFAULT;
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
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeployAction {
    Create,
    Change,
    Keep,
}

impl BucketChanges {
    pub fn new(plan: &BucketPlan, findings: Vec<String>, names: &PluginNames) -> Self {
        let action = match &plan.found {
            None => DeployAction::Create,
            Some(_) if plan.is_done() => DeployAction::Keep,
            Some(_) => DeployAction::Change,
        };
        let mut changes = rule_changes(plan, names);
        let has_chosen_fuel = |role| binding(&plan.asked, role).is_some_and(|it| it.fuel > 0);
        let mut before = rebound(&plan.current, &plan.wanted, has_chosen_fuel);
        if plan.asked.merge_on_put.is_none() && plan.current.policy != plan.wanted.policy {
            before.merge_on_put = plan.wanted.merge_on_put;
        }
        changes.extend(changed_settings(&before, &plan.wanted));
        changes.retain(|change| action != DeployAction::Create || change.new.is_some());
        // Where that is set, `n` only repeats it.
        if plan.current.replicas_per_zone() + plan.wanted.replicas_per_zone() > 0
            && plan.asked.n.is_none()
        {
            changes.retain(|change| change.property != "n");
        }
        let activation = plan.found.as_ref().and_then(|it| it.activation.as_ref());
        Self {
            bucket: plan.name.clone(),
            action,
            changes,
            findings,
            is_applied: false,
            is_paused: activation.is_some_and(|it| it.is_paused),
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

fn rule_changes(plan: &BucketPlan, names: &PluginNames) -> Vec<SettingChange> {
    let change = |role: usize| {
        let old = binding(&plan.current, role).map(|it| &it.plugin);
        let new = plan.rules[role].as_ref();
        let is_type = role == RESOLVER && !plan.wanted.r#type.is_empty();
        (old != new.map(|rule| &rule.digest)).then(|| SettingChange {
            property: if is_type { "type" } else { ROLES[role] }.to_owned(),
            old: old.map(|digest| names.label(digest).to_string()),
            new: new.map(|rule| rule.label.clone()),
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
            rows.push((sign, &it.bucket, summary, &it.findings[..]));
        }
        for bucket in &self.unlisted {
            rows.push(('?', bucket, "is not in the file, and stays".to_owned(), &[]));
        }
        let width = rows.iter().map(|row| row.1.len()).max().unwrap_or(0);
        for (sign, bucket, summary, findings) in rows {
            writeln!(
                f,
                "{}",
                format!("{sign} {bucket:width$}  {summary}").trim_end()
            )?;
            for finding in findings {
                writeln!(f, "    {finding}")?;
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
