//! What a node says while it knows that others are out of reach, or has not met them yet (Dynamo 4.5, 4.6, 4.8.3).
//!
//! Invariant: what is claimed is looked for in the messages that are sent and on the disks; time is the test's.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::coordinator::request::{GetError, GetRequest, PutError, ReadOptions};
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Key, NodeId};
use rejoin_core::repair::settings::RepairSettings;

const FIRST_CONTACT_MS: u64 = 5_000;
const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn connection(peer: &NodeId, is_connected: bool) -> Event {
    Event::Peer {
        node: peer.clone(),
        is_connected,
    }
}

#[test]
fn f_a_write_that_needs_a_node_without_a_connection_is_refused_before_it_is_stored_anywhere() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 8);
    let key = key("notes", "cart");
    cluster.step(&node("a"), connection(&node("c"), false));
    for (w, pw) in [(3, 0), (1, 3)] {
        (cluster.w, cluster.pw) = (Some(w), Some(pw));
        assert!(!cluster.put("a", &key, "stored nowhere"));
    }
    let told = std::mem::take(&mut cluster.refused);
    assert!(
        matches!(&told[..], [PutError::NotStored(_), PutError::NotStored(_)]),
        "{told:?}"
    );
    assert_eq!(cluster.storage_writes(), 0);
    cluster.pw = None;
    for w in [1, 2] {
        cluster.w = Some(w);
        assert!(cluster.put("a", &key, "two nodes are there"), "law 2");
    }
    cluster.w = Some(3);
    cluster.step(&node("a"), connection(&node("c"), true));
    assert!(cluster.put("a", &key, "all three are there again"));
}

/// A process of `a` that has just started among nodes that it has not met, a key that it keeps no copy of, and who does.
struct Newcomer {
    cluster: Cluster,
    key: Key,
    primaries: Vec<NodeId>,
}

impl Newcomer {
    /// It has met only the other node that can stand in for the primaries.
    fn start() -> Self {
        let settings = RepairSettings {
            first_contact_ms: FIRST_CONTACT_MS,
            ..RepairSettings::default()
        };
        let mut cluster = Cluster::with(&NODES, 8, settings);
        let mut keys = (0..100).map(|n| key("notes", &format!("k{n}")));
        let key = keys.find(|key| !cluster.primaries(key).contains(&node("a")));
        let key = key.expect("five nodes keep three copies");
        let properties = Properties {
            ack: Ack::Buffered,
            ..Properties::default()
        };
        cluster.rule(BucketTable::from([(key.bucket().clone(), properties)]));
        let mut newcomer = Self {
            primaries: cluster.primaries(&key),
            cluster,
            key,
        };
        let mut others = NODES[1..].iter().map(|name| node(name));
        let fallback = others.find(|id| !newcomer.primaries.contains(id));
        newcomer.meet(&fallback.expect("another one"), 0);
        newcomer
    }

    /// Afterwards so many of the primaries can be reached.
    fn meet(&mut self, peer: &NodeId, primaries_met: usize) {
        self.cluster.mend_links();
        for unmet in &self.primaries[primaries_met..] {
            self.cluster.cut(&node("a"), unmet);
        }
        self.cluster.step(&node("a"), connection(peer, true));
        self.cluster.deliver();
    }

    fn get(&mut self) {
        let get = Event::Get {
            client: ClientId(1),
            request: GetRequest {
                key: self.key.clone(),
                options: ReadOptions::default(),
            },
            timeout_ms: 8_000,
        };
        self.cluster.step(&node("a"), get);
        self.cluster.deliver();
    }

    /// How many primaries have answered a get, if it has ended.
    fn answered(&mut self) -> Option<usize> {
        Some(
            self.cluster
                .got
                .take()?
                .expect("a reply")
                .primaries_answered,
        )
    }
}

#[test]
fn f_fallbacks_that_know_nothing_are_no_answer_before_the_primaries_were_met() {
    let mut newcomer = Newcomer::start();
    newcomer.get();
    assert_eq!(newcomer.answered(), None, "nobody who could know was asked");
    let primaries = newcomer.primaries.clone();
    newcomer.meet(&primaries[0], 1);
    assert_eq!(newcomer.answered(), None);
    newcomer.meet(&primaries[1], 2);
    assert_eq!(newcomer.answered(), Some(2), "asked as soon as it was met");
}

#[test]
fn f_a_primary_that_is_not_met_in_time_is_waited_for_no_longer() {
    let mut newcomer = Newcomer::start();
    newcomer.get();
    newcomer.cluster.run(FIRST_CONTACT_MS - 1);
    assert_eq!(newcomer.answered(), None);
    newcomer.cluster.run(1);
    let unknown = Some(Err(GetError::NoWholeReplica));
    assert_eq!(newcomer.cluster.got.take(), unknown);
    newcomer.get();
    assert_eq!(newcomer.cluster.got, unknown, "and the next get at once");
}
