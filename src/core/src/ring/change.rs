//! A committed membership change: where each partition was, and which members own it from now on.
//!
//! Dynamo 4.8.1, 4.9 (explicit joins and leaves), 6.2 (strategy 3: a change needs coordination). One change is in progress at a
//! time. Holds no progress: every node reports its own in a `ChangeProgress`. A change that is committed while partitions still
//! move names the change that it interrupts, so that where a partition is follows from what all nodes have reported of that one,
//! and not from what the committer had heard (`docs/design.md#membership-changes`).
//!
//! Invariant: owners are identified by name, so that a change means the same on a node that has never seen the one before.

use super::member::{Member, MembersError, check_count, check_members};
use super::partition::{PartitionId, Partitions};
use super::partition_set::PartitionSet;
use super::preference::Ring;
use super::zone_holders::ZonedBefore;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{
    CHANGE_TEXT_BYTES_MAX, CHANGES_INTERRUPTED_MAX, CHANGES_REMEMBERED_MAX, MEMBERS_MAX, N_MAX,
    NODES_KNOWN_MAX, PARTITIONS_MAX,
};
use crate::names::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// The nodes that hold each partition, best first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holders {
    nodes: Vec<NodeId>,
    /// By partition, indexes in `nodes`.
    ranks: Vec<Vec<u16>>,
}

/// A membership change, and of the owners with them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RingChange {
    /// Counts the changes of the cluster, from 1.
    pub version: u64,
    /// Where every partition was when the change was committed.
    pub before: Holders,
    /// The members from then on.
    pub members: Vec<Member>,
    /// The members until then: what a cancelled change goes back to.
    pub members_before: Vec<Member>,
    /// Nodes that held something before and are not waited for: they will not come back.
    pub dead: BTreeSet<NodeId>,
    /// This change and those before it, latest last, at most `CHANGES_REMEMBERED_MAX`.
    pub log: Vec<ChangeLogEntry>,
    /// The changes before it, its parent last, at most `CHANGES_REMEMBERED_MAX`.
    pub ancestors: Vec<ChangeId>,
    /// The parent, if partitions still moved when this change was committed.
    pub interrupted: Option<Box<Interrupted>>,
    /// Of this change and those before it, how many were committed by a majority. Of two concurrent changes the one with more of
    /// them is kept.
    pub mandates: u64,
    /// Nodes that were given up without a majority, here or before. Other nodes may still count them as members, with all their
    /// data, so no tombstone is removed.
    pub unproven: BTreeSet<NodeId>,
    /// As `before`, for buckets that keep replicas per zone.
    pub zoned_before: ZonedBefore,
}

/// A change that a later commit interrupted. Where a partition is follows from the progress of both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interrupted {
    pub id: ChangeId,
    /// The change, without the history of the members.
    pub change: RingChange,
    /// Partitions that the committer of the next change knew to be with the owners that this one gave them.
    pub switched: PartitionSet,
}

/// One change in the history of the members (4.8.1: the change and its time of issue are kept).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeLogEntry {
    pub version: u64,
    /// Wall clock of the node that committed it, milliseconds since 1970; for display.
    pub issued_at_ms: u64,
    pub by: NodeId,
    /// A description of the change.
    pub what: String,
}

/// Names a change. Two that were committed at once have the same version, and different names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeId(pub u64);

impl std::fmt::Display for ChangeId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// How far one node is with its part of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeProgress {
    /// The change that it is about.
    pub change: ChangeId,
    /// Partitions whose new owners hold everything that this node has to give, as of some moment.
    pub copied: PartitionSet,
    /// Partitions that this node serves no more, or holds in full: all that it had has arrived.
    pub released: PartitionSet,
    /// What this node had released under interrupted changes when it left them for this one.
    pub past: Vec<(ChangeId, PartitionSet)>,
}

/// Why a change was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Members(#[from] MembersError),
}

impl Holders {
    /// The holders that a ring assigns.
    pub fn of(ring: &Ring) -> Self {
        let partitions = ring.partitions();
        Self::gather(partitions, |partition| {
            ring.primaries(partition, N_MAX).cloned().collect()
        })
    }

    /// From each partition's own list.
    pub fn gather(partitions: Partitions, list: impl Fn(PartitionId) -> Vec<NodeId>) -> Self {
        let lists: Vec<Vec<NodeId>> = partitions.all().map(list).collect();
        let nodes: BTreeSet<NodeId> = lists.iter().flatten().cloned().collect();
        let nodes: Vec<NodeId> = nodes.into_iter().collect();
        let place = |node: &NodeId| nodes.binary_search(node).expect("it was gathered") as u16;
        let ranks = lists
            .iter()
            .map(|list| list.iter().map(place).collect())
            .collect();
        Self { nodes, ranks }
    }

    /// The holders of a partition, best first.
    pub fn of_partition(&self, partition: PartitionId) -> impl Iterator<Item = &NodeId> {
        let ranks = self.ranks.get(usize::from(partition.0));
        let ranks = ranks.into_iter().flatten();
        ranks.map(|place| &self.nodes[usize::from(*place)])
    }

    /// All nodes that hold a partition.
    pub fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    pub fn partitions(&self) -> usize {
        self.ranks.len()
    }

    fn encode(&self, writer: &mut Writer) {
        writer.number(self.nodes.len() as u64);
        for node in &self.nodes {
            writer.node(node);
        }
        writer.number(self.ranks.len() as u64);
        for ranks in &self.ranks {
            writer.byte(ranks.len() as u8);
            for place in ranks {
                writer.number(u64::from(*place));
            }
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut nodes: Vec<NodeId> = Vec::new();
        for _ in 0..reader.number_max("nodes", NODES_KNOWN_MAX)? {
            let node = reader.node()?;
            if nodes.last().is_some_and(|last| *last >= node) {
                return Err(DecodeError::Malformed("the order of nodes"));
            }
            nodes.push(node);
        }
        let mut ranks = Vec::new();
        for _ in 0..reader.number_max("partitions", usize::from(PARTITIONS_MAX))? {
            ranks.push(decode_ranks(reader, nodes.len())?);
        }
        Ok(Self { nodes, ranks })
    }
}

fn decode_ranks(reader: &mut Reader, nodes: usize) -> Result<Vec<u16>, DecodeError> {
    let count = reader.byte()?;
    if count > N_MAX {
        return Err(DecodeError::Malformed("the holders of a partition"));
    }
    let mut ranks: Vec<u16> = Vec::new();
    for _ in 0..count {
        let place = reader.number_max("a node", nodes.saturating_sub(1))? as u16;
        if nodes == 0 || ranks.contains(&place) {
            return Err(DecodeError::Malformed("the holders of a partition"));
        }
        ranks.push(place);
    }
    Ok(ranks)
}

impl RingChange {
    /// Whether a node becomes a member by this change.
    pub fn is_joining(&self, node: &NodeId) -> bool {
        let is_among = |members: &[Member]| members.iter().any(|member| member.id == *node);
        is_among(&self.members) && !is_among(&self.members_before)
    }

    /// The first change of a cluster: these members, and nothing to move.
    pub fn first(partitions: Partitions, members: Vec<Member>) -> Result<Self, ChangeError> {
        check_count(partitions, members.len())?;
        let ring = Ring::new(partitions, members)?;
        Ok(Self {
            version: 1,
            before: Holders::of(&ring),
            members: ring.members().to_vec(),
            members_before: ring.members().to_vec(),
            dead: BTreeSet::new(),
            log: Vec::new(),
            ancestors: Vec::new(),
            interrupted: None,
            mandates: 0,
            unproven: BTreeSet::new(),
            zoned_before: ZonedBefore::Untracked,
        })
    }

    /// The first change of the cluster, as long as it is remembered.
    pub fn founding(&self) -> Option<ChangeId> {
        (self.ancestors.len() as u64 + 1 == self.version)
            .then(|| self.ancestors.first().copied().unwrap_or_else(|| self.id()))
    }

    /// The interrupted changes that this one goes on from, latest first.
    pub fn chain(&self) -> impl Iterator<Item = &Interrupted> {
        let first = self.interrupted.as_deref();
        std::iter::successors(first, |last| last.change.interrupted.as_deref())
    }

    /// The latest zone of each node that was a member before this change, or before one that it interrupts.
    pub fn former_zones(&self) -> BTreeMap<NodeId, String> {
        let earlier = self.chain().flat_map(|last| &last.change.members_before);
        let mut zones = BTreeMap::new();
        for member in self
            .members_before
            .iter()
            .chain(earlier)
            .filter(|member| !member.zone.is_empty())
        {
            zones
                .entry(member.id.clone())
                .or_insert_with(|| member.zone.clone());
        }
        zones
    }

    /// Distinguishes this change from all others, including concurrent ones. Ignores fields added by later releases, so that all
    /// releases compute the same id.
    pub fn id(&self) -> ChangeId {
        let mut writer = Writer::default();
        self.encode(&mut writer);
        ChangeId(xxh3_64(&writer.finish()))
    }

    pub fn partitions(&self) -> Result<Partitions, DecodeError> {
        let count = u16::try_from(self.before.partitions()).unwrap_or(u16::MAX);
        Partitions::new(count).map_err(|_| DecodeError::Malformed("the number of partitions"))
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.number(self.version);
        self.before.encode(writer);
        encode_members(&self.members, writer);
        encode_members(&self.members_before, writer);
        encode_nodes(&self.dead, writer);
        writer.number(self.log.len() as u64);
        for entry in &self.log {
            entry.encode(writer);
        }
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let version = reader.number()?;
        let before = Holders::decode(reader)?;
        let members = decode_members(reader)?;
        let members_before = decode_members(reader)?;
        let dead = decode_nodes(reader)?;
        let mut log = Vec::new();
        for _ in 0..reader.number_max("changes", CHANGES_REMEMBERED_MAX)? {
            log.push(ChangeLogEntry::decode(reader)?);
        }
        let change = Self {
            version,
            before,
            members,
            members_before,
            dead,
            log,
            ancestors: Vec::new(),
            interrupted: None,
            mandates: 0,
            unproven: BTreeSet::new(),
            zoned_before: ZonedBefore::Untracked,
        };
        change.partitions()?;
        Ok(change)
    }

    /// Encodes the fields added since rows have lengths. Writes nothing if they are all unset.
    pub fn encode_more(&self, writer: &mut Writer) {
        let is_old = self.ancestors.is_empty() && self.interrupted.is_none();
        let is_zoned = self.zoned_before.is_tracked();
        if is_old && self.mandates == 0 && self.unproven.is_empty() && !is_zoned {
            return;
        }
        writer.number(self.ancestors.len() as u64);
        for id in &self.ancestors {
            writer.fixed(id.0);
        }
        let chain: Vec<&Interrupted> = self.chain().collect();
        writer.number(chain.len() as u64);
        for interrupted in chain {
            writer.fixed(interrupted.id.0);
            interrupted.switched.encode(writer);
            interrupted.change.encode(writer);
        }
        writer.number(self.mandates);
        encode_nodes(&self.unproven, writer);
        if is_zoned {
            self.zoned_before.encode(writer);
            for interrupted in self.chain() {
                interrupted.change.zoned_before.encode(writer);
            }
        }
    }

    pub fn decode_more(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        if reader.remaining() == 0 {
            return Ok(());
        }
        for _ in 0..reader.number_max("changes", CHANGES_REMEMBERED_MAX)? {
            self.ancestors.push(ChangeId(reader.fixed()?));
        }
        let mut chain = Vec::new();
        for _ in 0..reader.number_max("interrupted changes", CHANGES_INTERRUPTED_MAX)? {
            let id = ChangeId(reader.fixed()?);
            let switched = PartitionSet::decode(reader)?;
            let change = RingChange::decode(reader)?;
            let partitions = self.partitions()?;
            if change.partitions()? != partitions || !switched.fits(partitions) {
                return Err(DecodeError::Malformed("an interrupted change"));
            }
            chain.push((id, switched, change));
        }
        self.mandates = reader.number()?;
        self.unproven = decode_nodes(reader)?;
        if reader.remaining() > 0 {
            let partitions = self.partitions()?;
            self.zoned_before = ZonedBefore::decode(reader, partitions)?;
            if !self.zoned_before.is_tracked() {
                return Err(DecodeError::Malformed("the earlier holders of the zones"));
            }
            for (_, _, change) in &mut chain {
                change.zoned_before = ZonedBefore::decode(reader, partitions)?;
            }
        }
        let mut earlier = None;
        for (id, switched, mut change) in chain.into_iter().rev() {
            change.interrupted = earlier;
            earlier = Some(Box::new(Interrupted {
                id,
                change,
                switched,
            }));
        }
        self.interrupted = earlier;
        Ok(())
    }
}

fn encode_nodes(nodes: &BTreeSet<NodeId>, writer: &mut Writer) {
    writer.number(nodes.len() as u64);
    for node in nodes {
        writer.node(node);
    }
}

fn decode_nodes(reader: &mut Reader) -> Result<BTreeSet<NodeId>, DecodeError> {
    let mut nodes = BTreeSet::new();
    for _ in 0..reader.number_max("nodes", NODES_KNOWN_MAX)? {
        let node = reader.node()?;
        if nodes.last().is_some_and(|last| *last >= node) {
            return Err(DecodeError::Malformed("the order of nodes"));
        }
        nodes.insert(node);
    }
    Ok(nodes)
}

fn encode_members(members: &[Member], writer: &mut Writer) {
    writer.number(members.len() as u64);
    for member in members {
        member.encode(writer);
    }
}

fn decode_members(reader: &mut Reader) -> Result<Vec<Member>, DecodeError> {
    let mut members: Vec<Member> = Vec::new();
    for _ in 0..reader.number_max("members", MEMBERS_MAX)? {
        let member = Member::decode(reader)?;
        if members.last().is_some_and(|last| last.id >= member.id) {
            return Err(DecodeError::Malformed("the order of members"));
        }
        members.push(member);
    }
    check_members(&members).map_err(|_| DecodeError::Malformed("the members"))?;
    Ok(members)
}

impl ChangeLogEntry {
    fn encode(&self, writer: &mut Writer) {
        writer.number(self.version);
        writer.number(self.issued_at_ms);
        writer.node(&self.by);
        writer.bytes(self.what.as_bytes());
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            version: reader.number()?,
            issued_at_ms: reader.number()?,
            by: reader.node()?,
            what: reader.text("a change", CHANGE_TEXT_BYTES_MAX)?,
        })
    }
}

impl ChangeProgress {
    /// Whether it is of a ring of this size.
    pub fn fits(&self, partitions: Partitions) -> bool {
        self.copied.fits(partitions) && self.released.fits(partitions)
    }

    /// Nothing is done yet.
    pub fn none(change: ChangeId, partitions: Partitions) -> Self {
        Self {
            change,
            copied: PartitionSet::none(partitions),
            released: PartitionSet::none(partitions),
            past: Vec::new(),
        }
    }

    /// What the node had released under a change; none if it has not said.
    pub fn released_under(&self, change: ChangeId) -> Option<&PartitionSet> {
        let past = self.past.iter().find(|(of, _)| *of == change);
        match self.change == change {
            true => Some(&self.released),
            false => past.map(|(_, released)| released),
        }
    }

    /// The row of a node that moves on to another change, which continues those of `chain`.
    pub fn next(&self, change: ChangeId, partitions: Partitions, chain: &[ChangeId]) -> Self {
        let known = |id: &ChangeId| Some((*id, self.released_under(*id)?.clone()));
        Self {
            past: chain.iter().filter_map(known).collect(),
            ..Self::none(change, partitions)
        }
    }

    /// Merges another row of the same node: progress is never lost, whichever row arrives first.
    pub fn unite(&mut self, other: &Self) {
        if other.change == self.change {
            self.copied.unite(&other.copied);
            self.released.unite(&other.released);
        } else {
            self.remember(other.change, &other.released);
        }
        for (change, released) in &other.past {
            match *change == self.change {
                true => self.released.unite(released),
                false => self.remember(*change, released),
            }
        }
    }

    fn remember(&mut self, change: ChangeId, released: &PartitionSet) {
        match self.past.iter_mut().find(|(of, _)| *of == change) {
            Some((_, known)) => known.unite(released),
            None => self.past.push((change, released.clone())),
        }
    }

    /// Forgets all changes but these, which the change in progress goes on from.
    pub fn keep(&mut self, chain: &[ChangeId]) {
        let place = |id: &ChangeId| chain.iter().position(|known| known == id);
        let current = self.change;
        self.past
            .retain(|(id, _)| *id != current && place(id).is_some());
        self.past.sort_by_key(|(id, _)| place(id));
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.fixed(self.change.0);
        self.copied.encode(writer);
        self.released.encode(writer);
    }

    /// Encodes the fields added since rows have lengths. Writes nothing if they are all unset.
    pub fn encode_more(&self, writer: &mut Writer) {
        if self.past.is_empty() {
            return;
        }
        writer.number(self.past.len() as u64);
        for (change, released) in &self.past {
            writer.fixed(change.0);
            released.encode(writer);
        }
    }

    pub fn decode_more(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        if reader.remaining() == 0 {
            return Ok(());
        }
        for _ in 0..reader.number_max("interrupted changes", CHANGES_INTERRUPTED_MAX + 1)? {
            let change = ChangeId(reader.fixed()?);
            self.past.push((change, PartitionSet::decode(reader)?));
        }
        Ok(())
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            change: ChangeId(reader.fixed()?),
            copied: PartitionSet::decode(reader)?,
            released: PartitionSet::decode(reader)?,
            past: Vec::new(),
        })
    }
}
