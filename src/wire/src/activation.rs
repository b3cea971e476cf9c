//! What a bucket remembers of its plugins, and keeps of their merges, in protobuf.
//!
//! Knows the shapes; what may be bound is the API's to check.
//!
//! Invariant: what a client leaves out takes its default here and nowhere else.

use crate::bucket::encode_binding;
use crate::proto::v1 as proto;
use rejoin_core::bucket::activation::{Activation, Past};
use rejoin_core::bucket::{Policy, Properties};
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::incident::IncidentScope;
use rejoin_core::names::BucketName;

/// A bucket with everything that is known of it.
pub fn encode_bucket(name: &BucketName, properties: &Properties) -> proto::Bucket {
    proto::Bucket {
        bucket: name.as_str().to_owned(),
        properties: Some(crate::bucket::encode(properties)),
        activation: Some(encode(&properties.activation)),
        transition: None,
        incident: None,
        usage: None,
        upgrades: Vec::new(),
        needs_edits_choice: false,
        validator_level: String::new(),
        layout: properties
            .layout()
            .map(ToString::to_string)
            .unwrap_or_default(),
        ordered_rule: properties.ordered_rule().unwrap_or_default().to_owned(),
        uses_write_tokens: false,
        is_merge_on_put_withheld: false,
    }
}

/// The same as it is in force: with the progress of a change of N, R or W, and with its resolver's incident.
pub fn encode_bucket_at(
    snapshot: &Snapshot,
    name: &BucketName,
    properties: &Properties,
) -> proto::Bucket {
    let Snapshot {
        placement, catalog, ..
    } = snapshot;
    let incident = properties.policy.resolver().and_then(|resolver| {
        let (scope, incident) = catalog.incident_of(resolver)?;
        Some(proto::ResolverIncident {
            is_quarantine: scope == IncidentScope::Quarantine,
            grade: u32::from(incident.grade.number()),
            node: incident.node.to_string(),
            evidence: incident.evidence.clone(),
            message: incident.advice(scope, name, resolver.digest),
        })
    });
    let nodes = placement.nodes();
    let transition = properties.open_transition().map(|open| {
        let replicas = usize::from(open.replicas).min(nodes.len());
        let adopted = nodes.iter().filter(|node| open.report_of(node).is_some());
        proto::QuorumTransition {
            replicas: u32::from(open.replicas),
            answers: u32::from(open.answers(replicas).max(properties.r)),
            nodes_adopted: adopted.count() as u32,
            nodes_complete: open.complete(nodes, placement.precedence()) as u32,
            nodes_total: nodes.len() as u32,
        }
    });
    proto::Bucket {
        is_merge_on_put_withheld: incident.is_some() || catalog.withholds_merging(properties),
        transition,
        incident,
        uses_write_tokens: Properties {
            previous_release: snapshot.previous_release(),
            ..properties.clone()
        }
        .uses_write_tokens(),
        validator_level: if properties.validator.is_some() {
            catalog.validator_level(properties).name().to_owned()
        } else {
            String::new()
        },
        ..encode_bucket(name, &catalog.restricted(properties))
    }
}

fn encode(activation: &Activation) -> proto::Activation {
    let shadow = activation.shadow.as_ref();
    proto::Activation {
        epoch: activation.epoch,
        is_paused: activation.is_paused,
        shadow: shadow.map(|shadow| encode_binding(&shadow.binding)),
        shadow_percent: shadow.map_or(0, |shadow| u32::from(shadow.percent)),
        past: activation.past.iter().map(encode_past).collect(),
    }
}

fn encode_past(past: &Past) -> proto::PastBinding {
    let policy = match past.policy {
        Policy::Siblings => proto::Policy::Siblings,
        Policy::LastWriteWins => proto::Policy::LastWriteWins,
        Policy::Resolver(_) => proto::Policy::Resolver,
    };
    proto::PastBinding {
        epoch: past.epoch,
        policy: policy.into(),
        resolver: past.policy.resolver().map(encode_binding),
        validator: past.validator.as_ref().map(encode_binding),
        merge_on_put: past.merge_on_put,
        is_rolled_back: past.is_rolled_back,
    }
}
