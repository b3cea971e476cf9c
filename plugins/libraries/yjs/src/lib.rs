//! The data type `yjs`, on yrs.
//!
//! A value is an update in format v1: a set of insertions and a set of deletions. The merge loads all values into a document,
//! which joins runs of keystrokes and drops deleted content.
//!
//! Invariant: the result's insertions and deletions are the unions of the values'.

mod blocks;
mod codec;
mod editor;
mod shared_id;

use codec::{VerbatimEncoder, decode};
use document::Library;
use document::edit::Choices;
use yrs::updates::encoder::{Encode, Encoder};
use yrs::{
    ClientID, Doc, ID, IdSet, OffsetKind, Options, ReadTxn, StateVector, Transact, Update, WriteTxn,
};

document::export_type!(Yjs);

pub struct Yjs;

impl Library for Yjs {
    const NAME: &'static str = "yjs";
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    const VALUE: &'static str = "a Yjs update in format v1";
    const FUEL: u64 = 400_000_000;
    const MEMORY_BYTES: u64 = 128 << 20;

    fn merge(values: &[&[u8]]) -> Result<Vec<u8>, String> {
        let mut ids = Ids::default();
        let doc = new_doc(0);
        let mut txn = doc.transact_mut();
        let mut updates = Vec::new();
        for value in values {
            let update = decode(value)?;
            ids.add(&update);
            updates.push(update);
        }
        if ids.has_repeats {
            shared_id::check(values)?;
        }
        for update in updates {
            txn.apply_update(update)
                .map_err(|error| error.to_string())?;
        }
        let pending = txn.prune_pending();
        txn.commit();

        let mut encoder = VerbatimEncoder::new();
        txn.encode_state_as_update(&StateVector::default(), &mut encoder);
        let Some(pending) = pending else {
            return Ok(ids.replace_deletions(encoder.to_vec(), &txn.snapshot().delete_set));
        };
        let all = Update::merge_updates([decode(&encoder.to_vec())?, pending]);
        // Releases of yrs have lost insertions in this function.
        if all.insertions(true) != ids.inserted {
            return Err("yrs would lose insertions that wait for earlier ones".into());
        }
        let mut encoder = VerbatimEncoder::new();
        all.encode(&mut encoder);
        Ok(ids.replace_deletions(encoder.to_vec(), all.delete_set()))
    }

    fn check(value: &[u8]) -> Result<(), String> {
        // This comes first, because its errors have the advice on other formats.
        decode(value)?;
        blocks::read(value)?;
        Self::merge(&[value]).map(drop)
    }

    fn view(state: Vec<u8>) -> Result<Vec<u8>, String> {
        decode(&state)?;
        Ok(state)
    }

    fn fingerprint(value: &[u8]) -> Result<Vec<u8>, String> {
        let mut ids = Ids::default();
        ids.add(&decode(value)?);
        Ok([ids.inserted.encode_v1(), ids.deleted.encode_v1()].concat())
    }

    fn edit(state: Option<&[u8]>, actor: u32, choices: Choices) -> Option<Vec<u8>> {
        editor::edit(state, actor, choices)
    }
}

/// What some updates insert, and what they say is deleted.
#[derive(Default)]
struct Ids {
    inserted: IdSet,
    deleted: IdSet,
    /// Two of the updates have an insertion with the same id.
    has_repeats: bool,
}

impl Ids {
    fn add(&mut self, update: &Update) {
        let inserted = update.insertions(true);
        self.has_repeats = self.has_repeats || !inserted.intersect(&self.inserted).is_empty();
        self.inserted.merge_with(inserted);
        // Range by range, because a decoded set may be unsorted or have ranges that touch.
        for (&client, ranges) in update.delete_set().iter() {
            for range in ranges.iter().filter(|range| !range.is_empty()) {
                let start = ID::new(client, range.start);
                self.deleted.insert(start, range.end - range.start);
            }
        }
    }

    /// Replaces the deletions at the end of an encoded update.
    ///
    /// A document also lists those that it infers, such as the loser of two values for one key. While updates are missing, they
    /// depend on the order of arrival. Every client infers them again.
    fn replace_deletions(&self, mut update: Vec<u8>, listed: &IdSet) -> Vec<u8> {
        update.truncate(update.len() - listed.encode_v1().len());
        update.extend(self.deleted.encode_v1());
        update
    }
}

/// A document that counts text as Yjs does, and makes no edit of its own: cleaning up formatting would delete.
fn new_doc(client: u32) -> Doc {
    Doc::with_options(Options {
        offset_kind: OffsetKind::Utf16,
        cleanup_formatting: false,
        ..Options::with_guid_and_client_id("".into(), ClientID::new(client.into()))
    })
}
