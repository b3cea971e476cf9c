//! What a deliberately broken disk makes of a batch.

use crate::clocks::WALL_MS;
use bytes::Bytes;
use rejoin_core::causality::context::Context;
use rejoin_core::replica::record::Record;
use rejoin_core::replica::storage::{Batch, Mutation};

pub const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// The batch, with what it puts and nothing else.
pub fn without_deletes(mut batch: Batch) -> Batch {
    let changes = &mut batch.changes;
    changes.retain(|change| matches!(change, Mutation::Put { .. }));
    batch
}

/// The batch, with one version less in every object that has several.
pub fn without_a_sibling(mut batch: Batch) -> Batch {
    for change in &mut batch.changes {
        if let Mutation::Put { value, .. } = change {
            *value = thinned(value.clone());
        }
    }
    batch
}

/// The batch, without what has expired by a clock that is a day ahead.
pub fn without_expired(mut batch: Batch) -> Batch {
    let wall_ms = WALL_MS as u64 + DAY_MS;
    for change in &mut batch.changes {
        if let Mutation::Put { value, .. } = change
            && let Ok(mut record) = Record::decode(value.clone())
        {
            let expired = record.object.expired(wall_ms, |_| true);
            record.object.discard(&expired);
            let bytes: Bytes = record.encode();
            *value = bytes;
        }
    }
    batch
}

fn thinned(bytes: Bytes) -> Bytes {
    let Ok(mut record) = Record::decode(bytes.clone()) else {
        return bytes;
    };
    let last = record.object.versions().map(|(dot, _)| dot).last();
    match last {
        Some(dot) if record.object.has_siblings(0) => {
            let covers = Context::from_clock([(dot.actor, dot.counter)].into_iter());
            record.object.discard(&covers);
            record.encode()
        }
        _ => bytes,
    }
}
