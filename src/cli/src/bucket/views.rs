//! What `rejoin bucket` prints of buckets and their properties.

use crate::output::{short, to_json};
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

views! {
    pub(super) struct BucketView from (bucket: &proto::Bucket) {
        bucket: String,
        #[serde(flatten)]
        properties: PropertiesView = PropertiesView::of(Some(bucket)),
        transition: Option<TransitionView> = bucket.transition.as_ref().map(TransitionView::new),
        incident: Option<IncidentView> = bucket.incident.as_ref().map(IncidentView::new),
    }

    pub(super) struct ChangesView from (reply: &proto::UpdateBucketResponse, bucket: String) {
        bucket: String = bucket,
        changed: BTreeMap<String, Change> = changes(reply),
    }

    pub(super) struct RemovalView from (reply: &proto::RemoveBucketResponse, bucket: String) {
        bucket: String = bucket,
        removed: bool = true,
        nodes_reached: u32,
        nodes_total: u32,
    } => "removed {bucket}; what it held goes from the disks in the background"

    struct PropertiesView from (properties: &proto::Properties) {
        n: u32 = properties.n(),
        r: u32 = properties.r(),
        w: u32 = properties.w(),
        pr: u32 = properties.pr(),
        pw: u32 = properties.pw(),
        ack: &'static str = ack_name(properties.ack()),
        dw: Option<u32>,
        policy: &'static str = policy_name(properties.policy()),
        resolver: Option<BindingView> = properties.resolver.as_ref().map(BindingView::new),
        validator: Option<BindingView> = properties.validator.as_ref().map(BindingView::new),
        merge_on_put: bool = properties.merge_on_put(),
        value_bytes_max: u64 = properties.value_bytes_max(),
        value_bytes_warn: u64 = properties.value_bytes_warn(),
        ttl_ms: u64 = properties.ttl_ms(),
        retain_merges: u32 = properties.retain_merges(),
        retain_ms: u64 = properties.retain_ms(),
        retain_bytes: u64 = properties.retain_bytes(),
        ancestors: u32 = properties.ancestors(),
        resolver_limits: Option<LimitsView> = properties.resolver_limits.as_ref().map(LimitsView::new),
        validator_limits: Option<LimitsView> = properties.validator_limits.as_ref().map(LimitsView::new),
        validator_warns: bool = properties.validator_mode() == proto::ValidatorMode::Warn,
    }

    struct BindingView from (binding: &proto::Binding) {
        plugin: String,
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

impl Display for BucketView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {}", self.bucket, self.properties)?;
        if let Some(incident) = &self.incident {
            writeln!(f, "  warning: {}", one_line(&incident.message))?;
        }
        if let Some(open) = &self.transition {
            writeln!(
                f,
                "  n, r or w changed: {} of {} nodes have copied what they lack; until all have, reads wait for {} of {} replicas",
                open.nodes_complete, open.nodes_total, open.answers, open.replicas,
            )?;
        }
        Ok(())
    }
}

impl Display for ChangesView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { bucket, changed } = self;
        if changed.is_empty() {
            return write!(
                f,
                "{bucket} has these properties already; nothing has changed"
            );
        }
        for (name, Change { old, new }) in changed {
            writeln!(f, "{name}: {old} -> {new}")?;
        }
        Ok(())
    }
}

impl Display for PropertiesView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { n, r, w, .. } = self;
        write!(f, "n={n} r={r} w={w} {} {}", self.ack, self.policy)?;
        if let Some(resolver) = &self.resolver {
            write!(f, "={}", short(&resolver.plugin))?;
        }
        if let Some(validator) = &self.validator {
            write!(f, " validator={}", short(&validator.plugin))?;
        }
        for (name, primaries) in [("pr", self.pr), ("pw", self.pw)] {
            if primaries > 0 {
                write!(f, " {name}={primaries}")?;
            }
        }
        if let Some(dw) = self.dw {
            write!(f, " dw={dw}")?;
        }
        if self.merge_on_put {
            write!(f, " merge-on-put")?;
        }
        if self.ancestors > 0 {
            write!(f, " ancestors={}", self.ancestors)?;
        }
        if self.ttl_ms > 0 {
            write!(f, " ttl={}ms", self.ttl_ms)?;
        }
        Ok(())
    }
}

impl PropertiesView {
    fn of(bucket: Option<&proto::Bucket>) -> Self {
        let properties = bucket.and_then(|bucket| bucket.properties.clone());
        Self::new(&properties.unwrap_or_default())
    }
}

/// The properties that an update has changed, by their names in JSON.
fn changes(reply: &proto::UpdateBucketResponse) -> BTreeMap<String, Change> {
    let before = to_json(&PropertiesView::of(reply.before.as_ref()));
    let after = to_json(&PropertiesView::of(reply.after.as_ref()));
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
