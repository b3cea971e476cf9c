//! The identifiers of the core, each with its own type so that they cannot be confused.
//!
//! Holds no behaviour beyond checking that a name is well formed.
//!
//! Invariant: a `NodeId`, `BucketName` or `Key` that exists is within the bounds of `limits`.

use crate::collection::Separator;
use crate::escape::escape;
use crate::limits::{BUCKET_BYTES_MAX, KEY_BYTES_MAX, NODE_NAME_BYTES_MAX};
use crate::owned_bytes::OwnedBytes;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use smol_str::SmolStr;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

/// Milliseconds of a clock that never goes back; used for deadlines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Millis(pub u64);

impl Millis {
    pub fn after(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds from `earlier` to here, zero if it lies ahead.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The current time, as the shell passes it to the core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Decides deadlines.
    pub monotonic: Millis,
    /// Milliseconds since 1970. Data for policies and people; never decides causality (law 3).
    pub wall_ms: u64,
}

/// Tells apart the questions that one request asks its plugins, so that a late answer is not taken for that to a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QuestionNumber(u32);

impl QuestionNumber {
    pub fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }
}

/// Names one request; replies carry it back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// The incarnation of the shard that opened it: a late reply to an earlier process matches no request.
    pub life: u64,
    /// Counted by the shard.
    pub count: u64,
}

/// Names one client request towards the shell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);

/// Why a name was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("{what} is empty; give it 1 to {limit} bytes")]
    Empty { what: &'static str, limit: usize },
    #[error("{what} has {found} bytes, the limit is {limit}")]
    TooLong {
        what: &'static str,
        found: usize,
        limit: usize,
    },
    #[error("the key begins with bytes that are reserved for request ids; choose another")]
    Reserved,
    #[error("the bucket's generation is not a number; give the name alone")]
    Generation,
    #[error("{what} has {found:?}; use lower-case letters, digits, `-`, `_` and `.`")]
    Character { what: &'static str, found: char },
}

fn check_length(what: &'static str, found: usize, limit: usize) -> Result<(), NameError> {
    match found {
        0 => Err(NameError::Empty { what, limit }),
        _ if found > limit => Err(NameError::TooLong { what, found, limit }),
        _ => Ok(()),
    }
}

fn check_name(what: &'static str, name: &str, limit: usize) -> Result<(), NameError> {
    check_length(what, name.len(), limit)?;
    let allowed = |c: &char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(*c);
    match name.chars().find(|c| !allowed(c)) {
        Some(found) => Err(NameError::Character { what, found }),
        None => Ok(()),
    }
}

/// A physical node of the cluster. A short name is stored inline, so shards that copy it share no reference count.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(SmolStr);

impl NodeId {
    pub fn new(name: &str) -> Result<Self, NameError> {
        check_name("the node name", name, NODE_NAME_BYTES_MAX)?;
        Ok(Self(name.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A name space of keys with properties of its own.
///
/// A bucket that is created again after it was removed is another one: it is of the next generation of its name,
/// and stored and sent under a name of its own (`carts~1`), so that nothing of the one before is ever taken for it.
/// The stored name of a bucket with collections also has their separator, in hexadecimal (`feed~0~2f`).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketName(SmolStr);

/// Separates a name from its generation; not allowed in a client's bucket name.
const GENERATION_MARK: char = '~';

impl BucketName {
    /// Parses a name given by a client.
    pub fn new(name: &str) -> Result<Self, NameError> {
        check_name("the bucket name", name, BUCKET_BYTES_MAX)?;
        Ok(Self(name.into()))
    }

    /// Parses a name from a disk or a peer, which may include a generation and a separator.
    pub fn stored(name: &str) -> Result<Self, NameError> {
        let Some((plain, _)) = name.split_once(GENERATION_MARK) else {
            return Self::new(name);
        };
        check_name("the bucket name", plain, BUCKET_BYTES_MAX)?;
        let bucket = Self(name.into());
        let (generation, separator) = bucket.suffixes();
        // One bucket has one name, so each part has one spelling.
        let is_number = generation == "0"
            || (generation.parse::<u64>().is_ok() && !generation.starts_with(['0', '+']));
        let is_canonical = match separator {
            None => generation != "0",
            Some(digits) => {
                Separator::from_hex(digits).is_some() && !digits.contains(char::is_uppercase)
            }
        };
        if is_number && is_canonical {
            Ok(bucket)
        } else {
            Err(NameError::Generation)
        }
    }

    /// The same bucket and generation, with keys that are placed by their collections, or else by all their bytes.
    pub fn with_separator(&self, separator: Option<Separator>) -> Self {
        let Some(separator) = separator else {
            return self.of(self.generation());
        };
        let plain = self.plain();
        let generation = self.generation();
        let digits = hex::encode(separator.as_bytes());
        Self(format!("{plain}{GENERATION_MARK}{generation}{GENERATION_MARK}{digits}").into())
    }

    /// What ends the name of a collection within its keys. The name that a client gives has none.
    pub fn separator(&self) -> Option<Separator> {
        let (_, digits) = self.suffixes();
        Separator::from_hex(digits?)
    }

    /// The entry for this bucket in a table by stored names, or else for another generation or placement of its name.
    pub fn find_in<'a, V>(&self, table: &'a BTreeMap<Self, V>) -> Option<(&'a Self, &'a V)> {
        table.get_key_value(self).or_else(|| {
            let first = Self(format!("{}{GENERATION_MARK}", self.plain()).into());
            let next = table.range(first..).next();
            next.filter(|(name, _)| name.plain() == self.plain())
        })
    }

    /// The bucket with this name and the given generation, without collections.
    pub fn of(&self, generation: u64) -> Self {
        match generation {
            0 => Self(self.plain().into()),
            _ => Self(format!("{}{GENERATION_MARK}{generation}", self.plain()).into()),
        }
    }

    /// The name that clients know it by.
    pub fn plain(&self) -> &str {
        split_at_mark(&self.0).0
    }

    /// How many buckets of this name were removed before it.
    pub fn generation(&self) -> u64 {
        let (generation, _) = self.suffixes();
        generation.parse().unwrap_or(0) // There is none in the name of the first.
    }

    /// The digits of the generation, and those of the separator.
    fn suffixes(&self) -> (&str, Option<&str>) {
        split_at_mark(split_at_mark(&self.0).1.unwrap_or(""))
    }

    /// With its generation and its separator.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// What precedes the first mark, and what follows it. Each request does this several times, and on names this short a plain loop is
/// faster than `split_once`.
fn split_at_mark(name: &str) -> (&str, Option<&str>) {
    match name.bytes().position(|byte| byte == GENERATION_MARK as u8) {
        Some(index) => (&name[..index], Some(&name[index + 1..])),
        None => (name, None),
    }
}

/// For display.
impl fmt::Display for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.plain())
    }
}

impl fmt::Debug for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A bucket of one generation of its name. Code that reads a disk or keeps a report uses this type: a name alone may mean a
/// bucket that was removed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketId(BucketName);

impl BucketId {
    pub fn new(name: &BucketName, generation: u64) -> Self {
        Self(name.of(generation))
    }

    /// The bucket that has this name on disks.
    pub fn from_stored(stored: BucketName) -> Self {
        Self(stored)
    }

    /// The bucket of a key as a shard has it.
    pub fn of(key: &Key) -> Self {
        Self(key.bucket().clone())
    }

    /// With the generation, as keys and disks have it.
    pub fn stored(&self) -> &BucketName {
        &self.0
    }

    /// The name that clients know it by.
    pub fn name(&self) -> BucketName {
        self.0.of(0)
    }
}

/// For display.
impl fmt::Display for BucketId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What an object is stored under: a bucket, and the client's bytes within it. Keys are often long-lived, so each owns its bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    bucket: BucketName,
    bytes: OwnedBytes,
    md5: [u8; 16],
}

/// What the keys of receipts begin with (`causality::kept_receipt`). No client can name such a key.
pub const RECEIPT_PREFIX: &[u8] = b"\xff\0rejoin receipt\0";

impl Key {
    pub fn new(bucket: BucketName, bytes: Bytes) -> Result<Self, NameError> {
        check_length("the key", bytes.len(), KEY_BYTES_MAX)?;
        Ok(Self::hashed(bucket, bytes.into()))
    }

    /// The same for a key that a client names.
    pub fn of_client(bucket: BucketName, bytes: Bytes) -> Result<Self, NameError> {
        if bytes.starts_with(RECEIPT_PREFIX) {
            return Err(NameError::Reserved);
        }
        Self::new(bucket, bytes)
    }

    /// Where the receipt for one of its request ids is kept. It has this key's place on the ring.
    pub fn receipt(&self, id: u64) -> Self {
        let bytes = [RECEIPT_PREFIX, &self.md5, &id.to_be_bytes()].concat();
        Self::hashed(self.bucket.clone(), Bytes::from(bytes).into())
    }

    pub fn is_receipt(&self) -> bool {
        self.bytes.starts_with(RECEIPT_PREFIX)
    }

    fn hashed(bucket: BucketName, bytes: OwnedBytes) -> Self {
        let owner = bytes.strip_prefix(RECEIPT_PREFIX);
        if let Some(&md5) = owner.and_then(<[u8]>::first_chunk) {
            return Self { bucket, bytes, md5 };
        }
        #[cfg(test)]
        HASHES.set(HASHES.get() + 1);
        let mut md5 = Md5::new();
        // Clients know no generations, and have to find the place of a key as well (6.4).
        md5.update(bucket.plain().as_bytes());
        md5.update([0]);
        md5.update(match bucket.separator() {
            Some(separator) => separator.placed_part(&bytes),
            None => &bytes[..],
        });
        let md5 = md5.finalize().into();
        Self { bucket, bytes, md5 }
    }

    /// The hash that places the key on the ring (4.1), computed when the key was made.
    pub fn md5(&self) -> [u8; 16] {
        self.md5
    }

    pub fn bucket(&self) -> &BucketName {
        &self.bucket
    }

    /// The key of the same bytes in another bucket.
    pub fn within(self, bucket: BucketName) -> Self {
        if bucket.plain() == self.bucket.plain() && bucket.separator() == self.bucket.separator() {
            Self { bucket, ..self }
        } else {
            Self::hashed(bucket, self.bytes)
        }
    }

    pub fn bytes(&self) -> &Bytes {
        self.bytes.shared()
    }

    /// The heap bytes of the key; the keys of a bucket share its name.
    pub fn held_bytes(&self) -> usize {
        self.bytes.held_bytes()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket, escape(&self.bytes))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// SHA-256 of a plugin's binary, as uploaded: its name everywhere.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// From 64 hexadecimal digits.
    pub fn parse(text: &str) -> Option<Self> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).ok()?;
        Some(Self(bytes))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0[..6]))
    }
}

/// The secret that admits nodes to the cluster. Compared in `membership`, never displayed.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken(OwnedBytes);

impl From<Bytes> for JoinToken {
    fn from(bytes: Bytes) -> Self {
        Self(bytes.into())
    }
}

impl Deref for JoinToken {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinToken(hidden)")
    }
}

#[cfg(test)]
thread_local! {
    /// Keys that this thread has hashed.
    pub(crate) static HASHES: std::cell::Cell<u32> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_token_is_in_no_debug_output() {
        let token = JoinToken::from(Bytes::from_static(b"a-long-secret-1234"));
        assert_eq!(&*token, b"a-long-secret-1234");
        assert_eq!(format!("{:?}", Some(token)), "Some(JoinToken(hidden))");
    }

    #[test]
    fn a_bucket_that_was_created_again_has_another_name_on_disks_and_the_same_for_people() {
        let first = BucketName::new("carts").expect("a good name");
        let third = first.of(2);
        assert_eq!(
            (third.as_str(), third.plain(), third.generation()),
            ("carts~2", "carts", 2)
        );
        assert_eq!((third.of(0), first.generation()), (first, 0));
        assert_eq!(BucketName::stored("carts~2"), Ok(third.clone()));
        assert_eq!(third.to_string(), "carts");
    }

    #[test]
    fn a_stored_name_places_the_keys_of_a_collection_together() {
        let plain = BucketName::new("feed").expect("a good name");
        let slash = Separator::new("/").ok();
        let feed = plain.with_separator(slash);
        assert_eq!(feed.as_str(), "feed~0~2f");
        assert_eq!(plain.of(12).with_separator(slash).as_str(), "feed~12~2f");
        assert_eq!(BucketName::stored("feed~0~2f"), Ok(feed.clone()));
        assert_eq!((feed.separator(), feed.of(0)), (slash, plain.clone()));

        let key = |bytes: &'static str| Key::new(plain.clone(), bytes.into()).expect("a key");
        let placed = key("anna/7").within(feed.clone());
        assert_eq!(
            hex::encode(placed.md5()),
            "4078a997374d43f06a85ebacaa41145d"
        );
        assert_eq!(placed.md5(), key("anna").md5());
        assert_eq!(placed.within(plain.clone()), key("anna/7"));

        let table = BTreeMap::from([(feed.clone(), ())]);
        assert_eq!(plain.find_in(&table), Some((&feed, &())));
    }

    #[test]
    fn a_generation_is_written_in_one_way_and_by_no_client() {
        for name in [
            "carts~",
            "carts~0",
            "carts~01",
            "carts~+1",
            "carts~1~1",
            "carts~1~",
            "carts~~2f",
            "carts~00~2f",
            "carts~0~2F",
            "carts~0~ff",
            "carts~0~2f2f2f2f2f",
            "carts~0~2f~2f",
            "~1",
            "carts~x",
        ] {
            assert!(BucketName::stored(name).is_err(), "{name}");
        }
        assert!(BucketName::new("carts~1").is_err());
    }
}
