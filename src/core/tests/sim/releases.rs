//! Nodes that act like release 0.2.0 until they are upgraded.
//!
//! They run today's machine behind a filter: they keep no index of removable records and no summary, understand no proof of a
//! partition, and see only the first key of a batch. Their own proofs, which today's nodes refuse, are left out.
//! `tests/upgrade` runs the released binaries.

use super::world::World;
use rand::RngExt;
use rejoin_core::machine::message::Message;
use rejoin_core::repair::inquiry::{TreeAnswer, TreeQuery};
use rejoin_sim::disk::Defect;

impl World {
    pub fn is_earlier_release(&self, node: usize) -> bool {
        self.cluster.nodes[node].disk.borrow().defect == Defect::KeepsNoIndex
    }

    /// Call it before the first write.
    pub fn mix_releases(&mut self) {
        for node in &self.cluster.nodes {
            if self.cluster.rng.random_bool(0.4) {
                node.disk.borrow_mut().defect = Defect::KeepsNoIndex;
            }
        }
    }

    /// Restarts one of the remaining earlier nodes with this release.
    pub fn upgrade_one(&mut self) {
        if let Some(node) =
            (0..self.cluster.nodes.len()).find(|node| self.is_earlier_release(*node))
        {
            self.crash(node);
            self.cluster.nodes[node].disk.borrow_mut().defect = Defect::None;
        }
    }

    /// What the receiver makes of a message.
    pub fn across_releases(&self, from: usize, to: usize, mut message: Message) -> Message {
        if !self.is_earlier_release(from) && !self.is_earlier_release(to) {
            return message;
        }
        match &mut message {
            Message::Repair { ask, .. } => match &mut **ask {
                TreeQuery::Copy { keys } => keys.truncate(1),
                TreeQuery::Give { copies } => copies.truncate(1),
                _ => {}
            },
            Message::Repaired { answer, .. } if matches!(**answer, TreeAnswer::Attested(_)) => {
                **answer = TreeAnswer::Granted(Vec::new());
            }
            _ => {}
        }
        message
    }
}
