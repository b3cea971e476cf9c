//! Asks the resolver about a three-way save: to upgrade its documents, to decide its conflicts, and to finish it.
//!
//! Invariant: a save that needs the resolver is never stored without its answer.

use super::draft::{Draft, Drafting, parse, refused};
use crate::bucket::Binding;
use crate::causality::document;
use crate::causality::version::{Content, Version};
use crate::coordinator::put::decide::guests::PluginCalls;
use crate::coordinator::put::decide::verdicts::{check_available, conflict, type_failure};
use crate::coordinator::request::{PutError, Rejection, Resolved};
use crate::coordinator::shown::ShownValues;
use crate::reconcile::answer::{Answer, shown};
use crate::reconcile::question::{Ask, UnfinishedSave, canonical};
use crate::reconcile::siblings::Siblings;
use bytes::Bytes;
use rejoin_edits::{LossCause, LostChange, conflicts};
use rejoin_json::Json;

/// Begins the reason of a `finish` that has not refused on purpose, so that saving again would not help.
const FAULT: &str = "fault: ";

/// The documents that `upgrade` changes, each with its result.
pub async fn upgrade(
    guests: &PluginCalls,
    drafting: &Drafting<'_>,
) -> Result<Vec<[Bytes; 2]>, PutError> {
    let mut upgraded = Vec::new();
    let texts = drafting.texts();
    if !guests.bucket.hooks.upgrades || texts[2].is_none() {
        return Ok(upgraded);
    }
    for (index, name) in ["the stored document", "`from`", "the document"]
        .iter()
        .enumerate()
    {
        let Some(text) = texts[index].filter(|_| !texts[..index].contains(&texts[index])) else {
            continue;
        };
        // It has no format, and stands for a writer without defaults.
        if index == 1 && rejoin_json::read_alike(text, b"{}") {
            continue;
        }
        let ask = Ask::Upgrade {
            value: Box::new(Version::value(text.clone(), 0)),
            must_merge: false,
        };
        let advice = match index {
            0 => "; deploy an `upgrade` that accepts it, or delete the key and create it again",
            _ => "",
        };
        let current = result(guests.ask(resolver(guests)?, ask).await)?
            .map_err(|why| refused(format!("`upgrade` fails on {name}: {why}{advice}")))?;
        if current != text {
            let mut json = parse("the result of `upgrade`", &current)?;
            json.restore_form(&parse(name, text)?);
            upgraded.push([text.clone(), json.compact().into()]);
        }
    }
    Ok(upgraded)
}

/// Completes the draft of a three-way save.
pub async fn complete(
    guests: &PluginCalls,
    drafting: &Drafting<'_>,
    draft: &mut Draft,
) -> Result<(), PutError> {
    let finishes = guests.bucket.hooks.finishes;
    if drafting.request.version.is_tombstone() || (draft.rival.is_none() && !finishes) {
        return Ok(());
    }
    if let Some(rival) = draft.rival.take() {
        decide(guests, drafting, draft, rival).await?;
    }
    if finishes {
        finish(guests, drafting, draft).await?;
    }
    Ok(())
}

async fn decide(
    guests: &PluginCalls,
    drafting: &Drafting<'_>,
    draft: &mut Draft,
    rival: Bytes,
) -> Result<(), PutError> {
    let stored_at_ms = drafting.previous.first().map_or(0, |it| it.written_at_ms);
    let own = merged_text(drafting, draft)?;
    let variant = |text: &Bytes, at_ms| Version {
        content: Content::Value(text.clone()),
        written_at_ms: at_ms,
        stamps: None,
        trail: None,
        ..draft.version.clone()
    };
    let later_ms = drafting.wall_ms.max(stored_at_ms.saturating_add(1));
    let variants = vec![variant(&own, later_ms), variant(&rival, stored_at_ms)];
    let mut siblings = Siblings::new(canonical(variants)).expect("there are two");
    siblings.are_variants = true;
    let binding = resolver(guests)?;
    let answer = guests.ask(binding, Ask::Resolve(siblings.clone())).await;
    check_available(&answer)?;
    let shown = ShownValues::answered(answer, binding, &siblings, &guests.bucket);
    let texts = shown.versions.iter().filter_map(Version::bytes);
    let left: Vec<_> =
        (texts.map(|it| parse("the resolver's result", it))).collect::<Result<_, _>>()?;
    if let Resolved::Siblings { reason } = &shown.resolved {
        let open = conflicts(&left, None, drafting.layout).into_iter().next();
        let path = open.map(|it| it.path).unwrap_or_default();
        return Err(conflict(&format!(
            "nothing was stored: another save has changed {path:.200} too, and its rule does not decide ({reason})"
        )));
    }
    let sides = [parse("the document", &own)?, parse("the document", &rival)?];
    for field in conflicts(&sides, left.first(), drafting.layout) {
        let values = ["to", "stored"].into_iter().zip(field.values.clone());
        let values = values.chain(field.chosen.clone().map(|chosen| ("result", chosen)));
        (draft.saved.steps).note_texts(field.path.clone(), "the resolver", values);
        let losers = field
            .values
            .into_iter()
            .zip([drafting.wall_ms, stored_at_ms]);
        let losers = losers.filter(|(value, _)| Some(value) != field.chosen.as_ref());
        draft.saved.lost.extend(losers.map(|(value, at_ms)| {
            LostChange::new(field.path.clone(), at_ms, value, LossCause::Overruled)
        }));
    }
    draft.is_lossy = true;
    (left.iter()).try_for_each(|result| drafting.amend(draft, result, "the resolver"))
}

async fn finish(
    guests: &PluginCalls,
    drafting: &Drafting<'_>,
    draft: &mut Draft,
) -> Result<(), PutError> {
    let text = merged_text(drafting, draft)?;
    let [stored, from, to] =
        (drafting.current_texts()).map(|text| text.cloned().unwrap_or(Bytes::from_static(b"{}")));
    let ask = Ask::Finish(Box::new(UnfinishedSave {
        merged: text.clone(),
        stored,
        from,
        to,
    }));
    let finished = result(guests.ask(resolver(guests)?, ask).await)?.map_err(|why| {
        if let Some(fault) = why.strip_prefix(FAULT) {
            return refused(format!("`finish` fails on the document: {fault}"));
        }
        Rejection::Conflict.error(format!(
            "nothing was stored: `finish` refuses the save: {why}"
        ))
    })?;
    let merged = parse("the merged document", &text)?;
    let mut finished: Json = parse("the result of `finish`", &finished)?;
    finished.restore_form(&merged);
    if finished.is_identical(&merged) {
        return Ok(());
    }
    draft.saved.on_finished(&merged, &finished, drafting.layout);
    draft.is_lossy |= !draft.saved.steps.0.is_empty();
    drafting.amend(draft, &finished, "`finish`")
}

/// A document that is too long for a value is kept in its stamps.
fn merged_text(drafting: &Drafting, draft: &Draft) -> Result<Bytes, PutError> {
    if let Some(text) = draft.version.bytes().filter(|text| **text != "{}") {
        return Ok(text.clone());
    }
    let mut document = document::load(&draft.version).map_err(refused)?;
    let view = document.view(drafting.layout);
    Ok(view
        .map_or("{}".to_owned(), |it| it.variant(0).0.compact())
        .into())
}

fn resolver(guests: &PluginCalls) -> Result<&Binding, PutError> {
    let why = match (guests.bucket.policy.resolver(), guests.bucket.paused()) {
        (Some(binding), None) => return Ok(binding),
        (_, paused) => paused.unwrap_or_else(|| "the bucket has none".to_owned()),
    };
    let message = format!("nothing was stored: this save needs the resolver: {why}");
    Err(Rejection::PluginUnavailable.error(message))
}

/// The plugin's document, or its reason for having none.
fn result(answer: Answer) -> Result<Result<Bytes, String>, PutError> {
    match answer {
        Answer::Viewed { view, .. } => Ok(view.map(|it| it.value).map_err(|it| shown(&it.message))),
        Answer::Failed(failure) => Err(type_failure(&failure)),
        _ => Err(refused("its resolver has answered another question")),
    }
}
