//! Gives all spellings of a JSON operation one writer in an exact bucket, so that a retry counts once however it is serialised.
//!
//! Invariant: states hold hashes of the canonical text, so it must never change.

use rejoin_core::reconcile::update::{Update, exact_actor};
use serde_json::Value;
use std::collections::BTreeMap;

/// Below this, a float tells all integers apart.
const INTEGRAL_FLOAT_MAX: f64 = (1u64 << 53) as f64;

/// The same operation under the writer of its canonical text; none if it has that writer already, or needs none.
pub(super) fn respelled(update: &Update) -> Option<Update> {
    let request_id = update.request_id.as_ref()?;
    let json = update
        .operation
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(&update.operation);
    let text = canonical(&serde_json::from_slice(json).ok()?);
    let mut other = update.clone();
    other.by.actor = exact_actor(request_id, text.as_bytes());
    (other.by != update.by).then_some(other)
}

/// Without spaces, and with sorted names. The parser has bounded the depth.
fn canonical(value: &Value) -> String {
    match value {
        Value::Array(items) => format!(
            "[{}]",
            Vec::from_iter(items.iter().map(canonical)).join(",")
        ),
        Value::Object(fields) => {
            let fields = BTreeMap::from_iter(fields).into_iter();
            let fields = fields.map(|(name, value)| {
                format!("{}:{}", Value::from(name.as_str()), canonical(value))
            });
            format!("{{{}}}", Vec::from_iter(fields).join(","))
        }
        _ => match value.as_f64().filter(|_| value.is_f64()) {
            Some(number) if number.fract() == 0.0 && number.abs() < INTEGRAL_FLOAT_MAX => {
                (number as i64).to_string()
            }
            Some(number) => number.to_string(),
            None => value.to_string(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_text_stays_as_it_is() {
        let given = r#" { "b": [5e1, 50.0, -0.0, 1.50, 9007199254740993], "\u0061": {"\/\n": "\u00e9", "": null} } "#;
        assert_eq!(
            canonical(&serde_json::from_str(given).unwrap()),
            r#"{"a":{"":null,"/\n":"é"},"b":[50,50,0,1.5,9007199254740993]}"#
        );
    }
}
