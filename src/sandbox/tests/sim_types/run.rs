//! Plays a script on the simulated cluster, and records the history.

use crate::checker::history::{Attempt, History, Outcome};
use crate::checker::request::Request;
use crate::clients::Clients;
use crate::cluster::{Cluster, Layout, NODES, SKEW_MS, TIMEOUT_MS};
use crate::plugins::Compiled;
use crate::script::{Script, Step};
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, ClientId, Key, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

const CLOCK: ClientId = ClientId(u64::MAX);
const BACKLOG_KEYS: u64 = 8;
/// The time that a forwarded write can gain on its way.
const TRANSIT_MS: u64 = 20;

struct Run {
    cluster: Cluster,
    clients: Clients,
    bucket: Properties,
    history: History,
    /// The attempts without a reply, and whether it is to be lost.
    open: BTreeMap<usize, bool>,
    /// Of the latest view.
    context: Option<(usize, Context)>,
    /// The clients of the backlog count down from here.
    last_writer: u64,
}

pub fn play(script: &Script, plugin: &Arc<Compiled>) -> History {
    let combination = &script.combination;
    let bucket = plugin.bucket(combination, 1 + (script.seed % 2) as u8);
    let key = key("typed", format!("c/{}", script.seed % 16));
    let stored_name = bucket.stored_name(key.bucket());
    let layout = Layout {
        buckets: BucketTable::from([
            (stored_name.clone(), bucket.clone()),
            (
                BucketName::new("backlog").expect("a name"),
                Properties::default(),
            ),
        ]),
        key: key.clone().within(stored_name),
        zones: if bucket.zoning.is_per_zone {
            ["a", "a", "b", "b", "b"]
        } else {
            [""; NODES]
        },
        has_skew: true,
    };
    let guests = Arc::clone(plugin);
    let mut run = Run {
        cluster: Cluster::healthy(
            script.seed,
            layout,
            Box::new(move |_, question| guests.answer(question)),
        ),
        clients: Clients {
            kind: combination.plugin,
            plugin: Arc::clone(plugin),
            key,
            primaries: Vec::new(),
        },
        bucket,
        history: History::new(combination.clone(), SKEW_MS as u64),
        open: BTreeMap::new(),
        context: None,
        last_writer: CLOCK.0,
    };
    run.clients.primaries = run.primaries();
    run.history.calms.push(0..u64::MAX);
    script.steps.iter().for_each(|step| run.take(step));
    run.drain();
    run.history
}

fn key(bucket: &str, key: String) -> Key {
    Key::new(
        BucketName::new(bucket).expect("a name"),
        bytes::Bytes::from(key),
    )
    .expect("a key")
}

impl Run {
    fn take(&mut self, step: &Step) {
        match *step {
            Step::Send {
                ref request,
                node,
                loses_reply,
                waits,
            } => {
                self.send(request.clone(), node, loses_reply);
                if waits {
                    self.drain();
                }
            }
            Step::Wait(ms) => self.wait(ms),
            Step::Cut { sides, is_noticed } => {
                self.end_calm();
                self.heal();
                (self.cluster.sides, self.cluster.is_cut_noticed) = (sides, is_noticed);
                self.history
                    .cuts
                    .push((self.cluster.now_ms + TRANSIT_MS..u64::MAX, sides.to_vec()));
                self.wait(TRANSIT_MS);
            }
            Step::Lossy => {
                self.end_calm();
                self.cluster.is_lossy = true;
            }
            Step::Heal => self.heal(),
            Step::Stop(node) => {
                self.drain();
                let mut disk = self.cluster.nodes[node].disk.borrow_mut();
                let batches = disk.batches();
                disk.sync_to(batches);
                drop(disk);
                self.crash(node);
            }
            Step::Wipe(node) if self.history.keeps_replicas => {
                self.history.keeps_replicas = false;
                self.crash(node);
                self.cluster.nodes[node].disk.borrow_mut().wipe();
            }
            Step::Crash(node) | Step::Wipe(node) => self.crash(node),
            Step::StartAll => self.start_all(),
            Step::Backlog => {
                for _ in 0..BACKLOG_KEYS {
                    self.last_writer -= 1;
                    let key = key("backlog", self.last_writer.to_string());
                    self.cluster.write(
                        ClientId(self.last_writer),
                        PutRequest::new(key, Context::default(), Version::value("v", 0)),
                    );
                }
            }
            Step::ChangeMembers => {
                self.end_calm();
                self.history.keeps_replicas = false;
                if self.cluster.membership.placement.is_settled() {
                    self.cluster.change_members();
                }
            }
            Step::Settle => self.settle(),
        }
    }

    /// Goes to the next member if the node does not serve.
    fn send(&mut self, mut request: Request, node: usize, loses_reply: bool) {
        let members = self.cluster.membership.placement.nodes();
        let serves = |node: &usize| {
            self.cluster.nodes[*node].is_up() && members.contains(&self.cluster.nodes[*node].id)
        };
        let node = (node..NODES)
            .chain(0..node)
            .find(serves)
            .expect("one node at most is down");
        let (read, context) = request.choose_context(self.context.clone());
        let index = self.history.attempts.len();
        let client = ClientId(index as u64);
        let event = self
            .clients
            .event(client, &request, context.unwrap_or_default());
        self.cluster.submit_at(
            node,
            client,
            event,
            request.is_update() || request.is_delete(),
        );
        self.open.insert(index, loses_reply);
        let now_ms = self.cluster.now_ms;
        let time = now_ms..now_ms + TIMEOUT_MS + TRANSIT_MS;
        self.history.attempts.push(Attempt {
            request,
            node: Some(node),
            context: read,
            time,
            outcome: Outcome::Unknown,
        });
    }

    /// Records the next reply, and returns its client.
    fn advance(&mut self) -> ClientId {
        let (client, outcome) = self.cluster.next_outcome();
        if let Some((index, loses_reply)) = self.open.remove_entry(&(client.0 as usize)) {
            let attempt = &mut self.history.attempts[index];
            let (outcome, context) = self.clients.outcome(&attempt.request, outcome);
            if outcome != Outcome::Unknown {
                attempt.time.end = self.cluster.now_ms - 1;
            }
            if !loses_reply {
                attempt.outcome = outcome;
                self.context = context
                    .map(|context| (index, context))
                    .or(self.context.take());
            }
        }
        client
    }

    fn drain(&mut self) {
        while !self.open.is_empty() {
            self.advance();
        }
    }

    fn wait(&mut self, ms: u64) {
        self.cluster.wake(CLOCK, ms);
        while self.advance() != CLOCK {}
    }

    fn end_calm(&mut self) {
        if let Some(calm) = self.history.calms.last_mut() {
            calm.end = calm.end.min(self.cluster.now_ms);
        }
    }

    fn heal(&mut self) {
        self.cluster.sides = [false; NODES];
        if let Some((cut, _)) = self.history.cuts.last_mut() {
            cut.end = cut.end.min(self.cluster.now_ms);
        }
    }

    fn crash(&mut self, node: usize) {
        self.end_calm();
        self.start_all();
        self.cluster.crash(node);
    }

    fn start_all(&mut self) {
        for node in 0..NODES {
            if !self.cluster.nodes[node].is_up() {
                self.cluster.start(node);
            }
        }
    }

    fn settle(&mut self) {
        self.drain();
        self.end_calm();
        self.heal();
        self.start_all();
        self.cluster.is_lossy = false;
        self.wait(TIMEOUT_MS + TRANSIT_MS);
        let began_ms = self.cluster.now_ms;
        while !self.cluster.membership.placement.is_settled() {
            self.wait(400);
        }
        self.wait(400);
        while !self.is_settled() {
            assert!(
                self.cluster.now_ms < began_ms + 100_000,
                "the replicas never agree\n{}",
                self.history
            );
            (0..NODES).for_each(|node| self.cluster.step(node, Event::ExchangeNow));
            self.wait(400);
        }
        self.history.settlings.push(began_ms..self.cluster.now_ms);
        self.history.calms.push(self.cluster.now_ms..u64::MAX);
    }

    fn primaries(&self) -> Vec<NodeId> {
        let placement = &self.cluster.membership.placement;
        placement.primaries(
            placement.partition_of(&self.cluster.key),
            self.bucket.replicas(),
        )
    }

    fn is_settled(&mut self) -> bool {
        let (all, _) = self.cluster.stored();
        let primaries = self.primaries();
        let Cluster { nodes, key, .. } = &mut self.cluster;
        let mut machines = nodes
            .iter_mut()
            .filter(|node| primaries.contains(&node.id))
            .filter_map(|node| node.machine.as_mut());
        machines.all(|machine| machine.inspect(key).expect("readable").0.object == all)
    }
}
