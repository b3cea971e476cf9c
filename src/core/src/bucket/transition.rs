//! A bucket between two settings of N, R and W: which nodes may hold earlier acknowledged writes, and their progress.
//!
//! Not in the paper, whose (N, R, W) are chosen once (4.5, 6). An edit of these settings is a change of owners: added replicas
//! hold nothing yet, removed replicas may hold what the others lack. Until every node has said that it has everything, reads ask
//! enough replicas to overlap each acknowledged write (`docs/design.md#changing-n-r-or-w`). Copies nothing.
//!
//! Invariant: each write that was acknowledged before is on `written` or more of the first `replicas` nodes of the
//! preference list of its key, also while the members change.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{N_MAX, NODES_KNOWN_MAX};
use crate::names::NodeId;
use crate::ring::replicas::Replicas;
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
    /// Names the edit that began it. Its low bits record `Self::settled`.
    pub id: u64,
    /// The most replicas that the bucket has had since the last transition that came to its end.
    pub replicas: u8,
    /// The fewest of them that an acknowledged write was stored on.
    pub written: u8,
    /// The replicas that the bucket keeps in the end.
    pub kept: u8,
    /// Set if any of the settings involved keeps replicas per zone.
    pub zoned: Option<ZonedTransition>,
    reports: BTreeMap<NodeId, TransitionReport>,
    is_over: bool,
}

/// The replicas of a transition to, from or between replicas per zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ZonedTransition {
    /// All that receive writes.
    pub all: Replicas,
    /// Which of the two kinds an earlier setting had.
    pub was_spread: bool,
    pub was_per_zone: bool,
    /// The replicas change, and not only R or W.
    pub is_moving: bool,
}

/// The flags of an encoded transition.
const OVER: u8 = 1;
const ZONED: u8 = 2;
const WAS_SPREAD: u8 = 4;
const WAS_PER_ZONE: u8 = 8;
const MOVING: u8 = 16;

/// Marks an id whose lowest byte holds the settled replicas.
const SETTLED_TAG: u64 = 0x5e77_1e00;
const SETTLED_TAG_MASK: u64 = 0xffff_ff00;

impl ZonedTransition {
    /// Each earlier write is on `written` or more nodes of one part of these.
    pub fn earlier(self) -> Replicas {
        Replicas {
            spread: if self.was_spread { self.all.spread } else { 0 },
            per_zone: if self.was_per_zone {
                self.all.per_zone
            } else {
                0
            },
        }
    }
}

impl Transition {
    pub fn new(id: u64, replicas: u8, written: u8, kept: u8) -> Self {
        Self {
            id,
            replicas,
            written,
            kept,
            zoned: None,
            reports: BTreeMap::new(),
            is_over: false,
        }
    }

    /// Stands in a row that has no transition, but has fields behind it. It is over, and moved nothing.
    pub(super) fn placeholder() -> Self {
        Self {
            is_over: true,
            ..Self::new(0, 1, 1, 1)
        }
    }

    /// The same transition, begun when these replicas had all of the bucket.
    pub fn begun_with(self, settled: Replicas) -> Self {
        let id = self.id << 32 | SETTLED_TAG | u64::from(settled.spread << 4 | settled.per_zone);
        Self { id, ..self }
    }

    /// The replicas that had all of the bucket when it began. If its id does not record them, only a lower bound is known.
    pub fn settled(&self) -> Replicas {
        let recorded = Replicas {
            spread: self.id as u8 >> 4,
            per_zone: self.id as u8 & 0xf,
        };
        if self.id & SETTLED_TAG_MASK == SETTLED_TAG && recorded.is_valid() {
            recorded
        } else if self.zoned.is_some_and(|zoned| !zoned.was_spread) {
            Replicas::per_zone(self.written)
        } else {
            Replicas::spread(self.written)
        }
    }

    /// The replicas that receive writes until the end.
    pub fn all(&self) -> Replicas {
        self.zoned
            .map_or(Replicas::spread(self.replicas), |zoned| zoned.all)
    }

    /// Whether some replicas are given up at the end.
    pub fn drops_replicas(&self) -> bool {
        self.kept < self.replicas || self.all().parts().count() > 1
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

    /// More progress encodes to greater bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.fixed(self.id);
        for number in [self.replicas, self.written, self.kept] {
            writer.byte(number);
        }
        writer.byte(self.flags());
        if let Some(zoned) = self.zoned {
            writer.byte(zoned.all.spread);
            writer.byte(zoned.all.per_zone);
        }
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
        let flags = reader.byte()?;
        let zoned = match flags & ZONED {
            0 => None,
            _ => Some(ZonedTransition {
                all: Replicas {
                    spread: reader.byte()?,
                    per_zone: reader.byte()?,
                },
                was_spread: flags & WAS_SPREAD != 0,
                was_per_zone: flags & WAS_PER_ZONE != 0,
                is_moving: flags & MOVING != 0,
            }),
        };
        let count = u16::from_be_bytes([reader.byte()?, reader.byte()?]);
        if !is_good || usize::from(count) > NODES_KNOWN_MAX {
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
        let transition = Self {
            id,
            replicas,
            written,
            kept,
            zoned,
            reports,
            is_over: flags & OVER != 0,
        };
        if transition.flags() != flags || !transition.all().is_valid() {
            return Err(DecodeError::Malformed("a transition of a bucket"));
        }
        Ok(transition)
    }

    fn flags(&self) -> u8 {
        let bit = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        bit(self.is_over, OVER)
            | self.zoned.map_or(0, |zoned| {
                ZONED
                    | bit(zoned.was_spread, WAS_SPREAD)
                    | bit(zoned.was_per_zone, WAS_PER_ZONE)
                    | bit(zoned.is_moving, MOVING)
            })
    }
}
