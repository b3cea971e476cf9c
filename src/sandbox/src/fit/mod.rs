//! Tells without calling a script that it could merge a value. `plugins/script/runtime/fit.js` has the script's own check, and
//! writes the summary that this one follows.
//!
//! Invariant: a value passes only if the script has no warning for it. The script is asked about all others, so any doubt may
//! count as a failure here.

mod comparable;
mod rule;
mod scalar;
mod shape;
mod timestamp;

use rejoin_edits::DocumentError;
use rejoin_json::Json;
use rule::FitRule;
use serde::Deserialize;
use shape::FitShape;

/// From a script's extra `script-fit`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FitTest {
    shape: FitShape,
    /// If `merge` is a rule of the module "rejoin". Any other `merge` is not called for one value.
    rule: Option<FitRule>,
    /// Scripts that 0.5.0 has packed have this field.
    #[serde(default, rename = "times")]
    _times: serde_json::Value,
    /// The members of all objects that the script uses, and that no value may name.
    clashes: Vec<String>,
    /// As JSON. They say which values are ordinary. Only a script that takes the extra `doubtful` has this field.
    examples: Option<Vec<String>>,
}

impl FitTest {
    /// None also for the summary of a later release that tests more.
    pub fn parse(summary: &str) -> Option<Self> {
        serde_json::from_str(summary).ok()
    }

    pub fn passes(&self, value: &[u8]) -> bool {
        Json::parse(value).is_ok_and(|value| {
            self.shape.admits(&value)
                && self.rule.as_ref().is_none_or(|rule| rule.takes(&value))
                && value.rounded_number().is_none()
                && !self.may_clash(&value)
        })
    }

    /// Whether `merge` is a rule of the module "rejoin".
    pub fn has_rule(&self) -> bool {
        self.rule.is_some()
    }

    /// The extra `doubtful`: an array with the parts of a value that the rule may be unable to compare with others, and with the same
    /// parts of the previous value. None if the script has to search the values itself.
    pub fn doubtful(&self, value: &[u8], previous: Option<&[u8]>) -> Option<String> {
        let rule = self.rule.as_ref()?;
        let examples = self.examples.as_ref()?.iter();
        let examples = examples.map(|text| Json::parse(text.as_bytes()).ok());
        let examples = examples.collect::<Option<Vec<_>>>()?;
        let value = Json::parse(value).ok()?;
        let previous = previous.and_then(|bytes| Json::parse(bytes).ok());
        let parts = comparable::doubts(rule, &value, previous.as_ref(), &Vec::from_iter(&examples));
        let parts = parts.into_iter().flat_map(|(new, old)| [Some(new), old]);
        Some(Json::Array(parts.flatten().collect()).compact())
    }

    /// Fails for an item under `byId` whose id is null or empty.
    pub fn check_ids(&self, value: &[u8]) -> Result<(), DocumentError> {
        match (&self.rule, Json::parse(value)) {
            (Some(rule), Ok(value)) => rule.check_ids(&value),
            _ => Ok(()),
        }
    }

    fn may_clash(&self, value: &Json) -> bool {
        !self.clashes.is_empty() && {
            let text = value.canonical();
            self.clashes.iter().any(|name| text.contains(name))
        }
    }
}
