//! The codes and messages with which a value is refused.
//!
//! Invariant: a message quotes names from the value, but none of its strings or numbers. The value may be the result of a merge,
//! which the writer need not be allowed to read.

use crate::exports::rejoin::plugin::validator::Refusal;
use jsonschema::ValidationError;
use jsonschema::error::ValidationErrorKind;
use std::borrow::Cow;

pub const BAD_PARAMS: &str = "bad-params";
/// Each part of a message, so that the node, which shows 1 KiB, does not cut off the last part.
const PART_BYTES_MAX: usize = 160;

pub fn bad_params(message: String) -> Refusal {
    Refusal {
        code: BAD_PARAMS.to_owned(),
        message,
    }
}

pub fn not_json(error: &serde_json::Error) -> Refusal {
    Refusal {
        code: "not-json".to_owned(),
        message: format!("the value cannot be read as JSON: {error}"),
    }
}

/// The code is the keyword whose rule is broken. `root` is the pointer of the value within what was validated.
pub fn invalid(error: &ValidationError<'_>, root: &str) -> Refusal {
    let mut message = describe(error, root);
    if let Some(cause) = deepest_cause(error) {
        message += "; in the closest alternative, ";
        message += &describe(cause, root);
    }
    Refusal {
        code: error.kind().keyword().to_owned(),
        message,
    }
}

/// A pattern was given up, at a place that the crate does not report.
pub fn undecided(error: &ValidationError<'_>) -> Refusal {
    Refusal {
        code: "pattern".to_owned(),
        message: format!(
            "a pattern needs too much backtracking for a string of the value (rule #{})",
            shortened(error.schema_path().as_str())
        ),
    }
}

/// The beginning of a long text.
pub fn shortened(text: &str) -> Cow<'_, str> {
    if text.len() <= PART_BYTES_MAX {
        return text.into();
    }
    format!("{}...", &text[..text.floor_char_boundary(PART_BYTES_MAX)]).into()
}

fn describe(error: &ValidationError<'_>, root: &str) -> String {
    let pointer = error.instance_path().as_str();
    let place = match pointer.strip_prefix(root).unwrap_or(pointer) {
        "" => "the top level",
        pointer => pointer,
    };
    format!(
        "at {}: {} (rule #{})",
        shortened(place),
        shortened(&error.masked().to_string()),
        shortened(error.schema_path().as_str())
    )
}

/// If no alternative of `anyOf` or `oneOf` fits: the first of their errors that lie deepest in the value.
fn deepest_cause<'e>(error: &'e ValidationError<'_>) -> Option<&'e ValidationError<'static>> {
    let (ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context }) =
        error.kind()
    else {
        return None;
    };
    let firsts = context.iter().rev().filter_map(|errors| errors.first());
    firsts
        .map(|first| deepest_cause(first).unwrap_or(first))
        .max_by_key(|cause| {
            // An alternative of another type is the least likely to be meant.
            let is_same_type = !matches!(cause.kind(), ValidationErrorKind::Type { .. });
            (cause.instance_path().segments().count(), is_same_type)
        })
}
