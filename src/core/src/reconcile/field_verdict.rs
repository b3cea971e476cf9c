//! What a resolver's answer means in a bucket that merges edits.
//!
//! Invariant: it decides the conflicting fields and nothing else, so it cannot delete the document either.

use super::answer::{Answer, Resolution};
use super::verdict::{Verdict, check_resolution, merged_version};
use crate::bucket::Binding;
use crate::causality::version::{Content, Version};
use crate::limits::VALUE_BYTES_MAX;
use rejoin_edits::{Layout, decide, narrow};
use rejoin_json::Json;
use std::collections::BTreeSet;

/// Like `check_resolution`, in a bucket that has a layout if it merges edits.
pub fn check_field_resolution(
    layout: Option<&Layout>,
    answer: Answer,
    binding: &Binding,
    siblings: &[Version],
    value_bytes_max: usize,
) -> Verdict {
    match layout {
        Some(layout) => believe_fields(answer, binding, siblings, layout),
        None => check_resolution(answer, binding, siblings, value_bytes_max),
    }
}

/// Like `check_resolution`, for the variants of one document.
pub fn believe_fields(
    answer: Answer,
    binding: &Binding,
    variants: &[Version],
    layout: &Layout,
) -> Verdict {
    let (answer, fuel) = match check_resolution(answer, binding, variants, VALUE_BYTES_MAX) {
        Verdict::One { version, fuel } => (version, fuel),
        siblings => return siblings,
    };
    let parsed = Vec::from_iter(variants.iter().filter_map(json));
    match json(&answer).map(|answer| decide(&parsed, &answer, layout)) {
        Some(Ok(document)) => Verdict::One {
            version: Version {
                merged_by: Some(binding.digest),
                ..merged_version(document.compact().into(), variants)
            },
            fuel,
        },
        Some(Err(path)) => Verdict::Siblings {
            reason: format!("the resolver's result has no value for {path:.200}"),
        },
        None => Verdict::Siblings {
            reason: "the resolver's result is not a JSON document".to_owned(),
        },
    }
}

/// The siblings that remain after an answer that has left some fields out. They differ only in those.
pub fn undecided(answer: &Answer, variants: &[Version], layout: &Layout) -> Option<Vec<Version>> {
    let Answer::Resolved {
        resolution: Resolution::Merged(answer),
        ..
    } = answer
    else {
        return None;
    };
    let parsed: Vec<_> = variants.iter().map(json).collect::<Option<_>>()?;
    let mut known = BTreeSet::new();
    let documents = narrow(&parsed, &Json::parse(answer).ok()?, layout);
    let siblings = documents
        .iter()
        .zip(variants)
        .map(|(document, variant)| Version {
            content: Content::Value(document.compact().into()),
            ..variant.clone()
        });
    Some(Vec::from_iter(
        siblings.filter(|sibling| known.insert(sibling.content.clone())),
    ))
    .filter(|siblings| siblings.len() > 1)
}

fn json(version: &Version) -> Option<Json<'_>> {
    Json::parse(version.bytes()?).ok()
}
