//! What a put or a delete of a whole value stores: the value beside the siblings that it has not seen, or their merge (Dynamo 4.4).
//!
//! Invariant: a resolver that fails costs the merge, never a client's write (invariant 1).

mod own_version;
mod reply;
mod typed;

use super::guests::PluginCalls;
use super::review::{Review, judge};
use super::turn::{Proposal, WriteTurn};
use super::verdicts::{
    check_available, check_single, enforce, overfull, type_failure, unmergeable,
};
use crate::bucket::{Binding, Policy, Properties};
use crate::causality::ancestry::lineage_of;
use crate::causality::context::Context;
use crate::causality::object::Object;
use crate::causality::version::{Content, Version};
use crate::coordinator::merge::Merge;
use crate::coordinator::put::needs::is_reviewed;
use crate::coordinator::request::{PutError, PutReply, PutRequest, Resolved};
use crate::limits::ACTORS_RETIRE_FROM;
use crate::reconcile::answer::{Answer, Resolution};
use crate::reconcile::question::canonical_siblings;
use crate::replica::store::PendingWrite;
use bytes::Bytes;
use own_version::own_version;
pub use reply::complete_reply;

/// A merged version with the fuel that it took, or why the siblings stay.
type Merged = Result<(PendingWrite, u64), String>;

struct Put<'t> {
    turn: &'t WriteTurn,
    request: &'t PutRequest,
    bucket: &'t Properties,
    guests: &'t PluginCalls,
    object: &'t Object,
    /// The coordinator's clock when it took the write.
    wall_ms: u64,
    /// The client's version, as it is stored or merged.
    own: Version,
    /// What the write replaces: the client's context, unless a condition or the bucket's type says otherwise.
    context: Context,
    resolved: Resolved,
}

pub async fn put(turn: &mut WriteTurn) -> Result<Proposal, PutError> {
    let mut put = Put::new(turn);
    let proposal = if !turn.write().is_fresh() {
        Proposal::default()
    } else if turn.is_out_of_turn {
        put.propose_out_of_turn().await?
    } else {
        put.propose().await?
    };
    turn.writes[0].reply = Some(put.into_reply());
    Ok(proposal)
}

impl<'t> Put<'t> {
    fn new(turn: &'t WriteTurn) -> Self {
        let write = turn.write();
        let request = write.request();
        let bucket = &*turn.guests.bucket;
        let mut context = write.checked.as_ref().unwrap_or(&request.context).clone();
        if bucket.is_typed() && write.checked.is_none() && context.omits_own_write {
            // It must replace nothing. The routing hint keeps the context from counting as absent, which would make a delete blind.
            context = Context::default();
            context.fastest = Some(turn.me.clone());
        }
        Self {
            turn,
            request,
            bucket,
            guests: &turn.guests,
            object: &turn.object,
            wall_ms: request.version.written_at_ms,
            own: own_version(turn),
            context,
            resolved: Resolved::Single,
        }
    }

    fn into_reply(self) -> Box<PutReply> {
        Box::new(PutReply {
            resolved: self.resolved,
            ..self.turn.reply(self.context)
        })
    }

    async fn propose(&mut self) -> Result<Proposal, PutError> {
        self.drop_unknown_actors();
        if is_reviewed(self.request, self.bucket) && !self.bucket.sees_outcomes() {
            judge(self.review(self.request.version.clone()), self.guests).await?;
        }
        if self.own.is_tombstone() {
            // A guarded write must not fall to one that has not seen it, so that delete is refused as a conflict.
            if self.bucket.is_typed() && !self.bucket.guards_outcomes() {
                self.object.cover_lives_seen(&mut self.context);
            }
            return self.propose_unmerged().await;
        }
        if self.bucket.is_typed() {
            // A state replaces nothing that is live. It is merged into that.
            let is_live = self.object.live(self.wall_ms).next().is_some();
            self.context = if is_live {
                Context::default()
            } else {
                self.object.context()
            };
        }
        self.own.lineage = lineage_of(&self.context, self.object, self.bucket.ancestors);
        match self.merge().await? {
            Some(Ok((store, fuel))) => return Ok(self.propose_merged(store, fuel)),
            Some(Err(reason)) => self.resolved = Resolved::Siblings { reason },
            None => {}
        }
        self.propose_unmerged().await
    }

    async fn propose_out_of_turn(&mut self) -> Result<Proposal, PutError> {
        if self.bucket.is_typed() {
            self.context = Context::default();
        }
        let reason = "other merges took too long".to_owned();
        self.resolved = Resolved::Siblings { reason };
        self.propose_unmerged().await
    }

    fn drop_unknown_actors(&mut self) {
        // So many unknown actors are retired or invented, and would lengthen every reader's context.
        let unknown = self
            .context
            .clock()
            .filter(|(actor, _)| !self.object.names(*actor));
        let is_bloated = unknown.count() > ACTORS_RETIRE_FROM && self.turn.knows_key;
        if is_bloated || (self.bucket.sees_writes() && !self.context.is_absent()) {
            self.context.restrict_to(&self.object.context());
            // If no actor is left, naming a node keeps this from counting as a write without a context.
            self.context.fastest = Some(self.turn.me.clone());
        }
    }

    /// None if there is nothing to merge with, or the bucket does not merge on put.
    async fn merge(&self) -> Result<Option<Merged>, PutError> {
        let bucket = self.bucket;
        let is_by_time = bucket.policy == Policy::LastWriteWins;
        // With the last write as the winner, there is always one outcome for the validator to judge.
        if !(bucket.merge_on_put || (is_by_time && bucket.guards_outcomes())) {
            return Ok(None);
        }
        let mut uncovered = self.object.clone();
        uncovered.discard(&self.object.replaced_by(&self.context));
        if uncovered.live(self.wall_ms).next().is_none() {
            return Ok(None);
        }
        if let Some(reason) = bucket.paused() {
            return Ok(Some(Err(reason)));
        }
        let merge = self.merge_with(&self.with_own_expiry(uncovered));
        match bucket.policy.resolver() {
            Some(resolver) => Box::pin(self.resolve(merge, resolver)).await,
            None if is_by_time => {
                let winner = merge.by_write_time(self.wall_ms).map(|store| (store, 0));
                Ok(Some(winner.ok_or_else(|| "nothing won".to_owned())))
            }
            None => Ok(Some(Err("the bucket has no resolver".to_owned()))),
        }
    }

    fn merge_with(&self, uncovered: &Object) -> Merge {
        let context = (&self.context, self.notes_context());
        Merge::of(self.own.clone(), context, self.object, uncovered)
            .with_ancestors(self.object, self.bucket.ancestors)
            .at(&self.turn.me, self.bucket.activation.epoch)
    }

    async fn resolve(&self, merge: Merge, resolver: &Binding) -> Result<Option<Merged>, PutError> {
        let bucket = self.bucket;
        let Some(question) = merge.question(self.request.key.clone(), resolver.clone()) else {
            // The client's value expired on its way here. It replaces what its context covers, and the rest keeps its dot.
            return Ok(None);
        };
        let blames_writer = bucket.is_typed() || bucket.guards_outcomes();
        let mut answer = self.guests.put(question, blames_writer).await;
        self.keep_spelling(&mut answer);
        if let Some(why) = self.check_compatible(&answer, &merge, resolver).await? {
            return Ok(Some(Err(why)));
        }
        if bucket.guards_outcomes() {
            // The siblings would be refused as a conflict, although the same write may pass a moment later.
            check_available(&answer)?;
            // In a typed bucket this is no conflict, because no context would help.
            match &answer {
                Answer::Failed(failure) if bucket.is_typed() && failure.is_too_large() => {
                    return Err(overfull("its state would exceed the value limit"));
                }
                Answer::Failed(failure) if bucket.is_typed() => return Err(type_failure(failure)),
                _ => {}
            }
        }
        let merged = merge.by_resolver(answer, resolver, bucket.value_bytes_max);
        // A typed put was judged by the view of this merge, and a validator of the level `stored` sees the outcome anyway.
        if let Ok((store, _)) = &merged
            && !(bucket.sees_outcomes() || bucket.sees_views())
            && let Err(error) = judge(Review::of_merge(&store.version, bucket), self.guests).await
        {
            return Ok(Some(Err(format!(
                "the merged value was not taken: {error}"
            ))));
        }
        Ok(Some(merged))
    }

    /// A merge that adds nothing to a stored value leaves its bytes alone, instead of counting as a respelling.
    fn keep_spelling(&self, answer: &mut Answer) {
        let mut stored = self.object.values().filter_map(Version::bytes);
        if self.bucket.guards_stored()
            && !self.bucket.is_typed()
            && let Answer::Resolved {
                resolution: Resolution::Merged(merged),
                ..
            } = answer
            && let Some(stored) = stored.find(|stored| rejoin_json::read_alike(stored, merged))
        {
            *merged = stored.clone();
        }
    }

    /// Stores the client's version beside the siblings that it does not replace.
    async fn propose_unmerged(&mut self) -> Result<Proposal, PutError> {
        // A delete without a context deletes what this node holds; a concurrent write survives it.
        let is_blind = self.own.is_tombstone() && self.context.is_absent();
        let context = if is_blind {
            self.object.context()
        } else {
            self.context.clone()
        };
        let mut version = self.own.clone();
        // It may have replaced an input of a merge that stays beside it.
        let mut stored = self.object.versions();
        if self.notes_context()
            && stored.any(|(dot, it)| it.merged_by.is_some() && !context.covers(dot))
        {
            version.note_context(&context);
        }
        let store = PendingWrite::new(context, version);
        if self.bucket.sees_outcomes() {
            let upgraded = self.turn.checked_value.upgraded.clone();
            let stores_upgraded =
                self.bucket.guards_stored() && self.request.version.is_live(self.wall_ms);
            match (
                check_single(&store, &self.resolved, self.object, self.wall_ms),
                upgraded,
            ) {
                (Ok(()), Some(value)) if stores_upgraded => return self.propose_upgraded(value),
                (Ok(()), _) => return Ok(self.proposal(store, true)),
                (Err(_), _) if self.bucket.allows_siblings() => {
                    self.check_room(&store.version).await?;
                    return Ok(self.propose_sibling(store));
                }
                (Err(error), _) => enforce(error, self.guests)?,
            }
        }
        self.check_room(&store.version).await?;
        Ok(self.proposal(store, false))
    }

    /// The validator is shown what a get will make of the values that stay, or else the new one.
    fn propose_sibling(&self, store: PendingWrite) -> Proposal {
        let mut staying = self.object.clone();
        staying.discard(&self.object.replaced_by(&store.context));
        let staying = canonical_siblings(&staying, self.wall_ms);
        let review = self.review(self.judged_version(&store));
        Proposal {
            reviews: Vec::from_iter(review.map(|review| review.beside(staying))),
            ..self.proposal(store, false)
        }
    }

    /// The upgraded value is stored as a merge of one input, so the merge log keeps what the client sent (invariant 1).
    fn propose_upgraded(&mut self, value: Bytes) -> Result<Proposal, PutError> {
        let upgrader = self.bucket.upgrader().expect("it has upgraded the value");
        let answer = Answer::Resolved {
            resolution: Resolution::Merged(value),
            fuel: 0,
        };
        let merge = self.merge_with(&Object::default());
        let merged = merge.by_resolver(answer, upgrader, self.bucket.value_bytes_max);
        let (store, fuel) = merged.map_err(|reason| unmergeable(&reason))?;
        Ok(self.propose_merged(store, fuel))
    }

    fn propose_merged(&mut self, store: PendingWrite, fuel: u64) -> Proposal {
        let by = store.merge.as_ref().and_then(|merge| merge.merged_by);
        self.resolved = Resolved::Merged { by, fuel };
        self.proposal(store, self.bucket.sees_outcomes())
    }

    /// With `is_judged`, the validator is shown the one value that the key will have.
    fn proposal(&self, mut store: PendingWrite, is_judged: bool) -> Proposal {
        debug_assert!(
            !self.bucket.is_typed()
                || store.version.is_tombstone()
                || store.version.expires_at_ms == self.own.expires_at_ms,
            "a typed key has one expiry, whatever a put is merged with"
        );
        store.keeps_expired = self.bucket.is_typed();
        let mut reviews = Vec::new();
        if is_judged {
            if self.bucket.guards_outcomes() && !store.version.is_tombstone() {
                // A slower clock would still show what has just expired.
                store.context.join(&self.object.context());
            }
            reviews.extend(self.review(self.judged_version(&store)));
        }
        let store = Some(store);
        Proposal { store, reviews }
    }

    fn judged_version(&self, store: &PendingWrite) -> Version {
        let mut next = store.version.clone();
        next.written_at_ms = self.wall_ms;
        if let (Some(value), None) = (&self.turn.checked_value.upgraded, &store.merge) {
            next.content = Content::Value(value.clone());
        }
        next
    }

    fn review(&self, next: Version) -> Option<Review> {
        let live = canonical_siblings(self.object, self.wall_ms);
        Review::of_client(self.request, next, &live, self.bucket)
    }

    /// Whether an unmerge may want to know what this write has replaced. The states of a type say that themselves.
    fn notes_context(&self) -> bool {
        !self.bucket.is_typed()
    }
}
