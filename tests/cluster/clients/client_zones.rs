//! The Rust client in a cluster of two zones: whom it asks, and what it says and learns about zones.

use crate::harness::{Harness, WAIT_MAX};
use rejoin_client::proto::{self, Quorum};
use rejoin_client::{
    CallRouting, Client, Error, Options, Read, UpdateOptions, Value, WatchEvent, Written,
};
use rejoin_core::limits::pipeline::CLIENT_ALIVE_MS;
use std::collections::BTreeSet;
use std::time::Duration;

async fn connect(harness: &Harness, zone: Option<&str>) -> Client {
    let options = Options {
        deadline: Duration::from_secs(10),
        ..Options::default()
    };
    let routing = CallRouting {
        zone: zone.map(str::to_owned),
        ..CallRouting::default()
    };
    Client::with_routing([harness.cluster.url(0)], options, routing)
        .await
        .unwrap()
}

/// Two of the three nodes of each zone keep a key of `notes`.
async fn two_zones() -> Harness {
    let harness = Harness::in_zones(2, 6, 0, &[("REJOIN_FALLBACK_AFTER", "8s")]).await;
    let properties = proto::Properties {
        replicas_per_zone: Some(2),
        quorum: Quorum::Local.into(),
        ack: proto::Ack::Buffered.into(),
        ..proto::Properties::default()
    };
    harness.node(0).await.create("notes", properties).await;
    harness.all_agree().await;
    harness
}

fn keys() -> impl Iterator<Item = String> {
    (0..20).map(|number| format!("key-{number}"))
}

#[tokio::test]
async fn requests_go_to_primaries_of_the_own_zone_and_can_ask_for_other_zones() {
    let harness = two_zones().await;
    let mut watch = connect(&harness, Some("z1"))
        .await
        .watch("notes")
        .await
        .unwrap();
    let notes = connect(&harness, Some("z2")).await.bucket("notes");
    // With a token, a put that a busy machine makes late is repeated at another primary, which may pass it on.
    let patient = connect(&harness, Some("z2")).await.write_tokens(false);
    let patient = patient.bucket("notes");
    let anywhere = connect(&harness, None).await.bucket("notes");
    for key in keys() {
        let first = patient
            .put(&key, "v")
            .condition(proto::Condition::IfAbsent)
            .await
            .unwrap();
        let second = patient.put(&key, "w").context(first.context).await.unwrap();
        for written in [first.asked, second.asked] {
            assert!(
                harness
                    .cluster
                    .places_in("z2")
                    .into_iter()
                    .any(|place| harness.cluster.url(place) == written)
            );
        }
        assert_eq!(notes.get(&key).with_zones().await.unwrap().zones, ["z2"]);
        assert_eq!(
            anywhere.get(&key).with_zones().await.unwrap().zones,
            anywhere.get(&key).with_zones().await.unwrap().zones
        );
    }
    for node in harness.nodes().await {
        assert_eq!(node.counter("forwards").await, 0);
    }
    let mut changed = BTreeSet::new();
    while changed.len() < keys().count() {
        if let WatchEvent::Changed { key, .. } = tokio::time::timeout(WAIT_MAX, watch.next())
            .await
            .unwrap()
            .unwrap()
        {
            changed.insert(key);
        }
    }

    // Programs of earlier releases match these results without `..`.
    let Written {
        context: _,
        siblings,
        merged: _,
        replicas_answered: _,
        coordinator: _,
        dot: _,
        asked: _,
    } = notes.put("new", "v").await.unwrap();
    let Read {
        found,
        context: _,
        replicas_answered: _,
        asked: _,
    } = notes.get("new").await.unwrap();
    assert_eq!((siblings, found.values().len()), (1, 1));

    let change = |_: &[Value]| Ok::<_, Error>("v");
    for zones in [
        notes
            .put("k", "v")
            .write_zones(2)
            .with_zones()
            .await
            .unwrap()
            .zones,
        notes
            .put("k", "v")
            .quorum(Quorum::Global)
            .with_zones()
            .await
            .unwrap()
            .zones,
        notes
            .get("k")
            .quorum(Quorum::Global)
            .with_zones()
            .await
            .unwrap()
            .zones,
        notes
            .update_with("k", UpdateOptions::default().write_zones(2), change)
            .await
            .unwrap()
            .zones,
        notes
            .delete("k")
            .write_zones(2)
            .with_zones()
            .await
            .unwrap()
            .zones,
    ] {
        assert_eq!(zones, ["z1", "z2"]);
    }
    let refused = notes
        .put("k", "v")
        .write_zones(3)
        .deadline(Duration::from_secs(10))
        .await;
    assert!(!refused.unwrap_err().may_be_stored());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn client_fails_over_when_its_zone_is_silent() {
    let harness = two_zones().await;
    let notes = connect(&harness, Some("z2")).await.bucket("notes");
    for place in harness.cluster.places_in("z2") {
        harness.pause(place).await;
    }
    tokio::time::sleep(Duration::from_millis(2 * CLIENT_ALIVE_MS)).await; // The fault, not a wait for a result.
    for key in keys().take(5) {
        assert_eq!(
            notes.put(&key, "v").with_zones().await.unwrap().zones,
            ["z1"]
        );
        assert_eq!(notes.get(&key).await.unwrap().found.values().len(), 1);
    }
    for place in harness.cluster.places_in("z2") {
        harness.cluster.resume(place);
    }
    harness.end().await;
}
