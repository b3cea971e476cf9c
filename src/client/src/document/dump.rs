//! An open document as text, so that a program can go on with it after a restart.
//!
//! Invariant: a restored document saves the same changes, under the same request id, as the dumped one would have.

use super::{OpenDocument, PreparedSave};
use crate::bucket::Bucket;
use crate::codec::{decode, encode};
use crate::error::Error;
use crate::patch::Patch;
use crate::save::SaveBase;
use rejoin_edits::Layout;
use rejoin_wire::proto::v1::Condition;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Dump {
    format: u32,
    bucket: String,
    key: Vec<u8>,
    base: DumpedBase,
    seen: String,
    edited: String,
    pending: Option<DumpedSave>,
}

#[derive(Serialize, Deserialize)]
struct DumpedBase {
    context: Vec<u8>,
    documents: Vec<String>,
    request_id: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct DumpedSave {
    from: DumpedBase,
    to: String,
    defaults: Option<String>,
    /// The number of a `Condition`.
    #[serde(default)]
    condition: i32,
    edited: String,
}

impl<T: Serialize + DeserializeOwned + Default> OpenDocument<T> {
    /// The document with its unsaved changes, for [`Bucket::restore`]. The text has the document's data, and no credentials.
    pub fn dump(&self) -> Result<String, Error> {
        encode(&Dump {
            format: FORMAT,
            bucket: self.bucket.name.clone(),
            key: self.key.to_vec(),
            base: DumpedBase::from(&self.base),
            seen: self.seen.clone(),
            edited: encode(&self.value)?,
            pending: self.pending.as_ref().map(|save| DumpedSave {
                from: DumpedBase::from(&save.from),
                to: String::from_utf8_lossy(&save.to).into_owned(),
                defaults: save.defaults.clone(),
                condition: save.condition.into(),
                edited: save.edited.clone(),
            }),
        })
    }
}

impl Bucket {
    /// Goes on with a document of this bucket that was [dumped](OpenDocument::dump). It sends no request.
    pub fn restore(&self, dump: &str) -> Result<OpenDocument, Error> {
        self.restore_as(dump)
    }

    /// Like [`restore`](Self::restore), with a type of your own. That may be a later version of the type that was dumped.
    pub fn restore_as<T: Serialize + DeserializeOwned + Default>(
        &self,
        dump: &str,
    ) -> Result<OpenDocument<T>, Error> {
        let dump: Dump = serde_json::from_str(dump)
            .map_err(|error| bad_dump(&format!("it is damaged ({error})")))?;
        if dump.format != FORMAT {
            return Err(bad_dump(&format!(
                "this client does not read its format {}",
                dump.format
            )));
        }
        if dump.bucket != self.name {
            return Err(bad_dump(&format!(
                "it belongs to the bucket {}",
                dump.bucket
            )));
        }
        // What this version of the type adds or drops is no change.
        let as_seen = |json: &str| encode(&decode::<T>(json.as_bytes())?);
        let mut document = OpenDocument::new(self, &dump.key, dump.base.into())?;
        document.value = decode(dump.edited.as_bytes())?;
        // A `HashSet` has another order each time that it is read. So what was seen is this very value, with its changes undone.
        let edited = encode(&document.value)?;
        document.seen = match Patch::without_guesses()
            .apply([&edited, &dump.edited, &dump.seen], &Layout::Auto)
        {
            Ok(seen) => seen.into_owned(),
            Err(_) => as_seen(&dump.seen)?,
        };
        if let Some(save) = dump.pending {
            document.pending = Some(PreparedSave {
                from: save.from.into(),
                to: save.to.into(),
                defaults: save.defaults,
                condition: Condition::try_from(save.condition)
                    .map_err(|_| bad_dump("this client does not know the condition of its save"))?,
                edited: if save.edited == dump.edited {
                    edited
                } else {
                    as_seen(&save.edited)?
                },
            });
        }
        Ok(document)
    }
}

impl From<&SaveBase> for DumpedBase {
    fn from(base: &SaveBase) -> Self {
        let documents = base.documents.iter();
        Self {
            context: base.context.to_vec(),
            documents: documents
                .map(|json| String::from_utf8_lossy(json).into_owned())
                .collect(),
            request_id: base.request_id.to_vec(),
        }
    }
}

impl From<DumpedBase> for SaveBase {
    fn from(base: DumpedBase) -> Self {
        Self {
            context: base.context.into(),
            documents: base.documents.into_iter().map(Into::into).collect(),
            request_id: base.request_id.into(),
        }
    }
}

fn bad_dump(why: &str) -> Error {
    Error::Refused {
        reason: "BAD_DUMP".to_owned(),
        message: format!("the document cannot be restored: {why}"),
    }
}
