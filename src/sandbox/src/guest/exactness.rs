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
    let canonical = json.canonical();
    let escapes: usize = canonical.bytes().map(escape_bytes).sum();
    (bytes.len() > canonical.len() + escapes + layout_bytes(&json, 0) + PADDING_SLACK_BYTES).then(|| {
        format!("has {} bytes, of which the validator would see only {}; send it with less white space", bytes.len(), canonical.len())
    })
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
}
