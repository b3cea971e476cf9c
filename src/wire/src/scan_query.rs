//! The queries of scans between nodes, and their answers, in protobuf.
//!
//! Invariant: a query that is decoded names each partition at most once, and an answer has a bounded number of items.

use crate::objects::decode_object;
use crate::proto::peer as proto;
use bytes::Bytes;
use rejoin_core::causality::object::ClockHash;
use rejoin_core::codec::DecodeError;
use rejoin_core::coordinator::replica_slot::Standing;
use rejoin_core::coordinator::scan::query::{PartAnswer, ScanAnswer, ScanQuery};
use rejoin_core::limits::scans::SCAN_ROUND_KEYS_MAX;
use rejoin_core::limits::{KEY_BYTES_MAX, PARTITIONS_MAX};
use rejoin_core::names::{BucketName, NodeId};
use rejoin_core::owned_bytes::OwnedBytes;
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::span_read::{HeldCopy, SpanItems, SpanPart};
use rejoin_core::replica::storage::KeyOrder;
use rejoin_core::ring::partition::PartitionId;
use std::collections::BTreeSet;

pub fn encode_query(query: &ScanQuery) -> proto::Scan {
    let parts = query.parts.iter().map(|part| proto::ScanPart {
        partition: u32::from(part.partition.0),
        hint_for: part.hint_for.as_ref().map_or("", NodeId::as_str).to_owned(),
        with_objects: part.with_objects,
    });
    proto::Scan {
        bucket: query.bucket.as_str().to_owned(),
        start: query.span.start.clone(),
        end: query.span.end.clone(),
        descending: query.span.order == KeyOrder::Descending,
        parts: parts.collect(),
        keys: query.keys as u32,
        spread: u32::from(query.spread),
        placement_version: query.placement_version,
    }
}

pub fn decode_query(scan: proto::Scan) -> Result<ScanQuery, DecodeError> {
    // The bound behind the longest key is one byte longer.
    let end_bytes = scan.end.as_ref().map_or(0, Bytes::len);
    if scan.start.len().max(end_bytes) > KEY_BYTES_MAX + 1 {
        return Err(DecodeError::Malformed("a bound of a scan"));
    }
    let parts = scan.parts.into_iter().map(decode_part);
    let parts = parts.collect::<Result<Vec<_>, _>>()?;
    let distinct: BTreeSet<PartitionId> = parts.iter().map(|part| part.partition).collect();
    if parts.is_empty() || distinct.len() < parts.len() {
        return Err(DecodeError::Malformed("the partitions of a scan"));
    }
    let bucket = BucketName::stored(&scan.bucket);
    Ok(ScanQuery {
        bucket: bucket.map_err(|_| DecodeError::Malformed("a bucket name"))?,
        span: ScanSpan {
            start: scan.start,
            end: scan.end,
            order: decode_order(scan.descending),
        },
        parts,
        keys: (scan.keys as usize).min(SCAN_ROUND_KEYS_MAX),
        spread: scan.spread.min(u32::from(PARTITIONS_MAX)) as u16,
        placement_version: scan.placement_version,
    })
}

pub fn decode_order(is_descending: bool) -> KeyOrder {
    if is_descending {
        KeyOrder::Descending
    } else {
        KeyOrder::Ascending
    }
}

pub fn encode_answer(answer: &ScanAnswer) -> proto::ScanReply {
    let parts = answer.parts.iter().map(|part| proto::ScannedPart {
        partition: u32::from(part.partition.0),
        standing: encode_standing(part.standing),
        is_unfilled: part.standing == Standing::Unfilled,
        is_behind: part.standing == Standing::Behind,
        is_read: part.is_read,
    });
    let items = answer.found.items.iter().map(|(key, copy)| {
        let (object, hash) = match copy {
            HeldCopy::Object(object) => (object.encode(), Bytes::new()),
            HeldCopy::Hash(hash) => (Bytes::new(), hash.0.to_be_bytes().to_vec().into()),
        };
        let key = key.clone();
        proto::ScannedCopy { key, object, hash }
    });
    proto::ScanReply {
        parts: parts.collect(),
        items: items.collect(),
        more: answer.found.more,
        failure: None,
    }
}

pub fn decode_answer(reply: proto::ScanReply) -> Result<ScanAnswer, DecodeError> {
    if reply.items.len() > SCAN_ROUND_KEYS_MAX || reply.parts.len() > usize::from(PARTITIONS_MAX) {
        return Err(DecodeError::Malformed("the length of a scan's answer"));
    }
    let parts = reply.parts.into_iter().map(|part| {
        Ok(PartAnswer {
            partition: decode_partition(part.partition)?,
            standing: decode_standing(part.standing, part.is_unfilled, part.is_behind),
            is_read: part.is_read,
        })
    });
    let items = reply.items.into_iter().map(decode_copy);
    Ok(ScanAnswer {
        parts: parts.collect::<Result<_, DecodeError>>()?,
        found: SpanItems {
            items: items.collect::<Result<_, _>>()?,
            more: reply.more,
            damaged: Vec::new(),
        },
    })
}

pub fn encode_standing(standing: Standing) -> u32 {
    match standing {
        Standing::Asked | Standing::Unfilled | Standing::Behind => 0,
        Standing::GaveAway => 1,
        Standing::Outsider => 2,
    }
}

/// What a later release may add says no more than that the sender is no replica.
pub fn decode_standing(standing: u32, is_unfilled: bool, is_behind: bool) -> Standing {
    match standing {
        0 if is_unfilled => Standing::Unfilled,
        0 if is_behind => Standing::Behind,
        0 => Standing::Asked,
        1 => Standing::GaveAway,
        _ => Standing::Outsider,
    }
}

fn decode_part(part: proto::ScanPart) -> Result<SpanPart, DecodeError> {
    let home = (!part.hint_for.is_empty()).then(|| NodeId::new(&part.hint_for));
    Ok(SpanPart {
        partition: decode_partition(part.partition)?,
        hint_for: home
            .transpose()
            .map_err(|_| DecodeError::Malformed("a node name"))?,
        with_objects: part.with_objects,
    })
}

fn decode_partition(partition: u32) -> Result<PartitionId, DecodeError> {
    match u16::try_from(partition) {
        Ok(partition) if partition < PARTITIONS_MAX => Ok(PartitionId(partition)),
        _ => Err(DecodeError::Malformed("a partition")),
    }
}

fn decode_copy(item: proto::ScannedCopy) -> Result<(Bytes, HeldCopy), DecodeError> {
    if !(1..=KEY_BYTES_MAX).contains(&item.key.len()) {
        return Err(DecodeError::Malformed("a key"));
    }
    let copy = match <[u8; 16]>::try_from(&item.hash[..]) {
        Ok(hash) => HeldCopy::Hash(ClockHash(u128::from_be_bytes(hash))),
        Err(_) => HeldCopy::Object(decode_object(item.object)?),
    };
    Ok((OwnedBytes::from(item.key).into(), copy))
}
