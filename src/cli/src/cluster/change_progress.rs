//! Waits until a change of the members is over, and says whom it waits for.
//!
//! Changes nothing: a wait that ends early leaves the change as it is.
//!
//! Invariant: a wait ends: with the change, or with an error when nothing has moved for too long.

use crate::connection::Connection;
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable::duration;
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tonic::Status;

/// How long nothing may move while some node that has to give something away is not reached.
const MISSED_TIMEOUT: Duration = Duration::from_secs(60);
/// The same while all are there: one large partition takes its time.
const STALL_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The same while partitions are lost, which only an operator can end.
const LOST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the asked node may be away.
const AWAY_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until nothing moves any more and everybody who left has handed over all. `plan`: the change that is waited for; an
/// error if another one came after it.
pub async fn settle(
    plan: Option<u64>,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let mut progress = ProgressLine::new(format);
    let mut last: Option<proto::MembersResponse> = None;
    let mut moved_at = Instant::now();
    let mut heard_at = Instant::now();
    loop {
        let request = connection.request(proto::MembersRequest {});
        let reply = match connection.cluster().members(request).await {
            Ok(reply) => reply.into_inner(),
            Err(_) if last.as_ref().is_some_and(is_leaving_itself) => return Ok(()), // It has left, and ended.
            Err(error) if heard_at.elapsed() < AWAY_TIMEOUT && is_away(&error) => {
                progress.pause("the node does not answer").await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        heard_at = Instant::now();
        let refilling: u32 = reply
            .nodes
            .iter()
            .map(|node| node.partitions_refilling)
            .sum();
        let is_catching_up = can_catch_up(&reply);
        if is_settled(&reply) && (plan.is_some() || (refilling == 0 && !is_catching_up)) {
            return check_last(plan, &reply);
        }
        if last.as_ref().map(left) != Some(left(&reply)) {
            moved_at = Instant::now();
        }
        let awaited = awaited(&reply).unwrap_or_default();
        anyhow::ensure!(
            reply.partitions_lost == 0 || moved_at.elapsed() < LOST_TIMEOUT,
            "{awaited}"
        );
        let timeout = match missed(&reply).next() {
            Some(_) => MISSED_TIMEOUT,
            None => STALL_TIMEOUT,
        };
        anyhow::ensure!(
            moved_at.elapsed() < timeout,
            "nothing has moved for {}, and the change has not finished: {awaited}",
            duration(timeout.as_millis() as u64)
        );
        let moving = reply.partitions_moving;
        let how_far = match moving {
            0 if refilling > 0 => {
                format!("{refilling} copies of partitions are still being refilled")
            }
            0 if is_catching_up => {
                "refilled nodes are catching up with those that were away".to_owned()
            }
            0 => "the leaving nodes are handing over their remaining data".to_owned(),
            _ => format!(
                "{moving} of {} partitions are still moving; {awaited}",
                reply.partitions_total
            ),
        };
        last = Some(reply);
        progress.pause(&how_far).await;
    }
}

fn is_away(error: &Status) -> bool {
    use tonic::Code::{Cancelled, DeadlineExceeded, Unavailable, Unknown};
    matches!(
        error.code(),
        Cancelled | DeadlineExceeded | Unavailable | Unknown
    )
}

/// Whether the node that answered is on its way out: it ends by itself when it has left.
fn is_leaving_itself(reply: &proto::MembersResponse) -> bool {
    let mut nodes = reply.nodes.iter();
    nodes.any(|node| node.node == reply.node && node.role() == proto::Role::Leaving)
}

fn is_settled(reply: &proto::MembersResponse) -> bool {
    use proto::Role::{Draining, Joining, Leaving};
    let mut nodes = reply.nodes.iter();
    let is_on_its_way = nodes.any(|node| matches!(node.role(), Joining | Leaving | Draining));
    reply.partitions_moving == 0 && reply.nodes_draining.is_empty() && !is_on_its_way
}

fn check_last(plan: Option<u64>, reply: &proto::MembersResponse) -> anyhow::Result<()> {
    let Some(plan) = plan.filter(|plan| *plan < reply.version) else {
        return Ok(());
    };
    let later = reply.log.iter().filter(|entry| entry.version > plan);
    let later: Vec<&str> = later.map(|entry| entry.what.as_str()).collect();
    anyhow::bail!(
        "change {plan} was followed by another one ({}); `rejoin cluster members` shows the outcome of both",
        later.join(", ")
    )
}

/// What is left to do, by node.
fn left(reply: &proto::MembersResponse) -> (u64, u32, Vec<u32>) {
    let nodes = reply.nodes.iter();
    let awaited = nodes
        .map(|node| node.partitions_awaited + node.partitions_refilling)
        .collect();
    (reply.version, reply.partitions_moving, awaited)
}

/// Nodes that a change waits for and that are not reached.
fn missed(reply: &proto::MembersResponse) -> impl Iterator<Item = &proto::NodeInfo> {
    let is_refilling = reply.nodes.iter().any(|node| node.partitions_refilling > 0);
    let awaited = reply.nodes.iter().filter(move |node| {
        node.partitions_awaited > 0
            || (is_refilling && node.partitions_held > 0 && node.role() == proto::Role::Member)
    });
    awaited.filter(|node| {
        node.node != reply.node && (!node.is_connected || !node.suspected_by.is_empty())
    })
}

/// Whom the change under way waits for, and what can be done about it; none if it waits for nobody.
pub fn awaited(reply: &proto::MembersResponse) -> Option<String> {
    if reply.partitions_lost > 0 {
        return Some(format!(
            "{} PARTITIONS ARE LOST: no member has a whole copy; restore a backup if there is one, and see `rejoin cluster accept-loss`",
            reply.partitions_lost
        ));
    }
    let policy = reply.policy.unwrap_or_default();
    if policy.paused && reply.partitions_moving > 0 {
        return Some(
            "they wait because the members are paused; `rejoin cluster policy --paused false` resumes them"
                .to_owned(),
        );
    }
    let missed: Vec<&str> = missed(reply).map(|node| node.node.as_str()).collect();
    if let Some(first) = missed.first() {
        let mut nodes = reply.nodes.iter();
        let joining = nodes.find(|node| node.role() == proto::Role::Joining && node.is_connected);
        let replace = joining.map(|node| {
            let new = &node.node;
            format!(", or let {new} take its place with `rejoin cluster replace {first} {new}`")
        });
        return Some(format!(
            "they wait for {}, which cannot be reached: start it again; if it will not come back, remove it with `rejoin cluster remove {first}`{}",
            missed.join(" and "),
            replace.unwrap_or_default()
        ));
    }
    let blocks_move =
        |obstacle: &&proto::Obstacle| obstacle.delays.iter().any(|work| work == "move");
    if let Some(obstacle) = reply.obstacles.iter().find(blocks_move) {
        return Some(format!(
            "{} {}",
            one_line(&obstacle.reason),
            one_line(&obstacle.remedy)
        ));
    }
    let awaited = reply.nodes.iter();
    let awaited = awaited.filter(|node| node.partitions_awaited > 0);
    let awaited: Vec<String> = awaited
        .map(|node| format!("{} ({})", node.node, node.partitions_awaited))
        .collect();
    (!awaited.is_empty()).then(|| format!("they wait for {}", awaited.join(", ")))
}

/// Whether refilled nodes are catching up, and can finish that now.
fn can_catch_up(reply: &proto::MembersResponse) -> bool {
    !reply.nodes_catching_up.is_empty()
        && reply
            .nodes
            .iter()
            .all(|node| supplies_refills(node) || node.role() != proto::Role::Member)
}

/// A refill goes on without a member that is away or slow, and catches up with it later.
fn supplies_refills(node: &proto::NodeInfo) -> bool {
    let is_left_out = |ailment: &String| {
        ["failing_reads", "slow_syncs", "no_progress"].contains(&ailment.as_str())
    };
    node.is_connected && !node.ailments.iter().any(is_left_out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_does_not_include_catching_up_with_a_member_that_is_slow_or_away() {
        for (is_connected, ailment, waits) in [
            (true, None, true),
            (true, Some("crowded"), true),
            (true, Some("failing_reads"), false),
            (true, Some("slow_syncs"), false),
            (true, Some("no_progress"), false),
            (false, None, false),
        ] {
            let owner = proto::NodeInfo {
                role: proto::Role::Member.into(),
                is_connected,
                ailments: ailment.into_iter().map(str::to_owned).collect(),
                ..Default::default()
            };
            let reply = proto::MembersResponse {
                nodes: vec![owner],
                nodes_catching_up: vec!["n2".to_owned()],
                ..Default::default()
            };
            assert_eq!(can_catch_up(&reply), waits, "{ailment:?}");
        }
    }

    #[test]
    fn wait_names_the_obstacle_that_delays_the_move() {
        let obstacle = |node: &str, work: &str| proto::Obstacle {
            delays: vec![work.to_owned()],
            reason: format!("{node} is slow."),
            remedy: "Check its disk.".to_owned(),
            ..Default::default()
        };
        let reply = proto::MembersResponse {
            obstacles: vec![obstacle("n1", "key_removal"), obstacle("n2", "move")],
            ..Default::default()
        };
        assert_eq!(
            awaited(&reply).as_deref(),
            Some("n2 is slow. Check its disk.")
        );
    }
}
