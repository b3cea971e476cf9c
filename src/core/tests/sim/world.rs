//! The scenario of the main survey: what its plan makes of the simulated cluster.
//!
//! Faults come from the nemesis, requests from the clients, judgement from the history. A mutant breaks the cluster on purpose.
//!
//! Invariant: the same plan and mutant give the same trace.

use super::clients::Clients;
use super::guests::{self, Guest};
use super::history::{Check, History};
use super::members::{self, MemberState};
use super::mutant::Mutant;
use super::nemesis::Harm;
use super::plan::{Fault, Manners, Plan};
use super::requests::named;
use super::rollback::RollbackState;
use super::scanning::Scanners;
use bytes::Bytes;
use rand::Rng;
use rejoin_core::bucket::{BucketTable, Policy};
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::coordinator::feed::wake::FeedWake;
use rejoin_core::coordinator::request::GetError;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::names::{NodeId, RequestId};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::replica::layout::object_key;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::preference::Ring;
use rejoin_sim::agenda::{Happening, Task};
use rejoin_sim::clocks::Clocks;
use rejoin_sim::cluster::Cluster;
use rejoin_sim::disk::{Applied, Defect, Image};
use rejoin_sim::gossip::GossipShell as _;
use rejoin_sim::network::Outage;
use rejoin_sim::node::Startup;
use rejoin_sim::scenario::{PluginCall, Scenario, View};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub type Node = rejoin_sim::node::Node<Notes>;

pub struct World {
    pub cluster: Cluster<Cue, Notes>,
    pub setup: Setup,
    pub mutant: Mutant,
    pub is_at_peace: bool,
    /// Members change only where the test says so.
    pub is_scripted: bool,
    /// No catalog reaches it, and its own reaches nobody.
    pub deaf: Option<usize>,
    /// Two changes were committed apart, with as many majorities behind each.
    /// Reads may miss what the loser has moved until it is handed back (`docs/design.md#membership-changes`).
    pub has_rival_changes: bool,
    /// The zones that have had no member in some view.
    pub drained_zones: BTreeSet<String>,
    pub clients: Clients,
    pub scanners: Scanners,
    pub feed_wakes: Vec<FeedWake>,
    pub feed_reply: Option<Result<Box<FeedPage>, GetError>>,
    pub slips: super::slips::Slips,
    pub tokens: super::tokens::Tokens,
    pub history: History,
    stepping: Stepping,
}

/// What the plan has in store.
pub enum Cue {
    Start {
        node: usize,
    },
    Crash {
        node: usize,
        life: u64,
    },
    Act {
        client: usize,
    },
    /// A put with a token is sent again.
    Repeat {
        attempt: usize,
    },
    Strike,
    /// The members are to change.
    Reshape,
    /// An operator changes N, R and W of a bucket.
    Requorum,
    /// An operator binds another version somewhere, goes back, or pauses.
    Rebind,
    /// A node hears of it.
    Hear {
        node: usize,
    },
    /// A full disk has room again.
    Emptied {
        node: usize,
    },
}

/// What the nemesis and the oracle keep about a node.
#[derive(Default)]
pub struct Notes {
    pub process: Process,
    pub harm: Harm,
    pub member: MemberState,
    pub rollback: RollbackState,
    /// A copy of the disk from some earlier time.
    pub backup: Option<Image>,
}

/// What dies with the process.
#[derive(Debug, Default)]
pub struct Process {
    /// The put that a guest's answer, or the answer of whom it was passed on to, belongs to.
    pub asks: BTreeMap<RequestId, usize>,
    /// The records that the disk lost last, by key. A put that was under way may still hold them.
    pub forgotten: BTreeMap<usize, Object>,
    /// Batches that the oracle has not been told to be durable.
    pub unsynced: Vec<(u64, usize, Object)>,
}

/// What was known before the step that is being made.
#[derive(Default, Clone, Copy)]
struct Stepping {
    /// The put that its event belongs to.
    attempt: Option<usize>,
    is_for_client: bool,
}

/// What is known of the cluster before anything happens.
pub struct Setup {
    pub plan: Plan,
    pub placement: Arc<Placement>,
    pub buckets: Arc<BucketTable>,
    /// Where the disks keep the object of each key.
    pub stored_at: BTreeMap<Bytes, usize>,
    /// By key, everybody who was one of its primaries in any view.
    pub homes: Vec<BTreeSet<usize>>,
}

impl Setup {
    fn new(plan: Plan) -> Self {
        let ring = Ring::new(members::partitions(&plan), members::founders(&plan))
            .expect("distinct members");
        let placement = Arc::new(Placement::still(ring));
        let keys = plan.keys.iter().enumerate();
        Self {
            stored_at: keys
                .map(|(place, key)| (object_key(placement.partition_of(key), key), place))
                .collect(),
            buckets: Arc::new(plan.buckets.clone()),
            homes: plan.keys.iter().map(|_| BTreeSet::new()).collect(),
            placement,
            plan,
        }
    }

    /// The nodes that keep a key.
    pub fn replicas(&self, key: usize) -> Vec<usize> {
        let partition = self.placement.partition_of(&self.plan.keys[key]);
        let primaries = self
            .placement
            .primaries(partition, self.plan.properties(key).replicas());
        primaries.iter().map(|id| self.place(id)).collect()
    }

    /// The nodes that may have counted as primaries of a key.
    pub fn homes_ever(&self, key: usize) -> Vec<usize> {
        match self.plan.changes_members {
            true => self.homes[key].iter().copied().collect(),
            false => self.replicas(key),
        }
    }

    pub fn place(&self, id: &NodeId) -> usize {
        let found = self.plan.nodes.iter().position(|node| node == id);
        found.expect("a member")
    }

    pub fn is_lawful(&self, key: usize) -> bool {
        let union = Policy::Resolver(Guest::Union.binding());
        self.plan.properties(key).policy == union
    }
}

impl World {
    pub fn new(plan: Plan, mutant: Mutant, trace: Trace) -> Self {
        let setup = Setup::new(plan);
        let plan = &setup.plan;
        let mut world = Self {
            cluster: cluster(plan, mutant),
            mutant,
            is_at_peace: false,
            is_scripted: false,
            deaf: None,
            has_rival_changes: false,
            drained_zones: BTreeSet::new(),
            clients: Clients::new(plan),
            scanners: Scanners::default(),
            feed_reply: None,
            feed_wakes: Vec::new(),
            slips: Default::default(),
            tokens: Default::default(),
            history: History::new(
                plan.nodes.len(),
                (0..plan.keys.len())
                    .map(|key| setup.is_lawful(key))
                    .collect(),
            ),
            stepping: Stepping::default(),
            setup,
        };
        world.cluster.trace = trace;
        world.set_peace(false);
        for node in 0..world.cluster.nodes.len() {
            world.cluster.nodes[node].notes.member.is_awaited = node >= world.setup.plan.founders;
            world.start(node);
        }
        let World { cluster, setup, .. } = &mut world;
        for client in 0..setup.plan.clients {
            cluster.cue(0, Cue::Act { client });
        }
        if setup.plan.manners == Manners::Any {
            cluster.cue(50, Cue::Strike);
        }
        if setup.plan.changes_members {
            cluster.cue(400, Cue::Reshape);
        }
        if setup.plan.changes_quorums {
            cluster.cue(300, Cue::Requorum);
        }
        if setup.plan.rebinds {
            cluster.cue(200, Cue::Rebind);
        }
        world
    }

    pub fn start(&mut self, node: usize) {
        if self.cluster.nodes[node].is_up() || !self.cluster.nodes[node].notes.member.is_open() {
            return;
        }
        let incarnation = match self.mutant {
            Mutant::ReusesIncarnation => node as u64,
            _ => self.cluster.rng.next_u64(),
        };
        if self.setup.plan.has_tokens && self.cluster.nodes[node].life > 0 {
            self.cluster.nodes[node].clocks.skew_ms -= (incarnation % 3 * 1_500) as i64;
        }
        let (placement, buckets) = self.view_at_start(node);
        self.prepare_checkpoints(node);
        let startup = Startup {
            incarnation,
            placement,
            buckets: Some(Arc::clone(&buckets)),
            settings: self.setup.plan.settings(),
            reads: self.setup.plan.reads,
        };
        self.start_process(node, startup);
        self.check_restored(node, &buckets);
        if self.setup.plan.tells_of_connections {
            self.announce(node, true);
            self.tell_newcomer(node);
        }
        self.introduce(node, self.cluster.nodes[node].notes.member.seed.clone());
        self.start_guard(node);
    }

    /// Nothing is left but what nodes do by themselves.
    pub fn is_idle(&self) -> bool {
        let machines = self
            .cluster
            .nodes
            .iter()
            .filter_map(|node| node.machine.as_ref());
        let open: usize = machines.map(|machine| machine.in_flight()).sum();
        open == 0 && self.cluster.agenda.iter().all(is_background)
    }

    /// A node that has started dials the others, and is told of those that are there.
    fn tell_newcomer(&mut self, newcomer: usize) {
        for peer in (0..self.cluster.nodes.len()).filter(|peer| *peer != newcomer) {
            let event = Event::Peer {
                node: self.cluster.nodes[peer].id.clone(),
                is_connected: self.cluster.nodes[peer].is_up(),
            };
            self.step(newcomer, event);
        }
    }
}

impl Scenario for World {
    type Cue = Cue;
    type Notes = Notes;

    fn cluster(&mut self) -> &mut Cluster<Cue, Notes> {
        &mut self.cluster
    }

    fn on_cue(&mut self, cue: Cue) {
        match cue {
            Cue::Start { node } => self.start(node),
            Cue::Crash { node, life } if life == self.cluster.nodes[node].life => self.crash(node),
            Cue::Crash { .. } => {}
            Cue::Act { client } => self.act(client),
            Cue::Repeat { attempt } => self.repeat(attempt),
            Cue::Strike | Cue::Reshape | Cue::Requorum | Cue::Rebind if self.is_at_peace => {}
            Cue::Reshape | Cue::Requorum if self.is_scripted => {}
            Cue::Strike => self.strike(),
            Cue::Reshape => self.reshape(),
            Cue::Requorum => self.requorum(),
            Cue::Rebind => self.rebind(),
            Cue::Hear { node } => self.hear(node),
            Cue::Emptied { node } => self.empty(node),
        }
    }

    fn answer(&mut self, call: PluginCall) -> Option<(u64, Answer)> {
        let (after_ms, answer) =
            guests::answer(&call.question, call.timeout_ms, &mut self.cluster.rng)?;
        if self.mutant == Mutant::MergesNothing {
            return Some((after_ms, super::mutant::emptied(answer)));
        }
        Some((after_ms, answer))
    }

    fn on_report(&mut self, _: usize, effect: Effect) {
        match effect {
            Effect::ReplyGet { client, outcome } => self.on_get_reply(client, outcome),
            Effect::ReplyPut { client, outcome } => self.on_put_reply(client, outcome),
            Effect::ReplyScan { outcome, .. } if self.slips.is_judging => {
                self.check_whole_page(outcome)
            }
            Effect::ReplyScan { client, outcome } => self.on_scan_reply(client, outcome),
            Effect::ReplyFeed { outcome, .. } => self.feed_reply = Some(outcome),
            Effect::WakeFeeds(wake) => self.feed_wakes.push(wake),
            Effect::Changed(_) | Effect::Resync => {} // Nobody watches.
            other => unreachable!("nobody in this world asks for {other:?}"),
        }
    }

    fn before_step(&mut self, node: usize, event: &Event) {
        if !self.history.violations.is_empty() {
            self.cluster.trace.freeze();
        }
        let asks = &self.cluster.nodes[node].notes.process.asks;
        let attempt = match event {
            Event::Put { request, .. }
            | Event::Message {
                message: Message::Forward { request, .. },
                ..
            } => named(&request.version),
            // A refusal makes the node go on with the put itself.
            Event::Answered { request_id, .. }
            | Event::Message {
                message: Message::ForwardReply { request_id, .. },
                ..
            } => asks.get(request_id).copied(),
            _ => None,
        };
        self.stepping = Stepping {
            attempt,
            is_for_client: event.client_work().is_some(),
        };
    }

    fn after_step(&mut self, node: usize, written: &[Applied], effects: &mut Vec<Effect>) {
        let attempt = self.stepping.attempt;
        // The first node is always under pressure, so that background work also runs at its lowest rate.
        if node == 0 && self.stepping.is_for_client {
            self.cluster.nodes[node].machine_mut().on_wait(u64::MAX);
        }
        if self.cluster.nodes[node].room == DiskSpace::Exhausted && !written.is_empty() {
            let what = format!("n{node} wrote {} batches without room", written.len());
            self.history.accuse(Check::Overfull, what);
        }
        for (count, applied) in (1..).zip(written) {
            self.on_applied(node, (applied, &written[count..]), attempt);
        }
        for effect in effects.iter() {
            if let (Effect::Ask { request_id, .. }, Some(attempt)) = (effect, attempt) {
                let asks = &mut self.cluster.nodes[node].notes.process.asks;
                asks.entry(*request_id).or_insert(attempt);
            }
        }
        if self.mutant != Mutant::None {
            let all = std::mem::take(effects).into_iter();
            effects.extend(all.filter_map(|effect| self.mutated(node, effect, attempt)));
        }
    }

    fn on_send(&mut self, from: usize, _: usize, message: Message) -> Option<Message> {
        self.note_offer(from, &message);
        if let Message::Forward {
            request_id,
            request,
            ..
        } = &message
            && let Some(attempt) = named(&request.version)
        {
            self.cluster.nodes[from]
                .notes
                .process
                .asks
                .insert(*request_id, attempt);
        }
        Some(message)
    }

    fn on_arrival(&mut self, from: usize, to: usize, message: Message) -> Message {
        if self.mutant == Mutant::ForwardsTwice {
            self.forward_again(from, to, &message);
        }
        message
    }

    /// Where disks are guarded, the receiver must also have a stream with the sender.
    fn can_reach(&mut self, from: usize, to: usize) -> bool {
        if self.setup.plan.guards_disks {
            self.has_stream(from, to)
        } else {
            self.cluster.nodes[to].is_up()
        }
    }

    fn on_synced(&mut self, node: usize, batches: u64) {
        let unsynced = &mut self.cluster.nodes[node].notes.process.unsynced;
        for (_, key, object) in unsynced.extract_if(.., |(number, ..)| *number <= batches) {
            self.history.on_synced(node, key, &object);
        }
    }

    fn on_disk_failure(&mut self, node: usize) {
        self.crash(node);
    }

    fn on_view(&mut self, node: usize, snapshot: &Snapshot) -> View {
        self.check_owners(node, snapshot);
        if self.mutant == Mutant::LeaversDrop {
            self.drop_what_leaves(node, &snapshot.placement);
        }
        (self.shown_placement(snapshot), self.shown_buckets(snapshot))
    }

    fn on_membership_tick(&mut self, node: usize) {
        self.tick_guard(node);
        if self.mutant == Mutant::WritesIdly && self.is_at_peace {
            let bytes = Bytes::from_static(b"again");
            drop(self.store(node, vec![(Bytes::from_static(b"m/idle"), Some(bytes))]));
        }
    }

    fn on_gossip_sent(&mut self, from: usize, to: usize, gossip: &Gossip) -> bool {
        let is_deaf = [Some(from), Some(to)].contains(&self.deaf) && !self.is_at_peace;
        let is_kept_back = self.mutant == Mutant::KeepsRowsBack
            && matches!(gossip, Gossip::Rows { .. } | Gossip::Pulled { .. });
        !is_deaf && !is_kept_back
    }

    fn on_gossip(&mut self, from: (usize, DiskId), to: usize, gossip: Gossip) -> Option<Gossip> {
        match gossip {
            Gossip::Ledger {
                ledger,
                wants_answer,
            } => self.on_ledger(from, to, ledger, wants_answer),
            gossip if self.mutant == Mutant::HearsDeparted => {
                let from = self.cluster.nodes[from.0].id.clone();
                self.with_membership(to, |membership, now, effects| {
                    membership.on_gossip(now, from, gossip, effects)
                });
            }
            gossip => return Some(gossip),
        }
        None
    }
}

/// The nodes and the network of a plan.
fn cluster(plan: &Plan, mutant: Mutant) -> Cluster<Cue, Notes> {
    let defect = match mutant {
        Mutant::DropsSiblings => Defect::DropsSiblings,
        Mutant::Hoards => Defect::Hoards,
        Mutant::ForgetsByOneClock => Defect::ForgetsExpired,
        _ => Defect::None,
    };
    let nodes = plan.nodes.iter().zip(&plan.clocks);
    let nodes = nodes.map(|(id, &(skew_ms, origin_ms))| {
        let node = Node::new(id.clone(), Clocks { skew_ms, origin_ms });
        node.disk.borrow_mut().defect = defect;
        node
    });
    let mut cluster = Cluster::new(!plan.seed, nodes.collect());
    cluster.has_timers = mutant != Mutant::StopsTimers;
    cluster.network.loss = plan.probability(Fault::Loss, 0.05);
    cluster.network.duplication = plan.probability(Fault::Duplication, 0.1);
    cluster.network.delay_ms = 0..=plan.delay_ms_max;
    cluster.network.down = Outage::Either;
    cluster
}

/// Whether nobody's request is behind it.
fn is_background(happening: &Happening<Cue>) -> bool {
    match happening {
        Happening::Arrival { message, .. } => {
            matches!(message, Message::Repair { .. } | Message::Repaired { .. })
        }
        Happening::Local { task, .. } => matches!(
            task,
            Task::Read(_) | Task::Input(Event::Read(_)) | Task::Synced(_)
        ),
        Happening::Gossip { .. } => true,
        Happening::Cue(cue) => matches!(cue, Cue::Emptied { .. }),
    }
}
