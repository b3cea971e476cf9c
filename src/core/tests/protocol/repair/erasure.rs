//! When a user's bytes leave the store: the table in `docs/security.md`.
//!
//! Invariant: the bytes are searched for in every stored item, of whatever kind.

use super::cluster::{Cluster, key, node};
use bytes::Bytes;
use rejoin_core::bucket::Policy;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::causality::trail::{Receipt, RequestTag, Trail};
use rejoin_core::coordinator::request::{GetRequest, ReadOptions, Ttl};
use rejoin_core::limits::REAP_INTERVAL_MS_MAX;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Key};
use rejoin_core::repair::inquiry::TreeQuery;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::replica::storage::Storage;
use rejoin_sim::consumer::Consumer;

const ALL: [&str; 3] = ["a", "b", "c"];
const NONE: [&str; 0] = [];
const SECRET: &str = "4111-1111";
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
const AGE_MS: u64 = 120_000;
/// One step of the cutoff, one poll, and the sweep.
const LATE_MS: u64 = AGE_MS / 24 + 2_000;

fn cart() -> Key {
    key("notes", "cart")
}

fn merging(mut cluster: Cluster) -> Cluster {
    cluster.edit("notes", |bucket| {
        bucket.policy = Policy::LastWriteWins;
        bucket.merge_on_put = true;
        bucket.retention.age_ms = AGE_MS;
    });
    cluster.run(1_000);
    cluster
}

/// Leaves the secret in the merge log only.
fn overwrite(cluster: &mut Cluster, key: &Key) {
    for value in [SECRET, "public"] {
        assert!(cluster.put("a", key, value));
        cluster.run(1);
    }
}

fn with_logged_secret() -> Cluster {
    let mut cluster = merging(reaping_rarely());
    overwrite(&mut cluster, &cart());
    assert_eq!(holders(&cluster), ALL);
    cluster
}

fn holders(cluster: &Cluster) -> Vec<&'static str> {
    let has_secret = |bytes: &Bytes| {
        bytes
            .windows(SECRET.len())
            .any(|part| part == SECRET.as_bytes())
    };
    let holds = |name: &&str| {
        let everything = Bytes::new()..Bytes::from_static(&[0xff]);
        let items = cluster
            .disk(&node(name))
            .scan(everything, usize::MAX)
            .expect("a good disk");
        items
            .iter()
            .any(|(place, value)| has_secret(place) || has_secret(value))
    };
    ALL.into_iter().filter(holds).collect()
}

fn exchange(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ExchangeNow);
    }
    cluster.run(5_000);
}

fn reap(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ReapNow);
    }
    cluster.run(40_000);
}

fn add_feed(cluster: &mut Cluster) {
    let limits = FeedLimits {
        age_ms: AGE_MS,
        bytes: 1 << 20,
    };
    cluster.edit("notes", |bucket| bucket.feed = Some(limits));
    // The first consumer opens the journals.
    let mut consumer = Consumer::new(cluster.placement.partitions().count());
    cluster.follow("a", &mut consumer);
}

fn assert_equal_trees(cluster: &mut Cluster) {
    cluster.sent.clear();
    exchange(cluster);
    let queries = Vec::from_iter(
        cluster
            .sent
            .iter()
            .filter_map(|(_, _, message)| match message {
                Message::Repair { ask, .. } => Some(&**ask),
                _ => None,
            }),
    );
    assert!(queries.contains(&&TreeQuery::Root));
    assert!(!queries.contains(&&TreeQuery::Leaves));
}

/// No walk for dead keys begins within a test.
fn reaping_rarely() -> Cluster {
    let settings = RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: REAP_INTERVAL_MS_MAX,
        tombstone_horizon_ms: 30_000,
        hints_max: 0,
        ..RepairSettings::default()
    };
    Cluster::with(&ALL, 2, settings)
}

#[test]
fn merge_log_of_a_live_key_expires_without_a_write() {
    let mut cluster = with_logged_secret();
    exchange(&mut cluster);
    cluster.run(AGE_MS - 5_100);
    assert_eq!(holders(&cluster), ALL);
    cluster.run(LATE_MS);
    assert_eq!(holders(&cluster), NONE);
    assert_eq!(cluster.object(&node("a"), &cart()).values().count(), 1);
    cluster.start("c"); // It builds its trees anew, while the others have updated theirs.
    assert_equal_trees(&mut cluster);
}

#[test]
fn entries_of_an_earlier_process_expire_on_a_nearly_full_disk_with_a_member_down() {
    let mut cluster = with_logged_secret();
    for number in 0..200 {
        overwrite(&mut cluster, &key("notes", &format!("key-{number}")));
    }
    cluster.stop(&node("c"));
    for name in ["a", "b"] {
        cluster.start(name);
        cluster.step(&node(name), Event::Room(DiskSpace::Low));
    }
    cluster.run(AGE_MS + LATE_MS);
    assert_eq!(holders(&cluster), ["c"]);
    cluster.start("c");
    cluster.run(LATE_MS);
    assert_eq!(holders(&cluster), NONE);
}

#[test]
fn sweep_reads_only_the_records_of_expired_entries_and_returns_for_the_others() {
    let mut cluster = with_logged_secret();
    cluster.run(AGE_MS / 2);
    for number in 0..20 {
        overwrite(&mut cluster, &key("notes", &format!("key-{number}")));
    }
    cluster.start("a");
    cluster.run(5_000);
    let stored = cluster.stored("a");
    cluster.disk(&node("a")).borrow().records_read.take();
    cluster.run(AGE_MS / 2 + LATE_MS);
    let read = cluster.disk(&node("a")).borrow().records_read.get();
    assert_eq!(cluster.stored("a"), stored - 1);
    assert!(read <= 1, "{read}");
    cluster.run(AGE_MS / 2);
    assert_eq!(holders(&cluster), NONE);
}

#[test]
fn replica_that_cannot_delete_spreads_no_expired_entry_and_catches_up() {
    let mut cluster = with_logged_secret();
    cluster.set_read_only(&node("c"), true);
    cluster.run(AGE_MS + LATE_MS);
    let writes = cluster.storage_writes();
    exchange(&mut cluster);
    assert_eq!(cluster.storage_writes(), writes);
    cluster.wipe("b");
    cluster.start("b");
    let request = GetRequest {
        key: cart(),
        options: ReadOptions {
            r: Some(3),
            ..ReadOptions::default()
        },
    };
    let get = Event::Get {
        client: ClientId(0),
        request,
        timeout_ms: 5_000,
    };
    cluster.step(&node("c"), get);
    cluster.run_until(|cluster| cluster.has(&node("b"), &cart()));
    assert_eq!(holders(&cluster), ["c"]);
    cluster.set_read_only(&node("c"), false);
    cluster.run(15_000);
    assert_eq!(holders(&cluster), NONE);
}

/// Only a hint that is delivered between the expiry and the sweep can show that, so the owner returns at various times.
#[test]
fn hint_carries_no_expired_entry() {
    let mut is_shown = false;
    for away_ms in (AGE_MS - 15_000..AGE_MS + LATE_MS).step_by(1_000) {
        let settings = RepairSettings {
            anti_entropy_interval_ms: 0,
            ..RepairSettings::default()
        };
        let mut cluster = merging(Cluster::with(&ALL, 2, settings));
        cluster.silence(node("c"));
        overwrite(&mut cluster, &cart());
        let expired_at_ms = cluster.sim.now_ms + AGE_MS + 100;
        cluster.run(away_ms);
        cluster.end_silence();
        cluster.run_until(|cluster| cluster.has(&node("c"), &cart()));
        if cluster.sim.now_ms > expired_at_ms {
            let holders = holders(&cluster);
            assert!(!holders.contains(&"c"), "away for {away_ms} ms");
            is_shown |= holders == ["a", "b"];
        }
    }
    assert!(is_shown, "the sweep always came first");
}

#[test]
fn restore_brings_back_an_entry_only_within_its_retention() {
    let mut source = with_logged_secret();
    let machine = source.machine_mut(&node("a"));
    let (record, replaced) = machine.inspect(&cart()).expect("a good disk");
    let saved = vec![BackupRecord {
        key: cart(),
        object: record.object,
        replaced,
    }];
    for (later_ms, wanted) in [(AGE_MS / 2, &ALL[..]), (2 * AGE_MS, &NONE[..])] {
        let mut cluster = merging(reaping_rarely());
        cluster.run(later_ms);
        let restore = Event::Restore {
            client: ClientId(1),
            saved: saved.clone(),
            timeout_ms: 5_000,
        };
        cluster.step(&node("a"), restore);
        cluster.deliver();
        assert!(cluster.has(&node("c"), &cart()));
        assert_eq!(holders(&cluster), wanted);
    }
}

#[test]
fn forward_jump_of_all_clocks_neither_shortens_nor_prolongs_the_retention() {
    let mut cluster = with_logged_secret();
    for name in ALL {
        cluster.set_ahead(node(name), DAY_MS);
    }
    assert!(cluster.put("a", &cart(), "after the jump"));
    cluster.run(AGE_MS - 100);
    assert_eq!(holders(&cluster), ALL);
    overwrite(&mut cluster, &cart());
    cluster.run(AGE_MS + LATE_MS);
    assert_eq!(holders(&cluster), NONE);
}

#[test]
fn merge_by_a_clock_that_is_far_behind_gets_its_whole_retention() {
    let mut cluster = merging(reaping_rarely());
    for name in ["b", "c"] {
        cluster.set_ahead(node(name), DAY_MS);
        cluster.start(name);
    }
    cluster.run(1_000);
    overwrite(&mut cluster, &cart());
    cluster.run(AGE_MS - 100);
    assert_eq!(holders(&cluster), ALL);
    cluster.run(LATE_MS);
    assert_eq!(holders(&cluster), NONE);
    assert_equal_trees(&mut cluster);
}

#[test]
fn sibling_leaves_with_the_write_that_has_seen_it() {
    let mut cluster = reaping_rarely();
    overwrite(&mut cluster, &cart());
    assert_eq!(holders(&cluster), ALL);
    cluster.put_over("a", &cart(), "resolved");
    assert_eq!(holders(&cluster), NONE);
}

#[test]
fn ancestor_leaves_when_it_is_displaced_or_its_key_is_deleted() {
    let endings: [fn(&mut Cluster); 2] = [
        |cluster| cluster.put_over("a", &cart(), "third"),
        |cluster| cluster.delete("a", &cart()),
    ];
    for end in endings {
        let mut cluster = reaping_rarely();
        cluster.edit("notes", |bucket| bucket.ancestors = 1);
        assert!(cluster.put("a", &cart(), SECRET));
        cluster.put_over("a", &cart(), "second");
        assert_eq!(holders(&cluster), ALL);
        end(&mut cluster);
        assert_eq!(holders(&cluster), NONE);
    }
}

#[test]
fn name_of_a_deleted_key_leaves_with_its_tombstone() {
    let mut cluster = merging(reaping_rarely());
    let named = key("notes", SECRET);
    overwrite(&mut cluster, &named);
    cluster.delete("a", &named);
    cluster.run(AGE_MS + LATE_MS);
    assert_eq!(holders(&cluster), ALL);
    reap(&mut cluster);
    assert_eq!(holders(&cluster), NONE);
}

#[test]
fn expired_value_leaves_by_itself_unless_it_has_a_live_sibling() {
    for has_sibling in [false, true] {
        let mut cluster = reaping_rarely();
        cluster.begin_lasting_put("a", &cart(), SECRET, Ttl::Of(1_000));
        cluster.deliver();
        if has_sibling {
            assert!(cluster.put("a", &cart(), "public"));
        }
        assert_eq!(holders(&cluster), ALL);
        cluster.run(600_000); // Beyond the allowance for clocks that differ.
        reap(&mut cluster);
        if has_sibling {
            assert_eq!(holders(&cluster), ALL);
            cluster.put_over("a", &cart(), "resolved");
        }
        assert_eq!(holders(&cluster), NONE);
    }
}

#[test]
fn receipt_leaves_with_the_first_write_after_a_day_or_after_32_later_ones() {
    let mut cluster = reaping_rarely();
    assert!(cluster.put("a", &cart(), "public"));
    let object = cluster.object(&node("a"), &cart());
    let (dot, _) = object.versions().next().expect("a version");
    let tag = |id: u64| RequestTag { id, content: 0 };
    let first = Receipt {
        tag: tag(0),
        dot,
        at_ms: 0,
    };
    for (later, wall_ms, stays) in [
        (0, DAY_MS, true),
        (0, DAY_MS + 1, false),
        (31, 1, true),
        (32, 1, false),
    ] {
        let requests: Vec<RequestTag> = (1..=later).map(tag).collect();
        let mut trail = Trail::default();
        trail.set_receipts(dot, &requests, vec![first], wall_ms);
        assert_eq!(
            trail.receipts.contains(&first),
            stays,
            "{later} at {wall_ms}"
        );
    }
}

#[test]
fn hint_leaves_when_its_member_returns_or_is_removed() {
    for returns in [true, false] {
        let mut cluster = Cluster::with(&["a", "b", "c", "d"], 8, RepairSettings::default());
        let missed = (0..100)
            .map(|number| key("notes", &format!("key-{number}")))
            .find(|key| !cluster.primaries(key).contains(&node("c")))
            .expect("a key whose fallback is c");
        cluster.stop(&node("d"));
        cluster.w = Some(3);
        cluster.begin_put("a", &missed, SECRET);
        cluster.run(10_000);
        assert_eq!(holders(&cluster), ALL);
        // The hint misses the next write.
        cluster.stop(&node("c"));
        cluster.put_over("a", &missed, "public");
        cluster.run(10_000);
        cluster.start("c");
        cluster.run(AGE_MS);
        assert_eq!(holders(&cluster), ["c"]);
        if returns {
            cluster.start("d");
        } else {
            cluster.change(&ALL, &["d"]);
        }
        cluster.run_until(|cluster| holders(cluster).is_empty());
    }
}

#[test]
fn last_key_of_a_journal_leaves_with_the_next_change_of_its_partition() {
    let mut cluster = reaping_rarely();
    add_feed(&mut cluster);
    let named = key("notes", SECRET);
    assert!(cluster.put("a", &named, "public"));
    cluster.delete("a", &named);
    cluster.run(AGE_MS);
    reap(&mut cluster);
    cluster.run(2 * AGE_MS);
    assert!(ALL.iter().all(|name| !cluster.has(&node(name), &named)));
    assert_eq!(holders(&cluster), ALL);
    let partition = cluster.placement.partition_of(&named);
    let neighbour = (0..100)
        .map(|number| key("notes", &format!("key-{number}")))
        .find(|key| cluster.placement.partition_of(key) == partition)
        .expect("another key of the partition");
    assert!(cluster.put("a", &neighbour, "public"));
    cluster.run(10_000);
    assert_eq!(holders(&cluster), NONE);
}

#[test]
fn removing_a_bucket_clears_its_tombstones_merge_logs_and_journals() {
    let mut cluster = with_logged_secret();
    add_feed(&mut cluster);
    let named = key("notes", SECRET);
    assert!(cluster.put("a", &named, "public"));
    cluster.delete("a", &named);
    cluster.remove_notes(false);
    for name in ALL {
        cluster.tell_buckets(name);
    }
    cluster.run(20_000);
    assert_eq!(holders(&cluster), NONE);
}
