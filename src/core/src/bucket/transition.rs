//! A bucket between two settings of N, R and W: which nodes may hold earlier acknowledged writes, and their progress.
//!
//! Not in the paper, whose (N, R, W) are chosen once (4.5, 6). An edit of these settings is a change of owners: added replicas
//! hold nothing yet, removed replicas may hold what the others lack. Until every node has said that it has everything, reads ask
//! enough replicas to overlap each acknowledged write (`docs/design.md#changing-n-r-or-w`). Copies nothing.
//!
//! Invariant: each write that was acknowledged before is on `written` or more of the first `replicas` nodes of the
//! preference list of its key, also while the members change.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{MEMBERS_MAX, N_MAX};
use crate::names::NodeId;
use std::collections::BTreeMap;

/// How far a node is with a transition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransitionReport {
    /// The node uses the new settings, and no request that it coordinated under earlier ones is in flight.
    Adopted,
    /// It has copied all that the other replicas had when every node had adopted the settings. The owners were those of the
    /// membership change with this precedence.
    Complete(u64),
}

/// The transition from one setting of N, R and W to the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transition {
    /// Names the edit that began it.
    pub id: u64,
    /// The most replicas that the bucket has had since the last transition that came to its end.
    pub replicas: u8,
    /// The fewest of them that an acknowledged write was stored on.
    pub written: u8,
    /// The replicas that the bucket keeps in the end.
    pub kept: u8,
    reports: BTreeMap<NodeId, TransitionReport>,
    is_over: bool,
}

impl Transition {
    pub fn new(id: u64, replicas: u8, written: u8, kept: u8) -> Self {
        Self {
            id,
            replicas,
            written,
            kept,
            reports: BTreeMap::new(),
            is_over: false,
        }
    }

    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// How many answers of `replicas` are needed to overlap each acknowledged write.
    pub fn answers(&self, replicas: usize) -> u8 {
        let replicas = replicas.min(usize::from(N_MAX)) as u8;
        replicas + 1 - self.written.min(replicas).max(1)
    }

    pub fn report_of(&self, node: &NodeId) -> Option<TransitionReport> {
        self.reports.get(node).copied()
    }

    /// Whether all of these use the new settings.
    pub fn is_adopted_by(&self, nodes: &[NodeId]) -> bool {
        self.is_over || nodes.iter().all(|node| self.reports.contains_key(node))
    }

    /// How many of these have everything, by the owners of this membership change or a later one.
    pub fn complete(&self, nodes: &[NodeId], precedence: u64) -> usize {
        let is_complete = |node: &&NodeId| match self.report_of(node) {
            Some(TransitionReport::Complete(under)) => under >= precedence,
            _ => false,
        };
        nodes.iter().filter(is_complete).count()
    }

    /// Records a node's progress in a transition. Returns whether it was new.
    pub fn note(&mut self, node: &NodeId, report: TransitionReport) -> bool {
        if self.is_over || self.report_of(node) >= Some(report) {
            return false;
        }
        self.reports.insert(node.clone(), report);
        true
    }

    /// Every replica has everything: the new settings are in force.
    pub fn end(&mut self) {
        self.is_over = true;
        self.reports.clear();
    }

    /// Merges another copy of the same transition.
    pub fn unite(&mut self, other: &Self) {
        if other.id != self.id || self.is_over {
            return;
        }
        match other.is_over {
            true => self.end(),
            false => {
                for (node, report) in &other.reports {
                    self.note(node, *report);
                }
            }
        }
    }

    /// More progress encodes to greater bytes: nodes of an earlier release keep the greater of two rows.
    pub fn encode(&self, writer: &mut Writer) {
        writer.fixed(self.id);
        for number in [self.replicas, self.written, self.kept] {
            writer.byte(number);
        }
        writer.byte(u8::from(self.is_over));
        writer.raw(&(self.reports.len() as u16).to_be_bytes());
        for (node, report) in &self.reports {
            writer.node(node);
            writer.fixed(match report {
                TransitionReport::Adopted => 0,
                TransitionReport::Complete(under) => *under,
            });
        }
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let id = reader.fixed()?;
        let [replicas, written, kept] = [reader.byte()?, reader.byte()?, reader.byte()?];
        let is_good = (1..=N_MAX).contains(&replicas)
            && (1..=replicas).contains(&written)
            && (1..=replicas).contains(&kept);
        let is_over = match reader.byte()? {
            0 => false,
            1 => true,
            _ => return Err(DecodeError::Malformed("a flag")),
        };
        let count = u16::from_be_bytes([reader.byte()?, reader.byte()?]);
        if !is_good || usize::from(count) > MEMBERS_MAX {
            return Err(DecodeError::Malformed("a transition of a bucket"));
        }
        let mut reports = BTreeMap::new();
        for _ in 0..count {
            let node = reader.node()?;
            let report = match reader.fixed()? {
                0 => TransitionReport::Adopted,
                under => TransitionReport::Complete(under),
            };
            reports.insert(node, report);
        }
        Ok(Self {
            id,
            replicas,
            written,
            kept,
            reports,
            is_over,
        })
    }
}
