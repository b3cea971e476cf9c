//! What a question came to, in a form that can be compared and shown.
//!
//! Invariant: two outcomes are equal exactly if a node would store, or show, the same bytes.

use super::bounds::{SHOWN_BYTES_MAX, SHOWN_JSON_BYTES_MAX};
use rejoin_core::causality::version::Version;

/// What one question, or several of them, came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialOutcome {
    /// One version stands for all.
    One(Version),
    /// The siblings stay, as the plugin chose.
    Kept,
    /// No usable answer, and every node gets none.
    Failed(String),
    Accepted,
    /// By the validator: code and message.
    Refused(String),
    /// With the fuel that it took.
    Priced(Box<TrialOutcome>, u64),
}

impl TrialOutcome {
    /// Where this expected outcome and another first differ, if both are values and `shown` cuts that off.
    pub fn first_difference(&self, got: &Self) -> Option<String> {
        first_difference(self.value()?, got.value()?)
    }

    pub(super) fn value(&self) -> Option<&[u8]> {
        match self {
            Self::One(version) => version.bytes().map(|bytes| &bytes[..]),
            Self::Priced(outcome, _) => outcome.value(),
            _ => None,
        }
    }
}

/// What became of one law on one list.
#[expect(clippy::large_enum_variant, reason = "one lives at a time")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    Holds,
    /// The plugin kept siblings, or the list is too short: nothing can be said.
    Unchecked,
    Broken {
        expected: TrialOutcome,
        got: TrialOutcome,
    },
}

impl Finding {
    /// Compares two outcomes that a law says are one. Where siblings were kept, there is nothing to compare.
    pub(super) fn of(expected: TrialOutcome, got: TrialOutcome) -> Self {
        match (&expected, &got) {
            (TrialOutcome::Kept, _) | (_, TrialOutcome::Kept) => Self::Unchecked,
            _ if expected == got => Self::Holds,
            _ => Self::Broken { expected, got },
        }
    }

    pub fn is_broken(&self) -> bool {
        matches!(self, Self::Broken { .. })
    }
}

impl std::fmt::Display for TrialOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::One(version) => f.write_str(&shown(version)),
            Self::Kept => f.write_str("the siblings are kept"),
            Self::Failed(why) => f.write_str(why),
            Self::Accepted => f.write_str("accepted"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Priced(outcome, fuel) => write!(f, "{outcome} with {fuel} units of fuel"),
        }
    }
}

/// Where two values first differ, with the bytes around that. `None` if they are equal, or if `shown` has the difference.
pub fn first_difference(expected: &[u8], got: &[u8]) -> Option<String> {
    let common = expected
        .iter()
        .zip(got)
        .take_while(|(left, right)| left == right)
        .count();
    if common < SHOWN_BYTES_MAX || expected == got {
        return None;
    }
    let start = common - SHOWN_BYTES_MAX / 4;
    let [expected, got] = [expected, got].map(|value| {
        let end = value.len().min(common + SHOWN_BYTES_MAX / 2);
        let rest = if end < value.len() { "…" } else { "" };
        format!("…\"{}\"{rest}", value[start..end].escape_ascii())
    });
    Some(format!(
        "first difference at offset {common}: expected {expected}, got {got}"
    ))
}

/// A value that is meant to be JSON, without quotes around it.
pub(super) fn shown_json(version: &Version) -> String {
    let Some(Ok(text)) = version.bytes().map(|bytes| std::str::from_utf8(bytes)) else {
        return shown(version);
    };
    match text.floor_char_boundary(SHOWN_JSON_BYTES_MAX) {
        0 => "an empty value".to_owned(),
        end if end < text.len() => format!("{}… ({} bytes)", &text[..end], text.len()),
        _ => text.to_owned(),
    }
}

/// A version in a few words: the value, and whatever else it has.
pub fn shown(version: &Version) -> String {
    let Some(bytes) = version.bytes() else {
        return "a delete".to_owned();
    };
    let cut = &bytes[..bytes.len().min(SHOWN_BYTES_MAX)];
    let rest = match bytes.len() > cut.len() {
        true => format!("… ({} bytes)", bytes.len()),
        false => String::new(),
    };
    let mut text = match std::str::from_utf8(cut) {
        Ok(text) => format!("{text:?}{rest}"),
        Err(_) => format!("0x{}{rest}", hex::encode(cut)),
    };
    text += &format!(" at {}", version.written_at_ms);
    if !version.content_type.is_empty() {
        text += &format!(" as {:?}", version.content_type);
    }
    if !version.metadata.is_empty() {
        text += &format!(" with {:?}", version.metadata);
    }
    text
}
