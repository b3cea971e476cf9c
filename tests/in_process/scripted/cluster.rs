//! The simulated cluster as a script directs it: its requests, links, guests and disks.
//!
//! Invariant: whatever an effect asks for is done, told, or both.

use super::Command;
use super::notation::{Names, listed};
use bytes::Bytes;
use rejoin_core::bucket::{Ack, Binding, BucketKind, BucketTable, DataType, Policy, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{
    GetRequest, PutRequest, ReadOptions, Ttl, WriteKind, WriteOptions, WriteTerms,
};
use rejoin_core::coordinator::token::{TokenUse, WriteToken};
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{BucketName, ClientId, Digest, Key, NodeId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{StateView, Update, UpdateEffect, UpdateOutcome};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::replica::key_range::KeyRange;
use rejoin_core::replica::layout::{decode_hint_key, hints_range, object_key};
use rejoin_core::replica::record::Record;
use rejoin_core::replica::storage::Storage;
use rejoin_core::ring::change::{ChangeProgress, RingChange};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::preference::Ring;
use rejoin_sim::clocks::Clocks;
use rejoin_sim::cluster::Cluster;
use rejoin_sim::disk::{Disk, Handle, Health};
use rejoin_sim::network::Outage;
use rejoin_sim::node::{Node, Startup};
use rejoin_sim::scenario::{PluginCall, Scenario};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::weather::{FOR_EVER_MS, Sickness};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub const RESOLVER: Digest = Digest([1; 32]);
pub const VALIDATOR: Digest = Digest([2; 32]);
const TIMEOUT_MS: u64 = 5_000;

pub struct ScriptedCluster {
    cluster: Cluster,
    names: Names,
    placement: Arc<Placement>,
    buckets: Arc<BucketTable>,
    /// The links whose messages wait for `release`, and those messages.
    holding: BTreeSet<(usize, usize)>,
    held: Vec<(usize, usize, Message)>,
    guest: String,
    asked: VecDeque<PluginCall>,
    contexts: BTreeMap<String, Context>,
    requests: BTreeMap<ClientId, String>,
    told: Vec<String>,
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a good name")
}

fn bucket() -> BucketName {
    BucketName::new("b").expect("a good name")
}

fn key(command: &Command<'_>) -> Key {
    let bytes = Bytes::copy_from_slice(command.text("key").as_bytes());
    Key::new(bucket(), bytes).expect("a good key")
}

fn properties(command: &Command<'_>) -> Properties {
    let policy = match command.get("policy") {
        None => Policy::Siblings,
        Some("last-write-wins") => Policy::LastWriteWins,
        Some("resolver") => Policy::Resolver(Binding::new(RESOLVER)),
        Some(other) => panic!("no policy {other}"),
    };
    let kind = match command.get("kind") {
        None => BucketKind::Values,
        Some("edits") => BucketKind::Edits(Arc::default()),
        Some(name) => BucketKind::Typed(DataType {
            name: name.to_owned(),
            is_exact: false,
        }),
    };
    let properties = Properties {
        kind,
        n: command.number("n").unwrap_or(3),
        r: command.number("r").unwrap_or(2),
        w: command.number("w").unwrap_or(2),
        pr: command.number("pr").unwrap_or(0),
        pw: command.number("pw").unwrap_or(0),
        ack: match command.get("ack") {
            Some("durable") => Ack::Durable,
            _ => Ack::Buffered,
        },
        dw: command.number("dw"),
        policy,
        merge_on_put: command.has("merge-on-put"),
        validator: command.has("validator").then(|| Binding::new(VALIDATOR)),
        ttl_ms: command.number("ttl_ms"),
        ..Properties::default()
    };
    properties.check().expect("good properties");
    properties
}

impl ScriptedCluster {
    pub fn of<S: Storage>(command: &Command<'_>, open: &mut impl FnMut(&str) -> S) -> Self {
        assert_eq!(command.verb, "cluster", "a script starts with its cluster");
        let names: Vec<NodeId> = command.text("nodes").split(',').map(node).collect();
        let members = names.iter().cloned().map(Member::new).collect();
        let partitions = Partitions::new(command.number("partitions").unwrap_or(1));
        let ring = Ring::new(partitions.expect("in bounds"), members).expect("distinct");
        let placement = Arc::new(Placement::still(ring));
        let buckets = Arc::new(BucketTable::from([(bucket(), properties(command))]));
        let nodes = names.iter().map(|id| {
            let mut node = Node::new(id.clone(), Clocks::PLAIN);
            node.disk = Handle::new(Disk::new(open(id.as_str())));
            node.sickness = command
                .has("sync-by-hand")
                .then_some(Sickness::SyncsTake(FOR_EVER_MS));
            node
        });
        let mut scripted = Self {
            cluster: Cluster::new(0, nodes.collect()),
            names: Names::of(&names),
            placement,
            buckets,
            holding: BTreeSet::new(),
            held: Vec::new(),
            guest: "willing".to_owned(),
            asked: VecDeque::new(),
            contexts: BTreeMap::new(),
            requests: BTreeMap::new(),
            told: Vec::new(),
        };
        for (index, id) in names.iter().enumerate() {
            let mut only_on_command = RepairSettings {
                anti_entropy_interval_ms: 0,
                reap_interval_ms: 0,
                tombstone_horizon_ms: 30_000,
                ..RepairSettings::default()
            };
            if command.get("full-of-hints") == Some(id.as_str()) {
                only_on_command.hints_max = 0;
            }
            scripted.start(index, index as u64 + 1, only_on_command);
        }
        scripted
    }

    /// Carries out one command and tells what it led to.
    pub fn obey(&mut self, command: &Command<'_>) -> Vec<String> {
        match command.verb {
            "get" => self.get(command),
            "put" | "delete" | "apply" => self.put(command),
            "list" => self.list(command),
            "cut" => self.set_links(command, Some(Outage::Refuses)),
            "lose" => self.set_links(command, Some(Outage::Swallows)),
            "hold" => self.set_links(command, None),
            "heal" => {
                self.cluster.network.heal();
                self.holding.clear();
            }
            "release" => {
                self.send_held();
                self.held.clear();
            }
            "repeat" => self.send_held(),
            "advance" => self.run_in_turn(command.number("ms").expect("`advance` needs ms=")),
            "guest" => self.guest = command.words[0].to_owned(),
            "answer" => self.answer_all(),
            "sync" => self.sync(self.index(command.words[0])),
            "disk" => self.set_engine(command),
            "room" => self.set_room(command),
            "forget" => self.forget(command),
            "reap" => self.step(self.index(command.words[0]), Event::ReapNow),
            "repair" => self.step(self.index(command.words[0]), Event::ExchangeNow),
            "show" => self.show(&key(command)),
            "hints" => self.show_hints(),
            "opinions" => self.show_opinions(),
            "members" => self.set_members(command),
            "restart" => self.restart(self.index(command.words[0])),
            other => panic!("no command `{other}`"),
        }
        self.deliver();
        std::mem::take(&mut self.told)
    }

    fn get(&mut self, command: &Command<'_>) {
        let client = self.client(command);
        let request = GetRequest {
            key: key(command),
            options: ReadOptions {
                r: command.number("r"),
                pr: command.number("pr"),
                ..ReadOptions::default()
            },
        };
        let timeout_ms = command.number("timeout_ms").unwrap_or(TIMEOUT_MS);
        let event = Event::Get {
            client,
            request,
            timeout_ms,
        };
        self.step(self.index(command.text("via")), event);
    }

    fn put(&mut self, command: &Command<'_>) {
        let client = self.client(command);
        let context = self.contexts.get(&self.requests[&client]).cloned();
        let version = match command.verb {
            "delete" => Version::tombstone(0),
            _ => Version::value(command.text("value").to_owned(), 0),
        };
        let request = PutRequest {
            terms: self.terms(command),
            ttl: Ttl::of(command.number("ttl_ms")).expect("in bounds"),
            options: WriteOptions {
                w: command.number("w"),
                pw: command.number("pw"),
                dw: command.number("dw"),
                ..WriteOptions::default()
            },
            ..PutRequest::new(key(command), context.unwrap_or_default(), version)
        };
        let timeout_ms = command.number("timeout_ms").unwrap_or(TIMEOUT_MS);
        let event = Event::Put {
            client,
            request: Box::new(request),
            timeout_ms,
        };
        self.step(self.index(command.text("via")), event);
    }

    /// A save is an `apply` whose `value` is its `to`. All writes with one `token` are attempts of the same write.
    fn terms(&self, command: &Command<'_>) -> WriteTerms {
        let token = |nonce| {
            let partition = self.placement.partition_of(&key(command));
            let primaries = self
                .placement
                .primaries(partition, self.buckets[&bucket()].replicas());
            let process =
                |rank: usize| self.cluster.nodes[self.cluster.index(&primaries[rank])].process;
            let token = WriteToken {
                at_ms: self.cluster.nodes[0].now(0).wall_ms,
                nonce,
                deciders: [0, 1, 2].map(process),
            };
            TokenUse::new(token, false)
        };
        WriteTerms {
            kind: match command.verb {
                "apply" => WriteKind::Operation,
                _ => WriteKind::Version,
            },
            condition: command.get("if").map(|condition| match condition {
                "absent" => WriteCondition::IfAbsent,
                "context" => WriteCondition::IfContext,
                other => panic!("no condition {other}"),
            }),
            request_id: command.get("id").unwrap_or("").to_owned().into(),
            is_id_automatic: command.get("id").is_some_and(|id| id.starts_with("auto:")),
            base: command.get("from").unwrap_or("").to_owned().into(),
            token: command.number("token").map(token),
            ..WriteTerms::default()
        }
    }

    fn list(&mut self, command: &Command<'_>) {
        let text = |name| Bytes::copy_from_slice(command.get(name).unwrap_or("").as_bytes());
        let key_range = KeyRange {
            bucket: bucket(),
            partition: PartitionId(0),
            prefix: text("prefix"),
            after: text("after"),
            items_max: command.number("items").unwrap_or(100),
            wanted: Default::default(),
        };
        let timeout_ms = command.number("timeout_ms").unwrap_or(TIMEOUT_MS);
        let event = Event::List {
            client: self.client(command),
            key_range,
            timeout_ms,
            options: ReadOptions::default(),
        };
        self.step(self.index(command.text("via")), event);
    }

    /// A request of the client `as=`, who keeps the contexts it is given; without a name, of a stranger.
    fn client(&mut self, command: &Command<'_>) -> ClientId {
        let id = ClientId(self.requests.len() as u64);
        let name = command.get("as").unwrap_or("").to_owned();
        self.requests.insert(id, name);
        id
    }

    fn index(&self, name: &str) -> usize {
        self.cluster.index(&node(name))
    }

    /// `a>b` is one direction, `a-b` both. Without an outage, the links hold their messages.
    fn set_links(&mut self, command: &Command<'_>, outage: Option<Outage>) {
        for word in &command.words {
            let (from, to) = word.split_once(['>', '-']).expect("a>b or a-b");
            let [from, to] = [from, to].map(|name| self.index(name));
            let back = word.contains('-').then_some((to, from));
            for (from, to) in std::iter::once((from, to)).chain(back) {
                if let Some(outage) = outage {
                    self.holding.remove(&(from, to));
                    self.cluster.network.cut(from, to, outage);
                } else {
                    self.holding.insert((from, to));
                }
            }
        }
    }

    fn send_held(&mut self) {
        for (from, to, message) in &self.held {
            self.cluster.inject(0, *from, *to, message.clone());
        }
    }

    fn disk(&self, name: &str) -> &Handle {
        &self.cluster.nodes[self.index(name)].disk
    }

    fn set_engine(&mut self, command: &Command<'_>) {
        let health = match command.words[1] {
            "good" => Health::Good,
            "read-only" => Health::ReadOnly,
            "failing" => Health::FailsAndApplies,
            other => panic!("no disk is {other}"),
        };
        self.disk(command.words[0]).borrow_mut().health = health;
    }

    fn set_room(&mut self, command: &Command<'_>) {
        let room = match command.words[1] {
            "ample" => DiskSpace::Ok,
            "scarce" => DiskSpace::Low,
            "spent" => DiskSpace::Exhausted,
            other => panic!("no room is {other}"),
        };
        self.step(self.index(command.words[0]), Event::Room(room));
    }

    fn forget(&mut self, command: &Command<'_>) {
        let key = key(command);
        let place = object_key(self.placement.partition_of(&key), &key);
        self.disk(command.words[0]).borrow_mut().forget(&place);
    }

    fn show(&mut self, key: &Key) {
        for node in &mut self.cluster.nodes {
            let (record, merges) = node.machine_mut().inspect(key).expect("a good disk");
            let id = &node.id;
            let object = self.names.object(&record.object);
            let kept = merges
                .iter()
                .map(|merge| self.names.versions(&merge.inputs));
            let kept: Vec<String> = kept.map(|inputs| format!("  kept {inputs}")).collect();
            self.told
                .push(format!("{id} has {object}{}", kept.join("")));
        }
    }

    /// What each node keeps for others.
    fn show_hints(&mut self) {
        for Node { id, disk, .. } in &self.cluster.nodes {
            let hints = disk.scan(hints_range(), usize::MAX);
            for (place, bytes) in hints.expect("a good disk") {
                let (home, _, _) = decode_hint_key(&place).expect("the place of a hint");
                let object = Record::decode(bytes).expect("a record").object;
                let object = self.names.object(&object);
                self.told.push(format!("{id} keeps for {home} {object}"));
            }
        }
    }

    fn show_opinions(&mut self) {
        for Node { id, machine, .. } in &self.cluster.nodes {
            for (peer, _) in machine.as_ref().expect("it is up").opinions() {
                self.told.push(format!("{id} holds {peer} to be down"));
            }
        }
    }

    /// A change of the members, all of it moved: `but=` has not heard of it yet. What is moved is not shown.
    fn set_members(&mut self, command: &Command<'_>) {
        let names = command.text("nodes").split(',').map(node);
        let members: Vec<Member> = names.map(Member::new).collect();
        let partitions = self.placement.partitions();
        let change = RingChange {
            version: self.placement.version() + 1,
            before: self.placement.current(),
            ..RingChange::first(partitions, members).expect("good members")
        };
        let mut done = ChangeProgress::none(change.id(), self.placement.partitions());
        for partition in self.placement.partitions().all() {
            done.copied.insert(partition);
            done.released.insert(partition);
        }
        let everyone = self.cluster.nodes.iter().map(|node| node.id.clone());
        let progress = everyone.map(|id| (id, done.clone())).collect();
        let placement = Placement::new(&change, progress).expect("good members");
        self.placement = Arc::new(placement);
        let ignorant = command.get("but").map(|name| self.index(name));
        for node in (0..self.cluster.nodes.len()).filter(|node| Some(*node) != ignorant) {
            self.step(node, Event::Placement(Arc::clone(&self.placement)));
        }
    }

    /// The process ends without warning, and the next one starts on what is on the disk.
    fn restart(&mut self, node: usize) {
        let incarnation = self.names.born(&self.cluster.nodes[node].id);
        self.start(node, incarnation.0, RepairSettings::default());
    }

    fn start(&mut self, node: usize, incarnation: u64, settings: RepairSettings) {
        let startup = Startup {
            incarnation,
            placement: Arc::clone(&self.placement),
            buckets: Some(Arc::clone(&self.buckets)),
            settings,
            reads: None,
        };
        self.start_process(node, startup);
    }

    fn keep_context(&mut self, client: ClientId, context: &Context) {
        let name = self.requests[&client].clone();
        if !name.is_empty() {
            self.contexts.insert(name, context.clone());
        }
    }

    fn sync(&mut self, node: usize) {
        let batches = self.cluster.nodes[node].disk.borrow().batches();
        self.finish_sync(node, batches);
    }

    fn answer_all(&mut self) {
        while let Some(call) = self.asked.pop_front() {
            let answer = answer(&self.guest, &call.question);
            let PluginCall {
                request_id, number, ..
            } = call;
            self.step(
                call.node,
                Event::Answered {
                    request_id,
                    number,
                    answer,
                },
            );
        }
    }
}

impl Scenario for ScriptedCluster {
    type Cue = ();
    type Notes = ();

    fn cluster(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    fn on_cue(&mut self, (): ()) {}

    /// An answer comes before the step's other effects, so that a transcript shows it beside its question.
    fn answer(&mut self, call: PluginCall) -> Option<(u64, Answer)> {
        let id = &self.cluster.nodes[call.node].id;
        let line = self.names.question(&call.question);
        self.told.push(format!("{id} asks {line}"));
        self.asked.push_back(call);
        if self.guest != "silent" {
            self.answer_all();
        }
        None
    }

    fn on_report(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::Progress {
                partition, stage, ..
            } => {
                let id = &self.cluster.nodes[node].id;
                let line = format!("{id} has partition {} {stage:?}", partition.0);
                self.told.push(line);
            }
            Effect::ReplyGet { client, outcome } => {
                if let Ok(reply) = &outcome {
                    self.keep_context(client, &reply.context);
                }
                self.told.push(self.names.got(&outcome));
            }
            Effect::ReplyList { outcome, .. } => self.told.push(listed(&outcome)),
            Effect::ReplyPut { client, outcome } => {
                if let Ok(reply) = &outcome {
                    self.keep_context(client, &reply.context);
                }
                self.told.push(self.names.put(&outcome));
            }
            Effect::Reported { .. }
            | Effect::Refilled(_)
            | Effect::Changed(_)
            | Effect::Resync
            | Effect::WakeFeeds(_) => {}
            other => unreachable!("no script leads to {other:?}"),
        }
    }

    fn on_hold(&mut self, node: usize, to: &NodeId, message: &Message) {
        let id = &self.cluster.nodes[node].id;
        let line = self.names.message(message);
        self.told.push(format!("{id} -> {to}  {line}, once synced"));
    }

    fn on_send(&mut self, from: usize, to: usize, message: Message) -> Option<Message> {
        let is_held = self.holding.contains(&(from, to));
        let fate = match self.cluster.network.outage(from, to) {
            _ if is_held => "  (held)",
            None => "",
            Some(Outage::Refuses) => "  (refused)",
            Some(_) => "  (lost)",
        };
        // Probes are many, and `opinions` says what came of them.
        if !matches!(message, Message::Ping { .. } | Message::Pong { .. }) {
            let [from, to] = [from, to].map(|node| &self.cluster.nodes[node].id);
            let line = self.names.message(&message);
            self.told.push(format!("{from} -> {to}  {line}{fate}"));
        }
        if is_held {
            self.held.push((from, to, message));
            return None;
        }
        Some(message)
    }
}

/// What the guest says in the mood that the script has put it into.
fn answer(mood: &str, question: &Question) -> Answer {
    let digest = question.binding.digest;
    let message = "unreachable executed".to_owned();
    match (mood, &question.ask) {
        ("trapping", _) => Answer::Failed(GuestFailure::Trap { digest, message }),
        ("refusing", Ask::Validate(_))
        | (
            "refusing-merged",
            Ask::Validate(Version {
                merged_by: Some(_), ..
            }),
        ) => Answer::Judged {
            judgement: Judgement::Refused {
                code: "too-sweet".to_owned(),
                message: "no sugar in this cart".to_owned(),
            },
            fuel: 1,
        },
        (_, Ask::Validate(_)) => Answer::Judged {
            judgement: Judgement::Accepted,
            fuel: 1,
        },
        (
            _,
            Ask::Apply {
                siblings,
                operations,
            },
        ) => count(siblings, operations),
        (
            _,
            Ask::View(_)
            | Ask::Query { .. }
            | Ask::Parse(_)
            | Ask::Fit(_)
            | Ask::Finish(_)
            | Ask::Upgrade { .. }
            | Ask::Review(_),
        ) => Answer::Failed(GuestFailure::WrongRole {
            digest,
            role: "updater",
        }),
        (_, Ask::Resolve(siblings)) => {
            let values = siblings.iter().filter_map(Version::bytes);
            let words: Vec<_> = values.map(|bytes| String::from_utf8_lossy(bytes)).collect();
            Answer::Resolved {
                resolution: Resolution::Merged(words.join("+").into()),
                fuel: 1,
            }
        }
    }
}

/// A type whose state is a number, to which each operation adds its own.
fn count(states: &[Version], operations: &[Update]) -> Answer {
    let number = |text: &Bytes| {
        String::from_utf8_lossy(text)
            .parse::<u64>()
            .expect("a number")
    };
    let view = |sum: u64| StateView {
        value: sum.to_string().into(),
        content_type: String::new(),
    };
    let mut sum = states
        .iter()
        .filter_map(Version::bytes)
        .map(number)
        .max()
        .unwrap_or(0);
    let effects = Vec::from_iter(operations.iter().map(|update| {
        sum += number(&update.operation);
        UpdateEffect::Shown {
            view: view(sum),
            is_changed: true,
            earlier: None,
        }
    }));
    Answer::Applied {
        state: Some(view(sum).value),
        parts: Vec::new(),
        view: Some(view(sum)),
        outcomes: vec![
            UpdateOutcome::Accepted {
                needs_latest: false
            };
            operations.len()
        ],
        effects,
        fuel: 1,
    }
}
