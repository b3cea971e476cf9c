//! The part of `Cluster.Explain` that is about the fields of a document, in a bucket that merges edits.
//!
//! Invariant: its size does not grow with the document.

use rejoin_core::bucket::Properties;
use rejoin_core::causality::document::variants;
use rejoin_core::causality::lifetime::with_shared_expiry;
use rejoin_core::causality::lost_changes::STEPS_CONTENT_TYPE;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::GetReply;
use rejoin_core::coordinator::shown::policy_inputs;
use rejoin_edits::{Layout, MergeSteps, without_latest};
use rejoin_json::Json;
use rejoin_wire::key_value::encode_value;
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};

/// More than a person reads. The reply has the whole versions too.
const FIELDS_MAX: usize = 100;
const VALUES_MAX: usize = 16;
const VALUE_CHARS_MAX: usize = 1_000;

/// The documents among which the bucket's policy chooses; none if there is no choice.
pub fn rivals(found: &GetReply, properties: &Properties, wall_ms: u64) -> Vec<proto::Value> {
    let object = Object::from_parts(&found.context, found.siblings.iter().cloned());
    let inputs = policy_inputs(&object, properties, wall_ms);
    let is_choice = inputs.len() > 1;
    inputs
        .into_iter()
        .filter(|_| is_choice)
        .map(encode_value)
        .collect()
}

/// The fields with concurrent values, and what the get has chosen.
pub fn conflicts(found: &GetReply, layout: &Layout, wall_ms: u64) -> Vec<proto::FieldValues> {
    let object = Object::from_parts(&found.context, found.siblings.iter().cloned());
    let all = variants(
        &with_shared_expiry(&object),
        &without_latest(layout),
        wall_ms,
    )
    .unwrap_or_default();
    let shown = parse(&found.versions);
    let undecided = rejoin_edits::conflicts(&shown, None, layout);
    rejoin_edits::conflicts(&parse(&all), shown.first(), layout)
        .into_iter()
        .take(FIELDS_MAX)
        .map(|field| proto::FieldValues {
            values: field.values.into_iter().take(VALUES_MAX).map(cut).collect(),
            chosen: field
                .chosen
                .filter(|_| undecided.iter().all(|open| open.path != field.path))
                .map(cut),
            path: field.path,
        })
        .collect()
}

/// What the replicas' versions and merge logs have, and the document lacks.
pub fn removed(
    found: &GetReply,
    replicas: &[proto::ReplicaView],
    layout: &Layout,
) -> Vec<proto::FieldValues> {
    let stored = replicas
        .iter()
        .flat_map(|replica| &replica.siblings)
        .filter(|version| {
            found
                .siblings
                .iter()
                .any(|(dot, _)| dot.to_string() == version.dot)
        });
    let logged = replicas
        .iter()
        .flat_map(|replica| &replica.retained)
        .flat_map(|merge| &merge.inputs);
    let texts = BTreeSet::from_iter(
        stored
            .chain(logged)
            .filter_map(|version| Some(&version.value.as_ref()?.value[..])),
    );
    let shown = parse(&found.versions);
    let mut fields: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for earlier in texts.into_iter().flat_map(Json::parse) {
        rejoin_edits::removed(&earlier, shown.first(), layout, &mut |path, value| {
            if fields
                .get(path)
                .map_or(fields.len() < FIELDS_MAX, |values| {
                    values.len() < VALUES_MAX
                })
            {
                fields
                    .entry(path.to_owned())
                    .or_default()
                    .insert(cut(value.compact()));
            }
        });
    }
    fields
        .into_iter()
        .map(|(path, values)| proto::FieldValues {
            path,
            values: Vec::from_iter(values),
            chosen: None,
        })
        .collect()
}

/// Takes the notes of three-way saves out of the replicas' merge logs.
pub fn take_steps(replicas: &mut [proto::ReplicaView]) -> Vec<proto::SaveStep> {
    let mut notes = BTreeMap::new();
    for merge in replicas.iter_mut().flat_map(|it| &mut it.retained) {
        let is_note = |it: &mut proto::Sibling| {
            it.value
                .as_ref()
                .is_some_and(|it| it.content_type == STEPS_CONTENT_TYPE)
        };
        for note in merge
            .inputs
            .extract_if(.., is_note)
            .filter_map(|it| it.value)
        {
            notes.insert((merge.merged_at_ms, merge.dot.clone()), note.value);
        }
    }
    let mut all = Vec::new();
    for ((saved_at_ms, dot), note) in notes {
        all.extend(
            MergeSteps::decode(&note)
                .0
                .into_iter()
                .map(|step| proto::SaveStep {
                    dot: dot.clone(),
                    saved_at_ms,
                    path: step.path,
                    by: step.by,
                    values: step.values.into_iter().collect(),
                }),
        );
    }
    all.split_off(all.len().saturating_sub(FIELDS_MAX))
}

fn parse(versions: &[Version]) -> Vec<Json<'_>> {
    versions
        .iter()
        .filter_map(|version| Json::parse(version.bytes()?).ok())
        .collect()
}

fn cut(mut value: String) -> String {
    if let Some((end, _)) = value.char_indices().nth(VALUE_CHARS_MAX) {
        value.replace_range(end.., "...");
    }
    value
}
