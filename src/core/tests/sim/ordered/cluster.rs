//! A cluster with one bucket and a model of the counter, and the requests for its one key.

use super::counter::{ActorChoice, CounterType};
use bytes::Bytes;
use rejoin_core::bucket::{Binding, BucketKind, BucketTable, DataType, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{
    GetRequest, PutRequest, ReadOptions, WriteKind, WriteTerms,
};
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, ClientId, Digest, Key};
use rejoin_sim::service::{Layout, Service, TIMEOUT_MS};

pub fn start(seed: u64, properties: Properties, choice: ActorChoice, has_faults: bool) -> Service {
    let buckets = BucketTable::from([(key().bucket().clone(), properties)]);
    let layout = Layout {
        has_skew: has_faults,
        ..Layout::hasty(seed, buckets)
    };
    let mut service = start_on(seed, layout, choice);
    if has_faults {
        service.keep_injecting_faults();
    }
    service
}

pub fn start_on(seed: u64, layout: Layout, choice: ActorChoice) -> Service {
    let mut plugin = CounterType::new(choice);
    let plugins = Box::new(move |node: &str, question: &_| plugin.answer(node, question));
    Service::new(seed, layout, plugins)
}

pub fn get_by(client: ClientId) -> Event {
    let request = GetRequest {
        key: key(),
        options: ReadOptions::default(),
    };
    Event::Get {
        client,
        request,
        timeout_ms: TIMEOUT_MS,
    }
}

pub fn key() -> Key {
    let bucket = BucketName::new("b").expect("a name");
    Key::new(bucket, Bytes::from_static(b"k")).expect("a key")
}

pub fn counter_bucket(is_exact: bool) -> Properties {
    Properties {
        policy: Policy::Resolver(Binding::new(Digest([1; 32]))),
        merge_on_put: true,
        kind: BucketKind::Typed(DataType {
            name: "counter".to_owned(),
            is_exact,
        }),
        ..Properties::default()
    }
}

pub fn delete() -> PutRequest {
    PutRequest::new(key(), Context::default(), Version::tombstone(0))
}

pub fn put(value: Vec<u8>, request_id: Vec<u8>) -> PutRequest {
    PutRequest {
        version: Version::value(value, 0),
        terms: WriteTerms {
            request_id: request_id.into(),
            ..WriteTerms::default()
        },
        ..delete()
    }
}

pub fn increment(number: u8) -> PutRequest {
    let mut request = put(vec![number], vec![number]);
    request.terms.kind = WriteKind::Operation;
    request
}
