//! A put that has to be forwarded, while the primary that would get it is frozen.

use super::cluster::{Cluster, key};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutError, PutRequest};
use rejoin_core::limits::SUSPECT_MS;
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Key, NodeId};
use rejoin_core::repair::settings::RepairSettings;

/// A key, its primaries, and the node that keeps no copy of it.
fn scene() -> (Cluster, Key, Vec<NodeId>, NodeId) {
    let settings = RepairSettings {
        sign_of_life_ms: SIGN_OF_LIFE_MS,
        ..RepairSettings::default()
    };
    let cluster = Cluster::with(&["a", "b", "c", "d"], 8, settings);
    let key = key("notes", "k");
    let primaries = cluster.primaries(&key);
    let outsider = cluster.ids().into_iter().find(|id| !primaries.contains(id));
    (cluster, key, primaries, outsider.expect("four nodes"))
}

fn forwarded_to(cluster: &Cluster) -> Vec<&NodeId> {
    let forwards = cluster
        .sent
        .iter()
        .filter(|(.., message)| matches!(message, Message::Forward { .. }));
    forwards.map(|(_, to, _)| to).collect()
}

#[test]
fn put_goes_to_the_next_primary_and_never_to_the_frozen_one() {
    let (mut cluster, key, primaries, via) = scene();
    cluster.silence(primaries[0].clone());
    cluster.put(via.as_str(), &key, "v");
    cluster.run(SIGN_OF_LIFE_MS);
    assert_eq!(cluster.acknowledged, 1);
    assert!(
        cluster.put(via.as_str(), &key, "w"),
        "the second put waits again"
    );
    assert_eq!(forwarded_to(&cluster), [&primaries[1]; 2]);
}

#[test]
fn put_is_stored_as_a_hint_when_all_primaries_are_frozen() {
    let (mut cluster, key, primaries, via) = scene();
    cluster.silence_only(primaries);
    cluster.put(via.as_str(), &key, "v");
    cluster.run(SUSPECT_MS + 2 * SIGN_OF_LIFE_MS);
    assert_eq!((cluster.acknowledged, forwarded_to(&cluster).len()), (1, 0));
}

/// Puts with a request id while the first primary is frozen, and lets so much time pass.
fn put_with_id(is_id_automatic: bool, ms: u64) -> (Cluster, Vec<NodeId>) {
    let (mut cluster, key, primaries, via) = scene();
    cluster.silence(primaries[0].clone());
    let mut request = Box::new(PutRequest::new(
        key,
        Context::default(),
        Version::value("v", 0),
    ));
    request.terms.request_id = "once".into();
    request.terms.is_id_automatic = is_id_automatic;
    cluster.step(
        &via,
        Event::Put {
            client: ClientId(1),
            request,
            timeout_ms: 3_000,
        },
    );
    cluster.run(ms);
    (cluster, primaries)
}

#[test]
fn ordered_write_waits_until_the_first_primary_counts_as_down() {
    let (mut cluster, primaries) = put_with_id(true, SUSPECT_MS);
    assert_eq!(cluster.replies, 0);
    cluster.run(3 * SIGN_OF_LIFE_MS);
    assert_eq!(cluster.acknowledged, 1);
    assert_eq!(forwarded_to(&cluster), [&primaries[1]]);
}

#[test]
fn guarded_write_passes_a_first_primary_as_soon_as_it_is_doubted() {
    let (cluster, primaries) = put_with_id(false, SIGN_OF_LIFE_MS);
    assert_eq!(cluster.acknowledged, 1);
    assert_eq!(forwarded_to(&cluster), [&primaries[1]]);
}

#[test]
fn put_that_a_primary_took_before_it_froze_ends_early_and_is_not_sent_again() {
    let (mut cluster, key, primaries, via) = scene();
    assert!(cluster.put(via.as_str(), &key, "v"));
    cluster.silence(primaries[0].clone());
    cluster.sent.clear();
    cluster.put(via.as_str(), &key, "w");
    assert_eq!(
        cluster.sent.len(),
        1,
        "a primary that has just answered is not probed"
    );
    cluster.run(2_000);
    assert!(
        matches!(cluster.refused[..], [PutError::Unheard { .. }]),
        "{:?}",
        cluster.refused
    );
    assert_eq!(forwarded_to(&cluster), [&primaries[0]]);
}
