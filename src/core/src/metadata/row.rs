//! One row of the metadata: its subject, its edit and its fact.
//!
//! A later release may have rows that this one does not know, and may add fields in those that it knows: both are kept as they
//! are and passed on, so that nodes of two releases hold the same catalog.
//!
//! Invariant: of two edits of one row every node keeps the same one; no clock is used (law 3).

use super::departure::{Departure, DiskId};
use super::facts::{MembershipPolicy, NodeFacts};
use super::first_disks::FirstDisks;
use super::grade::Graded;
use super::overruled::Overruled;
use crate::bucket::Properties;
use crate::bucket::ValidatorLevel;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::operations::UNKNOWN_ROW_BYTES_MAX;
use crate::limits::{
    BUCKET_BYTES_MAX, CATALOG_BYTES_MAX, FUEL_DEFAULT, FUEL_MAX, PLUGIN_BYTES_MAX,
};
use crate::metadata::incident::{Incident, IncidentScope};
use crate::names::{BucketName, Digest, NodeId};
use crate::owned_bytes::OwnedBytes;
use crate::ring::change::{ChangeProgress, RingChange};
use crate::ring::refill::Refill;
use bytes::Bytes;

/// What a row is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Bucket(BucketName),
    Plugin(Digest),
    Node(NodeId),
    /// The membership change that is in progress, or was the last.
    Change,
    /// How far a node is with its part of it.
    Progress(NodeId),
    Policy,
    /// The membership changes that lost against others.
    Overruled,
    /// The pause flag; a row of its own, so that no edit of the policy made at the same time takes it back.
    Pause,
    /// A disk whose node has left the cluster.
    Departure(NodeId, DiskId),
    /// What running a resolver has shown against it.
    Incident(Digest, IncidentScope),
    /// Who uploaded a plugin. A stored plugin may have no such row.
    Author(Digest),
    /// What a node's disk still lacks.
    Refill(NodeId),
    /// A write quorum that was raised, until every node has heard of that.
    EarlierQuorum,
    FirstDisks,
    /// Raw bytes from a later release.
    Unknown(OwnedBytes),
}

/// What a row says.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "a catalog is small, and bucket rows are read on every request"
)]
pub enum Fact {
    Bucket(Properties),
    /// The bucket is removed, and those of the generations before it.
    Removed {
        generation: u64,
    },
    Plugin(PluginFacts),
    /// The plugin is removed, unless a bucket uses it anyway.
    RemovedPlugin(RemovedPlugin),
    Node(NodeFacts),
    Change(Box<RingChange>),
    Progress(ChangeProgress),
    Policy(MembershipPolicy),
    Overruled(Overruled),
    Pause(bool),
    Departure(Departure),
    Incident(Incident),
    /// The hash of the caller's name.
    Author(u64),
    Refill(Refill),
    /// A bucket, and the nodes that acknowledged its writes.
    EarlierQuorum(Option<(BucketName, usize)>),
    FirstDisks(FirstDisks),
    /// Raw bytes from a later release.
    Unknown(OwnedBytes),
}

/// What a cluster remembers of an uploaded plugin; its bytes are fetched from any node that has them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginFacts {
    pub name: String,
    pub version: String,
    pub size_bytes: usize,
    pub is_resolver: bool,
    pub is_validator: bool,
    /// Laws that the author claims.
    pub laws: Vec<String>,
    /// The result of the law check; none for a plugin that only validates or was uploaded before law checks existed.
    pub graded: Option<Graded>,
    /// The fuel of a call in a bucket without a fuel setting, based on the calls measured at upload.
    pub fuel: u64,
    /// It exports `editor`, so its grade holds only for values that its `parse` accepts.
    pub is_editor: bool,
    /// What it sees as a validator. A stored row may say `Bytes` for a plugin that sees more; binding it corrects that.
    pub sight: ValidatorLevel,
}

/// A plugin that was removed. What was known of it stays for a while: merges that it made can still be undone under its
/// name, and a bucket that another node bound it to at the same time still has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovedPlugin {
    /// Counts the removals of the cluster. Set by the catalog, not by the caller.
    pub number: u64,
    pub facts: PluginFacts,
}

/// Orders the edits of a row: later counts win, equal counts go to the greater node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Edit {
    pub count: u64,
    pub by: NodeId,
}

/// One row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    pub edit: Edit,
    pub fact: Fact,
    /// Fields that a later release appends to the fact.
    pub more: OwnedBytes,
    /// It is a bucket's, in the tagged form. A row keeps the form that it was written in, because nodes compare their bytes.
    is_tagged: bool,
}

const TEXT_BYTES_MAX: usize = 256;
const LAWS_MAX: usize = 16;
/// The kind of a bucket's row in the tagged form.
const TAGGED_BUCKET: u8 = b'B';

/// Flags in the byte that once held only a plugin's roles; flagged fields are encoded at the end.
const TAG_RESOLVER: u8 = 1;
const TAG_VALIDATOR: u8 = 2;
const TAG_GRADED: u8 = 4;

impl Row {
    pub fn new(edit: Edit, fact: Fact) -> Self {
        Self {
            is_tagged: matches!(&fact, Fact::Bucket(bucket) if !bucket.fits_packed_row()),
            edit,
            fact,
            more: OwnedBytes::default(),
        }
    }

    /// Whether every node prefers this row to `other`. A removal wins over any concurrent edit; only the next generation of its
    /// name takes its place.
    pub fn wins_over(&self, other: &Row) -> bool {
        let rank = |row: &Row| {
            let Edit { count, by } = row.edit.clone();
            // Of two concurrent edits, the cautious one wins.
            let holds = matches!(
                row.fact,
                Fact::Pause(true)
                    | Fact::EarlierQuorum(Some(_))
                    | Fact::Incident(Incident { is_open: true, .. })
            );
            // Two nodes may create one bucket with different separators. No later edit changes which of them wins.
            let separator = match &row.fact {
                Fact::Bucket(properties) => properties.collection_separator,
                _ => None,
            };
            (row.fact.life(), separator, count, holds, by)
        };
        rank(self)
            .cmp(&rank(other))
            .then_with(|| self.encode_fact().cmp(&other.encode_fact()))
            .is_gt()
    }

    /// Merges two rows of one subject: the winning row, plus the grow-only data of the other.
    pub(super) fn united(&self, other: &Row) -> Row {
        let (mut winner, loser) = match other.wins_over(self) {
            true => (other.clone(), self),
            false => (self.clone(), other),
        };
        if let (Fact::Progress(kept), Fact::Progress(lost)) = (&mut winner.fact, &loser.fact) {
            kept.unite(lost);
        }
        if let (Fact::FirstDisks(kept), Fact::FirstDisks(lost)) = (&mut winner.fact, &loser.fact) {
            kept.unite(lost);
        }
        if let (Fact::Overruled(kept), Fact::Overruled(lost)) = (&mut winner.fact, &loser.fact) {
            kept.unite(lost);
        }
        if let (Fact::Bucket(kept), Fact::Bucket(lost)) = (&mut winner.fact, &loser.fact)
            && let (Some(kept), Some(lost)) = (&mut kept.transition, &lost.transition)
        {
            kept.unite(lost);
        }
        winner
    }

    pub(super) fn encode_fact(&self) -> Bytes {
        let mut writer = Writer::default();
        match &self.fact {
            Fact::Bucket(properties) if self.is_tagged => {
                writer.byte(TAGGED_BUCKET);
                properties.encode_tagged(&mut writer);
            }
            fact => fact.encode(&mut writer),
        }
        writer.raw(&self.more);
        writer.finish()
    }

    /// Each part is length-prefixed, so that a release that does not know it can keep it.
    pub fn encode(&self, writer: &mut Writer) {
        writer.number(self.edit.count);
        writer.node(&self.edit.by);
        writer.bytes(&self.encode_fact());
    }

    pub fn decode(reader: &mut Reader, subject: &Subject) -> Result<Self, DecodeError> {
        let edit = Edit::decode(reader)?;
        let bytes = reader.bytes("a fact", CATALOG_BYTES_MAX)?;
        let unknown = |bytes: Bytes| match bytes.len() {
            found if found > UNKNOWN_ROW_BYTES_MAX => Err(DecodeError::TooLarge {
                what: "an unknown fact",
                found: found as u64,
                limit: UNKNOWN_ROW_BYTES_MAX as u64,
            }),
            _ => Ok(Self::new(edit.clone(), Fact::Unknown(bytes.into()))),
        };
        if let Subject::Unknown(_) = subject {
            return unknown(bytes);
        }
        let mut reader = Reader::new(bytes.clone());
        let is_tagged = bytes.first() == Some(&TAGGED_BUCKET);
        let fact = if is_tagged {
            reader.byte()?;
            Properties::decode_tagged(&mut reader).map(Fact::Bucket)
        } else {
            Fact::decode(&mut reader)
        };
        let fact = match fact {
            Ok(fact) if is_tagged => fact,
            Ok(fact) => fact.complete(&mut reader)?,
            Err(DecodeError::Unknown(_)) => return unknown(bytes),
            Err(error) => return Err(error),
        };
        let mut row = Self {
            is_tagged,
            ..Self::new(edit, fact)
        };
        if reader.remaining() > 0 {
            // This release omits optional fields that are empty; a later one writes them before its own. They are kept
            // with those, or the later fields would be read in their place.
            let known = row.encode_fact();
            if !bytes.starts_with(&known) {
                return Err(DecodeError::Malformed("a fact"));
            }
            reader = Reader::new(bytes.slice(known.len()..));
        }
        row.more = reader.bytes_left(UNKNOWN_ROW_BYTES_MAX)?.into();
        Ok(row)
    }

    /// As rows were stored before they had lengths.
    pub fn decode_bare(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self::new(Edit::decode(reader)?, Fact::decode(reader)?))
    }
}

impl Edit {
    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let count = reader.number()?;
        let by = reader.node()?;
        Ok(Self { count, by })
    }
}

impl std::fmt::Display for Subject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bucket(name) => write!(f, "the bucket {name}"),
            Self::Plugin(digest) => write!(f, "the plugin {digest}"),
            Self::Node(node) => write!(f, "the node {node}"),
            Self::Change => f.write_str("the members"),
            Self::Progress(node) => write!(f, "the progress of {node}"),
            Self::Policy => f.write_str("the policy of the members"),
            Self::Overruled => f.write_str("the changes that lost"),
            Self::Pause => f.write_str("the stop button"),
            Self::Departure(node, disk) => write!(f, "the departure of {node} with disk {disk}"),
            Self::Incident(digest, _) => write!(f, "an incident of the plugin {digest}"),
            Self::Author(digest) => write!(f, "the author of the plugin {digest}"),
            Self::EarlierQuorum => f.write_str("an earlier write quorum"),
            Self::FirstDisks => f.write_str("the first disks of the cluster"),
            Self::Refill(node) => write!(f, "the refill of {node}"),
            Self::Unknown(_) => f.write_str("something that a later release knows"),
        }
    }
}

impl Subject {
    pub fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Bucket(name) => {
                writer.byte(b'b');
                writer.bytes(name.as_str().as_bytes());
            }
            Self::Plugin(digest) => {
                writer.byte(b'p');
                writer.raw(&digest.0);
            }
            Self::Node(node) => {
                writer.byte(b'n');
                writer.node(node);
            }
            Self::Refill(node) => {
                writer.byte(b'w');
                writer.node(node);
            }
            Self::EarlierQuorum => writer.byte(b'q'),
            Self::FirstDisks => writer.byte(b'k'),
            Self::Change => writer.byte(b'c'),
            Self::Progress(node) => {
                writer.byte(b'g');
                writer.node(node);
            }
            Self::Policy => writer.byte(b'y'),
            Self::Overruled => writer.byte(b'o'),
            Self::Pause => writer.byte(b's'),
            Self::Departure(node, disk) => {
                writer.byte(b'd');
                writer.node(node);
                writer.fixed(disk.0);
            }
            Self::Incident(digest, scope) => {
                writer.byte(b'i');
                writer.raw(&digest.0);
                scope.encode(writer);
            }
            Self::Author(digest) => {
                writer.byte(b'a');
                writer.raw(&digest.0);
            }
            Self::Unknown(bytes) => writer.raw(bytes),
        }
    }

    pub fn to_bytes(&self) -> Bytes {
        let mut writer = Writer::default();
        self.encode(&mut writer);
        writer.finish()
    }

    /// Decodes a subject, including an unknown one from a later release.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes.clone());
        let subject = match Self::decode(&mut reader) {
            Err(DecodeError::Unknown(_)) => return Ok(Self::Unknown(bytes.into())),
            other => other?,
        };
        reader.finish()?;
        Ok(subject)
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        match reader.byte()? {
            b'b' => Ok(Self::Bucket(decode_bucket_name(reader)?)),
            b'p' => Ok(Self::Plugin(reader.digest()?)),
            b'n' => Ok(Self::Node(reader.node()?)),
            b'w' => Ok(Self::Refill(reader.node()?)),
            b'q' => Ok(Self::EarlierQuorum),
            b'k' => Ok(Self::FirstDisks),
            b'c' => Ok(Self::Change),
            b'g' => Ok(Self::Progress(reader.node()?)),
            b'y' => Ok(Self::Policy),
            b'o' => Ok(Self::Overruled),
            b's' => Ok(Self::Pause),
            b'd' => Ok(Self::Departure(reader.node()?, DiskId(reader.fixed()?))),
            b'i' => Ok(Self::Incident(
                reader.digest()?,
                IncidentScope::decode(reader)?,
            )),
            b'a' => Ok(Self::Author(reader.digest()?)),
            _ => Err(DecodeError::Unknown("row")),
        }
    }
}

pub(super) fn decode_bucket_name(reader: &mut Reader) -> Result<BucketName, DecodeError> {
    let name = reader.text("a bucket name", BUCKET_BYTES_MAX)?;
    BucketName::new(&name).map_err(|_| DecodeError::Malformed("a bucket name"))
}

impl Fact {
    /// The generation of the fact, and whether it has ended. For a membership change it is the number of changes committed by a
    /// majority, so a minority's concurrent change is overruled, however often it was edited. A departure that is complete stays
    /// so.
    fn life(&self) -> (u64, bool) {
        match self {
            Self::Change(change) => (change.mandates, false),
            Self::Bucket(properties) => (properties.generation, false),
            Self::Removed { generation } => (*generation, true),
            Self::Departure(departure) => (0, departure.is_complete),
            _ => (0, false),
        }
    }

    /// Whether the fact is of the kind of its subject.
    pub fn is_about(&self, subject: &Subject) -> bool {
        matches!(
            (self, subject),
            (Self::Bucket(_) | Self::Removed { .. }, Subject::Bucket(_))
                | (Self::Plugin(_) | Self::RemovedPlugin(_), Subject::Plugin(_))
                | (Self::Node(_), Subject::Node(_))
                | (Self::Change(_), Subject::Change)
                | (Self::Progress(_), Subject::Progress(_))
                | (Self::Policy(_), Subject::Policy)
                | (Self::Overruled(_), Subject::Overruled)
                | (Self::Pause(_), Subject::Pause)
                | (Self::Departure(_), Subject::Departure(..))
                | (Self::Incident(_), Subject::Incident(..))
                | (Self::Author(_), Subject::Author(_))
                | (Self::Refill(_), Subject::Refill(_))
                | (Self::FirstDisks(_), Subject::FirstDisks)
                | (Self::EarlierQuorum(_), Subject::EarlierQuorum)
                | (Self::Unknown(_), _)
        )
    }

    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Bucket(properties) => {
                writer.byte(if properties.has_fixed() { b'f' } else { b'b' });
                properties.encode(writer);
                if properties.has_fixed() {
                    properties.encode_fixed(writer);
                }
                properties.encode_more(writer);
            }
            Self::Removed { generation } => {
                writer.byte(b'r');
                writer.number(*generation);
            }
            Self::Plugin(facts) => {
                facts.encode_kind(writer, *b"peVXS");
                facts.encode(writer);
                facts.encode_more(writer);
            }
            Self::RemovedPlugin(removed) => {
                removed.facts.encode_kind(writer, *b"xzWYT");
                writer.number(removed.number);
                removed.facts.encode(writer);
                removed.facts.encode_more(writer);
            }
            Self::Node(facts) => {
                writer.byte(b'n');
                facts.encode(writer);
            }
            Self::Change(change) => {
                writer.byte(b'c');
                change.encode(writer);
                change.encode_more(writer);
            }
            Self::Progress(progress) => {
                writer.byte(b'g');
                progress.encode(writer);
                progress.encode_more(writer);
            }
            Self::Policy(policy) => {
                writer.byte(b'y');
                policy.encode(writer);
            }
            Self::Overruled(overruled) => {
                writer.byte(b'o');
                overruled.encode(writer);
            }
            Self::Pause(is_paused) => {
                writer.byte(b's');
                writer.byte(u8::from(*is_paused));
            }
            Self::Departure(departure) => {
                writer.byte(b'd');
                departure.encode(writer);
            }
            Self::Incident(incident) => {
                writer.byte(b'i');
                incident.encode(writer);
            }
            Self::Refill(refill) => {
                writer.byte(b'w');
                refill.encode(writer);
            }
            Self::EarlierQuorum(earlier) => {
                writer.raw(&[b'q', u8::from(earlier.is_some())]);
                if let Some((bucket, nodes)) = earlier {
                    writer.bytes(bucket.as_str().as_bytes());
                    writer.number(*nodes as u64);
                }
            }
            Self::FirstDisks(disks) => {
                writer.byte(b'k');
                disks.encode(writer);
            }
            Self::Author(hash) => {
                writer.byte(b'a');
                writer.fixed(*hash);
            }
            Self::Unknown(bytes) => writer.raw(bytes),
        }
    }

    /// Decodes the fields added since rows have lengths.
    fn complete(self, reader: &mut Reader) -> Result<Self, DecodeError> {
        match self {
            Self::Bucket(mut properties) => {
                properties.decode_more(reader)?;
                Ok(Self::Bucket(properties))
            }
            Self::Node(mut facts) => {
                facts.complete(reader)?;
                Ok(Self::Node(facts))
            }
            Self::Plugin(mut facts) => {
                facts.complete(reader)?;
                Ok(Self::Plugin(facts))
            }
            Self::RemovedPlugin(mut removed) => {
                removed.facts.complete(reader)?;
                Ok(Self::RemovedPlugin(removed))
            }
            Self::Change(mut change) => {
                change.decode_more(reader)?;
                Ok(Self::Change(change))
            }
            Self::Progress(mut progress) => {
                progress.decode_more(reader)?;
                Ok(Self::Progress(progress))
            }
            other => Ok(other),
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        match reader.byte()? {
            b'b' => Ok(Self::Bucket(Properties::decode(reader)?)),
            b'f' => {
                let mut properties = Properties::decode(reader)?;
                properties.decode_fixed(reader)?;
                Ok(Self::Bucket(properties))
            }
            b'r' => Ok(Self::Removed {
                generation: reader.number()?,
            }),
            kind @ (b'p' | b'e' | b'V' | b'X' | b'S') => {
                let needs = PluginFacts::decode_needs(kind, reader)?;
                Ok(Self::Plugin(PluginFacts::decode(reader, needs)?))
            }
            kind @ (b'x' | b'z' | b'W' | b'Y' | b'T') => {
                let needs = PluginFacts::decode_needs(kind, reader)?;
                Ok(Self::RemovedPlugin(RemovedPlugin {
                    number: reader.number()?,
                    facts: PluginFacts::decode(reader, needs)?,
                }))
            }
            b'n' => Ok(Self::Node(NodeFacts::decode(reader)?)),
            b'c' => Ok(Self::Change(Box::new(RingChange::decode(reader)?))),
            b'g' => Ok(Self::Progress(ChangeProgress::decode(reader)?)),
            b'y' => Ok(Self::Policy(MembershipPolicy::decode(reader)?)),
            b'o' => Ok(Self::Overruled(Overruled::decode(reader)?)),
            b's' => match reader.byte()? {
                0 => Ok(Self::Pause(false)),
                1 => Ok(Self::Pause(true)),
                _ => Err(DecodeError::Malformed("a flag")),
            },
            b'd' => Ok(Self::Departure(Departure::decode(reader)?)),
            b'i' => Ok(Self::Incident(Incident::decode(reader)?)),
            b'a' => Ok(Self::Author(reader.fixed()?)),
            b'q' => Ok(Self::EarlierQuorum(
                match reader.number_max("a flag", 1)? {
                    0 => None,
                    _ => Some((
                        decode_bucket_name(reader)?,
                        reader.number_max("a quorum", u16::MAX.into())?,
                    )),
                },
            )),
            b'k' => Ok(Self::FirstDisks(FirstDisks::decode(reader)?)),
            b'w' => Ok(Self::Refill(Refill::decode(reader)?)),
            _ => Err(DecodeError::Unknown("fact")),
        }
    }
}

impl PluginFacts {
    /// The kind of a plugin's row says whether it has an editor, and what it sees as a validator.
    fn encode_kind(
        &self,
        writer: &mut Writer,
        [plain, editor, sighted, outcomes, stored]: [u8; 5],
    ) {
        let kind = match self.sight {
            ValidatorLevel::Bytes => {
                return writer.byte(if self.is_editor { editor } else { plain });
            }
            ValidatorLevel::Views | ValidatorLevel::Writes => sighted,
            ValidatorLevel::Outcomes => outcomes,
            ValidatorLevel::Stored => stored,
        };
        writer.raw(&[kind, self.sight as u8, u8::from(self.is_editor)]);
    }

    /// The rest of what `encode_kind` wrote. Returns `sight` and `is_editor`.
    fn decode_needs(kind: u8, reader: &mut Reader) -> Result<(ValidatorLevel, bool), DecodeError> {
        if !matches!(kind, b'V' | b'W' | b'X' | b'Y' | b'S' | b'T') {
            return Ok((ValidatorLevel::Bytes, matches!(kind, b'e' | b'z')));
        }
        match (kind, reader.byte()?, reader.byte()?) {
            (b'V' | b'W', 1, editor @ (0 | 1)) => Ok((ValidatorLevel::Views, editor == 1)),
            (b'V' | b'W', 2, editor @ (0 | 1)) => Ok((ValidatorLevel::Writes, editor == 1)),
            (b'X' | b'Y', 3, editor @ (0 | 1)) => Ok((ValidatorLevel::Outcomes, editor == 1)),
            (b'S' | b'T', 4, editor @ (0 | 1)) => Ok((ValidatorLevel::Stored, editor == 1)),
            _ => Err(DecodeError::Malformed("what a validator sees")),
        }
    }

    fn encode(&self, writer: &mut Writer) {
        writer.bytes(self.name.as_bytes());
        writer.bytes(self.version.as_bytes());
        writer.number(self.size_bytes as u64);
        let bit = |is_set: bool, tag: u8| if is_set { tag } else { 0 };
        writer.byte(
            bit(self.is_resolver, TAG_RESOLVER)
                | bit(self.is_validator, TAG_VALIDATOR)
                | bit(self.graded.is_some(), TAG_GRADED),
        );
        writer.number(self.laws.len() as u64);
        for law in &self.laws {
            writer.bytes(law.as_bytes());
        }
        if let Some(graded) = &self.graded {
            graded.encode(writer);
        }
    }

    fn decode(
        reader: &mut Reader,
        (sight, is_editor): (ValidatorLevel, bool),
    ) -> Result<Self, DecodeError> {
        let name = reader.text("a plugin's name", TEXT_BYTES_MAX)?;
        let version = reader.text("a plugin's version", TEXT_BYTES_MAX)?;
        let size_bytes = reader.number_max("a plugin's size", PLUGIN_BYTES_MAX)?;
        let tag = reader.byte()?;
        if tag & !(TAG_RESOLVER | TAG_VALIDATOR | TAG_GRADED) != 0 {
            return Err(DecodeError::Malformed("a plugin's roles"));
        }
        let mut laws = Vec::new();
        for _ in 0..reader.number_max("laws", LAWS_MAX)? {
            laws.push(reader.text("a law", TEXT_BYTES_MAX)?);
        }
        Ok(Self {
            name,
            version,
            size_bytes,
            is_resolver: tag & TAG_RESOLVER != 0,
            is_validator: tag & TAG_VALIDATOR != 0,
            laws,
            graded: match tag & TAG_GRADED {
                0 => None,
                _ => Some(Graded::decode(reader)?),
            },
            fuel: FUEL_DEFAULT,
            is_editor,
            sight,
        })
    }

    /// The default fuel is left out.
    fn encode_more(&self, writer: &mut Writer) {
        if self.fuel != FUEL_DEFAULT {
            writer.number(self.fuel);
        }
    }

    fn complete(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        if reader.remaining() > 0 {
            self.fuel = reader.number()?;
            if self.fuel == FUEL_DEFAULT || !(1..=FUEL_MAX).contains(&self.fuel) {
                return Err(DecodeError::Malformed("the fuel of a plugin"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::grade::Grade;
    use bytes::Bytes;

    fn facts(graded: Option<Graded>) -> PluginFacts {
        PluginFacts {
            name: "max".to_owned(),
            version: "1.0.0".to_owned(),
            size_bytes: 7,
            is_resolver: true,
            is_validator: false,
            laws: Vec::new(),
            graded,
            fuel: FUEL_DEFAULT,
            is_editor: false,
            sight: Default::default(),
        }
    }

    fn encoded(facts: &PluginFacts) -> Bytes {
        let mut writer = Writer::default();
        facts.encode(&mut writer);
        writer.finish()
    }

    #[test]
    fn a_plugin_that_was_stored_before_there_were_grades_is_unchecked() {
        // A name, a version, a size, the roles, no laws.
        let old = Bytes::from_static(b"\x03max\x051.0.0\x07\x01\x00");
        assert_eq!(encoded(&facts(None)), old);
        let mut reader = Reader::new(old);
        assert_eq!(
            PluginFacts::decode(&mut reader, Default::default()),
            Ok(facts(None))
        );
    }

    #[test]
    fn the_fuel_that_a_plugin_needs_survives_the_trip_behind_what_releases_before_know() {
        let dear = PluginFacts {
            fuel: 7 * FUEL_DEFAULT,
            ..facts(None)
        };
        let removed = RemovedPlugin {
            number: 3,
            facts: dear.clone(),
        };
        let (count, by) = (1, NodeId::new("a").expect("a good name"));
        let subject = Subject::Plugin(Digest([1; 32]));
        for fact in [Fact::Plugin(dear), Fact::RemovedPlugin(removed)] {
            let row = Row::new(
                Edit {
                    count,
                    by: by.clone(),
                },
                fact,
            );
            let mut writer = Writer::default();
            row.encode(&mut writer);
            let read = Row::decode(&mut Reader::new(writer.finish()), &subject);
            assert_eq!(read, Ok(row));
        }
    }

    #[test]
    fn stored_form_of_a_validator_that_sees_writes_stays_as_it_is() {
        for (sight, golden) in [
            (ValidatorLevel::Writes, b"V\x02\0\x01v\x011\x07\x03\0"),
            (ValidatorLevel::Stored, b"S\x04\0\x01v\x011\x07\x03\0"),
            (ValidatorLevel::Outcomes, b"X\x03\0\x01v\x011\x07\x03\0"),
        ] {
            let fact = Fact::Plugin(PluginFacts {
                name: "v".to_owned(),
                version: "1".to_owned(),
                is_validator: true,
                sight,
                ..facts(None)
            });
            let golden = Bytes::from_static(golden);
            let mut writer = Writer::default();
            fact.encode(&mut writer);
            assert_eq!(writer.finish(), golden);
            assert_eq!(Fact::decode(&mut Reader::new(golden)), Ok(fact));
        }
    }

    #[test]
    fn plugin_with_an_editor_has_row_kinds_that_earlier_releases_do_not_know() {
        let facts = PluginFacts {
            is_editor: true,
            ..facts(None)
        };
        let removed = RemovedPlugin {
            number: 3,
            facts: facts.clone(),
        };
        let golden: [(Fact, &'static [u8]); 2] = [
            (Fact::Plugin(facts), b"e\x03max\x051.0.0\x07\x01\x00"),
            (
                Fact::RemovedPlugin(removed),
                b"z\x03\x03max\x051.0.0\x07\x01\x00",
            ),
        ];
        for (fact, bytes) in golden {
            let mut writer = Writer::default();
            fact.encode(&mut writer);
            assert_eq!(writer.finish(), bytes);
            let mut reader = Reader::new(Bytes::from_static(bytes));
            assert_eq!(Fact::decode(&mut reader), Ok(fact));
        }
    }

    #[test]
    fn a_grade_survives_the_trip() {
        let graded = facts(Some(Graded {
            grade: Grade::Commutative,
            cases: 90,
            fuel_median: 1_000,
            fuel_most: 20_000,
            finding: "not associative".to_owned(),
        }));
        let mut reader = Reader::new(encoded(&graded));
        assert_eq!(
            PluginFacts::decode(&mut reader, Default::default()),
            Ok(graded)
        );
        assert_eq!(reader.finish(), Ok(()));
    }
}
