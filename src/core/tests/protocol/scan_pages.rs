//! A page of a scan ends when its resolver has used the page's fuel or time, and the next page goes on from there.

use bytes::Bytes;
use rejoin_core::bucket::{Binding, BucketTable, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutRequest, ReadOptions};
use rejoin_core::coordinator::scan::{ScanRequest, ScannedPage};
use rejoin_core::limits::scans::SCAN_PAGE_FUEL;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, ClientId, Digest, Key, NodeId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::storage::KeyOrder;
use rejoin_core::ring::partition::Partitions;
use rejoin_core::ring::placement::Placement;
use rejoin_sim::clocks::Clocks;
use rejoin_sim::cluster::Cluster;
use rejoin_sim::node::{Node, Startup};
use rejoin_sim::scenario::{PluginCall, Scenario};
use rejoin_sim::shell::Shell as _;
use std::sync::Arc;

const KEYS: u8 = 10;
const TIMEOUT_MS: u64 = 1_000;

/// One node whose keys each have two siblings.
struct OneNode {
    cluster: Cluster,
    bucket: BucketName,
    page: Option<Box<ScannedPage>>,
    /// What the resolver answers, and after how long. None: it never does.
    resolver: Option<(Answer, u64)>,
}

impl OneNode {
    fn new(resolver: Option<(Answer, u64)>) -> Self {
        let me = NodeId::new("n1").expect("a name");
        let bucket = BucketName::new("feed").expect("a name");
        let placement = Placement::alone(Partitions::new(8).expect("a count"), me.clone());
        let mut node = Self {
            cluster: Cluster::new(0, vec![Node::new(me, Clocks::PLAIN)]),
            bucket: bucket.clone(),
            page: None,
            resolver,
        };
        let properties = Properties {
            n: 1,
            r: 1,
            w: 1,
            policy: Policy::Resolver(Binding {
                fuel: SCAN_PAGE_FUEL / 2,
                ..Binding::new(Digest([1; 32]))
            }),
            merge_on_put: false,
            ..Properties::default()
        };
        let startup = Startup {
            incarnation: 1,
            placement: Arc::new(placement),
            buckets: Some(Arc::new(BucketTable::from([(bucket.clone(), properties)]))),
            settings: RepairSettings {
                ..RepairSettings::default()
            },
            reads: None,
        };
        node.start_process(0, startup);
        for (number, value) in (0..KEYS).flat_map(|number| [(number, "a"), (number, "b")]) {
            let key = Key::new(bucket.clone(), vec![number].into()).expect("a key");
            node.step(
                0,
                Event::Put {
                    client: ClientId(0),
                    request: Box::new(PutRequest::new(
                        key,
                        Context::default(),
                        Version::value(value, 0),
                    )),
                    timeout_ms: TIMEOUT_MS,
                },
            );
            node.deliver();
        }
        node
    }

    /// Checks that the pages come in time and have every key once. Returns their lengths.
    fn page_lengths(&mut self, values_of_a_key: usize) -> Vec<usize> {
        let none = Bytes::new();
        let mut span = ScanSpan::new(&none, &none, &none, KeyOrder::Ascending);
        let mut keys = Vec::new();
        let mut lengths = Vec::new();
        loop {
            let deadline_ms = self.cluster.now_ms + TIMEOUT_MS;
            self.step(
                0,
                Event::Scan {
                    client: ClientId(0),
                    request: Box::new(ScanRequest {
                        bucket: self.bucket.clone(),
                        span: span.clone(),
                        items_max: 100,
                        options: ReadOptions::default(),
                    }),
                    timeout_ms: TIMEOUT_MS,
                },
            );
            while self.page.is_none() {
                assert!(self.advance(deadline_ms - 1), "the page is late");
            }
            let page = self.page.take().expect("a reply");
            lengths.push(page.items.len());
            for item in page.items {
                assert_eq!(item.shown.versions.len(), values_of_a_key);
                keys.push(item.key[0]);
            }
            let Some(last) = page.resume_after else { break };
            span.skip_through(&last);
        }
        assert_eq!(keys, Vec::from_iter(0..KEYS));
        lengths
    }
}

impl Scenario for OneNode {
    type Cue = ();
    type Notes = ();

    fn cluster(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    fn on_cue(&mut self, (): ()) {}

    fn answer(&mut self, _: PluginCall) -> Option<(u64, Answer)> {
        let (answer, after_ms) = self.resolver.clone()?;
        Some((after_ms, answer))
    }

    fn on_report(&mut self, _: usize, effect: Effect) {
        match effect {
            Effect::ReplyPut { outcome, .. } => drop(outcome.expect("stored")),
            Effect::ReplyScan { outcome, .. } => self.page = Some(outcome.expect("a page")),
            _ => {}
        }
    }
}

fn merged(fuel: u64) -> Answer {
    let resolution = Resolution::Merged("ab".into());
    Answer::Resolved { resolution, fuel }
}

#[test]
fn page_ends_when_its_fuel_is_used() {
    let lengths = |fuel| OneNode::new(Some((merged(fuel), 0))).page_lengths(1);
    assert_eq!(lengths(1), [10]);
    assert_eq!(lengths(SCAN_PAGE_FUEL / 4), [4, 4, 2]);
    assert_eq!(lengths(2 * SCAN_PAGE_FUEL), [1; 10]);
}

#[test]
fn failed_call_counts_with_all_its_fuel() {
    let failed = Answer::Failed(GuestFailure::Busy);
    assert_eq!(OneNode::new(Some((failed, 0))).page_lengths(2), [2; 5]);
}

#[test]
fn page_ends_at_half_of_its_deadline() {
    // The fourth answer comes just in time, and the fifth does not.
    let mut slow = OneNode::new(Some((merged(1), TIMEOUT_MS / 8 - 1)));
    assert_eq!(slow.page_lengths(1), [4, 4, 2]);
    let silent = OneNode::new(None).page_lengths(2);
    assert!(silent.len() > 1 && !silent.contains(&0), "{silent:?}");
}
