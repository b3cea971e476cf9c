//! Refuses JSON that says more than a validator of the level `stored` would read from it.
//!
//! Invariant: the verdict does not depend on the validator's language.

use rejoin_core::limits::writes::{PADDING_FACTOR_MAX, PADDING_SLACK_BYTES};
use rejoin_core::reconcile::answer::Judgement;
use rejoin_core::reconcile::review::ReviewedWrite;
use rejoin_json::{Json, JsonError};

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

fn flaw(bytes: &[u8]) -> Option<String> {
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
    let needed = json.canonical().len();
    (bytes.len() > PADDING_FACTOR_MAX * needed + PADDING_SLACK_BYTES).then(|| {
        format!("has {} bytes, of which the validator would see only {needed}; send it with less white space", bytes.len())
    })
}
