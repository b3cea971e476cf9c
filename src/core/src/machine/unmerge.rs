//! A shard that undoes bad merges of its keys, one key at a time: carries out what `coordinator::unmerge` plans.
//!
//! Dynamo 4.4, 6.5: it is background work, and waits where clients do.
//!
//! Invariant: a key that this node does not keep, or of which nothing bad stands here, is left alone.

use super::effect::Effect;
use super::router::Machine;
use super::seating::needed;
use crate::causality::context::Context;
use crate::causality::version::Version;
use crate::coordinator::put::PutOrigin;
use crate::coordinator::request::{PutError, PutRequest, Ttl};
use crate::coordinator::unmerge::{Effort, UnmergeError, UnmergePlan, UnmergeRequest, Unmerged};
use crate::limits::CONVERSATIONS_MAX;
use crate::names::ClientId;
use crate::repair::admission::WorkKind;
use crate::replica::key_range::{KeyRange, Listed};
use crate::replica::layout::ReplicaRole;
use crate::replica::storage::{Storage, StorageError};
use bytes::Bytes;

impl<S: Storage> Machine<S> {
    /// The keys of a key range as this node's own copy has them, deleted ones included.
    pub fn list_own(&self, mut key_range: KeyRange) -> Result<Listed, StorageError> {
        if let Some(living) = self.view.living(&key_range.bucket) {
            key_range.bucket = living;
        }
        self.replicas.list(&key_range, self.requests.now.wall_ms)
    }

    pub(super) fn on_unmerge(
        &mut self,
        client: ClientId,
        mut request: UnmergeRequest,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        request.key = self.living(request.key);
        let outcome = match self.plan_unmerge(&request) {
            Ok(UnmergePlan::Unchanged) => Ok(Unmerged::Unchanged),
            Ok(UnmergePlan::Absent) => Ok(Unmerged::Absent),
            Ok(UnmergePlan::NotRetained) => Ok(Unmerged::NotRetained),
            Ok(UnmergePlan::Rewrite { merge, is_whole }) => match request.effort {
                Effort::Look => Ok(Unmerged::WouldRewrite { is_whole }),
                Effort::Whole if !is_whole => Ok(Unmerged::NotRetained),
                Effort::Whole | Effort::Best => {
                    let put = PutRequest {
                        key: request.key,
                        context: Context::default(),
                        version: Version::value(Bytes::new(), 0), // In the place of what it merges to.
                        w: None,
                        pw: None,
                        dw: None,
                        ack: None,
                        ttl: Ttl::Never,
                    };
                    let origin = PutOrigin::Unmerge { client, is_whole };
                    let admitted = self.admit(&put).and_then(|admitted| {
                        let needed = needed(&put, &admitted.properties);
                        match self.too_few_reachable(&admitted.preference_list, needed) {
                            Some(error) => Err(error),
                            None => Ok(admitted),
                        }
                    });
                    match admitted {
                        Err(error) => Err(error),
                        Ok(admitted) => {
                            let deadline = self.requests.deadline(timeout_ms);
                            let place = ReplicaRole::Home;
                            let ticket = self.open_put(origin, put, admitted, place, deadline);
                            return self.with_put(ticket, effects, |put| put.begin_unmerge(*merge));
                        }
                    }
                }
            },
            Err(outcome) => outcome,
        };
        effects.push(Effect::ReplyUnmerge { client, outcome });
    }

    /// What is to be done; or the outcome, where that is certain before anything is looked at.
    fn plan_unmerge(
        &mut self,
        request: &UnmergeRequest,
    ) -> Result<UnmergePlan, Result<Unmerged, UnmergeError>> {
        let key = &request.key;
        let now = self.requests.now;
        let Some(n) = self.view.copies_of(key) else {
            return Err(Err(PutError::NoSuchBucket(key.bucket().clone())));
        };
        if !self
            .view
            .preference_list(key, n)
            .primaries
            .contains(&self.me)
        {
            return Err(Ok(Unmerged::Elsewhere));
        }
        if self.requests.is_full() {
            let limit = CONVERSATIONS_MAX;
            return Err(Err(PutError::Overloaded { limit }));
        }
        if !self
            .background
            .admission
            .permit(now.monotonic, WorkKind::Merges)
        {
            let at = self.background.admission.next_permit_at(now.monotonic);
            let ms = at.since(now.monotonic).max(1);
            return Err(Ok(Unmerged::Later { ms }));
        }
        let partition = self.view.placement.partition_of(key);
        let stored = self.replicas.record(partition, key);
        let stored = stored.and_then(|record| {
            let retained = self.replicas.retained(partition, key)?;
            Ok((record.object, retained))
        });
        match stored {
            Ok((object, retained)) => Ok(UnmergePlan::of(
                &object,
                &retained,
                &request.blame,
                now.wall_ms,
            )),
            Err(error) => Err(Err(PutError::NotStored(error.to_string()))),
        }
    }
}
