//! The data type `loro`.
//!
//! A merged value is one update with the whole history. A snapshot would leave out the changes whose predecessors are missing,
//! and making one replays concurrent edits. So the merge works on the history alone, and never computes the content.
//!
//! Invariant: the result holds every operation of every value.

mod blob;
mod editor;

use document::Library;
use document::edit::Choices;
use loro::{EncodedBlobMode, ExportMode, LoroDoc};

document::export_type!(Loro);

pub struct Loro;

impl Library for Loro {
    const NAME: &'static str = "loro";
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    const VALUE: &'static str = "a Loro update or full snapshot";
    const FUEL: u64 = 400_000_000;
    const MEMORY_BYTES: u64 = 128 << 20;

    fn merge(values: &[&[u8]]) -> Result<Vec<u8>, String> {
        let doc = load_history(values)?;
        let applied = doc.export(ExportMode::all_updates()).map_err(text)?;
        Ok(match doc.export_pending_updates().map_err(text)? {
            Some(pending) => blob::update(&[blob::body(&applied), blob::body(&pending)].concat()),
            None => applied,
        })
    }

    fn view(state: Vec<u8>) -> Result<Vec<u8>, String> {
        blob::check(&state)?;
        Ok(state)
    }

    /// The ids of all operations, as sorted ranges that do not touch.
    fn fingerprint(value: &[u8]) -> Result<Vec<u8>, String> {
        let doc = load_history(&[value])?;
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

fn load_history(values: &[&[u8]]) -> Result<LoroDoc, String> {
    let doc = LoroDoc::new();
    doc.detach();
    for value in values {
        blob::check(value)?;
        if !blob::is_update(value) {
            let meta = LoroDoc::decode_import_blob_meta(value, false).map_err(text)?;
            if meta.mode == EncodedBlobMode::ShallowSnapshot {
                return Err("a shallow snapshot lacks the history that a merge needs".into());
            }
        }
        doc.import(value).map_err(text)?;
    }
    Ok(doc)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
