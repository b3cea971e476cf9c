//! Tells the rest of the node which plugins it can run. `distribution` fetches and compiles them.
//!
//! Invariant: a plugin that no node can supply delays readiness once, and only briefly. Otherwise it would take every node out of service.

use super::distribution::Plugins;
use crate::node::Node;
use crate::runtime::inbox::Input;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Peers send no plugin to a node until they have heard that it takes part, which takes a round of gossip.
const ATTEMPTS_MAX: usize = 10;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the node stops.
pub async fn report(node: Arc<Node>, plugins: Arc<Plugins>) {
    tokio::join!(
        tell_shards(&node, &plugins),
        tell_readiness(&node, &plugins)
    );
}

/// A shard passes the writes of a bucket on while it lacks one of the bucket's plugins.
async fn tell_shards(node: &Node, plugins: &Plugins) {
    let mut loaded = plugins.library().watch_loaded();
    loaded.mark_changed();
    while loaded.changed().await.is_ok() {
        let digests = loaded.borrow_and_update().clone();
        let input = || Input::PluginsReady(digests.clone());
        node.shards.tell_all(input).await;
    }
}

async fn tell_readiness(node: &Node, plugins: &Arc<Plugins>) {
    node.has_started().await;
    for _ in 0..ATTEMPTS_MAX {
        let mut has_all = true;
        for digest in node.membership.catalog().bound_plugins() {
            has_all &= plugins.stage(digest).await.is_ok();
        }
        if has_all {
            break;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    node.has_plugins.store(true, Ordering::Relaxed);
}
