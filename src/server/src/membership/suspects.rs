//! Reports the peers that the shards suspect or find sick to the membership node and to `reachability`, every second (Dynamo 4.8.3).
//!
//! Decides nothing: the policy that replaces a dead member asks whether several nodes agree.
//!
//! Invariant: the report is repeated, so that outdated suspicions expire.

use super::handle::MembershipHandle;
use super::reachability::{OutageLog, Reachability};
use crate::runtime::inbox::Input;
use crate::runtime::shard_router::ShardRouter;
use rejoin_core::membership::opinions::Suspicion;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A tenth of the lifetime of a suspicion, so that a few reports may be lost.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the node stops. Also tells the membership node when a node that has left holds no more data.
pub async fn report_suspects(
    me: NodeId,
    shards: ShardRouter,
    membership: Arc<MembershipHandle>,
    reachability: Arc<Reachability>,
    mut outages: OutageLog,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(INTERVAL) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let suspects = together(shards.ask_all(Input::Opinions).await);
        let silent = suspects.iter().map(|(peer, _)| peer.clone()).collect();
        reachability.on_report(silent, shards.read_age_ms().await);
        reachability.on_health(shards.ask_all(Input::Health).await);
        membership.suspect(suspects, reachability.sick());
        let snapshot = membership.snapshot();
        // Members do not answer a node that has left.
        if !snapshot.placement.has_departed(&me) {
            outages.update(snapshot.placement.members(), &reachability);
        }
        if has_left(&snapshot, &me) && holds_nothing(&shards).await {
            membership.on_empty();
        }
    }
}

/// Whether the data folder belonged to a member that has left.
fn has_left(snapshot: &Snapshot, me: &NodeId) -> bool {
    let is_member = snapshot.placement.nodes().contains(me);
    let departure = snapshot.catalog.departure(me, snapshot.disk);
    departure.is_some_and(|departure| departure.is_complete || !is_member)
}

/// A shard that does not answer may hold something.
async fn holds_nothing(shards: &ShardRouter) -> bool {
    let answers = shards.ask_all(Input::HoldsNothing).await;
    answers.len() == shards.all().count() && !answers.contains(&false)
}

/// A peer is suspected if any shard suspects it, for the longest time that a shard reports.
fn together(shards: Vec<Vec<Suspicion>>) -> Vec<Suspicion> {
    let mut longest: BTreeMap<NodeId, u64> = BTreeMap::new();
    for (peer, down_ms) in shards.into_iter().flatten() {
        let known = longest.entry(peer).or_default();
        *known = down_ms.max(*known);
    }
    longest.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_shard_is_enough_and_the_longest_silence_counts() {
        let node = |name| NodeId::new(name).expect("a good name");
        let shards = vec![
            vec![(node("b"), 3)],
            vec![],
            vec![(node("c"), 2), (node("b"), 7)],
        ];
        assert_eq!(together(shards), [(node("b"), 7), (node("c"), 2)]);
    }
}
