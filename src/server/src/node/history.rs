//! Withholds what a key no longer shows from callers who may only read it: deleted, expired and replaced values.
//!
//! Their dots and times stay, because those explain a read. The role `plugin` sees everything, since its plugins could.
//!
//! Invariant: a reader is sent no value that a get of the key cannot return or merge.

use super::Node;
use crate::admission::permission::Permission;
use rejoin_security::roles::Role;
use rejoin_wire::proto::v1 as proto;

/// Removes past values from the replies to one caller.
pub struct HistoryFilter {
    wall_ms: u64,
}

impl HistoryFilter {
    /// None for a caller who may see the past values of the bucket.
    pub fn new(node: &Node, permission: &Permission, bucket: &str) -> Option<Self> {
        (!permission.may(Role::Plugin, bucket)).then(|| Self {
            wall_ms: node.clock.now().wall_ms,
        })
    }

    pub fn get(&self, got: &mut proto::GetResponse) {
        self.stored(&mut got.siblings, !got.values.is_empty());
        if got.siblings.iter().any(|sibling| sibling.is_withheld) {
            got.ancestor = None;
        }
    }

    pub fn local_record(&self, record: &mut proto::LocalRecordResponse) {
        self.stored(&mut record.siblings, false);
        merge_log(&mut record.retained);
    }

    pub fn explain(&self, explained: &mut proto::ExplainResponse) {
        if let Some(answer) = &mut explained.answer {
            self.get(answer);
        }
        let is_current = |dot: &str| {
            let mut current = explained.answer.iter().flat_map(|answer| &answer.siblings);
            current.any(|sibling| sibling.dot == dot && !sibling.is_withheld)
        };
        for replica in &mut explained.replicas {
            let hinted = replica.hints.iter_mut().flat_map(|hint| &mut hint.siblings);
            for sibling in replica.siblings.iter_mut().chain(hinted) {
                if !is_current(&sibling.dot) {
                    withhold(sibling);
                }
            }
            merge_log(&mut replica.retained);
        }
        explained.removed.clear();
    }

    /// A value beside a tombstone is deleted too, unless the key still shows a value.
    fn stored(&self, siblings: &mut [proto::Sibling], shows_value: bool) {
        let is_deleted = !shows_value && siblings.iter().any(|sibling| sibling.tombstone);
        for sibling in siblings {
            let expiry = sibling.value.as_ref().and_then(|value| value.expires_at_ms);
            if is_deleted || expiry.is_some_and(|at_ms| at_ms <= self.wall_ms) {
                withhold(sibling);
            }
        }
    }
}

fn merge_log(merges: &mut [proto::RetainedMerge]) {
    let inputs = merges.iter_mut().flat_map(|merge| &mut merge.inputs);
    inputs.for_each(withhold);
}

fn withhold(sibling: &mut proto::Sibling) {
    if let Some(value) = sibling.value.as_mut().filter(|_| !sibling.tombstone) {
        value.value.clear();
        value.metadata.clear();
        sibling.is_withheld = true;
    }
}
