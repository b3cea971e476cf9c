//! Computes the version that one save, put or delete would store.
//!
//! Invariant: the version holds the effect of all that it covers, and covers nothing by the client's context.

use crate::bucket::Properties;
use crate::causality::context::Context;
use crate::causality::document;
use crate::causality::dot::Dot;
use crate::causality::lifetime::Lifetime;
use crate::causality::object::Object;
use crate::causality::shown_documents::ShownDocuments;
use crate::causality::stamps::Stamps;
use crate::causality::trail::Trail;
use crate::causality::version::{Content, Version};
use crate::coordinator::condition::WriteCondition;
use crate::coordinator::put::decide::verdicts::conflict;
use crate::coordinator::put::step::PrimariesHeard;
use crate::coordinator::request::{PutError, PutRequest, Rejection, WriteKind};
use crate::coordinator::warning::Warning;
use crate::limits::edits::{
    DEFERRALS_MAX, DOCUMENT_ACTORS_MAX, FIELD_RIVALS_MAX, HOPELESS_DEFERRAL_MS,
    HOPELESS_DEFERRALS_MAX, STAMPS_BYTES_FULL, STAMPS_BYTES_MAX, STAMPS_WORK_MAX,
    UNCHOSEN_VARIANTS_BYTES_MAX, VARIANTS_BYTES_MAX, VOIDED_PATHS_MAX, WAITING_DOCUMENTS_BYTES_MAX,
};
use crate::limits::{ACTORS_RETIRE_FROM, VALUE_BYTES_MAX};
use bytes::Bytes;
use rejoin_edits::{
    Document, DocumentEdit, DocumentError, Layout, LostChange, MergeScratch, OrderedEdit, Save,
    Saved, SeenSaves, StoredDocument, SuppliedField,
};
use rejoin_json::Json;
use std::sync::Arc;

const UNKNOWN_DOCUMENT: &str = "too few replicas can tell whether the document exists; the save takes effect when it arrives, and never if it was deleted. With the role `plugin`, `rejoin explain` shows the save";

const TOO_MANY_VALUES: &str = "a field has too many concurrent values for a document of this size; `rejoin explain` names it; get the document, and change or remove that field, which replaces them all";

/// A version that the validator has yet to see.
#[derive(Debug)]
pub struct Draft {
    pub version: Version,
    /// The context of the writer's own document.
    pub own_context: Context,
    /// The merged document may lack what the writer has seen, so the writer is not shown it.
    pub is_behind: bool,
    /// It lacks something of its inputs that no writer has replaced, or has merged them for good, so the merge log has to keep them (invariant 1).
    pub is_lossy: bool,
    /// What the writer is told, and the first of the lost values.
    pub saved: Saved,
    /// The same document with the stored values in the fields that the resolver has yet to decide. Only a three-way save has one.
    pub rival: Option<Bytes>,
    /// It takes the last of the room for a field's rivals, which no validator can see.
    pub is_crowding: bool,
    /// The writer has started from a document that no replica has shown yet.
    is_unknown: bool,
    /// What a reader has to build and give to the resolver. None unless the save adds a concurrent value.
    variants_bytes: Option<usize>,
}

impl Draft {
    /// Whether a reader gets the stored value, without looking at the stamps.
    pub fn is_ready_to_read(&self) -> bool {
        let summary = self.version.stamps.as_ref().map(|stamps| stamps.summary());
        summary.is_some_and(|summary| summary.is_plain || summary.decided_by.is_some())
    }

    pub fn warnings(&self) -> Vec<Warning> {
        let caution = |message| Warning::Caution { message };
        if self.is_behind {
            return Vec::from_iter(
                self.is_unknown
                    .then(|| caution(UNKNOWN_DOCUMENT.to_owned())),
            );
        }
        let cautions = self.saved.cautions.iter().map(|it| caution(it.to_string()));
        (voided(&self.saved.voided).into_iter().chain(cautions)).collect()
    }

    pub fn check_variants(&self) -> Result<(), PutError> {
        if self.variants_bytes > Some(VARIANTS_BYTES_MAX) {
            return Err(full(TOO_MANY_VALUES));
        }
        Ok(())
    }
}

/// What a draft is made from.
pub struct Drafting<'a> {
    pub request: &'a PutRequest,
    pub properties: &'a Properties,
    pub layout: &'a Layout,
    pub object: &'a Object,
    /// What a get of the object shows.
    pub previous: &'a [Version],
    pub dot: Dot,
    pub wall_ms: u64,
    /// None: not all primaries have been asked.
    pub heard: Option<PrimariesHeard>,
    /// The documents of the save that `upgrade` changes, each with what it makes of them.
    pub upgraded: &'a [[Bytes; 2]],
}

impl<'a> Drafting<'a> {
    /// None if all primaries are to be asked first.
    pub fn draft(&self) -> Result<Option<Draft>, PutError> {
        let scratch = MergeScratch::default();
        let to = self.request.version.bytes();
        let to = to.map(|bytes| parse("the document", bytes)).transpose()?;
        let (mut document, lost) = self.joined()?;
        let defaults = self.defaults()?;
        let (from, seen) = self.start(&document, defaults.is_some())?;
        self.check_context(&from, &seen)?;
        let is_missing = !document.clock().includes(&seen);
        let hopeless = self.hopeless(&document);
        let heard = match self.heard {
            None if is_missing || !hopeless.is_empty() => return Ok(None),
            heard => heard.unwrap_or(PrimariesHeard::Few),
        };
        let has_heard_all = heard == PrimariesHeard::All;
        let is_behind = is_missing && !has_heard_all;
        let is_unknown = !from.is_empty() && !document.is_known_to(&seen);
        self.check_start(is_behind, is_unknown, heard)?;

        let ended = self.end_old_conflicts(&mut document)?;
        let dot = self.dot.into();
        let save = Save {
            dot,
            at_ms: self.wall_ms,
            seen: &seen,
            has_rule_changed: self.properties.activation.epoch > 0,
            is_ordered: self.properties.guards_stored(),
        };
        let (mut saved, rival) = if self.is_three_way() {
            self.save_in_order(&mut document, save, &from, defaults.is_some(), &scratch)?
        } else {
            let edit = (&from[..], to.as_ref());
            (self.save(&mut document, save, edit, defaults)?, None)
        };
        if let Some(to) = to.as_ref().filter(|_| !document.exists()) {
            document.keep_own(save, to, WAITING_DOCUMENTS_BYTES_MAX);
        }
        let mut abandoned = if has_heard_all { hopeless } else { Vec::new() };
        let mut own = document.seen_after(seen, dot);
        // What no primary knows has been retired, or will never arrive. Each later save of this writer would wait for it.
        if has_heard_all && (own.clock.len() > ACTORS_RETIRE_FROM || !abandoned.is_empty()) {
            own.keep_actors_of(document.clock());
        }
        abandoned.extend((is_missing && self.properties.needs_previous()).then_some(dot));
        if !abandoned.is_empty() {
            document.abandon(&abandoned);
        }
        let stored = document.store(self.layout, VALUE_BYTES_MAX);
        let walked_bytes = stored.stamps.len() - document.own_bytes();
        if is_behind
            && saved.crowd > 0
            && document.deferred().len() > DEFERRALS_MAX.min(STAMPS_WORK_MAX / walked_bytes)
        {
            return Err(full(
                "too many of its saves wait for writes that this node cannot reach; get it again, and save from that",
            ));
        }
        self.check_room(&stored, &saved)?;
        // The last quarter of a field's rivals is left to those who may delete the document.
        let is_crowding = saved.crowd > 1
            && (is_crowded(saved.crowd * 4 / 3, &stored)
                || stored.stamps.len() * 4 / 3 > STAMPS_BYTES_FULL);
        // It is a tombstone, which is collected if the document never arrives.
        let awaits_document = to.is_some() && stored.value.is_none();
        let has_ended_conflict = !ended.is_empty();
        saved.lost.extend(lost.into_iter().chain(ended));
        let mut own_context = Context::from(own);
        own_context.documents = ShownDocuments::new(to.iter().map(Json::fingerprint));
        Ok(Some(Draft {
            variants_bytes: (saved.crowd > 1).then_some(stored.variants * stored.document_bytes),
            version: self.version(stored)?,
            own_context,
            is_behind,
            is_lossy: saved.has_dropped_unseen
                || !saved.steps.0.is_empty()
                || has_ended_conflict
                || awaits_document
                || !abandoned.is_empty()
                || document::inputs(self.object, self.wall_ms).len() > 1,
            saved,
            rival,
            is_crowding,
            is_unknown,
        }))
    }

    /// Also in any other bucket, the way to settle documents that cannot be joined.
    pub fn is_three_way(&self) -> bool {
        self.properties.ordered_rule().is_some()
            || document::has_rival_lineages(self.object, self.wall_ms)
    }

    fn save<'d>(
        &self,
        document: &mut Document<'d>,
        save: Save,
        (from, to): (&[Json<'d>], Option<&Json<'d>>),
        defaults: Option<Json>,
    ) -> Result<Saved, PutError>
    where
        'a: 'd,
    {
        let siblings = match self.previous {
            [] | [_] => Vec::new(),
            siblings => parse_all(siblings)?,
        };
        let siblings = &siblings;
        let edit = DocumentEdit { from, to, siblings };
        let saved = document.save(save, edit, self.layout).map_err(unsaved)?;
        if let Some(defaults) = &defaults {
            document.set_defaults_aside(defaults, save.dot, self.layout);
        }
        if let Some((to, named)) = to.zip(self.named_defaults()?) {
            document.set_defaults_aside_at(to, &supplied(&named)?, save.dot, self.layout);
        }
        Ok(saved)
    }

    /// Also returns the draft's rival.
    fn save_in_order<'d>(
        &self,
        document: &mut Document<'d>,
        save: Save,
        from: &[Json],
        is_from_defaults: bool,
        scratch: &'d MergeScratch,
    ) -> Result<(Saved, Option<Bytes>), PutError>
    where
        'a: 'd,
    {
        let [stored, start, to] = self.current_texts();
        let unsettled = || {
            Rejection::Conflict.error(
                "nothing was stored: the key has, or had, siblings that no rule merges; get it, and save with all that you get in `from`",
            )
        };
        let is_current = save.seen.includes(document.clock());
        let Some(to) = to else {
            // It would take a sibling along that is not the writer's document.
            if self.previous.len() > 1 && !is_current && !document.is_known_to(save.seen) {
                return Err(unsettled());
            }
            return Ok((document.delete_in_order(save), None));
        };
        let to = parse("the document", to)?;
        let stored = stored
            .map(|it| parse("the stored document", it))
            .transpose()?;
        let is_known = |sibling: &Json| from.contains(sibling);
        let start = match (self.previous, from) {
            ([], _) => None,
            (_, []) if !is_from_defaults => {
                return Err(base_required(
                    "the key has a document, and the bucket's rule needs to know what you changed;",
                ));
            }
            ([_], [] | [_]) => start.map(|it| parse("`from`", it)).transpose()?,
            (siblings, _) if is_current && parse_all(siblings)?.iter().all(is_known) => {
                stored.clone()
            }
            _ => return Err(unsettled()),
        };
        let named = self.named_defaults()?;
        let edit = OrderedEdit {
            stored_and_from: stored.as_ref().zip(start.as_ref()).map(Into::into),
            to: &to,
            is_from_defaults,
            supplied: &named
                .as_ref()
                .map(supplied)
                .transpose()?
                .unwrap_or_default(),
        };
        let saved = document.save_in_order(save, edit, self.layout, scratch);
        let (mut saved, rival) = saved.map_err(unsaved)?;
        if let Some([old, new]) = self
            .upgraded
            .iter()
            .find(|it| Some(&it[0]) == self.texts()[0])
        {
            let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
            (saved.steps).note_texts(
                "/".to_owned(),
                "upgrade",
                [("stored", text(old)), ("result", text(new))],
            );
        }
        // The values that had lost before the rule was bound go now.
        saved.has_dropped_unseen |= self.object.values().any(has_rivals);
        Ok((saved, rival.map(|rival| rival.compact().into())))
    }

    /// The stored document, `from` and `to`, as they were sent. With siblings, the first stands for both of the former.
    pub fn texts(&self) -> [Option<&'a Bytes>; 3] {
        let PutRequest { terms, version, .. } = self.request;
        let stored = self.previous.first().and_then(Version::bytes);
        let from = match terms.base.trim_ascii_start().first() {
            Some(b'[') => stored,
            Some(_) => Some(&terms.base),
            None => stored.filter(|_| terms.kind == WriteKind::Version),
        };
        [stored, from, version.bytes()]
    }

    /// The same in the current format.
    pub fn current_texts(&self) -> [Option<&'a Bytes>; 3] {
        let current = |text| self.upgraded.iter().find(|[old, _]| old == text);
        (self.texts()).map(|text| text.map(|text| current(text).map_or(text, |[_, new]| new)))
    }

    /// Changes a three-way save to what `author` has made of it.
    pub fn amend(&self, draft: &mut Draft, result: &Json, author: &str) -> Result<(), PutError> {
        let mut document = document::load(&draft.version).map_err(refused)?;
        (document.amend((self.dot.into(), self.wall_ms), result, self.layout))
            .map_err(|error| refused(format!("in the result of {author}, {error}")))?;
        let stored = document.store(self.layout, VALUE_BYTES_MAX);
        self.check_room(&stored, &draft.saved)?;
        draft.version = self.version(stored)?;
        Ok(())
    }

    /// Leaves a draft only the values of the document that the validator is shown.
    pub fn keep_only(&self, draft: &mut Draft, winner: &Version) -> Result<(), PutError> {
        let Some(winner) = winner.bytes() else {
            return Ok(());
        };
        let mut document = document::load(&draft.version).map_err(refused)?;
        let winner = parse("the merged document", winner)?;
        if has_rivals(&draft.version) {
            draft.is_lossy = true;
            draft
                .saved
                .lost
                .extend(document.overruled(&winner, self.layout));
        }
        document.keep_only(&winner, self.dot.into(), self.wall_ms);
        draft.version = self.version(document.store(self.layout, VALUE_BYTES_MAX))?;
        draft.variants_bytes = None;
        Ok(())
    }

    /// Adds the resolver's choices to a draft, given what a get of it shows.
    pub fn keep_choices(&self, draft: &mut Draft, shown: &[Version]) -> Result<(), PutError> {
        let mut document = document::load(&draft.version).map_err(refused)?;
        let stored = document.store_shown(&parse_all(shown)?, self.layout, VALUE_BYTES_MAX);
        if let Some(bytes) = &mut draft.variants_bytes {
            *bytes = stored.variants * stored.document_bytes;
        }
        draft.version = self.version(stored)?;
        Ok(())
    }

    /// The context of the writer's own document, for a request that was stored before under `dot`.
    pub fn replayed_context(&self, dot: Dot, shown: Option<&Version>) -> Context {
        let PutRequest {
            context,
            terms,
            version,
            ..
        } = self.request;
        let is_put = terms.kind == WriteKind::Version;
        // Such a put started from the stored document, and its receipt does not say which that was. If the key has changed since,
        // a save from this context fails, where a part of the right one would let removals go unnoticed.
        let has_replaced = is_put && terms.condition == Some(WriteCondition::IfPresent);
        let texts = version.bytes().zip(shown.and_then(Version::bytes));
        if has_replaced && texts.is_some_and(|(own, shown)| document::is_same(own, shown)) {
            return document::context_of(self.object, std::slice::from_ref(version));
        }
        let has_start = (is_put && !has_replaced) || !terms.base.is_empty();
        let mut seen = if has_start && !context.saw_no_value {
            SeenSaves::from(context)
        } else {
            SeenSaves::default()
        };
        seen.insert(dot.into());
        let mut own = Context::from(seen);
        own.documents = document::fingerprints([version], self.object);
        own
    }

    /// Also returns the changes that the join voids.
    fn joined(&self) -> Result<(Document<'a>, Vec<LostChange>), PutError> {
        let rule = self.properties.choosing_rule();
        let joined = document::joined_with_voided(self.object, rule, self.wall_ms);
        let (mut document, voided) = match joined {
            Ok(joined) => joined,
            Err(_) if self.request.version.is_tombstone() => Default::default(),
            Err(damaged) => {
                return Err(refused(format!(
                    "{damaged}; delete the key, and save it anew"
                )));
            }
        };
        document.set_clock(SeenSaves::from(&self.object.context()).clock);
        if !self.properties.previous_release.reads_first_stamps() {
            document.renew(self.layout);
        }
        Ok((document, voided))
    }

    /// Moves the values that have lost to the merge log, once they are older than that keeps its entries.
    fn end_old_conflicts(&self, document: &mut Document) -> Result<Vec<LostChange>, PutError> {
        let before_ms = (self.wall_ms).saturating_sub(self.properties.retention.age_ms);
        let is_due = self.previous.len() == 1
            && !self.properties.previous_release.reads_first_stamps()
            && self.object.values().any(has_rivals)
            && document.has_old_conflict(before_ms);
        if !is_due {
            return Ok(Vec::new());
        }
        let shown = parse_all(self.previous)?;
        let ended = (shown.iter()).map(|it| document.end_old_conflicts(it, self.layout, before_ms));
        Ok(ended.flatten().collect())
    }

    fn check_context(&self, from: &[Json], seen: &SeenSaves) -> Result<(), PutError> {
        let PutRequest { context, terms, .. } = self.request;
        let is_other = |from: &Json| !context.documents.may_include(from.fingerprint());
        let why = if seen.covers(self.dot.into()) {
            "the context names saves that nobody has made; get the key again, and pass its context unchanged"
        } else if !terms.base.is_empty() && from.iter().any(is_other) {
            "`from` is not the document that this context came with, so the save could undo other changes, or miss your own; send the document as you received it, with all its fields and digits. After a save whose reply has no document, the next `from` is that save's `to`"
        } else {
            return Ok(());
        };
        Err(Rejection::BadContext.error(format!("nothing was stored: {why}")))
    }

    /// The `from` of a save whose writer has found no document.
    fn defaults(&self) -> Result<Option<Json<'a>>, PutError> {
        let PutRequest { context, terms, .. } = self.request;
        if terms.base.is_empty() || context.is_absent() || !self.saw_nothing() {
            return Ok(None);
        }
        let from = parse("`from`", &terms.base)?;
        Ok(matches!(from, Json::Object(_)).then_some(from))
    }

    fn named_defaults(&self) -> Result<Option<Json<'a>>, PutError> {
        let text = &self.request.terms.defaults;
        (!text.is_empty())
            .then(|| parse("`defaults`", text))
            .transpose()
    }

    fn saw_nothing(&self) -> bool {
        let context = &self.request.context;
        context.saw_no_value || SeenSaves::from(context) == SeenSaves::default()
    }

    /// The documents that the writer started from, and what it had seen.
    fn start(
        &self,
        document: &Document,
        has_defaults: bool,
    ) -> Result<(Vec<Json<'a>>, SeenSaves), PutError> {
        let clock = document.clock();
        let PutRequest {
            context,
            terms,
            version,
            ..
        } = self.request;
        let seen = SeenSaves::from(context);
        let saw_nothing = self.saw_nothing();
        let takes_all = terms.condition == Some(WriteCondition::IfPresent);
        if version.is_tombstone() {
            return Ok((
                Vec::new(),
                if takes_all || context.is_absent() {
                    clock.clone()
                } else {
                    seen
                },
            ));
        }
        let has_document = !self.previous.is_empty();
        if terms.kind == WriteKind::Version && (takes_all || !saw_nothing || has_document) {
            let is_unchanged = seen.includes(clock) && clock.includes(&seen) && has_document;
            if saw_nothing && !takes_all {
                return Err(base_required(
                    "the key has a document, and a put without its context does not say what you changed. To replace the document, put it with the condition if-present (`--replace`, or `If-Match: *`). To edit it,",
                ));
            }
            if !takes_all && !is_unchanged {
                return Err(base_required(
                    "the key has changed since this context, and a put does not say what you changed;",
                ));
            }
            return Ok((parse_all(self.previous)?, clock.clone()));
        }
        let from = match (!terms.base.is_empty() && !has_defaults)
            .then(|| parse("`from`", &terms.base))
            .transpose()?
        {
            Some(Json::Array(siblings)) => siblings,
            Some(Json::Object(fields)) if fields.is_empty() && saw_nothing => Vec::new(),
            from => Vec::from_iter(from),
        };
        match from.len() {
            // All earlier saves are void, unless they wait for a document that this writer knows nothing of.
            0 if self.previous.is_empty() && document.deferred().is_empty() => {
                Ok((from, clock.clone()))
            }
            0 if has_document && !saw_nothing => Err(base_required(
                "this save has the context of a document, but no `from`, so it could not remove anything;",
            )),
            0 => Ok((from, SeenSaves::default())),
            _ if context.is_absent() => Err(refused(
                "a save with `from` needs the context that came with that document",
            )),
            count if count > 4 * FIELD_RIVALS_MAX => {
                Err(refused("`from` has more siblings than a document can have"))
            }
            _ => Ok((from, seen)),
        }
    }

    fn check_start(
        &self,
        is_behind: bool,
        is_unknown: bool,
        heard: PrimariesHeard,
    ) -> Result<(), PutError> {
        // A renewal may be among the missing writes, and this version would count as deleting it.
        let has_expired = is_unknown
            && self
                .object
                .values()
                .any(|value| value.is_expired(self.wall_ms));
        if is_behind && (has_expired || self.properties.needs_previous() || self.is_three_way()) {
            let why = "the context covers writes that this node lacks, and not all primaries of the key answered";
            return Err(PutError::NotStored(why.to_owned()));
        }
        if is_unknown && (!is_behind || heard >= PrimariesHeard::Most) {
            return Err(Rejection::DocumentGone.error("nothing was stored: the document that this save started from was deleted, has expired, was replaced by an import, or is newer than a restored backup; get the key again, or save without `from` to create it anew"));
        }
        Ok(())
    }

    /// The deferrals to abandon if no primary has what they wait for.
    fn hopeless(&self, document: &Document) -> Vec<rejoin_edits::SaveDot> {
        let latest_first = document.deferred().into_iter().rev().enumerate();
        latest_first
            .filter(|(rank, (at_ms, _))| {
                *rank >= HOPELESS_DEFERRALS_MAX
                    || self.wall_ms.saturating_sub(*at_ms) > HOPELESS_DEFERRAL_MS
            })
            .map(|(_, (_, dot))| dot)
            .collect()
    }

    fn check_room(&self, stored: &StoredDocument, saved: &Saved) -> Result<(), PutError> {
        let limit = self.properties.value_bytes_max;
        let bytes = stored.document_bytes;
        let has_grown = if self.is_three_way() {
            bytes > self.texts()[0].map_or(0, Bytes::len)
        } else {
            saved.crowd > 0
        };
        if !has_grown && saved.crowd == 0 {
            Ok(())
        } else if has_grown && bytes > limit && !self.request.terms.is_forced {
            Err(full(&format!(
                "the merged document would have {bytes} bytes, and the limit is {limit}; remove something"
            )))
        } else if is_crowded(saved.crowd, stored) || stored.stamps.len() > STAMPS_BYTES_FULL {
            Err(full(
                "too many writers have added or set the same field without seeing each other; get the document, and change that field in a save with `from`; a save without `from` adds every field again, so to overwrite a document, put it with the condition if-present",
            ))
        } else if stored.unchosen_variants * bytes > UNCHOSEN_VARIANTS_BYTES_MAX {
            Err(full(TOO_MANY_VALUES))
        } else if self.object.actors() > DOCUMENT_ACTORS_MAX {
            Err(full(
                "too many node processes have written it; copy it to another key",
            ))
        } else {
            Ok(())
        }
    }

    fn version(&self, stored: StoredDocument) -> Result<Version, PutError> {
        if stored.stamps.len() > STAMPS_BYTES_MAX {
            return Err(full(
                "its stamps are too large; remove more at once, or delete it",
            ));
        }
        let stamps = Some(Arc::new(
            Stamps::new(stored.stamps.into()).map_err(refused)?,
        ));
        let Some(value) = stored.value else {
            return Ok(Version {
                stamps,
                ..Version::tombstone(self.wall_ms)
            });
        };
        let own = &self.request.version;
        let is_put = self.request.terms.kind == WriteKind::Version && !own.is_tombstone();
        let labels = self.previous.first().filter(|_| !is_put).unwrap_or(own);
        let life = self.lifetime();
        Ok(Version {
            content: Content::Value(value.into()),
            content_type: if labels.content_type.is_empty() {
                "application/json"
            } else {
                &labels.content_type
            }
            .to_owned(),
            metadata: labels.metadata.clone(),
            expires_at_ms: life.expires_at_ms,
            trail: Trail::since(life.since_ms).shared(),
            stamps,
            ..Version::tombstone(self.wall_ms)
        })
    }

    /// Each save renews the bucket's time to live, and never shortens an expiry.
    fn lifetime(&self) -> Lifetime {
        let renewed = self
            .properties
            .ttl_ms
            .map(|ttl_ms| self.wall_ms.saturating_add(ttl_ms));
        match Lifetime::of(self.object.live(self.wall_ms)) {
            Some(life) if self.request.version.is_tombstone() => life,
            Some(life) => Lifetime {
                expires_at_ms: renewed.and(renewed.max(life.expires_at_ms)),
                ..life
            },
            None => Lifetime {
                since_ms: self.wall_ms,
                expires_at_ms: renewed,
            },
        }
    }
}

pub fn refused(why: impl std::fmt::Display) -> PutError {
    Rejection::OperationRefused.error(format!(
        "nothing was stored: the bucket merges edits, and {why}"
    ))
}

fn supplied<'j, 'a>(defaults: &'j Json<'a>) -> Result<Vec<SuppliedField<'j, 'a>>, PutError> {
    SuppliedField::parse_all(defaults).ok_or_else(|| {
        refused(
            r#"`defaults` must be an array of paths into `to`, such as [["address", "zip"]], or of objects with a `path` and a `default`"#,
        )
    })
}

fn unsaved(error: DocumentError) -> PutError {
    match error {
        DocumentError::Resplit { .. } | DocumentError::Clash { .. } => {
            conflict(&format!("nothing was stored: {error}"))
        }
        DocumentError::Undecided { .. } => Rejection::Conflict.error(format!(
            "nothing was stored: {error}; get the key, and save with all its siblings in `from`, or give that field a rule"
        )),
        _ => refused(error),
    }
}

fn base_required(why: &str) -> PutError {
    Rejection::BaseRequired.error(format!(
        r#"nothing was stored: {why} send the operation {{"from": OLD, "to": NEW}} with the context of OLD"#
    ))
}

fn has_rivals(version: &Version) -> bool {
    (version.stamps.as_ref()).is_some_and(|stamps| !stamps.summary().is_plain)
}

/// Whether a field of this document may not have so many rivals.
fn is_crowded(rivals: usize, stored: &StoredDocument) -> bool {
    rivals > FIELD_RIVALS_MAX || rivals * stored.stamps.len() > STAMPS_WORK_MAX
}

fn full(why: &str) -> PutError {
    Rejection::KeyFull.error(format!("nothing was stored: the key is full: {why}"))
}

pub fn parse<'a>(what: &str, bytes: &'a [u8]) -> Result<Json<'a>, PutError> {
    Json::parse(bytes).map_err(|error| refused(format!("{what} {error}")))
}

fn parse_all(shown: &[Version]) -> Result<Vec<Json<'_>>, PutError> {
    let texts = shown.iter().filter_map(Version::bytes);
    texts
        .map(|bytes| parse("the stored document", bytes))
        .collect()
}

fn voided(all: &[String]) -> Option<Warning> {
    let (named, others) = all.split_at(all.len().min(VOIDED_PATHS_MAX));
    let paths = match others.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    };
    (!all.is_empty()).then_some(Warning::Voided { paths })
}
