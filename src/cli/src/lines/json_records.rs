//! Walks to the records in JSON arrays and maps, at any depth, or reads objects that each span several lines.
//!
//! Invariant: it holds one record, and once the structure around the records is broken, nothing more is taken for one.

use super::json_value;
use super::options::{InputOptions, MEMBER_NAME};
use super::record::{InputRecord, RecordOrigin, RecordSink, Unit};
use super::source::{BUFFER_BYTES, InputText, unreadable};
use std::io;

/// Of the arrays and objects around the records.
const DEPTH_MAX: usize = 32;
/// Of a name that an error quotes.
const NAME_CHARACTERS_MAX: usize = 60;

struct RecordWalk<'a> {
    input: InputText,
    options: &'a InputOptions,
    sink: RecordSink<'a>,
    /// Of the next record.
    number: u64,
}

/// `path` leads to the records, and is empty for the outermost value. Without one, an outermost object is a record.
pub fn read<'a>(
    input: InputText,
    path: Option<&str>,
    options: &'a InputOptions,
    sink: RecordSink<'a>,
) -> io::Result<()> {
    if options.has_escapes {
        return Err(unreadable(
            "--quotes backslash needs a table, or one JSON record on each line; export other JSON with `psql -At` or `mysql --raw`",
        ));
    }
    // Also as jq writes it: `.rows[]`.
    let path = path.map(|it| it.trim_start_matches('.').replace("[]", ""));
    let mut walk = RecordWalk {
        input,
        options,
        sink,
        number: 1,
    };
    while let Some(byte) = walk.input.next_byte()? {
        match byte {
            b',' => walk.input.consume(1),
            b'{' if path.is_none() => walk.record(None)?,
            _ => walk.container(path.as_deref(), 0)?,
        }
    }
    Ok(())
}

impl RecordWalk<'_> {
    /// Reads an array or an object. `path` is what remains of the way to the records.
    fn container(&mut self, path: Option<&str>, depth: usize) -> io::Result<()> {
        let is_object = self.next_byte()? == b'{';
        self.expect(if is_object { b"{" } else { b"[" })?;
        let closing = if is_object { b'}' } else { b']' };
        // Firebase writes a map with numeric ids as an array, with null in the gaps.
        let is_indexed =
            !is_object && path.is_some() && self.options.columns.iter().any(|it| it == MEMBER_NAME);
        let path = path.unwrap_or_default();
        let mut lacks_path = is_object && !path.is_empty();
        let mut index = 0_u64;
        while self.next_byte()? != closing {
            let name = is_object.then(|| self.name()).transpose()?;
            if !path.is_empty() {
                lacks_path &= !self.follow(path, name.as_deref(), depth)?;
            } else if is_indexed && self.input.peek(4)? == b"null" {
                self.input.consume(4);
                let place = Unit::Record.at(self.number);
                self.options.notes.ignore(place, "nulls in an array");
                self.number += 1;
            } else {
                self.record(name.or_else(|| is_indexed.then(|| index.to_string())))?;
            }
            if self.next_byte()? != closing {
                self.expect(b",")?;
            }
            index += 1;
        }
        self.input.consume(1);
        if lacks_path {
            let error = format!("the object has no array or map \"{path}\"; check --records");
            self.emit(None, Err(error))?;
        }
        Ok(())
    }

    /// Enters the next value if the path leads through it, and skips it otherwise. An element of an array has no name.
    fn follow(&mut self, path: &str, name_json: Option<&str>, depth: usize) -> io::Result<bool> {
        let name: Option<String> = name_json.map(serde_json::from_str).transpose()?;
        let rest = match &name {
            None => Some(path),
            Some(name) if name == path => Some(""),
            Some(name) => path.strip_prefix(&format!("{name}.")),
        };
        let opening = self.next_byte()?;
        if rest.is_some() && b"[{".contains(&opening) {
            if depth == DEPTH_MAX {
                return Err(self.unexpected(opening));
            }
            return self.container(rest, depth + 1).map(|()| true);
        }
        if opening != b'[' || self.options.records.is_some() {
            return self.skip(0).map(|()| false);
        }
        self.input.consume(1);
        if self.next_byte()? == b'{' {
            let name = name.unwrap_or_default();
            let error = format!(
                "the objects in \"{name:.NAME_CHARACTERS_MAX$}\" may be records too; name the records with --records"
            );
            self.emit(None, Err(error))?;
        }
        self.skip(1).map(|()| false)
    }

    fn name(&mut self) -> io::Result<String> {
        let name = match json_value::measure(&mut self.input, BUFFER_BYTES)? {
            Ok(length) => json_value::take(&mut self.input, length),
            Err(fault) => Err(fault.message),
        };
        let name = name.map_err(|why| unreadable(format!("record {}: {why}", self.number)))?;
        self.expect(b":")?;
        Ok(name)
    }

    fn record(&mut self, name_json: Option<String>) -> io::Result<()> {
        self.next_byte()?;
        let text = match json_value::measure(&mut self.input, self.options.record_bytes_max)? {
            Ok(length) => json_value::take(&mut self.input, length),
            Err(fault) => self.skip(0).map(|()| Err(fault.message))?,
        };
        self.emit(name_json, text)
    }

    fn emit(&mut self, name_json: Option<String>, text: Result<String, String>) -> io::Result<()> {
        let record = InputRecord {
            place: Unit::Record.at(self.number),
            origin: name_json.map_or(RecordOrigin::Json, |name_json| RecordOrigin::Member {
                name_json,
            }),
            text,
        };
        self.number += 1;
        (self.sink)(record, false)
    }

    /// Consumes a value by its brackets alone, so it may be malformed or too large to hold. `depth` of them are open already.
    fn skip(&mut self, mut depth: u64) -> io::Result<()> {
        let first = self.next_byte()?;
        if depth == 0 && b",]}".contains(&first) {
            return Err(self.unexpected(first));
        }
        loop {
            match self.next_byte()? {
                b',' | b']' | b'}' if depth == 0 => return Ok(()),
                b']' | b'}' if depth == 1 => return self.expect(b"]}"),
                b']' | b'}' => depth -= 1,
                b'[' | b'{' => depth += 1,
                b'"' => self.reach_closing_quote()?,
                _ => {}
            }
            self.input.consume(1);
        }
    }

    fn reach_closing_quote(&mut self) -> io::Result<()> {
        self.input.consume(1);
        loop {
            let length = match self.input.peek(2)? {
                [b'"', ..] => return Ok(()),
                [] | [b'\n' | b'\r', ..] => break,
                [b'\\', b'"' | b'\\'] => 2,
                _ => 1,
            };
            self.input.consume(length);
        }
        let line = self.input.line_at(0);
        Err(unreadable(format!(
            "it is not JSON: a string is not closed on line {line}"
        )))
    }

    /// The next byte that is not white space, inside an array or an object.
    fn next_byte(&mut self) -> io::Result<u8> {
        let byte = self.input.next_byte()?;
        byte.ok_or_else(|| unreadable(format!("it is cut off at record {}", self.number)))
    }

    /// Consumes one of these bytes.
    fn expect(&mut self, bytes: &[u8]) -> io::Result<()> {
        let byte = self.next_byte()?;
        if !bytes.contains(&byte) {
            return Err(self.unexpected(byte));
        }
        self.input.consume(1);
        Ok(())
    }

    fn unexpected(&self, byte: u8) -> io::Error {
        let byte = byte.escape_ascii();
        let line = self.input.line_at(0);
        unreadable(format!(
            "it is not JSON: unexpected `{byte}` on line {line}"
        ))
    }
}
