//! The context: what a client has seen, handed out with a get and handed back with a put (Dynamo 4.1).
//!
//! Opaque to clients: versioned, bounded, checksummed bytes that are bound to their key, so a context
//! of another key is refused instead of silently covering nothing. It is not signed; a client that
//! forges one can hide versions from readers of a bucket that it may write anyway. Where a validator decides
//! who may write, the coordinator restricts it to what the validator was shown.
//!
//! Invariant: a context that is too long for its bound covers less, never more; siblings may
//! remain, none is lost.

use super::dot::{Actor, Dot};
use super::shown_documents::ShownDocuments;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{ACTORS_MAX, CONTEXT_BYTES_MAX, NODE_NAME_BYTES_MAX};
use crate::names::{Key, NodeId};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::Xxh3;

const FORMAT: u8 = 1;
/// The same layout, for a context that omits its holder's last write.
const FORMAT_OMITTING: u8 = 2;
/// The first layout, followed by single dots.
const FORMAT_OWN_SAVES: u8 = 3;
/// Stands for the node name in a context whose holder saw no value. A new format would be unreadable to released clients and nodes,
/// whereas they ignore a name that is not in their ring.
const NO_VALUE_NAME: &str = "0-no-value";
const CHECKSUM_BYTES: usize = 8;
/// Format, the length of a node name and the name, the number of actors, the checksum.
const FRAME_BYTES_MAX: usize = 1 + 2 + NODE_NAME_BYTES_MAX + 3 + CHECKSUM_BYTES;
/// Incarnation, epoch and count at their longest.
const ENTRY_BYTES_MAX: usize = 8 + 10 + 10;
/// Actors that fit whatever their counts are.
const CONTEXT_ACTORS_MAX: usize = (CONTEXT_BYTES_MAX - FRAME_BYTES_MAX) / ENTRY_BYTES_MAX;

/// Why a context was refused. Nothing was stored; reading again gives a good one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ContextError {
    #[error("the context has {found} bytes, the limit is {CONTEXT_BYTES_MAX}")]
    TooLong { found: usize },
    #[error(
        "the context does not belong to this key: its checksum differs; pass the context from the \
         last get or put of this key, unchanged"
    )]
    Checksum,
    #[error("the context {0}")]
    Decode(#[from] DecodeError),
}

/// A set of dots: per actor, all its writes up to a count.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Context {
    clock: BTreeMap<Actor, u64>,
    /// The node that answered the read fastest: the best coordinator of the write that follows (5). Every reply names one, which
    /// tells a reply that covers nothing from no context at all.
    pub fastest: Option<NodeId>,
    /// Its holder has made a write since, which a clock cannot cover without covering a sibling. The holder's next value may build
    /// on that write, so the clock does not name its ancestor. Set only in buckets that retain ancestors.
    ///
    /// In a typed bucket it likewise says that the holder has not seen the value that the clock names: the view was that of an
    /// earlier operation of the same batch. The clock still lets a session read its own writes, but deletes nothing (law 9).
    pub omits_own_write: bool,
    /// All that it covers had been deleted or had expired when it was made. The clock alone does not tell a lease that its holder
    /// saw alive from one that had already run out. Never set in an empty context.
    pub saw_no_value: bool,
    /// In a bucket that merges edits: its holder's own saves, which the clock cannot cover without their neighbours. They replace no
    /// version, so `covers` and `join` ignore them.
    pub own_saves: BTreeSet<Dot>,
    /// In such a bucket: the documents that it came with.
    pub documents: ShownDocuments,
}

impl Context {
    pub fn from_clock(clock: impl Iterator<Item = (Actor, u64)>) -> Self {
        Self {
            clock: clock.filter(|(_, n)| *n > 0).collect(),
            fastest: None,
            omits_own_write: false,
            saw_no_value: false,
            own_saves: BTreeSet::new(),
            documents: ShownDocuments::default(),
        }
    }

    /// Whether its holder knows of no write.
    pub fn is_empty(&self) -> bool {
        self.clock.is_empty() && self.own_saves.is_empty()
    }

    /// Whether the client sent no context. A client that was shown nothing has an empty context, which is not absent.
    pub fn is_absent(&self) -> bool {
        self.is_empty() && self.fastest.is_none()
    }

    /// Notes that its holder has found no live value.
    pub fn note_no_value(&mut self) {
        self.saw_no_value = !self.is_empty();
    }

    /// How many writes of `actor` are covered.
    pub fn count_of(&self, actor: Actor) -> u64 {
        self.clock.get(&actor).copied().unwrap_or(0)
    }

    pub fn covers(&self, dot: Dot) -> bool {
        self.count_of(dot.actor) >= dot.counter
    }

    /// Covers in addition this dot, and with it the earlier ones of its actor.
    pub fn cover(&mut self, dot: Dot) {
        let mine = self.clock.entry(dot.actor).or_insert(0);
        *mine = dot.counter.max(*mine);
    }

    pub fn clock(&self) -> impl Iterator<Item = (Actor, u64)> {
        self.clock.iter().map(|(actor, n)| (*actor, *n))
    }

    /// Covers in addition what `other` covers.
    pub fn join(&mut self, other: &Context) {
        for (actor, n) in other.clock() {
            let mine = self.clock.entry(actor).or_insert(0);
            *mine = n.max(*mine);
        }
    }

    /// Covers only what `other` covers too.
    pub fn restrict_to(&mut self, other: &Context) {
        self.clock.retain(|actor, count| {
            *count = other.count_of(*actor).min(*count);
            *count > 0
        });
    }

    /// Whether `encode` leaves nothing out, and `decode` accepts the result.
    pub fn fits(&self, key: &Key) -> bool {
        self.clock.len() <= CONTEXT_ACTORS_MAX
            && (self.own_saves.is_empty() || self.encode(key).len() <= CONTEXT_BYTES_MAX)
    }

    /// The bytes for a client of `key`, at most `CONTEXT_BYTES_MAX` without its own saves.
    pub fn encode(&self, key: &Key) -> Bytes {
        let kept = self.clock.len().min(CONTEXT_ACTORS_MAX);
        let mut writer = Writer::with_capacity(FRAME_BYTES_MAX + kept * ENTRY_BYTES_MAX);
        writer.byte(if !self.own_saves.is_empty() {
            FORMAT_OWN_SAVES
        } else if self.omits_own_write {
            FORMAT_OMITTING
        } else {
            FORMAT
        });
        let name = match &self.fastest {
            _ if self.saw_no_value => NO_VALUE_NAME,
            Some(node) => node.as_str(),
            None => "",
        };
        let marked = self.documents.after_name(name);
        writer.bytes(marked.as_deref().unwrap_or(name).as_bytes());
        writer.number(kept as u64);
        for (actor, n) in self.clock().take(kept) {
            actor.encode(&mut writer);
            writer.number(n);
        }
        encode_saves(&self.own_saves, &mut writer);
        writer.fixed(checksum(writer.as_slice(), key));
        writer.finish()
    }

    /// Reads a client's context of `key`. No bytes are an absent context.
    pub fn decode(bytes: Bytes, key: &Key) -> Result<Self, ContextError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        if bytes.len() > CONTEXT_BYTES_MAX {
            return Err(ContextError::TooLong { found: bytes.len() });
        }
        let Some(body_length) = bytes.len().checked_sub(CHECKSUM_BYTES) else {
            return Err(DecodeError::Truncated(bytes.len()).into());
        };
        let body = bytes.slice(..body_length);
        if Reader::new(bytes.slice(body_length..)).fixed()? != checksum(&body, key) {
            return Err(ContextError::Checksum);
        }
        Ok(Self::decode_body(body)?)
    }

    fn decode_body(body: Bytes) -> Result<Self, DecodeError> {
        let omits_own_write = body.first() == Some(&FORMAT_OMITTING);
        let has_own_saves = body.first() == Some(&FORMAT_OWN_SAVES);
        let mut reader = Reader::new(body);
        reader.format(if has_own_saves {
            FORMAT_OWN_SAVES
        } else if omits_own_write {
            FORMAT_OMITTING
        } else {
            FORMAT
        })?;
        let name = reader.text("a node name", NODE_NAME_BYTES_MAX)?;
        let (name, documents) = ShownDocuments::split_name(&name);
        let clock = decode_clock(&mut reader, ACTORS_MAX)?;
        let mut own_saves = BTreeSet::new();
        while has_own_saves && (own_saves.is_empty() || reader.remaining() > 0) {
            own_saves.insert(decode_save(&mut reader, own_saves.last().copied())?);
        }
        reader.finish()?;
        let saw_no_value = name == NO_VALUE_NAME && (has_own_saves || !clock.is_empty());
        Ok(Self {
            clock,
            fastest: decode_name(name)?.filter(|_| !saw_no_value),
            omits_own_write,
            saw_no_value,
            own_saves,
            documents,
        })
    }
}

pub(super) fn decode_clock(
    reader: &mut Reader,
    actors_max: usize,
) -> Result<BTreeMap<Actor, u64>, DecodeError> {
    let actors = reader.number_max("actors", actors_max)?;
    let mut clock = BTreeMap::new();
    for _ in 0..actors {
        let (actor, n) = (Actor::decode(reader)?, reader.number()?);
        if clock
            .last_key_value()
            .is_some_and(|(last, _)| *last >= actor)
        {
            return Err(DecodeError::Malformed("the order of actors"));
        }
        if n == 0 {
            return Err(DecodeError::Malformed("an actor's count"));
        }
        clock.insert(actor, n);
    }
    Ok(clock)
}

/// Each is its distance from the one before, or else 0 and a dot of the next actor.
fn encode_saves(saves: &BTreeSet<Dot>, writer: &mut Writer) {
    let mut last: Option<Dot> = None;
    for save in saves {
        match last.replace(*save).filter(|last| last.actor == save.actor) {
            Some(last) => writer.number(save.counter - last.counter),
            None => {
                writer.number(0);
                save.encode(writer);
            }
        }
    }
}

fn decode_save(reader: &mut Reader, last: Option<Dot>) -> Result<Dot, DecodeError> {
    let save = match reader.number()? {
        0 => Some(Dot::decode(reader)?)
            .filter(|save| last.is_none_or(|last| last.actor < save.actor)),
        distance => last.and_then(|last| {
            Some(Dot {
                counter: last.counter.checked_add(distance)?,
                ..last
            })
        }),
    };
    save.ok_or(DecodeError::Malformed("the order of saves"))
}

fn decode_name(name: &str) -> Result<Option<NodeId>, DecodeError> {
    match (name, NodeId::new(name)) {
        ("", _) => Ok(None),
        (_, Ok(node)) => Ok(Some(node)),
        (_, Err(_)) => Err(DecodeError::Malformed("a node name")),
    }
}

/// Over the key as well, so that a context of another key is told apart.
fn checksum(body: &[u8], key: &Key) -> u64 {
    let mut hasher = Xxh3::new();
    hasher.update(key.bucket().as_str().as_bytes());
    hasher.update(&[0]);
    hasher.update(key.bytes());
    hasher.update(body);
    hasher.digest()
}
