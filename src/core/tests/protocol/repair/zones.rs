//! Replicas per zone: what crosses between zones, what a client waits for, and what a cut or a change of zones leaves behind.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::zones::{QuorumScope, Zoning};
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::coordinator::request::ReadOptions;
use rejoin_core::coordinator::request::{PutError, PutReply};
use rejoin_core::coordinator::scan::ScanRequest;
use rejoin_core::limits::disk::SICK_AFTER_MS;
use rejoin_core::limits::reads::DISK_WAIT_MS;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::ClientId;
use rejoin_core::names::{Key, NodeId};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::repair::zone_lag::ZoneLag;
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::storage::KeyOrder;

/// The part before the dash is the zone.
const NODES: [&str; 12] = [
    "a-1", "a-2", "a-3", "a-4", "b-1", "b-2", "b-3", "b-4", "c-1", "c-2", "c-3", "c-4",
];
const LOCAL: Zoning = Zoning {
    is_per_zone: true,
    quorum: QuorumScope::Local,
    write_zones: 0,
};

fn settings() -> RepairSettings {
    RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: 0,
        tombstone_horizon_ms: 30_000,
        ..RepairSettings::default()
    }
}

fn cluster(nodes: &[&str], zoning: Zoning, settings: RepairSettings) -> Cluster {
    let mut cluster = Cluster::with(nodes, 8, settings);
    let properties = Properties {
        zoning,
        ..Properties::default()
    };
    cluster.rule(BucketTable::from([(
        key("notes", "k").bucket().clone(),
        properties,
    )]));
    cluster
}

fn fill(cluster: &mut Cluster, count: usize) -> Vec<Key> {
    let keys: Vec<Key> = (0..count)
        .map(|number| key("notes", &format!("k{number}")))
        .collect();
    for key in &keys {
        assert!(cluster.put("a-1", key, "v"), "{:?}", cluster.put_outcome);
    }
    keys
}

fn zone(node: &NodeId) -> &str {
    &node.as_str()[..1]
}

fn silence(cluster: &mut Cluster, zones: &str) {
    let silent = cluster
        .ids()
        .into_iter()
        .filter(|id| zones.contains(zone(id)));
    cluster.silence_only(silent);
}

fn crossings(cluster: &Cluster) -> usize {
    let across = cluster
        .sent
        .iter()
        .filter(|(from, to, _)| zone(from) != zone(to));
    across
        .filter(|(.., message)| {
            matches!(
                message,
                Message::Write { .. } | Message::Forward { .. } | Message::Read { .. }
            )
        })
        .count()
}

fn reply(cluster: &Cluster) -> Box<PutReply> {
    cluster
        .put_outcome
        .clone()
        .expect("an answer")
        .expect("stored")
}

fn lags(cluster: &Cluster, zone: &str) -> Vec<ZoneLag> {
    let lags = cluster
        .machines()
        .flat_map(|machine| machine.zone_lags(cluster.now().monotonic));
    lags.filter(|lag| lag.zone == zone && lag.lag_ms > 0)
        .collect()
}

fn assert_found(cluster: &mut Cluster, via: &str, keys: &[Key]) {
    for key in keys {
        cluster.got = None;
        cluster.get(via, key);
        let got = cluster.got.take().expect("an answer").expect("a quorum");
        assert_eq!(got.versions.len(), 1, "{key} through {via}");
    }
}

#[test]
fn value_crosses_once_to_each_zone_and_reaches_all_nine_replicas() {
    let mut cluster = cluster(&NODES, LOCAL, settings());
    let keys = fill(&mut cluster, 20);
    for via in ["a-2", "b-1", "c-4"] {
        assert_found(&mut cluster, via, &keys);
    }
    cluster.run(10_000);
    assert_eq!(crossings(&cluster), 2 * keys.len());
    assert_eq!(cluster.primaries(&keys[0]).len(), 9);
    cluster.check_settled(&keys);
}

#[test]
fn silent_zones_delay_nothing_and_catch_up_with_one_hint_for_each() {
    let mut cluster = cluster(&NODES, LOCAL, settings());
    silence(&mut cluster, "bc");
    let keys = fill(&mut cluster, 20);
    assert_eq!(reply(&cluster).zones, ["a"]);
    assert_found(&mut cluster, "a-3", &keys);
    cluster.run(60_000);
    assert_eq!(
        lags(&cluster, "b").iter().map(|lag| lag.hints).sum::<u64>(),
        20
    );
    assert!(lags(&cluster, "b").iter().all(|lag| lag.lag_ms > 50_000));
    assert_eq!(lags(&cluster, "a"), []);

    silence(&mut cluster, "");
    cluster.sent.clear();
    cluster.run(30_000);
    assert_eq!(crossings(&cluster), 2 * keys.len());
    cluster.check_settled(&keys);
    assert_eq!(lags(&cluster, "b"), []);
}

#[test]
fn long_cut_leaves_half_of_the_hint_quota_and_lags_until_anti_entropy_has_run() {
    let settings = RepairSettings {
        hints_max: 4,
        anti_entropy_interval_ms: 100_000,
        ..settings()
    };
    let mut cluster = cluster(&NODES, LOCAL, settings);
    silence(&mut cluster, "c");
    let keys = fill(&mut cluster, 40);
    cluster.run(20_000);
    let pending = cluster
        .machines()
        .map(|machine| machine.activity().hints_pending);
    assert_eq!(pending.max(), Some(2));

    silence(&mut cluster, "");
    cluster.run(20_000);
    let behind = lags(&cluster, "c");
    assert!(
        !behind.is_empty() && behind.iter().all(|lag| lag.hints == 0),
        "{behind:?}"
    );
    cluster.run(100_000);
    cluster.check_settled(&keys);
    assert_eq!(lags(&cluster, "c"), []);
}

#[test]
fn zone_gets_the_write_although_its_first_primary_is_down() {
    let mut cluster = cluster(&NODES, LOCAL, settings());
    let mut remote = cluster.primaries(&key("notes", "k0"));
    remote.retain(|id| zone(id) == "b");
    cluster.stop(&remote[0]);
    let keys = fill(&mut cluster, 1);
    assert!(cluster.has(&remote[1], &keys[0]) && cluster.has(&remote[2], &keys[0]));
    cluster.start(remote[0].as_str());
    cluster.sent.clear();
    cluster.run(20_000);
    cluster.check_settled(&keys);
    assert_eq!(crossings(&cluster), 0);
}

#[test]
fn fallback_is_in_the_callers_zone() {
    let mut cluster = cluster(&NODES, LOCAL, settings());
    let key = key("notes", "k");
    let mut local = cluster.primaries(&key);
    local.retain(|id| zone(id) == "a");
    for id in &local[1..] {
        cluster.stop(id);
    }
    assert!(cluster.put(local[0].as_str(), &key, "v"));
    assert_eq!(
        (
            reply(&cluster).replicas_answered,
            reply(&cluster).primaries_answered
        ),
        (2, 1)
    );
    assert_eq!(crossings(&cluster), 2);
}

#[test]
fn write_waits_for_a_second_zone_and_is_refused_once_none_can_be_reached() {
    for zoning in [LOCAL, Zoning::default()] {
        let mut cluster = cluster(
            &NODES,
            Zoning {
                write_zones: 2,
                ..zoning
            },
            settings(),
        );
        let key = key("notes", "k");
        let own = cluster
            .primaries(&key)
            .into_iter()
            .find(|id| zone(id) == "a")
            .expect("one in each zone");
        silence(&mut cluster, "b");
        assert!(cluster.put(own.as_str(), &key, "v"));
        assert_eq!(reply(&cluster).zones, ["a", "c"]);

        silence(&mut cluster, "bc");
        assert!(!cluster.put(own.as_str(), &key, "v"));
        cluster.run(6_000);
        assert!(!cluster.put(own.as_str(), &key, "v"));
        let [unknown @ PutError::Unknown { .. }, PutError::NotStored(_)] = &cluster.refused[..]
        else {
            panic!("{:?}", cluster.refused);
        };
        assert!(
            unknown.to_string().contains("1 of 2 needed zones"),
            "{unknown}"
        );
    }
}

#[test]
fn global_quorum_is_a_majority_of_all_copies() {
    let mut cluster = cluster(
        &NODES[..],
        Zoning {
            quorum: QuorumScope::Global,
            ..LOCAL
        },
        settings(),
    );
    let keys = fill(&mut cluster, 1);
    assert_eq!(reply(&cluster).replicas_answered, 5);
    silence(&mut cluster, "a");
    cluster.get("b-1", &keys[0]);
    let got = cluster.got.expect("an answer").expect("a quorum");
    assert_eq!(got.replicas_answered, 5);
    assert_eq!(got.zones, ["b", "c"]);
}

#[test]
fn bucket_moves_to_replicas_per_zone_and_back_without_a_missed_read() {
    let mut cluster = cluster(&NODES, Zoning::default(), settings());
    let keys = fill(&mut cluster, 40);
    for (zoning, copies) in [(LOCAL, 9), (Zoning::default(), 3)] {
        // While one node has not heard of the edit, nothing is copied.
        cluster.deaf.insert(node("c-4"));
        cluster.edit("notes", |bucket| bucket.zoning = zoning);
        for via in NODES {
            assert_found(&mut cluster, via, &keys[..20]);
        }
        assert!(!cluster.is_filled());
        cluster.deaf.clear();
        cluster.tell_buckets("c-4");
        cluster.run_until(Cluster::is_filled);
        cluster.run(30_000);
        assert_eq!(cluster.primaries(&keys[0]).len(), copies);
        cluster.check_settled(&keys);
    }
}

#[test]
fn zone_is_added_and_another_drained_in_one_change_each() {
    let mut cluster = cluster(&NODES[..8], LOCAL, settings());
    let keys = fill(&mut cluster, 40);
    NODES[8..].iter().for_each(|name| cluster.start(name));
    for members in [&NODES[..], &NODES[4..]] {
        cluster.is_mute = true;
        cluster.change(members, &[]);
        assert_found(&mut cluster, "c-1", &keys);
        cluster.is_mute = false;
        cluster.spread();
        cluster.run_until(|cluster| cluster.placement.is_settled());
        cluster.run(30_000);
        assert_eq!(cluster.primaries(&keys[0]).len(), members.len() / 4 * 3);
        cluster.check_settled(&keys);
    }
}

#[test]
fn tombstones_wait_for_a_zone_that_is_cut_off() {
    let mut cluster = cluster(&NODES, LOCAL, settings());
    let keys = fill(&mut cluster, 16);
    let copies_after_reaping = |cluster: &mut Cluster| {
        cluster.run(20_000);
        for id in cluster.ids() {
            cluster.step(&id, Event::ReapNow);
        }
        cluster.run(60_000);
        let copies = |key| {
            cluster
                .ids()
                .iter()
                .filter(|id| cluster.has(id, key))
                .count()
        };
        keys.iter().map(copies).sum::<usize>()
    };
    silence(&mut cluster, "c");
    for key in &keys {
        cluster.delete("a-1", key);
    }
    assert_eq!(copies_after_reaping(&mut cluster), 9 * keys.len());
    silence(&mut cluster, "");
    assert_eq!(copies_after_reaping(&mut cluster), 0);
}

#[test]
fn put_to_spread_replicas_is_coordinated_in_the_callers_zone() {
    let mut cluster = cluster(&NODES, Zoning::default(), settings());
    let keys = fill(&mut cluster, 20);
    assert_eq!(crossings(&cluster), 2 * keys.len());
}

/// Two of the three replicas in the caller's zone do not read, and the zone has no fallback. The page is due before they would
/// refuse the scan themselves.
fn scan_beside_stalled_disks(are_known: bool) -> Option<usize> {
    let nodes = ["a-1", "a-2", "a-3", "b-1", "b-2", "b-3"];
    let mut cluster = cluster(&nodes, LOCAL, settings());
    let keys = fill(&mut cluster, 3);
    cluster.hang_reads(node("a-2"));
    cluster.hang_reads(node("a-3"));
    if are_known {
        cluster.get("a-1", &keys[0]);
        cluster.run(2 * SICK_AFTER_MS);
    }
    let none = Default::default();
    let request = ScanRequest {
        bucket: keys[0].bucket().clone(),
        span: ScanSpan::new(&none, &none, &none, KeyOrder::Ascending),
        items_max: 100,
        options: ReadOptions::default(),
    };
    let timeout_ms = DISK_WAIT_MS - 1;
    let scan = Event::Scan {
        client: ClientId(0),
        request: Box::new(request),
        timeout_ms,
    };
    cluster.step(&node("a-1"), scan);
    cluster.run(timeout_ms);
    cluster.scanned
}

#[test]
fn local_scan_that_waits_only_for_slow_nodes_asks_the_other_zone() {
    assert_eq!(scan_beside_stalled_disks(true), Some(3));
}

#[test]
fn scan_hears_of_disks_that_stall_while_it_waits() {
    assert_eq!(scan_beside_stalled_disks(false), Some(3));
}
