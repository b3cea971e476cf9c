//! A context that covers nothing deletes nothing; only a delete without a context is blind (invariant 9).

use super::cluster::{Cluster, key, node};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;

#[test]
fn the_context_of_a_get_that_found_nothing_deletes_nothing_at_any_coordinator() {
    let names = ["a", "b", "c", "d"];
    let mut cluster = Cluster::of(&names, 8);
    let key = key("notes", "k");
    cluster.get("a", &key);
    cluster.run(5_000);
    let found = cluster.got.take().expect("an answer").expect("a reply");
    let nothing = Context::decode(found.context.encode(&key), &key).expect("a context");
    assert!(cluster.put("a", &key, "anna"));

    let primary = cluster.primaries(&key).remove(0);
    let mut values_after_delete = |via: &str, context: Context| {
        let request = Box::new(PutRequest::new(key.clone(), context, Version::tombstone(0)));
        let event = Event::Put {
            client: ClientId(1_000),
            request,
            timeout_ms: 5_000,
        };
        cluster.step(&node(via), event);
        cluster.run(5_000);
        assert_eq!(cluster.refused, []);
        cluster.object(&primary, &key).values().count()
    };
    for via in names {
        assert_eq!(values_after_delete(via, nothing.clone()), 1, "via {via}");
    }
    assert_eq!(values_after_delete("a", Context::default()), 0);
}
