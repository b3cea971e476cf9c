//! Splits JSON arrays into their elements, and also objects that each span several lines.
//!
//! It only finds where a record ends, and drops the white space between its tokens. A JSON parser would have to hold a
//! record of any size, and could not go on after a bad one.
//!
//! Invariant: once the structure around the records is broken, nothing more is taken for a record.

use super::record::{InputRecord, RecordBytes, Unit};
use super::source::{BUFFER_BYTES, Source, buffered, unreadable};
use std::io::{self, BufRead as _, BufReader};

pub struct ValueReader {
    source: BufReader<Source>,
    bytes_max: usize,
    number: u64,
    position: Position,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Outside,
    BeforeElement,
    AfterElement,
}

/// What is known of the value that is being read.
struct ValueScan {
    bytes: RecordBytes,
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
    is_after_space: bool,
}

enum ScanStep {
    More,
    EndsBefore,
    EndsHere,
    OpenString,
}

impl ValueReader {
    pub fn new(source: Source, bytes_max: usize) -> Self {
        Self {
            source: BufReader::with_capacity(BUFFER_BYTES, source),
            bytes_max,
            number: 0,
            position: Position::Outside,
        }
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        while self.find_value()? {
            self.number += 1;
            if let Some(record) = self.read_value()?.finish(Unit::Record.at(self.number)) {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// Skips to the first byte of the next record, if there is one.
    fn find_value(&mut self) -> io::Result<bool> {
        use Position::{AfterElement, BeforeElement, Outside};
        loop {
            let next = buffered(&mut self.source)?.first().copied();
            self.position = match (self.position, next) {
                (Outside, None) => return Ok(false),
                (_, None) => return Err(unreadable("it ends inside its array")),
                (position, Some(byte)) if byte.is_ascii_whitespace() => position,
                // The bytes of a byte order mark, and Ctrl-Z.
                (Outside, Some(0xef | 0xbb | 0xbf | 0x1a | b',')) => Outside,
                (Outside, Some(b'[')) | (AfterElement, Some(b',')) => BeforeElement,
                (Outside, Some(b'{')) => return Ok(true),
                (BeforeElement | AfterElement, Some(b']')) => Outside,
                (BeforeElement, Some(byte)) if !matches!(byte, b',' | b'}') => {
                    self.position = AfterElement;
                    return Ok(true);
                }
                (_, Some(byte)) => {
                    return Err(unreadable(format!(
                        "it is not JSON: unexpected `{}` before record {}",
                        byte.escape_ascii(),
                        self.number + 1
                    )));
                }
            };
            self.source.consume(1);
        }
    }

    fn read_value(&mut self) -> io::Result<RecordBytes> {
        let number = self.number;
        let mut scan = ValueScan {
            bytes: RecordBytes::new(self.bytes_max),
            depth: 0,
            is_in_string: false,
            is_escaped: false,
            is_after_space: false,
        };
        loop {
            let buffer = buffered(&mut self.source)?;
            if buffer.is_empty() {
                return Err(unreadable(format!("it ends inside record {number}")));
            }
            let mut end = None;
            for (index, byte) in buffer.iter().enumerate() {
                end = match scan.step(*byte) {
                    ScanStep::More => continue,
                    ScanStep::EndsBefore => Some(index),
                    ScanStep::EndsHere => Some(index + 1),
                    ScanStep::OpenString => {
                        return Err(unreadable(format!(
                            "it is not JSON: a string of record {number} is not closed on its line"
                        )));
                    }
                };
                break;
            }
            let length = end.unwrap_or(buffer.len());
            self.source.consume(length);
            if end.is_some() {
                return Ok(scan.bytes);
            }
        }
    }
}

impl ValueScan {
    fn step(&mut self, byte: u8) -> ScanStep {
        if self.is_in_string {
            let is_escaped = std::mem::take(&mut self.is_escaped);
            match byte {
                b'\n' | b'\r' => return ScanStep::OpenString,
                b'\\' => self.is_escaped = !is_escaped,
                b'"' => self.is_in_string = is_escaped,
                _ => {}
            }
        } else if self.depth == 0 && matches!(byte, b',' | b']' | b'}') {
            return ScanStep::EndsBefore;
        } else if byte.is_ascii_whitespace() {
            self.is_after_space = true;
            return ScanStep::More;
        } else {
            // `1 2` must not become `12`.
            let is_word = |byte: u8| !b"{}[],:\"".contains(&byte);
            if std::mem::take(&mut self.is_after_space)
                && is_word(byte)
                && self.bytes.last().is_some_and(is_word)
            {
                self.bytes.push(b" ");
            }
            match byte {
                b'"' => self.is_in_string = true,
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => self.depth -= 1,
                _ => {}
            }
        }
        self.bytes.push(&[byte]);
        if self.depth == 0 && !self.is_in_string && matches!(byte, b'"' | b'}' | b']') {
            ScanStep::EndsHere
        } else {
            ScanStep::More
        }
    }
}
