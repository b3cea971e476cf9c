//! The questions and answers of an exchange, in protobuf.
//!
//! Knows their shapes and bounds; whether an answer fits its question is the exchange's to judge.
//!
//! Invariant: a list of keys has a fingerprint for each key, and no more keys than a slice.

use crate::attestation::{
    decode_attest, decode_granted, decode_meant, encode_attest, encode_meant,
};
use crate::fingerprints::{
    Decoded, RepairDecodeError, decode_fingerprints, decode_key, encode_fingerprints, encode_key,
};
use crate::objects::{decode_object, decode_replaced};
use crate::proto::peer as proto;
use bytes::Bytes;
use rejoin_core::causality::object::Object;
use rejoin_core::codec::DecodeError;
use rejoin_core::limits::versions::RETAINED_MERGES_READ_MAX;
use rejoin_core::limits::{
    EXCHANGE_BATCH_KEYS, N_MAX, PARTITIONS_MAX, SLICE_ITEMS_MAX, TREE_LEAVES,
};
use rejoin_core::machine::message::Message;
use rejoin_core::names::{Key, RequestId};
use rejoin_core::repair::hash_tree::{LeafSet, Leaves};
use rejoin_core::repair::inquiry::{Attestation, RecordCopy, TreeAnswer, TreeQuery, TreeRefusal};
use rejoin_core::repair::key_ranges::KeySpan;
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_core::ring::partition::PartitionId;
use rejoin_core::ring::refill::Holding;
use rejoin_core::ring::replicas::Replicas;

pub fn encode_ask(partition: PartitionId, n: Replicas, ask: &TreeQuery) -> proto::Repair {
    use proto::repair::Ask as Body;
    let mut more_keys = Vec::new();
    let mut more_copies = Vec::new();
    let body = match ask {
        TreeQuery::Root => Body::Root(proto::Nothing {}),
        TreeQuery::Leaves => Body::Leaves(proto::Nothing {}),
        TreeQuery::Sum { span, sum } => Body::Sum(proto::SumAsk {
            after: span.after.as_ref().map(encode_key),
            upto: span.upto.as_ref().map(encode_key),
            sum: encode_hash(*sum),
        }),
        TreeQuery::Keys {
            leaves,
            after,
            upto,
        } => Body::Keys(proto::KeysAsk {
            leaves: leaves.to_bytes(),
            after: after.as_ref().map(encode_key),
            upto: upto.as_ref().map(encode_key),
        }),
        TreeQuery::Copy { keys } => {
            Body::Copy(split_batch(keys.iter().map(encode_key), &mut more_keys))
        }
        TreeQuery::Give { copies } => {
            let copies = copies
                .iter()
                .map(|(key, copy)| encode_copy(Some(key), &copy.object, &copy.replaced));
            Body::Give(split_batch(copies, &mut more_copies))
        }
        TreeQuery::Sync => Body::Sync(proto::Nothing {}),
        TreeQuery::Doubt => Body::Doubt(proto::Nothing {}),
        TreeQuery::Attest {
            change,
            proof,
            step,
        } => Body::Attest(encode_attest(*change, *proof, step)),
        TreeQuery::Reap { keys } => Body::Reap(encode_meant(keys)),
    };
    proto::Repair {
        partition: u32::from(partition.0),
        n: u32::from(n.spread),
        per_zone: u32::from(n.per_zone),
        ask: Some(body),
        more_keys,
        more_copies,
    }
}

pub fn decode_ask(request_id: RequestId, repair: proto::Repair) -> Decoded<Message> {
    use proto::repair::Ask as Body;
    let ask = match repair.ask.ok_or(RepairDecodeError::Missing("question"))? {
        Body::Root(_) => TreeQuery::Root,
        Body::Leaves(_) => TreeQuery::Leaves,
        Body::Sum(ask) => TreeQuery::Sum {
            span: KeySpan {
                after: ask.after.map(decode_key).transpose()?,
                upto: ask.upto.map(decode_key).transpose()?,
            },
            sum: decode_hash("sum", &ask.sum)?,
        },
        Body::Keys(keys) => TreeQuery::Keys {
            leaves: LeafSet::from_bytes(&keys.leaves)
                .ok_or(RepairDecodeError::Missing("set of leaves"))?,
            after: keys.after.map(decode_key).transpose()?,
            upto: keys.upto.map(decode_key).transpose()?,
        },
        Body::Copy(key) => TreeQuery::Copy {
            keys: decode_batch(key, repair.more_keys, decode_key)?,
        },
        Body::Give(copied) => TreeQuery::Give {
            copies: decode_batch(copied, repair.more_copies, |mut copied| {
                let key = copied.key.take().ok_or(RepairDecodeError::Missing("key"))?;
                Ok((decode_key(key)?, decode_record_copy(copied)?))
            })?,
        },
        Body::Sync(_) => TreeQuery::Sync,
        Body::Doubt(_) => TreeQuery::Doubt,
        Body::Attest(attest) => decode_attest(attest)?,
        Body::Reap(meant) => TreeQuery::Reap {
            keys: decode_meant(meant)?,
        },
    };
    let partition = bounded("partition", repair.partition, usize::from(PARTITIONS_MAX))?;
    Ok(Message::Repair {
        request_id,
        partition: PartitionId(partition as u16),
        n: Replicas {
            spread: bounded("number of copies", repair.n, usize::from(N_MAX))? as u8,
            per_zone: bounded("number of copies", repair.per_zone, usize::from(N_MAX))? as u8,
        },
        ask: Box::new(ask),
    })
}

pub fn encode_answer(answer: &TreeAnswer, holding: Holding) -> proto::Repaired {
    use proto::repaired::Answer as Body;
    let mut more_copies = Vec::new();
    let body = match answer {
        TreeAnswer::Root(root) => Body::Root(encode_hash(*root)),
        TreeAnswer::Building { records } => Body::Building(*records),
        TreeAnswer::Leaves(leaves) => Body::Leaves(encode_fingerprints(leaves.iter())),
        TreeAnswer::Sum { is_equal } => Body::IsSumEqual(*is_equal),
        TreeAnswer::Keys { keys, covered } => Body::Keys(proto::KeysReply {
            keys: keys.iter().map(|(key, _)| encode_key(key)).collect(),
            fingerprints: encode_fingerprints(keys.iter().map(|(_, fingerprint)| fingerprint)),
            covered: covered.as_ref().map(encode_key),
        }),
        TreeAnswer::Copies(copies) => {
            let copies = copies
                .iter()
                .map(|copy| encode_copy(None, &copy.object, &copy.replaced));
            Body::Copy(split_batch(copies, &mut more_copies))
        }
        TreeAnswer::Done { is_changed } => Body::Done(proto::Done {
            is_changed: *is_changed,
        }),
        &TreeAnswer::Attested(Attestation {
            wall_ms,
            watched_ms,
            is_holder,
        }) => Body::Attested(proto::Attested {
            wall_ms,
            watched_ms,
            is_holder,
        }),
        TreeAnswer::Granted(granted) => Body::Granted(proto::Granted {
            granted: granted.clone(),
        }),
        TreeAnswer::Refused(refusal) => Body::Refused(encode_refusal(refusal)),
    };
    proto::Repaired {
        answer: Some(body),
        more_copies,
        holding: match holding {
            Holding::Whole => 0,
            Holding::Behind => 1,
            Holding::Emptied => 2,
        },
        has_sums: matches!(answer, TreeAnswer::Leaves(_)),
    }
}

pub fn decode_answer(request_id: RequestId, repaired: proto::Repaired) -> Decoded<Message> {
    use proto::repaired::Answer as Body;
    let answer = match repaired
        .answer
        .ok_or(RepairDecodeError::Missing("answer"))?
    {
        Body::Root(root) => TreeAnswer::Root(decode_hash("root", &root)?),
        Body::IsSumEqual(is_equal) => TreeAnswer::Sum { is_equal },
        Body::Building(records) => TreeAnswer::Building { records },
        Body::Leaves(leaves) => {
            let leaves = decode_fingerprints(&leaves, TREE_LEAVES)?;
            let leaves: Leaves = match leaves.try_into() {
                Ok(leaves) => leaves,
                Err(_) => return Err(RepairDecodeError::Missing("leaves")),
            };
            TreeAnswer::Leaves(Box::new(leaves))
        }
        Body::Keys(reply) => {
            let limit = SLICE_ITEMS_MAX;
            let found = reply.keys.len();
            let fingerprints = decode_fingerprints(&reply.fingerprints, limit)?;
            if found != fingerprints.len() {
                let (what, limit) = ("number of fingerprints", found);
                let found = fingerprints.len();
                return Err(RepairDecodeError::Bound { what, found, limit });
            }
            let keys: Decoded<Vec<Key>> = reply.keys.into_iter().map(decode_key).collect();
            TreeAnswer::Keys {
                keys: keys?.into_iter().zip(fingerprints).collect(),
                covered: reply.covered.map(decode_key).transpose()?,
            }
        }
        Body::Copy(copied) => TreeAnswer::Copies(decode_batch(
            copied,
            repaired.more_copies,
            decode_record_copy,
        )?),
        Body::Done(done) => TreeAnswer::Done {
            is_changed: done.is_changed,
        },
        Body::Attested(proto::Attested {
            wall_ms,
            watched_ms,
            is_holder,
        }) => TreeAnswer::Attested(Attestation {
            wall_ms,
            watched_ms,
            is_holder,
        }),
        Body::Granted(granted) => TreeAnswer::Granted(decode_granted(granted)?),
        Body::Refused(refusal) => TreeAnswer::Refused(decode_refusal(refusal)?),
    };
    let answer = Box::new(answer);
    let holding = match repaired.holding {
        0 => Holding::Whole,
        1 => Holding::Behind,
        _ => Holding::Emptied,
    };
    Ok(Message::Repaired {
        request_id,
        answer,
        holding,
    })
}

/// Returns the first item, which has the field that every release reads.
fn split_batch<T: Default>(mut items: impl Iterator<Item = T>, more: &mut Vec<T>) -> T {
    let first = items.next().unwrap_or_default();
    more.extend(items);
    first
}

fn decode_batch<T, U>(first: T, more: Vec<T>, decode: impl Fn(T) -> Decoded<U>) -> Decoded<Vec<U>> {
    bounded(
        "number of keys in a batch",
        more.len() as u32 + 1,
        EXCHANGE_BATCH_KEYS,
    )?;
    std::iter::once(first).chain(more).map(decode).collect()
}

fn decode_record_copy(copied: proto::Copied) -> Decoded<RecordCopy> {
    decode_copy(copied).map(|(object, replaced)| RecordCopy { object, replaced })
}

fn encode_hash(hash: u128) -> Bytes {
    Bytes::copy_from_slice(&hash.to_be_bytes())
}

fn decode_hash(what: &'static str, bytes: &Bytes) -> Decoded<u128> {
    let hash = decode_fingerprints(bytes, 1)?.pop();
    hash.ok_or(RepairDecodeError::Missing(what))
}

fn bounded(what: &'static str, found: u32, limit: usize) -> Decoded<usize> {
    let found = found as usize;
    match found <= limit {
        true => Ok(found),
        false => Err(RepairDecodeError::Bound { what, found, limit }),
    }
}

pub(super) fn encode_copy(
    key: Option<&Key>,
    object: &Object,
    replaced: &[MergeLogEntry],
) -> proto::Copied {
    proto::Copied {
        key: key.map(encode_key),
        object: object.encode(),
        replaced: replaced.iter().map(MergeLogEntry::encode).collect(),
    }
}

pub(super) fn decode_copy(copied: proto::Copied) -> Decoded<(Object, Vec<MergeLogEntry>)> {
    let (what, found, limit) = (
        "number of merges",
        copied.replaced.len(),
        RETAINED_MERGES_READ_MAX,
    );
    if found > limit {
        return Err(RepairDecodeError::Bound { what, found, limit });
    }
    let replaced: Result<Vec<MergeLogEntry>, DecodeError> =
        copied.replaced.into_iter().map(decode_replaced).collect();
    Ok((decode_object(copied.object)?, replaced?))
}

fn encode_refusal(refusal: &TreeRefusal) -> proto::Refusal {
    use proto::refusal::Reason;
    let reason = match refusal {
        TreeRefusal::Unreachable => Reason::Unreachable(proto::Nothing {}),
        TreeRefusal::NotKept => Reason::NotKept(proto::Nothing {}),
        TreeRefusal::Storage(message) => Reason::Storage(message.clone()),
    };
    proto::Refusal {
        reason: Some(reason),
    }
}

fn decode_refusal(refusal: proto::Refusal) -> Decoded<TreeRefusal> {
    use proto::refusal::Reason;
    Ok(
        match refusal.reason.ok_or(RepairDecodeError::Missing("reason"))? {
            Reason::Unreachable(_) => TreeRefusal::Unreachable,
            Reason::NotKept(_) => TreeRefusal::NotKept,
            Reason::Storage(message) => TreeRefusal::Storage(message),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fingerprints::FINGERPRINT_BYTES;
    use rejoin_core::causality::dot::{Actor, Dot, Incarnation};
    use rejoin_core::causality::version::Version;
    use rejoin_core::names::BucketName;
    use rejoin_core::repair::hash_tree::Tree;
    use rejoin_core::repair::inquiry::AttestStep;
    use rejoin_core::replica::attestations::ProofId;
    use rejoin_core::ring::change::ChangeId;

    const REQUEST_ID: RequestId = RequestId { life: 7, count: 9 };

    fn key(name: &str) -> Key {
        let bucket = BucketName::new("carts").expect("a good name");
        Key::new(bucket, Bytes::copy_from_slice(name.as_bytes())).expect("a good key")
    }

    fn copy() -> RecordCopy {
        let actor = Actor {
            incarnation: Incarnation(3),
            epoch: 1,
        };
        let version = Version::value("milk", 5);
        let mut object = Object::default();
        let counter = object.event(actor, version.clone()).counter;
        let replaced = MergeLogEntry {
            dot: Dot { actor, counter },
            merged_by: None,
            merged_at_ms: 5,
            provenance: None,
            inputs: vec![version],
        };
        RecordCopy {
            object,
            replaced: vec![replaced],
        }
    }

    #[test]
    fn what_is_asked_arrives_as_it_was_meant() {
        let mut tree = Tree::default();
        tree.replace(&key("a"), 0, 5);
        let leaves = tree.differing(Tree::default().leaves());
        let attest = |step| TreeQuery::Attest {
            change: ChangeId(4),
            proof: ProofId(5),
            step,
        };
        let asks = [
            TreeQuery::Root,
            TreeQuery::Leaves,
            TreeQuery::Sum {
                span: KeySpan {
                    after: Some(key("a")),
                    upto: None,
                },
                sum: u128::MAX - 5,
            },
            TreeQuery::Keys {
                leaves,
                after: None,
                upto: Some(key("z")),
            },
            TreeQuery::Copy {
                keys: vec![key("a")],
            },
            TreeQuery::Copy {
                keys: vec![key("a"); EXCHANGE_BATCH_KEYS],
            },
            TreeQuery::Give {
                copies: vec![(key("a"), copy()), (key("b"), copy())],
            },
            TreeQuery::Sync,
            TreeQuery::Doubt,
            attest(AttestStep::Clock),
            attest(AttestStep::Open),
            attest(AttestStep::Close),
            attest(AttestStep::Keys(vec![(key("a"), 1), (key("b"), u128::MAX)])),
            TreeQuery::Reap {
                keys: vec![(key("a"), 1)],
            },
        ];
        for ask in asks {
            let n = Replicas {
                spread: 3,
                per_zone: 2,
            };
            let sent = encode_ask(PartitionId(11), n, &ask);
            let meant = Message::Repair {
                request_id: REQUEST_ID,
                partition: PartitionId(11),
                n,
                ask: Box::new(ask),
            };
            assert_eq!(decode_ask(REQUEST_ID, sent).expect("it is good"), meant);
        }
    }

    #[test]
    fn what_is_answered_arrives_as_it_was_meant() {
        let answers = [
            TreeAnswer::Root(u128::MAX - 5),
            TreeAnswer::Building { records: 12 },
            TreeAnswer::Leaves(Box::new([3; TREE_LEAVES])),
            TreeAnswer::Sum { is_equal: false },
            TreeAnswer::Sum { is_equal: true },
            TreeAnswer::Keys {
                keys: vec![(key("a"), 1), (key("b"), u128::MAX)],
                covered: Some(key("b")),
            },
            TreeAnswer::Copies(vec![copy(), copy()]),
            TreeAnswer::Done { is_changed: true },
            TreeAnswer::Granted(vec![true, false]),
            TreeAnswer::Attested(Attestation {
                wall_ms: 9,
                watched_ms: Some(0),
                is_holder: true,
            }),
            TreeAnswer::Refused(TreeRefusal::Unreachable),
            TreeAnswer::Refused(TreeRefusal::NotKept),
            TreeAnswer::Refused(TreeRefusal::Storage("it is full".to_owned())),
        ];
        for answer in answers {
            let sent = encode_answer(&answer, Holding::Behind);
            let answer = Box::new(answer);
            let request_id = REQUEST_ID;
            let meant = Message::Repaired {
                request_id,
                answer,
                holding: Holding::Behind,
            };
            assert_eq!(decode_answer(REQUEST_ID, sent).expect("it is good"), meant);
        }
    }

    #[test]
    fn oversized_batch_is_refused() {
        let answer = TreeAnswer::Copies(vec![copy(); EXCHANGE_BATCH_KEYS + 1]);
        assert!(decode_answer(REQUEST_ID, encode_answer(&answer, Holding::Whole)).is_err());
    }

    #[test]
    fn more_keys_than_a_slice_has_and_keys_without_fingerprints_are_refused() {
        let reply = |keys: usize, fingerprints: usize| proto::Repaired {
            holding: 0,
            more_copies: Vec::new(),
            has_sums: false,
            answer: Some(proto::repaired::Answer::Keys(proto::KeysReply {
                keys: vec![encode_key(&key("a")); keys],
                fingerprints: vec![0; fingerprints * FINGERPRINT_BYTES].into(),
                covered: None,
            })),
        };
        assert!(decode_answer(REQUEST_ID, reply(2, 2)).is_ok());
        assert!(decode_answer(REQUEST_ID, reply(2, 1)).is_err());
        let many = SLICE_ITEMS_MAX + 1;
        assert!(decode_answer(REQUEST_ID, reply(many, many)).is_err());
    }
}
