//! Finds the parts of a schema that its dialect would make the validator ignore.
//!
//! A keyword that no draft defines is an annotation, and passes.
//!
//! Invariant: every subschema is looked at once, also one that only a reference leads to.

use jsonschema::Draft::{self, Draft4, Draft6, Draft7, Draft201909, Draft202012};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The keywords that state a rule in some drafts only.
const DRAFTS_OF_KEYWORDS: [(&str, RangeInclusive<Draft>); 14] = [
    ("additionalItems", Draft4..=Draft201909),
    ("const", Draft6..=Draft202012),
    ("contains", Draft6..=Draft202012),
    ("propertyNames", Draft6..=Draft202012),
    ("if", Draft7..=Draft202012),
    ("dependentRequired", Draft201909..=Draft202012),
    ("dependentSchemas", Draft201909..=Draft202012),
    ("maxContains", Draft201909..=Draft202012),
    ("minContains", Draft201909..=Draft202012),
    ("unevaluatedItems", Draft201909..=Draft202012),
    ("unevaluatedProperties", Draft201909..=Draft202012),
    ("$recursiveRef", Draft201909..=Draft201909),
    ("$dynamicRef", Draft202012..=Draft202012),
    ("prefixItems", Draft202012..=Draft202012),
];

const VOCABULARY_PREFIXES: [&str; 2] = [
    "https://json-schema.org/draft/2019-09/vocab/",
    "https://json-schema.org/draft/2020-12/vocab/",
];

/// The standard vocabularies, without those that require `format` to be checked.
const VOCABULARIES: [&str; 7] = [
    "applicator",
    "content",
    "core",
    "format-annotation",
    "meta-data",
    "unevaluated",
    "validation",
];

/// The error names the first dialect, vocabulary or keyword that cannot be enforced.
pub fn check(root: &Value) -> Result<(), String> {
    for (schema, draft) in subschemas(root) {
        if draft == Draft::Unknown {
            return Err(format!(
                "the dialect {} is unknown; `$schema` must name draft 4, 6, 7, 2019-09 or 2020-12",
                schema["$schema"]
            ));
        }
        check_vocabularies(schema)?;
        check_keywords(schema, draft)?;
    }
    Ok(())
}

/// The root and every schema in it, each with its draft.
pub fn subschemas(root: &Value) -> impl Iterator<Item = (&Value, Draft)> {
    let mut visited = BTreeSet::new();
    let mut pending = vec![(root, Draft::default())];
    std::iter::from_fn(move || {
        let (schema, enclosing) = std::iter::from_fn(|| pending.pop())
            .find(|(schema, _)| visited.insert(std::ptr::from_ref(*schema)))?;
        let draft = enclosing.detect(schema);
        let pointer = schema["$ref"]
            .as_str()
            .and_then(|uri| uri.strip_prefix('#'));
        let target = pointer.and_then(|pointer| root.pointer(pointer));
        let children = target.into_iter().chain(draft.subresources_of(schema));
        pending.extend(children.map(|child| (child, draft)));
        Some((schema, draft))
    })
}

fn check_vocabularies(schema: &Value) -> Result<(), String> {
    for (uri, is_required) in schema["$vocabulary"].as_object().into_iter().flatten() {
        let mut names = VOCABULARY_PREFIXES
            .iter()
            .filter_map(|prefix| uri.strip_prefix(prefix));
        if *is_required == true && !names.any(|name| VOCABULARIES.contains(&name)) {
            return Err(format!(
                "the schema requires the vocabulary {uri:?}, which this validator cannot enforce"
            ));
        }
    }
    Ok(())
}

fn check_keywords(schema: &Value, draft: Draft) -> Result<(), String> {
    for (keyword, drafts) in &DRAFTS_OF_KEYWORDS {
        if schema.get(keyword).is_some() && !drafts.contains(&draft) {
            return Err(format!(
                "`{keyword}` would be ignored in draft {}; remove it, or name draft {} in `$schema`",
                name(draft),
                name(*drafts.end())
            ));
        }
    }
    Ok(())
}

fn name(draft: Draft) -> &'static str {
    match draft {
        Draft4 => "4",
        Draft6 => "6",
        Draft7 => "7",
        Draft201909 => "2019-09",
        _ => "2020-12",
    }
}
