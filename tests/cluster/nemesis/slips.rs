//! Faults that come from automation and from operators.
//!
//! Invariant: none of them changes the members; a run in which one does fails.

use super::disk;
use super::faults::Faults;
use super::schedule::NODES;
use super::settling::members;
use crate::harness::{Node, until};
use rejoin_wire::proto::v1 as proto;

impl Faults {
    /// Several nodes lose power under a policy that replaces members.
    pub async fn begin_outage(&mut self, victims: &[usize]) {
        for place in victims {
            self.kill(*place).await;
        }
        replace_after(&self.harness.node(survivor(victims)).await, 5_000).await;
    }

    /// When the policy has held back, an operator tries to remove them one by one. Then they return.
    pub async fn end_outage(&mut self, victims: &[usize]) -> Result<(), String> {
        let at = survivor(victims);
        let node = self.harness.node(at).await;
        until("the policy holds back", async || {
            members(&node)
                .await
                .is_some_and(|reply| !reply.policy_holds.is_empty())
        })
        .await;
        let next = node.members().await.version + 1;
        for place in victims {
            let line = format!("cluster remove {} --commit {next}", self.names[*place]);
            let outcome = self.harness.run(at, &line).await;
            if !outcome.as_ref().is_err_and(|error| error.contains("force")) {
                return Err(format!("{line}: {outcome:?}"));
            }
        }
        replace_after(&node, 0).await;
        for place in victims {
            self.start(*place).await;
        }
        Ok(())
    }

    /// So many disks were wiped that partitions are lost, and an operator goes on without them.
    pub async fn accept_loss(&self, victims: &[usize]) -> Result<(), String> {
        let at = survivor(victims);
        let node = self.harness.node(at).await;
        until("all wiped nodes are known", async || {
            members(&node).await.is_some_and(|reply| {
                reply.partitions_lost > 0
                    && reply
                        .nodes
                        .iter()
                        .filter(|it| it.partitions_refilling > 0)
                        .count()
                        == victims.len()
            })
        })
        .await;
        self.harness
            .run(at, "cluster accept-loss --force")
            .await
            .map(drop)
    }

    /// A founder loses its disk, and starts with a `members` list of itself alone.
    pub async fn start_alone(&mut self, place: usize) {
        self.kill(place).await;
        disk::wipe(&self.harness.cluster.folder(place));
        let list = self.harness.list_alone(place);
        self.harness.restart(place).await;
        let node = self.harness.node(place).await;
        until("it has the cluster's buckets", async || {
            node.knows_bucket(super::buckets::UNION).await
        })
        .await;
        // The restart interrupts its refill.
        self.kill(place).await;
        self.harness
            .configure(place, |config| config["members"] = list);
        self.start(place).await;
    }
}

fn survivor(victims: &[usize]) -> usize {
    (0..NODES)
        .find(|place| !victims.contains(place))
        .expect("most nodes stay")
}

async fn replace_after(node: &Node, ms: u64) {
    node.set_policy(proto::SetPolicyRequest {
        replace_after_ms: Some(ms),
        ..Default::default()
    })
    .await;
}
