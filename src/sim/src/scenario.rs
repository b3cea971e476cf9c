//! What a test plugs into the simulated cluster: its plugins, its clients, its checks and its schedule of faults.
//!
//! Only the first four methods are required. The others let a checker watch the cluster, or break it on purpose.

use crate::cluster::Cluster;
use crate::disk::Applied;
use rejoin_core::bucket::BucketTable;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::names::{NodeId, QuestionNumber, RequestId};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::Question;
use rejoin_core::ring::placement::Placement;
use std::sync::Arc;

/// What a machine works by.
pub type View = (Arc<Placement>, Arc<BucketTable>);

/// A machine's call of a plugin.
pub struct PluginCall {
    pub node: usize,
    pub request_id: RequestId,
    pub number: QuestionNumber,
    pub question: Question,
    pub timeout_ms: u64,
}

pub trait Scenario {
    /// What it plans with [`Cluster::cue`].
    type Cue;
    /// What it keeps about each node.
    type Notes;

    fn cluster(&mut self) -> &mut Cluster<Self::Cue, Self::Notes>;

    fn on_cue(&mut self, cue: Self::Cue);

    /// The plugin's answer, and after how many milliseconds it comes. None: the cluster brings no answer.
    fn answer(&mut self, call: PluginCall) -> Option<(u64, Answer)>;

    /// An effect that leaves the cluster: a reply, news for watchers, or, without gossip, a node's progress.
    fn on_report(&mut self, node: usize, effect: Effect);

    fn before_step(&mut self, _node: usize, _event: &Event) {}

    /// Gets what a step has written, and its effects before they are carried out.
    fn after_step(&mut self, _node: usize, _written: &[Applied], _effects: &mut Vec<Effect>) {}

    /// Returns what enters the network.
    fn on_send(&mut self, _from: usize, _to: usize, message: Message) -> Option<Message> {
        Some(message)
    }

    /// Returns what the receiver gets.
    fn on_arrival(&mut self, _from: usize, _to: usize, message: Message) -> Message {
        message
    }

    /// Whether the receiver accepts a connection.
    fn can_reach(&mut self, _from: usize, to: usize) -> bool {
        self.cluster().nodes[to].is_up()
    }

    /// An acknowledgement begins to wait for a sync.
    fn on_hold(&mut self, _node: usize, _to: &NodeId, _message: &Message) {}

    /// So many batches of a disk are durable.
    fn on_synced(&mut self, _node: usize, _batches: u64) {}

    /// A sync has failed, or a write of the membership. The process must end.
    fn on_disk_failure(&mut self, node: usize) {
        self.cluster().nodes[node].crash(0);
    }

    /// A membership node has a new snapshot. Returns what its machine is told.
    fn on_view(&mut self, _node: usize, snapshot: &Snapshot) -> View {
        let buckets = Arc::new(snapshot.bucket_table());
        (Arc::clone(&snapshot.placement), buckets)
    }

    fn on_membership_tick(&mut self, _node: usize) {}

    /// Returns whether the gossip enters the network.
    fn on_gossip_sent(&mut self, _from: usize, _to: usize, _gossip: &Gossip) -> bool {
        true
    }

    /// Returns what the receiver's membership node gets.
    fn on_gossip(&mut self, _from: (usize, DiskId), _to: usize, gossip: Gossip) -> Option<Gossip> {
        Some(gossip)
    }
}
