//! What an unmerge stores: it applies the bucket's policy to the inputs that `unmerge::plan` finds.
//!
//! It is a conditional write. All primaries are read first, it takes the key's turn, and it plans again if the key changes before
//! the result is stored.
//!
//! Invariant: it replaces only versions to which the policy would have given another value, and either all of them or none.

use super::review::{Review, judge};
use super::turn::{Proposal, WriteTurn};
use crate::bucket::Policy;
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::trail::Trail;
use crate::causality::version::Version;
use crate::coordinator::merge::Merge;
use crate::coordinator::put::step::PutOrigin;
use crate::coordinator::request::{PutError, Rejection};
use crate::coordinator::unmerge::doubt::Doubt;
use crate::coordinator::unmerge::plan::{Suspect, UnmergePlan};
use crate::coordinator::unmerge::{Effort, Unmerged};
use crate::reconcile::answer::{Answer, Resolution};
use crate::replica::store::{MergeInputs, PendingWrite, StandIn};

/// The versions that were wrong, and those that take their place.
struct Correction<'t> {
    turn: &'t WriteTurn,
    wrong: Vec<Dot>,
    right: Vec<StandIn>,
}

pub async fn undo(turn: &mut WriteTurn) -> Result<Proposal, PutError> {
    let mut correction = Correction {
        turn,
        wrong: Vec::new(),
        right: Vec::new(),
    };
    let outcome = Box::pin(correction.find()).await?;
    let store = matches!(outcome, Unmerged::Rewritten { .. }).then(|| correction.into_write());
    turn.unmerged = Some(outcome);
    let reviews = Vec::new();
    Ok(Proposal { store, reviews })
}

impl Correction<'_> {
    async fn find(&mut self) -> Result<Unmerged, PutError> {
        let (turn, bucket) = (self.turn, &*self.turn.guests.bucket);
        let PutOrigin::Unmerge { blame, effort, .. } = &turn.write().client.origin else {
            unreachable!("only an unmerge has that method");
        };
        let plan = UnmergePlan::new(&turn.object, &turn.retained, blame, turn.wall_ms, bucket);
        let is_whole = plan.is_whole;
        if let Some(doubt) = plan.doubt {
            return Ok(Unmerged::Inexact(doubt));
        }
        if *effort == Effort::Whole && !is_whole {
            return Ok(Unmerged::NotRetained);
        }
        for suspect in plan.suspects.into_iter().rev() {
            match bucket.paused() {
                // A dry run can still count the keys.
                Some(_) if *effort == Effort::Look => {
                    return Ok(Unmerged::WouldRewrite { is_whole });
                }
                Some(reason) => return Err(refusal(&reason)),
                None => {}
            }
            let doubt = match self.merge_again(&suspect).await? {
                Some(store) => self.replace(suspect, store).await?,
                None => self.restore_siblings(suspect),
            };
            if let Some(doubt) = doubt {
                return Ok(Unmerged::Inexact(doubt));
            }
        }
        Ok(match self.wrong.len() {
            0 if !is_whole => Unmerged::NotRetained,
            0 if plan.has_unlogged => Unmerged::Unlogged,
            0 => Unmerged::Unchanged,
            _ if bucket.guards_outcomes() => Unmerged::Inexact(Doubt::Unjudged),
            _ if *effort == Effort::Look => Unmerged::WouldRewrite { is_whole },
            _ => Unmerged::Rewritten { is_whole },
        })
    }

    /// What the bucket's policy now makes of the suspect's inputs. None if it leaves them siblings.
    async fn merge_again(&self, suspect: &Suspect) -> Result<Option<PendingWrite>, PutError> {
        let WriteTurn {
            guests,
            wall_ms,
            me,
            ..
        } = self.turn;
        let bucket = &*guests.bucket;
        let merge = Merge::replay(suspect.inputs.clone(), *wall_ms).at(me, bucket.activation.epoch);
        let resolver = match &bucket.policy {
            _ if let Some(store) = merge.alone() => return Ok(Some(store)),
            Policy::Siblings => return Ok(None),
            Policy::LastWriteWins => return Ok(merge.by_write_time(*wall_ms)),
            Policy::Resolver(resolver) => resolver,
        };
        let question = merge.question(guests.key.clone(), resolver.clone());
        match guests
            .put(question.expect("a suspect has inputs"), false)
            .await
        {
            Answer::Resolved {
                resolution: Resolution::KeepSiblings(_),
                ..
            } if !bucket.is_typed() => Ok(None),
            answer => match merge.by_resolver(answer, resolver, bucket.value_bytes_max) {
                Ok((store, _)) => Ok(Some(store)),
                Err(reason) => Err(refusal(&format!(
                    "the resolver did not merge the inputs: {reason}"
                ))),
            },
        }
    }

    /// Returns the doubt that forbids it, if there is one.
    async fn replace(
        &mut self,
        suspect: Suspect,
        store: PendingWrite,
    ) -> Result<Option<Doubt>, PutError> {
        let mut version = store.version;
        if self.reads_alike(&version, &suspect.version) {
            return Ok(None);
        }
        if suspect.doubt.is_some() {
            return Ok(suspect.doubt);
        }
        if !version.is_tombstone() {
            version.lineage = suspect.version.lineage.clone();
            version.trail = birth_of(&suspect.version).shared();
        }
        let guests = &self.turn.guests;
        judge(Review::of_merge(&version, &guests.bucket), guests).await?;
        self.wrong.push(suspect.dot);
        self.stand_in(suspect.dot, version, store.merge);
        Ok(None)
    }

    /// Likewise. The validator has judged each of the siblings when it was written.
    fn restore_siblings(&mut self, suspect: Suspect) -> Option<Doubt> {
        if let Some(doubt) = suspect.doubt.or(suspect.doubt_of_siblings) {
            return Some(doubt);
        }
        self.wrong.push(suspect.dot);
        let earlier = self.right.len();
        for (mut input, _) in suspect.inputs {
            input.trail = None;
            // Two suspects may have an input in common.
            if self.right[..earlier].iter().all(|it| it.version != input) {
                self.stand_in(suspect.dot, input, None);
            }
        }
        None
    }

    fn stand_in(&mut self, original: Dot, version: Version, merge: Option<MergeInputs>) {
        self.right.push(StandIn {
            version,
            merge,
            originals: self.turn.object.originals_of(original),
        });
    }

    fn reads_alike(&self, one: &Version, other: &Version) -> bool {
        if !one.is_live(self.turn.wall_ms) && !other.is_live(self.turn.wall_ms) {
            return true;
        }
        // A reader gets the labels of a typed key from its view.
        one.content == other.content
            && one.expires_at_ms == other.expires_at_ms
            && (self.turn.guests.bucket.is_typed()
                || (one.content_type == other.content_type && one.metadata == other.metadata))
    }

    fn into_write(mut self) -> PendingWrite {
        let mut context = Context::default();
        self.wrong.iter().for_each(|dot| context.cover(*dot));
        // A clock cannot cover a version without its actor's earlier ones, so those are stored again.
        for (dot, version) in self.turn.object.versions() {
            if context.covers(dot) && !self.wrong.contains(&dot) {
                let copy = Version {
                    trail: birth_of(version).shared(),
                    ..version.clone()
                };
                self.stand_in(dot, copy, None);
            }
        }
        let first = self.right.remove(0);
        PendingWrite {
            merge: first.merge,
            originals: first.originals,
            further: self.right,
            keeps_expired: true,
            ..PendingWrite::new(context, first.version)
        }
    }
}

/// A replacement has no marks of writers, because its inputs may lack operations that a bad merge has lost.
fn birth_of(version: &Version) -> Trail {
    Trail::since(version.trail.as_ref().map_or(0, |trail| trail.since_ms()))
}

fn refusal(reason: &str) -> PutError {
    Rejection::Conflict.error(format!("nothing was stored: {reason}"))
}
