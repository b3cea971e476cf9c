//! Reads CSV as spreadsheets save it, and writes each row as a JSON object.
//!
//! Invariant: every cell becomes a string with exactly its text.

use super::record::{InputRecord, Unit, is_padding, not_utf8, too_long};
use super::source::{BUFFER_BYTES, Source, unreadable};
use csv::{ByteRecord, Reader, ReaderBuilder};
use serde_json::Value;
use std::collections::{HashSet, VecDeque};
use std::io::{self, Read};

const DELIMITERS: [u8; 4] = *b"|\t;,";
/// As many as a sheet of Excel has.
const COLUMNS_MAX: usize = 16_384;
const STRAY_QUOTE: &str = "a quote is not closed at the end of its cell; quote the whole cell, and double the quotes inside it";

/// The first row of a text, if it is read as a table.
pub struct TableHeader {
    delimiter: u8,
    /// The bytes before the row: padding, and the line in which Excel is told the delimiter.
    skipped_bytes: u64,
    pub columns: Vec<String>,
}

pub struct TableReader {
    rows: Reader<BoundedSource>,
    bytes_max: usize,
    columns: Vec<String>,
    number: u64,
    /// In the last row, a quote that begins a cell does not end it.
    has_stray_quote: bool,
}

struct BoundedSource {
    source: Source,
    /// How much the present row may still read.
    left: usize,
    /// What has been read beyond the last row.
    unparsed: VecDeque<u8>,
}

impl TableHeader {
    /// Chooses the delimiter that gives the wanted columns, and otherwise the most columns.
    pub fn guess(start: &[u8], wanted: &[String]) -> Self {
        let text = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(start);
        let unquoted = match text {
            [b'"', b's', b'e', b'p', b'=', delimiter, b'"', rest @ ..]
            | [b's', b'e', b'p', b'=', delimiter, rest @ ..] => Some((*delimiter, rest)),
            _ => None,
        };
        let header = |delimiter, text: &[u8]| {
            let mut row = ByteRecord::new();
            let mut rows = parser(delimiter).from_reader(text);
            while is_blank(&row) && rows.read_byte_record(&mut row).unwrap_or(false) {}
            Self {
                delimiter,
                skipped_bytes: (start.len() - text.len()) as u64,
                columns: names(&row),
            }
        };
        if let Some((delimiter, rest)) = unquoted {
            return header(delimiter, rest);
        }
        let [first, others @ ..] = DELIMITERS.map(|delimiter| header(delimiter, text));
        let rank = |header: &Self| (header.has(wanted), header.columns.len());
        others.into_iter().fold(first, |best, other| {
            std::cmp::max_by_key(best, other, |header| rank(header))
        })
    }

    pub fn has(&self, wanted: &[String]) -> bool {
        wanted.iter().all(|name| self.columns.contains(name))
    }
}

impl TableReader {
    pub fn new(mut source: Source, header: &TableHeader, bytes_max: usize) -> io::Result<Self> {
        io::copy(
            &mut source.by_ref().take(header.skipped_bytes),
            &mut io::sink(),
        )?;
        let source = BoundedSource {
            source,
            left: 0,
            unparsed: VecDeque::new(),
        };
        let mut table = Self {
            rows: parser(header.delimiter).from_reader(source),
            bytes_max,
            columns: Vec::new(),
            number: 0,
            has_stray_quote: false,
        };
        let row = table.read_row()?.unwrap_or_default();
        if row.iter().any(|cell| str::from_utf8(cell).is_err()) {
            let place = Unit::Row.at(table.number);
            return Err(unreadable(format!("{place}: {}", not_utf8(Unit::Row))));
        }
        table.columns = names(&row);
        if table.columns.len() > COLUMNS_MAX {
            return Err(unreadable(format!(
                "it has more than {COLUMNS_MAX} columns"
            )));
        }
        let mut seen = HashSet::new();
        let mut named = table.columns.iter().filter(|name| !name.is_empty());
        if let Some(name) = named.find(|name| !seen.insert(*name)) {
            return Err(unreadable(format!(
                "two columns are called \"{name}\"; rename one"
            )));
        }
        Ok(table)
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        while let Some(row) = self.read_row()? {
            // Files that were joined repeat their header.
            if !self.is_header(&row) {
                return Ok(Some(InputRecord {
                    place: Unit::Row.at(self.number),
                    text: self.object(&row),
                }));
            }
        }
        Ok(None)
    }

    /// The next row that is not blank.
    fn read_row(&mut self) -> io::Result<Option<ByteRecord>> {
        let mut row = ByteRecord::new();
        while is_blank(&row) {
            self.number += 1;
            let place = Unit::Row.at(self.number);
            self.rows.get_mut().left = self.bytes_max + BUFFER_BYTES;
            let start = self.rows.position().byte();
            match self.rows.read_byte_record(&mut row) {
                Err(_) if self.rows.get_ref().left == 0 => {
                    let too_long = too_long(Unit::Row, self.bytes_max);
                    return Err(unreadable(format!(
                        "{place}: {too_long}, or a quote is not closed"
                    )));
                }
                Err(error) => return Err(error.into()),
                Ok(has_row) if !has_row => return Ok(None),
                Ok(_) => {}
            }
            let length = (self.rows.position().byte() - start) as usize;
            let written = Vec::from_iter(self.rows.get_mut().unparsed.drain(..length));
            self.has_stray_quote = !is_spelling_of(&row, &written);
            if self.has_stray_quote && written.trim_ascii().iter().any(is_line_end) {
                return Err(unreadable(format!("{place}: {STRAY_QUOTE}")));
            }
        }
        Ok(Some(row))
    }

    fn is_header(&self, row: &ByteRecord) -> bool {
        let mut cells = row.iter().zip(&self.columns);
        row.len() == self.columns.len()
            && cells.all(|(cell, column)| name(cell).trim_matches('"') == column)
    }

    fn object(&self, row: &ByteRecord) -> Result<String, String> {
        if self.has_stray_quote {
            return Err(STRAY_QUOTE.to_owned());
        }
        // JSON takes up to six bytes for a control character.
        let controls = row.as_slice().iter().filter(|byte| byte.is_ascii_control());
        if row.as_slice().len() + 5 * controls.count() > self.bytes_max {
            return Err(too_long(Unit::Row, self.bytes_max));
        }
        let columns = self.columns.len();
        let named = self.columns.iter().rposition(|name| !name.is_empty());
        let is_short = named.is_some_and(|last| row.len() <= last);
        if is_short || row.iter().skip(columns).any(|cell| !cell.is_empty()) {
            return Err(format!(
                "the row has {} cells, and the header {columns}",
                row.len()
            ));
        }
        let mut fields = Vec::new();
        for (index, (name, cell)) in self.columns.iter().zip(row).enumerate() {
            let cell = Value::from(str::from_utf8(cell).map_err(|_| not_utf8(Unit::Row))?);
            if !name.is_empty() {
                fields.push(format!("{}:{cell}", Value::from(name.as_str())));
            } else if cell != "" {
                fields.push(format!("\"column {}\":{cell}", index + 1));
            }
        }
        Ok(format!("{{{}}}", fields.join(",")))
    }
}

impl Read for BoundedSource {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let room = buffer.len().min(self.left);
        let read = self.source.read(&mut buffer[..room])?;
        self.left -= read;
        self.unparsed.extend(&buffer[..read]);
        Ok(read)
    }
}

fn parser(delimiter: u8) -> ReaderBuilder {
    let mut builder = ReaderBuilder::new();
    builder
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true);
    builder
}

/// Whether these bytes are a correct way to write the row. The parser accepts any quotes, and takes the rows between two stray
/// ones for a single cell.
fn is_spelling_of(row: &ByteRecord, written: &[u8]) -> bool {
    let mut rest = written.iter().copied().skip_while(is_line_end).peekable();
    row.iter().all(|cell| {
        let is_quoted = rest.next_if_eq(&b'"').is_some();
        let mut takes = |byte: u8| rest.next() == Some(byte);
        let is_same = cell
            .iter()
            .all(|byte| takes(*byte) && (!is_quoted || *byte != b'"' || takes(b'"')));
        let is_closed = !is_quoted || takes(b'"');
        // The delimiter.
        rest.next();
        is_same && is_closed
    })
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

fn is_blank(row: &ByteRecord) -> bool {
    str::from_utf8(row.as_slice()).is_ok_and(|text| text.chars().all(is_padding))
}

fn names(row: &ByteRecord) -> Vec<String> {
    row.iter().take(COLUMNS_MAX + 1).map(name).collect()
}

fn name(cell: &[u8]) -> String {
    String::from_utf8_lossy(cell)
        .trim_matches(is_padding)
        .to_owned()
}
