//! Keeps what cannot be repeated away from a silent node: a write before it is sent, and a feed while it waits.
//!
//! A write cannot be taken back, and only its token lets it go to a second node. A probe costs nothing to abandon.
//!
//! Invariant: the order of the candidates changes only for a node that stays silent while a later one answers.

use crate::node_channel::{NodeChannel, ProbeEnd};
use crate::nodes::Nodes;
use crate::placement::Target;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use rejoin_core::limits::pipeline::CLIENT_ALIVE_MS;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout, timeout_at};

/// How often a waiting feed looks at its node.
const FEED_CHECK: Duration = Duration::from_millis(100);

/// Moves the first candidate that is not silent to the front. Returns false if none has responded by the deadline.
pub async fn find_responsive(nodes: &Nodes, candidates: &mut [Target], deadline: Instant) -> bool {
    let first = candidates.first().map(|first| nodes.line(&first.url));
    if first.is_none_or(|line| !line.is_ok_and(|line| !line.is_alive())) {
        return true;
    }
    let probing = Box::pin(probe_in_turn(nodes, candidates));
    let found = timeout_at(deadline.into(), probing).await;
    found.map(|index| candidates.rotate_left(index)).is_ok()
}

/// Probes one more node whenever a probe is late or fails. A node whose probe has failed is taken only if no other answers in time.
async fn probe_in_turn(nodes: &Nodes, candidates: &[Target]) -> usize {
    let probe = |index: usize, line: Arc<NodeChannel>| async move {
        loop {
            match line.probe().await {
                ProbeEnd::Silent => {}
                end => return (index, end),
            }
        }
    };
    let mut probes = FuturesUnordered::new();
    let mut failed = None;
    for (index, target) in candidates.iter().enumerate() {
        let Ok(line) = nodes.line(&target.url) else {
            continue;
        };
        probes.push(probe(index, Arc::clone(&line)));
        match timeout(line.probe_time.get(), probes.next()).await {
            Ok(Some((index, ProbeEnd::Answered))) => return index,
            Ok(ended) => failed = failed.or(ended),
            Err(_) => line.on_late(),
        }
    }
    // The other probes may only be slow, which is better than a node that is known to fail.
    let grace = Duration::from_millis(CLIENT_ALIVE_MS);
    loop {
        match timeout(grace, probes.next()).await {
            Ok(Some((index, ProbeEnd::Answered))) => return index,
            Ok(Some(ended)) => failed = failed.or(Some(ended)),
            Err(_) if failed.is_none() => {}
            Ok(None) | Err(_) => return failed.map_or(0, |(index, _)| index),
        }
    }
}

/// Resolves when a feed that waits at this node, on a connection of this age, should start again.
pub async fn feed_must_move(
    line: &Arc<NodeChannel>,
    opened_at: Instant,
    has_other_node: impl Fn() -> bool,
) {
    let probing = async {
        loop {
            sleep(FEED_CHECK).await;
            if !line.is_doubted() && timeout(line.probe_time.get(), line.probe()).await.is_err() {
                line.on_late();
            }
            let since = line.health().doubted_since();
            if since.is_some_and(|it| it.elapsed() >= Duration::from_millis(CLIENT_ALIVE_MS))
                && has_other_node()
            {
                return;
            }
        }
    };
    tokio::select! {
        () = probing => {}
        () = line.replaced_since(opened_at) => {}
    }
}
