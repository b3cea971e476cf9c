//! What the client of a stored put or delete is told.
//!
//! Invariant: its context covers no live value that the client has not seen or written.

use super::{Phase, Preparation};
use crate::bucket::Policy;
use crate::causality::context::Context;
use crate::causality::version::Version;
use crate::coordinator::put::replication::Acknowledgements;
use crate::coordinator::request::{PutReply, Resolved};
use crate::coordinator::warning::Warning;
use crate::replica::store::Coordinated;
use bytes::Bytes;

impl Preparation {
    /// How the stored value came about.
    pub fn resolved(&self) -> &Resolved {
        &self.resolved
    }

    /// The warnings for storing this version with so many live siblings.
    pub fn warnings(&self, stored: &Version, siblings: usize) -> Vec<Warning> {
        let value_bytes = stored.bytes().map_or(0, Bytes::len);
        let mut warnings = Warning::of(&self.properties, value_bytes, siblings);
        warnings.extend(self.warning.clone());
        warnings
    }

    pub fn reply(&self, stored: &Coordinated, acks: Acknowledgements) -> PutReply {
        let Coordinated { dot, object, .. } = stored;
        let siblings = self
            .properties
            .with_expiry(object)
            .live(self.version().written_at_ms)
            .count();
        let resolved = self.replayed_merge(stored);
        let resolved = resolved.unwrap_or_else(|| self.resolved.clone());
        let merged = match &resolved {
            Resolved::Merged { .. } => object.version(*dot).cloned(),
            Resolved::Single | Resolved::Siblings { .. } => None,
        };
        let mut context = self.seen(stored, siblings);
        context.fastest = Some(self.me.clone());
        context.saw_no_value = false;
        // Only a get clears it: covering this write does not cover the one that was omitted before.
        context.omits_own_write = self.context.omits_own_write
            || (self.properties.ancestors > 0 && context.count_of(dot.actor) < dot.counter);
        PutReply {
            dot: *dot,
            context,
            siblings,
            warnings: self.warnings(merged.as_ref().unwrap_or(self.version()), siblings),
            merged,
            view: None,
            changed: None,
            is_replayed: self.phase == Phase::Replayed,
            resolved,
            replicas_answered: acks.replicas,
            primaries_answered: acks.primaries,
            durable_answered: acks.durable,
            zones: acks.zones.to_vec(),
            coordinator: self.me.clone(),
            is_token_stale: false,
        }
    }

    /// The merge that an earlier attempt has made, while its result is still stored.
    fn replayed_merge(&self, stored: &Coordinated) -> Option<Resolved> {
        let own = stored.object.version(stored.dot)?;
        let by = own.merged_by;
        (self.phase == Phase::Replayed && self.is_merged(stored, own))
            .then_some(Resolved::Merged { by, fuel: 0 })
    }

    /// Another node may lack the log of the merge, and a built-in rule leaves no mark. Then only the value tells.
    fn is_merged(&self, stored: &Coordinated, own: &Version) -> bool {
        !stored.replaced.is_empty()
            || own.merged_by.is_some()
            || (self.phase == Phase::Replayed && own.content != self.version().content)
    }

    /// What the client has now seen: what it had seen before, and its own write where a clock can say so.
    ///
    /// Excludes the remaining siblings and the inputs of a merge: a client that builds its next value on its last one, without
    /// looking at the reply, would drop them with the next put.
    fn seen(&self, stored: &Coordinated, live: usize) -> Context {
        let Coordinated { dot, object, .. } = stored;
        let mut context = self.context.clone();
        // A replayed write may have been merged or replaced since.
        let Some(own) = object.version(*dot) else {
            return context;
        };
        let is_merged = self.is_merged(stored, own);
        let is_only_upgraded = matches!(&stored.replaced[..], [entry] if entry.inputs.len() == 1);
        if is_merged && !is_only_upgraded && !self.has_won_by_time(own) {
            return context;
        }
        // A clock can cover this write only together with its actor's earlier ones. A delete or an expired value has nothing to lose.
        if live <= usize::from(own.is_live(self.version().written_at_ms)) {
            return object.context();
        }
        if is_merged {
            return context;
        }
        let has_replaced_all =
            self.write.request.terms.condition.is_some() && self.properties.data_type.is_none();
        if has_replaced_all || context.count_of(dot.actor).checked_add(1) == Some(dot.counter) {
            context.cover(*dot);
        }
        context
    }

    /// Whether last-write-wins has stored the client's own value, and so nothing of the others.
    fn has_won_by_time(&self, stored: &Version) -> bool {
        self.properties.policy == Policy::LastWriteWins && stored.content == self.version().content
    }
}
