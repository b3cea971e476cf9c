//! A background put: one owner merges the siblings of a cold key (Dynamo 4.4, 6.5).
//!
//! Which node may do so, and when, is decided elsewhere.
//!
//! Invariant: it stores a merge of what this node holds, or nothing; it never stores an unmerged value.

use super::{Phase, PutCoordinator, PutOrigin, PutStep};
use crate::bucket::Policy;
use crate::causality::context::Context;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::merge::Merge;
use crate::coordinator::request::{PutError, PutRequest, Ttl};
use crate::names::Key;

impl PutRequest {
    /// The placeholder request of a background merge. The version is never stored.
    pub fn background(key: Key, wall_ms: u64) -> Self {
        Self {
            key,
            context: Context::default(),
            version: Version::tombstone(wall_ms),
            w: None,
            pw: None,
            dw: None,
            ack: None,
            ttl: Ttl::Bucket,
        }
    }
}

impl PutCoordinator {
    /// Whether this is a background merge, for which no client waits.
    pub fn is_background(&self) -> bool {
        matches!(self.origin, PutOrigin::Background(_))
    }

    pub(super) fn converge(&mut self, local: &Object) -> PutStep {
        let wall_ms = self.request.version.written_at_ms;
        let policy = &self.properties.policy;
        let epoch = self.properties.activation.epoch;
        let merge = Merge::within(local, policy, wall_ms);
        let merge = merge.map(|merge| {
            merge
                .at(&self.me, epoch)
                .with_ancestors(local, self.properties.ancestors)
        });
        match (policy, merge) {
            (Policy::LastWriteWins, Some(merge)) => match merge.by_write_time(wall_ms) {
                Some(store) => self.store_merged(store, 0),
                None => self.keep_siblings("nothing won".to_owned()),
            },
            (Policy::Resolver(binding), Some(merge)) => {
                let question = merge.question(self.request.key.clone(), binding.clone());
                self.phase = Phase::Merging(merge);
                PutStep::Ask(Box::new(question))
            }
            _ => self.fail(PutError::NotStored("there is nothing to merge".to_owned())),
        }
    }
}
