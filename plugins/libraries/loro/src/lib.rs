//! The data type `loro`.
//!
//! A merged value is one update with the whole history. A snapshot would leave out the changes whose predecessors are missing,
//! and making one replays concurrent edits. So the merge works on the history alone. Only snapshots are compressed, so
//! it makes one if the update would be too large.
//!
//! Invariant: the result holds every operation of every value.

mod blob;
mod editor;
mod shared_id;

use document::edit::Choices;
use document::{Library, merged_bytes_max};
use loro::{EncodedBlobMode, ExportMode, LoroDoc};

document::export_type!(Loro);

pub struct Loro;

impl Library for Loro {
    const NAME: &'static str = "loro";
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    const VALUE: &'static str = "a Loro update or full snapshot";
    // A snapshot is compressed: a few kilobytes can hold a text of a megabyte.
    const FUEL: u64 = 2_000_000_000;
    const MEMORY_BYTES: u64 = 256 << 20;

    fn merge(values: &[&[u8]]) -> Result<Vec<u8>, String> {
        let (doc, uncompared) = load_history(values)?;
        let applied = doc.export(ExportMode::all_updates()).map_err(text)?;
        let merged = match doc.export_pending_updates().map_err(text)? {
            Some(pending) => blob::update(&[blob::body(&applied), blob::body(&pending)].concat()),
            None if needs_compression(values, applied.len()) => {
                std::cmp::min_by_key(applied, snapshot(values)?, Vec::len)
            }
            None => applied,
        };
        for value in uncompared {
            shared_id::check(&doc, value)?;
        }
        Ok(merged)
    }

    fn check(value: &[u8]) -> Result<(), String> {
        let (doc, _) = load_history(&[value])?;
        doc.export(ExportMode::all_updates()).map_err(text)?;
        doc.export_pending_updates().map_err(text)?;
        // A key's first value is stored as it is, and clients take the content from a snapshot instead of computing it.
        if !blob::is_update(value) {
            LoroDoc::from_snapshot(value)
                .map_err(text)?
                .get_deep_value();
        }
        Ok(())
    }

    fn view(state: Vec<u8>) -> Result<Vec<u8>, String> {
        blob::check(&state)?;
        Ok(state)
    }

    /// The ids of all operations, as sorted ranges that do not touch.
    fn fingerprint(value: &[u8]) -> Result<Vec<u8>, String> {
        let (doc, _) = load_history(&[value])?;
        let mut spans = Vec::from_iter(doc.oplog_vv().iter().map(|(&peer, &end)| (peer, 0, end)));
        if let Some(pending) = doc.export_pending_updates().map_err(text)? {
            // The metadata of a whole update hides its gaps. A block has none.
            for block in blob::blocks(&pending) {
                let meta = LoroDoc::decode_import_blob_meta(&block, false).map_err(text)?;
                for (&peer, &start) in meta.partial_start_vv.iter() {
                    spans.push((peer, start, meta.partial_end_vv[&peer]));
                }
            }
        }
        spans.retain(|(_, start, end)| start < end);
        spans.sort();
        spans.dedup_by(|(peer, start, end), kept| {
            let touches = *peer == kept.0 && *start <= kept.2;
            if touches {
                kept.2 = kept.2.max(*end);
            }
            touches
        });
        let lines = spans
            .iter()
            .map(|(peer, start, end)| format!("{peer}:{start}-{end} "));
        Ok(lines.collect::<String>().into_bytes())
    }

    fn edit(state: Option<&[u8]>, actor: u32, choices: Choices) -> Option<Vec<u8>> {
        editor::edit(state, actor, choices)
    }
}

/// Also returns the values that the library may not have compared with the others.
fn load_history<'a>(values: &[&'a [u8]]) -> Result<(LoroDoc, Vec<&'a [u8]>), String> {
    let doc = LoroDoc::new();
    doc.detach();
    let mut uncompared = Vec::new();
    for &value in values {
        blob::check(value)?;
        if !blob::is_update(value) {
            let meta = LoroDoc::decode_import_blob_meta(value, false).map_err(text)?;
            if meta.mode == EncodedBlobMode::ShallowSnapshot {
                return Err("a shallow snapshot lacks the history that a merge needs".into());
            }
        }
        let before = doc.oplog_vv();
        let status = doc.import(value).map_err(text)?;
        if status.pending.is_some() || doc.oplog_vv() == before {
            uncompared.push(value);
        }
    }
    Ok((doc, uncompared))
}

/// Whether the update is too large only because a snapshot among the values was compressed.
fn needs_compression(values: &[&[u8]], update_bytes: usize) -> bool {
    let given: usize = values.iter().map(|value| value.len()).sum();
    (given..update_bytes).contains(&merged_bytes_max(values))
        && !values.iter().all(|value| blob::is_update(value))
}

/// Starts from the content of a snapshot among the values. Computing it from the history takes far more time and memory.
fn snapshot(values: &[&[u8]]) -> Result<Vec<u8>, String> {
    let mut values = values.to_vec();
    values.sort_by_key(|value| blob::is_update(value));
    let doc = LoroDoc::new();
    for value in values {
        doc.import(value).map_err(text)?;
    }
    doc.export(ExportMode::Snapshot).map_err(text)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
