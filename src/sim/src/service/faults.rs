//! Partitions, crashes and one lost disk at random times, for a workload that has no schedule of its own.
//!
//! Invariant: at most one disk of a run loses synced data, so a write that two nodes have acknowledged survives.

use super::{Cue, Service};
use crate::disk::Image;
use crate::network::Outage;
use crate::node::Node;
use rand::RngExt as _;

impl Service {
    /// From now on the cluster is lossy, and a fault begins or ends about ten times a second.
    pub fn keep_injecting_faults(&mut self) {
        self.set_lossy(true);
        self.cluster.cue(20, Cue::Fault);
    }

    pub(super) fn inject_fault(&mut self) {
        let cluster = &mut self.cluster;
        let node = cluster.rng.random_range(0..cluster.nodes.len());
        match cluster.rng.random_range(0..8) {
            0..3 => {
                let sides = Vec::from_iter(cluster.nodes.iter().map(|_| cluster.rng.random()));
                let outage = if cluster.rng.random_ratio(3, 4) {
                    Outage::Refuses
                } else {
                    Outage::Swallows
                };
                cluster.network.partition(&sides, outage);
            }
            3..5 => cluster.network.heal(),
            5 if self.old_disk.is_none() => {
                self.old_disk = Some((node, cluster.nodes[node].disk.borrow().image()));
            }
            kind if cluster.nodes.iter().all(Node::is_up) => {
                let loses_disk = kind != 6 && !self.has_lost_disk;
                // Without an older image, the disk is wiped.
                let old_disk = self.old_disk.take_if(|_| loses_disk);
                let (node, image) = old_disk.unwrap_or((node, Image::new()));
                self.crash(node);
                if loses_disk {
                    self.has_lost_disk = true;
                    self.cluster.nodes[node].disk.borrow_mut().restore(image);
                }
                let after_ms = self.cluster.rng.random_range(1..150);
                self.cluster.cue(after_ms, Cue::Restart(node));
            }
            _ => {}
        }
        let after_ms = self.cluster.rng.random_range(20..150);
        self.cluster.cue(after_ms, Cue::Fault);
    }
}
