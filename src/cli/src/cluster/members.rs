//! The commands of `rejoin cluster` that show and change the members: plan, look, commit, wait.

use super::change_progress::{awaited, settle};
use super::obstacles::{ObstacleView, write_obstacles};
use crate::arguments::{ClusterCommand, Commit, PolicyArgs};
use crate::connection::Connection;
use crate::output::{Format, each, hex64};
use crate::readable::{ago, duration};
use crate::table::Table;
use proto::change_request::Wish;
use rejoin_core::escape::one_line;
use rejoin_system::units::format_duration;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

pub async fn run(
    command: ClusterCommand,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let group = |nodes, zone: Option<String>| proto::NodeGroup {
        nodes,
        zone: zone.unwrap_or_default(),
    };
    let (wish, commit) = match command {
        ClusterCommand::Join {
            nodes,
            zone,
            commit,
        } => (Wish::JoinGroup(group(nodes, zone)), commit),
        ClusterCommand::Leave {
            nodes,
            zone,
            commit,
        } => (Wish::LeaveGroup(group(nodes, zone)), commit),
        ClusterCommand::Remove {
            nodes,
            zone,
            commit,
        } => (Wish::RemoveGroup(group(nodes, zone)), commit),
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
        ClusterCommand::Policy(policy) => return set_policy(policy, connection, format).await,
        ClusterCommand::Members { wait: true } => {
            settle(None, connection, format).await?;
            return members(connection, format).await;
        }
        _ => return members(connection, format).await,
    };
    change(wish, commit, connection, format).await
}

async fn change(
    wish: Wish,
    commit: Commit,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = proto::ChangeRequest {
        wish: Some(wish),
        commit: commit.commit.is_some(),
        expected_version: commit.commit.unwrap_or(0),
        force: commit.force,
    };
    let request = connection.request(request);
    let plan = connection.cluster().change(request).await?.into_inner();
    format.print(&PlanView::new(&plan, &commit));
    if commit.wait {
        settle(Some(plan.version), connection, format).await?;
        if format == Format::Text {
            outln!("done: all partitions have moved");
        }
    }
    Ok(())
}

async fn members(connection: &Connection, format: Format) -> anyhow::Result<()> {
    let request = connection.request(proto::MembersRequest {});
    let reply = connection.cluster().members(request).await?;
    format.print(&MembersView::new(reply.get_ref()));
    Ok(())
}

async fn set_policy(
    policy: PolicyArgs,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = proto::SetPolicyRequest {
        auto_join: policy.auto_join,
        replace_after_ms: policy.replace_after_ms,
        paused: policy.paused,
    };
    let request = connection.request(request);
    let reply = connection.cluster().set_policy(request).await?;
    let policy = reply.into_inner().policy.unwrap_or_default();
    format.print(&PolicyView::new(&policy));
    Ok(())
}

views! {
    struct PlanView from (plan: &proto::ChangeResponse, commit: &Commit) {
        plan: u64 = plan.version,
        what: String,
        is_committed: bool,
        copies_moved: u32,
        copies_total: u32,
        warnings: Vec<String>,
        shares: Vec<ShareView> = each(&plan.shares, ShareView::new),
        #[serde(skip)]
        is_awaited: bool = commit.wait,
    }

    struct ShareView from (share: &proto::Share) {
        node: String,
        before: u32,
        after: u32,
        gained: u32,
    }

    struct MembersView from (reply: &proto::MembersResponse) {
        plan: u64 = reply.version,
        next_plan: u64 = reply.version + 1,
        partitions_moving: u32,
        partitions_total: u32,
        nodes_draining: Vec<String>,
        cluster_version: u32,
        unknown_rows: u32,
        partitions_lost: u32,
        policy_holds: Vec<String>,
        obstacles: Vec<ObstacleView> = each(&reply.obstacles, ObstacleView::new),
        nodes: Vec<NodeView> = each(&reply.nodes, |node| NodeView::new(node, &reply.node)),
        log: Vec<LogEntryView> = each(&reply.log, LogEntryView::new),
        policy: PolicyView = PolicyView::new(&reply.policy.unwrap_or_default()),
        #[serde(skip)]
        awaited: Option<String> = awaited(reply),
    }

    struct NodeView from (node: &proto::NodeInfo, asked_node: &str) {
        node: String,
        role: &'static str = role(node),
        weight: u32,
        zone: String,
        peer_address: String,
        client_address: String,
        is_connected: bool,
        partitions_first: u32,
        partitions_held: u32,
        suspected_by: Vec<SuspicionView> = each(&node.suspected_by, SuspicionView::new),
        protocol: [u32; 2] = [node.protocol_min, node.protocol_max],
        departed: String,
        partitions_awaited: u32,
        partitions_refilling: u32,
        is_read_only: bool,
        ailments: Vec<String>,
        process: Option<String> = (node.process != 0).then(|| hex64(node.process)),
        #[serde(skip)]
        was_asked: bool = node.node == asked_node,
    }

    struct SuspicionView from (suspicion: &proto::Suspicion) {
        observer: String,
        missed_ms: u64,
    }

    struct LogEntryView from (entry: &proto::ChangeEntry) {
        plan: u64 = entry.version,
        issued_at_ms: u64,
        by: String,
        what: String,
    }

    struct PolicyView from (policy: &proto::MembershipPolicy) {
        auto_join: bool,
        replace_after_ms: u64,
        paused: bool,
    }
}

impl Display for PlanView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (plan, moved, total) = (self.plan, self.copies_moved, self.copies_total);
        let percent = 100.0 * f64::from(moved) / f64::from(total.max(1));
        writeln!(f, "{}: plan {plan}", self.what)?;
        writeln!(
            f,
            "{moved} of {total} copies of partitions move ({percent:.1} %)"
        )?;
        let row = |share: &ShareView| {
            let [before, after, gained] =
                [share.before, share.after, share.gained].map(|copies| copies.to_string());
            [share.node.clone(), before, after, gained]
        };
        let headings = ["NODE", "COPIES NOW", "AFTERWARDS", "TO RECEIVE"];
        Table::new(headings, self.shares.iter().map(row)).fmt(f)?;
        for warning in &self.warnings {
            writeln!(f, "warning: {}", one_line(warning))?;
        }
        match self.is_committed {
            true if self.is_awaited => write!(f, "committed"),
            true => write!(
                f,
                "committed; `rejoin cluster members` shows its progress, and --wait waits until it has finished"
            ),
            false => write!(
                f,
                "nothing has changed yet; to commit, add `--commit {plan}`"
            ),
        }
    }
}

impl Display for MembersView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (plan, total) = (self.plan, self.partitions_total);
        let headings = [
            "NODE",
            "ROLE",
            "LINK",
            "PARTITIONS",
            "WEIGHT",
            "ZONE",
            "PEER ADDRESS",
            "PROTOCOL",
        ];
        writeln!(
            f,
            "{}",
            Table::new(headings, self.nodes.iter().map(NodeView::row))
        )?;
        for node in &self.nodes {
            node.write_notes(f)?;
        }
        if self.nodes.iter().any(|node| node.partitions_refilling > 0) {
            writeln!(
                f,
                "if requests slow the refill down, raise `refill_rate_min` on all nodes"
            )?;
        }
        match self.partitions_moving {
            0 => writeln!(f, "no partitions move")?,
            moving => writeln!(
                f,
                "change {plan}: {moving} of {total} partitions are still moving"
            )?,
        }
        if let Some(awaited) = &self.awaited {
            writeln!(f, "{awaited}")?;
        }
        if !self.nodes_draining.is_empty() {
            writeln!(
                f,
                "not settled: {} took part in a change that was overruled, and are handing over their data; keep them running",
                self.nodes_draining.join(", ")
            )?;
        }
        for hold in &self.policy_holds {
            writeln!(f, "{}", one_line(hold))?;
        }
        for entry in &self.log {
            let (when, what) = (ago(entry.issued_at_ms), one_line(&entry.what));
            writeln!(f, "change {}, {when} by {}: {what}", entry.plan, entry.by)?;
        }
        writeln!(f, "next plan: {}", self.next_plan)?;
        writeln!(
            f,
            "protocol between nodes: version {}",
            self.cluster_version
        )?;
        writeln!(f, "{}", self.policy)?;
        let obstacles = self.obstacles.iter();
        write_obstacles(f, obstacles.filter(|it| it.delays_key_removal()))
    }
}

impl NodeView {
    fn row(&self) -> [String; 8] {
        let link = match (self.was_asked, self.is_connected) {
            (true, _) => "this node",
            (false, true) => "connected",
            (false, false) => "NOT CONNECTED",
        };
        let [oldest, newest] = self.protocol;
        [
            self.node.clone(),
            self.role.to_owned(),
            link.to_owned(),
            self.partitions_held.to_string(),
            self.weight.to_string(),
            self.zone.clone(),
            self.peer_address.clone(),
            format!("{oldest} to {newest}"),
        ]
    }

    /// Writes what is unusual about the node.
    fn write_notes(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let node = &self.node;
        if self.is_read_only && self.departed.is_empty() {
            writeln!(
                f,
                "{node} TAKES NO NEW VALUES: its disk is nearly full or full, and other nodes keep them"
            )?;
        }
        if self.partitions_refilling > 0 {
            writeln!(
                f,
                "{node} is being refilled: {} of {} partitions are left",
                self.partitions_refilling,
                self.partitions_held.max(self.partitions_refilling)
            )?;
        }
        if !self.departed.is_empty() {
            writeln!(f, "{node}: {}", one_line(&self.departed))?;
        }
        for suspicion in &self.suspected_by {
            let (observer, missed) = (&suspicion.observer, duration(suspicion.missed_ms));
            writeln!(f, "{observer} has not reached {node} for {missed}")?;
        }
        Ok(())
    }
}

impl Display for PolicyView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let replace = match self.replace_after_ms {
            0 => "never".to_owned(),
            ms => format!("after {}", format_duration(Duration::from_millis(ms))),
        };
        write!(
            f,
            "policy: auto-join {}, replace {replace}, paused {}",
            self.auto_join, self.paused
        )
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_names_the_setting_that_speeds_a_refill_up() {
        for partitions_refilling in [0, 1] {
            let node = proto::NodeInfo {
                partitions_refilling,
                ..Default::default()
            };
            let reply = proto::MembersResponse {
                nodes: vec![node],
                ..Default::default()
            };
            let text = MembersView::new(&reply).to_string();
            assert_eq!(text.contains("refill_rate_min"), partitions_refilling > 0);
        }
    }
}
