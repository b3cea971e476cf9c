//! How settings with a unit are read and written, and the bounds that they must keep.
//!
//! `rejoin_system::units` has the syntax.
//!
//! Invariant: a duration is a whole number of milliseconds, which is what the core counts in.

use super::error::ConfigError;
use rejoin_system::units::{format_bytes, format_duration, parse_bytes, parse_duration};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::time::Duration;

/// A size, or `"auto"` for a share of the node's memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum CacheSize {
    Auto,
    Bytes(u64),
}

impl TryFrom<String> for CacheSize {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("auto") {
            return Ok(Self::Auto);
        }
        parse_bytes(&text)
            .map(Self::Bytes)
            .map_err(|error| format!("{error}, or `auto`"))
    }
}

impl From<CacheSize> for String {
    fn from(size: CacheSize) -> Self {
        match size {
            CacheSize::Auto => "auto".to_owned(),
            CacheSize::Bytes(bytes) => format_bytes(bytes),
        }
    }
}

/// The check that a setting lies within its bounds.
pub struct RangeCheck {
    field: &'static str,
    found: u64,
    allowed: RangeInclusive<u64>,
    write: fn(u64) -> String,
    /// What 0 means, if it is allowed besides.
    zero: Option<&'static str>,
}

impl RangeCheck {
    pub fn number(field: &'static str, found: u64, allowed: RangeInclusive<u64>) -> Self {
        Self {
            field,
            found,
            allowed,
            write: |number| number.to_string(),
            zero: None,
        }
    }

    pub fn size(field: &'static str, found: usize, allowed: RangeInclusive<u64>) -> Self {
        Self {
            write: format_bytes,
            ..Self::number(field, found as u64, allowed)
        }
    }

    pub fn duration(field: &'static str, found: Duration, allowed_ms: RangeInclusive<u64>) -> Self {
        Self {
            write: |ms| format_duration(Duration::from_millis(ms)),
            ..Self::number(field, milliseconds(found), allowed_ms)
        }
    }

    /// Also allows 0, with this meaning.
    pub fn or_zero(self, meaning: &'static str) -> Self {
        Self {
            zero: Some(meaning),
            ..self
        }
    }

    pub fn run(self) -> Result<(), ConfigError> {
        if self.allowed.contains(&self.found) || (self.found == 0 && self.zero.is_some()) {
            return Ok(());
        }
        let write = self.write;
        let (min, max) = (write(*self.allowed.start()), write(*self.allowed.end()));
        Err(ConfigError::OutOfRange {
            field: self.field,
            found: write(self.found),
            allowed: match self.zero {
                Some(meaning) => format!("{min} to {max}, or 0 {meaning}"),
                None => format!("{min} to {max}"),
            },
        })
    }
}

pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A fraction of a millisecond would become 0, which turns some things off.
fn whole_milliseconds(text: &str) -> Result<Duration, String> {
    let duration = parse_duration(text).map_err(|error| error.to_string())?;
    match duration.subsec_nanos().is_multiple_of(1_000_000) {
        true => Ok(duration),
        false => Err(format!("`{text}` is not a whole number of milliseconds")),
    }
}

/// A duration: `"30s"`.
pub mod duration {
    use crate::config::quantities::whole_milliseconds;
    use rejoin_system::units::format_duration;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use std::time::Duration;

    pub fn serialize<S: Serializer>(value: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format_duration(*value))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        whole_milliseconds(&String::deserialize(from)?).map_err(D::Error::custom)
    }
}

/// A duration with a sign, as milliseconds: `"-1h"`.
pub mod offset {
    use crate::config::quantities::whole_milliseconds;
    use rejoin_system::units::format_duration;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use std::time::Duration;

    pub fn serialize<S: Serializer>(ms: &i64, to: S) -> Result<S::Ok, S::Error> {
        let sign = if *ms < 0 { "-" } else { "" };
        let length = format_duration(Duration::from_millis(ms.unsigned_abs()));
        to.serialize_str(&format!("{sign}{length}"))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
        let text = String::deserialize(from)?;
        let (sign, length) = text
            .strip_prefix('-')
            .map_or((1, &*text), |rest| (-1, rest));
        let length = whole_milliseconds(length).map_err(D::Error::custom)?;
        let ms = i64::try_from(length.as_millis()).map_err(D::Error::custom)?;
        Ok(sign * ms)
    }
}

/// A size: `"64MiB"`, or a number of bytes.
pub mod size {
    use rejoin_system::units::{format_bytes, parse_bytes};
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &usize, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format_bytes(*bytes as u64))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<usize, D::Error> {
        // The `config` crate hands a number over as text when asked for text.
        let bytes = parse_bytes(&String::deserialize(from)?).map_err(D::Error::custom)?;
        usize::try_from(bytes).map_err(D::Error::custom)
    }
}
