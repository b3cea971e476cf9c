//! Splits JSON arrays and maps into records, at any depth, and also objects that each span several lines.
//!
//! It only finds where a record ends, and drops the white space between its tokens. A JSON parser would have to hold a
//! record of any size, and could not go on after a bad one.
//!
//! Invariant: once the structure around the records is broken, nothing more is taken for a record.

use super::options::{InputOptions, MEMBER_NAME};
use super::record::{InputRecord, RecordBytes, RecordOrigin, Unit};
use super::source::{BUFFER_BYTES, Source, buffered, unreadable};
use std::io::{self, BufRead as _, BufReader};

/// Of the arrays and objects around the records.
const LEVELS_MAX: usize = 32;
/// Of a name that a warning quotes.
const NAME_CHARACTERS_MAX: usize = 60;

pub struct ValueReader {
    source: BufReader<Source>,
    options: InputOptions,
    /// Of the records; empty for the outermost value. None: an outermost object is a record.
    path: Option<String>,
    number: u64,
    levels: Vec<Level>,
}

/// An open array or object on the way to the records.
struct Level {
    closing: u8,
    /// What remains of the path. Empty: it holds the records.
    path: String,
    needs_comma: bool,
    /// Of its next value.
    index: u64,
    /// It is an object in which the path's next name has not come yet.
    lacks_path: bool,
}

/// What is known of the value that is being read.
pub struct ValueScan {
    bytes: RecordBytes,
    depth: u64,
    is_in_string: bool,
    is_escaped: bool,
    is_after_space: bool,
}

pub enum ValueScanStep {
    More,
    EndsBefore,
    EndsHere,
    OpenString,
}

impl ValueReader {
    pub fn new(source: Source, path: Option<&str>, options: &InputOptions) -> Self {
        Self {
            source: BufReader::with_capacity(BUFFER_BYTES, source),
            options: options.clone(),
            // Also as jq writes it: `.rows[]`.
            path: path.map(|it| it.trim_start_matches('.').replace("[]", "")),
            number: 0,
            levels: Vec::new(),
        }
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        while let Some(byte) = self.next_byte()? {
            let Some(level) = self.levels.last_mut() else {
                match byte {
                    // The bytes of a byte order mark, and Ctrl-Z.
                    0xef | 0xbb | 0xbf | 0x1a | b',' => self.source.consume(1),
                    b'{' if self.path.is_none() => {
                        return self.read_record(RecordOrigin::Json).map(Some);
                    }
                    b'[' | b'{' => self.enter(byte, self.path.clone().unwrap_or_default()),
                    _ => return Err(self.unexpected(byte)),
                }
                continue;
            };
            if byte == level.closing {
                self.source.consume(1);
                if let Some(level) = self.levels.pop().filter(|level| level.lacks_path) {
                    let error = format!(
                        "the object has no array or map \"{}\"; check --records",
                        level.path
                    );
                    return Ok(Some(self.record(RecordOrigin::Json, Err(error))));
                }
            } else if std::mem::take(&mut level.needs_comma) {
                self.skip(b',')?;
            } else if b",]}".contains(&byte) {
                return Err(self.unexpected(byte));
            } else {
                level.needs_comma = true;
                let index = level.index;
                level.index += 1;
                let path = level.path.clone();
                let name = (level.closing == b'}')
                    .then(|| self.read_name())
                    .transpose()?;
                if path.is_empty() {
                    // Firebase writes a map with numeric ids as an array, with null in the gaps.
                    let is_indexed = name.is_none()
                        && self.path.is_some()
                        && self.options.columns.iter().any(|it| it == MEMBER_NAME);
                    let name = name.or_else(|| is_indexed.then(|| index.to_string()));
                    let origin = name.map_or(RecordOrigin::Json, |name_json| {
                        RecordOrigin::Member { name_json }
                    });
                    let record = self.read_record(origin)?;
                    if is_indexed && record.text.as_deref() == Ok("null") {
                        self.options.notes.ignore(record.place, "nulls in an array");
                        continue;
                    }
                    return Ok(Some(record));
                }
                self.follow(&path, name.map(|it| serde_json::from_str(&it)).transpose()?)?;
            }
        }
        match self.levels.last().map(|level| level.closing) {
            None => Ok(None),
            Some(b']') => Err(unreadable("it ends inside its array")),
            Some(_) => Err(unreadable("it ends inside its object")),
        }
    }

    /// Enters the next value if the path leads through it, and skips it otherwise. An element of an array has no name.
    fn follow(&mut self, path: &str, name: Option<String>) -> io::Result<()> {
        let rest = match &name {
            None => Some(path),
            Some(name) if name == path => Some(""),
            Some(name) => path
                .strip_prefix(name.as_str())
                .and_then(|it| it.strip_prefix('.')),
        };
        if let (Some(rest), Some(opening @ (b'[' | b'{'))) = (rest, self.next_byte()?) {
            if self.levels.len() == LEVELS_MAX {
                return Err(self.unexpected(opening));
            }
            self.enter(opening, rest.to_owned());
        } else if self.read_value(2)?.starts_with(b"[{") && self.options.records.is_none() {
            let name = name.unwrap_or_default();
            let warning = format!(
                "the objects in \"{name:.NAME_CHARACTERS_MAX$}\" are left out; import them with --records"
            );
            self.options
                .notes
                .warn(Unit::Record.at(self.number.max(1)), &warning);
        }
        Ok(())
    }

    fn enter(&mut self, opening: u8, path: String) {
        self.source.consume(1);
        if let Some(outer) = self.levels.last_mut() {
            outer.lacks_path = false;
        }
        self.levels.push(Level {
            closing: if opening == b'[' { b']' } else { b'}' },
            needs_comma: false,
            index: 0,
            lacks_path: opening == b'{' && !path.is_empty(),
            path,
        });
    }

    /// Skips white space, and leaves the byte after it unread.
    fn next_byte(&mut self) -> io::Result<Option<u8>> {
        loop {
            match buffered(&mut self.source)?.first().copied() {
                Some(byte) if byte.is_ascii_whitespace() => self.source.consume(1),
                next => return Ok(next),
            }
        }
    }

    fn skip(&mut self, expected: u8) -> io::Result<()> {
        if let Some(byte) = self.next_byte()?.filter(|byte| *byte != expected) {
            return Err(self.unexpected(byte));
        }
        self.source.consume(1);
        Ok(())
    }

    fn unexpected(&self, byte: u8) -> io::Error {
        unreadable(format!(
            "it is not JSON: unexpected `{}` before record {}",
            byte.escape_ascii(),
            self.number + 1
        ))
    }

    fn read_name(&mut self) -> io::Result<String> {
        let name = self.read_value(BUFFER_BYTES)?.into_text(Unit::Record);
        self.skip(b':')?;
        name.map_err(unreadable)
    }

    fn read_record(&mut self, origin: RecordOrigin) -> io::Result<InputRecord> {
        let bytes = self.read_value(self.options.record_bytes_max)?;
        Ok(self.record(origin, bytes.into_text(Unit::Record)))
    }

    fn record(&mut self, origin: RecordOrigin, text: Result<String, String>) -> InputRecord {
        self.number += 1;
        InputRecord {
            place: Unit::Record.at(self.number),
            origin,
            text,
        }
    }

    fn read_value(&mut self, bytes_max: usize) -> io::Result<RecordBytes> {
        let number = self.number + 1;
        let mut scan = ValueScan::new(bytes_max);
        loop {
            let buffer = buffered(&mut self.source)?;
            if buffer.is_empty() {
                return Err(unreadable(format!("it ends inside record {number}")));
            }
            let mut end = None;
            for (index, byte) in buffer.iter().enumerate() {
                end = match scan.step(*byte) {
                    ValueScanStep::More => continue,
                    ValueScanStep::EndsBefore => Some(index),
                    ValueScanStep::EndsHere => Some(index + 1),
                    ValueScanStep::OpenString => {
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

/// The length of the value that a text begins with, as far as it can be read.
pub fn value_length(text: &[u8]) -> usize {
    let mut scan = ValueScan::new(0);
    let end = text
        .iter()
        .enumerate()
        .find_map(|(index, byte)| match scan.step(*byte) {
            ValueScanStep::More => None,
            ValueScanStep::EndsBefore | ValueScanStep::OpenString => Some(index),
            ValueScanStep::EndsHere => Some(index + 1),
        });
    end.unwrap_or(text.len())
}

impl ValueScan {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes: RecordBytes::new(bytes_max),
            depth: 0,
            is_in_string: false,
            is_escaped: false,
            is_after_space: false,
        }
    }

    pub fn into_bytes(self) -> RecordBytes {
        self.bytes
    }

    pub fn is_in_string(&self) -> bool {
        self.is_in_string
    }

    pub fn step(&mut self, byte: u8) -> ValueScanStep {
        if self.is_in_string {
            let is_escaped = std::mem::take(&mut self.is_escaped);
            match byte {
                b'\n' | b'\r' => return ValueScanStep::OpenString,
                b'\\' => self.is_escaped = !is_escaped,
                b'"' => self.is_in_string = is_escaped,
                _ => {}
            }
        } else if self.depth == 0 && matches!(byte, b',' | b']' | b'}') {
            return ValueScanStep::EndsBefore;
        } else if byte.is_ascii_whitespace() {
            self.is_after_space = true;
            return ValueScanStep::More;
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
            ValueScanStep::EndsHere
        } else {
            ValueScanStep::More
        }
    }
}
