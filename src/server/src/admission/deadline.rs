//! The deadline of a request, from the header that gRPC clients send.
//!
//! A write is also charged the pauses that it may have waited through before it was read (`pauses`). A read is not: answering it
//! late harms nobody, whereas the charge is an upper bound, and could refuse a read that has only just arrived.
//!
//! Invariant: a request has between 1 ms and `DEADLINE_MAX_MS`, whatever its client asked for; the stream of a
//! batch may have longer, each of its requests may not.

use super::pauses::Arrival;
use crate::reason::Reason;
use crate::status::{self, invalid};
use rejoin_core::coordinator::request::PutError;
use rejoin_core::limits::{DEADLINE_DEFAULT_MS, DEADLINE_MAX_MS};
use std::time::{Duration, Instant};
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

/// The part of a client's deadline that is reserved for sending the response.
pub const RETURN_MS: u64 = 20;

/// Milliseconds that the node may take.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn timeout_ms(metadata: &MetadataMap) -> Result<u64, Status> {
    Ok(asked_ms(metadata)?.map_or(DEADLINE_DEFAULT_MS, own_ms))
}

/// The part of a client's timeout that the node may take.
fn own_ms(asked_ms: u64) -> u64 {
    let asked_ms = asked_ms.min(DEADLINE_MAX_MS);
    asked_ms.saturating_sub(RETURN_MS.min(asked_ms / 2)).max(1)
}

/// Refuses a request that changes something if its deadline may have passed while it waited.
pub fn check_write(deadline: Deadline) -> Result<(), Status> {
    if deadline.instant() > Instant::now() {
        return Ok(());
    }
    // Not `DEADLINE`: the client may still be waiting, and should then retry.
    let why = "the deadline passed while the request waited at this node";
    Err(status::of_put(PutError::NotStored(why.to_owned())))
}

/// The timeout that the client asks for; a stream may have any timeout.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn asked_ms(metadata: &MetadataMap) -> Result<Option<u64>, Status> {
    header_ms(metadata.as_ref())
}

/// The same before the request is decoded.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn header_ms(headers: &http::HeaderMap) -> Result<Option<u64>, Status> {
    let Some(header) = headers.get("grpc-timeout") else {
        return Ok(None);
    };
    let text = header.to_str().unwrap_or_default();
    let Some(asked_us) = parse_us(text) else {
        let error = format!("the deadline {text:?} is malformed; gRPC writes it as `5S` or `250m`");
        return Err(invalid(Reason::BadDeadline, error));
    };
    if asked_us == 0 {
        let error = format!("the deadline is 0; give 1 ms to {DEADLINE_MAX_MS} ms, or none");
        return Err(invalid(Reason::BadDeadline, error));
    }
    Ok(Some(asked_us.div_ceil(1000)))
}

/// At most eight digits and a unit, as the gRPC specification says.
fn parse_us(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    let us = match unit {
        "n" => number.div_ceil(1000),
        "u" => number,
        "m" => number * 1000,
        "S" => number * 1_000_000,
        "M" => number * 60_000_000,
        "H" => number * 3_600_000_000,
        _ => return None,
    };
    Some(us)
}

/// The end of a request that takes several steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Instant);

impl Deadline {
    pub fn of<T>(request: &tonic::Request<T>) -> Result<Self, Status> {
        timeout_ms(request.metadata()).map(Self::after)
    }

    /// The deadline of a request that changes something, counted from its arrival.
    pub fn of_write<T>(request: &Request<T>) -> Result<Self, Status> {
        let Self(latest) = Self::of(request)?;
        let Some(arrival) = request.extensions().get::<Arrival>() else {
            return Ok(Self(latest));
        };
        Ok(match asked_ms(request.metadata())? {
            Some(asked_ms) => {
                let own_ms = asked_ms - RETURN_MS.min(asked_ms / 2);
                Self(latest.min(arrival.earliest() + Duration::from_millis(own_ms)))
            }
            // A client that has set no deadline may take long to send its value.
            None => Self(latest).less(arrival.paused()),
        })
    }

    /// The deadline of a request whose client waits this much longer.
    pub fn within(left: Duration) -> Self {
        Self::after(own_ms(left.as_micros().div_ceil(1_000) as u64))
    }

    pub fn at(instant: Instant) -> Self {
        Self(instant)
    }

    /// The same deadline for a request that has already waited.
    pub fn less(self, waited: Duration) -> Self {
        Self(self.0.checked_sub(waited).unwrap_or_else(Instant::now))
    }

    pub fn instant(self) -> Instant {
        self.0
    }

    pub fn after(ms: u64) -> Self {
        Self(Instant::now() + Duration::from_millis(ms))
    }

    /// The milliseconds that are left, rounded up.
    pub fn timeout_ms(self) -> u64 {
        let left = self.0.saturating_duration_since(Instant::now());
        (left.as_micros().div_ceil(1_000) as u64).max(1)
    }

    /// At least 1, so that the next step reports the timeout.
    pub fn left_ms(self) -> u64 {
        (self.0.saturating_duration_since(Instant::now()).as_millis() as u64).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(header: &'static str) -> Result<u64, Status> {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", header.parse().expect("ascii"));
        timeout_ms(&metadata)
    }

    #[test]
    fn the_units_are_those_of_grpc() {
        assert_eq!(asked("1S").ok(), Some(1_000 - RETURN_MS));
        assert_eq!(asked("200m").ok(), Some(200 - RETURN_MS));
        assert_eq!(asked("1H").ok(), Some(DEADLINE_MAX_MS - RETURN_MS));
        assert_eq!(asked("2000u").ok(), Some(1));
    }

    #[test]
    fn nonsense_is_refused() {
        for header in ["0m", "", "m", "5", "-1S", "123456789S", "5x"] {
            assert!(asked(header).is_err(), "{header}");
        }
    }
}
