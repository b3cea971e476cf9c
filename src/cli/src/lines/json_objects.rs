//! Reads JSON Lines, and joins the lines of an object that goes on after its first line.
//!
//! A line that was cut off also leaves an object open. The lines after it remain records, because brackets show within two
//! whole lines that they do not continue it.
//!
//! Invariant: an object inside another that is closed never becomes a record of its own.

use super::json_lines::LineReader;
use super::json_values::{ValueScan, ValueScanStep};
use super::record::{InputRecord, Place, RecordOrigin, Unit};
use serde::de::IgnoredAny;
use std::collections::VecDeque;
use std::io;

/// An object that stays open for more lines than this is not a line that was cut off.
const DOUBTFUL_LINES_MAX: usize = 64;

pub struct JsonObjectReader {
    lines: LineReader,
    bytes_max: usize,
    /// Lines that were read ahead, and belong to no earlier object.
    ahead: VecDeque<InputRecord>,
}

impl JsonObjectReader {
    pub fn new(lines: LineReader, bytes_max: usize) -> Self {
        Self {
            lines,
            bytes_max,
            ahead: VecDeque::new(),
        }
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        let Some(mut record) = self.next_line()? else {
            return Ok(None);
        };
        if let Ok(line) = &record.text
            && line.starts_with('{')
            && serde_json::from_str::<IgnoredAny>(line).is_err()
            && let Some(joined) = self.join(line, record.place)?
        {
            record.text = joined;
        }
        Ok(Some(record))
    }

    pub fn has_buffered_line(&self) -> bool {
        !self.ahead.is_empty() || self.lines.has_buffered_line()
    }

    fn next_line(&mut self) -> io::Result<Option<InputRecord>> {
        match self.ahead.pop_front() {
            None => self.lines.read(),
            line => Ok(line),
        }
    }

    /// The object that begins with this line, or why it cannot be read. None if the line stands for itself.
    fn join(&mut self, first: &str, place: Place) -> io::Result<Option<Result<String, String>>> {
        let mut scan = ValueScan::new(self.bytes_max);
        if !matches!(scan_line(&mut scan, first).0, ValueScanStep::More) {
            return Ok(None);
        }
        // The lines so far, while they could still be records of their own.
        let mut doubtful = Some(Vec::new());
        let mut bytes = 0;
        let mut last = place;
        let mut may_nest = takes_value(first);
        while let Some(line) = self.next_line()? {
            let text = line.text.as_deref().ok();
            let Some(text) = text.filter(|text| may_nest || !text.starts_with('{')) else {
                self.ahead.push_front(line);
                break;
            };
            let (step, rest) = scan_line(&mut scan, text);
            if matches!(step, ValueScanStep::EndsHere) {
                let rest = rest.trim_start().trim_start_matches(',').trim_start();
                if !rest.is_empty() {
                    self.ahead.push_front(InputRecord {
                        place: line.place,
                        origin: RecordOrigin::Json,
                        text: Ok(rest.to_owned()),
                    });
                }
                return Ok(Some(scan.into_bytes().into_text(Unit::Record)));
            }
            last = line.place;
            may_nest = takes_value(text);
            bytes += text.len();
            let is_certain = is_inner(text) || bytes > self.bytes_max;
            doubtful = doubtful.filter(|lines| !is_certain && lines.len() < DOUBTFUL_LINES_MAX);
            if let Some(lines) = &mut doubtful {
                lines.push(line);
            }
            if !matches!(step, ValueScanStep::More) {
                break;
            }
        }
        let Some(lines) = doubtful else {
            return Ok(Some(Err(format!(
                "not a JSON object: it goes on to {last}, and is not closed"
            ))));
        };
        for line in lines.into_iter().rev() {
            self.ahead.push_front(line);
        }
        Ok(None)
    }
}

/// Scans a line and its end. Returns the last step, and the text after it.
fn scan_line<'a>(scan: &mut ValueScan, line: &'a str) -> (ValueScanStep, &'a str) {
    for (index, byte) in line.bytes().chain([b'\n']).enumerate() {
        let step = scan.step(byte);
        if !matches!(step, ValueScanStep::More) {
            return (step, line.get(index + 1..).unwrap_or_default());
        }
    }
    (ValueScanStep::More, "")
}

/// Whether a value may follow this line.
fn takes_value(line: &str) -> bool {
    line.ends_with([':', '[', ','])
}

/// Whether a line begins with a field or ends with an element, as no line of JSON Lines does.
fn is_inner(line: &str) -> bool {
    (line.starts_with('"') && line.contains("\":")) || line.ends_with("},")
}
