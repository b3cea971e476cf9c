//! What a node says while it knows that others are out of reach, or has not met them yet (Dynamo 4.5, 4.6, 4.8.3).
//!
//! Invariant: what is claimed is looked for in the messages that are sent and on the disks; time is the test's.

use super::cluster::{Cluster, key, members, node};
use super::disk::Disk;
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::causality::dot::Incarnation;
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::replica_slot::Standing;
use rejoin_core::coordinator::request::{GetReply, GetRequest, PutError, ReadOptions};
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::machine::router::Machine;
use rejoin_core::names::{ClientId, Key, Millis, NodeId, Now};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::ring::partition::Partitions;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::preference::Ring;
use std::sync::Arc;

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
    machine: Machine<Disk>,
    now_ms: u64,
    key: Key,
    primaries: Vec<NodeId>,
}

impl Newcomer {
    fn start() -> Self {
        let ring = Ring::new(Partitions::new(8).expect("in bounds"), members(&NODES));
        let placement = Placement::still(ring.expect("good members"));
        let mut keys = (0..100).map(|n| key("notes", &format!("k{n}")));
        let of = |key: &Key| placement.primaries(placement.partition_of(key), 3);
        let key = keys.find(|key| !of(key).contains(&node("a")));
        let key = key.expect("five nodes keep three copies");
        let primaries = of(&key);
        let (id, disk) = (node("a"), Disk::default());
        let machine = Machine::new(id, Incarnation(1), disk, Arc::new(placement));
        let properties = Properties {
            ack: Ack::Buffered,
            ..Properties::default()
        };
        let buckets = BucketTable::from([(key.bucket().clone(), properties)]);
        let settings = RepairSettings {
            first_contact_ms: 5_000,
            ..RepairSettings::default()
        };
        let mut newcomer = Self {
            machine,
            now_ms: 0,
            key,
            primaries,
        };
        newcomer.step(Event::Settings(settings));
        newcomer.step(Event::Buckets(Arc::new(buckets)));
        newcomer
    }

    fn step(&mut self, event: Event) -> Vec<Effect> {
        let now = Now {
            monotonic: Millis(self.now_ms),
            wall_ms: self.now_ms,
        };
        let mut effects = Vec::new();
        self.machine.step(now, event, &mut effects);
        effects
    }

    /// Lets everything happen that follows: nodes that were met have nothing, the others cannot be reached.
    fn follow(&mut self, effects: Vec<Effect>, met: &[NodeId]) -> Vec<GetReply> {
        let mut replies = Vec::new();
        let mut queue = std::collections::VecDeque::from(effects);
        while let Some(effect) = queue.pop_front() {
            let (to, message) = match effect {
                Effect::Send { to, message } => (to, message),
                Effect::ReplyGet { outcome, .. } => {
                    replies.push(*outcome.expect("a reply"));
                    continue;
                }
                _ => continue,
            };
            let answer = match (&message, met.contains(&to)) {
                (Message::Read { request_id, .. }, true) => Some(Message::ReadReply {
                    request_id: *request_id,
                    outcome: Ok(Object::default()),
                    standing: Standing::Asked,
                }),
                (_, true) => None,
                (message, false) => message.undelivered(),
            };
            if let Some(message) = answer {
                queue.extend(self.step(Event::Message { from: to, message }));
            }
        }
        replies
    }

    /// A get while only those who stand in can be reached.
    fn get(&mut self) -> Vec<GetReply> {
        let get = Event::Get {
            client: ClientId(1),
            request: GetRequest {
                key: self.key.clone(),
                options: ReadOptions::default(),
            },
            timeout_ms: 8_000,
        };
        let fallbacks = self.fallbacks();
        let effects = self.step(get);
        self.follow(effects, &fallbacks)
    }

    fn fallbacks(&self) -> Vec<NodeId> {
        let nodes = NODES.iter().map(|name| node(name));
        nodes
            .filter(|node| !self.primaries.contains(node))
            .collect()
    }
}

#[test]
fn f_fallbacks_that_know_nothing_are_no_answer_before_the_primaries_were_met() {
    let mut newcomer = Newcomer::start();
    let fallback = newcomer.fallbacks().pop().expect("another one");
    newcomer.step(connection(&fallback, true));
    assert_eq!(newcomer.get(), [], "nobody who could know was asked");
    let mut met = newcomer.fallbacks();
    let primaries = newcomer.primaries.clone();
    for primary in primaries.into_iter().take(2) {
        met.push(primary.clone());
        let effects = newcomer.step(connection(&primary, true));
        let replies = newcomer.follow(effects, &met);
        let told: Vec<_> = replies.iter().map(|r| r.primaries_answered).collect();
        match met.len() {
            4 => assert_eq!(told, [2], "asked as soon as it was met"),
            _ => assert!(told.is_empty()),
        }
    }
}

#[test]
fn f_a_primary_that_is_not_met_in_time_is_waited_for_no_longer() {
    let mut newcomer = Newcomer::start();
    let fallback = newcomer.fallbacks().pop().expect("another one");
    newcomer.step(connection(&fallback, true));
    assert_eq!(newcomer.get(), []);
    newcomer.now_ms = 5_000;
    assert!(newcomer.machine.next_deadline() <= Some(Millis(5_000)));
    let effects = newcomer.step(Event::Tick);
    let fallbacks = newcomer.fallbacks();
    let replies = newcomer.follow(effects, &fallbacks);
    assert_eq!(replies.len(), 1);
    assert_eq!(replies[0].primaries_answered, 0);
    assert_eq!(newcomer.get().len(), 1, "and the next get at once");
}
