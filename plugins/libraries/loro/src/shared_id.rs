//! Finds two different operations with one id, as two clients with the same peer id make them.
//!
//! The library compares what it imports with its history only if the import also brings something new. Otherwise it drops the
//! operations as known. So they are imported once more, together with an operation that is new.

use crate::{blob, load_history, text};
use loro::{ExportMode, LoroDoc};

/// Requires that the history of `doc` agrees with `value`. Adds an operation to it, so call this after the export.
pub fn check(doc: &LoroDoc, value: &[u8]) -> Result<(), String> {
    let exported;
    let update = if blob::is_update(value) {
        value
    } else {
        let (snapshot, _) = load_history(&[value])?;
        exported = snapshot.export(ExportMode::all_updates()).map_err(text)?;
        &exported
    };
    let probe = new_operation(doc)?;
    let both = blob::update(&[blob::body(update), blob::body(&probe)].concat());
    doc.import(&both).map(drop).map_err(text)
}

/// An update of a peer that `doc` does not know.
fn new_operation(doc: &LoroDoc) -> Result<Vec<u8>, String> {
    let known = doc.oplog_vv();
    // The library reserves the highest id, and people choose low ones.
    let peer = (0..u64::MAX).rev().find(|peer| known.get(peer).is_none());
    let probe = LoroDoc::new();
    probe.set_peer_id(peer.unwrap_or_default()).map_err(text)?;
    probe.get_map("probe").insert("", true).map_err(text)?;
    probe.export(ExportMode::all_updates()).map_err(text)
}
