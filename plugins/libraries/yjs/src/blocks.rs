//! Reads an update as Yjs 13 does, and refuses what that library does not write.
//!
//! yrs accepts more, such as an insertion that follows itself. Merged into a document, that makes Yjs throw on every load.
//!
//! Invariant: any bytes give blocks or an error, with a bounded stack.

use crate::codec::check_json;
use std::collections::BTreeSet;
use yrs::block::{
    BLOCK_GC_REF_NUMBER, BLOCK_ITEM_ANY_REF_NUMBER, BLOCK_ITEM_BINARY_REF_NUMBER,
    BLOCK_ITEM_DELETED_REF_NUMBER, BLOCK_ITEM_DOC_REF_NUMBER, BLOCK_ITEM_EMBED_REF_NUMBER,
    BLOCK_ITEM_FORMAT_REF_NUMBER, BLOCK_ITEM_STRING_REF_NUMBER, BLOCK_ITEM_TYPE_REF_NUMBER,
    BLOCK_SKIP_REF_NUMBER, HAS_ORIGIN, HAS_PARENT_SUB, HAS_RIGHT_ORIGIN,
};
use yrs::types::{TYPE_REFS_XML_ELEMENT, TYPE_REFS_XML_HOOK, TYPE_REFS_XML_TEXT};

/// Yjs takes one bit more than yrs for the kind of a block's content.
const CONTENT_BITS: u8 = 0b1_1111;
/// The largest integer that JavaScript holds exactly.
const INTEGER_MAX: u64 = (1 << 53) - 1;
/// yrs subtracts clocks as signed 32-bit numbers.
const CLOCK_MAX: u64 = i32::MAX as u64;
/// Arrays and objects within each other. Both libraries recurse, and a browser's stack holds a few thousand calls.
const DEPTH_MAX: usize = 1_000;
/// The first byte of a value that is an object.
const OBJECT_TAG: u8 = 118;
const CUT_SHORT: &str = "it is cut short";

type Outcome<T> = Result<T, &'static str>;

/// A run of one client's insertions, each right after the one before.
pub struct Block<'a> {
    pub id: Id,
    pub len: u32,
    /// The neighbours of the first insertion when it was made.
    pub left: Option<Id>,
    pub right: Option<Id>,
    /// Only written if there is no neighbour.
    pub parent: Option<Parent<'a>>,
    /// The key in the parent, if that is written and is a map.
    pub key: Option<&'a str>,
    pub content: Content<'a>,
}

/// Names one inserted UTF-16 unit or value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub client: u64,
    pub clock: u32,
}

#[derive(PartialEq)]
pub enum Parent<'a> {
    Root(&'a str),
    Nested(Id),
}

pub enum Content<'a> {
    Deleted(u32),
    Text(Vec<u16>),
    /// None stands for a value that is no [`Scalar`].
    Values(Vec<Option<Scalar<'a>>>),
    Binary,
    Embed,
    /// The name of the attribute.
    Format(&'a str),
    /// A shared type: its number, and the name of an XML element.
    Type(u8, &'a str),
    Subdocument,
}

/// A value that every client writes again as it has read it.
#[derive(PartialEq)]
pub enum Scalar<'a> {
    Bool(bool),
    Number(f64),
    Text(&'a str),
}

/// Checks an update, and returns its blocks without the gaps and the contents of deleted types.
pub fn read(update: &[u8]) -> Outcome<Vec<Block<'_>>> {
    let mut reader = Reader { rest: update };
    let mut blocks = Vec::new();
    let mut clients = BTreeSet::new();
    for _ in 0..reader.integer()? {
        let count = reader.integer()?;
        let mut id = reader.id()?;
        if !clients.insert(id.client) {
            return Err("it lists a client twice");
        }
        for _ in 0..count {
            let len = match reader.byte()? {
                BLOCK_GC_REF_NUMBER | BLOCK_SKIP_REF_NUMBER => reader.clock()?,
                info => blocks.push_mut(reader.block(id, info)?).len,
            };
            id.clock = range_end(id.clock, len)?;
        }
    }
    for _ in 0..reader.integer()? {
        let _client = reader.integer()?;
        for _ in 0..reader.integer()? {
            range_end(reader.clock()?, reader.clock()?)?;
        }
    }
    Ok(blocks)
}

fn range_end(start: u32, len: u32) -> Outcome<u32> {
    if len == 0 {
        return Err("an insertion or a deletion is empty");
    }
    to_clock(u64::from(start) + u64::from(len))
}

fn to_clock(number: u64) -> Outcome<u32> {
    if number > CLOCK_MAX {
        return Err("a clock is too high");
    }
    Ok(number as u32)
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn block(&mut self, id: Id, info: u8) -> Outcome<Block<'a>> {
        let has = |flag: u8| info & flag != 0;
        let left = has(HAS_ORIGIN).then(|| self.reference(id)).transpose()?;
        let right = has(HAS_RIGHT_ORIGIN)
            .then(|| self.reference(id))
            .transpose()?;
        let (mut parent, mut key) = (None, None);
        if left.is_none() && right.is_none() {
            parent = Some(match self.integer()? {
                0 => Parent::Nested(self.reference(id)?),
                1 => Parent::Root(self.text()?),
                _ => return Err("the parent of an insertion is of an unknown kind"),
            });
            key = has(HAS_PARENT_SUB).then(|| self.text()).transpose()?;
        }
        let content = self.content(info & CONTENT_BITS)?;
        let len = match &content {
            Content::Deleted(len) => *len,
            Content::Text(units) => units.len() as u32,
            Content::Values(values) => values.len() as u32,
            _ => 1,
        };
        Ok(Block {
            id,
            len,
            left,
            right,
            parent,
            key,
            content,
        })
    }

    /// Yjs waits for other clients' insertions, but takes it for granted that a client's own are there.
    fn reference(&mut self, from: Id) -> Outcome<Id> {
        let id = self.id()?;
        if id.client == from.client && id.clock >= from.clock {
            return Err("an insertion refers to itself, or to a later one of its client");
        }
        Ok(id)
    }

    fn content(&mut self, kind: u8) -> Outcome<Content<'a>> {
        Ok(match kind {
            BLOCK_ITEM_DELETED_REF_NUMBER => Content::Deleted(self.clock()?),
            BLOCK_ITEM_STRING_REF_NUMBER => Content::Text(self.text()?.encode_utf16().collect()),
            BLOCK_ITEM_ANY_REF_NUMBER => {
                let values = (0..self.integer()?).map(|_| self.value(0));
                Content::Values(values.collect::<Outcome<_>>()?)
            }
            BLOCK_ITEM_BINARY_REF_NUMBER => {
                self.bytes()?;
                Content::Binary
            }
            BLOCK_ITEM_EMBED_REF_NUMBER => {
                check_json(self.text()?)?;
                Content::Embed
            }
            BLOCK_ITEM_FORMAT_REF_NUMBER => {
                let name = self.text()?;
                check_json(self.text()?)?;
                Content::Format(name)
            }
            BLOCK_ITEM_TYPE_REF_NUMBER => match self.byte()? {
                number @ (TYPE_REFS_XML_ELEMENT | TYPE_REFS_XML_HOOK) => {
                    Content::Type(number, self.text()?)
                }
                number @ ..=TYPE_REFS_XML_TEXT => Content::Type(number, ""),
                _ => return Err("it holds a shared type that Yjs 13 lacks, such as a weak link"),
            },
            BLOCK_ITEM_DOC_REF_NUMBER => {
                let _guid = self.text()?;
                if self.rest.first() != Some(&OBJECT_TAG) {
                    return Err("the options of a subdocument are not an object");
                }
                self.value(0)?;
                Content::Subdocument
            }
            _ => return Err("an insertion has content of an unknown kind"),
        })
    }

    /// A value of the application, inside `depth` arrays and objects.
    fn value(&mut self, depth: usize) -> Outcome<Option<Scalar<'a>>> {
        if depth > DEPTH_MAX {
            return Err("a value is nested more than 1,000 levels deep");
        }
        let number = |number: f64| (!number.is_nan()).then_some(Scalar::Number(number));
        Ok(match self.byte()? {
            // `undefined` and `null`.
            127 | 126 => None,
            125 => number(self.signed_integer()?),
            124 => number(f32::from_be_bytes(self.array()?).into()),
            123 => number(f64::from_be_bytes(self.array()?)),
            // A BigInt, which a client on yrs may write again as a number.
            122 => self.array::<8>().map(|_| None)?,
            121 => Some(Scalar::Bool(false)),
            120 => Some(Scalar::Bool(true)),
            119 => Some(Scalar::Text(self.text()?)),
            // An object or an array.
            tag @ (OBJECT_TAG | 117) => {
                for _ in 0..self.integer()? {
                    if tag == OBJECT_TAG {
                        self.text()?;
                    }
                    self.value(depth + 1)?;
                }
                None
            }
            116 => self.bytes().map(|_| None)?,
            _ => return Err("a value is of an unknown kind"),
        })
    }

    fn id(&mut self) -> Outcome<Id> {
        Ok(Id {
            client: self.integer()?,
            clock: self.clock()?,
        })
    }

    fn clock(&mut self) -> Outcome<u32> {
        to_clock(self.integer()?)
    }

    fn text(&mut self) -> Outcome<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| "a string is not UTF-8")
    }

    fn bytes(&mut self) -> Outcome<&'a [u8]> {
        let len = usize::try_from(self.integer()?).map_err(|_| CUT_SHORT)?;
        self.rest.split_off(..len).ok_or(CUT_SHORT)
    }

    /// The first byte has the sign and six bits. The rest is like an unsigned integer.
    fn signed_integer(&mut self) -> Outcome<f64> {
        let first = self.byte()?;
        let high = if first & 0x80 == 0 {
            0
        } else {
            self.integer()?
        };
        let magnitude = high << 6 | u64::from(first & 0x3f);
        if magnitude > INTEGER_MAX {
            return Err("an integer is too large for JavaScript");
        }
        let sign = if first & 0x40 == 0 { 1.0 } else { -1.0 };
        Ok(sign * magnitude as f64)
    }

    /// LEB128. Eight digits hold 56 bits.
    fn integer(&mut self) -> Outcome<u64> {
        let mut number = 0;
        for shift in (0..56).step_by(7) {
            let digit = self.byte()?;
            number |= u64::from(digit & 0x7f) << shift;
            if digit & 0x80 == 0 && number <= INTEGER_MAX {
                return Ok(number);
            }
        }
        Err("an integer is too large for JavaScript")
    }

    fn byte(&mut self) -> Outcome<u8> {
        self.rest.split_off_first().copied().ok_or(CUT_SHORT)
    }

    fn array<const N: usize>(&mut self) -> Outcome<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(CUT_SHORT)?;
        self.rest = rest;
        Ok(*array)
    }
}
