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

/// Follows the brackets of an object, also through what JSON does not allow.
struct OpenObject {
    scan: ValueScan,
    /// Why it is no record, even if it is closed.
    flaw: Option<&'static str>,
    is_in_comment: bool,
    /// Whether the last line ended where a value may follow.
    takes_value: bool,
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
            && line.contains('{')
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
        let Some(mut object) = OpenObject::left_by(first, self.bytes_max) else {
            return Ok(None);
        };
        // The lines so far, while they could still be records of their own.
        let mut doubtful = Some(Vec::new());
        let mut bytes = 0;
        let mut last = place;
        while let Some(line) = self.next_line()? {
            let text = line.text.as_deref().ok();
            let Some(text) = text.filter(|text| object.takes_value || !text.starts_with('{'))
            else {
                self.ahead.push_front(line);
                break;
            };
            if let Some(rest) = object.scan_line(text) {
                let rest = rest.trim_start().trim_start_matches(',').trim_start();
                if !rest.is_empty() {
                    self.ahead.push_front(InputRecord {
                        place: line.place,
                        origin: RecordOrigin::Json,
                        text: Ok(rest.to_owned()),
                    });
                }
                return Ok(Some(match object.flaw {
                    None => object.scan.into_bytes().into_text(Unit::Record),
                    Some(flaw) => Err(format!(
                        "not a JSON object: it goes on to {}, and {flaw}",
                        line.place
                    )),
                }));
            }
            last = line.place;
            bytes += text.len();
            let is_certain = is_inner(text) || bytes > self.bytes_max;
            doubtful = doubtful.filter(|lines| !is_certain && lines.len() < DOUBTFUL_LINES_MAX);
            if let Some(lines) = &mut doubtful {
                lines.push(line);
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

impl OpenObject {
    /// The object that is still open at the end of this line, if any.
    fn left_by(line: &str, bytes_max: usize) -> Option<Self> {
        let mut rest = line;
        loop {
            rest = &rest[rest.find('{')?..];
            let mut object = Self {
                scan: ValueScan::new(bytes_max),
                flaw: (rest.len() < line.len()).then_some("does not begin its line"),
                is_in_comment: false,
                takes_value: false,
            };
            match object.scan_line(rest) {
                Some(after) => rest = after,
                None => return Some(object),
            }
        }
    }

    /// Scans a line and its end. If the object ends there, returns the text after it.
    fn scan_line<'a>(&mut self, line: &'a str) -> Option<&'a str> {
        let mut rest = line.as_bytes();
        let mut is_after_word = false;
        while let [byte, after @ ..] = rest {
            let may_begin_comment = !self.scan.is_in_string() && !is_after_word;
            rest = match rest {
                [b'*', b'/', after @ ..] if self.is_in_comment => {
                    self.is_in_comment = false;
                    after
                }
                _ if self.is_in_comment => after,
                [b'/', b'*', after @ ..] if may_begin_comment => {
                    self.flaw = Some("has a comment");
                    self.is_in_comment = true;
                    after
                }
                [b'/', b'/', ..] | [b'#', ..] if may_begin_comment => {
                    self.flaw = Some("has a comment");
                    &[]
                }
                _ => {
                    if matches!(self.scan.step(*byte), ValueScanStep::EndsHere) {
                        return Some(&line[line.len() - after.len()..]);
                    }
                    if !byte.is_ascii_whitespace() {
                        self.takes_value = b":[,".contains(byte) && !self.scan.is_in_string();
                    }
                    // As in `'http://` or `'#`, which are no comments.
                    is_after_word = byte.is_ascii_alphabetic()
                        || *byte == b'\''
                        || (is_after_word && b":/".contains(byte));
                    after
                }
            };
        }
        if matches!(self.scan.step(b'\n'), ValueScanStep::OpenString) {
            self.flaw = Some("has a line break in a string");
        }
        None
    }
}

/// Whether a line begins with a field or ends with an element, as no line of JSON Lines does.
fn is_inner(line: &str) -> bool {
    (line.starts_with('"') && line.contains("\":")) || line.ends_with("},")
}
