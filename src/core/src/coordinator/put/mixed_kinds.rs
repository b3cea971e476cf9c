//! Notices numbers and strings under one key of the types `max` and `min`, where one kind always beats the other.

use crate::bucket::Properties;
use crate::coordinator::warning::Warning;

pub fn takes_offers(properties: &Properties) -> bool {
    let data_type = properties.data_type.as_ref();
    data_type.is_some_and(|data_type| ["max", "min"].contains(&data_type.name.as_str()))
}

/// For an operation that the type has accepted, and the view before it.
pub fn mixed_offer(operation: &[u8], earlier: &[u8]) -> Option<Warning> {
    let is_string = ends_in_string(operation.trim_ascii_end().strip_suffix(b"}")?)?;
    (is_string != ends_in_string(earlier)?).then_some(Warning::MixedOffer { is_string })
}

/// None if the JSON ends in neither a string nor a number.
fn ends_in_string(json: &[u8]) -> Option<bool> {
    let last = *json.trim_ascii_end().last()?;
    (last == b'"' || last.is_ascii_digit()).then_some(last == b'"')
}
