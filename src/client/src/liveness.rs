//! Chooses the next node by a recent sign of life, so that a write is not handed to a frozen one.
//!
//! A write cannot be taken back, or sent to a second node. A probe can.
//!
//! Invariant: the order of the candidates changes only for a node that stays silent while a later one answers.

use crate::nodes::Nodes;
use crate::placement::Target;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use rejoin_core::limits::pipeline::CLIENT_PROBE_MS;
use std::time::{Duration, Instant};

/// Removes and returns the first candidate that is not silent. `None`: there is none, or none responded by the deadline.
pub async fn take_responsive(
    nodes: &Nodes,
    candidates: &mut Vec<Target>,
    deadline: Instant,
) -> Option<Target> {
    let first = nodes.line(&candidates.first()?.url);
    // With a single candidate there is nothing to choose.
    if candidates.len() == 1 || first.is_ok_and(|line| line.is_alive()) {
        return Some(candidates.remove(0));
    }
    let mut probes = FuturesUnordered::new();
    for (index, target) in candidates.iter().enumerate() {
        let url = target.url.clone();
        probes.push(async move {
            if index > 0 {
                tokio::time::sleep(Duration::from_millis(CLIENT_PROBE_MS * index as u64)).await;
            }
            if let Ok(line) = nodes.line(&url) {
                line.probe().await;
            }
            index
        });
    }
    let index = tokio::time::timeout_at(deadline.into(), probes.next())
        .await
        .ok()??;
    for silent in &candidates[..index] {
        // Many calls may have waited for the same silence.
        if let Ok(line) = nodes.line(&silent.url)
            && !line.is_avoided()
        {
            line.on_failure(rand::random());
        }
    }
    candidates.rotate_left(index);
    Some(candidates.remove(0))
}
