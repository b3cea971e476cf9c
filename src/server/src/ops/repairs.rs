//! Combines what the shards report of their hints, transfers, anti-entropy and tombstone garbage collection.
//!
//! Invariant: reports only this node's own data; no other node is asked.

use crate::runtime::inbox::Repairs;
use rejoin_core::names::NodeId;
use rejoin_core::repair::hints::HintBacklog;
use rejoin_core::repair::schedule::AntiEntropy;
use rejoin_core::repair::tombstone_gc::Reaping;
use rejoin_core::repair::transfer::{Transfer, TransferStage};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;

/// The hints of all shards, by home node.
pub fn hints(shards: &[Repairs]) -> proto::HintsResponse {
    let mut homes: BTreeMap<&NodeId, proto::HintsOfHome> = BTreeMap::new();
    for waiting in shards.iter().flat_map(|shard| &shard.hints) {
        let HintBacklog {
            home,
            count,
            bytes,
            waiting_ms,
        } = waiting;
        let known = homes.entry(home).or_default();
        known.home = home.to_string();
        known.count += *count as u64;
        known.bytes += *bytes as u64;
        known.waiting_ms = known.waiting_ms.max(*waiting_ms);
    }
    proto::HintsResponse {
        homes: homes.into_values().collect(),
    }
}

/// The pending transfers of all shards.
pub fn transfers(shards: Vec<Repairs>) -> proto::TransfersResponse {
    let all = shards.into_iter().flat_map(|shard| shard.transfers);
    let mut transfers: Vec<proto::Transfer> = all.map(encode).collect();
    transfers.sort_by_key(|transfer| transfer.partition);
    proto::TransfersResponse { transfers }
}

fn encode(transfer: Transfer) -> proto::Transfer {
    let stage = match transfer.stage {
        TransferStage::Copying => proto::TransferStage::Copying,
        TransferStage::Copied => proto::TransferStage::Copied,
        TransferStage::Releasing => proto::TransferStage::Releasing,
        // `Drained` describes nodes, never a transfer in progress.
        TransferStage::Released | TransferStage::Drained => proto::TransferStage::Released,
    };
    proto::Transfer {
        partition: u32::from(transfer.partition.0),
        stage: stage.into(),
        keys_moved: transfer.keys_moved,
        comparisons_done: transfer.done as u64,
        comparisons_left: transfer.left as u64,
        failures: transfer.failures,
        last_failure: transfer.last_failure,
    }
}

/// Combines the anti-entropy rounds of all shards: a round is finished when all shards have finished it.
pub fn together(shards: &[Repairs]) -> AntiEntropy {
    let all = || shards.iter().map(|repairs| repairs.anti_entropy);
    AntiEntropy {
        rounds_finished: all().map(|one| one.rounds_finished).min().unwrap_or(0),
        finished_at_ms: all().map(|one| one.finished_at_ms).max().unwrap_or(0),
        keys_repaired: all().map(|one| one.keys_repaired).sum(),
        exchanges: all().map(|one| one.exchanges).sum(),
        exchanges_failed: all().map(|one| one.exchanges_failed).sum(),
        is_in_progress: all().any(|one| one.is_in_progress),
        exchanges_left: all().map(|one| one.exchanges_left).sum(),
    }
}

/// Combines the tombstone garbage collection of all shards.
pub fn reaping(shards: &[Repairs]) -> Reaping {
    let all = || shards.iter().map(|repairs| repairs.reaping);
    Reaping {
        walks_finished: all().map(|one| one.walks_finished).min().unwrap_or(0),
        is_walking: all().any(|one| one.is_walking),
        pending: all().map(|one| one.pending).sum(),
        granted: all().map(|one| one.granted).sum(),
        refused: all().map(|one| one.refused).sum(),
    }
}
