//! Keeps numbers and strings from meeting under one key of the types `max` and `min`, where one kind would always beat the other.

use crate::bucket::Properties;
use crate::coordinator::put::decide::verdicts::check_outcome;
use crate::coordinator::request::{PutError, PutRequest};
use crate::reconcile::update::{TypeRefusal, UpdateEffect, UpdateOutcome};

pub fn takes_offers(properties: &Properties) -> bool {
    let data_type = properties.data_type();
    properties.has_built_in_resolver
        && data_type.is_some_and(|data_type| ["max", "min"].contains(&data_type.name.as_str()))
}

pub fn check_offer(request: &PutRequest, effect: &UpdateEffect) -> Result<(), PutError> {
    let UpdateEffect::Shown {
        earlier: Some(earlier),
        ..
    } = effect
    else {
        return Ok(());
    };
    let offer = request.version.bytes();
    match offer.and_then(|offer| mixed_offer(offer, earlier)) {
        Some(refusal) => check_outcome(Some(UpdateOutcome::Refused(refusal))),
        None => Ok(()),
    }
}

/// For an operation that the type has accepted, and the view before it.
fn mixed_offer(operation: &[u8], earlier: &[u8]) -> Option<TypeRefusal> {
    let is_string = ends_in_string(operation.trim_ascii_end().strip_suffix(b"}")?)?;
    let [offer, key] = if is_string {
        ["string", "number"]
    } else {
        ["number", "string"]
    };
    (is_string != ends_in_string(earlier)?).then(|| TypeRefusal {
        code: "mixed-kinds".to_owned(),
        message: format!("the offer is a {offer}, but the key has a {key}; offer a {key}, or delete the key if it has the wrong kind"),
    })
}

/// None if the JSON ends in neither a string nor a number.
fn ends_in_string(json: &[u8]) -> Option<bool> {
    let last = *json.trim_ascii_end().last()?;
    (last == b'"' || last.is_ascii_digit()).then_some(last == b'"')
}
