//! Local quorums and `write_zones` through gRPC, HTTP and the command line.

use super::zoned::{LOCAL, NODES, cut, keys, primaries, read, replicated};
use crate::harness::{Harness, Node, getting, putting};
use crate::support::http_client::Http;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

#[tokio::test]
async fn a_local_write_is_coordinated_in_its_zone_and_reaches_two_replicas_in_every_zone() {
    let harness = Harness::in_zones(3, NODES, 0, &[("REJOIN_ANTI_ENTROPY_INTERVAL", "0")]).await;
    harness.edit(&format!("bucket create b {LOCAL}")).await;
    let node = harness.node(0).await;
    for key in keys() {
        let put = node
            .try_put(putting("b", &key, "v"))
            .await
            .expect("the put");
        assert!(
            ["n1", "n4", "n7"].contains(&put.coordinator.as_str()),
            "{put:?}"
        );
        assert!(put.zones.contains(&"z1".to_owned()), "{put:?}");
        assert_eq!(replicated(&harness, "b", &key).await.siblings.len(), 1);
        let mut zones = Vec::from_iter(
            primaries(&harness, "b", &key)
                .await
                .iter()
                .map(|place| place % 3),
        );
        zones.sort_unstable();
        assert_eq!(zones, [0, 0, 1, 1, 2, 2]);
        let got = node.try_get(getting("b", &key)).await.expect("the get");
        assert_eq!(got.zones, ["z1"]);
    }
    let explained = &harness
        .run(0, "explain b key-0")
        .await
        .expect("it explains")[0];
    assert_eq!(
        (&explained["n"], &explained["is_equal"]),
        (&json!(6), &json!(true))
    );
    assert_ne!(explained["replicas"][0]["zone"], "");
    assert_eq!(node.status().await.shortages, []);
    route_like_a_released_client(&harness, &node).await;
    harness.end().await;
}

/// Released clients know nothing of `zone_nodes`, and take the first `n` of `nodes` for the primaries.
async fn route_like_a_released_client(harness: &Harness, node: &Node) {
    let ring = node
        .connection
        .cluster()
        .ring(proto::RingRequest {})
        .await
        .expect("the ring")
        .into_inner();
    let list = node.preference("b", "routed").await;
    let mut context = bytes::Bytes::new();
    for name in &ring.partitions[list.partition as usize].nodes[..list.n as usize] {
        let place = harness.cluster.names().position(|known| known == name);
        let chosen = harness.node(place.expect("a node")).await;
        let put = proto::PutRequest {
            context,
            ..putting("b", "routed", name)
        };
        context = chosen.try_put(put).await.expect("the put").context;
        assert_eq!(read(&chosen, "b", "routed").await, [name.as_str()]);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn http_takes_zone_options_and_names_the_zones_that_answered() {
    let harness = Harness::in_zones(2, 6, 0, &[]).await;
    let http = Http::at(harness.cluster.url(0));
    let properties = r#"{"replicas_per_zone": 3, "r": 2, "w": 2, "quorum": "local"}"#;
    let created = http.ok("PUT /v1/buckets/b", properties).await;
    assert_eq!(created["bucket"]["properties"]["quorum"], "QUORUM_LOCAL");
    assert_eq!(created["bucket"]["properties"]["n"], 3);
    harness.all_agree().await;

    let both = json!(["z1", "z2"]);
    assert_eq!(
        http.ok("PUT /v1/buckets/b/keys/k?write_zones=2", "v").await["zones"],
        both
    );
    for (query, zones) in [("", "z1"), ("?quorum=global", "z1, z2")] {
        let got = http.ask(&format!("GET /v1/buckets/b/keys/k{query}")).await;
        assert_eq!((got.status, got.header("rejoin-zones")), (200, zones));
    }
    let line = r#"{"key": "k", "quorum": "global"}"#;
    assert_eq!(
        http.ok("POST /v1/buckets/b/batch/get", line).await["zones"],
        both
    );
    let line = r#"{"key": "other", "value": "v", "write_zones": 2}"#;
    assert_eq!(
        http.ok("POST /v1/buckets/b/batch/put", line).await["zones"],
        both
    );
    assert_eq!(
        http.ok("DELETE /v1/buckets/b/keys/k?quorum=global", "")
            .await["zones"],
        both
    );
    for query in ["quorum=near", "write_zones=3", "write_zones=999", "w=4"] {
        let refused = http
            .send(&format!("PUT /v1/buckets/b/keys/bad?{query}"), &[], "v")
            .await;
        assert_eq!(refused.status, 400, "{query}: {refused:?}");
    }
    assert_eq!(http.ask("GET /v1/buckets/b/keys/bad").await.status, 404);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_zone_that_is_cut_off_serves_the_requests_that_ask_for_a_local_quorum() {
    let harness = Harness::in_zones(2, 4, 0, &[]).await;
    harness.edit("bucket create b --replicas-per-zone 2").await;
    cut(&harness, "z1");
    harness.node(0).await.reaches(1).await;
    for line in [
        "put b k v",
        "put b k w --replace",
        "put b k x --dry-run",
        "get b k",
        "scan b",
        "delete b k",
        "put b new v --if-absent",
    ] {
        harness.run(0, line).await.expect_err(line);
        harness
            .run(0, &format!("{line} --quorum local"))
            .await
            .expect(line);
    }
    let http = Http::at(harness.cluster.url(0));
    let guarded = http
        .send(
            "PUT /v1/buckets/b/keys/h?quorum=local",
            &[("if-none-match", "\"other\"")],
            "v",
        )
        .await;
    assert_eq!(guarded.json()["zones"], json!(["z1"]), "{guarded:?}");
    let line = "put b k v --quorum local --write-zones 2";
    let error = harness.run(0, line).await.expect_err(line);
    assert!(error.contains("zone"), "{error}");
    let shortage = &harness.node(0).await.status().await.shortages[0];
    assert_eq!((shortage.n, shortage.owners_min), (4, 2));
    harness.end().await;
}
