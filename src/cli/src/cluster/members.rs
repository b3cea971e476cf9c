//! The commands of `rejoin cluster` that show and change the members: plan, look, commit, wait.

use super::change_progress::{awaited, settle};
use crate::arguments::{ClusterCommand, Commit, PolicyArgs};
use crate::connection::Connection;
use crate::output::print_json;
use proto::change_request::Wish;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

pub async fn run(
    command: ClusterCommand,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let (wish, commit) = match command {
        ClusterCommand::Join { nodes, commit } => (Wish::Join(proto::Nodes { nodes }), commit),
        ClusterCommand::Leave { node, commit } => (Wish::Leave(node), commit),
        ClusterCommand::Remove { node, commit } => (Wish::Remove(node), commit),
        ClusterCommand::Replace { gone, new, commit } => {
            (Wish::Replace(proto::Replacement { gone, new }), commit)
        }
        ClusterCommand::Resize {
            node,
            weight,
            zone,
            commit,
        } => {
            let to = proto::Resize { node, weight, zone };
            (Wish::Resize(to), commit)
        }
        ClusterCommand::Cancel { commit } => (Wish::Cancel(true), commit),
        ClusterCommand::Policy(policy) => return set_policy(policy, connection, json).await,
        ClusterCommand::Members { wait: true } => {
            settle(None, connection, json).await?;
            return members(connection, json).await;
        }
        _ => return members(connection, json).await,
    };
    change(wish, commit, connection, json).await
}

async fn change(
    wish: Wish,
    commit: Commit,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let asked = proto::ChangeRequest {
        wish: Some(wish),
        commit: commit.commit.is_some(),
        expected_version: commit.commit.unwrap_or(0),
        force: commit.force,
    };
    let asked = connection.request(asked);
    let plan = connection.cluster().change(asked).await?.into_inner();
    print_plan(&plan, commit.wait, json);
    match commit.wait {
        true => {
            settle(Some(plan.version), connection, json).await?;
            if !json {
                outln!("done: nothing moves any more");
            }
            Ok(())
        }
        false => Ok(()),
    }
}

fn print_plan(plan: &proto::ChangeResponse, is_awaited: bool, json: bool) {
    if json {
        let shares = plan.shares.iter().map(|share| {
            json!({"node": share.node, "before": share.before, "after": share.after, "gained": share.gained})
        });
        print_json(&json!({
            "plan": plan.version,
            "what": plan.what,
            "is_committed": plan.is_committed,
            "copies_moved": plan.copies_moved,
            "copies_total": plan.copies_total,
            "shares": shares.collect::<Vec<_>>(),
        }));
        return;
    }
    let percent = 100.0 * f64::from(plan.copies_moved) / f64::from(plan.copies_total.max(1));
    outln!("{}: plan {}", plan.what, plan.version);
    outln!(
        "{} of {} copies of partitions move ({percent:.1} %)",
        plan.copies_moved,
        plan.copies_total
    );
    for share in &plan.shares {
        let Share { node, change } = describe(share);
        outln!("{node}  {change}");
    }
    match plan.is_committed {
        true if is_awaited => outln!("committed"),
        true => outln!(
            "committed; `rejoin cluster members` shows how far it is, and with --wait waits for its end"
        ),
        false => outln!(
            "nothing is changed yet; to commit, add `--commit {}`",
            plan.version
        ),
    }
}

struct Share<'a> {
    node: &'a str,
    change: String,
}

fn describe(share: &proto::Share) -> Share<'_> {
    let proto::Share {
        node,
        before,
        after,
        gained,
    } = share;
    Share {
        node,
        change: format!("{before} copies -> {after}, {gained} of them new"),
    }
}

async fn members(connection: &Connection, json: bool) -> anyhow::Result<()> {
    let asked = connection.request(proto::MembersRequest {});
    let reply = connection.cluster().members(asked).await?.into_inner();
    let policy = reply.policy.unwrap_or_default();
    if json {
        let nodes = reply.nodes.iter().map(|node| {
            json!({
                "node": node.node,
                "role": role(node),
                "weight": node.weight,
                "zone": node.zone,
                "peer_address": node.peer_address,
                "client_address": node.client_address,
                "is_connected": node.is_connected,
                "partitions_first": node.partitions_first,
                "partitions_held": node.partitions_held,
                "suspected_by": suspected_by(node),
                "protocol": [node.protocol_min, node.protocol_max],
                "departed": node.departed,
                "partitions_awaited": node.partitions_awaited,
                "is_read_only": node.is_read_only,
                "process": (node.process != 0).then(|| format!("{:016x}", node.process)),
            })
        });
        let log = reply.log.iter().map(|entry| {
            json!({"plan": entry.version, "issued_at_ms": entry.issued_at_ms, "by": entry.by, "what": entry.what})
        });
        print_json(&json!({
            "plan": reply.version,
            "next_plan": reply.version + 1,
            "partitions_moving": reply.partitions_moving,
            "partitions_total": reply.partitions_total,
            "nodes_draining": reply.nodes_draining,
            "cluster_version": reply.cluster_version,
            "unknown_rows": reply.unknown_rows,
            "nodes": nodes.collect::<Vec<_>>(),
            "log": log.collect::<Vec<_>>(),
            "policy": policy_json(&policy),
        }));
        return Ok(());
    }
    for node in &reply.nodes {
        let reached = match (node.node == reply.node, node.is_connected) {
            (true, _) => "was asked",
            (false, true) => "connected",
            (false, false) => "NOT CONNECTED",
        };
        outln!(
            "{}  {}  weight {}  zone {:?}  {} partitions  {}  protocol {} to {}  {reached}",
            node.node,
            role(node),
            node.weight,
            node.zone,
            node.partitions_held,
            node.peer_address,
            node.protocol_min,
            node.protocol_max
        );
        match (node.process, node.is_read_only) {
            (0, _) => {}
            (process, false) => outln!("  process {process:016x}, takes writes"),
            (process, true) => outln!(
                "  process {process:016x}, TAKES NO NEW VALUES: its disk is nearly full, and others keep them"
            ),
        }
        if !node.departed.is_empty() {
            outln!("  {}", node.departed);
        }
        for suspicion in &node.suspected_by {
            let seconds = suspicion.missed_ms / 1000;
            outln!("  missed by {} for {seconds} s", suspicion.observer);
        }
    }
    match reply.partitions_moving {
        0 => outln!("change {} is over: nothing moves", reply.version),
        moving => outln!(
            "change {}: {moving} of {} partitions still move",
            reply.version,
            reply.partitions_total
        ),
    }
    if let Some(awaited) = awaited(&reply) {
        outln!("{awaited}");
    }
    if !reply.nodes_draining.is_empty() {
        outln!(
            "not settled: {} took part in a change that lost against another one, and hand over what they hold; keep them up",
            reply.nodes_draining.join(", ")
        );
    }
    outln!(
        "everybody speaks version {} of the protocol between nodes",
        reply.cluster_version
    );
    for entry in &reply.log {
        outln!("change {} by {}: {}", entry.version, entry.by, entry.what);
    }
    outln!(
        "the next plan has the number {}; `rejoin cluster leave NODE` shows one, and --commit {} carries it out",
        reply.version + 1,
        reply.version + 1
    );
    print_policy(&policy);
    Ok(())
}

fn suspected_by(node: &proto::NodeInfo) -> Vec<serde_json::Value> {
    let suspicions = node.suspected_by.iter();
    let suspicions =
        suspicions.map(|said| json!({"observer": said.observer, "missed_ms": said.missed_ms}));
    suspicions.collect()
}

fn role(node: &proto::NodeInfo) -> &'static str {
    match node.role() {
        proto::Role::Unspecified => "unknown",
        proto::Role::Member => "member",
        proto::Role::Joining => "joining",
        proto::Role::Leaving => "leaving",
        proto::Role::WantsToJoin => "wants to join",
        proto::Role::Past => "past",
        proto::Role::Draining => "draining",
    }
}

async fn set_policy(policy: PolicyArgs, connection: &Connection, json: bool) -> anyhow::Result<()> {
    let asked = proto::SetPolicyRequest {
        auto_join: policy.auto_join,
        replace_after_ms: policy
            .replace_after
            .map(|seconds| seconds.saturating_mul(1000)),
        paused: policy.paused,
    };
    let asked = connection.request(asked);
    let reply = connection.cluster().set_policy(asked).await?;
    let policy = reply.into_inner().policy.unwrap_or_default();
    match json {
        true => print_json(&policy_json(&policy)),
        false => print_policy(&policy),
    }
    Ok(())
}

fn policy_json(policy: &proto::MembershipPolicy) -> serde_json::Value {
    json!({
        "auto_join": policy.auto_join,
        "replace_after_ms": policy.replace_after_ms,
        "paused": policy.paused,
    })
}

fn print_policy(policy: &proto::MembershipPolicy) {
    let replace = match policy.replace_after_ms {
        0 => "never".to_owned(),
        ms => format!("after {} s", ms / 1000),
    };
    outln!(
        "policy: auto-join {}, replace {replace}, paused {}",
        policy.auto_join,
        policy.paused
    );
}
