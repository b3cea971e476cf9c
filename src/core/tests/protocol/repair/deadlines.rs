//! A put is neither started, forwarded nor stored after its deadline (invariant 12).

use super::cluster::{Cluster, key, node};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutError, PutRequest};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Key, NodeId, RequestId};

const NODES: [&str; 4] = ["a", "b", "c", "d"];

fn request(key: &Key) -> Box<PutRequest> {
    Box::new(PutRequest::new(
        key.clone(),
        Context::default(),
        Version::value("late", 0),
    ))
}

fn outsider(cluster: &Cluster, key: &Key) -> NodeId {
    let primaries = cluster.primaries(key);
    let outsider = cluster.ids().into_iter().find(|id| !primaries.contains(id));
    outsider.expect("four nodes keep three copies")
}

#[test]
fn a_put_without_time_left_is_refused_by_every_node() {
    let mut cluster = Cluster::of(&NODES, 8);
    let key = key("notes", "k");
    for via in NODES {
        let event = Event::Put {
            client: ClientId(1),
            request: request(&key),
            timeout_ms: 0,
        };
        cluster.step(&node(via), event);
        cluster.run(5_000);
        let refused = cluster.refused.pop();
        assert!(matches!(refused, Some(PutError::NotStored(_))), "{via}");
    }
    assert_eq!(cluster.storage_writes(), 0);
}

#[test]
fn a_forwarded_put_without_time_left_is_refused_as_not_stored() {
    let mut cluster = Cluster::of(&NODES, 8);
    let key = key("notes", "k");
    let event = Event::Message {
        from: outsider(&cluster, &key),
        message: Message::Forward {
            request_id: RequestId { life: 99, count: 1 },
            request: request(&key),
            timeout_ms: 0,
            is_fallback: false,
        },
    };
    let primary = cluster.primaries(&key).remove(0);
    cluster.step(&primary, event);
    cluster.run(5_000);
    assert_eq!(cluster.storage_writes(), 0);
    assert!(cluster.sent.iter().any(|(_, _, message)| matches!(
        message,
        Message::ForwardReply {
            outcome: Err(PutError::NotStored(_)),
            ..
        }
    )));
}

#[test]
fn a_node_that_was_paused_does_not_pass_a_refused_put_on_after_its_deadline() {
    let mut cluster = Cluster::of(&NODES, 8);
    let key = key("notes", "k");
    let outsider = outsider(&cluster, &key);
    cluster.silence_only(cluster.primaries(&key));
    cluster.begin_put(outsider.as_str(), &key, "late");
    let (_, tried, forward) = cluster.sent.pop().expect("it is forwarded");
    cluster.end_silence();
    cluster.sent.clear();

    // The refusal is read before the overdue timer fires.
    cluster.sim.now_ms += 20_000;
    let event = Event::Message {
        from: tried,
        message: forward.undelivered().expect("a refusal"),
    };
    cluster.step(&outsider, event);
    cluster.deliver();
    let is_forward = |sent: &(NodeId, NodeId, Message)| matches!(sent.2, Message::Forward { .. });
    assert!(!cluster.sent.iter().any(is_forward));
    assert!(matches!(cluster.refused[..], [PutError::NotStored(_)]));
}
