//! Keeps a client's view of the cluster up to date: every ten seconds, and as soon as a reply shows that it is stale.
//!
//! Invariant: there is a minimum interval between two downloads of the ring.

use crate::copy_counts;
use crate::membership::Membership;
use rejoin_core::limits::CLIENT_REFRESH_GAP_MS;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::AbortHandle;

/// Keeps refreshing the membership until it is dropped.
#[derive(Debug)]
pub struct Fresh {
    pub membership: Arc<Membership>,
    refreshing: AbortHandle,
}

impl Drop for Fresh {
    fn drop(&mut self) {
        self.refreshing.abort();
    }
}

impl Fresh {
    #[expect(
        clippy::disallowed_methods,
        reason = "runs in the user's program, which has no supervisor"
    )]
    pub fn start(membership: Membership, interval: Duration) -> Self {
        let membership = Arc::new(membership);
        let refreshing = tokio::spawn(keep_fresh(Arc::clone(&membership), interval));
        Self {
            membership,
            refreshing: refreshing.abort_handle(),
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "runs in the user's program, which has no supervisor"
)]
async fn keep_fresh(membership: Arc<Membership>, interval: Duration) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(jittered(interval)) => {}
            () = membership.until_suspected() => {}
        }
        // Before the ring is asked for: it may be the certificate that nobody takes any more.
        let looking = Arc::clone(&membership);
        let looked = tokio::task::spawn_blocking(move || looking.nodes.look_again());
        if let Err(error) = looked.await {
            tracing::warn!(%error, "cannot check the certificates for changes");
        }
        if membership.refresh().await {
            copy_counts::refresh(&membership).await;
        }
        let gap = Duration::from_millis(CLIENT_REFRESH_GAP_MS);
        tokio::time::sleep(jittered(gap)).await;
    }
}

/// Adds jitter, so that clients started together do not refresh together.
fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(0.9 + 0.2 * rand::random::<f64>())
}

#[cfg(test)]
impl Fresh {
    /// A membership with this ring and no refresh.
    pub fn knowing(placement: crate::placement::RoutingTable) -> Self {
        let nodes = crate::nodes::Nodes::default();
        Self {
            membership: Arc::new(Membership::with_ring(nodes, placement)),
            refreshing: tokio::spawn(std::future::pending::<()>()).abort_handle(),
        }
    }
}
