//! A cluster whose nodes each have their own view of one bucket, and the plugins that they run.
//!
//! Everything is answered at once; a cut link refuses.
//!
//! Invariant: a request has its reply when the call returns.

use crate::repair::cluster::Cluster;
use bytes::Bytes;
use rejoin_core::bucket::activation::Blame;
use rejoin_core::bucket::{Ack, Binding, BucketTable, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::Dot;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{
    GetError, GetReply, GetRequest, PutError, PutReply, PutRequest, ReadOptions, WriteOptions,
};
use rejoin_core::coordinator::unmerge::{Effort, UnmergeError, UnmergeRequest, Unmerged};
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, ClientId, Digest, Key, NodeId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::verdict::{Verdict, check_resolution};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::record::MergeLogEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const TIMEOUT_MS: u64 = 1_000;

/// A plugin, named by its digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guest(u8);

/// The union of comma-separated words, and what is to follow it: the same, by another name.
pub const FIRST: Guest = Guest(1);
pub const NEXT: Guest = Guest(2);
/// Keeps the words of the least sibling, and drops the others'.
pub const POOR: Guest = Guest(3);
pub const KEEPER: Guest = Guest(4);
pub const TRAPPING: Guest = Guest(5);

impl Guest {
    pub fn digest(self) -> Digest {
        Digest([self.0; 32])
    }
}

pub fn bound(guest: Guest, merge_on_put: bool) -> Properties {
    Properties {
        policy: Policy::Resolver(Binding::new(guest.digest())),
        merge_on_put,
        ack: Ack::Buffered,
        ..Properties::default()
    }
}

fn bucket() -> BucketName {
    BucketName::new("b").expect("a good name")
}

pub fn key(at: usize) -> Key {
    Key::new(bucket(), Bytes::from(format!("k{at}"))).expect("a good key")
}

pub fn words(version: &Version) -> BTreeSet<String> {
    let bytes = version.bytes().map_or(&[][..], |bytes| bytes);
    let text = String::from_utf8_lossy(bytes).into_owned();
    let words = text.split(',').filter(|word| !word.is_empty());
    words.map(str::to_owned).collect()
}

/// Whether two gets show the same values.
pub fn shows(found: &GetReply, wanted: &GetReply) -> bool {
    let values = |reply: &GetReply| -> Vec<Option<Bytes>> {
        reply.versions.iter().map(|v| v.bytes().cloned()).collect()
    };
    values(found) == values(wanted)
}

fn answer(question: &Question) -> Answer {
    let digest = question.binding.digest;
    let Ask::Resolve(siblings) = &question.ask else {
        panic!("no validator is bound");
    };
    let all: BTreeSet<String> = match Guest(digest.0[0]) {
        POOR => siblings.iter().take(1).flat_map(words).collect(),
        _ => siblings.iter().flat_map(words).collect(),
    };
    let all: Vec<String> = all.into_iter().collect();
    let resolution = match Guest(digest.0[0]) {
        KEEPER => Resolution::KeepSiblings("I cannot choose".to_owned()),
        TRAPPING => {
            let message = "unreachable".to_owned();
            return Answer::Failed(GuestFailure::Trap { digest, message });
        }
        _ => Resolution::Merged(all.join(",").into()),
    };
    let fuel = siblings.len() as u64;
    Answer::Resolved { resolution, fuel }
}

/// The version that a merge makes of its inputs.
pub fn again(key: &Key, replaced: &MergeLogEntry, binding: &Binding) -> Version {
    let shown = replaced.provenance.as_ref().map_or(0, |noted| noted.shown);
    let siblings = replaced.inputs[..shown].to_vec();
    let question = Question {
        key: key.clone(),
        binding: binding.clone(),
        ask: Ask::Resolve(siblings.clone().try_into().expect("several siblings")),
    };
    match check_resolution(answer(&question), binding, &siblings, 1_000_000) {
        Verdict::One { version, fuel } => {
            assert_eq!(
                replaced.provenance.as_ref().map(|noted| noted.fuel),
                Some(fuel)
            );
            version
        }
        Verdict::Siblings { reason } => panic!("it was merged once: {reason}"),
    }
}

pub struct Town {
    cluster: Cluster,
    ids: Vec<NodeId>,
    /// What each node knows of the bucket, and how often that was edited.
    known: Vec<(u64, usize, Properties)>,
    /// Every binding that ever was, by epoch and digest.
    bindings: BTreeMap<(u64, Digest), Binding>,
    /// Nodes on different sides do not reach each other.
    side: Vec<usize>,
    clients: u64,
}

impl Town {
    pub fn of(nodes: usize, properties: &Properties) -> Self {
        let settings = RepairSettings {
            anti_entropy_interval_ms: 0,
            reap_interval_ms: 0,
            ..RepairSettings::default()
        };
        let names: Vec<String> = (0..nodes).map(|node| format!("n{node}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut cluster = Cluster::with(&names, 8, settings);
        cluster.guest = Some(answer);
        let mut town = Self {
            ids: cluster.ids(),
            cluster,
            known: vec![(0, 0, properties.clone()); nodes],
            bindings: BTreeMap::new(),
            side: vec![0; nodes],
            clients: 0,
        };
        (0..nodes).for_each(|node| town.learn(node));
        town
    }

    pub fn properties(&self, node: usize) -> &Properties {
        &self.known[node].2
    }

    /// Edits the bucket's row at a node, and tells whoever can be reached.
    pub fn edit(&mut self, node: usize, properties: Properties) {
        let count = self.known[node].0 + 1;
        self.known[node] = (count, node, properties);
        self.learn(node);
        self.gossip();
    }

    /// As the catalog does: the higher count wins, then the greater node.
    fn gossip(&mut self) {
        for from in 0..self.ids.len() {
            for to in 0..self.ids.len() {
                let (mine, theirs) = (self.known[from].clone(), &self.known[to]);
                if self.side[from] == self.side[to] && (mine.0, mine.1) > (theirs.0, theirs.1) {
                    self.known[to] = mine;
                    self.learn(to);
                }
            }
        }
    }

    fn learn(&mut self, node: usize) {
        let properties = self.known[node].2.clone();
        properties.check().expect("good properties");
        if let Some(binding) = properties.policy.resolver() {
            let of = (properties.activation.epoch, binding.digest);
            self.bindings.insert(of, binding.clone());
        }
        let table = BucketTable::from([(bucket(), properties)]);
        self.cluster
            .step(&self.ids[node], Event::Buckets(Arc::new(table)));
    }

    /// What was bound in an epoch under which a merge was made.
    pub fn bound_at(&self, epoch: u64, digest: Option<Digest>) -> Binding {
        let digest = digest.expect("a plugin merged it");
        self.bindings[&(epoch, digest)].clone()
    }

    /// The first so many nodes no longer reach the others.
    pub fn part(&mut self, first: usize) {
        self.divide(|node| node >= first);
    }

    pub fn part_alone(&mut self, alone: usize) {
        self.divide(|node| node == alone);
    }

    fn divide(&mut self, is_beyond: impl Fn(usize) -> bool) {
        self.cluster.mend_links();
        for (node, id) in self.ids.iter().enumerate() {
            self.side[node] = usize::from(is_beyond(node));
            for other in (0..node).filter(|other| is_beyond(*other) != is_beyond(node)) {
                self.cluster.cut(&self.ids[other], id);
            }
        }
    }

    /// Everybody is reached again, and has had the time to notice.
    pub fn heal(&mut self) {
        self.divide(|_| false);
        self.gossip();
        self.cluster.run(8_000);
    }

    /// Each request has its own time.
    fn client(&mut self) -> ClientId {
        self.cluster.run(1);
        self.clients += 1;
        ClientId(self.clients)
    }

    /// Sends a request to a node, and waits for the reply that `take` finds.
    fn request<T>(
        &mut self,
        node: usize,
        event: Event,
        take: impl Fn(&mut Cluster) -> Option<T>,
    ) -> T {
        self.cluster.step(&self.ids[node], event);
        self.cluster.deliver();
        for _ in 0..30 {
            if let Some(outcome) = take(&mut self.cluster) {
                return outcome;
            }
            self.cluster.run(100);
        }
        panic!("the request did not end by its deadline");
    }

    pub fn get(&mut self, node: usize, key: &Key) -> Result<GetReply, GetError> {
        let client = self.client();
        // All that can be reached, so that what they lack is repaired.
        let side = self.side[node];
        let reached = self.side.iter().filter(|other| **other == side).count() as u8;
        let request = GetRequest {
            key: key.clone(),
            options: ReadOptions {
                r: Some(reached.min(3)),
                ..ReadOptions::default()
            },
        };
        let event = Event::Get {
            client,
            request,
            timeout_ms: TIMEOUT_MS,
        };
        self.request(node, event, |cluster| cluster.got.take())
            .map(|reply| *reply)
    }

    pub fn put(
        &mut self,
        node: usize,
        key: &Key,
        value: &str,
        context: Context,
    ) -> Result<PutReply, PutError> {
        self.write(
            node,
            key,
            Version::value(value.to_owned(), 0),
            context,
            None,
        )
    }

    pub fn put_with_w(
        &mut self,
        node: usize,
        key: &Key,
        value: &str,
        w: u8,
    ) -> Result<PutReply, PutError> {
        let version = Version::value(value.to_owned(), 0);
        self.write(node, key, version, Context::default(), Some(w))
    }

    pub fn delete(
        &mut self,
        node: usize,
        key: &Key,
        context: Context,
    ) -> Result<PutReply, PutError> {
        self.write(node, key, Version::tombstone(0), context, None)
    }

    fn write(
        &mut self,
        node: usize,
        key: &Key,
        version: Version,
        context: Context,
        w: Option<u8>,
    ) -> Result<PutReply, PutError> {
        let client = self.client();
        let request = PutRequest {
            options: WriteOptions {
                w,
                ..WriteOptions::default()
            },
            ..PutRequest::new(key.clone(), context, version)
        };
        let event = Event::Put {
            client,
            request: Box::new(request),
            timeout_ms: TIMEOUT_MS,
        };
        self.request(node, event, |cluster| cluster.put_outcome.take())
            .map(|reply| *reply)
    }

    /// Asks the nodes in turn, as an operator's command does, until one has the whole.
    pub fn unmerge(
        &mut self,
        key: &Key,
        blame: &Blame,
        effort: Effort,
    ) -> Result<Unmerged, UnmergeError> {
        let mut best = Ok(Unmerged::Unlogged);
        for node in 0..self.ids.len() {
            let outcome = loop {
                match self.unmerge_at(node, key, blame, effort) {
                    Ok(Unmerged::Later { ms }) => self.cluster.run(ms),
                    other => break other,
                }
            };
            match outcome {
                Ok(Unmerged::Elsewhere | Unmerged::Unlogged) => {}
                Ok(Unmerged::NotRetained) => best = outcome,
                decided => return decided,
            }
        }
        best
    }

    fn unmerge_at(
        &mut self,
        node: usize,
        key: &Key,
        blame: &Blame,
        effort: Effort,
    ) -> Result<Unmerged, UnmergeError> {
        let client = self.client();
        let request = UnmergeRequest {
            key: key.clone(),
            blame: blame.clone(),
            effort,
        };
        let event = Event::Unmerge {
            client,
            request: Box::new(request),
            timeout_ms: TIMEOUT_MS,
        };
        self.request(node, event, |cluster| cluster.unmerged.take())
    }

    /// Every version of a key that stands anywhere.
    pub fn standing(&mut self, key: &Key) -> Vec<(Dot, Version)> {
        let mut found = Vec::new();
        for id in &self.ids {
            let machine = self.cluster.machine_mut(id);
            let (record, _) = machine.inspect(key).expect("memory does not fail");
            let versions = record.object.versions();
            found.extend(versions.map(|(dot, version)| (dot, version.clone())));
        }
        found
    }

    /// What is retained of a key, and where.
    pub fn retained(&mut self, key: &Key) -> Vec<(usize, MergeLogEntry)> {
        let mut found = Vec::new();
        for (node, id) in self.ids.iter().enumerate() {
            let machine = self.cluster.machine_mut(id);
            let (_, retained) = machine.inspect(key).expect("memory does not fail");
            found.extend(retained.into_iter().map(|replaced| (node, replaced)));
        }
        found
    }

    pub fn lose_plugin(&mut self, node: usize, guest: Guest) {
        self.cluster
            .lacks
            .insert((self.ids[node].clone(), guest.digest()));
    }

    /// How many questions plugins were asked.
    pub fn asked(&self) -> usize {
        self.cluster.asked.len()
    }
}
