//! Works out what a bucket of the file is to become, and which of its properties that changes.
//!
//! Invariant: a property that the file leaves out is wanted at the value that a new bucket would get.

use super::file::BucketEntry;
use super::rules::{NamedRule, RuleBook};
use crate::bucket::settings_of;
use crate::failure::FailureKind;
use rejoin_core::names::Digest;
use rejoin_server::plugins::shipped::{ShippedBuild, ShippedPlugin};
use rejoin_wire::bucket::{decode, encode};
use rejoin_wire::bucket_update::{FIELDS, differs};
use rejoin_wire::proto::v1 as proto;

/// Everything that is kept by role has this order.
pub const ROLES: [&str; 2] = ["resolver", "validator"];
pub const RESOLVER: usize = 0;
pub const VALIDATOR: usize = 1;
const FIXED: [&str; 5] = [
    "type",
    "exact",
    "edits",
    "collection_separator",
    "request_ids",
];

/// What a cluster cannot offer. A development node then gives new buckets lower defaults.
#[derive(Clone, Copy)]
pub struct ClusterMeans {
    pub nodes: usize,
    pub zones: usize,
    pub is_durable: bool,
}

pub struct BucketPlan {
    pub name: String,
    /// None: it is to be created.
    pub found: Option<proto::Bucket>,
    /// The properties that it has; for a new bucket, the defaults.
    pub current: proto::Properties,
    /// As the file has them, with digests for its rules.
    pub asked: proto::Properties,
    /// The same with every default filled in.
    pub wanted: proto::Properties,
    pub rules: [Option<NamedRule>; 2],
    /// The fields that differ between `current` and `wanted`.
    pub changed: Vec<&'static str>,
    /// The file overrides the law check.
    pub allows_unlawful: bool,
    pub allows_layout_change: bool,
}

impl BucketPlan {
    pub async fn new(
        entry: &BucketEntry,
        found: Option<proto::Bucket>,
        book: &mut RuleBook<'_>,
        means: ClusterMeans,
    ) -> anyhow::Result<Self> {
        let current = found.as_ref().and_then(|found| found.properties.clone());
        let current = match current {
            Some(current) => current,
            None => encode(&decode(proto::Properties::default())?),
        };
        let (rules, is_shared) = find_rules(entry, &current, book).await?;
        let mut asked = ask(entry, &rules, is_shared, &current)?;
        if found.is_some() {
            keep_lowered_defaults(&mut asked, &current, means);
            // It is fixed, so a bucket keeps the default that it was created with.
            if asked.request_ids.is_empty() {
                asked.request_ids.clone_from(&current.request_ids);
            }
        }
        let decoded = decode(asked.clone()).map_err(|error| FailureKind::Refused.error(error))?;
        let mut plan = Self {
            name: entry.create.bucket.clone(),
            wanted: encode(&decoded),
            found,
            current,
            asked,
            rules,
            changed: Vec::new(),
            allows_unlawful: entry.create.properties.allow_unlawful,
            allows_layout_change: entry.create.properties.allow_layout_change,
        };
        plan.fill_fuel();
        plan.wanted.merge_on_put = Some(plan.merges_on_put());
        plan.changed = FIELDS.to_vec();
        plan.changed
            .retain(|field| differs(&plan.current, &plan.wanted, field));
        if plan.found.is_some() {
            plan.check_change(means)?;
        }
        let is_kept = plan
            .found
            .as_ref()
            .is_some_and(|found| found.needs_edits_choice)
            && !plan.rebinds(RESOLVER);
        let build = plan.rules[RESOLVER]
            .as_ref()
            .and_then(|rule| ShippedBuild::by_digest(Digest::parse(&rule.digest)?));
        if is_kept || build.is_some_and(ShippedBuild::merges_parts) {
            plan.check_edits_line()?;
        }
        Ok(plan)
    }

    pub fn is_done(&self) -> bool {
        self.found.is_some() && self.changed.is_empty()
    }

    /// Whether the role gets another plugin, params or fuel, or loses its plugin.
    pub fn rebinds(&self, role: usize) -> bool {
        binding(&self.current, role) != binding(&self.wanted, role)
    }

    /// The rules that get a new binding or begin to be enforced, each with its role.
    pub fn new_rules(&self) -> impl Iterator<Item = (usize, &NamedRule)> {
        let roles = [RESOLVER, VALIDATOR].into_iter();
        let has_new_mode = self.changed.contains(&"validator_mode");
        let roles =
            roles.filter(move |role| self.rebinds(*role) || (*role == VALIDATOR && has_new_mode));
        roles.filter_map(|role| Some((role, self.rules[role].as_ref()?)))
    }

    /// For a resolver that merges the parts of a value.
    pub fn check_edits_line(&self) -> anyhow::Result<()> {
        if self.asked.edits.is_some() || !self.asked.r#type.is_empty() {
            return Ok(());
        }
        let remedy = if self.found.is_some() {
            "Add `edits = false` to keep the bucket as it is. To keep removals, move the data to a new bucket with `edits = true`"
        } else {
            "We recommend `edits = true`, which keeps removals. If clients never remove anything, add `edits = false`"
        };
        Err(FailureKind::Refused.error(format!(
            "say whether the bucket merges edits: without them, its rule brings back what one of two concurrent writers has removed. {remedy}"
        )))
    }

    fn fill_fuel(&mut self) {
        for (role, rule) in self.rules.iter().enumerate() {
            let is_given = binding(&self.asked, role).is_some_and(|it| it.fuel > 0);
            let wanted = binding_mut(&mut self.wanted, role).as_mut();
            if let Some((wanted, rule)) = wanted.zip(rule.as_ref()).filter(|_| !is_given) {
                let bound = binding(&self.current, role).map(|it| it.fuel);
                let fuel = Some(rule.fuel).filter(|fuel| *fuel > 0).or(bound);
                wanted.fuel = fuel.unwrap_or(wanted.fuel);
            }
        }
    }

    /// Unless the file says so, the law check decides it.
    fn merges_on_put(&self) -> bool {
        if self.asked.edits() {
            return false;
        }
        let Some(resolver) = &self.rules[RESOLVER] else {
            return self.wanted.merge_on_put();
        };
        let is_lawful = resolver.unlawful.is_none() || !self.asked.r#type.is_empty();
        match (self.asked.merge_on_put, &self.found) {
            (None, Some(found)) if !self.rebinds(RESOLVER) => {
                self.current.merge_on_put() || (is_lawful && !found.is_merge_on_put_withheld)
            }
            (Some(true), Some(found)) if !self.rebinds(RESOLVER) => found.incident.is_none(),
            (given, _) => given.unwrap_or(is_lawful),
        }
    }

    fn check_change(&self, means: ClusterMeans) -> anyhow::Result<()> {
        let refused = |why: String| Err(FailureKind::Refused.error(why));
        if let Some(field) = FIXED.iter().find(|field| self.changed.contains(field)) {
            return refused(format!(
                "`{}` is fixed when a bucket is created; `rejoin deploy --print` shows the bucket as it is. For another setting, add a new bucket, and copy the keys with `rejoin export` and `rejoin import`",
                field.replace('_', "-")
            ));
        }
        let n = self.wanted.n() as usize;
        let nodes = means.nodes;
        if self.changed.contains(&"n") && n > nodes {
            return refused(format!(
                "`n` would be {n}, but the cluster has {nodes} nodes"
            ));
        }
        Ok(())
    }
}

pub fn binding(properties: &proto::Properties, role: usize) -> Option<&proto::Binding> {
    [&properties.resolver, &properties.validator][role].as_ref()
}

pub fn binding_mut(properties: &mut proto::Properties, role: usize) -> &mut Option<proto::Binding> {
    match role {
        RESOLVER => &mut properties.resolver,
        _ => &mut properties.validator,
    }
}

/// The rule of each role, and whether one line has named both.
async fn find_rules(
    entry: &BucketEntry,
    current: &proto::Properties,
    book: &mut RuleBook<'_>,
) -> anyhow::Result<([Option<NamedRule>; 2], bool)> {
    let given = &entry.create.properties;
    let bound = [RESOLVER, VALIDATOR].map(|role| Some(binding(current, role)?.plugin.as_str()));
    let data_type = entry.create.data_type.as_ref();
    let labels = [
        data_type.or(given.resolver.as_ref()),
        given.validator.as_ref(),
    ];
    let mut rules = [None, None];
    for (role, label) in labels.into_iter().enumerate() {
        let Some(label) = label else { continue };
        let is_type = role == RESOLVER && data_type.is_some();
        let rule = book.find(label, bound[role].as_slice(), is_type).await?;
        if !rule.roles[role] {
            let why = format!("{label} cannot be a {}", ROLES[role]);
            return Err(FailureKind::Refused.error(why));
        }
        rules[role] = Some(rule);
    }
    if let Some(label) = &entry.rules {
        let bound = Vec::from_iter(bound.into_iter().flatten());
        let rule = book.find(label, &bound, false).await?;
        let resolves = rule.roles[RESOLVER] && rules[RESOLVER].is_none() && !given.last_write_wins;
        let validates = rule.roles[VALIDATOR] && rules[VALIDATOR].is_none();
        if !resolves && !validates {
            let why =
                format!("other lines leave no role to {label}; remove `rules`, or those lines");
            return Err(FailureKind::Refused.error(why));
        }
        for (slot, takes) in rules.iter_mut().zip([resolves, validates]) {
            if takes {
                *slot = Some(rule.clone());
            }
        }
        return Ok((rules, resolves && validates));
    }
    match rules {
        // As a node does.
        [Some(rule), None] if rule.roles[VALIDATOR] => Ok(([Some(rule.clone()), Some(rule)], true)),
        rules => Ok((rules, false)),
    }
}

fn ask(
    entry: &BucketEntry,
    rules: &[Option<NamedRule>; 2],
    is_shared: bool,
    current: &proto::Properties,
) -> anyhow::Result<proto::Properties> {
    let given = &entry.create.properties;
    let mut asked = entry.create.with_fixed(settings_of(given));
    if asked.edits() && asked.merge_on_put() {
        let why = "a bucket that merges edits has no `merge-on-put`; remove that line";
        return Err(FailureKind::Refused.error(why));
    }
    if entry.create.data_type.is_some() && asked.merge_on_put == Some(false) {
        let why = "a bucket with a type always merges on put; remove `merge-on-put`";
        return Err(FailureKind::Refused.error(why));
    }
    let params = &entry.params;
    let fuel = [given.resolver_fuel, given.validator_fuel];
    let has_limits = [
        asked.resolver_limits.is_some(),
        asked.validator_limits.is_some() || given.validator_warns,
    ];
    for (role, rule) in rules.iter().enumerate() {
        let Some(rule) = rule else {
            if params[role].is_some() || fuel[role].is_some() || has_limits[role] {
                return Err(FailureKind::Refused.error(format!(
                    "it has properties of a {0}, but no {0}",
                    ROLES[role]
                )));
            }
            continue;
        };
        let inherited = if is_shared { RESOLVER } else { role };
        let params = params[role].as_ref().or(params[inherited].as_ref());
        let bound = binding(current, role).map(|bound| &bound.params);
        let params = params.map(|params| params.bytes(bound)).transpose()?;
        *binding_mut(&mut asked, role) = Some(proto::Binding {
            plugin: rule.digest.clone(),
            params: params.unwrap_or_default(),
            fuel: fuel[role].or(fuel[inherited]).unwrap_or(0),
        });
    }
    if let (Some(_), Some(rule)) = (&entry.create.data_type, &rules[RESOLVER]) {
        let built_in = ShippedPlugin::by_type(&rule.name).and_then(|plugin| plugin.type_name);
        asked.r#type = built_in.unwrap_or(&rule.name).to_owned();
    }
    Ok(asked)
}

/// With the usual defaults, every request to the bucket would fail.
fn keep_lowered_defaults(
    asked: &mut proto::Properties,
    current: &proto::Properties,
    means: ClusterMeans,
) {
    if means.nodes == 1 {
        asked.r = asked.r.or(current.r.filter(|r| *r == 1));
        asked.w = asked.w.or(current.w.filter(|w| *w == 1));
    }
    if !means.is_durable && asked.ack() == proto::Ack::Unspecified {
        asked.ack = current.ack;
    }
}
