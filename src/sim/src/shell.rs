//! The loop of all simulated tests: it lets the next thing happen, whether that is a timer, a message or a fault.
//!
//! Invariant: time never goes backwards, and what is due at the same time happens in a fixed order.

use crate::agenda::Happening;
use crate::cluster::Cluster;
use crate::effects::{self, carry_out, perform};
use crate::gossip::GossipShell as _;
use crate::node::Startup;
use crate::scenario::Scenario;
use crate::weather::Sickness;
use rand::RngExt as _;
use rejoin_core::machine::event::Event;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::replica::layout::object_at;

/// What every scenario can do with its cluster.
pub trait Shell: Scenario + Sized {
    /// Starts a process on the node's disk.
    fn start_process(&mut self, node: usize, startup: Startup) {
        let cluster = self.cluster();
        let incarnation = startup.incarnation;
        let effects = cluster.nodes[node].start(startup, cluster.now_ms);
        cluster.trace.note(cluster.now_ms, &[b's', node as u8], || {
            format!("n{node} starts as {incarnation:x}")
        });
        carry_out(self, node, effects);
    }

    /// The others notice that their connection to a node has come up, or broken.
    fn announce(&mut self, peer: usize, is_connected: bool) {
        let id = self.cluster().nodes[peer].id.clone();
        for other in (0..self.cluster().nodes.len()).filter(|other| *other != peer) {
            let node = id.clone();
            self.step(other, Event::Peer { node, is_connected });
        }
    }

    /// One event for one machine, if it runs.
    fn step(&mut self, node: usize, event: Event) {
        effects::step(self, node, event);
    }

    /// Lets the next thing happen, unless it is later than this. A timer goes before a happening of the same millisecond.
    fn advance(&mut self, end_ms: u64) -> bool {
        let cluster = self.cluster();
        let timer = cluster.next_timer();
        let times = timer.map(|(at_ms, _)| at_ms).into_iter();
        let next_ms = times.chain(cluster.agenda.next_ms()).min();
        let Some(at_ms) = next_ms.filter(|at_ms| *at_ms <= end_ms) else {
            return false;
        };
        cluster.now_ms = cluster.now_ms.max(at_ms);
        match timer.filter(|(timer_ms, _)| *timer_ms <= at_ms) {
            Some((_, node)) if cluster.nodes[node].wakes_membership(cluster.now_ms) => {
                self.tick_membership(node)
            }
            Some((_, node)) => self.step(node, Event::Tick),
            None => {
                let happening = cluster.agenda.pop_due(at_ms).expect("it is due");
                self.happen(happening);
            }
        }
        true
    }

    /// Lets everything happen that is due by this time.
    fn run_to(&mut self, end_ms: u64) {
        while self.advance(end_ms) {}
        self.cluster().now_ms = end_ms;
    }

    /// Lets everything happen that takes no time, and fires no timer.
    fn deliver(&mut self) {
        let now_ms = self.cluster().now_ms;
        while let Some(happening) = self.cluster().agenda.pop_due(now_ms) {
            self.happen(happening);
        }
    }

    /// Like `run_to`, but all that follows from one timer happens before the next fires.
    fn run_in_turn(&mut self, ms: u64) {
        let end_ms = self.cluster().now_ms + ms;
        self.deliver();
        while self.advance(end_ms) {
            self.deliver();
        }
        self.cluster().now_ms = end_ms;
    }

    fn happen(&mut self, happening: Happening<Self::Cue>) {
        let nodes = &self.cluster().nodes;
        match happening {
            Happening::Arrival { to, life, .. } if life.is_some_and(|it| it != nodes[to].life) => {}
            Happening::Arrival {
                from, to, message, ..
            } => {
                let sender = nodes[from].id.clone();
                let message = self.on_arrival(from, to, message);
                let from = sender;
                self.step(to, Event::Message { from, message });
            }
            Happening::Gossip {
                from,
                to,
                disk,
                encoded,
            } => self.receive_gossip((from, disk), to, encoded),
            Happening::Local { node, life, .. } if life != nodes[node].life => {}
            Happening::Local { node, task, .. } => perform(self, node, task),
            Happening::Cue(cue) => self.on_cue(cue),
        }
    }

    /// Ends a sync that covers so many batches, and sends the acknowledgements that waited for them.
    fn finish_sync(&mut self, node: usize, batches: u64) {
        effects::finish_sync(self, node, batches);
    }

    fn afflict(&mut self, node: usize, sickness: Sickness) {
        let Cluster { nodes, rng, .. } = self.cluster();
        nodes[node].sickness = Some(sickness);
        match sickness {
            Sickness::Room(room) => self.set_room(node, room),
            Sickness::Damaged => {
                let mut disk = nodes[node].disk.borrow_mut();
                for place in disk.image().keys() {
                    if object_at(place).is_some() && rng.random() {
                        disk.corrupt(place);
                    }
                }
            }
            _ => {}
        }
    }

    /// Tells the machine how much room its disk has, and every later process too.
    fn set_room(&mut self, node: usize, room: DiskSpace) {
        self.cluster().nodes[node].room = room;
        self.step(node, Event::Room(room));
    }
}

impl<S: Scenario> Shell for S {}
