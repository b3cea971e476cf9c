//! The state of a simulated cluster: virtual time, one random generator, the nodes and what is under way between them.
//!
//! `shell` makes time pass in it.

use crate::agenda::{Agenda, Happening, Task};
use crate::network::Network;
use crate::node::Node;
use crate::trace::Trace;
use crate::weather::Weather;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{NodeId, Now};

/// Far more steps than the largest backlog of a test takes when nothing is delayed.
const STEPS_AT_ONCE_MAX: u64 = 3_000_000;

pub struct Cluster<Cue = (), Notes = ()> {
    pub now_ms: u64,
    pub rng: ChaCha8Rng,
    pub nodes: Vec<Node<Notes>>,
    pub network: Network,
    pub weather: Weather,
    pub agenda: Agenda<Cue>,
    pub trace: Trace,
    /// False only in a deliberately broken variant.
    pub has_timers: bool,
    /// The reads that machines have asked for and did not get at once.
    pub read_jobs: u64,
    /// The reads that machines have made themselves, although they should not wait for the disk.
    pub blocking_reads: u64,
    /// The time of the latest step, and the number of steps at that time.
    steps_at: (u64, u64),
}

impl<Cue, Notes> Cluster<Cue, Notes> {
    /// Nothing takes any time, and nothing fails. No node has been started.
    pub fn new(seed: u64, nodes: Vec<Node<Notes>>) -> Self {
        Self {
            now_ms: 0,
            rng: ChaCha8Rng::seed_from_u64(seed),
            nodes,
            network: Network::default(),
            weather: Weather::default(),
            agenda: Agenda::default(),
            trace: Trace::off(),
            has_timers: true,
            read_jobs: 0,
            blocking_reads: 0,
            steps_at: (0, 0),
        }
    }

    pub fn find(&self, id: &NodeId) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == *id)
    }

    #[track_caller]
    pub fn index(&self, id: &NodeId) -> usize {
        self.find(id).expect("a node of the cluster")
    }

    pub fn now(&self, node: usize) -> Now {
        self.nodes[node].now(self.now_ms)
    }

    /// Has the scenario called with this later.
    pub fn cue(&mut self, after_ms: u64, cue: Cue) {
        self.agenda
            .push(self.now_ms + after_ms, Happening::Cue(cue));
    }

    /// Gives the running process of a node something to do later.
    pub fn schedule(&mut self, after_ms: u64, node: usize, task: Task) {
        let life = self.nodes[node].life;
        let happening = Happening::Local { node, life, task };
        self.agenda.push(self.now_ms + after_ms, happening);
    }

    /// Brings a message to the running process of a node, whatever the state of the network.
    pub fn inject(&mut self, after_ms: u64, from: usize, to: usize, message: Message) {
        let life = Some(self.nodes[to].life);
        let arrival = Happening::Arrival {
            from,
            to,
            message,
            life,
        };
        self.agenda.push(self.now_ms + after_ms, arrival);
    }

    /// The earliest alarm, and its node.
    pub(crate) fn next_timer(&self) -> Option<(u64, usize)> {
        let nodes = self.nodes.iter().enumerate().filter(|_| self.has_timers);
        let alarms = nodes.filter_map(|(index, node)| Some((node.wakes_at()?, index)));
        alarms.min()
    }

    /// Fails the test instead of letting it hang.
    pub(crate) fn count_step(&mut self, node: usize) {
        if self.steps_at.0 != self.now_ms {
            self.steps_at = (self.now_ms, 0);
        }
        self.steps_at.1 += 1;
        assert!(
            self.steps_at.1 < STEPS_AT_ONCE_MAX,
            "{} never comes to rest",
            self.nodes[node].id
        );
    }
}
