//! The queries of change feeds between nodes, and their answers, in the core's encoding.
//!
//! Invariant: a query that is decoded names each partition at most once, and asks for no more than a page can hold.

use bytes::Bytes;
use rejoin_core::causality::object::Object;
use rejoin_core::codec::{DecodeError, Reader, Writer};
use rejoin_core::coordinator::feed::query::{FeedQuery, JournalAnswer, PartQuery};
use rejoin_core::limits::feeds::{FEED_FILTER_ENTRIES, FEED_PART_KEYS_MAX, FEED_SPARE_ENTRIES};
use rejoin_core::limits::{KEY_BYTES_MAX, PARTITIONS_MAX, PEER_MESSAGE_BYTES_MAX};
use rejoin_core::replica::change_journal::entry::{JournalMark, JournalPosition};
use rejoin_core::replica::change_journal::read::{NamedKey, PartAsk, PartItems};
use rejoin_core::replica::change_journal::topic::FeedTopic;
use rejoin_core::replica::storage::ReadLimit;
use rejoin_core::ring::partition::PartitionId;
use std::collections::BTreeSet;

const ITEMS_MAX: usize = FEED_PART_KEYS_MAX + FEED_SPARE_ENTRIES;
/// In place of an index, for an entry of another collection.
const NO_INDEX: usize = ITEMS_MAX;

pub fn encode_query(query: &FeedQuery) -> Bytes {
    let mut writer = Writer::with_capacity(query.size_bytes());
    writer.bucket(&query.topic.bucket);
    writer.number(query.placement_version);
    write_extended_flag(
        &mut writer,
        query.listens,
        query.topic.collection.as_deref(),
        Writer::bytes,
    );
    writer.list(query.parts.iter(), |writer, part| {
        writer.number(part.partition.0.into());
        write_optional(writer, part.position, |writer, position| {
            writer.number(position.next);
            write_mark(writer, position.seen);
        });
        write_optional(writer, part.ask.as_ref(), write_ask);
    });
    writer.finish()
}

pub fn decode_query(bytes: Bytes) -> Result<FeedQuery, DecodeError> {
    let mut reader = Reader::new(bytes);
    let bucket = reader.bucket()?;
    let placement_version = reader.number()?;
    let (listens, name) = read_extended_flag(&mut reader, read_key)?;
    // Copied, because a listener outlives the message.
    let collection = name.as_deref().map(Bytes::copy_from_slice);
    let query = FeedQuery {
        topic: FeedTopic { bucket, collection },
        placement_version,
        listens,
        parts: read_list(&mut reader, PARTITIONS_MAX.into(), |reader| {
            Ok(PartQuery {
                partition: read_partition(reader)?,
                position: read_optional(reader, |reader| {
                    Ok(JournalPosition {
                        next: reader.number()?,
                        seen: read_mark(reader)?,
                    })
                })?,
                ask: read_optional(reader, read_ask)?,
            })
        })?,
    };
    reader.finish()?;
    let distinct: BTreeSet<PartitionId> = query.parts.iter().map(|part| part.partition).collect();
    if distinct.is_empty() || distinct.len() < query.parts.len() {
        return Err(DecodeError::Malformed("the partitions of a feed"));
    }
    Ok(query)
}

pub fn encode_answers(parts: &[JournalAnswer]) -> Bytes {
    let mut writer = Writer::with_capacity(parts.iter().map(JournalAnswer::size_bytes).sum());
    writer.list(parts.iter(), |writer, part| {
        writer.number(part.partition.0.into());
        write_optional(writer, part.head, write_mark);
        write_optional(writer, part.found.as_ref(), write_items);
    });
    writer.finish()
}

/// The keys and objects share the message's memory, and do not outlive their page.
pub fn decode_answers(bytes: Bytes) -> Result<Vec<JournalAnswer>, DecodeError> {
    let mut reader = Reader::new(bytes);
    let parts = read_list(&mut reader, PARTITIONS_MAX.into(), |reader| {
        Ok(JournalAnswer {
            partition: read_partition(reader)?,
            head: read_optional(reader, read_mark)?,
            found: read_optional(reader, read_items)?,
        })
    })?;
    reader.finish()?;
    Ok(parts)
}

fn write_ask(writer: &mut Writer, ask: &PartAsk) {
    let write_limit = |writer: &mut Writer, limit: &ReadLimit| {
        writer.number(limit.items as u64);
        writer.number(limit.bytes.min(PEER_MESSAGE_BYTES_MAX) as u64);
    };
    match ask {
        PartAsk::Entries(count) => {
            writer.byte(0);
            writer.number(*count as u64);
        }
        PartAsk::Keys { after, limit } => {
            writer.byte(1);
            writer.bytes(after);
            write_limit(writer, limit);
        }
        PartAsk::Objects {
            keys,
            limit,
            is_leading,
        } => {
            writer.byte(2);
            writer.list(keys.iter(), |writer, key| writer.bytes(key));
            write_limit(writer, limit);
            writer.byte((*is_leading).into());
        }
    }
}

fn read_ask(reader: &mut Reader) -> Result<PartAsk, DecodeError> {
    let read_limit = |reader: &mut Reader| -> Result<ReadLimit, DecodeError> {
        Ok(ReadLimit {
            items: reader.number_max("a number of items", ITEMS_MAX)?,
            bytes: reader.number_max("a size", PEER_MESSAGE_BYTES_MAX)?,
        })
    };
    Ok(match reader.byte()? {
        0 => PartAsk::Entries(reader.number_max("a number of entries", ITEMS_MAX)?),
        1 => PartAsk::Keys {
            after: read_key(reader)?,
            limit: read_limit(reader)?,
        },
        2 => PartAsk::Objects {
            keys: read_list(reader, ITEMS_MAX, read_key)?,
            limit: read_limit(reader)?,
            is_leading: read_flag(reader)?,
        },
        _ => return Err(DecodeError::Unknown("question of a feed")),
    })
}

fn write_items(writer: &mut Writer, found: &PartItems) {
    writer.list(found.keys.iter(), |writer, named| {
        writer.bytes(&named.key);
        writer.number(named.record_bytes as u64);
        writer.number(named.at_ms);
    });
    let skipped = (found.skipped > 0).then_some(found.skipped);
    write_extended_flag(writer, found.more, skipped, Writer::number);
    writer.list(found.objects.iter(), |writer, object| {
        writer.bytes(&object.encode())
    });
    writer.list(found.passed.iter(), |writer, index| {
        writer.number(index.unwrap_or(NO_INDEX) as u64)
    });
}

fn read_items(reader: &mut Reader) -> Result<PartItems, DecodeError> {
    let keys = read_list(reader, ITEMS_MAX, |reader| {
        Ok(NamedKey {
            key: read_key(reader)?,
            record_bytes: reader.number_max("a size", PEER_MESSAGE_BYTES_MAX)?,
            at_ms: reader.number()?,
        })
    })?;
    let (more, skipped) = read_extended_flag(reader, Reader::number)?;
    Ok(PartItems {
        keys,
        more,
        skipped: skipped.unwrap_or(0),
        objects: read_list(reader, ITEMS_MAX, |reader| {
            Object::decode(reader.bytes("an object", PEER_MESSAGE_BYTES_MAX)?)
        })?,
        passed: read_list(reader, FEED_FILTER_ENTRIES, |reader| {
            let index = reader.number_max("an index", NO_INDEX)?;
            Ok((index != NO_INDEX).then_some(index))
        })?,
    })
}

fn write_mark(writer: &mut Writer, mark: JournalMark) {
    writer.number(mark.end);
    writer.fixed(mark.life);
}

fn read_mark(reader: &mut Reader) -> Result<JournalMark, DecodeError> {
    Ok(JournalMark {
        end: reader.number()?,
        life: reader.fixed()?,
    })
}

fn read_partition(reader: &mut Reader) -> Result<PartitionId, DecodeError> {
    Ok(PartitionId(
        reader.number_max("a partition", usize::from(PARTITIONS_MAX) - 1)? as u16,
    ))
}

fn read_key(reader: &mut Reader) -> Result<Bytes, DecodeError> {
    reader.bytes("a key", KEY_BYTES_MAX)
}

fn read_flag(reader: &mut Reader) -> Result<bool, DecodeError> {
    Ok(reader.number_max("a flag", 1)? == 1)
}

/// A second bit says that an item follows. Only the feeds of collections have one.
fn write_extended_flag<T>(
    writer: &mut Writer,
    flag: bool,
    item: Option<T>,
    write: impl FnOnce(&mut Writer, T),
) {
    writer.byte(u8::from(flag) + 2 * u8::from(item.is_some()));
    if let Some(item) = item {
        write(writer, item);
    }
}

fn read_extended_flag<T>(
    reader: &mut Reader,
    read: impl FnOnce(&mut Reader) -> Result<T, DecodeError>,
) -> Result<(bool, Option<T>), DecodeError> {
    let bits = reader.number_max("a flag", 3)?;
    Ok((
        bits % 2 == 1,
        (bits >= 2).then(|| read(reader)).transpose()?,
    ))
}

fn write_optional<T>(writer: &mut Writer, item: Option<T>, write: impl FnMut(&mut Writer, T)) {
    writer.list(item.into_iter(), write);
}

fn read_optional<T>(
    reader: &mut Reader,
    read: impl FnOnce(&mut Reader) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    read_flag(reader)?.then(|| read(reader)).transpose()
}

fn read_list<T>(
    reader: &mut Reader,
    items_max: usize,
    mut read: impl FnMut(&mut Reader) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    (0..reader.number_max("the length of a list", items_max)?)
        .map(|_| read(reader))
        .collect()
}
