//! Asks `serde_json` where the next JSON value of an input ends.
//!
//! Invariant: a value keeps the spelling of its numbers and strings, and the order of its fields.

use super::record::{Unit, record_text, too_long};
use super::source::InputText;
use bytes::Bytes;
use rejoin_server::plugins::params::compact;
use serde::de::IgnoredAny;
use std::io::{self, Read};

pub struct JsonFault {
    /// Where the parser gave up.
    pub line: u64,
    pub message: String,
}

/// Reads the input without consuming it.
struct ReadAhead<'a> {
    input: &'a mut InputText,
    offset: usize,
}

/// The length of the next value, which stays in the input.
pub fn measure(input: &mut InputText, bytes_max: usize) -> io::Result<Result<usize, JsonFault>> {
    let mut ahead = ReadAhead { input, offset: 0 };
    let bounded = ahead.by_ref().take(bytes_max as u64);
    let mut values = serde_json::Deserializer::from_reader(bounded).into_iter::<IgnoredAny>();
    let error = match values.next() {
        Some(Err(error)) if error.is_io() => return Err(error.into()),
        Some(Err(error)) => super::fields::without_position(&error),
        _ => return Ok(Ok(values.byte_offset())),
    };
    let line = ahead.input.line_at(ahead.offset.saturating_sub(1));
    let message = if ahead.offset == bytes_max {
        too_long(Unit::Record, bytes_max)
    } else {
        format!("not a JSON object: {error} on line {line}")
    };
    Ok(Err(JsonFault { line, message }))
}

/// Consumes a value of this length, and returns it without the white space between its tokens.
pub fn take(input: &mut InputText, length: usize) -> Result<String, String> {
    let json = compact(&Bytes::copy_from_slice(&input.held()[..length]));
    input.consume(length);
    record_text(&json, Unit::Record, length)
}

impl Read for ReadAhead<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut rest = &self.input.peek(self.offset + buffer.len())?[self.offset..];
        let length = rest.read(buffer)?;
        self.offset += length;
        Ok(length)
    }
}
