//! Recognises a repeated request by its id.
//!
//! The latest receipts are stored with a key's versions. A hot key uses those up at once, so a shard also remembers its latest ones.
//! An id that an application chose has a record of its own as well, which the key's voters look up.
//!
//! Invariant: a request counts as stored only if a majority has it, or if replicating the local copy acknowledges it.

use super::answers::FirstAnswer;
use crate::bucket::{BucketKind, Properties};
use crate::causality::dot::{Actor, Dot, Incarnation};
use crate::causality::object::Object;
use crate::causality::trail::{Receipt, RequestTag};
use crate::causality::version::Version;
use crate::coordinator::request::{PutError, PutRequest, Rejection};
use crate::limits::edits::DOCUMENT_RECEIPTS_MAX;
use crate::limits::writes::{
    ID_CLOCK_AHEAD_MS_MAX, RECEIPT_AGE_MS_MAX, RECEIPTS_MAX, RECENT_RECEIPTS_MAX,
};
use std::collections::{BTreeMap, VecDeque};

/// The latest requests with an id that a shard has stored.
#[derive(Debug, Default)]
pub struct RecentReceipts {
    /// The dot is part of the index because an id may have been used for the same key in several buckets.
    contents: BTreeMap<(u64, Dot), ContentAndAnswer>,
    oldest_first: VecDeque<(u64, Dot)>,
}

type ContentAndAnswer = (u32, Option<Box<FirstAnswer>>);

const FIRST_DOT: Dot = Dot {
    actor: Actor {
        incarnation: Incarnation(0),
        epoch: 0,
    },
    counter: 0,
};

impl RecentReceipts {
    pub fn remember(&mut self, requests: &[RequestTag], dot: Dot) {
        for tag in requests {
            self.contents.insert((tag.id, dot), (tag.content, None));
            self.oldest_first.push_back((tag.id, dot));
            if self.oldest_first.len() > RECENT_RECEIPTS_MAX
                && let Some(oldest) = self.oldest_first.pop_front()
            {
                self.contents.remove(&oldest);
            }
        }
    }

    /// Adds its answer to a remembered request.
    pub(super) fn keep_answer(&mut self, tag: RequestTag, dot: Dot, answer: FirstAnswer) {
        if let Some((_, kept)) = self.contents.get_mut(&(tag.id, dot)) {
            *kept = Some(Box::new(answer));
        }
    }

    pub(super) fn answer(&self, tag: RequestTag, dot: Dot) -> Option<Box<FirstAnswer>> {
        self.contents.get(&(tag.id, dot))?.1.clone()
    }

    /// The dot under which this request was stored, if that is remembered here, in the object or in a kept receipt.
    pub(super) fn find(
        &self,
        request: &PutRequest,
        object: &Object,
        kept: &[Receipt],
    ) -> Result<Option<Dot>, PutError> {
        let Some(tag) = request.tag() else {
            return Ok(None);
        };
        let stored = object
            .receipts()
            .chain(kept)
            .filter(|receipt| receipt.tag.id == tag.id)
            .map(|receipt| (receipt.dot, receipt.tag.content));
        let recent = self
            .contents
            .range((tag.id, FIRST_DOT)..)
            .take_while(|((id, _), _)| *id == tag.id)
            .map(|((_, dot), (content, _))| (*dot, *content))
            .filter(|(dot, _)| object.count_of(dot.actor) >= dot.counter);
        match stored.chain(recent).next() {
            None => Ok(None),
            Some((dot, content)) if request.has_content(content) => Ok(Some(dot)),
            Some(_) => Err(Rejection::RequestIdReused.error(
                "nothing was stored: this request id was used for a different write to the key; use a new id for each write",
            )),
        }
    }
}

/// Refuses the repeat of a write with an automatic id whose receipt the key may have dropped. Call it if none was found.
///
/// A tombstone that was written until `removable_until_ms` may be gone, with its receipts.
pub(super) fn check_remembered(
    request: &PutRequest,
    bucket: &Properties,
    object: &Object,
    removable_until_ms: u64,
) -> Result<(), PutError> {
    let Some(made_at_ms) = request.terms.repeats_since_ms else {
        return Ok(());
    };
    let earliest_ms = made_at_ms.saturating_sub(ID_CLOCK_AHEAD_MS_MAX);
    let room = match bucket.kind {
        BucketKind::Edits(_) => DOCUMENT_RECEIPTS_MAX,
        _ => RECEIPTS_MAX,
    };
    let may_have_dropped = |version: &Version| {
        let receipts = version.receipts();
        let is_crowded_out =
            receipts.len() >= room && receipts.iter().all(|it| it.at_ms >= earliest_ms);
        is_crowded_out || version.written_at_ms.saturating_sub(earliest_ms) > RECEIPT_AGE_MS_MAX
    };
    let is_from_before = |version: &Version| {
        let since_ms = version.trail.as_ref().map_or(0, |trail| trail.since_ms());
        version.written_at_ms < earliest_ms
            || version.receipts().iter().any(|it| it.at_ms < earliest_ms)
            || (bucket.is_typed() && !version.is_tombstone() && since_ms < earliest_ms)
    };
    // A save that has started from a document fails by itself if that is gone.
    let creates_key = request.terms.base.is_empty() || request.context.saw_no_value;
    let may_have_been_removed = creates_key
        && earliest_ms <= removable_until_ms
        && !object.versions().any(|(_, it)| is_from_before(it));
    if may_have_been_removed || object.versions().any(|(_, it)| may_have_dropped(it)) {
        return Err(Rejection::RequestIdForgotten.error(
            "this repeat was not stored, because the key no longer remembers whether the first attempt was; get the key or reload the document, and make the change again if it is missing",
        ));
    }
    Ok(())
}
