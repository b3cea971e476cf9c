//! What a write does beyond the change that its validator is shown (`docs/validators.md`).
//!
//! Whoever may delete a value may do anything to it, so each of these has to pass the validator as a delete.

use crate::bucket::Properties;
use crate::causality::version::Version;
use crate::coordinator::request::{PutRequest, WriteKind};
use crate::limits::writes::GUARDED_ROOM_PARTS;
use bytes::Bytes;
use rejoin_json::{Json, JsonError};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SideEffect {
    /// The previous value expires sooner.
    Shortening,
    /// The caller has chosen an early end for the new value.
    NamedExpiry,
    /// Other bytes that read the same.
    Respelling,
    /// Beside another change, an integer is now written as a float, on which typed readers fail.
    IntegerAsFloat,
    /// One of the two values is JSON, but they cannot be compared exactly.
    Incomparable,
    /// The new value has a byte order mark, on which many readers fail, and the previous one has none.
    ByteOrderMark,
    /// A field holds another kind of value than before. That counts only if the resolver cannot merge the two values.
    OtherKind,
    /// Another state with the same view.
    HiddenState,
    /// The state takes the last of the room that its view seems to leave.
    Filling,
    /// A save takes the last of the room for adding a field again.
    Crowding,
}

/// Finds the side effects of one write. The default finds none.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SideEffects {
    guards_expiry: bool,
    /// If the caller has named an expiry: when a new key would have expired otherwise.
    usual_end_ms: Option<u64>,
    guards_bytes: bool,
    /// Also in a typed bucket or a document, where a client chooses no other bytes.
    guards_integers: bool,
    /// All that a built-in type can hide is bookkeeping, which does harm only by filling the key.
    guards_state: bool,
    /// 0 unless an operation makes the state larger.
    grown_state_bytes: usize,
    value_bytes_max: usize,
    is_crowding: bool,
}

impl SideEffects {
    /// For a write that stores `next` in place of `live`.
    pub fn new(
        request: &PutRequest,
        next: &Version,
        live: &[Version],
        properties: &Properties,
    ) -> Self {
        if !properties.sees_outcomes() || next.is_tombstone() {
            return Self::default();
        }
        let guards_change =
            properties.checks_unseen() && live.iter().all(|value| value.content != next.content);
        let changes_state =
            guards_change && properties.is_typed() && request.terms.kind == WriteKind::Operation;
        let bytes = |state: &Version| state.bytes().map_or(0, Bytes::len);
        let usual_end_ms = next
            .written_at_ms
            .saturating_add(properties.ttl_ms.unwrap_or(u64::MAX));
        Self {
            is_crowding: false,
            guards_expiry: true,
            usual_end_ms: request
                .names_expiry(properties.ttl_ms)
                .then_some(usual_end_ms),
            guards_bytes: guards_change && !properties.has_one_state() && !request.terms.is_admin,
            guards_integers: guards_change && !request.terms.is_admin,
            // An exact state records every operation, so each would count.
            guards_state: changes_state
                && !properties.has_built_in_resolver
                && !properties.is_exact(),
            grown_state_bytes: if changes_state && bytes(next) > live.iter().map(bytes).sum() {
                bytes(next)
            } else {
                0
            },
            value_bytes_max: properties.value_bytes_max,
        }
    }

    /// For a save that adds or sets a field beside very many others.
    pub fn note_crowding(&mut self) {
        self.is_crowding = true;
    }

    /// Given the two values as the validator has seen them. The last is to be judged first.
    pub fn between(&self, previous: Option<&Version>, next: &Version) -> Vec<SideEffect> {
        let is_named = self
            .usual_end_ms
            .is_some_and(|usual_ms| end_ms(next) < previous.map_or(usual_ms, end_ms));
        let named = is_named.then_some(SideEffect::NamedExpiry);
        named
            .into_iter()
            .chain(previous.and_then(|previous| self.on_previous(previous, next)))
            .collect()
    }

    fn on_previous(&self, previous: &Version, next: &Version) -> Option<SideEffect> {
        let (before, after) = previous.bytes().zip(next.bytes())?;
        if self.guards_expiry && end_ms(next) < end_ms(previous) {
            Some(SideEffect::Shortening)
        } else if self.guards_state && rejoin_json::read_alike(before, after) {
            Some(SideEffect::HiddenState)
        } else if self.grown_state_bytes
            > self.value_bytes_max
                - self.value_bytes_max.saturating_sub(after.len()) / GUARDED_ROOM_PARTS
        {
            Some(SideEffect::Filling)
        } else if self.is_crowding {
            Some(SideEffect::Crowding)
        } else if self.guards_bytes {
            unseen_change(before, after)
        } else if self.guards_integers {
            let (before, after) = Json::parse(before).ok().zip(Json::parse(after).ok())?;
            after
                .respells_integer_of(&before)
                .then_some(SideEffect::IntegerAsFloat)
        } else {
            None
        }
    }
}

impl SideEffect {
    /// What the client is told before the validator's own message.
    pub fn explanation(self) -> &'static str {
        match self {
            Self::Shortening => {
                "the write's time to live, or else the bucket's, makes the key expire sooner (name a longer one, or 0 for none), which counts as a delete: "
            }
            Self::NamedExpiry => {
                "the write's time to live ends the new value early (leave it out), which counts as a delete: "
            }
            Self::Respelling => {
                "the key has this value already, in other bytes; the validator cannot see the difference, so replacing them counts as a delete: "
            }
            Self::IntegerAsFloat => {
                "the value writes a stored integer with a fraction or an exponent, which the validator cannot see (write it as it was), so it counts as a delete: "
            }
            Self::Incomparable => {
                "the stored value and the new one cannot be compared exactly as JSON, so unless an admin writes it, this counts as a delete: "
            }
            Self::ByteOrderMark => {
                "the value adds a byte order mark, which the validator cannot see (leave it out), so it counts as a delete: "
            }
            Self::OtherKind => {
                "a field gets another kind of value, with which the resolver could not merge other clients' puts, so this counts as a delete: "
            }
            Self::Crowding => {
                "very many saves have added this field without seeing each other (get the document, and save from that), so adding it again counts as a delete: "
            }
            Self::Filling => {
                "the key's state is nearly full, which the validator cannot see from its view, so growing it counts as a delete: "
            }
            Self::HiddenState => {
                "the operation changes the key's state but not its view, which the validator cannot judge, so it counts as a delete: "
            }
        }
    }
}

fn unseen_change(before: &[u8], after: &[u8]) -> Option<SideEffect> {
    match (Json::parse(before), Json::parse(after)) {
        // They are equal only after an upgrade.
        _ if before == after => Some(SideEffect::Respelling),
        (Err(JsonError::Malformed(_)), _) => None,
        _ if after.starts_with(BYTE_ORDER_MARK) && !before.starts_with(BYTE_ORDER_MARK) => {
            Some(SideEffect::ByteOrderMark)
        }
        (Ok(before), Ok(after)) if before.rounded_number().is_none() => {
            if before == after {
                Some(SideEffect::Respelling)
            } else if after.respells_integer_of(&before) {
                Some(SideEffect::IntegerAsFloat)
            } else {
                after
                    .changes_kind_of(&before)
                    .then_some(SideEffect::OtherKind)
            }
        }
        // Plain text can happen to be a number.
        (Ok(Json::Scalar(_)), Err(_)) => None,
        _ => Some(SideEffect::Incomparable),
    }
}

fn end_ms(version: &Version) -> u64 {
    version.expires_at_ms.unwrap_or(u64::MAX)
}
