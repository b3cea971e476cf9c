//! The part of `rejoin.v1.Plugins` that undoes the merges of a bad resolver, partition by partition.
//!
//! Lists keys from all primaries of each partition, and asks one primary to unmerge each key. If the client disconnects, work in
//! flight finishes and no more is started; a later run skips what is already done.
//!
//! Invariant: primaries are asked to restore a key one at a time, and the next only if the previous one left it unchanged.

pub mod step;

use crate::node::Node;
use crate::node::lookup::{known_bucket, properties_of};
use crate::reason::Reason;
use crate::status;
use bytes::{BufMut as _, Bytes, BytesMut};
use rejoin_core::bucket::activation::{Blame, Past};
use rejoin_core::coordinator::unmerge::Effort;
use rejoin_core::coordinator::unmerge::NO_UNMERGE_OF_EDITS;
use rejoin_core::escape::escape;
use rejoin_core::limits::KEY_BYTES_MAX;
use rejoin_core::limits::versions::UNMERGE_KEYS_MAX;
use rejoin_core::names::{BucketName, NodeId};
use rejoin_core::ring::partition::PartitionId;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::unmerge::KeyOutcome;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use step::key_range;
use tokio_stream::Stream;
use tonic::Status;

/// The progress stream for the operator.
pub type Steps = Pin<Box<dyn Stream<Item = Result<proto::UnmergeProgress, Status>> + Send>>;

/// A walk through the partitions of a bucket.
struct PartitionWalk {
    node: Arc<Node>,
    bucket: BucketName,
    blame: Blame,
    is_dry_run: bool,
    partition: u16,
    /// The last completed key.
    after: Bytes,
    /// Until they have been sent.
    warnings: Vec<String>,
}

/// Opens the walk, at its start or where a token left it.
#[allow(clippy::result_large_err)] // Its caller returns it as it is.
pub fn unmerge(node: &Arc<Node>, request: proto::UnmergeRequest) -> Result<Steps, Status> {
    let (name, properties) = known_bucket(node, &request.bucket)?;
    if properties.merges_edits() {
        return Err(status::invalid(
            Reason::OperationRefused,
            NO_UNMERGE_OF_EDITS,
        ));
    }
    let by = match request.plugin.as_str() {
        "" => None,
        wanted => {
            let found = node.membership.catalog().find_merger(wanted);
            Some(found.map_err(|error| status::missing(Reason::NoSuchPlugin, error))?)
        }
    };
    if by.is_some() && by == properties.policy.resolver().map(|bound| bound.digest) {
        let error =
            "this plugin is still bound; run `rejoin plugin rollback` before you undo its merges";
        return Err(status::not_now(Reason::StillBound, error));
    }
    let blame = properties.blame(request.from_epoch, by);
    if blame.digests.is_empty() {
        let error = format!(
            "{name} has no earlier resolver whose merges could be undone, or its last rollback kept the resolver; specify an epoch or a plugin from `rejoin plugin history {name}`. What last-write-wins has dropped cannot be unmerged, but `rejoin explain {name} KEY` shows it"
        );
        return Err(status::not_now(Reason::NobodyToBlame, error));
    }
    let (partition, after) = decode_token(request.token)?;
    let walk = PartitionWalk {
        warnings: Vec::from_iter(properties.unblamed(&blame).map(|past| left_out(node, past))),
        node: Arc::clone(node),
        bucket: name,
        blame,
        is_dry_run: request.dry_run,
        partition,
        after,
    };
    let steps = futures_util::stream::unfold(walk, |mut walk| async move {
        let told = walk.step().await?;
        Some((told, walk))
    });
    Ok(Box::pin(steps))
}

fn left_out(node: &Node, past: &Past) -> String {
    let epoch = past.epoch;
    let Some(binding) = past.policy.resolver() else {
        return format!("in epoch {epoch}, last-write-wins merged on put; that cannot be undone");
    };
    let catalog = node.membership.catalog();
    let plugin = catalog.plugin(binding.digest).map_or_else(
        || binding.digest.to_string(),
        |facts| format!("{}@{}", facts.name, facts.version),
    );
    format!(
        "the merges that {plugin} made in epoch {epoch} are not undone; if they were wrong too, run the unmerge from that epoch"
    )
}

impl PartitionWalk {
    /// The next keys of the partition; none after the last.
    async fn step(&mut self) -> Option<Result<proto::UnmergeProgress, Status>> {
        let partitions = self.node.snapshot().placement.partitions().count();
        if self.partition >= partitions {
            return None;
        }
        let stepped = self.try_step().await;
        Some(stepped.map(|told| proto::UnmergeProgress {
            token: encode_token(self.partition, &self.after),
            partitions_done: u32::from(self.partition),
            partitions_total: u32::from(partitions),
            ..told
        }))
    }

    async fn try_step(&mut self) -> Result<proto::UnmergeProgress, Status> {
        let primaries = self.primaries()?;
        let (keys, is_last) = self.keys(&primaries).await?;
        let mut told = proto::UnmergeProgress {
            warnings: std::mem::take(&mut self.warnings),
            ..proto::UnmergeProgress::default()
        };
        for (key, outcome) in self.put_back(&primaries, &keys).await {
            count(&mut told, &key, outcome);
        }
        match (is_last, keys.last()) {
            (false, Some(last)) => self.after = last.clone(),
            _ => (self.partition, self.after) = (self.partition + 1, Bytes::new()),
        }
        Ok(told)
    }

    /// The primaries of the partition, in the order of the preference list. Any of them may have a key that the others lack.
    fn primaries(&self) -> Result<Vec<NodeId>, Status> {
        let snapshot = self.node.snapshot();
        let properties = properties_of(&self.node, &self.bucket)?;
        let list = snapshot
            .placement
            .preference_list(PartitionId(self.partition), properties.replicas());
        let connected: BTreeSet<NodeId> = self
            .node
            .peers
            .connected()
            .into_iter()
            .map(|(node, _)| node)
            .collect();
        let is_there = |node: &NodeId| node == self.node.id() || connected.contains(node);
        match list.primaries.iter().find(|node| !is_there(node)) {
            Some(absent) => Err(status::not_now(
                Reason::NoPrimary,
                format!(
                    "{absent} cannot be reached from {}, and an unmerge needs all primaries of a key; go on when it is back, or has been removed",
                    self.node.id()
                ),
            )),
            None => Ok(list.primaries),
        }
    }

    /// The next keys that any of them holds, and whether they are the last.
    async fn keys(&self, primaries: &[NodeId]) -> Result<(Vec<Bytes>, bool), Status> {
        let mut found = BTreeSet::new();
        // Stop at the earliest end of an incomplete list: beyond it, that primary's keys have not been listed yet.
        let mut end: Option<Bytes> = None;
        for primary in primaries {
            let asked = key_range(
                self.bucket.clone(),
                PartitionId(self.partition),
                self.after.clone(),
            );
            let listed = step::list_own_at(&self.node, primary, asked).await;
            let listed = listed.map_err(|error| {
                status::not_now(Reason::NoPrimary, format!("{primary}: {error}"))
            })?;
            if let Some(last) = listed.keys.last().filter(|_| listed.more) {
                end = end.into_iter().chain([last.key.clone()]).min();
            }
            found.extend(listed.keys.into_iter().map(|listed| listed.key));
        }
        found.retain(|key| end.as_ref().is_none_or(|end| key <= end));
        let is_last = end.is_none() && found.len() <= UNMERGE_KEYS_MAX;
        Ok((found.into_iter().take(UNMERGE_KEYS_MAX).collect(), is_last))
    }

    /// Asks one primary after the other: first for a complete unmerge from the merge log, then for a best-effort one.
    async fn put_back(&self, primaries: &[NodeId], keys: &[Bytes]) -> BTreeMap<Bytes, KeyOutcome> {
        let mut turns = Vec::new();
        for effort in match self.is_dry_run {
            true => &[Effort::Look][..],
            false => &[Effort::Whole, Effort::Best],
        } {
            turns.extend(primaries.iter().map(|primary| (*effort, primary.clone())));
        }
        let mut outcomes: BTreeMap<Bytes, KeyOutcome> = BTreeMap::new();
        for (effort, primary) in turns {
            let mut left = keys.to_vec();
            left.retain(|key| outcomes.get(key).is_none_or(|known| is_open(known, effort)));
            if left.is_empty() {
                break;
            }
            let asked = step::unmerge_at(
                &self.node,
                &primary,
                &self.bucket,
                &left,
                &self.blame,
                effort,
            );
            let found = asked.await.unwrap_or_else(|error| {
                let failed = KeyOutcome::Failed(format!("{primary}: {error}"));
                vec![failed; left.len()]
            });
            for (key, outcome) in left.into_iter().zip(found) {
                let known = outcomes.remove(&key);
                outcomes.insert(key, better(known, outcome));
            }
        }
        outcomes
    }
}

/// Whether the next primary may do better with this effort. Not after a failure: the write may be there.
fn is_open(outcome: &KeyOutcome, effort: Effort) -> bool {
    match outcome {
        KeyOutcome::NotRetained | KeyOutcome::Elsewhere => true,
        KeyOutcome::Unlogged => effort != Effort::Best,
        KeyOutcome::Rewritten { is_whole } => !is_whole && effort == Effort::Look,
        KeyOutcome::Unchanged | KeyOutcome::Failed(_) => false,
    }
}

/// Combines the outcomes that two primaries reported for a key.
fn better(known: Option<KeyOutcome>, now: KeyOutcome) -> KeyOutcome {
    let rank = |outcome: &KeyOutcome| match outcome {
        KeyOutcome::Elsewhere => 0,
        KeyOutcome::Unlogged => 1,
        KeyOutcome::NotRetained => 2,
        KeyOutcome::Unchanged => 3,
        KeyOutcome::Rewritten { is_whole: false } => 4,
        KeyOutcome::Failed(_) => 5,
        KeyOutcome::Rewritten { is_whole: true } => 6,
    };
    match known {
        Some(known) if rank(&known) > rank(&now) => known,
        _ => now,
    }
}

fn count(told: &mut proto::UnmergeProgress, key: &Bytes, outcome: KeyOutcome) {
    let is_incomplete = matches!(
        outcome,
        KeyOutcome::Rewritten { is_whole: false } | KeyOutcome::NotRetained
    );
    if is_incomplete {
        told.incomplete_keys.push(key.clone());
    }
    match outcome {
        KeyOutcome::Rewritten { is_whole } => {
            told.rewritten += 1;
            told.rewritten_in_part += u64::from(!is_whole);
        }
        KeyOutcome::Unchanged | KeyOutcome::Unlogged => told.unchanged += 1,
        KeyOutcome::Elsewhere => {
            let reason = "none of its primaries could take it; run the unmerge again when no members are changing";
            count(told, key, KeyOutcome::Failed(reason.to_owned()));
        }
        KeyOutcome::NotRetained => told.not_retained += 1,
        KeyOutcome::Failed(reason) => {
            told.failed += 1;
            told.reasons.push(format!("{}: {reason}", escape(key)));
        }
    }
}

fn encode_token(partition: u16, after: &Bytes) -> Bytes {
    let mut token = BytesMut::new();
    token.put_u16(partition);
    token.extend_from_slice(after);
    token.freeze()
}

#[allow(clippy::result_large_err)] // Its caller returns it as it is.
fn decode_token(token: Bytes) -> Result<(u16, Bytes), Status> {
    match token.as_ref() {
        [] => Ok((0, Bytes::new())),
        [high, low, rest @ ..] if rest.len() <= KEY_BYTES_MAX => {
            Ok((u16::from_be_bytes([*high, *low]), token.slice(2..)))
        }
        _ => Err(status::invalid(
            Reason::BadToken,
            "the resume token is not valid; start again without one",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_goes_on_where_its_token_says() {
        for after in [Bytes::new(), Bytes::from_static(b"key")] {
            let token = encode_token(517, &after);
            assert_eq!(decode_token(token).expect("its own"), (517, after));
        }
        assert_eq!(
            decode_token(Bytes::new()).expect("the start"),
            (0, Bytes::new())
        );
        assert!(decode_token(Bytes::from_static(b"x")).is_err());
        assert!(decode_token(vec![0; KEY_BYTES_MAX + 3].into()).is_err());
    }

    #[test]
    fn another_primary_is_asked_only_where_the_first_left_the_key_as_it_was() {
        let is_open = |outcome: &KeyOutcome| is_open(outcome, Effort::Whole);
        assert!(is_open(&KeyOutcome::NotRetained) && is_open(&KeyOutcome::Unlogged));
        assert!(!is_open(&KeyOutcome::Rewritten { is_whole: false }));
        assert!(!is_open(&KeyOutcome::Failed("it may be stored".to_owned())));
    }
}
