//! Splits one row of a table into cells: with the `csv` crate if quotes enclose them, and otherwise as a database dump.
//!
//! That crate accepts any quote, so each cell is compared with the text that it came from.
//!
//! Invariant: a row of a text that is not empty takes at least one byte.

use super::record::{is_line_end, is_padding};
use super::source::BYTE_ORDER_MARK;
use csv::{ByteRecord, Position};
use std::borrow::Cow;
use std::cell::RefCell;
use std::io::{Cursor, SeekFrom};
use std::rc::Rc;

/// As many as a sheet of Excel has.
pub const COLUMNS_MAX: usize = 16_384;
/// Each quote after a space makes the parser start again, so their number in a row has a bound.
const PADDED_QUOTES_MAX: usize = 256;

/// Building one takes far longer than parsing a row.
type SharedParser = Rc<RefCell<csv::Reader<Cursor<Vec<u8>>>>>;

#[derive(Clone)]
pub struct TableDialect {
    delimiter: u8,
    parser: SharedParser,
    pub has_quotes: bool,
    /// White space may stand before an opening quote.
    pub is_padded: bool,
    /// The byte after a backslash ends no cell and no row.
    pub has_escapes: bool,
    pub row_end: RowEnd,
}

/// Which carriage returns end a row. A line feed always does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RowEnd {
    Any,
    Lf,
    CrLf,
}

#[derive(Default)]
pub struct SplitRow<'a> {
    /// At most one more than `COLUMNS_MAX`.
    pub cells: Vec<SplitCell<'a>>,
    /// The text that was looked at, with its line end.
    pub written: &'a [u8],
    /// A quote that begins a cell does not end it, so the cells are unreliable.
    pub has_stray_quote: bool,
}

pub struct SplitCell<'a> {
    /// With its quotes and its padding.
    pub written: &'a [u8],
    /// Without its quotes. Bytes that are not UTF-8 are replaced, so check the row before storing this.
    pub text: Cow<'a, str>,
    pub is_quoted: bool,
}

impl TableDialect {
    pub fn new(delimiter: u8) -> Self {
        let mut parser = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(Cursor::default());
        // Otherwise a seek would first read them.
        parser.set_byte_headers(ByteRecord::new());
        Self::with_parser(delimiter, Rc::new(RefCell::new(parser)))
    }

    /// The same as `new` with this delimiter, but quick.
    pub fn renewed(&self) -> Self {
        Self::with_parser(self.delimiter, Rc::clone(&self.parser))
    }

    fn with_parser(delimiter: u8, parser: SharedParser) -> Self {
        Self {
            delimiter,
            parser,
            has_quotes: true,
            is_padded: true,
            has_escapes: false,
            row_end: RowEnd::Any,
        }
    }

    pub fn delimiter(&self) -> u8 {
        self.delimiter
    }

    /// The first row. It may be incomplete if it takes all of the text.
    pub fn split<'a>(&self, text: &'a [u8]) -> SplitRow<'a> {
        let mut start = 0;
        while text[start..].starts_with(BYTE_ORDER_MARK) {
            start += BYTE_ORDER_MARK.len();
        }
        // The parser would skip an empty line, which counts as a row.
        let is_empty = text.get(start).is_none_or(is_line_end);
        if self.has_quotes && !self.has_escapes && !is_empty {
            self.split_csv(text, start)
        } else {
            self.split_dump(text, start)
        }
    }

    fn split_csv<'a>(&self, text: &'a [u8], mut start: usize) -> SplitRow<'a> {
        let mut parser = self.parser.borrow_mut();
        text.clone_into(parser.get_mut().get_mut());
        let mut row = SplitRow::default();
        let mut record = ByteRecord::new();
        let mut padding = 0;
        'parse: for _ in 0..=PADDED_QUOTES_MAX {
            let from = start + padding;
            // It reads from memory and takes rows of any width, so it cannot fail.
            let _ = parser.seek_raw(SeekFrom::Start(from as u64), Position::new());
            let _ = parser.read_byte_record(&mut record);
            let end = from + parser.position().byte() as usize;
            row.written = &text[..end + usize::from(text[end - 1..].starts_with(b"\r\n"))];
            for field in &record {
                let rest = &text[start + padding..];
                let is_quoted = rest.starts_with(b"\"");
                if let Some(quote) = late_quote(field).filter(|_| self.is_padded && !is_quoted) {
                    padding = quote;
                    continue 'parse;
                }
                let (length, inside) = match is_quoted.then(|| enclosed(rest, field)) {
                    None => (field.len(), None),
                    Some(Some((length, inside))) => (padding + length, Some(inside)),
                    Some(None) => break 'parse,
                };
                row.push(&text[start..start + length], inside);
                (start, padding) = (start + length + 1, 0);
            }
            return row;
        }
        row.has_stray_quote = true;
        row.push(&row.written[start..], None);
        row
    }

    /// Unlike in CSV, a backslash may escape a delimiter or a line end outside quotes.
    fn split_dump<'a>(&self, text: &'a [u8], mut start: usize) -> SplitRow<'a> {
        let mut row = SplitRow::default();
        let mut open = None;
        let mut close = None;
        let mut at = start;
        loop {
            let rest = &text[at..];
            let is_in_quotes = open.is_some() && close.is_none();
            let is_delimiter = rest.first() == Some(&self.delimiter);
            let is_first =
                || at == start || (self.is_padded && text[start..at].trim_ascii_end().is_empty());
            at += match rest {
                [b'\\', b'\r', b'\n', ..] if self.has_escapes && self.row_end == RowEnd::CrLf => 3,
                [b'\\', _, ..] if self.has_escapes => 2,
                [b'"', b'"', ..] if is_in_quotes => 2,
                [b'"', ..] if is_in_quotes => {
                    close = Some(at);
                    1
                }
                [b'"', ..] if self.has_quotes && open.is_none() && is_first() => {
                    open = Some(at);
                    1
                }
                [_, ..] if is_in_quotes || !(is_delimiter || self.row_end.begins(rest)) => 1,
                _ => {
                    let close = close.take().filter(|it| is_blank(&text[it + 1..at]));
                    row.has_stray_quote |= open.is_some() && close.is_none();
                    let inside = open.take().zip(close).map(|(open, close)| {
                        String::from_utf8_lossy(&text[open + 1..close]).replace("\"\"", "\"")
                    });
                    row.push(&text[start..at], inside);
                    if !is_delimiter {
                        row.written = &text[..at + first_line(rest).len()];
                        return row;
                    }
                    start = at + 1;
                    1
                }
            };
        }
    }
}

impl RowEnd {
    /// That of a line, or `Any` if it has no line feed.
    pub fn of_line(line: &[u8]) -> Self {
        match line {
            [.., b'\r', b'\n'] => Self::CrLf,
            [.., b'\n'] => Self::Lf,
            _ => Self::Any,
        }
    }

    fn begins(self, text: &[u8]) -> bool {
        matches!(
            (self, text),
            (_, [b'\n', ..]) | (Self::Any, [b'\r', ..]) | (Self::CrLf, [b'\r', b'\n', ..])
        )
    }
}

impl<'a> SplitRow<'a> {
    fn push(&mut self, written: &'a [u8], quoted: Option<String>) {
        if self.cells.len() <= COLUMNS_MAX || !written.is_empty() {
            self.cells.truncate(COLUMNS_MAX);
            self.cells.push(SplitCell {
                written,
                is_quoted: quoted.is_some(),
                text: quoted.map_or_else(|| String::from_utf8_lossy(written), Cow::Owned),
            });
        }
    }

    /// The cells that are not blank, without their padding.
    pub fn words(&self) -> impl Iterator<Item = String> {
        let words = self.cells.iter().map(SplitCell::trimmed);
        words.filter(|word| !word.is_empty())
    }

    /// The text of each quoted cell.
    pub fn quoted(&self) -> impl Iterator<Item = &str> {
        let cells = self.cells.iter().filter(|cell| cell.is_quoted);
        cells.map(|cell| &*cell.text)
    }

    pub fn spans_lines(&self) -> bool {
        self.written.trim_ascii().iter().any(is_line_end)
    }
}

impl SplitCell<'_> {
    pub fn trimmed(&self) -> String {
        self.text.trim_matches(is_padding).to_owned()
    }
}

/// With its end: LF, CRLF or CR.
pub fn first_line(text: &[u8]) -> &[u8] {
    match text.iter().position(is_line_end) {
        Some(end) if text[end..].starts_with(b"\r\n") => &text[..end + 2],
        Some(end) => &text[..=end],
        None => text,
    }
}

/// The lines that are not blank, without their ends.
pub fn filled_lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(is_line_end).filter(|line| !is_blank(line))
}

pub fn trimmed(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes)
        .trim_matches(is_padding)
        .to_owned()
}

/// The length of the quoted cell that the parser has read as `field` from the start of `text`, and what its quotes enclose.
/// None if anything but padding follows the closing quote, or there is none.
fn enclosed(text: &[u8], field: &[u8]) -> Option<(usize, String)> {
    let mut at = 1;
    let mut rest = field;
    while let [byte, after @ ..] = rest
        && text.get(at) == Some(byte)
    {
        at += if *byte == b'"' { 2 } else { 1 };
        rest = after;
    }
    let is_closed = text.get(at) == Some(&b'"') && is_blank(rest);
    let inside = String::from_utf8_lossy(&field[..field.len() - rest.len()]);
    is_closed.then(|| (at + 1 + rest.len(), inside.into_owned()))
}

/// The offset of a quote that opens a cell after its padding. In ` "Al" Young`, it does not.
fn late_quote(field: &[u8]) -> Option<usize> {
    let at = field.iter().position(|byte| *byte == b'"')?;
    let quotes = field.iter().filter(|byte| **byte == b'"').count();
    let is_opening = quotes % 2 == 1 || field.trim_ascii_end().ends_with(b"\"");
    (is_opening && is_blank(&field[..at])).then_some(at)
}

fn is_blank(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_padding))
}
