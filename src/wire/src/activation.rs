//! What a bucket remembers of its plugins, and keeps of their merges, in protobuf.
//!
//! Knows the shapes; what may be bound is the API's to check.
//!
//! Invariant: what a client leaves out takes its default here and nowhere else.

use crate::bucket::encode_binding;
use crate::proto::v1 as proto;
use rejoin_core::bucket::activation::{Activation, Past};
use rejoin_core::bucket::{Policy, Properties};
use rejoin_core::names::BucketName;
use rejoin_core::ring::placement::Placement;

/// A bucket with everything that is known of it.
pub fn encode_bucket(name: &BucketName, properties: &Properties) -> proto::Bucket {
    proto::Bucket {
        bucket: name.as_str().to_owned(),
        properties: Some(crate::bucket::encode(properties)),
        activation: Some(encode(&properties.activation)),
        transition: None,
    }
}

/// The same, with how far its replicas are where its N, R or W changed.
pub fn encode_bucket_at(
    placement: &Placement,
    name: &BucketName,
    properties: &Properties,
) -> proto::Bucket {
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
        transition,
        ..encode_bucket(name, properties)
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
    }
}
