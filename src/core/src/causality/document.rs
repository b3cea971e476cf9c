//! The one document that the versions of a key join to, in a bucket that merges edits.
//!
//! Invariant: the same versions give the same bytes on every node, and reading them stores nothing (invariant 6).

use super::context::Context;
use super::dot::Dot;
use super::object::Object;
use super::shown_documents::ShownDocuments;
use super::version::{Content, Version};
use crate::limits::edits::VARIANTS_BYTES_MAX;
use rejoin_edits::{Damaged, Document, Layout, LostChange};
use rejoin_json::Json;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The versions that take part, the latest first. The object must have its shared expiry.
pub fn inputs(object: &Object, wall_ms: u64) -> Vec<(Dot, &Version)> {
    let mut inputs = Vec::from_iter(
        object
            .versions()
            .filter(|(_, version)| !version.is_expired(wall_ms)),
    );
    inputs.sort_by_key(|(dot, version)| Reverse((version.written_at_ms, *dot)));
    inputs
}

/// It has the choices of this rule, and of no other.
pub fn joined(object: &Object, rule: Option<u64>, wall_ms: u64) -> Result<Document<'_>, Damaged> {
    joined_with_voided(object, rule, wall_ms).map(|(document, _)| document)
}

/// The same, with the changes that the join voids. Of several lineages, it is the latest that has a document.
pub fn joined_with_voided(
    object: &Object,
    rule: Option<u64>,
    wall_ms: u64,
) -> Result<(Document<'_>, Vec<LostChange>), Damaged> {
    let mut deleted = None;
    for lineage in lineages(&inputs(object, wall_ms)) {
        let joined = join(&lineage, rule)?;
        if joined.0.exists() {
            return Ok(joined);
        }
        deleted.get_or_insert(joined);
    }
    let mut joined = deleted.unwrap_or_default();
    joined.0.follow_rule(rule);
    Ok(joined)
}

/// Whether the key has concurrent documents that are never joined, because a three-way save has missed one of them.
pub fn has_rival_lineages(object: &Object, wall_ms: u64) -> bool {
    let mut live = object.live(wall_ms).map(lineage_of);
    (live.next()).is_some_and(|first| live.any(|other| other != first))
        || stranded(&lineages(&inputs(object, wall_ms))).is_ok_and(|it| !it.is_empty())
}

/// The time and the writer's document of each save that waits for a document of another lineage, and so for ever.
fn stranded(lineages: &[Vec<&Version>]) -> Result<Vec<(u64, String)>, Damaged> {
    if lineages.len() < 2 {
        return Ok(Vec::new());
    }
    let documents = lineages.iter().map(|it| Ok(join(it, None)?.0));
    let documents: Vec<_> = documents.collect::<Result<_, Damaged>>()?;
    let (shown, waiting): (Vec<_>, Vec<_>) = documents.iter().partition(|it| it.exists());
    let mut saves = BTreeSet::new();
    for waiting in waiting {
        saves.extend(shown.iter().flat_map(|it| waiting.waiting_for(it)));
    }
    Ok(Vec::from_iter(
        (saves.into_iter()).map(|(at_ms, text)| (at_ms, text.to_owned())),
    ))
}

fn lineage_of(version: &Version) -> Option<u64> {
    version.stamps.as_ref()?.summary().lineage
}

/// The inputs that can be joined with each other, in their order.
fn lineages<'v>(inputs: &[(Dot, &'v Version)]) -> Vec<Vec<&'v Version>> {
    let mut all: Vec<Vec<&Version>> = Vec::new();
    for (_, version) in inputs {
        match all
            .iter_mut()
            .find(|it| lineage_of(it[0]) == lineage_of(version))
        {
            Some(lineage) => lineage.push(version),
            None => all.push(vec![version]),
        }
    }
    all
}

fn join<'v>(
    lineage: &[&'v Version],
    rule: Option<u64>,
) -> Result<(Document<'v>, Vec<LostChange>), Damaged> {
    let mut voided = Vec::new();
    let mut documents = lineage.iter().map(|version| load(version));
    let mut joined = documents.next().transpose()?.unwrap_or_default();
    joined.follow_rule(rule);
    for document in documents {
        voided.extend(joined.join(document?));
    }
    Ok((joined, voided))
}

/// The context for a reader who gets these values of the object, in a bucket of any kind.
pub fn context_of(object: &Object, shown: &[Version]) -> Context {
    let mut context = object.context();
    if object.values().any(|value| value.stamps.is_some()) {
        context.documents = fingerprints(shown, object);
    }
    context
}

/// Parses only the documents that the object does not store as they are.
pub fn fingerprints<'v>(
    shown: impl IntoIterator<Item = &'v Version>,
    object: &Object,
) -> ShownDocuments {
    let fingerprint = |shown: &Version| {
        let same = object.values().find(|it| it.content == shown.content);
        let noted = same.and_then(|it| it.stamps.as_ref()?.summary().fingerprint);
        noted.or_else(|| Some(Json::parse(shown.bytes()?).ok()?.fingerprint()))
    };
    ShownDocuments::new(shown.into_iter().filter_map(fingerprint))
}

/// Whether the object has values that no reader sees, because a concurrent delete has removed their document.
pub fn is_voided(object: &Object) -> bool {
    object.versions().nth(1).is_some()
        && object.values().any(|value| value.stamps.is_some())
        && joined(object, None, 0).is_ok_and(|mut document| document.view(&Layout::Auto).is_none())
}

/// Whether two texts are one document, apart from white space and the order of fields.
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    let canonical = |text| Json::parse(text).ok().map(|json| json.canonical());
    canonical(one).is_some_and(|one| Some(one) == canonical(other))
}

pub fn load(version: &Version) -> Result<Document<'_>, Damaged> {
    Document::load(
        version.bytes().map(|bytes| &bytes[..]),
        version.stamps.as_ref().ok_or(Damaged)?.bytes(),
    )
}

/// What a key shows before its resolver is asked.
#[derive(Debug, Default)]
pub struct DocumentVariants {
    /// Without stamps: nothing, one document, or several that differ only where fields have concurrent values.
    pub versions: Vec<Version>,
    /// They show something that the resolver has chosen for an earlier save.
    pub has_choices: bool,
    /// They come from several lineages, so no rule may choose among their fields.
    pub are_whole: bool,
}

/// The variants with all concurrent values, whatever a resolver has chosen among them. The first has the latest.
pub fn variants(object: &Object, layout: &Layout, wall_ms: u64) -> Result<Vec<Version>, Damaged> {
    variants_under(object, layout, || None, wall_ms).map(|variants| variants.versions)
}

/// The variants in which this rule's stored choices stand for their values.
pub fn variants_under(
    object: &Object,
    layout: &Layout,
    rule: impl Fn() -> Option<u64>,
    wall_ms: u64,
) -> Result<DocumentVariants, Damaged> {
    let mut all = DocumentVariants::default();
    let lineages = lineages(&inputs(object, wall_ms));
    for lineage in &lineages {
        let own = variants_of(lineage, layout, &rule)?;
        all.are_whole |= !all.versions.is_empty() && !own.versions.is_empty();
        all.has_choices |= own.has_choices;
        all.versions.extend(own.versions);
    }
    for (written_at_ms, text) in stranded(&lineages)? {
        let sibling = all.versions.first().map(|labels| Version {
            content: Content::Value(text.into()),
            written_at_ms,
            ..labels.clone()
        });
        all.versions.extend(sibling);
        all.are_whole = true;
    }
    Ok(all)
}

fn variants_of(
    inputs: &[&Version],
    layout: &Layout,
    rule: impl Fn() -> Option<u64>,
) -> Result<DocumentVariants, Damaged> {
    let Some(latest) = inputs.iter().find(|version| !version.is_tombstone()) else {
        return Ok(DocumentVariants::default());
    };
    let plain = Version {
        stamps: None,
        trail: None,
        ..(*latest).clone()
    };
    if inputs.len() == 1
        && let Some(summary) = latest.stamps.as_ref().map(|stamps| stamps.summary())
        && (summary.is_plain || summary.decided_by.is_some_and(|by| Some(by) == rule()))
    {
        return Ok(DocumentVariants {
            versions: vec![plain],
            has_choices: summary.has_conflict,
            are_whole: false,
        });
    }
    let (mut document, _) = join(inputs, rule())?;
    let Some(view) = document.view(layout) else {
        return Ok(DocumentVariants::default());
    };
    let mut variants = Vec::new();
    let mut bytes = 0;
    for index in 0..view.variants() {
        let (json, at_ms) = view.variant(index);
        let text = json.compact();
        bytes += text.len();
        // No save gets this far, but the sides of a partition together can. Only the oldest values are left out then.
        if bytes > 4 * VARIANTS_BYTES_MAX && index > 1 {
            break;
        }
        variants.push(Version {
            content: Content::Value(text.into()),
            written_at_ms: if index == 0 {
                plain.written_at_ms
            } else {
                at_ms
            },
            ..plain.clone()
        });
    }
    Ok(DocumentVariants {
        versions: variants,
        has_choices: view.has_choices(),
        are_whole: false,
    })
}
