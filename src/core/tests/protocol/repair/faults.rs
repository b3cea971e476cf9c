//! The faults of the simulated cluster, by the names of the nodes.

use super::cluster::{Cluster, node};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::router::Machine;
use rejoin_core::names::NodeId;
use rejoin_core::replica::storage::Storage as _;
use rejoin_sim::agenda::{Happening, Task};
use rejoin_sim::clocks::Clocks;
use rejoin_sim::disk::{Handle, Health, Image};
use rejoin_sim::network::Outage;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::weather::{FOR_EVER_MS, Sickness};

impl Cluster {
    /// The node is down, and its disk keeps everything. Its machine can go on with `resume`.
    pub fn stop(&mut self, id: &NodeId) -> Option<Machine<Handle>> {
        let node = self.node_mut(id);
        node.disturb();
        node.machine.take()
    }

    pub fn resume(&mut self, id: NodeId, machine: Machine<Handle>) {
        let node = self.node_mut(&id);
        node.disturb();
        node.machine = Some(machine);
    }

    pub fn wipe(&mut self, name: &str) {
        self.stop(&node(name));
        self.node_mut(&node(name)).disk = Handle::default();
    }

    /// What all disks hold now.
    pub fn images(&self) -> Vec<Image> {
        let image = |disk: &Handle| {
            disk.clone().sync().expect("a good disk");
            disk.borrow().image()
        };
        self.disks().map(image).collect()
    }

    pub fn restore_images(&mut self, images: Vec<Image>) {
        for (disk, image) in self.disks().zip(images) {
            disk.borrow_mut().restore(image);
        }
    }

    pub fn set_read_only(&self, id: &NodeId, is_read_only: bool) {
        self.disk(id).borrow_mut().health = if is_read_only {
            Health::ReadOnly
        } else {
            Health::Good
        };
    }

    /// Sets by how much a node's wall clock is ahead.
    pub fn set_ahead(&mut self, id: NodeId, ms: u64) {
        self.node_mut(&id).clocks.skew_ms = Clocks::PLAIN.skew_ms + ms as i64;
    }

    /// Two nodes refuse each other's messages.
    pub fn cut(&mut self, one: &NodeId, other: &NodeId) {
        let [one, other] = [one, other].map(|id| self.sim.index(id));
        self.sim.network.separate(one, other, Outage::Refuses);
    }

    /// Cuts all links of one node, and mends the others.
    pub fn isolate(&mut self, name: &str) {
        let sides = Vec::from_iter(self.sim.nodes.iter().map(|it| it.id == node(name)));
        self.sim.network.partition(&sides, Outage::Refuses);
    }

    pub fn mend_links(&mut self) {
        self.sim.network.heal();
    }

    /// Whatever others send to this node is lost.
    pub fn silence(&mut self, id: NodeId) {
        self.sim.network.silent.insert(self.sim.index(&id));
    }

    pub fn silence_only(&mut self, ids: impl IntoIterator<Item = NodeId>) {
        self.end_silence();
        ids.into_iter().for_each(|id| self.silence(id));
    }

    pub fn end_silence(&mut self) {
        self.sim.network.silent.clear();
    }

    pub fn hang_syncs(&mut self, id: NodeId) {
        self.afflict(self.sim.index(&id), Sickness::SyncsTake(FOR_EVER_MS));
    }

    /// Its reads end only with `finish_hung_reads`.
    pub fn hang_reads(&mut self, id: NodeId) {
        self.afflict(self.sim.index(&id), Sickness::ReadsTake(FOR_EVER_MS));
    }

    /// New reads and syncs end at once again. Those that hang go on hanging.
    pub fn cure_disks(&mut self) {
        for node in &mut self.sim.nodes {
            node.sickness = None;
        }
    }

    pub fn hung_reads(&self) -> usize {
        self.sim.agenda.iter().filter(|it| is_read(it)).count()
    }

    /// The latest first.
    pub fn finish_hung_reads(&mut self) {
        self.cure_disks();
        for read in self.sim.agenda.extract(is_read).into_iter().rev() {
            self.happen(read);
        }
        self.run(0);
    }
}

fn is_read(happening: &Happening<()>) -> bool {
    matches!(
        happening,
        Happening::Local {
            task: Task::Read(_) | Task::Input(Event::Read(_)),
            ..
        }
    )
}
