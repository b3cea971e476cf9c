//! The changes of a document that were voided or overruled, as long as its versions or its merge log have them.
//!
//! A save lists those that it drops in one more input of its merge log entry, because the other inputs do not say what its writer saw.

use super::document;
use super::object::Object;
use super::version::Version;
use rejoin_edits::{Layout, LostChange, MergeSteps};
use rejoin_json::Json;
use std::collections::BTreeSet;

const CONTENT_TYPE: &str = "application/vnd.rejoin.lost-changes+json";
pub const STEPS_CONTENT_TYPE: &str = "application/vnd.rejoin.merge-steps+json";

/// The input for the merge log. None if nothing was lost.
pub fn note(lost: &[LostChange], wall_ms: u64) -> Option<Version> {
    (!lost.is_empty()).then(|| Version {
        content_type: CONTENT_TYPE.to_owned(),
        ..Version::value(LostChange::encode_all(lost), wall_ms)
    })
}

/// The input that says what a three-way save has done. None if it has done nothing of note.
pub fn steps_note(steps: &MergeSteps, wall_ms: u64) -> Option<Version> {
    (!steps.0.is_empty()).then(|| Version {
        content_type: STEPS_CONTENT_TYPE.to_owned(),
        ..Version::value(steps.encode(), wall_ms)
    })
}

/// `shown` is what a get makes of the object, and `logged` are the inputs of its merge log. Damaged stamps add nothing.
pub fn all<'v>(
    object: &Object,
    shown: &[Version],
    logged: impl Iterator<Item = &'v Version>,
    layout: &Layout,
    wall_ms: u64,
) -> BTreeSet<LostChange> {
    let notes = logged.filter(|input| input.content_type == CONTENT_TYPE);
    let notes = notes.filter_map(Version::bytes);
    let mut lost = BTreeSet::from_iter(notes.flat_map(|bytes| LostChange::decode_all(bytes)));
    if let Ok((mut document, voided)) = document::joined_with_voided(object, None, wall_ms) {
        lost.extend(voided);
        if let [only] = shown
            && let Some(Ok(only)) = only.bytes().map(|bytes| Json::parse(bytes))
        {
            lost.extend(document.overruled(&only, layout));
        }
    }
    lost
}
