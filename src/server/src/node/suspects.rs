//! Reports the peers that the shards suspect to the membership node, every second (Dynamo 4.8.3).
//!
//! Decides nothing: the policy that replaces a dead member asks whether several nodes agree.
//!
//! Invariant: the report is repeated, so that outdated suspicions expire.

use super::server::Node;
use crate::runtime::inbox::Input;
use rejoin_core::membership::opinions::Suspicion;
use rejoin_core::names::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// A tenth of the lifetime of a suspicion, so that a few reports may be lost.
const INTERVAL: Duration = Duration::from_secs(1);

impl Node {
    pub(super) async fn tell_suspects(self: Arc<Self>, mut stop: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(INTERVAL) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
            let suspects = together(self.opinions().await);
            self.membership.suspect(suspects);
            if self.has_left() && self.holds_nothing().await {
                self.membership.on_empty();
            }
        }
    }

    /// Whether the data folder belonged to a member that has left.
    fn has_left(&self) -> bool {
        let snapshot = self.snapshot();
        let is_member = snapshot.placement.nodes().contains(self.id());
        let departure = snapshot.catalog.departure(self.id(), snapshot.disk);
        departure.is_some_and(|departure| departure.is_complete || !is_member)
    }

    async fn holds_nothing(&self) -> bool {
        for inbox in self.shard_router().all() {
            let (reply, holds_nothing) = oneshot::channel();
            let asked = inbox.send(Input::HoldsNothing(reply)).await;
            if asked.is_err() || !holds_nothing.await.unwrap_or(false) {
                return false;
            }
        }
        true
    }

    async fn opinions(&self) -> Vec<Vec<Suspicion>> {
        self.of_all_shards(Input::Opinions).await
    }

    /// The peers that any shard suspects or considers down.
    pub async fn suspected(&self) -> BTreeSet<NodeId> {
        let doubted = self.of_all_shards(Input::Doubted).await;
        doubted.into_iter().flatten().collect()
    }

    async fn of_all_shards<T>(&self, question: impl Fn(oneshot::Sender<T>) -> Input) -> Vec<T> {
        let mut all = Vec::new();
        for inbox in self.shard_router().all() {
            let (reply, answer) = oneshot::channel();
            if inbox.send(question(reply)).await.is_ok()
                && let Ok(answer) = answer.await
            {
                all.push(answer);
            }
        }
        all
    }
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
