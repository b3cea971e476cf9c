//! Checks the value of a put before its key is read, so that a bad one costs no replica anything, and holds up no other write.
//!
//! Invariant: what it finds does not depend on the key, so it holds however often the write is decided. A put that may be a repeat is
//! not refused here, because its first attempt may have been stored under an earlier rule.

use super::guests::PluginCalls;
use super::review::{Review, judge};
use super::verdicts::{
    check_parsed, check_raw_state, check_state, enforce, unmergeable, unvalidated, upgrade_refusal,
};
use crate::bucket::{Binding, Properties};
use crate::causality::version::Version;
use crate::coordinator::put::needs::is_reviewed;
use crate::coordinator::request::{PutError, PutRequest};
use crate::coordinator::warning::Warning;
use crate::reconcile::answer::Answer;
use crate::reconcile::question::Ask;
use bytes::Bytes;

/// What is known of a put before its key is read.
#[derive(Debug, Clone, Default)]
pub struct CheckedValue {
    /// The client has chosen the expiry, and not the bucket.
    pub names_expiry: bool,
    /// The value in the resolver's current format, if the validator needs that and it differs.
    pub upgraded: Option<Bytes>,
    /// From a validator that only warns.
    pub warning: Option<Warning>,
    /// Why the put is refused, unless it turns out to be a repeat.
    pub refusal: Option<PutError>,
}

/// Most puts have nothing to ask, and need no task.
pub fn needs_value_check(request: &PutRequest, bucket: &Properties) -> bool {
    !request.version.is_tombstone()
        && (bucket.parses_puts || bucket.is_typed() || bucket.validator.is_some())
}

pub async fn check_value(
    request: &PutRequest,
    mut checked: CheckedValue,
    guests: &PluginCalls,
) -> Result<CheckedValue, PutError> {
    let may_be_repeat = request.tag().is_some() || request.terms.token.is_some();
    match examine(request, guests).await {
        Ok(upgraded) => checked.upgraded = upgraded,
        Err(error) if may_be_repeat && error.is_verdict() => checked.refusal = Some(error),
        Err(error) => return Err(error),
    }
    checked.warning = guests.take_warning();
    Ok(checked)
}

/// Returns the upgraded value, if the validator needs one and it differs.
async fn examine(request: &PutRequest, guests: &PluginCalls) -> Result<Option<Bytes>, PutError> {
    let bucket = &*guests.bucket;
    if bucket.sees_outcomes() {
        check_raw_state(request, bucket).or_else(|error| enforce(error, guests))?;
    }
    if let Some((resolver, value)) = bucket.policy.resolver().zip(request.version.bytes()) {
        if bucket.parses_puts {
            check_parsed(guests.ask(resolver, Ask::Parse(value.clone())).await)?;
        }
        if bucket.is_typed() {
            check_state(guests.ask(resolver, Ask::View(value.clone())).await)?;
        }
    }
    let mut upgraded = None;
    if let Some(upgrader) = bucket.upgrader() {
        match upgrade(&request.version, upgrader, guests).await {
            Ok(value) => upgraded = Some(value).filter(|it| Some(it) != request.version.bytes()),
            Err(error) => enforce(error, guests)?,
        }
    }
    if !is_reviewed(request, bucket) {
        let review = Review::of_client(request, request.version.clone(), &[], bucket);
        judge(review, guests).await?;
    }
    Ok(upgraded)
}

async fn upgrade(
    value: &Version,
    upgrader: &Binding,
    guests: &PluginCalls,
) -> Result<Bytes, PutError> {
    let ask = Ask::Upgrade {
        value: Box::new(value.clone()),
        must_merge: true,
    };
    match guests.ask(upgrader, ask).await {
        Answer::Viewed { view, .. } => view.map(|it| it.value).map_err(upgrade_refusal),
        Answer::Failed(failure) if failure.is_deterministic() => {
            Err(unmergeable(&failure.to_string()))
        }
        Answer::Failed(failure) => Err(unvalidated(&failure)),
        _ => Err(PutError::Unvalidated(
            "the resolver gave no upgraded value".to_owned(),
        )),
    }
}
