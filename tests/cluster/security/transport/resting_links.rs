//! Links that rest and wake in a large cluster with certificates.

use super::{Registry, Secured};
use crate::harness::texts;
use crate::membership::resting_links::{MEMBERS, QUIET_SETTINGS, TURN, most_links_rest};
use rejoin_wire::proto::v1 as proto;

#[tokio::test]
#[ignore = "long"]
async fn resting_links_carry_requests_and_meet_a_restarted_node() {
    let _turn = TURN.lock().await;
    let registry = Registry::new().await;
    let tls = registry.tls();
    let mut settings = vec![("REJOIN_METRICS", "127.0.0.1:0".to_owned())];
    settings.extend(QUIET_SETTINGS.map(|(name, value)| (name, value.to_owned())));
    let mut secured = Secured::with(registry, (MEMBERS, 0), tls, settings).await;
    let first = secured.node(0).await;
    first.create("notes", proto::Properties::default()).await;
    secured.all_agree().await;

    most_links_rest(&secured.cluster, MEMBERS).await;
    secured.cluster.kill(0).await.expect("it ends");
    secured.cluster.start_node(0).await.expect("it starts");
    secured.all_connected().await;

    let nodes = secured.nodes().await;
    most_links_rest(&secured.cluster, MEMBERS).await;
    for (number, node) in nodes.iter().enumerate() {
        node.put("notes", &number.to_string(), "value").await;
        let found = nodes[0].get("notes", &number.to_string()).await;
        assert_eq!(texts(&found), ["value"]);
    }
    let failed = secured.cluster.stop().await.expect("it can be stopped");
    assert!(failed.is_empty(), "{failed:?}");
}
