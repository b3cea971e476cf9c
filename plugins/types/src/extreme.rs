//! The types `max` and `min`: the greatest or the least of all values offered.
//!
//! Numbers compare exactly, timestamps by time, other strings by code point, and every number is less than every string.
//!
//! Invariant: the state is one offered value, in its canonical text.

use crate::codec::{Decoder, Encoder, Format};
use crate::{DataType, Delta, Refusal, Writer, operation};
use jiff::Timestamp;
use mergeable::json::Json;

pub type Max = Extreme<true>;
pub type Min = Extreme<false>;

pub struct Extreme<const IS_MAX: bool>;

impl<const IS_MAX: bool> DataType for Extreme<IS_MAX> {
    // A plain resolver has the name `max`.
    const NAME: &'static str = if IS_MAX { "max-type" } else { "min" };
    const USAGE: &'static str = r#"{"offer": NUMBER or STRING}"#;
    const OPERATIONS: &'static [&'static str] = &[
        r#"{"offer":9}"#,
        r#"{"offer":10}"#,
        r#"{"offer":-2.5}"#,
        r#"{"offer":1e30}"#,
        r#"{"offer":"2026-01-31"}"#,
        r#"{"offer":"2026-02-01T12:00:00+05:00"}"#,
        r#"{"offer":"2026-02-01T10:00:00Z"}"#,
    ];

    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal> {
        let is_greater = rank(Self::decode(one)?) > rank(Self::decode(other)?);
        Ok(if is_greater == IS_MAX { one } else { other }.to_vec())
    }

    fn apply(_state: Option<&[u8]>, operation: &[u8], _by: Writer) -> Result<Delta, Refusal> {
        let [Some(offer @ (Json::Number(_) | Json::String(_)))] =
            operation::read(operation, ["offer"])?
        else {
            return Err(operation::needs("offer", "a number or a string"));
        };
        let mut delta = Encoder::new(Self::KIND, Format::First);
        delta.bytes(&operation::canonical(&offer)?);
        Ok(Delta {
            state: delta.finish(),
            needs_latest: false,
        })
    }

    fn view(state: &[u8]) -> Result<Vec<u8>, Refusal> {
        Ok(Self::decode(state)?.to_bytes())
    }
}

impl<const IS_MAX: bool> Extreme<IS_MAX> {
    const KIND: u8 = if IS_MAX { b'>' } else { b'<' };

    fn decode(state: &[u8]) -> Result<Json<'_>, Refusal> {
        let mut decoder =
            Decoder::new(Self::KIND, Format::First, state).ok_or(Refusal::InvalidState)?;
        match operation::stored(decoder.bytes().ok_or(Refusal::InvalidState)?)? {
            value @ (Json::Number(_) | Json::String(_)) if decoder.is_done() => Ok(value),
            _ => Err(Refusal::InvalidState),
        }
    }
}

/// A timestamp takes the place of its time in UTC, written with all digits. The value itself breaks ties.
fn rank(value: Json<'_>) -> (Json<'_>, Json<'_>) {
    let time = match &value {
        Json::String(text) => text.parse::<Timestamp>().ok(),
        _ => None,
    };
    let place = time.map_or_else(
        || value.clone(),
        |time| Json::String(format!("{time:.9}").into()),
    );
    (place, value)
}
