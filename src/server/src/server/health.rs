//! Keeps the statuses of gRPC's health service up to date.
//!
//! Invariant: only the service `readiness` depends on other nodes, so a probe of the others never restarts an isolated node.

use crate::node::{Node, Readiness};
use rejoin_wire::proto::v1::kv_server::SERVICE_NAME;
use std::sync::Arc;
use std::time::Duration;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The node as a whole, and its keys. They serve while it takes part in a cluster.
const MEMBER_SERVICES: [&str; 2] = ["", SERVICE_NAME];
/// Serves while `/readyz?allow=read-only` passes.
const READINESS: &str = "readiness";
/// The node learns once a second which members are up.
const READINESS_INTERVAL: Duration = Duration::from_millis(250);

pub async fn set_not_serving(health: &HealthReporter) {
    set_member(health, ServingStatus::NotServing).await;
    health
        .set_service_status(READINESS, ServingStatus::NotServing)
        .await;
}

/// Says whether the node serves; never ends.
pub async fn report(node: Arc<Node>, mut health: HealthReporter) -> ! {
    tokio::select! {
        never = follow_membership(&node, &health) => never,
        never = follow_readiness(&node, &health) => never,
        () = node.no_longer_serves() => {}
    }
    set_not_serving(&health).await;
    // Health watchers have seen that status, and would keep their connections open.
    let mut closing = node.closing();
    drop(closing.wait_for(|closing| *closing).await);
    for service in MEMBER_SERVICES.into_iter().chain([READINESS]) {
        health.clear_service_status(service).await;
    }
    std::future::pending().await
}

async fn follow_membership(node: &Node, health: &HealthReporter) -> ! {
    loop {
        node.has_started().await;
        set_member(health, ServingStatus::Serving).await;
        node.leaves().await;
        set_member(health, ServingStatus::NotServing).await;
    }
}

async fn follow_readiness(node: &Node, health: &HealthReporter) -> ! {
    let mut reported = ServingStatus::NotServing;
    loop {
        // Disks tend to fill together, and clients must still reach a node to read, and to free space.
        let status = match node.readiness() {
            Readiness::Serving | Readiness::ReadOnly => ServingStatus::Serving,
            _ => ServingStatus::NotServing,
        };
        if std::mem::replace(&mut reported, status) != status {
            health.set_service_status(READINESS, status).await;
        }
        tokio::time::sleep(READINESS_INTERVAL).await;
    }
}

async fn set_member(health: &HealthReporter, status: ServingStatus) {
    for service in MEMBER_SERVICES {
        health.set_service_status(service, status).await;
    }
}
