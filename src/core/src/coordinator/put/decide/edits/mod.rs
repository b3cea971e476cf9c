//! What a save, a put or a delete stores in a bucket that merges edits (`docs/design-edits.md`).
//!
//! `draft` computes the version. This file asks the resolver what it shows, and answers the client.
//!
//! Invariant: a reply's context covers the document in that reply, or else only the writer's own.

mod draft;
mod hooks;

use super::review::Review;
use super::turn::{Halt, Proposal, WriteTurn};
use super::verdicts::{check_available, conflict, unvalidated, upgrade_refusal};
use crate::bucket::allowance::input_bytes;
use crate::causality::context::Context;
use crate::causality::document;
use crate::causality::lost_changes;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::merge::Merge;
use crate::coordinator::put::needs::WriteMethod;
use crate::coordinator::request::{
    PutError, PutReply, PutRequest, Rejection, Resolved, Ttl, WriteKind,
};
use crate::coordinator::shown::{PolicyStep, ShownValues};
use crate::coordinator::warning::Warning;
use crate::limits::VALUE_BYTES_MAX;
use crate::limits::edits::CHOSEN_VARIANTS_BYTES_MAX;
use crate::reconcile::answer::Answer;
use crate::reconcile::question::Ask;
use crate::replica::store::PendingWrite;
use bytes::Bytes;
use draft::{Draft, Drafting, refused};
use rejoin_edits::SeenSaves;

/// What a get shows of a document.
pub struct ShownDocument {
    pub values: ShownValues,
    /// This node could not ask the resolver, so the siblings may be no open conflict.
    missed: Option<PutError>,
    /// The resolver's answer, if it was needed, was about all concurrent values.
    is_complete: bool,
}

pub fn check_expiry(request: &PutRequest) -> Result<(), PutError> {
    if request.ttl != Ttl::Bucket || request.version.expires_at_ms.is_some() {
        return Err(refused(
            "a request cannot choose or keep an expiry there; leave it out, and give the bucket a time to live",
        ));
    }
    Ok(())
}

/// What a get shows of the key now. None unless the write is a save.
pub async fn current_document(turn: &WriteTurn) -> Result<Option<ShownDocument>, PutError> {
    if turn.method != WriteMethod::Save {
        return Ok(None);
    }
    // A put says what it changes only by the document that its context came with.
    let request = turn.write().request();
    let is_put = request.terms.kind == WriteKind::Version && !request.version.is_tombstone();
    let is_needed = is_put && !request.context.is_absent();
    show(turn, &turn.object, is_needed).await.map(Some)
}

pub async fn save(turn: &mut WriteTurn, before: ShownDocument) -> Result<Proposal, Halt> {
    let ShownDocument {
        values: before,
        missed,
        ..
    } = before;
    let write = turn.write();
    let drafting = Drafting {
        request: write.request(),
        properties: &turn.guests.bucket,
        layout: turn.guests.bucket.layout().expect("it merges edits"),
        object: &turn.object,
        previous: &before.versions,
        dot: turn.dot,
        wall_ms: turn.wall_ms,
        heard: turn.heard,
        upgraded: &[],
    };
    if let Some(dot) = write.earlier {
        let all = document::context_of(&turn.object, &before.versions);
        let is_behind =
            !SeenSaves::from(&all).includes(&SeenSaves::from(&drafting.request.context));
        let own = drafting.replayed_context(dot, only(&before));
        let reply = reply(turn, &before, (!is_behind).then_some(all), own);
        turn.writes[0].reply = Some(reply);
        return Ok(Proposal::default());
    }

    let upgraded = hooks::upgrade(&turn.guests, &drafting).await?;
    let drafting = Drafting {
        upgraded: &upgraded,
        ..drafting
    };
    let draft = drafting.draft().map_err(|error| match (missed, error) {
        (
            Some(missed),
            PutError::Rejected {
                kind: Rejection::Conflict,
                ..
            },
        ) => missed,
        (_, error) => error,
    });
    let mut draft = draft?.ok_or(Halt::AskAllPrimaries)?;
    hooks::complete(&turn.guests, &drafting, &mut draft).await?;
    let ShownDocument {
        values: mut after,
        is_complete,
        ..
    } = show(turn, &alone(turn, &draft), false).await?;
    if drafting.properties.needs_previous()
        && !drafting.is_three_way()
        && !after.versions.is_empty()
    {
        keep_only_winners(turn, &drafting, &mut draft, &mut after).await?;
    } else if is_complete && !draft.is_ready_to_read() {
        drafting.keep_choices(&mut draft, &after.versions)?;
    }
    draft.check_variants()?;

    let mut all = turn.object.context();
    all.cover(turn.dot);
    all.documents = document::fingerprints(only(&after), &alone(turn, &draft));
    let all = (!draft.is_behind).then_some(all);
    let mut reply = reply(turn, &after, all, draft.own_context.clone());
    let is_same =
        |view: &Version| matches!(drafting.previous, [only] if only.content == view.content);
    reply.changed = reply.view.as_ref().map(|view| !is_same(view));
    reply.warnings.extend(draft.warnings());
    let request = drafting.request;
    if !request.version.is_tombstone() && reply.view.is_none() && !reply.context.fits(&request.key)
    {
        let why =
            "the context has no room for another save; ask for the merged document with this one";
        return Err(refused(why).into());
    }
    let proposal = Proposal {
        reviews: reviews(&drafting, &draft, &after.versions),
        store: Some(pending_write(turn, draft)),
    };
    turn.writes[0].reply = Some(reply);
    Ok(proposal)
}

/// Unless `is_needed`, or the validator must see the document, a resolver that is late or busy only leaves siblings.
async fn show(
    turn: &WriteTurn,
    object: &Object,
    is_needed: bool,
) -> Result<ShownDocument, PutError> {
    let bucket = &*turn.guests.bucket;
    let (resolver, siblings) = match PolicyStep::new(object, bucket, turn.wall_ms) {
        PolicyStep::Show(values) => {
            return Ok(ShownDocument {
                is_complete: values.versions.len() == 1,
                values,
                missed: None,
            });
        }
        PolicyStep::Resolve(resolver, siblings) => (resolver, siblings),
    };
    let answer = turn
        .guests
        .ask(resolver, Ask::Resolve(siblings.clone()))
        .await;
    let missed = match check_available(&answer) {
        Err(error) if is_needed || bucket.guards_writes() => return Err(error),
        result => result.err(),
    };
    let is_answered = matches!(answer, Answer::Resolved { .. });
    Ok(ShownDocument {
        is_complete: is_answered && input_bytes(&siblings) <= CHOSEN_VARIANTS_BYTES_MAX,
        values: ShownValues::answered(answer, resolver, &siblings, bucket),
        missed,
    })
}

/// A value that has lost could surface later, unjudged. So a validator of whole writes lets only the winners be stored.
async fn keep_only_winners(
    turn: &WriteTurn,
    drafting: &Drafting<'_>,
    draft: &mut Draft,
    after: &mut ShownValues,
) -> Result<(), PutError> {
    if let Resolved::Siblings { reason } = &after.resolved {
        return Err(conflict(&format!(
            "the validator needs one document, and a field has concurrent values ({reason})"
        )));
    }
    drafting.keep_only(draft, &after.versions[0])?;
    let kept = document::variants(&alone(turn, draft), drafting.layout, turn.wall_ms);
    after.versions = kept.map_err(refused)?;
    let bucket = drafting.properties;
    let upgrader = bucket.upgrader().filter(|_| bucket.guards_stored());
    let Some((upgrader, value)) = upgrader.zip(only(after)) else {
        return Ok(());
    };
    // The resolver must be able to merge later saves with it.
    let ask = Ask::Upgrade {
        value: Box::new(value.clone()),
        must_merge: true,
    };
    match turn.guests.ask(upgrader, ask).await {
        Answer::Viewed { view, .. } => view.map(drop).map_err(upgrade_refusal),
        Answer::Failed(failure) => Err(unvalidated(&failure)),
        _ => Ok(()),
    }
}

/// One for each document that a get would show.
fn reviews(drafting: &Drafting, draft: &Draft, shown: &[Version]) -> Vec<Review> {
    let Drafting {
        request,
        properties,
        previous,
        ..
    } = *drafting;
    let deleted;
    let outcomes: &[Version] = match shown {
        _ if request.version.is_tombstone() && !properties.sees_writes() => &[],
        // What was created concurrently stays, and the validator has never seen it alone.
        left if request.version.is_tombstone() => {
            deleted = [left, &[Version::tombstone(drafting.wall_ms)]].concat();
            &deleted
        }
        // A save that waits for missing writes can leave no document to show, so its own value is judged.
        [] => std::slice::from_ref(&request.version),
        shown => shown,
    };
    let review = |next| Review::of_document(request, next, previous, draft.is_crowding, properties);
    outcomes.iter().filter_map(review).collect()
}

fn pending_write(turn: &WriteTurn, draft: Draft) -> PendingWrite {
    let merge = draft.is_lossy.then(|| {
        let stored = document::inputs(&turn.object, turn.wall_ms).into_iter();
        let stored = stored.map(|(dot, version)| (version.clone(), Some(dot)));
        let own = Version {
            written_at_ms: turn.wall_ms,
            ..turn.write().request().version.clone()
        };
        // A longer one only removes, or is stored as it is.
        let own = own.check(VALUE_BYTES_MAX).is_ok().then_some(own);
        let added = own
            .into_iter()
            .chain(lost_changes::note(&draft.saved.lost, turn.wall_ms))
            .chain(lost_changes::steps_note(&draft.saved.steps, turn.wall_ms));
        Merge::again(
            stored.chain(added.map(|version| (version, None))).collect(),
            Context::default(),
            turn.wall_ms,
        )
        .at(&turn.me, turn.guests.bucket.activation.epoch)
        .into_checkpoint(&draft.version, 0)
    });
    PendingWrite {
        merge,
        reserved: Some(turn.dot),
        keeps_expired: true,
        ..PendingWrite::new(turn.object.context(), draft.version)
    }
}

/// `all` is the context of `shown`, unless that may lack writes which the writer has seen. `own` is that of the writer's document.
fn reply(
    turn: &WriteTurn,
    shown: &ShownValues,
    all: Option<Context>,
    own: Context,
) -> Box<PutReply> {
    let (request, bucket) = (turn.write().request(), &turn.guests.bucket);
    let is_put = request.terms.kind == WriteKind::Version;
    let wants_view = !is_put && !request.terms.omits_view;
    let (view, context) = only(shown).filter(|_| wants_view).zip(all).unzip();
    let mut context = context.unwrap_or(own);
    if request.version.is_tombstone() {
        context.note_no_value();
    }
    let is_other = |shown: &&Version| {
        let both = request.version.bytes().zip(shown.bytes());
        both.is_some_and(|(own, shown)| !rejoin_json::read_alike(own, shown))
    };
    let merged = only(shown).filter(|_| is_put).filter(is_other).cloned();
    let bytes = only(shown).and_then(Version::bytes).map_or(0, Bytes::len);
    let siblings = shown.versions.len();
    // A new save counts even if it is deferred, and so not shown yet.
    let adds_value = turn.write().is_fresh() && !request.version.is_tombstone();
    Box::new(PutReply {
        siblings: siblings.max(usize::from(adds_value)),
        resolved: match &shown.resolved {
            Resolved::Single if merged.is_some() => Resolved::Merged {
                by: bucket.policy.resolver().map(|binding| binding.digest),
                fuel: 0,
            },
            other => other.clone(),
        },
        merged,
        view: view.cloned(),
        warnings: Warning::of(bucket, bytes, siblings),
        ..turn.reply(context)
    })
}

/// The key as it would be with nothing but the draft.
fn alone(turn: &WriteTurn, draft: &Draft) -> Object {
    let mut object = Object::default();
    object.event(turn.dot.actor, draft.version.clone());
    object
}

/// None for siblings, and for a document that does not fit into a reply between nodes.
fn only(shown: &ShownValues) -> Option<&Version> {
    match &shown.versions[..] {
        [only] if only.check(VALUE_BYTES_MAX).is_ok() => Some(only),
        _ => None,
    }
}
