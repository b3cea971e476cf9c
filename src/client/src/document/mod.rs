//! An open document of a bucket that merges edits.
//!
//! Invariant: the value differs from `seen` only by the application's own changes, even if a call is dropped half-way.

mod dump;

use crate::apply::AppliedView;
use crate::bucket::Bucket;
use crate::codec::{changed, decode, defaults, encode};
use crate::error::Error;
use crate::save::{FINAL_REFUSALS, SaveBase};
use crate::value::OpaqueContext;
use bytes::Bytes;
use rejoin_wire::proto::v1::Condition;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Made by [`Bucket::open`]. Change `value`, and call [`save`](Self::save).
#[derive(Debug)]
pub struct OpenDocument<T = serde_json::Value> {
    /// For a missing key, an empty object, or the default of a type that cannot read one.
    pub value: T,
    siblings: Vec<T>,
    warnings: Vec<String>,
    bucket: Bucket,
    key: Bytes,
    base: SaveBase,
    /// The encoding of `value` before the unsaved changes.
    seen: String,
    /// A save that may be stored, and whose context is not known yet.
    pending: Option<PreparedSave>,
}

#[derive(Debug, Clone)]
struct PreparedSave {
    from: SaveBase,
    to: Bytes,
    /// The paths in `to` that the type has filled in.
    defaults: Option<String>,
    /// The encoding of the value that it was made from.
    edited: String,
    /// Every repeat keeps it.
    condition: Condition,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SaveMode {
    Merge,
    Settle,
    Copy,
}

impl Bucket {
    /// Gets a document to change and save. A bucket without `edits` is refused with `BUCKET_HAS_NO_EDITS`.
    pub async fn open(&self, key: impl AsRef<[u8]>) -> Result<OpenDocument, Error> {
        self.open_as(key).await
    }

    /// Like [`open`](Self::open), with a type of your own. A save leaves the fields that the type lacks as they are.
    pub async fn open_as<T: Serialize + DeserializeOwned + Default>(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<OpenDocument<T>, Error> {
        if !self.descriptions.may_merge_edits(&self.name) {
            self.descriptions.forget(&self.name);
        }
        let fetched = self.for_documents().get(key.as_ref()).fetch().await?;
        if fetched.is_view || !self.descriptions.may_merge_edits(&self.name) {
            return Err(Error::Refused {
                reason: "BUCKET_HAS_NO_EDITS".to_owned(),
                message: format!(
                    "the bucket {} does not merge edits; use `update`, or a bucket created with `edits`",
                    self.name
                ),
            });
        }
        OpenDocument::new(self, key.as_ref(), SaveBase::from(&fetched.read))
    }

    /// A document has a context of its own, which a session's puts must not use.
    fn for_documents(&self) -> Self {
        Self {
            remembered: None,
            ..self.clone()
        }
    }
}

impl<T: Serialize + DeserializeOwned + Default> OpenDocument<T> {
    fn new(bucket: &Bucket, key: &[u8], base: SaveBase) -> Result<Self, Error> {
        let mut document = Self {
            value: T::default(),
            siblings: Vec::new(),
            warnings: Vec::new(),
            bucket: bucket.for_documents(),
            key: Bytes::copy_from_slice(key),
            base: base.clone(),
            seen: String::new(),
            pending: None,
        };
        document.show(base)?;
        Ok(document)
    }

    /// Whether the key had a document when it was last read or written.
    pub fn exists(&self) -> bool {
        !self.base.documents.is_empty()
    }

    /// Empty, unless a field has concurrent values that no rule decides. `value` then starts as the first of these.
    pub fn siblings(&self) -> &[T] {
        &self.siblings
    }

    /// Those of the last save, such as that a removal has voided a change.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Stores the changes to `value`, which then is the merged document. After an error it is unchanged.
    ///
    /// Do not assign an older clone to `value` afterwards: it lacks what others have saved, and would undo that. If you work on a
    /// clone, use [`save_copy`](Self::save_copy).
    ///
    /// After an unknown outcome, call it again: it repeats the request under the same id. `DOCUMENT_GONE` means that the
    /// document was deleted or has expired; [`reload`](Self::reload) to start again.
    pub async fn save(&mut self) -> Result<(), Error> {
        self.save_if(Condition::Unspecified).await
    }

    /// Like [`save`](Self::save), with a condition. With `IfContext` it fails with `CONDITION_FAILED` if another writer has changed
    /// the key since this document was read or saved. A repeat after an unknown outcome keeps the condition.
    pub async fn save_if(&mut self, condition: Condition) -> Result<(), Error> {
        self.store(SaveMode::Merge, condition).await
    }

    /// Stores what differs between `copy` and `value`, which then is `copy`. What others have saved is neither merged in nor undone,
    /// so you can go on with your own state, and save that again. [`reload`](Self::reload) shows their edits.
    pub async fn save_copy(&mut self, copy: T) -> Result<(), Error> {
        self.save_copy_if(copy, Condition::Unspecified).await
    }

    /// Like [`save_copy`](Self::save_copy), with a condition as in [`save_if`](Self::save_if).
    pub async fn save_copy_if(&mut self, copy: T, condition: Condition) -> Result<(), Error> {
        self.value = copy;
        self.store(SaveMode::Copy, condition).await
    }

    /// Like [`save`](Self::save), and `value` also decides every field in which the siblings differ.
    pub async fn settle(&mut self) -> Result<(), Error> {
        self.settle_if(Condition::Unspecified).await
    }

    /// Like [`settle`](Self::settle), with a condition as in [`save_if`](Self::save_if).
    pub async fn settle_if(&mut self, condition: Condition) -> Result<(), Error> {
        self.store(SaveMode::Settle, condition).await
    }

    /// Gets the document again, and discards unsaved changes.
    pub async fn reload(&mut self) -> Result<(), Error> {
        let read = self.bucket.get(&self.key).await?;
        self.show(SaveBase::from(&read))
    }

    /// Deletes the document, with any concurrent edits. `value` is then empty, and a save creates the key again.
    pub async fn delete(&mut self) -> Result<(), Error> {
        if !self.exists() {
            self.confirm().await?;
        }
        let context = OpaqueContext(self.base.context.clone());
        let deleted = self
            .bucket
            .delete(&self.key)
            .context(context)
            .with_details()
            .await?;
        self.warnings = deleted.warnings;
        self.show(SaveBase::new(deleted.written.context.0, Vec::new()))
    }

    async fn store(&mut self, mode: SaveMode, condition: Condition) -> Result<(), Error> {
        let edited = encode(&self.value)?;
        self.warnings.clear();
        let mut save = match self.pending.clone() {
            Some(pending) if pending.edited == edited && mode != SaveMode::Settle => pending,
            _ => {
                self.confirm().await?;
                self.prepare(edited, mode).await?
            }
        };
        if condition != Condition::Unspecified {
            save.condition = condition;
        }
        let applied = self.send(&mut save, mode == SaveMode::Copy).await?;
        if mode == SaveMode::Copy {
            self.go_on_from(save, applied.context);
        } else if let Err(error) = self.on_saved(save, applied).await {
            // The save is stored, so this must not fail it.
            self.warnings
                .push(format!("the merged document could not be read: {error}"));
        }
        Ok(())
    }

    async fn prepare(&mut self, edited: String, mode: SaveMode) -> Result<PreparedSave, Error> {
        let documents = &self.base.documents;
        let layout = self.bucket.description(self.bucket.end()).await.layout;
        let (from, to) = if let Some(stored) = documents.first() {
            let to = changed::<T>(
                [&String::from_utf8_lossy(stored), &self.seen, &edited],
                &layout,
            )?;
            let from = if mode == SaveMode::Settle {
                documents.clone()
            } else {
                vec![stored.clone()]
            };
            (from, to)
        } else {
            // Even `{}` is sent: without `from`, the save could not merge with that of another creator.
            (vec![Bytes::from(self.seen.clone())], edited.clone())
        };
        let has_start = self.exists() || self.seen != "{}";
        let start = has_start.then(|| String::from_utf8_lossy(&from[0]));
        Ok(PreparedSave {
            defaults: defaults::<T>(start.as_deref(), &to, &layout),
            from: SaveBase::new(self.base.context.clone(), from),
            to: to.into(),
            edited,
            condition: Condition::Unspecified,
        })
    }

    async fn on_saved(&mut self, save: PreparedSave, applied: AppliedView) -> Result<(), Error> {
        // Without other writers' changes, the value need not be read again.
        if applied.view.as_ref() == Some(&save.to) {
            self.go_on_from(save, applied.context);
            return Ok(());
        }
        if let Some(view) = applied.view {
            let shown = self.show(SaveBase::new(applied.context.0, vec![view]));
            self.confirm().await?; // It is still pending if `T` cannot read the view.
            return shown;
        }
        self.go_on_from(save, applied.context);
        if applied.siblings > 0 {
            let read = self.bucket.get(&self.key).await?;
            if read.found.values().len() > 1 {
                self.show(SaveBase::from(&read))?;
            }
        }
        Ok(())
    }

    /// Repeats the pending save, for the context of its own document, which later changes have started from.
    async fn confirm(&mut self) -> Result<(), Error> {
        if let Some(mut pending) = self.pending.clone() {
            let applied = self.send(&mut pending, true).await?;
            self.go_on_from(pending, applied.context);
        }
        Ok(())
    }

    async fn send(
        &mut self,
        save: &mut PreparedSave,
        omits_view: bool,
    ) -> Result<AppliedView, Error> {
        loop {
            let outcome = self.send_once(save, omits_view).await;
            let Err(Error::Refused { reason, .. }) = &outcome else {
                return outcome;
            };
            // A node of 0.5.0 does not know `defaults`, and takes those in `from` for a document that was deleted.
            match reason.as_str() {
                "OPERATION_REFUSED" if save.defaults.is_some() => save.defaults = None,
                "DOCUMENT_GONE" if !self.exists() && !save.from.documents.is_empty() => {
                    save.from = SaveBase::new(save.from.context.clone(), Vec::new());
                }
                _ => return outcome,
            }
        }
    }

    async fn send_once(
        &mut self,
        save: &PreparedSave,
        omits_view: bool,
    ) -> Result<AppliedView, Error> {
        let operation = save.from.operation_with(&save.to, save.defaults.as_deref());
        let mut apply = self
            .bucket
            .apply(&self.key, operation)
            .context(OpaqueContext(save.from.context.clone()))
            .condition(save.condition)
            .request_id(save.from.request_id.clone());
        if omits_view {
            apply = apply.omit_value();
        }
        let earlier = self.pending.replace(save.clone());
        let outcome = apply.await.map_err(Error::from);
        match &outcome {
            Ok(applied) => self.warnings.extend_from_slice(&applied.warnings),
            Err(Error::UnknownOutcome { .. }) => {}
            Err(Error::Refused { reason, .. }) if FINAL_REFUSALS.contains(&reason.as_str()) => {
                self.pending = None;
            }
            // While an earlier attempt may be stored, a new save could make the same changes a second time.
            Err(_) => self.pending = earlier,
        }
        outcome
    }

    fn show(&mut self, base: SaveBase) -> Result<(), Error> {
        let value = match base.documents.first() {
            Some(first) => decode(first)?,
            None => serde_json::from_str("{}").unwrap_or_default(),
        };
        let seen = encode(&value)?;
        self.siblings = match &base.documents[..] {
            [] | [_] => Vec::new(),
            siblings => siblings
                .iter()
                .map(|json| decode(json))
                .collect::<Result<_, _>>()?,
        };
        self.value = value;
        self.seen = seen;
        self.base = base;
        self.pending = None;
        Ok(())
    }

    fn go_on_from(&mut self, save: PreparedSave, context: OpaqueContext) {
        self.base = SaveBase::new(context.0, vec![save.to]);
        self.seen = save.edited;
        self.siblings.clear();
        self.pending = None;
    }
}
