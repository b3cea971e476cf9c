//! Refuses JSON that says more than a validator of the level `stored` would read from it.
//!
//! Invariant: the verdict does not depend on the validator's language.

use rejoin_core::causality::version::{Content, Version};
use rejoin_core::limits::writes::PADDING_SLACK_BYTES;
use rejoin_core::reconcile::answer::Judgement;
use rejoin_core::reconcile::review::ReviewedWrite;
use rejoin_json::{Json, JsonError};

/// What pretty-printers indent each level by, at most.
const INDENT_BYTES: usize = 4;
/// A line break, spaces around a colon, and a few zeros after a decimal point.
const LINE_BYTES: usize = 8;

pub(super) fn refusal(write: &ReviewedWrite) -> Option<Judgement> {
    let parts = [
        ("the operation", write.operation.as_ref()),
        ("the value", write.next.bytes()),
    ];
    parts
        .into_iter()
        .filter(|_| !write.is_document)
        .find_map(|(what, bytes)| {
            Some(Judgement::Refused {
                code: "inexact".to_owned(),
                message: format!("{what} {}", flaw(bytes?)?),
            })
        })
}

/// Most JSON readers fail on a byte order mark, and a validator would then find no owner in the value.
pub(super) fn drop_byte_order_mark(value: &mut Version) {
    if let Content::Value(bytes) = &mut value.content
        && let Some(rest) = bytes.strip_prefix("\u{feff}".as_bytes())
        && !matches!(Json::parse(bytes), Err(JsonError::Malformed(_)))
    {
        *bytes = bytes.slice_ref(rest);
    }
}

pub(super) fn flaw(bytes: &[u8]) -> Option<String> {
    let json = match Json::parse(bytes) {
        Ok(json) => json,
        // The validator gets these bytes, and decides what they mean.
        Err(JsonError::Malformed(_)) => return None,
        Err(error) => {
            return Some(format!(
                "{error}, so its readers may not see what the validator sees"
            ));
        }
    };
    if let Some(number) = json.rounded_number() {
        return Some(format!(
            "has the number {number:.40}, which the validator would read rounded; send it with fewer digits, or as a string"
        ));
    }
    if bytes.len() <= PADDING_SLACK_BYTES {
        return None;
    }
    if long_spelling_bytes(&json, 0) > PADDING_SLACK_BYTES {
        return Some(
            "has numbers or strings that are spelled far longer than they need to be; send them without needless zeros and escapes".to_owned(),
        );
    }
    let canonical = json.canonical();
    (bytes.len() > usual_bytes(&canonical) + layout_bytes(&json, 0) + PADDING_SLACK_BYTES).then(|| {
        format!("has {} bytes, of which the validator would see only {}; send it with less white space", bytes.len(), canonical.len())
    })
}

/// What numbers and strings take beyond their own allowances. If one could use those of other fields, whoever removed these
/// fields later would be refused for its padding.
fn long_spelling_bytes(json: &Json, depth: usize) -> usize {
    match json {
        Json::Scalar(text) if text.len() <= LINE_BYTES => 0,
        Json::Scalar(text) => text
            .len()
            .saturating_sub(usual_bytes(&json.canonical()) + layout_bytes(json, depth)),
        Json::Array(items) => items
            .iter()
            .map(|item| long_spelling_bytes(item, depth + 1))
            .sum(),
        Json::Object(fields) => fields
            .iter()
            .map(|(_, field)| long_spelling_bytes(field, depth + 1))
            .sum(),
    }
}

fn usual_bytes(canonical: &str) -> usize {
    canonical.len() + canonical.bytes().map(escape_bytes).sum::<usize>()
}

/// What the usual encoders may add by escaping a byte.
fn escape_bytes(byte: u8) -> usize {
    match byte {
        b'<' | b'>' | b'&' | b'\'' | b'+' | b'=' | b'`' | b'\\' => 5,
        b'/' | 0x80.. => 2,
        _ => 0,
    }
}

/// The white space of a value that has each part on a line of its own.
fn layout_bytes(json: &Json, depth: usize) -> usize {
    let line = depth * INDENT_BYTES + LINE_BYTES;
    let parts: usize = match json {
        Json::Scalar(_) => return line,
        Json::Array(items) => items.iter().map(|item| layout_bytes(item, depth + 1)).sum(),
        Json::Object(fields) => fields
            .iter()
            .map(|(_, field)| layout_bytes(field, depth + 1))
            .sum(),
    };
    2 * line + parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn indentation_passes_but_a_long_text_pays_for_no_padding() {
        let matrix = format!("{:#}", json!({"a": {"b": vec![vec![0; 50]; 50]}}));
        assert_eq!(
            flaw(
                matrix
                    .replace("  ", "    ")
                    .replace('\n', "\r\n")
                    .as_bytes()
            ),
            None
        );
        let post = json!({"text": "x".repeat(135_000)}).to_string();
        assert_eq!(flaw(post.replace('x', "\\u00e9").as_bytes()), None);
        assert!(flaw(post.replace('x', "\\u0078").as_bytes()).is_some());
        assert!(flaw((post + &" ".repeat(9_000)).as_bytes()).is_some());
    }

    #[test]
    fn accepted_padding_stays_acceptable_when_other_fields_are_removed() {
        let mut accepted = 0;
        for length in (4_000..4_400).step_by(20) {
            let number = format!("5.{}", "0".repeat(length));
            for padded in [number, format!(r#""{}""#, r"\u0061".repeat(length / 5))] {
                let before = format!(r#"{{"tags":["a","b","c","d","e","f"],"rating":{padded}}}"#);
                if flaw(before.as_bytes()).is_none() {
                    accepted += 1;
                    assert_eq!(flaw(format!(r#"{{"rating":{padded}}}"#).as_bytes()), None);
                }
            }
        }
        assert!((1..40).contains(&accepted));
    }
}
