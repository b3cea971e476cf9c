//! Partitions that go to other owners, and copies that are where they do not belong (Dynamo 4.9, 6.5).

use super::cluster::{Cluster, key, node};
use super::{filled, first_key_only, keys, moved};
use rejoin_core::coordinator::request::{GetRequest, ReadOptions};
use rejoin_core::limits::{
    BACKGROUND_RATE_MAX, BACKGROUND_RATE_MIN, BATCHED_RECORDS_PER_ITEM, TRANSFERS_MAX,
};
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::repair::transfer::TransferStage;
use rejoin_core::ring::duties::Duty;
use rejoin_core::ring::partition::PartitionId;

/// Until every partition is with its new owners and no stray copy is left.
fn settle(cluster: &mut Cluster) {
    cluster.run(60_000);
    assert!(cluster.placement.is_settled(), "{:?}", cluster.told);
}

#[test]
fn s4_9_a_node_that_joins_is_given_its_partitions_and_the_givers_keep_nothing() {
    let keys = keys(300);
    let mut cluster = filled(&["a", "b", "c", "d"], 16, &keys);
    cluster.start("e");
    cluster.change(&["a", "b", "c", "d", "e"], &[]);
    settle(&mut cluster);
    cluster.check_settled(&keys);
    assert!(keys.iter().any(|key| cluster.has(&node("e"), key)));
    let handed_over: u64 = cluster
        .machines()
        .map(|machine| machine.activity().strays_handed_over)
        .sum();
    assert!(handed_over > 0, "old owners have dropped their copies");
    for machine in cluster.machines() {
        assert_eq!((machine.transfers().len(), machine.exchanges()), (0, 0));
    }
}

#[test]
fn an_heir_that_has_not_heard_of_the_change_confirms_no_transfer() {
    // Empty partitions have equal trees, so no record is sent that the heir could refuse.
    let mut cluster = Cluster::of(&["a", "b", "c", "d"], 16);
    let heir = node("d");
    let unaware = cluster.stop(&heir).expect("it is up");
    cluster.is_mute = true;
    cluster.change(&["b", "c", "d"], &[]);
    cluster.resume(heir.clone(), unaware);
    cluster.run(10_000);
    let placement = &cluster.placement;
    let inherited = |partition: &PartitionId| {
        let pending = placement.preference_list(*partition, 3).pending;
        pending.contains(&heir)
    };
    let inherited: Vec<_> = placement.unsettled().filter(inherited).collect();
    assert!(!inherited.is_empty());
    for partition in inherited {
        let report = (node("a"), partition.0, TransferStage::Copied);
        assert!(!cluster.told.contains(&report), "{report:?}");
    }
    cluster.is_mute = false;
    cluster.spread();
    settle(&mut cluster);
}

#[test]
fn s4_9_a_node_that_leaves_gives_away_all_it_has() {
    let keys = keys(200);
    let mut cluster = filled(&["a", "b", "c", "d", "e"], 16, &keys);
    cluster.change(&["a", "b", "c", "d"], &[]);
    settle(&mut cluster);
    cluster.check_settled(&keys);
    assert!(keys.iter().all(|key| !cluster.has(&node("e"), key)));
}

#[test]
fn s4_9_what_a_dead_node_held_is_taken_from_those_that_are_left() {
    let keys = keys(200);
    let mut cluster = filled(&["a", "b", "c", "d", "e"], 16, &keys);
    cluster.stop(&node("e"));
    cluster.change(&["a", "b", "c", "d"], &["e"]);
    settle(&mut cluster);
    cluster.check_settled(&keys);
}

#[test]
fn released_is_told_once_and_after_copied_by_everybody_who_moves_something() {
    let keys = keys(100);
    let mut cluster = filled(&["a", "b", "c", "d"], 8, &keys);
    cluster.start("e");
    cluster.change(&["a", "b", "c", "d", "e"], &[]);
    settle(&mut cluster);
    for partition in 0..8 {
        let told = cluster.told.iter().filter(|(_, at, _)| *at == partition);
        let stages: Vec<TransferStage> = told.map(|(_, _, stage)| *stage).collect();
        let half = stages.len() / 2;
        assert!(
            stages[..half]
                .iter()
                .all(|stage| *stage == TransferStage::Copied)
        );
        assert!(
            stages[half..]
                .iter()
                .all(|stage| *stage == TransferStage::Released)
        );
        let movers = cluster
            .placement
            .movers(rejoin_core::ring::partition::PartitionId(partition));
        assert_eq!(half, movers.len(), "{:?}", cluster.told);
    }
}

#[test]
fn a_giver_that_releases_takes_no_writes_at_once_and_nothing_is_lost() {
    let keys = keys(60);
    let mut cluster = filled(&["a", "b", "c", "d"], 4, &keys);
    cluster.start("e");
    cluster.is_mute = true;
    cluster.change(&["a", "b", "c", "d", "e"], &[]);
    cluster.run(60_000);
    assert!(
        cluster
            .told
            .iter()
            .all(|(_, _, stage)| *stage == TransferStage::Copied)
    );
    for key in &keys {
        assert!(cluster.put("a", key, "while copied"));
    }
    // Everybody hears that all is copied; nobody hears of any release.
    cluster.spread();
    cluster.run(60_000);
    assert!(!cluster.placement.is_settled());
    let mut refused = 0;
    let mut acknowledged: Vec<bool> = Vec::new();
    for key in &keys {
        let holders = cluster.primaries(key);
        let before: Vec<_> = holders.iter().map(|id| cluster.object(id, key)).collect();
        acknowledged.push(cluster.put("a", key, "while released"));
        for (id, before) in holders.iter().zip(before) {
            let duties = cluster
                .placement
                .duties(cluster.placement.partition_of(key), cluster.copies(key));
            let gives = matches!(duties.get(id), Some(Duty::Give(_)));
            let is_same = cluster.object(id, key) == before;
            assert_eq!(gives, is_same, "{key} at {id}");
            refused += u32::from(gives);
        }
    }
    assert!(refused > 0);
    cluster.is_mute = false;
    cluster.spread();
    settle(&mut cluster);
    for id in cluster.ids() {
        cluster.step(&id, Event::ExchangeNow);
    }
    cluster.run(60_000);
    cluster.check_settled(&keys);
    for (key, acknowledged) in keys.iter().zip(acknowledged) {
        let holder = cluster.primaries(key).remove(0);
        let versions = cluster.object(&holder, key).versions().count();
        assert_eq!(
            versions,
            2 + usize::from(acknowledged),
            "the blind writes of {key}"
        );
    }
}

#[test]
fn a_transfer_goes_on_after_a_restart_and_moves_only_what_is_missing() {
    let keys = keys(2_000);
    let mut cluster = filled(&["a", "b", "c"], 4, &keys);
    cluster.start("d");
    cluster.change(&["a", "b", "c", "d"], &[]);
    let at_d = |cluster: &Cluster| {
        keys.iter()
            .filter(|key| cluster.has(&node("d"), key))
            .count()
    };
    cluster.alter = first_key_only;
    cluster.run_until(|cluster| at_d(cluster) >= 60);
    cluster.alter = |_| {};
    let held = at_d(&cluster);
    assert!(held < 1_000, "{held} of them are there");
    for name in ["a", "b", "c", "d"] {
        cluster.start(name);
    }
    cluster.sent.clear();
    settle(&mut cluster);
    cluster.check_settled(&keys);
    let given = moved(&cluster);
    let wanted = at_d(&cluster);
    assert!(
        given <= wanted - held,
        "{given} were given; {held} of {wanted} were there"
    );
}

#[test]
fn a_new_change_cancels_the_old_one() {
    let keys = keys(200);
    let mut cluster = filled(&["a", "b", "c", "d"], 8, &keys);
    cluster.start("e");
    cluster.change(&["a", "b", "c", "d", "e"], &[]);
    cluster.run(5);
    cluster.change(&["a", "b", "c", "d"], &[]);
    settle(&mut cluster);
    cluster.check_settled(&keys);
    assert!(
        keys.iter().all(|key| !cluster.has(&node("e"), key)),
        "given back"
    );
}

#[test]
fn the_stop_button_stops_transfers_and_lets_them_go_on() {
    let keys = keys(3_000);
    let mut cluster = filled(&["a", "b", "c", "d"], 4, &keys);
    cluster.start("e");
    cluster.hang_syncs(node("e")); // So that no transfer ends before the pause.
    cluster.change(&["a", "b", "c", "d", "e"], &[]);
    (0..100)
        .find(|_| {
            cluster
                .ids()
                .iter()
                .for_each(|id| cluster.step(id, Event::Tick));
            cluster.deliver();
            cluster.stored("e") > 0
        })
        .expect("the transfers begin");
    for id in cluster.ids() {
        cluster.step(&id, Event::Pause(true));
        assert_eq!(cluster.machine(&id).exchanges(), 0);
    }
    cluster.cure_disks();
    cluster.run(10);
    cluster.sent.clear();
    cluster.run(60_000);
    assert!(cluster.sent.is_empty(), "{:?}", cluster.sent.first());
    assert!(!cluster.placement.is_settled());
    for id in cluster.ids() {
        cluster.step(&id, Event::Pause(false));
    }
    settle(&mut cluster);
    cluster.check_settled(&keys);
}

#[test]
fn a_shard_has_a_bounded_number_of_transfers_at_a_time_and_tells_how_far_they_are() {
    let keys = keys(400);
    let mut cluster = filled(&["a", "b", "c", "d"], 32, &keys);
    cluster.start("e");
    cluster.change(&["a", "b", "c", "d", "e"], &[]);
    let mut seen = 0;
    for _ in 0..2_000 {
        for machine in cluster.machines() {
            assert!(machine.exchanges() <= TRANSFERS_MAX + 1, "and one stray");
        }
        let told = cluster.machine(&node("a")).transfers();
        seen += usize::from(
            told.iter()
                .any(|t| t.stage == TransferStage::Copying && t.left > 0),
        );
        cluster.run(1);
    }
    assert!(seen > 0);
    settle(&mut cluster);
}

/// A copy that lies at a node which is no owner.
fn with_a_stray() -> (Cluster, rejoin_core::names::Key) {
    let stray = key("notes", "stray");
    let mut cluster = Cluster::of(&["a", "b", "c", "d"], 4);
    let first = cluster.put_to_one(&stray, "precious");
    let disk = cluster.disk(&first).clone();
    let owners = cluster.primaries(&stray);
    let outsider = cluster.ids().into_iter().find(|id| !owners.contains(id));
    let outsider = outsider.expect("four nodes, three copies");
    // The owners lose it; the outsider finds it on the disk that it starts on.
    for id in &owners {
        cluster.wipe(id.as_str());
    }
    cluster.node_mut(&outsider).disk = disk;
    cluster.stop(&outsider);
    (cluster, stray)
}

#[test]
fn a_stray_copy_goes_to_all_owners_and_only_then_away() {
    let (mut cluster, stray) = with_a_stray();
    let owners = cluster.primaries(&stray);
    let outsider = ["a", "b", "c", "d"]
        .into_iter()
        .find(|name| !owners.contains(&node(name)));
    let outsider = outsider.expect("four nodes, three copies");
    cluster.start(owners[0].as_str());
    cluster.start(owners[1].as_str());
    cluster.start(outsider);
    cluster.run(60_000);
    assert!(
        cluster.has(&node(outsider), &stray),
        "the third owner has not confirmed"
    );
    cluster.start(owners[2].as_str());
    cluster.run(60_000);
    cluster.check_settled(&[stray]);
    let activity = cluster.machine(&node(outsider)).activity();
    assert_eq!(activity.strays_handed_over, 1);
}

/// A second in which `a` keeps its clients waiting; how fast it then works for others.
fn wait_for_a_second(cluster: &mut Cluster) -> u64 {
    second_of_gets(cluster, 500)
}

/// The gets wait for a silent peer, and so long for `a` itself.
fn second_of_gets(cluster: &mut Cluster, local_wait_ms: u64) -> u64 {
    let before = cluster.replies;
    for client in 0..5 {
        let request = GetRequest {
            key: key("notes", "key-1"),
            options: ReadOptions {
                r: Some(3),
                ..ReadOptions::default()
            },
        };
        let client = ClientId(1_000_000 + cluster.sim.now_ms * 10 + client);
        let event = Event::Get {
            client,
            request,
            timeout_ms: 500,
        };
        cluster.step(&node("a"), event);
        cluster.machine_mut(&node("a")).on_wait(local_wait_ms);
    }
    cluster.run(1_000);
    assert_eq!(cluster.replies, before + 5);
    cluster.machine(&node("a")).activity().background_rate
}

#[test]
fn s6_5_waiting_for_other_nodes_does_not_slow_background_work() {
    let mut cluster = filled(&["a", "b", "c"], 1, &keys(2));
    cluster.silence(node("c"));
    for _ in 0..12 {
        assert_eq!(second_of_gets(&mut cluster, 0), BACKGROUND_RATE_MAX);
    }
}

#[test]
fn s6_5_clients_that_do_not_wait_hold_up_no_hints() {
    let taken_ms = |has_clients: bool| {
        let settings = RepairSettings {
            anti_entropy_interval_ms: 0,
            ..RepairSettings::default()
        };
        let mut cluster = Cluster::with(&["a", "b", "c"], 1, settings);
        cluster.silence(node("c"));
        for number in 0..1_000 {
            assert!(cluster.put("a", &key("notes", &format!("key-{number}")), "missed by c"));
        }
        cluster.run(20_000);
        cluster.end_silence();
        let mut begun_ms = None;
        for _ in 0..6_000 {
            if has_clients {
                cluster.get("a", &key("notes", "other"));
            }
            cluster.run(10);
            let kept = cluster.machine(&node("a")).hints();
            match kept.iter().map(|backlog| backlog.count).sum() {
                0 => return cluster.sim.now_ms - begun_ms.expect("there were hints"),
                1_000_usize => {}
                _ => begun_ms = begun_ms.or(Some(cluster.sim.now_ms)),
            }
        }
        panic!("the hints stay");
    };
    let (alone, beside) = (taken_ms(false), taken_ms(true));
    assert!(alone < 500 && beside < 500, "{alone} and {beside} ms");
}

#[test]
fn s6_5_hints_give_way_to_clients_that_wait() {
    let settings = RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: 0,
        ..RepairSettings::default()
    };
    let mut cluster = Cluster::with(&["a", "b", "c"], 1, settings);
    let keys: Vec<_> = (0..2_000)
        .map(|n| key("notes", &format!("key-{n}")))
        .collect();
    cluster.silence(node("c"));
    for key in &keys {
        assert!(cluster.put("a", key, "missed by c"));
    }
    cluster.run(10_000);
    let kept = |cluster: &Cluster| -> usize {
        let waiting = ["a", "b"].map(|name| cluster.machine(&node(name)).hints());
        waiting.iter().flatten().map(|waiting| waiting.count).sum()
    };
    assert_eq!(kept(&cluster), keys.len());
    let rates: Vec<u64> = (0..12).map(|_| wait_for_a_second(&mut cluster)).collect();
    assert_eq!(rates.last(), Some(&BACKGROUND_RATE_MIN), "{rates:?}");
    cluster.silence_only([node("b")]); // Clients of `a` go on waiting.
    for _ in 0..60 {
        wait_for_a_second(&mut cluster);
        if kept(&cluster) < keys.len() {
            break;
        }
    }
    let before = kept(&cluster);
    for _ in 0..2 {
        wait_for_a_second(&mut cluster);
    }
    let delivered = before - kept(&cluster);
    // At the floor, sixteen slices of hints a second.
    assert!(
        (450..550).contains(&delivered),
        "{delivered} hints in two seconds"
    );
    cluster.end_silence();
    cluster.run(10_000);
    assert_eq!(kept(&cluster), 0, "nobody asks any more");
    assert!(keys.iter().all(|key| cluster.has(&node("c"), key)));
}

/// How long it takes until `c`, which is back, has all that it missed, if clients of `a` have waited now and then before.
fn handed_over_after_ms(slow_seconds: usize) -> u64 {
    let settings = RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: 0,
        ..RepairSettings::default()
    };
    let mut cluster = Cluster::with(&["a", "b", "c"], 1, settings);
    let keys: Vec<_> = (0..300)
        .map(|n| key("notes", &format!("key-{n}")))
        .collect();
    cluster.silence(node("c"));
    for key in &keys {
        assert!(cluster.put("a", key, "missed by c"));
    }
    cluster.run(120_000);
    for _ in 0..slow_seconds {
        wait_for_a_second(&mut cluster);
    }
    cluster.end_silence();
    let before_ms = cluster.sim.now_ms;
    cluster.run_until(|cluster| {
        let waiting = ["a", "b"].map(|name| cluster.machine(&node(name)).hints());
        waiting.iter().flatten().all(|waiting| waiting.count == 0)
    });
    cluster.sim.now_ms - before_ms
}

#[test]
fn s6_5_hints_move_in_a_cluster_that_nobody_asks_any_more_though_it_was_slow_before() {
    let (never, before) = (handed_over_after_ms(0), handed_over_after_ms(2));
    assert!(
        before <= never + 20_000,
        "{before} ms after slow requests, {never} ms without"
    );
    let long_before = handed_over_after_ms(12);
    assert!(
        long_before <= never + 20_000,
        "{long_before} ms from the floor, {never} ms without"
    );
}

#[test]
fn s6_5_transfers_give_way_to_clients_that_wait() {
    let keys = keys(300);
    let rate = |cluster: &Cluster| cluster.machine(&node("a")).activity().background_rate;
    let mut cluster = filled(&["a", "b", "c"], 1, &keys);
    assert_eq!(rate(&cluster), BACKGROUND_RATE_MAX);
    cluster.wipe("c");
    cluster.silence(node("c"));
    let rates: Vec<u64> = (0..12).map(|_| wait_for_a_second(&mut cluster)).collect();
    assert!(rates.is_sorted_by(|a, b| a >= b), "{rates:?}");
    assert_eq!(*rates.last().expect("twelve"), BACKGROUND_RATE_MIN);
    // At the floor the work goes on, slowly, as long as clients wait.
    cluster.silence_only([node("b")]);
    cluster.start("c");
    cluster.step(&node("a"), Event::ExchangeNow);
    let held = |cluster: &Cluster| {
        let held = keys.iter().filter(|key| cluster.has(&node("c"), key));
        held.count()
    };
    for _ in 0..60 {
        wait_for_a_second(&mut cluster);
        if held(&cluster) > 0 {
            break;
        }
    }
    let before = held(&cluster);
    for _ in 0..2 {
        wait_for_a_second(&mut cluster);
    }
    let moved = held(&cluster) - before;
    assert!(
        (BACKGROUND_RATE_MIN..=2 * BACKGROUND_RATE_MIN * BATCHED_RECORDS_PER_ITEM)
            .contains(&(moved as u64)),
        "{moved} keys in two seconds"
    );
    cluster.end_silence();
    cluster.step(&node("a"), Event::ExchangeNow);
    cluster.run(300_000);
    cluster.check_settled(&keys);
    cluster.put("a", &keys[0], "quick");
    assert_eq!(
        rate(&cluster),
        BACKGROUND_RATE_MAX,
        "clients are well again"
    );
}

#[test]
fn a_node_that_does_not_know_its_buckets_yet_says_nothing_of_its_transfers() {
    let keys = keys(80);
    let mut cluster = filled(&["a", "b", "c"], 4, &keys);
    cluster.is_mute = true;
    cluster.change(&["b", "c", "d"], &[]);
    for name in ["a", "b", "c", "d"] {
        cluster.start_ignorant(name);
    }
    cluster.told.clear();
    cluster.spread();
    cluster.run(10_000);
    assert!(cluster.told.is_empty(), "{:?}", cluster.told);
    cluster.is_mute = false;
    for name in ["a", "b", "c", "d"] {
        cluster.start(name);
    }
    settle(&mut cluster);
    cluster.check_settled(&keys);
}
